//! Compares the backups that the leader lists and deletes with those that the hosts have made.

use super::Check;
use crate::operator::model::{BackupOrder, Order, Verdict};
use crate::site::hosts::{FOREIGN_BACKUP, Fact};
use crate::site::{Context, Site, services};
use tepui_apps::{BackupOrigin, Event, Services};

#[derive(Debug)]
pub(super) struct Listings;

impl Check for Listings {
    fn on_order(&mut self, site: &mut Site, _: &mut Context<'_>, order: &Order) -> Verdict {
        if let Order::VolumeBackup(BackupOrder::Wipe(id)) = order {
            site.hosts.backups.ledger.allow_wipe(id);
        }
        Ok(())
    }

    fn on_leader(&mut self, site: &mut Site, cx: &mut Context<'_>) -> Verdict {
        // The previous leader may have stored a deletion, and died before it emitted the event.
        let listed = services(cx).map(Services::backups).unwrap_or_default();
        for view in listed.iter().filter(|one| one.deletion.is_some()) {
            site.hosts.backups.ledger.report(&view.backup.label.id);
        }
        Ok(())
    }

    fn on_event(&mut self, site: &mut Site, _: &mut Context<'_>, event: &Event) -> Verdict {
        if let Event::BackupDeleted(backup, _) = event {
            site.hosts.backups.ledger.report(&backup.label.id);
        }
        Ok(())
    }

    fn on_fact(&mut self, site: &mut Site, _: &mut Context<'_>, fact: &Fact) -> Verdict {
        match fact {
            Fact::BackupDeleted(id) => site.hosts.backups.ledger.delete(id),
            _ => Ok(()),
        }
    }

    fn on_look(&mut self, site: &mut Site, cx: &mut Context<'_>) -> Verdict {
        let Some(leader) = services(cx).filter(|_| site.rng.chance(1, 4)) else {
            return Ok(());
        };
        if leader.backup(FOREIGN_BACKUP).is_some() {
            let found = String::from("the backup of another scheduler is listed");
            return Err(("site.backups-have-the-data", found));
        }
        let ledger = &site.hosts.backups.ledger;
        let views = leader.backups();
        for view in &views {
            ledger.listed(&view.backup.label.id)?;
        }
        // After a rescue the records may lack backups. Only the clocks order those, and the ones
        // that a leader has found.
        if site.rescued_at.is_some() {
            return Ok(());
        }
        let is_found =
            |id| (leader.backup(id)).is_some_and(|one| one.origin == BackupOrigin::Found);
        let statuses = leader.backup_statuses();
        for newest in statuses.iter().filter_map(|status| status.newest.as_ref()) {
            for view in views.iter().filter(|view| view.deletion.is_none()) {
                let other = &view.backup.label.id;
                if !is_found(newest) && !is_found(other) {
                    ledger.chosen(newest, other)?;
                }
            }
        }
        Ok(())
    }
}
