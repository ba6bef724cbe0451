//! Judges each decision to let a backup expire by the backups that the hosts really have then.

use super::Check;
use super::apps::NOTICED_WITHIN;
use crate::operator::model::{BACKUPS_KEPT, Verdict};
use crate::site::{Context, Site, services};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tepui_apps::{Availability, BackupView, DeletionCause};

/// All that decides which backups are listed, and which of them can be read.
#[derive(Debug, PartialEq, Eq)]
struct Inputs {
    term: Option<u64>,
    writes: u64,
    files: usize,
    /// Whether each host provides its backups.
    hosts: Vec<bool>,
}

#[derive(Debug, Default)]
pub(super) struct Expiries {
    checked: Option<Inputs>,
    term: Option<u64>,
    /// The backups that had expired after the leader's last step.
    expired: BTreeSet<Arc<str>>,
    /// The listed backups that cannot be read, each with the time since when that is so.
    lost_since: BTreeMap<Arc<str>, Duration>,
}

impl Expiries {
    /// Whether the leader may rely on a backup: it can be read, or was lost so recently that the
    /// leader has not noticed.
    fn may_rely_on(&self, site: &Site, cx: &Context<'_>, view: &BackupView) -> bool {
        let Some(since) = self.lost_since.get(&view.backup.label.id) else {
            return true;
        };
        let is_recent = cx.now() <= site.hosts.weather.informed_since.max(*since) + NOTICED_WITHIN;
        is_recent && view.availability == Availability::Available
    }
}

impl Check for Expiries {
    fn on_step(&mut self, site: &mut Site, cx: &mut Context<'_>) -> Verdict {
        let Some((leader, watched)) = services(cx).zip(cx.leader()) else {
            return Ok(());
        };
        let names = site.hosts.weather.hosts.keys();
        let inputs = Some(Inputs {
            term: cx.term(),
            writes: watched.writes,
            files: site.hosts.backups.files.len(),
            hosts: names
                .map(|host| site.hosts.provides_backups(cx, host))
                .collect(),
        });
        if self.checked == inputs {
            return Ok(());
        }
        self.checked = inputs;
        let views = leader.backups();
        let mut lost_since = BTreeMap::new();
        let mut expired = BTreeSet::new();
        for view in &views {
            let id = &view.backup.label.id;
            if !site.hosts.is_readable(cx, id) {
                let since = self.lost_since.get(id).copied();
                lost_since.insert(Arc::clone(id), since.unwrap_or(cx.now()));
            }
            if view.deletion == Some(DeletionCause::Expired) {
                expired.insert(Arc::clone(id));
            }
        }
        self.lost_since = lost_since;
        let earlier = std::mem::replace(&mut self.expired, expired);
        // What a new leader restores is no decision.
        if std::mem::replace(&mut self.term, cx.term()) != cx.term() {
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
            let count = newer
                .filter(|other| self.may_rely_on(site, cx, other))
                .count();
            if count < BACKUPS_KEPT as usize {
                let id = &label.id;
                let found = format!("the backup {id} expires, and {count} newer ones can be read");
                return Err(("operator.backups-are-deleted-by-order", found));
            }
        }
        Ok(())
    }
}
