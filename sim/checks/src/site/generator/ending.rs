//! Ends a run. The operator returns the hosts to service, follows the advice of the warnings until
//! all apps are ready, waits for the work that is due, and then removes everything.

use super::apps::{is_broken, path};
use crate::operator::model::{
    BackupOrder, CopyState, Order, Overview, SiteOrder, Steering, VolumeRow, Workload,
};
use crate::site::hosts::has_volume;
use crate::site::invariants::apps::trouble;
use crate::site::invariants::group::duties::Duty;
use crate::site::{Context, QUIET_FOR, Site, Stage};
use std::time::Duration;
use tepui_apps::Services;

#[derive(Debug, Default)]
pub(crate) struct Ending {
    /// How many of the operator's apps have got a working build.
    deployed: usize,
    /// The order that deploys the next one.
    deployment: Option<Order>,
    promotions: usize,
    /// The problem of the apps that the operator has last seen, unless it is solved.
    pub trouble: Option<String>,
}

impl Ending {
    pub fn on_accepted(&mut self, order: &Order) {
        if self.deployment.take_if(|own| own == order).is_some() {
            self.deployed += 1;
        }
    }
}

impl Site {
    pub(super) fn repair(
        &mut self,
        cx: &mut Context<'_>,
        leader: &Services,
        since: Duration,
        seen: &Overview,
    ) -> Vec<Order> {
        let now = cx.now();
        let mut orders = Vec::from_iter(self.generator.operator.undo(seen));
        let are_hosts_repaired = orders.is_empty();
        let mut is_settled = are_hosts_repaired;
        if self.features.named_volumes {
            let awaits_agent = (self.duties.keys()).any(|duty| matches!(duty, Duty::Settle { .. }));
            for id in &seen.operations {
                if !self.operations[id].is_running() && !awaits_agent {
                    orders.push(Order::GiveUp(id.clone()));
                }
            }
            let is_busy = !orders.is_empty()
                || !seen.operations.is_empty()
                || !(self.hosts.weather).are_all_steady(now + Duration::from_secs(2));
            if is_busy {
                self.stage = Stage::Repairing(now);
            }
            // A backup is due in each period.
            let has_duties = (self.duties.keys()).any(|duty| !matches!(duty, Duty::BackUp { .. }));
            is_settled &= !is_busy && !has_duties && since + QUIET_FOR < now;
        }
        if self.features.apps && are_hosts_repaired {
            if let Some(workload) = Workload::ALL.get(self.generator.ending.deployed) {
                let order = self.deploy_good_build(*workload);
                self.generator.ending.deployment = Some(order.clone());
                orders.push(order);
                is_settled = false;
            } else {
                self.generator.ending.trouble = trouble(self, cx, leader);
                if self.generator.ending.trouble.is_some() {
                    orders.extend(self.repair_apps(cx, leader, seen));
                    is_settled = false;
                }
            }
        }
        if is_settled {
            self.stage = Stage::Removing(now);
        }
        orders
    }

    fn deploy_good_build(&mut self, workload: Workload) -> Order {
        let build = self.generator.operator.good_build(workload);
        Order::Deploy { build, force: true }
    }

    /// The operator's next corrective action, if any: one that a warning advises, or the promotion
    /// of canaries.
    fn repair_apps(
        &mut self,
        cx: &mut Context<'_>,
        leader: &Services,
        seen: &Overview,
    ) -> Option<Order> {
        let is_missing = |one: &VolumeRow| {
            (one.host.as_ref()).is_some_and(|host| has_volume(cx, host, &one.id) == Some(false))
        };
        if let Some(volume) = seen.volumes.iter().find(|one| one.is_disputed) {
            let is_wanted = self.ledger.is_required(&volume.id) && !is_missing(volume);
            cx.probe("operator.dispute-decided");
            return Some(match is_wanted {
                true => seen.take_back(volume),
                false => Order::SetAside(volume.id.clone()),
            });
        }
        // The operator gives up a volume only if `tepui why` or a warning advises that, and the
        // volume is either detached or its data is really gone.
        let now = cx.leader_now()?;
        let trouble = self.generator.ending.trouble.clone()?;
        for volume in &seen.volumes {
            let advice = format!("tepui volumes set-aside {}", volume.id);
            let why = leader.why(now, &path(volume.workload));
            let is_named = (why.iter().chain([&trouble])).any(|text| text.contains(&advice));
            if is_named && (!volume.is_attached || is_missing(volume)) {
                return Some(Order::SetAside(volume.id.clone()));
            }
        }
        // A forced change keeps the pause of each app whose version it keeps. Apps that share a
        // deployment pass its pause to each other, so a new build of each does not end it.
        for shared in seen.deployments.iter().filter(|one| one.apps.len() > 1) {
            let mut reasons = (shared.apps.iter()).filter_map(|app| leader.why(now, &path(*app)));
            if reasons.any(|why| why.contains("tepui resume")) {
                return Some(Order::Steer(shared.id.clone(), Steering::Resume));
            }
        }
        if let Some(step) = leader.app(&path(Workload::Migration)) {
            let why = leader.why(now, &step.definition.app.id).unwrap_or_default();
            // A forced change keeps the pause of a due step. The advice can then be on the app that
            // the step waits for.
            let awaited = leader.why(now, &path(Workload::Database));
            let mut reasons = awaited.iter().chain([&why]);
            let is_paused = reasons.any(|reason| reason.contains("tepui resume"));
            if let Some(id) = step.deployment.filter(|_| is_paused) {
                return Some(Order::Steer(id.to_string(), Steering::Resume));
            } else if why.contains("tepui restart") {
                return Some(Order::Restart(Workload::Migration));
            } else if why.contains("the step failed") {
                return Some(self.deploy_good_build(Workload::Migration));
            } else if why.contains("mark-gone")
                && let Some(task) = step.tasks.values().next()
            {
                let agent_id = task.agent.id.to_string();
                return Some(Order::MarkGone { agent_id });
            }
        }
        // A good build can miss its deadline while the app waits for its data, and is then rolled
        // back. If that leaves the app with a broken build, deploy a good build again.
        for row in &seen.apps {
            let view = leader.app(&path(row.workload))?;
            let app = &view.definition.app;
            let is_suspended_step = app.is_step() && app.instances == 0;
            let has_failed = view.failed_deployment.is_some() && app.pod.is_none();
            if has_failed && is_broken(app) && !is_suspended_step {
                return Some(self.deploy_good_build(row.workload));
            }
        }
        // Without a rollback, the good build stays unapproved, and a broken one may start instead.
        for row in &seen.apps {
            let advice = format!("Deploy it with tepui restart {},", path(row.workload));
            if trouble.contains(&advice) {
                return Some(Order::Restart(row.workload));
            }
        }
        let promotions = &mut self.generator.ending.promotions;
        *promotions += 1;
        let deployment = (seen.deployments).get(*promotions % seen.deployments.len().max(1))?;
        Some(Order::Steer(deployment.id.clone(), Steering::Promote))
    }

    pub(super) fn remove_all(
        &mut self,
        cx: &mut Context<'_>,
        since: Duration,
        seen: &Overview,
    ) -> Vec<Order> {
        if self.features.named_volumes && since + Duration::from_secs(20) < cx.now() {
            // A new leader searches the agents at once, and not only after ten minutes.
            self.stage = Stage::Removing(cx.now());
            self.hosts.weather.lose_leader(cx.now());
            cx.abdicate();
        }
        let mut orders = Vec::from_iter(self.generator.operator.undo(seen));
        orders.extend(removal_of_apps(seen));
        let site = &seen.site;
        if !site.file.apps.is_empty() || !site.file.volumes.is_empty() {
            orders.push(Order::Site(SiteOrder::Destroy));
            return orders;
        }
        for (id, _) in &site.backups {
            orders.push(Order::Site(SiteOrder::WipeBackup(id.clone())));
        }
        for copy in site
            .copies
            .iter()
            .filter(|one| one.state != CopyState::Current)
        {
            orders.push(Order::Site(SiteOrder::Wipe(copy.key.clone())));
        }
        orders
    }
}

/// The next order that removes one of the operator's apps, or its data.
fn removal_of_apps(seen: &Overview) -> Option<Order> {
    if let Some(app) = seen.apps.first() {
        return Some(Order::Destroy {
            workload: app.workload,
            wipe: false,
        });
    }
    if let Some(id) = seen.backups.first() {
        return Some(Order::VolumeBackup(BackupOrder::Wipe(id.clone())));
    }
    let volume = seen.volumes.iter().find(|one| !one.is_attached)?;
    Some(Order::Wipe(volume.id.clone()))
}
