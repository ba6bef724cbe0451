//! Restarts processes one at a time, optionally with another release.

use super::{Planned, Run};
use crate::node::NodeIndex;
use crate::scenario::{Release, RollingRestart};
use crate::world::Death;
use std::time::Duration;
use tepui_core::resources::Resources;

/// The state of a rolling restart.
#[derive(Clone, Debug)]
pub(super) struct Rolling {
    /// The index of the step that began the rolling restart.
    step: usize,
    /// The processes that are still to be restarted, in reverse order.
    left: Vec<NodeIndex>,
    down: Duration,
    pause: Duration,
    release: Option<Release>,
    resources: Option<Resources>,
}

impl Run<'_> {
    pub(super) fn begin_rolling(&mut self, step: usize, restart: &RollingRestart) -> bool {
        let mut left = self.resolve(&restart.of);
        if left.is_empty() {
            return false;
        }
        let names = self.names(&left);
        self.announce(&format!("rolling restart: {names}"));
        // Restart the leader last, as operators do. Then there is only one election.
        let leader = self.leader();
        left.sort_by_key(|node| (Some(*node) == leader, *node));
        left.reverse();
        self.roll(Rolling {
            step,
            left,
            down: restart.down.0,
            pause: restart.pause.0,
            release: restart.release,
            resources: restart.resources.clone(),
        });
        true
    }

    /// Continues a rolling restart by restarting the process of its next node.
    pub(super) fn roll(&mut self, mut rolling: Rolling) {
        if self.healing {
            return;
        }
        let Some(node) = rolling.left.pop() else {
            return;
        };
        self.steps[rolling.step].left_to_restart = rolling.left.len();
        let name = self.names(&[node]);
        self.announce(&match rolling.release {
            None => format!("restarted: {name}"),
            Some(Release::Present) => format!("upgraded: {name}"),
            Some(Release::Former) => format!("back to the previous release: {name}"),
        });
        self.world.crash(node, Death::Killed);
        if let Some(release) = rolling.release {
            self.world.set_release(node, release);
        }
        if let Some(resources) = &rolling.resources {
            self.world.set_resources(node, resources);
        }
        self.later(Some(rolling.down), super::Undo::Start(vec![node]));
        let at = self.world.now + rolling.down + rolling.pause;
        self.plan(at, Planned::Roll(rolling));
    }

    /// Restarts processes with the other release: the previous release if they run the current
    /// one, and vice versa.
    pub(super) fn random_upgrade(&mut self, nodes: Vec<NodeIndex>, lasts: Duration) {
        for node in &nodes {
            let (release, what) = match self.world.node(*node).format.is_present() {
                true => (Release::Former, "goes back to the previous release"),
                false => (Release::Present, "is upgraded"),
            };
            let name = self.names(&[*node]);
            let to = format!("{release:?}").to_lowercase();
            let down = lasts.as_millis();
            let step = format!("rolling_restart: {{ of: @, release: {to}, down: {down}ms }}");
            self.spell(&step, &[*node], None);
            self.announce(&format!("{name} {what}"));
            self.world.crash(*node, Death::Killed);
            self.world.set_release(*node, release);
        }
        self.later(Some(lasts), super::Undo::Start(nodes));
    }
}
