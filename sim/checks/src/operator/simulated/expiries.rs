//! Judges each decision to let a backup expire by the backups that the hosts really have then.

use super::backups::Backups;
use super::checks::NOTICED_WITHIN;
use super::{Context, SimulatedOperator};
use crate::operator::model::{BACKUPS_KEPT, Verdict};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tepui_services::{Availability, BackupView, DeletionCause, Services};

#[derive(Debug, Default)]
pub(super) struct Expiries {
    term: Option<u64>,
    /// The backups that had expired after the leader's last step.
    expired: BTreeSet<Arc<str>>,
    /// The listed backups that cannot be read, each with the time since when that is so.
    lost_since: BTreeMap<Arc<str>, Duration>,
}

impl SimulatedOperator {
    /// Whether the backup is on the disk of a host whose agent responds.
    pub(super) fn is_readable(&self, cx: &Context<'_>, id: &str) -> bool {
        let mut files = self.backups.iter().flat_map(Backups::files);
        files.any(|(host, label)| *label.id == *id && self.provides_backups(cx, host))
    }

    /// Whether the leader may rely on a backup: it can be read, or was lost so recently that the
    /// leader has not noticed.
    fn may_rely_on(&self, cx: &Context<'_>, view: &BackupView) -> bool {
        let Some(since) = self.expiries.lost_since.get(&view.backup.label.id) else {
            return true;
        };
        let is_recent = cx.now() <= self.informed_since.max(*since) + NOTICED_WITHIN;
        is_recent && view.availability == Availability::Available
    }

    /// Checks the backups that have expired in the leader's last step.
    pub(super) fn check_expiries(&mut self, cx: &mut Context<'_>, leader: &Services) -> Verdict {
        if self.backups.is_none() {
            return Ok(());
        }
        let views = leader.backups();
        let mut lost_since = BTreeMap::new();
        let mut expired = BTreeSet::new();
        for view in &views {
            let id = &view.backup.label.id;
            if !self.is_readable(cx, id) {
                let since = self.expiries.lost_since.get(id).copied();
                lost_since.insert(Arc::clone(id), since.unwrap_or(cx.now()));
            }
            if view.deletion == Some(DeletionCause::Expired) {
                expired.insert(Arc::clone(id));
            }
        }
        self.expiries.lost_since = lost_since;
        let earlier = std::mem::replace(&mut self.expiries.expired, expired);
        // What a new leader restores is no decision.
        if std::mem::replace(&mut self.expiries.term, cx.term()) != cx.term() {
            return Ok(());
        }
        for view in &views {
            let label = &view.backup.label;
            if view.deletion.is_none() && earlier.contains(&label.id) {
                cx.probe("operator.backup-listed-again");
            }
            if view.deletion != Some(DeletionCause::Expired) || earlier.contains(&label.id) {
                continue;
            }
            cx.probe("operator.backup-expired");
            let newer = views.iter().filter(|other| {
                let own = &other.backup.label;
                own.volume == label.volume && own.serial > label.serial && other.deletion.is_none()
            });
            let count = newer.filter(|other| self.may_rely_on(cx, other)).count();
            if count < BACKUPS_KEPT as usize {
                let id = &label.id;
                let found = format!("the backup {id} expires, and {count} newer ones can be read");
                return Err(("operator.backups-are-deleted-by-order", found));
            }
        }
        Ok(())
    }
}
