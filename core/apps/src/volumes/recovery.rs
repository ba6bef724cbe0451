//! After the loss of all hosts, decides when and where each volume is restored from the place.
//!
//! The operator's restore of the cluster is the order for this. It covers only volumes whose
//! records come from the saved state, and that no agent has shown since.

use super::{Apps, Turn, Volumes, volume_error};
use crate::Writes;
use crate::api::{
    AgentReport, Backup, Error, PendingRestore, Presence, RecoveryView, RestoreSource, VolumeWork,
};
use crate::definition::PathId;
use crate::keys::RECOVERY;
use crate::service::Service;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;
use serde::{Deserialize, Serialize};
use tepui_core::ids::AgentId;
use tepui_core::procedure::ProcedureId;
use tepui_core::scheduler::replicated::Entries;
use tepui_core::time::{Time, doubled};
use tepui_core::wire::{self, DecodeError};

const RETRY_FIRST: Duration = Duration::from_secs(2);
const RETRY_MAX: Duration = Duration::from_secs(300);

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct RecoveryRecord {
    /// How many agents must be in use before the first restore.
    hosts: u32,
    /// The keys of the lost volumes, each with the number of its lost agent. Volumes that shared
    /// an agent do so again.
    pending: BTreeMap<Arc<str>, u32>,
}

/// What this leader has tried for one volume.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Attempts {
    failures: u32,
    why: Option<String>,
    retry_at: Time,
    running: Option<ProcedureId>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Recovery {
    record: RecoveryRecord,
    attempts: BTreeMap<Arc<str>, Attempts>,
    /// How many agents were in use at the last report.
    agents: u32,
}

impl Recovery {
    pub(super) fn has(&self, key: &str) -> bool {
        self.record.pending.contains_key(key)
    }

    fn of(record: RecoveryRecord) -> Recovery {
        Recovery {
            record,
            attempts: BTreeMap::new(),
            agents: 0,
        }
    }

    pub(super) fn restore(entries: &Entries) -> Result<Option<Recovery>, DecodeError> {
        let record = entries.get(RECOVERY).map(|bytes| wire::decode(bytes));
        Ok(record.transpose()?.map(Recovery::of))
    }

    pub(super) fn lasting_state(&self) -> String {
        alloc::format!("{:?}", self.record)
    }
}

fn is_lost(key: &str, apps: Apps<'_>) -> bool {
    let is_defined = PathId::of_volume(key).is_some_and(|id| apps.catalog.app(&id).is_some());
    is_defined && apps.user_of(key).is_some_and(|one| one.is_unverified(key))
}

impl Volumes {
    pub(super) fn store_recovery(&self, writes: &mut Writes) {
        if let Some(recovery) = &self.recovery {
            writes.put(RECOVERY.into(), wire::encode(&recovery.record));
        }
    }

    /// Handles [`crate::RecoveryRequest::Begin`].
    pub fn begin_recovery(
        &mut self,
        url: Arc<str>,
        hosts: u32,
        turn: &mut Turn<'_>,
    ) -> Result<(), Error> {
        if !self.search.was_rescued() {
            let message = "This cluster was not restored: see `tepui init --restore`.";
            return Err(volume_error(message.into()));
        }
        let apps = turn.apps();
        let attached = apps.services.values().flat_map(Service::reservations);
        let lost = Vec::from_iter(attached.filter(|(key, _)| is_lost(key, apps)));
        let agents: BTreeSet<&AgentId> = lost.iter().map(|(_, agent)| &agent.id).collect();
        let numbers: BTreeMap<&AgentId, u32> = agents.into_iter().zip(0..).collect();
        let pending = lost
            .iter()
            .map(|(key, agent)| (Arc::clone(key), numbers[&agent.id]));
        let pending = BTreeMap::from_iter(pending);
        self.recovery = Some(Recovery::of(RecoveryRecord { hosts, pending }));
        self.store_recovery(turn.step);
        self.backups.keep_only_place(url, turn);
        Ok(())
    }

    /// Handles [`crate::RecoveryRequest::Continue`].
    pub fn continue_recovery(&mut self, turn: &mut Turn<'_>) -> Result<(), Error> {
        let Some(recovery) = &mut self.recovery else {
            return Err(super::no_recovery());
        };
        recovery.record.hosts = 0;
        for attempts in recovery.attempts.values_mut() {
            attempts.retry_at = Time::ZERO;
        }
        self.store_recovery(turn.step);
        Ok(())
    }

    /// See [`crate::Services::recovery`].
    pub fn recovery(&self) -> Option<RecoveryView> {
        let recovery = self.recovery.as_ref()?;
        let pending = recovery.record.pending.keys().filter_map(|key| {
            let owner = PathId::of_volume(key)?;
            let unlisted = self.backups.check_listed(&owner).err().flatten();
            let failure = unlisted.or_else(|| recovery.attempts.get(key)?.why.clone());
            Some(PendingRestore { owner, failure })
        });
        Some(RecoveryView {
            missing_hosts: recovery.record.hosts.saturating_sub(recovery.agents),
            pending: pending.collect(),
        })
    }

    /// The restores that this leader has started, and whose results it has yet to record.
    pub fn recovering(&self) -> Vec<(Arc<str>, ProcedureId)> {
        let all = self.recovery.iter().flat_map(|one| &one.attempts);
        Vec::from_iter(all.filter_map(|(key, one)| Some((Arc::clone(key), one.running.clone()?))))
    }

    /// Records that the restore of `key` has started, or why it was refused or has ended.
    pub fn on_recovery_attempt(
        &mut self,
        key: &Arc<str>,
        result: Result<ProcedureId, String>,
        now: Time,
    ) {
        let Some(recovery) = &mut self.recovery else {
            return;
        };
        let attempts = recovery.attempts.entry(Arc::clone(key)).or_default();
        attempts.running = None;
        match result {
            Ok(id) => attempts.running = Some(id),
            Err(why) => {
                attempts.retry_at = now + doubled(RETRY_FIRST, attempts.failures, RETRY_MAX);
                attempts.failures = attempts.failures.saturating_add(1);
                attempts.why = Some(why);
            }
        }
    }

    /// The backup for a lost volume. The saved state may be older than a move or a restore of the
    /// volume, so an only instance gets the newest backup of its app.
    fn backup_for_recovery(&self, id: &PathId, key: &str, apps: Apps<'_>) -> Option<&Arc<Backup>> {
        match apps.services.get(id)?.reservations().nth(1) {
            Some(_) => self.backup_for_restore(id, key, apps),
            None => Backup::newest(self.backups_of_app(id)),
        }
    }

    /// Ends the recovery of the volumes that were replaced, or that have no backup.
    pub fn update_recovery(&mut self, agents: &[AgentReport], turn: &mut Turn<'_>) {
        let Some(mut recovery) = self.recovery.take() else {
            return;
        };
        let in_use = agents.iter().filter(|one| one.presence == Presence::InUse);
        recovery.agents = u32::try_from(in_use.count()).unwrap_or(u32::MAX);
        let apps = turn.apps();
        let record = &mut recovery.record;
        let before = (record.pending.len(), record.hosts);
        record.pending.retain(|key, _| {
            let may_have_backup = |id: PathId| {
                self.backups.check_listed(&id).is_err()
                    || self.backup_for_recovery(&id, key, apps).is_some()
            };
            is_lost(key, apps) && PathId::of_volume(key).is_some_and(may_have_backup)
        });
        if recovery.agents >= record.hosts {
            // A host that fails later must not stop the remaining restores.
            record.hosts = 0;
        }
        (recovery.attempts).retain(|key, _| record.pending.contains_key(key));
        if record.pending.is_empty() {
            return turn.step.delete(RECOVERY.into());
        }
        let has_changed = before != (record.pending.len(), record.hosts);
        self.recovery = Some(recovery);
        if has_changed {
            self.store_recovery(turn.step);
        }
    }

    /// The next volume to restore, with its work. `is_busy` tells whether a procedure is changing
    /// the volumes of an app or a named volume.
    pub fn next_recovery(
        &self,
        agents: &[AgentReport],
        is_busy: impl Fn(&PathId) -> bool,
        now: Time,
        apps: Apps<'_>,
    ) -> Option<(Arc<str>, VolumeWork)> {
        let recovery = self.recovery.as_ref()?;
        let mut in_use =
            Vec::from_iter(agents.iter().filter(|one| one.presence == Presence::InUse));
        in_use.sort_by_key(|report| &report.agent.id);
        if recovery.record.hosts > 0 || in_use.is_empty() || self.is_searching() {
            return None;
        }
        recovery.record.pending.iter().find_map(|(key, number)| {
            let id = PathId::of_volume(key)?;
            let attempts = recovery.attempts.get(key).cloned().unwrap_or_default();
            if now < attempts.retry_at || attempts.running.is_some() || is_busy(&id) {
                return None;
            }
            self.backups.check_listed(&id).ok()?;
            let backup = self.backup_for_recovery(&id, key, apps)?;
            // If the counterpart of the lost agent does not suit the app, the plan chooses.
            let counterpart = &in_use[*number as usize % in_use.len()].agent.id;
            let work = VolumeWork::Restore {
                app: id,
                from: RestoreSource::Backup(Arc::clone(&backup.label.id)),
                agent: (attempts.failures == 0).then(|| counterpart.clone()),
                replace: Some(Vec::from([Arc::clone(key)])),
            };
            Some((Arc::clone(key), work))
        })
    }
}
