//! The backups on the hosts' disks, and the faults of these disks.

use super::calls::SCHEDULER;
use super::rows::{Content, RowSet};
use super::transfers::truncated;
use super::{CALLS, CallResult, Fact, Hosts, failed, responds};
use crate::operator::model::BackupLedger;
use crate::site::generator::pick;
use crate::site::{Context, services};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tepui_apps::{
    AgentCall, AgentError, AgentRequest, AgentResponse, BackupLabel, DeletionCause, Export,
    Services, StoredBackup,
};
use tepui_core::agent::backup_space::{Admission, Disk};
use tepui_core::time::Wall;

/// The id of a backup that belongs to another scheduler.
pub(crate) const FOREIGN_BACKUP: &str = "foreign";
/// A backup command that runs until its timeout.
pub(crate) const HANGS: &str = "sleep infinity";
/// The size of each backup.
pub(super) const BYTES: u64 = 4096;

const DISK: Disk = Disk {
    total_bytes: 2 << 30,
    available_bytes: 1 << 30,
    promised_bytes: 0,
};
const TROUBLE_LASTS_MAX: Duration = Duration::from_secs(70);

/// What keeps a running agent from its work on backups.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DiskTrouble {
    /// The scheduler cannot reach the agent's backups.
    Silent,
    /// The disk has no space for backups.
    Full,
    /// The agent lists its backups, but fails to store or delete one.
    ReadOnly,
    /// The backups of the agent's own volumes fail.
    Unreadable,
}

/// A backup on a disk.
#[derive(Debug)]
pub(crate) struct File {
    pub host: String,
    pub stored: StoredBackup,
    pub made_at: Duration,
    rows: RowSet,
}

#[derive(Debug, Default)]
pub(crate) struct Backups {
    pub files: BTreeMap<Arc<str>, File>,
    pub ledger: BackupLedger,
    /// The hosts whose work on backups fails, each with the end of that trouble.
    pub troubles: BTreeMap<String, (DiskTrouble, Duration)>,
}

impl Backups {
    fn trouble_of(&self, host: &str) -> Option<DiskTrouble> {
        self.troubles.get(host).map(|(trouble, _)| *trouble)
    }

    fn reach(&self, host: &str) -> Result<(), AgentError> {
        match self.trouble_of(host) {
            Some(DiskTrouble::Silent) => Err(AgentError::no_response()),
            _ => Ok(()),
        }
    }
}

impl Hosts {
    /// Whether the backups on this host can be read.
    pub fn provides_backups(&self, cx: &Context<'_>, host: &str) -> bool {
        responds(cx, host) && self.backups.reach(host).is_ok()
    }

    pub fn is_readable(&self, cx: &Context<'_>, id: &str) -> bool {
        let file = self.backups.files.get(id);
        file.is_some_and(|file| self.provides_backups(cx, &file.host))
    }

    /// Starts and ends the disks' troubles, and sometimes removes a backup's file.
    pub fn disturb_backups(&mut self, cx: &mut Context<'_>) {
        let now = cx.now();
        (self.backups.troubles).retain(|_, (_, end)| !cx.is_healed() && now < *end);
        if !self.faults.troubles_backups || cx.is_healed() {
            return;
        }
        if self.rng.chance(1, 66) {
            use DiskTrouble::{Full, ReadOnly, Silent, Unreadable};
            let host = pick(&mut self.rng, &self.weather.rows()).name;
            let all = [Silent, Silent, Silent, Full, ReadOnly, Unreadable];
            let trouble = pick(&mut self.rng, &all);
            let lasts = self.rng.between(Duration::ZERO, TROUBLE_LASTS_MAX);
            self.begin_trouble(cx, host, trouble, lasts);
        }
        if self.rng.chance(1, 53) && !self.backups.files.is_empty() {
            let ids = Vec::from_iter(self.backups.files.keys().cloned());
            let id = pick(&mut self.rng, &ids);
            cx.note(|| format!("the file of the backup {id} is lost"));
            let file = self.backups.files.remove(&id).expect("it is listed");
            self.facts.push(Fact::Disturbed(file.host, now));
        }
        if self.rng.chance(1, 40) {
            self.strand_expired_backup(cx);
        }
    }

    fn begin_trouble(
        &mut self,
        cx: &mut Context<'_>,
        host: String,
        trouble: DiskTrouble,
        lasts: Duration,
    ) {
        cx.note(|| format!("the backups of {host} are {trouble:?} for {lasts:?}"));
        let end = cx.now() + lasts;
        self.backups.troubles.insert(host.clone(), (trouble, end));
        self.facts.push(Fact::Disturbed(host, end));
    }

    /// Lets the host of an expired backup return only once the newer ones are lost.
    fn strand_expired_backup(&mut self, cx: &mut Context<'_>) {
        let backups = services(cx).map(Services::backups).unwrap_or_default();
        let Some(view) = backups.iter().find(|one| {
            one.deletion == Some(DeletionCause::Expired)
                && self.backups.reach(&one.backup.agent.hostname).is_err()
        }) else {
            return;
        };
        // A repetition would postpone the return.
        if self.backups.troubles.len() == self.weather.hosts.len() {
            return;
        }
        for host in self.weather.rows() {
            let is_first = host.name == view.backup.agent.hostname;
            let lasts = Duration::from_secs(if is_first { 10 } else { 22 });
            self.begin_trouble(cx, host.name, DiskTrouble::Silent, lasts);
        }
    }

    /// Records a failed call, if it belongs to an attempt to back up a volume.
    pub(super) fn count_failure(&mut self, cx: &mut Context<'_>, request: &AgentRequest) {
        let key = match request {
            AgentRequest::StoreBackup { label, .. } => &label.volume,
            AgentRequest::ExportVolumes { volumes, .. }
                if self.calls.is_backed_up(&volumes.key) =>
            {
                &volumes.key
            }
            _ => return,
        };
        cx.probe("operator.backup-failed");
        self.backups.ledger.fail(key);
    }

    pub(super) fn find_backup(&self, host: &str, id: &str) -> Result<&File, AgentError> {
        self.backups.reach(host)?;
        let file = self.backups.files.get(id).filter(|one| one.host == host);
        file.ok_or_else(|| failed("it has no such backup"))
    }

    pub(super) fn list_backups(&self, cx: &Context<'_>, host: &str) -> CallResult {
        self.backups.reach(host)?;
        let own = self.backups.files.values().filter(|file| file.host == host);
        let mut backups = Vec::from_iter(own.map(|file| (SCHEDULER.into(), file.stored.clone())));
        let free_bytes = match self.backups.trouble_of(host) {
            Some(DiskTrouble::Full) => 0,
            _ => DISK.reported_bytes(backups.len()),
        };
        let label = BackupLabel {
            id: FOREIGN_BACKUP.into(),
            volume: "site_ledger.00000000-0000-0000-0000-000000000000".into(),
            serial: 1,
            taken_at: Wall(0),
        };
        backups.push((String::from("other"), StoredBackup { label, bytes: 1 }));
        let agent_id = cx.node(host).and_then(|node| cx.agent_id(node));
        Ok(AgentResponse::Listing {
            agent_id: agent_id.map(ToString::to_string).unwrap_or_default(),
            backups,
            free_bytes,
        })
    }

    pub(super) fn delete_backup(
        &mut self,
        cx: &mut Context<'_>,
        host: &str,
        id: &Arc<str>,
    ) -> CallResult {
        self.backups.reach(host)?;
        if self.backups.trouble_of(host) == Some(DiskTrouble::ReadOnly) {
            return Err(failed("the disk is read-only"));
        }
        if self.find_backup(host, id).is_ok() {
            cx.probe("operator.backup-deleted");
            self.backups.files.remove(id);
            self.facts.push(Fact::BackupDeleted(Arc::clone(id)));
        }
        Ok(AgentResponse::Done)
    }

    pub(super) fn export_backup(
        &mut self,
        cx: &Context<'_>,
        call: &AgentCall,
        id: &str,
    ) -> CallResult {
        let host = &call.agent.hostname;
        let content = Content {
            host: host.clone(),
            rows: self.find_backup(host, id)?.rows.clone(),
            is_chosen: true,
            ..Content::default()
        };
        Ok(self.issue(cx, call, id, content))
    }

    pub(super) fn store(
        &mut self,
        cx: &mut Context<'_>,
        host: &str,
        label: &BackupLabel,
        export: &Export,
    ) -> CallResult {
        let key = &*label.volume;
        let source = &export.source.hostname;
        if source == host {
            let found = format!("the backup of {key} stays on {host}");
            cx.violate("operator.backups-leave-their-host", found);
        }
        let trouble = self.backups.trouble_of(host);
        if trouble.is_some_and(|own| own != DiskTrouble::Unreadable) {
            return Err(failed("it cannot store the backup"));
        }
        let existing = self.backups.files.get(&label.id);
        match Admission::of(label, existing.map(|file| &file.stored.label)) {
            Admission::Confirm => return Ok(AgentResponse::Stored(BYTES)),
            Admission::Refuse => return Err(failed("the id is taken")),
            Admission::Fetch => {}
        }
        let ticket = self.fetch(cx, host, export)?;
        let is_unreadable = self.backups.trouble_of(source) == Some(DiskTrouble::Unreadable);
        if is_unreadable || self.breaks_off(cx, key) {
            return Err(truncated());
        }
        let Some(copy) = self.calls.copies.iter().find(|copy| copy.label == *label) else {
            let found = format!("the backup {} is no longer ordered", label.id);
            cx.violate(CALLS, found);
            return Err(AgentError::no_response());
        };
        if ticket.origin != key || (ticket.content.is_emptied && !self.rows.is_given_up(key)) {
            let found = format!("{host} stores {ticket:?} for {key}");
            cx.violate("site.backups-have-the-data", found);
        }
        cx.probe("operator.backup-made");
        (self.backups.ledger).complete(&label.id, key, !copy.is_manual);
        let file = File {
            host: host.into(),
            stored: StoredBackup {
                label: label.clone(),
                bytes: BYTES,
            },
            made_at: cx.now(),
            rows: ticket.content.rows,
        };
        self.backups.files.insert(Arc::clone(&label.id), file);
        Ok(AgentResponse::Stored(BYTES))
    }
}
