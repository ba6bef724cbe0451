//! Shows the procedures to users, to the driver and to the rest of the scheduler.

use super::holds::is_applied;
use super::record::{DataOrigin, Record, VolumePair};
use super::{Host, Procedures, Running, View};
use crate::api::{Transfer, TransferStep, VolumeProcedure, VolumeSet};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use tepui_core::ids::AgentId;
use tepui_core::procedure::{Phase, ProcedureId, ProcedureView};
use tepui_core::time::Now;

/// How many transfers one procedure has at a time. An agent refuses more than four, and may need
/// two of them to restore a backup of its own.
const TRANSFERS_MAX: usize = 2;

impl Procedures {
    /// The procedures that can still be undone, or are being undone.
    pub(super) fn before_swap(&self) -> impl Iterator<Item = &Record> {
        let all = self.running.iter().map(|running| &running.record);
        all.filter(|record| !record.has_swapped())
    }

    /// All procedures, in the order of their start.
    pub fn list(&self, host: &dyn Host, now: Now) -> Vec<VolumeProcedure> {
        let mut all = Vec::from_iter(self.records().map(|record| self.shown(record, host, now)));
        all.sort_by_key(|one| one.view.procedure.started_at);
        all
    }

    pub fn get(&self, id: &ProcedureId, host: &dyn Host, now: Now) -> Option<VolumeProcedure> {
        Some(self.shown(self.record(id)?, host, now))
    }

    fn shown(&self, record: &Record, host: &dyn Host, now: Now) -> VolumeProcedure {
        let mut all = self.running.iter().filter(|_| record.common.is_running());
        let running = all.find(|one| one.record.common.id == record.common.id);
        record.shown(running.map(|one| one.waits_for(host, now)), host.view())
    }

    pub fn transfers(&self) -> &[Arc<Transfer>] {
        &self.transfers
    }

    /// The ids of the backups that must not expire yet. A new leader would read them again.
    pub fn needed_backups(&self) -> BTreeSet<Arc<str>> {
        let pairs = self.before_swap().flat_map(|record| &record.pairs);
        let backups = pairs.filter_map(VolumePair::backup);
        backups.map(|backup| Arc::clone(&backup.label.id)).collect()
    }

    /// See [`crate::Services::agents_of_procedures`].
    pub fn agents(&self) -> BTreeMap<AgentId, ProcedureId> {
        let mut agents = BTreeMap::new();
        // An unsettled conversion that has ended must not prevent the removal of its lost host.
        // A test ends by itself if its agent is drained.
        let running = self.before_swap().filter(|one| one.common.is_running());
        for record in running.filter(|one| !one.is_test()) {
            let id = &record.common.id;
            agents.insert(record.target.clone(), id.clone());
            for source in record.sources().filter(|_| record.reads_sources()) {
                agents.insert(source.agent.id.clone(), id.clone());
            }
            let backups = record.pairs.iter().filter_map(VolumePair::backup);
            for backup in backups.filter(|backup| backup.repository.is_none()) {
                agents.insert(backup.agent.id.clone(), id.clone());
            }
        }
        agents
    }

    /// The agents whose loss ends a running procedure.
    pub(super) fn needed_agents(&self) -> BTreeSet<AgentId> {
        let mut agents = BTreeSet::new();
        for record in self.before_swap().filter(|one| one.common.is_running()) {
            agents.insert(record.target.clone());
            if record.reads_sources() {
                agents.extend(record.sources().map(|source| source.agent.id.clone()));
            }
        }
        agents
    }

    /// The work that agents have to do now.
    pub(super) fn current_transfers(&self, view: View<'_>) -> Vec<Arc<Transfer>> {
        let mut transfers = Vec::new();
        for running in &self.running {
            let record = &running.record;
            let phase = record.common.phase;
            let pairs = record.pairs.iter();
            let due =
                pairs.filter(|one| one.has_work_in(phase) && !running.done.contains(&one.spare));
            let runs_commands = matches!(phase, Phase::Loading | Phase::Checking);
            let due = due.filter(|pair| !runs_commands || running.command_for(pair).is_some());
            for pair in due.take(TRANSFERS_MAX) {
                if let Some(step) = running.transfer_step(pair, view)
                    && let Some(spare) = record.spare(pair, view)
                {
                    transfers.push(Arc::new(Transfer {
                        procedure: record.common.id.clone(),
                        author: record.common.author.clone(),
                        spare,
                        keeps_set_id: record.keeps_set_id,
                        is_unsized: pair.is_unsized,
                        step,
                    }));
                }
            }
        }
        transfers
    }

    /// Checks that an app or a set has at most one procedure, that exactly what the records name is
    /// held, and that each task on a held volume is being killed.
    pub(crate) fn check(&self, view: View<'_>) -> Result<(), String> {
        let mut active = Vec::from_iter(self.running.iter().map(|one| &one.record));
        active.retain(|record| record.common.is_running());
        for (index, record) in active.iter().enumerate() {
            if active[..index]
                .iter()
                .any(|other| other.scope.overlaps(&record.scope))
            {
                return Err(format!("{} has two operations", record.subject()));
            }
        }
        // A new leader has not taken its first step yet.
        if self.running.iter().any(|one| one.inherited.is_some()) {
            return Ok(());
        }
        let wanted = self.wanted_holds(view);
        for (app, service) in view.apps.services {
            let volumes = service.held_volumes().keys().cloned().map(Some);
            for key in volumes.chain(service.held_by().map(|_| None)) {
                if !wanted.contains_key(&(app.clone(), key)) {
                    return Err(format!("{app} is held without an operation"));
                }
            }
        }
        match wanted.iter().find(|(held, id)| !is_applied(held, id, view)) {
            Some(((app, _), id)) => Err(format!("a task can run on {app}, which {id} holds")),
            None => Ok(()),
        }
    }
}

impl Running {
    fn transfer_step(&self, pair: &VolumePair, view: View<'_>) -> Option<TransferStep> {
        match self.record.common.phase {
            Phase::Loading => Some(TransferStep::LoadBackup(
                Arc::clone(pair.backup()?),
                self.command_for(pair)?,
            )),
            Phase::Checking => self.command_for(pair).map(TransferStep::CheckData),
            _ => self.record.transfer_step(pair, view),
        }
    }
}

impl Record {
    fn spare(&self, pair: &VolumePair, view: View<'_>) -> Option<VolumeSet> {
        let recorded = view.volumes.spare(&pair.spare, view.apps);
        if recorded.is_some() || !self.is_unsettled() {
            return recorded;
        }
        // A rescue drops the records of spares, until an offer shows them as strays.
        let mut strays = view.volumes.strays().into_iter();
        let stray = strays.find(|stray| stray.key == pair.spare)?;
        Some(VolumeSet {
            agent: stray.agent,
            role: stray.role,
            key: stray.key,
            count: 1,
        })
    }

    fn transfer_step(&self, pair: &VolumePair, view: View<'_>) -> Option<TransferStep> {
        let source = || view.current_set(&pair.source.as_ref()?.key);
        Some(match (self.common.phase, &pair.origin) {
            (Phase::Preparing, DataOrigin::Source | DataOrigin::Exchange(_)) => {
                TransferStep::Check(Some(source()?))
            }
            (Phase::Preparing, _) => TransferStep::Check(None),
            (Phase::Undoing, DataOrigin::Exchange(from)) => {
                TransferStep::ExchangeBack(from.clone())
            }
            (_, DataOrigin::Exchange(from)) => TransferStep::Exchange(from.clone()),
            (_, DataOrigin::Source) => TransferStep::CopyVolumes(source()?),
            (_, DataOrigin::Backup(backup)) => TransferStep::CopyBackup(Arc::clone(backup)),
            (_, DataOrigin::Upload) if self.is_uploaded => TransferStep::ConfirmUpload,
            (_, DataOrigin::Upload | DataOrigin::Nowhere) => return None,
        })
    }

    fn upload(&self, view: View<'_>) -> Option<VolumeSet> {
        let is_awaited = self.common.phase == Phase::Uploading && !self.is_uploaded;
        if !is_awaited || !self.common.is_running() {
            return None;
        }
        view.volumes.spare(&self.pairs.first()?.spare, view.apps)
    }

    fn shown(&self, waits_for: Option<String>, view: View<'_>) -> VolumeProcedure {
        let is_running = self.common.is_running();
        let keys = |pair: &VolumePair| {
            let source = pair.source.as_ref().map(|source| Arc::clone(&source.key));
            (Arc::clone(&pair.spare), source)
        };
        VolumeProcedure {
            view: ProcedureView {
                procedure: self.common.clone(),
                waits_for,
                can_cancel: is_running
                    && !self.has_swapped()
                    && self.common.phase != Phase::Undoing,
            },
            apps: self.scope.owners.clone(),
            mounting: self.scope.mounting.clone(),
            backup: self.backup().cloned(),
            target: self.target.clone(),
            volumes: self.pairs.iter().map(keys).collect(),
            upload: self.upload(view),
            is_unsized: self.pairs.first().is_some_and(|pair| pair.is_unsized),
            is_unsettled: self.is_unsettled(),
        }
    }
}
