//! Compares the state that the leader reports with the real state of the hosts.

use super::observe::{has_only_volume, has_volume, volume_ids};
use super::{Context, SimulatedOperator};
use crate::operator::model::{Launch, Overview, Verdict, Workload};
use std::time::Duration;
use tepui_core::model::TaskState;
use tepui_services::{PathId, Services, Task};

/// The time within which a subscribed scheduler must learn that a host is lost. The masters in
/// these scenarios take 9 s, or 15 s after an election.
pub(super) const NOTICED_WITHIN: Duration = Duration::from_secs(25);

pub(super) fn has_processes(cx: &Context<'_>, task: &Task) -> bool {
    let mut ids = task
        .members()
        .map(|(_, id)| id)
        .chain(task.containers.is_empty().then(|| task.id.clone()));
    ids.all(|id| cx.processes().contains_key(&id))
}

/// Whether a process runs on the volume.
pub(super) fn has_user(cx: &Context<'_>, host: &str, volume: &str) -> bool {
    let mut on_host = cx.processes().values().filter(|one| one.hostname == host);
    on_host.any(|process| {
        let task = &process.task;
        // The volumes of a pod are among the resources of its executor.
        let executor = task.executor.iter().map(|one| &one.resources);
        let mut resources = executor.chain([&task.resources]);
        resources.any(|one| volume_ids(one).contains(volume))
    })
}

impl SimulatedOperator {
    /// Checks the launches that the leader decided in its last step.
    pub(super) fn check_launches(&mut self, cx: &mut Context<'_>, leader: &Services) -> Verdict {
        let launched = leader.statistics().launched;
        if std::mem::replace(&mut self.launched, launched) == launched {
            return Ok(());
        }
        let overview = self.overview(leader);
        self.approvals.observe(&overview)?;
        for view in leader.apps(&PathId::root()) {
            for task in view.tasks.values() {
                let Some(volume) = &task.reservation else {
                    continue;
                };
                if !self.judged.insert(task.id.clone()) {
                    continue;
                }
                let launch = Launch {
                    workload: Workload::of(task.app_id().as_str()).expect("it is the operator's"),
                    volume: volume.to_string(),
                    instances: view.instances.max(task.definition.app.instances),
                    looks_replaced: has_only_volume(cx, &task.agent.hostname, volume),
                };
                self.ledger.set_number(volume, task.number);
                self.ledger.launch(&launch, &overview, cx.now())?;
            }
        }
        Ok(())
    }

    /// Finds the volumes that have disappeared from their disks, and checks that each deletion was
    /// allowed and was reported by an event.
    pub(super) fn check_deletions(&mut self, cx: &mut Context<'_>) -> Verdict {
        for (volume, host) in self.ledger.contents().clone() {
            if has_volume(cx, &host, &volume) != Some(false) {
                continue;
            }
            cx.probe("operator.volume-deleted");
            self.ledger.delete(&volume, cx.now())?;
            if has_user(cx, &host, &volume) {
                let found = format!("{volume} is deleted while a process runs on it");
                return Err(("operator.data-is-deleted-by-order", found));
            }
            if !self.reported.contains(&volume) {
                let found = format!("{volume} is deleted without an event");
                return Err(("operator.deletions-are-reported", found));
            }
        }
        Ok(())
    }

    /// Records in the model which volumes and versions the apps use.
    pub(super) fn confirm(&mut self, leader: &Services, overview: &Overview) {
        self.approvals.confirm(overview);
        for view in leader.apps(&PathId::root()) {
            for task in view.tasks.values() {
                if let Some(volume) = &task.reservation
                    && task.state() == TaskState::Running
                    && self.started.contains(&task.id)
                {
                    self.ledger.confirm(volume, overview);
                    let is_attached = overview.volume(volume).is_some_and(|one| one.is_attached);
                    if is_attached && task.kill.is_none() {
                        self.ledger.withdraw_wipe(volume);
                    }
                }
            }
        }
    }

    /// Checks that `tepui status` would not report a healthy cluster while there is a problem.
    pub(super) fn check_status(&mut self, cx: &mut Context<'_>, leader: &Services) -> Verdict {
        let now = cx.now();
        let is_overdue = |since: Duration| since.max(self.informed_since) + NOTICED_WITHIN < now;
        let views = leader.apps(&PathId::root());
        for task in views.iter().flat_map(|view| view.tasks.values()) {
            if task.is_ready()
                && let Some(ended_at) = self.ended_at.get(&task.id)
                && is_overdue(*ended_at)
            {
                let found = format!("{} is shown as ready, but ended at {ended_at:?}", task.id);
                return Err(("operator.nothing-dead-counts-as-running", found));
            }
        }
        let warnings = leader.data_warnings();
        for view in &views {
            let id = &view.definition.app.id;
            let mut hosts = (view.tasks.values())
                .filter(|task| task.reservation.is_some() && task.kill.is_none())
                .map(|task| &task.agent.hostname);
            let is_lost =
                |host: &&String| self.off_since.get(*host).is_some_and(|at| is_overdue(*at));
            let Some(host) = hosts.find(is_lost) else {
                continue;
            };
            cx.probe("operator.app-waits-for-host");
            if !warnings.iter().any(|one| one.app == *id) {
                let found = format!("{id} has its data on {host}, and no warning says so");
                return Err(("operator.waits-name-their-host", found));
            }
        }
        Ok(())
    }
}
