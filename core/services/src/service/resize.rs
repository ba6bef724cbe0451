//! Changes the resources of instances with volumes, and frees disk space for them.
//!
//! Such an instance cannot move to another agent. So its additional resources are reserved beside
//! the old task, and no task is killed until that has succeeded on every agent.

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

/// Kept volumes are reclaimed only for an app that no offer has fit for this long.
const SHORT_FOR: Duration = Duration::from_secs(30);

/// Which reservations of the active configuration were enlarged, and which lack free resources on
/// their agents. Not stored.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename = "Room")]
pub(super) struct ResizeState {
    enlarged: BTreeSet<Arc<str>>,
    cramped: BTreeSet<Arc<str>>,
}

/// Returns the space that an instance needs on the agent's root disk, for its sandbox and its
/// volumes. Volumes never shrink, so each counts with at least its current size in `sizes`.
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

/// Adds the resources of a pod's stopped containers to `more`. Those are offered too, and must stay
/// reserved.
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
    /// Returns the resources that the replacement of a running task needs in addition to the task's
    /// own.
    fn addition(&self, task: &Task) -> Needs {
        let is_replaced = task.is_outdated && self.action() == Some(ActionKind::Restart);
        if !is_replaced {
            return Needs::default();
        }
        let Some(active) = &self.active else {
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

    /// Returns the reservations that must grow before their tasks can be replaced: each key, its
    /// agent, and the additional resources.
    pub(super) fn undersized_reservations(&self) -> Vec<(Arc<str>, Arc<Agent>, Needs)> {
        if self.action() != Some(ActionKind::Restart) || !self.is_resident() {
            return Vec::new();
        }
        let mut undersized = Vec::new();
        for task in self.tasks.all().values() {
            let Some(key) = &task.reservation else {
                continue;
            };
            if self.resize.enlarged.contains(key) || task.state() != TaskState::Running {
                continue;
            }
            let more = self.addition(task);
            if !is_nothing(&more) {
                undersized.push((
                    Arc::clone(key),
                    Arc::clone(&task.agent),
                    with_ended(task, more),
                ));
            }
        }
        undersized
    }

    /// Grows or shrinks an offered reservation to `needs`, and records whether its agent lacks the
    /// resources for that.
    pub(super) fn fit(
        &mut self,
        key: &Arc<str>,
        agent_id: &AgentId,
        needs: &Needs,
        cx: &mut Context<'_>,
    ) -> Fit {
        let principal = cx.shared.config.principal.as_deref();
        let fit = cx.shared.pool.fit(cx.now, key, agent_id, needs, principal);
        // The reservation was resized, for example to relaunch an old version, so an earlier
        // enlargement no longer holds.
        if matches!(fit, Fit::Changed | Fit::Growing) {
            self.resize.enlarged.remove(key);
        }
        match fit {
            Fit::Cramped => self.resize.cramped.insert(Arc::clone(key)),
            Fit::Exact | Fit::Changed | Fit::Growing => self.resize.cramped.remove(key),
            Fit::Unoffered => false,
        };
        fit
    }

    /// Reserves the additional resources for undersized reservations, in the role of `role_of`.
    /// Returns whether an offer confirmed that one of them is now large enough.
    pub(super) fn enlarge(&mut self, role_of: &Needs, cx: &mut Context<'_>) -> bool {
        let before = self.resize.enlarged.len();
        for (key, agent, mut more) in self.undersized_reservations() {
            more.role.clone_from(&role_of.role);
            // Skip a reservation whose volume is offered: its task has stopped, and the status is
            // on its way.
            if cx.shared.pool.offers_volume(&key, &agent.id) != Some(true)
                && self.fit(&key, &agent.id, &more, cx) == Fit::Exact
            {
                self.resize.enlarged.insert(key);
            }
        }
        self.resize.enlarged.len() > before
    }

    /// Releases the extra resources of a running task's reservation if no rolling update needs them
    /// any more.
    pub(super) fn trim(&mut self, key: &Arc<str>, agent_id: &AgentId, cx: &mut Context<'_>) {
        if cx.shared.pool.offers_volume(key, agent_id) != Some(false) {
            return;
        }
        let is_settled = |task: &&Arc<Task>| {
            task.state() == TaskState::Running && is_nothing(&self.addition(task))
        };
        if let Some(task) = self.task_on(key).filter(is_settled) {
            let needs = with_ended(task, Needs::default());
            self.fit(key, agent_id, &needs, cx);
            self.resize.enlarged.remove(key);
        }
    }

    /// Tracks since when the app has been unable to launch. If kept volumes could be reclaimed,
    /// requests offers for the time at which that is allowed. Call this after each attempt to
    /// launch.
    pub(super) fn track_shortage(queued: &mut Queued, is_short: bool, cx: &mut Context<'_>) {
        if !is_short {
            queued.short_since = None;
            return;
        }
        let since = *queued.short_since.get_or_insert(cx.now.mono);
        if cx.shared.has_kept_volumes && cx.now.mono < since + SHORT_FOR {
            cx.shared.pool.wake_at(since + SHORT_FOR);
        }
    }

    /// Returns which of the `kept` volumes on `agent` must be deleted for a task of this app to fit
    /// there. `kept` is ordered oldest first. Returns `None` if the app has not waited long enough,
    /// or deleting them would not help.
    pub fn volumes_to_reclaim(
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
        // Prefer growing an existing reservation on this agent to placing a new instance.
        let mut candidates = self.undersized_reservations();
        let idle = self.next_idle();
        let unplaced = self.missing - idle.len();
        candidates.extend(idle.into_iter().map(|(key, on)| (key, on, whole.clone())));
        candidates.retain(|(key, on, _)| on.id == agent.id && self.resize.cramped.contains(key));
        let (own, needs) = match candidates.pop() {
            Some((key, _, needs)) => (Some(key), needs),
            None if unplaced > 0 && self.census()?.admits(agent) => (None, whole),
            None => return None,
        };
        let mut fits_without = |freed: &[Arc<str>]| {
            cx.shared
                .pool
                .fits_without(cx.now, own.as_deref(), &agent.id, freed, &needs)
        };
        // Find how many of the oldest volumes must go.
        let count = (0..=kept.len()).position(|count| fits_without(&kept[..count]))?;
        if count == 0 {
            return None;
        }
        // Spare each volume that is not needed after all, because it is on another disk or too
        // small to matter.
        let mut chosen = kept[..count].to_vec();
        for index in (0..count).rev() {
            let key = chosen.remove(index);
            if !fits_without(&chosen) {
                chosen.insert(index, key);
            }
        }
        self.queued.as_mut()?.short_since = None;
        Some(chosen)
    }

    /// Whether the agent of a reservation lacked the resources to grow it, at the last attempt.
    pub(super) fn lacks_capacity(&self, key: &str) -> bool {
        self.resize.cramped.contains(key)
    }

    /// Explains that a rolling update waits for more resources on the agent of a volume, if it
    /// does.
    pub fn why_undersized(&self) -> Option<String> {
        let (_, agent, more) = self.undersized_reservations().into_iter().next()?;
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
