//! Judges the agents' work on the group's volumes by the orders and by the processes.

use super::host_work::is_known;
use crate::operator::model::{Owner, Usage, Verdict, Work};
use crate::site::driver::AUTHOR;
use crate::site::driver::view::{owner_of, owner_of_key};
use crate::site::hosts::CALLS;
use crate::site::{Context, Site, services};
use std::time::Duration;
use tepui_apps::{BackupCommand, GroupVolume, Services, Transfer, TransferStep};

impl Site {
    /// Checks a transfer that finds its volume in use. The scheduler must have waited for that
    /// process, unless it cannot know of it.
    pub(super) fn check_claim(&self, cx: &Context<'_>, transfer: &Transfer, key: &str) -> Verdict {
        let user = self.hosts.users_of(key).next().expect("it is in use");
        let is_ordered =
            services(cx).is_some_and(|one| one.transfers().iter().any(|own| **own == *transfer));
        let is_gone = (cx.leading_master()).is_none_or(|one| !is_known(one, &user.agent_id));
        // The scheduler forgets a task that it has given up, and kills it when its agent returns.
        let is_forgotten = !self.is_reachable_since_start(user) && !user.serves(cx.now());
        let is_unknown = is_gone
            || is_forgotten
            || self.rescued_at.is_some()
            || (self.was_torn_down && matches!(owner_of_key(key), Owner::App(_)))
            || self.hosts.rows.is_given_up(key);
        if is_ordered && !is_unknown && !matches!(transfer.step, TransferStep::ExchangeBack(_)) {
            let found = format!("{} takes {key} while {user:?} uses it", transfer.procedure);
            return Err(("operations.copies-wait-for-tasks", found));
        }
        Ok(())
    }

    /// Checks that a backup does not expire while a restore needs it. A wipe spoils the restore.
    pub(super) fn check_unneeded(&self, backup_id: &str) -> Verdict {
        for one in self.running().filter(|one| !one.is_spoiled()) {
            if one.volumes.is_before_swap(one) && one.volumes.reads_backup(backup_id) {
                let found = format!("the backup {backup_id} is deleted, but {} needs it", one.id);
                return Err((CALLS, found));
            }
        }
        Ok(())
    }

    /// Checks that the backup of a named volume runs its command, if a task writes meanwhile.
    pub(super) fn check_command(
        &self,
        cx: &Context<'_>,
        key: &str,
        command: Option<&BackupCommand>,
    ) -> Verdict {
        let now = cx.now();
        let owner = owner_of_key(key);
        let mut volumes = services(cx).into_iter().flat_map(Services::named_volumes);
        let view = volumes.find(|one| one.key.as_deref() == Some(key));
        let backup = view.and_then(|one| GroupVolume::of(&one.definition?.app).backup);
        let app = backup.and_then(|one| one.app).map(|id| owner_of(&id));
        let is_settled = self.hosts.weather.is_calm(now) && !self.is_changing(&owner, now);
        let runner = command.and_then(|one| self.hosts.processes.get(&one.task_id));
        if let Some(app) = app.filter(|_| is_settled) {
            let mut users = self.hosts.users_of(key);
            let has_writer = users.any(|one| {
                one.usage_of(key) > Some(Usage::Reads)
                    && one.started + Duration::from_secs(3) < now
                    && self.hosts.weather.is_steady(&one.host, now)
            });
            let is_elsewhere = runner.is_some_and(|one| one.app.as_deref() != Some(app.name()));
            if is_elsewhere || (has_writer && command.is_none()) {
                return Err((CALLS, format!("the backup of {key} runs {command:?}")));
            }
        }
        Ok(())
    }

    /// Compares a transfer with the order and the plan of its operation.
    pub(super) fn check_transfer(
        &self,
        cx: &Context<'_>,
        transfer: &Transfer,
        origin: &str,
    ) -> Verdict {
        let one = &self.operations[transfer.procedure.as_str()];
        let owner = owner_of_key(&transfer.spare.key);
        let mut copies = one.volumes.plan.iter().flat_map(|plan| &plan.copies);
        let planned = copies.find(|copy| owner_of(&copy.app) == owner);
        let planned = planned.and_then(|copy| match one.order.work {
            Work::Restore { .. } => Some(&*copy.backup.as_ref()?.label.id),
            _ => Some(&*copy.replaced.as_ref()?.key),
        });
        let mut volumes = services(cx).into_iter().flat_map(Services::volumes);
        // An exchange may arrive after its operation has ended, and the name was defined again.
        let spare = volumes.find(|view| view.key == transfer.spare.key && one.is_running());
        let is_unsized = spare.map(|view| view.definition.app.is_unsized_volume());
        if planned != Some(origin)
            || transfer.keeps_set_id != one.volumes.keeps_set_id
            || transfer.author.as_deref() != Some(AUTHOR)
            || is_unsized.is_some_and(|own| own != transfer.is_unsized)
        {
            let found = format!("{transfer:?} from {origin} differs from its order");
            return Err((CALLS, found));
        }
        Ok(())
    }
}
