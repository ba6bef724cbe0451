//! Checks that a version is rolled out only after the operator has approved it.
//!
//! A hold (a pause or a wait for promotion) starts when its order is acknowledged, and ends when an
//! order that may release it is sent.

use super::{AppRow, Order, Overview, Steering, Verdict, Workload};
use std::collections::BTreeSet;

const PROMISE: &str = "operator.versions-spread-by-order";

/// Checks the launches of [`Workload::Web`] while its rolling update is paused or waits for
/// promotion.
#[derive(Debug, Default)]
pub struct Approvals {
    /// Whether all instances of the app have been ready, so that it has a version to fall back to.
    has_served: bool,
    /// The number of the build whose canary task is waiting for promotion, if there is one.
    canary: Option<u64>,
    /// The number of the app's build whose rolling update is paused, if any.
    paused: Option<u64>,
    /// The highest build number that the app has had. A lower one comes from a rollback.
    newest: u64,
    /// The ids of all tasks in earlier overviews. They are kept because a terminated task can
    /// reappear under a new leader, and must not count as a new launch.
    known: BTreeSet<String>,
}

impl Approvals {
    /// Whether a rolling update is paused or waits for promotion.
    #[must_use]
    pub fn is_held(&self) -> bool {
        self.canary.is_some() || self.paused.is_some()
    }

    /// Updates the model for an `order` that may let a rolling update continue, if that update is
    /// paused or waits for promotion. Call this when the order is sent.
    pub fn allow(&mut self, order: &Order, overview: &Overview) {
        use Workload::Web;
        let is_last = |task: &String| {
            let web = overview.app(Web).filter(|web| web.instances <= 1);
            web.is_some_and(|web| web.tasks.iter().any(|one| one.id == *task))
        };
        match order {
            Order::Deploy { build, .. } if build.workload == Web => {
                self.has_served &= build.instances > 0;
                self.canary = None;
                self.paused = None;
            }
            Order::Steer(_, Steering::Resume) => self.paused = None,
            Order::Steer(_, Steering::Promote) => self.canary = None,
            // After a restart, old and new tasks have the same build, so the overview cannot
            // distinguish them.
            Order::Restart(Web) => *self = Approvals::default(),
            Order::KillAndScale(task) if is_last(task) => *self = Approvals::default(),
            Order::Scale {
                workload: Web,
                instances: 0,
            }
            | Order::ScaleGroup { percent: 0 }
            | Order::Destroy { workload: Web, .. }
            | Order::DestroyGroup
            | Order::Steer(_, Steering::Rollback)
            | Order::Rescue => *self = Approvals::default(),
            _ => {}
        }
    }

    /// Records that the scheduler has accepted an order. `overview` must have been taken after the
    /// response.
    pub fn acknowledge(&mut self, order: &Order, overview: &Overview) {
        if !self.has_served {
            return;
        }
        let Some(web) = overview.app(Workload::Web) else {
            return;
        };
        // Consider only a deployment that upgrades the web app. One that only scales the app has no
        // new version that could be paused or wait for promotion.
        let upgrade = overview
            .deployment_of(Workload::Web)
            .filter(|one| one.upgrades.contains(&Workload::Web));
        let deployment = upgrade.map(|one| &one.id);
        match order {
            Order::Deploy { build, .. } if build.number == web.build && build.canaries > 0 => {
                self.canary = Some(web.build);
            }
            Order::Steer(id, Steering::Pause) if deployment == Some(id) => {
                // A rollback needs no approval: lost tasks start in its version even in a pause.
                self.paused = (web.build >= self.newest).then_some(web.build);
                (self.known).extend(web.tasks.iter().map(|task| task.id.clone()));
            }
            _ => {}
        }
    }

    /// Updates the state from `overview`. Call this between orders, when everything in the overview
    /// is stored.
    pub fn confirm(&mut self, overview: &Overview) {
        let Some(web) = overview.app(Workload::Web) else {
            return;
        };
        let current = web.tasks.iter().filter(|task| task.build == web.build);
        let serving = current.filter(|task| task.is_serving).count();
        let is_deployed = overview.deployment_of(Workload::Web).is_none();
        // A suspended app (with zero instances) gets no canaries, even if its last task is still
        // running.
        self.has_served |= is_deployed && web.instances > 0 && serving >= web.instances as usize;
    }

    /// Checks the tasks that were launched since the last call.
    ///
    /// # Errors
    /// If a task has a version that is paused or not promoted.
    pub fn observe(&mut self, overview: &Overview) -> Verdict {
        let Some(web) = overview.app(Workload::Web) else {
            return Ok(());
        };
        self.newest = self.newest.max(web.build);
        // If no task of another version remains, the rolling update may be complete, so stop
        // treating it as paused or as waiting for a promotion.
        let mut staying = web.tasks.iter().filter(|task| !task.is_leaving);
        if staying.all(|task| task.build == web.build) {
            self.canary = None;
            self.paused = None;
        }
        let verdict = self.check_new_tasks(web);
        (self.known).extend(web.tasks.iter().map(|task| task.id.clone()));
        verdict
    }

    fn check_new_tasks(&self, web: &AppRow) -> Verdict {
        let mut new = (web.tasks.iter()).filter(|task| !self.known.contains(&task.id));
        let Some(task) = new.find(|task| task.build == web.build) else {
            return Ok(());
        };
        if self.paused == Some(task.build) {
            return Err((PROMISE, format!("{} has the paused version", task.id)));
        }
        let staying = web.tasks.iter().filter(|task| !task.is_leaving);
        let count = staying.filter(|task| task.build == web.build).count();
        // Allow two tasks for one canary: a canary that is being moved runs alongside its
        // replacement, and the API does not show the move.
        if self.canary == Some(task.build) && count > 2 {
            let found = format!("{count} tasks have a version that was not promoted");
            return Err((PROMISE, found));
        }
        Ok(())
    }
}
