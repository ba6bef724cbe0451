//! Shows the procedures to users, to the driver and to the rest of the scheduler.

use super::record::{DataOrigin, Record, VolumePair};
use super::{Host, Procedures, View};
use crate::api::{Transfer, TransferStep, VolumeProcedure, VolumeSet};
use crate::definition::PathId;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use tepui_core::ids::AgentId;
use tepui_core::procedure::{Phase, ProcedureId, ProcedureView};
use tepui_core::time::Now;

impl Procedures {
    /// The running procedures that can still be undone.
    pub(super) fn before_swap(&self) -> impl Iterator<Item = &Record> {
        let all = self.running.iter().map(|running| &running.record);
        all.filter(|record| !record.has_swapped())
    }

    /// All procedures, in the order of their start.
    pub fn list(&self, host: &dyn Host, now: Now) -> Vec<VolumeProcedure> {
        let mut all = Vec::from_iter(self.records().map(|record| record.shown(host, now)));
        all.sort_by_key(|one| one.view.procedure.started_at);
        all
    }

    pub fn get(&self, id: &ProcedureId, host: &dyn Host, now: Now) -> Option<VolumeProcedure> {
        Some(self.record(id)?.shown(host, now))
    }

    pub fn transfers(&self) -> &[Arc<Transfer>] {
        &self.transfers
    }

    /// See [`crate::Services::agents_of_procedures`].
    pub fn agents(&self) -> BTreeMap<AgentId, ProcedureId> {
        let mut agents = BTreeMap::new();
        for record in self.before_swap() {
            let id = &record.common.id;
            agents.insert(record.target.clone(), id.clone());
            match &record.origin {
                DataOrigin::Sources => {
                    for (_, source) in record.sources() {
                        agents.insert(source.agent.id.clone(), id.clone());
                    }
                }
                DataOrigin::Backup(backup) => {
                    agents.insert(backup.agent.id.clone(), id.clone());
                }
                DataOrigin::Upload => {}
            }
        }
        agents
    }

    /// The volumes on which no task may start, each with its app and its procedure.
    pub fn holds(&self) -> Vec<(&PathId, &Arc<str>, &ProcedureId)> {
        let mut holds = Vec::new();
        for record in self.before_swap().filter(|record| record.is_holding) {
            let id = &record.common.id;
            holds.extend(record.sources().map(|(app, source)| (app, &source.key, id)));
        }
        holds
    }

    /// The work that agents have to do now.
    pub(super) fn current_transfers(&self, view: View<'_>) -> Vec<Arc<Transfer>> {
        let mut transfers = Vec::new();
        for running in &self.running {
            let record = &running.record;
            for pair in &record.pairs {
                if !running.done.contains(&pair.spare)
                    && let Some(step) = record.transfer_step(pair, view)
                    && let Some(spare) = view.volumes.spare(&pair.spare, view.apps)
                {
                    transfers.push(Arc::new(Transfer {
                        procedure: record.common.id.clone(),
                        author: record.common.author.clone(),
                        spare,
                        keeps_set_id: record.keeps_set_id,
                        step,
                    }));
                }
            }
        }
        transfers
    }

    /// Checks that an app has at most one procedure, that exactly the sources of moves are held,
    /// and that each task on them is being killed.
    pub fn check(&self, view: View<'_>) -> Result<(), String> {
        let mut apps = BTreeSet::new();
        for (app, _) in self.running.iter().flat_map(|one| &one.record.apps) {
            if !apps.insert(app) {
                return Err(format!("{app} has two operations"));
            }
        }
        let holds = self.holds();
        for (app, service) in view.apps.services {
            for (key, id) in service.held_volumes() {
                if !holds.contains(&(app, key, id)) {
                    return Err(format!("{key} is held without an operation"));
                }
            }
        }
        // A new leader has not taken its first step yet.
        if self.running.iter().any(|one| one.inherited.is_some()) {
            return Ok(());
        }
        for (app, key, id) in holds {
            let Some(service) = view.apps.services.get(app) else {
                continue;
            };
            let is_used = service.task_on(key).is_some_and(|one| one.kill.is_none());
            if is_used || service.held_volumes().get(key) != Some(id) {
                return Err(format!("a task can run on {key}, which {id} copies"));
            }
        }
        Ok(())
    }
}

impl Record {
    fn transfer_step(&self, pair: &VolumePair, view: View<'_>) -> Option<TransferStep> {
        let source = || view.apps.attached_set(&pair.source.as_ref()?.key);
        Some(match (self.common.phase, &self.origin) {
            (Phase::Preparing, DataOrigin::Sources) => TransferStep::Check(Some(source()?)),
            (Phase::Preparing, _) => TransferStep::Check(None),
            (Phase::Copying, DataOrigin::Sources) => TransferStep::CopyVolumes(source()?),
            (Phase::Copying, DataOrigin::Backup(backup)) => {
                TransferStep::CopyBackup(Arc::clone(backup))
            }
            (Phase::Uploading, _) if self.is_uploaded => TransferStep::ConfirmUpload,
            _ => return None,
        })
    }

    fn upload(&self, view: View<'_>) -> Option<VolumeSet> {
        let is_awaited = self.common.phase == Phase::Uploading && !self.is_uploaded;
        if !is_awaited || !self.common.is_running() {
            return None;
        }
        view.volumes.spare(&self.pairs.first()?.spare, view.apps)
    }

    fn shown(&self, host: &dyn Host, now: Now) -> VolumeProcedure {
        let is_running = self.common.is_running();
        let subjects = self.common.subjects.iter();
        let keys = |pair: &VolumePair| {
            let source = pair.source.as_ref().map(|source| Arc::clone(&source.key));
            (Arc::clone(&pair.spare), source)
        };
        VolumeProcedure {
            view: ProcedureView {
                procedure: self.common.clone(),
                waits_for: is_running.then(|| self.waits_for(host, now)),
                can_cancel: is_running && !self.has_swapped(),
            },
            apps: subjects.filter_map(|id| PathId::parse(id).ok()).collect(),
            backup: self.backup().cloned(),
            target: self.target.clone(),
            volumes: self.pairs.iter().map(keys).collect(),
            upload: self.upload(host.view()),
        }
    }
}
