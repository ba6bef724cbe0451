//! Changes the resources of instances with volumes, and finds room for them.
//!
//! Such an instance cannot go elsewhere. So what it needs in addition is reserved beside its old
//! task, and no task is killed before every agent has had that room.

use super::launch::Queued;
use super::{Context, Service, spec};
use crate::api::{ActionKind, Task};
use crate::definition::App;
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;
use serde::{Deserialize, Serialize};
use tepui_core::ids::AgentId;
use tepui_core::model::TaskState;
use tepui_core::resources::Scalar;
use tepui_workload::{Agent, DiskKind, Fit, Needs};

/// Kept volumes give way only to an app that no offer has suited for this long.
const SHORT_FOR: Duration = Duration::from_secs(30);

/// What offers have shown about the reservations of one configuration. It is not stored.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Room {
    enlarged: BTreeSet<Arc<str>>,
    cramped: BTreeSet<Arc<str>>,
}

/// The space on the agent's own disk, for the sandbox and for volumes that have `sizes` already.
fn root_disk(app: &App, sizes: &[Scalar]) -> Scalar {
    let volumes = app
        .persistent_volumes()
        .into_iter()
        .enumerate()
        .filter(|(_, (_, space))| space.disk == DiskKind::Root);
    volumes.fold(app.disk, |sum, (index, (_, space))| {
        let defined = Scalar::from_units(u32::try_from(space.size_mib).unwrap_or(u32::MAX));
        sum.saturating_add(sizes.get(index).map_or(defined, |size| defined.max(*size)))
    })
}

fn is_nothing(needs: &Needs) -> bool {
    [needs.cpus, needs.mem, needs.disk] == [Scalar::ZERO; 3]
}

/// The share of a pod's containers that have ended is offered too, and must stay reserved.
fn with_ended(task: &Task, mut more: Needs) -> Needs {
    let all = task.members().zip(&task.containers);
    for ((own, _), _) in all.filter(|(_, status)| status.state.is_over()) {
        more.cpus = more.cpus.saturating_add(own.amounts.cpus);
        more.mem = more.mem.saturating_add(own.amounts.mem);
        more.disk = more.disk.saturating_add(own.amounts.disk);
        more.gpus += own.amounts.gpus;
    }
    more
}

impl Service {
    /// What the successor of a running task needs beyond that task's resources.
    fn addition(&self, task: &Task) -> Needs {
        let is_replaced = task.is_outdated && self.action() == Some(ActionKind::Restart);
        let Some(active) = self.active.as_ref().filter(|_| is_replaced) else {
            return Needs::default();
        };
        let new = &active.app;
        let old = &task.definition.app;
        let sizes = self.sizes(task);
        Needs {
            cpus: new.cpus.saturating_sub(old.cpus),
            mem: new.mem.saturating_sub(old.mem),
            disk: root_disk(new, sizes).saturating_sub(root_disk(old, sizes)),
            ..Needs::default()
        }
    }

    /// The reservations of running tasks that lack their additions.
    pub(super) fn too_small(&self) -> Vec<(Arc<str>, Arc<Agent>, Needs)> {
        if self.action() != Some(ActionKind::Restart) || !self.is_resident() {
            return Vec::new();
        }
        let lacking = |task: &Arc<Task>| {
            let key = task.reservation.clone();
            let key = key.filter(|key| !self.room.enlarged.contains(key))?;
            let more = self.addition(task);
            let is_lacking = task.state() == TaskState::Running && !is_nothing(&more);
            is_lacking.then(|| (key, Arc::clone(&task.agent), with_ended(task, more)))
        };
        self.tasks.all().values().filter_map(lacking).collect()
    }

    pub(super) fn fit(
        &mut self,
        (key, agent_id): (&Arc<str>, &AgentId),
        needs: &Needs,
        cx: &mut Context<'_>,
    ) -> Fit {
        let principal = cx.shared.config.principal.as_deref();
        let fit = (cx.shared.pool).fit(cx.now, (key, agent_id), needs, principal);
        // The relaunch of an old version gives the addition back.
        if matches!(fit, Fit::Changed | Fit::Growing) {
            self.room.enlarged.remove(key);
        }
        match fit {
            Fit::Cramped => self.room.cramped.insert(Arc::clone(key)),
            Fit::Exact | Fit::Changed | Fit::Growing => self.room.cramped.remove(key),
            Fit::Unoffered => false,
        };
        fit
    }

    /// Reserves additions. Returns whether an offer has confirmed one.
    pub(super) fn enlarge(&mut self, role_of: &Needs, cx: &mut Context<'_>) -> bool {
        let before = self.room.enlarged.len();
        for (key, agent, mut more) in self.too_small() {
            more.role.clone_from(&role_of.role);
            // If the volume is offered, the task has ended, and its status is on the way.
            if cx.shared.pool.offers_volume(&key, &agent.id) != Some(true)
                && self.fit((&key, &agent.id), &more, cx) == Fit::Exact
            {
                self.room.enlarged.insert(key);
            }
        }
        self.room.enlarged.len() > before
    }

    /// Returns an offered addition that no upgrade needs any more.
    pub(super) fn trim(&mut self, key: &Arc<str>, agent_id: &AgentId, cx: &mut Context<'_>) {
        if cx.shared.pool.offers_volume(key, agent_id) != Some(false) {
            return;
        }
        let is_settled = |task: &&Arc<Task>| {
            task.state() == TaskState::Running && is_nothing(&self.addition(task))
        };
        if let Some(task) = self.task_on(key).filter(is_settled) {
            let needs = with_ended(task, Needs::default());
            self.fit((key, agent_id), &needs, cx);
            self.room.enlarged.remove(key);
        }
    }

    /// Call this after each attempt to launch.
    pub(super) fn note_shortage(queued: &mut Queued, is_short: bool, cx: &mut Context<'_>) {
        let since = queued.short_since.unwrap_or(cx.now.mono);
        queued.short_since = is_short.then_some(since);
        if is_short && cx.shared.has_kept_volumes && cx.now.mono < since + SHORT_FOR {
            cx.shared.pool.wake_at(since + SHORT_FOR);
        }
    }

    /// Which of the kept volumes `kept` on an agent must go, so that something fits there for
    /// which the app has waited long. `None` if their space would not help.
    pub fn displaced(
        &mut self,
        agent: &Agent,
        kept: &[Arc<str>],
        cx: &mut Context<'_>,
    ) -> Option<Vec<Arc<str>>> {
        let since = self.queued.as_ref()?.short_since?;
        if cx.now.mono < since + SHORT_FOR || !self.delay_left(cx.now).is_zero() {
            return None;
        }
        let whole = spec::needs(self.active.as_ref()?, &cx.shared.config);
        let mut wishes = self.too_small();
        let idle = self.next_idle();
        let unplaced = self.missing - idle.len();
        wishes.extend(idle.into_iter().map(|(key, on)| (key, on, whole.clone())));
        wishes.retain(|(key, on, _)| on.id == agent.id && self.room.cramped.contains(key));
        let (own, needs) = match wishes.pop() {
            Some((key, _, needs)) => (Some(key), needs),
            None if unplaced > 0 && self.census()?.admits(agent) => (None, whole),
            None => return None,
        };
        let place = (own.as_deref(), &agent.id);
        let fits = |count| (cx.shared.pool).fits_without(cx.now, place, &kept[..count], &needs);
        let count = (0..=kept.len()).position(fits).filter(|count| *count > 0)?;
        // Older volumes stay if they are on another disk, or too small to matter.
        let mut chosen = kept[..count].to_vec();
        for index in (0..count).rev() {
            let key = chosen.remove(index);
            if !(cx.shared.pool).fits_without(cx.now, place, &chosen, &needs) {
                chosen.insert(index, key);
            }
        }
        self.queued.as_mut()?.short_since = None;
        Some(chosen)
    }

    pub(super) fn is_cramped(&self, key: &str) -> bool {
        self.room.cramped.contains(key)
    }

    pub fn why_too_small(&self) -> Option<String> {
        let (_, agent, more) = self.too_small().into_iter().next()?;
        let amounts = [
            (more.cpus, "cpus"),
            (more.mem, "MiB of memory"),
            (more.disk, "MiB of disk"),
        ];
        let amounts: Vec<String> = amounts
            .iter()
            .filter(|(amount, _)| !amount.is_zero())
            .map(|(n, what)| format!("{n} {what}"))
            .collect();
        Some(format!(
            "It waits for another {} on {}, which has its volume. The old tasks run until then.",
            amounts.join(" and "),
            agent.hostname
        ))
    }
}
