//! After all faults are healed, the operator follows the advice of the warnings until all apps are
//! ready, and then removes everything.

use super::checks::has_processes;
use super::observe::{has_volume, volume_id};
use super::{Context, SimulatedOperator};
use crate::operator::model::{BackupOrder, Order, Overview, Steering, VolumeRow, Workload};
use tepui_services::{PathId, Services};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    Random,
    /// The operator is deploying a working build of each app. The number counts the apps that are
    /// done.
    Deploying(usize),
    Repairing,
    Removing,
}

impl SimulatedOperator {
    pub(super) fn next_order(
        &mut self,
        cx: &mut Context<'_>,
        leader: &Services,
        overview: &Overview,
    ) -> Option<Order> {
        if self.phase == Phase::Random {
            return self.draw_order(leader, overview);
        }
        if let Some(order) = self.operator.undo(overview) {
            return Some(order);
        }
        if let Phase::Deploying(count) = self.phase {
            let Some(workload) = Workload::ALL.get(count) else {
                self.phase = Phase::Repairing;
                return None;
            };
            let build = self.operator.good_build(*workload);
            self.final_deploy = Some(Order::Deploy { build, force: true });
            return self.final_deploy.clone();
        }
        if self.phase == Phase::Repairing {
            if self.trouble(cx, leader).is_some() {
                return self.repair(cx, leader, overview);
            }
            self.phase = Phase::Removing;
        }
        if let Some(app) = overview.apps.first() {
            let workload = app.workload;
            return Some(Order::Destroy {
                workload,
                wipe: false,
            });
        }
        if let Some(id) = overview.backups.first() {
            return Some(Order::VolumeBackup(BackupOrder::Wipe(id.clone())));
        }
        let volume = overview.volumes.iter().find(|one| !one.is_attached)?;
        Some(Order::Wipe(volume.id.clone()))
    }

    /// Returns the operator's next corrective action, if any: one that a warning advises, or the
    /// promotion of canaries.
    fn repair(
        &mut self,
        cx: &mut Context<'_>,
        leader: &Services,
        overview: &Overview,
    ) -> Option<Order> {
        let is_missing = |one: &VolumeRow| {
            (one.host.as_ref()).is_some_and(|host| has_volume(cx, host, &one.id) == Some(false))
        };
        if let Some(volume) = overview.volumes.iter().find(|one| one.is_disputed) {
            let is_wanted = self.ledger.is_required(&volume.id) && !is_missing(volume);
            cx.probe("operator.dispute-decided");
            return Some(match is_wanted {
                true => overview.take_back(volume),
                false => Order::SetAside(volume.id.clone()),
            });
        }
        // The operator gives up a volume only if `tepui why` advises that, and the volume is either
        // detached or its data is really gone.
        let now = cx.leader_now()?;
        for volume in &overview.volumes {
            let id = super::apps::path(volume.workload);
            let advice = format!("tepui volumes set-aside {}", volume.id);
            let is_named = leader
                .why(now, &id)
                .is_some_and(|why| why.contains(&advice));
            if is_named && (!volume.is_attached || is_missing(volume)) {
                return Some(Order::SetAside(volume.id.clone()));
            }
        }
        if let Some(step) = leader.app(&super::apps::path(Workload::Migration)) {
            let why = leader.why(now, &step.definition.app.id).unwrap_or_default();
            // A forced change keeps the pause of a due step. The advice can then be on the app that
            // the step waits for.
            let awaited = leader.why(now, &super::apps::path(Workload::Database));
            let mut reasons = awaited.iter().chain([&why]);
            let is_paused = reasons.any(|reason| reason.contains("tepui resume"));
            if let Some(id) = step.deployment.filter(|_| is_paused) {
                return Some(Order::Steer(id.to_string(), Steering::Resume));
            } else if why.contains("tepui restart") {
                return Some(Order::Restart(Workload::Migration));
            } else if why.contains("the step failed") {
                let build = self.operator.good_build(Workload::Migration);
                return Some(Order::Deploy { build, force: true });
            } else if why.contains("mark-gone")
                && let Some(task) = step.tasks.values().next()
            {
                let agent_id = task.agent.id.to_string();
                return Some(Order::MarkGone { agent_id });
            }
        }
        // A good build can miss its deadline while the app waits for its data, and is then rolled
        // back. If that leaves the app with a broken build, deploy a good build again.
        for view in leader.apps(&PathId::root()) {
            let app = &view.definition.app;
            if app.is_step() && app.instances == 0 {
                continue;
            }
            if view.failed_deployment.is_some() && app.pod.is_none() && super::apps::is_broken(app)
            {
                let workload = Workload::of(view.definition.app.id.as_str())?;
                let build = self.operator.good_build(workload);
                return Some(Order::Deploy { build, force: true });
            }
        }
        self.repairs += 1;
        let deployments = &overview.deployments;
        let deployment = deployments.get(self.repairs % deployments.len().max(1))?;
        Some(Order::Steer(deployment.id.clone(), Steering::Promote))
    }

    /// Describes a remaining problem, or a problem that the leader's status fails to report.
    pub(super) fn trouble(&self, cx: &Context<'_>, leader: &Services) -> Option<String> {
        if let Some(warning) = leader.data_warnings().first() {
            return Some(format!("{}: {}", warning.app, warning.text));
        }
        for view in leader.apps(&PathId::root()) {
            let app = &view.definition.app;
            let wanted = match app.every_agent {
                true => self.hosts.len(),
                false => view.needed_tasks(),
            };
            let serving = view
                .tasks
                .values()
                .filter(|task| task.is_ready())
                .filter(|task| has_processes(cx, task))
                .count();
            // The reported status must recover too: no app may still be waiting for an agent that
            // has left the cluster.
            let is_queued = leader.queue_entry(cx.leader_now()?, &app.id).is_some();
            if serving != wanted || view.deployment.is_some() || is_queued {
                let why = leader.why(cx.leader_now()?, &app.id).unwrap_or_default();
                return Some(format!(
                    "{}: {serving} of {wanted} are ready. {why}",
                    app.id
                ));
            }
        }
        let overview = self.overview(leader);
        let deleting = leader.pending_deletions();
        let mut contents = self.ledger.contents().keys();
        let unlisted = contents.find(|id| {
            overview.volume(id).is_none() && deleting.iter().all(|one| *one.key != ***id)
        });
        let unlisted = unlisted.map(|id| format!("{id} has data, and is not listed"));
        unlisted.or_else(|| self.backups.as_ref()?.unlisted(leader))
    }

    /// Describes anything that is left over after the operator has removed everything.
    pub(super) fn remains(&self, cx: &Context<'_>) -> Option<String> {
        if let Some(task_id) = cx.processes().keys().next() {
            return Some(format!("{task_id} outlives its app"));
        }
        for host in &self.hosts {
            let Some(reserved) = cx.reserved_on(&host.name) else {
                return Some(format!("{} does not run", host.name));
            };
            if let Some(volume) = reserved.iter().find_map(volume_id) {
                return Some(format!("{} still reserves for {volume}", host.name));
            }
        }
        self.backups.as_ref()?.remaining()
    }
}
