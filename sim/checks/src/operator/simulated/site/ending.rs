//! Ends a run: repairs the hosts, waits for the work that is due, and removes everything.

use super::super::observe::volume_id;
use super::watched::Watched;
use super::{Context, QUIET_FOR, SiteOperator, Stage, duties};
use crate::operator::model::{CopyState, Order, Overview, SiteOrder};
use std::time::Duration;

impl SiteOperator {
    pub(super) fn repair(
        &mut self,
        cx: &Context<'_>,
        since: Duration,
        overview: &Overview,
    ) -> Vec<Order> {
        let now = cx.now();
        let mut orders = Vec::from_iter(self.operator.undo(overview));
        for id in &overview.operations {
            let one = &self.operations[id];
            if !one.is_running()
                && !self
                    .duties
                    .keys()
                    .any(|duty| matches!(duty, duties::Duty::Settle { .. }))
            {
                orders.push(Order::GiveUp(id.clone()));
            }
        }
        let is_busy = !orders.is_empty() || !overview.operations.is_empty();
        // A backup is due in each period.
        let mut duties = self.duties.keys();
        let has_duties = duties.any(|duty| !matches!(duty, duties::Duty::BackUp { .. }));
        if is_busy || !self.weather.are_all_steady(now + Duration::from_secs(2)) {
            self.stage = Stage::Repairing(now);
        } else if since + QUIET_FOR < now && !has_duties {
            self.stage = Stage::Removing(now);
        }
        orders
    }

    pub(super) fn remove_all(
        &mut self,
        cx: &mut Context<'_>,
        since: Duration,
        overview: &Overview,
    ) -> Vec<Order> {
        let site = &overview.site;
        if since + Duration::from_secs(20) < cx.now() {
            // A new leader searches the agents at once, and not only after ten minutes.
            self.stage = Stage::Removing(cx.now());
            self.weather.lose_leader(cx.now());
            cx.abdicate();
        }
        if !site.file.apps.is_empty() || !site.file.volumes.is_empty() {
            return vec![Order::Site(SiteOrder::Destroy)];
        }
        let mut orders = Vec::from_iter(self.operator.undo(overview));
        let backups = site
            .backups
            .iter()
            .map(|(id, _)| SiteOrder::WipeBackup(id.clone()));
        let copies = site
            .copies
            .iter()
            .filter(|one| one.state != CopyState::Current);
        let wipes = copies.map(|copy| SiteOrder::Wipe(copy.key.clone()));
        orders.extend(backups.chain(wipes).map(Order::Site));
        orders
    }

    /// Whether a rescue has lost the record of a volume from before a teardown. It then looks like
    /// another scheduler's.
    fn is_orphan(&self, cx: &Context<'_>, key: &str) -> bool {
        let site = cx.leader().and_then(Watched::listing);
        self.was_torn_down
            && self.rescued_at.is_some()
            && site.is_some_and(|site| site.copy(key).is_none())
    }

    /// What keeps the run from ending.
    pub(super) fn unfinished_work(&self, cx: &Context<'_>) -> Option<String> {
        if !matches!(self.stage, Stage::Removing(_)) {
            let running = Vec::from_iter(self.running().map(|one| (&one.id, one.phase)));
            let hosts = self.weather.hosts.keys();
            let hosts = Vec::from_iter(hosts.filter(|one| !self.weather.is_steady(one, cx.now())));
            let duties = &self.duties;
            return Some(format!(
                "the operator waits for {running:?}, {duties:?} and the hosts {hosts:?}"
            ));
        }
        if let Some(task_id) = cx.processes().keys().next() {
            return Some(format!("{task_id} outlives its app"));
        }
        for name in self.weather.hosts.keys() {
            let Some(reserved) = cx.reserved_on(name) else {
                return Some(format!("{name} does not run"));
            };
            let mut keys = reserved.iter().filter_map(volume_id);
            if let Some(key) = keys.find(|key| !self.is_orphan(cx, key)) {
                return Some(format!("{name} still reserves for {key}"));
            }
        }
        let (id, file) = self.agents.files.first_key_value()?;
        Some(format!("{} still has the backup {id}", file.host))
    }
}
