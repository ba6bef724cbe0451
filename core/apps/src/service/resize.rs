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

/// Retained volumes are deleted early to free disk space for an app only after no offer has fit
/// that app for this long.
const SHORT_FOR: Duration = Duration::from_secs(30);

/// Which reservations of the active configuration were enlarged, and which lack free resources on
/// their agents. Not stored.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename = "Room")]
pub(super) struct ResizeState {
    enlarged: BTreeSet<Arc<str>>,
    cramped: BTreeSet<Arc<str>>,
    /// The reservations whose growth was requested, but has not been seen in an offer yet.
    #[serde(default)]
    growing: BTreeSet<Arc<str>>,
}

/// Returns the space that an instance needs on the agent's root disk, for its sandbox and its
/// volumes. Volumes never shrink, so each counts with at least its current size in `sizes`. `sizes`
/// has the actual size of each persistent volume, in MiB. A rolling update compares the results for
/// the old and the new version, to find how much more disk it must reserve.
fn root_disk(app: &App, sizes: &[Scalar]) -> Scalar {
    let mut total = app.disk;
    for (index, (_, space)) in app.persistent_volumes().into_iter().enumerate() {
        if space.disk != DiskKind::Root {
            continue;
        }
        let defined = Scalar::from_units(u32::try_from(space.size_mib).unwrap_or(u32::MAX));
        let size = sizes.get(index).map_or(defined, |size| defined.max(*size));
        total = total.saturating_add(size);
    }
    total
}

fn is_nothing(needs: &Needs) -> bool {
    [needs.cpus, needs.mem, needs.disk] == [Scalar::ZERO; 3]
}

/// Returns `more` plus the resources of the stopped containers of a pod instance. Agents offer
/// those as unused parts of the reservation, but they must stay reserved for the next instance. The
/// result is the amount to keep reserved beside the running `task` when its reservation is resized.
fn with_stopped_containers(task: &Task, mut more: Needs) -> Needs {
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
    /// Returns the CPUs, memory and disk by which the reservation of `task` must grow, because a
    /// rolling update replaces the task by a larger one on the same volumes. Returns zero amounts
    /// if the task is not being replaced.
    fn additional_needs(&self, task: &Task) -> Needs {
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

    fn may_need_larger_reservations(&self) -> bool {
        let Some(active) = &self.active else {
            return false;
        };
        let new = &active.app;
        self.tasks.resident_versions().any(|old| {
            new.cpus > old.cpus
                || new.mem > old.mem
                || new.disk > old.disk
                || new.persistent_volumes() != old.persistent_volumes()
        })
    }

    /// Returns the reservations that must grow before a rolling update can replace their running
    /// tasks, because the new version needs more resources. Each item has the reservation's key,
    /// its agent, and the additional resources.
    ///
    /// A *resident* app is one with persistent volumes.
    pub(super) fn undersized_reservations(&self) -> Vec<(Arc<str>, Arc<Agent>, Needs)> {
        if self.action() != Some(ActionKind::Restart) || !self.is_resident() {
            return Vec::new();
        }
        // This runs after each change of a task, so avoid a visit of all tasks in the usual case.
        if !self.may_need_larger_reservations() {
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
            let more = self.additional_needs(task);
            if !is_nothing(&more) {
                undersized.push((
                    Arc::clone(key),
                    Arc::clone(&task.agent),
                    with_stopped_containers(task, more),
                ));
            }
        }
        undersized
    }

    /// Reserves or releases resources so that the offered part of the reservation `key` matches
    /// `needs`, and returns the result. Also records whether its agent lacks the free resources for
    /// that ("cramped"), which explains to users why the app waits.
    pub(super) fn fit(
        &mut self,
        key: &Arc<str>,
        agent_id: &AgentId,
        needs: &Needs,
        cx: &mut Context<'_>,
    ) -> Fit {
        let principal = cx.shared.config.principal.as_deref();
        let fit = cx.shared.pool.fit(cx.now, key, agent_id, needs, principal);
        // If the reservation is being resized, for example to relaunch an old version, forget that
        // it was enlarged earlier, because that size no longer applies.
        if matches!(fit, Fit::Changed | Fit::Growing) {
            self.resize.enlarged.remove(key);
            self.resize.growing.insert(Arc::clone(key));
        } else if fit != Fit::Unoffered {
            self.resize.growing.remove(key);
        }
        match fit {
            Fit::Cramped => {
                self.resize.cramped.insert(Arc::clone(key));
            }
            Fit::Exact | Fit::Changed | Fit::Growing => {
                self.resize.cramped.remove(key);
            }
            // Without an offer, nothing new is known about the agent's free resources.
            Fit::Unoffered => {}
        }
        fit
    }

    /// Reserves the additional resources that the new version needs beside each running task with
    /// volumes. A rolling update does this before it kills any task, because the replacement must
    /// fit on the same agent. Only the role of `task_needs` is used.
    ///
    /// Returns whether an offer has newly confirmed that a reservation is large enough.
    pub(super) fn enlarge_reservations(
        &mut self,
        task_needs: &Needs,
        cx: &mut Context<'_>,
    ) -> bool {
        let before = self.resize.enlarged.len();
        for (key, agent, mut more) in self.undersized_reservations() {
            more.role.clone_from(&task_needs.role);
            // Skip a reservation whose volume is offered: its task has stopped, and the status is
            // on its way.
            if cx.shared.pool.offers_volume(&key, &agent.id) == Some(true) {
                continue;
            }
            // `fit` requests the reservation. It returns `Exact` only once an offer shows the
            // additional resources as reserved.
            if self.fit(&key, &agent.id, &more, cx) == Fit::Exact {
                self.resize.enlarged.insert(key);
            }
        }
        self.resize.enlarged.len() > before
    }

    /// Releases the resources that are reserved beside a running task, if no rolling update needs
    /// them any more, for example after a rollback. Call this when the reservation `key` is
    /// offered.
    pub(super) fn trim_reservation(
        &mut self,
        key: &Arc<str>,
        agent_id: &AgentId,
        cx: &mut Context<'_>,
    ) {
        // Continue only if the reservation is offered without its volume. A task is then using the
        // volume, and the offer contains the reserved resources that this task does not use.
        if cx.shared.pool.offers_volume(key, agent_id) != Some(false) {
            return;
        }
        let is_settled = |task: &&Arc<Task>| {
            task.state() == TaskState::Running && is_nothing(&self.additional_needs(task))
        };
        if let Some(task) = self.task_on(key).filter(is_settled) {
            let needs = with_stopped_containers(task, Needs::default());
            self.fit(key, agent_id, &needs, cx);
            self.resize.enlarged.remove(key);
        }
    }

    /// Records since when no offer has fit the app. Call this after each attempt to launch, with
    /// `is_short` set if the attempt achieved nothing. After [`SHORT_FOR`], the volumes of removed
    /// apps may be deleted to free disk space, so offers are requested for that time if there are
    /// such volumes.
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

    /// Chooses which of the `kept` volumes (unattached, and waiting to expire) on `agent` must be
    /// deleted for a task of this app to fit there. `kept` is ordered oldest first, and older ones
    /// are preferred. Returns `None` if the app has not waited long enough, or deleting them would
    /// not help. After a choice, the app's wait starts again.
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
        // Prefer to use the space for a reservation that the app already has on this agent.
        // Consider a new instance only if no such reservation needs it.
        let mut candidates = self.undersized_reservations();
        let idle = self.next_volumes();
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
        // Find how many of the oldest kept volumes must be deleted for the task to fit.
        let count = (0..=kept.len()).position(|count| fits_without(&kept[..count]))?;
        if count == 0 {
            // The task fits without any deletion.
            return None;
        }
        // Remove from the list each volume whose deletion turns out to be unnecessary, because it
        // is on another disk or too small to matter.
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

    pub(super) fn is_growing(&self, key: &str) -> bool {
        self.resize.growing.contains(key)
    }

    /// Whether the agent of a reservation lacked the resources to grow it, at the last attempt.
    pub fn lacks_capacity(&self, key: &str) -> bool {
        self.resize.cramped.contains(key)
    }

    /// Returns a message for users if a rolling update waits for more resources on the agent that
    /// has a task's volume. Only the first such agent is named. The message explains why the
    /// deployment makes no progress.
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
