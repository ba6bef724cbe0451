//! The backups on the disks of the simulated agents.

use super::agents::{CallResult, SCHEDULER, failure};
use super::apps::path;
use super::observe::has_volume;
use super::{Context, SimulatedOperator, enforce};
use crate::operator::model::{BackupLedger, BackupOrder, Order, Verdict};
use std::collections::BTreeMap;
use std::sync::Arc;
use tepui_core::agent::backup_space::{Admission, Disk};
use tepui_services::{
    AgentCall, AgentError, AgentErrorKind, AgentRequest, AgentResponse, BackupCopy, BackupJob,
    BackupLabel, BackupOrigin, BackupRequest, Request, Services, StoredBackup,
};
use tepui_workload::Agent;

const DISK: Disk = Disk {
    total_bytes: 2 << 30,
    available_bytes: 1 << 30,
};

#[derive(Debug, Default)]
pub(super) struct Backups {
    pub ledger: BackupLedger,
    /// The backups on the disks, each with its host.
    files: BTreeMap<Arc<str>, (String, StoredBackup)>,
    /// The backups that the leader ordered in its last answer to a poll.
    ordered: Vec<Arc<BackupCopy>>,
    /// Whether the masters were rescued. The records may then lack backups, whose order only the
    /// clocks tell.
    is_rescued: bool,
}

pub(super) fn request(order: &BackupOrder) -> Request {
    Request::Backups(match order {
        BackupOrder::Make(workload) => BackupRequest::Make(path(*workload)),
        BackupOrder::Wipe(id) => BackupRequest::Wipe(id.as_str().into()),
    })
}

impl Backups {
    /// Records the effects of an order that is being given.
    pub fn allow(&mut self, order: &Order) {
        match order {
            Order::VolumeBackup(BackupOrder::Wipe(id)) => self.ledger.allow_wipe(id),
            Order::ReplaceDisk(host) | Order::CloneHost { to: host, .. } => {
                self.files.retain(|_, (own, _)| own != host);
            }
            Order::Rescue => self.is_rescued = true,
            _ => {}
        }
    }

    /// Records what the leader has answered to a poll.
    pub fn on_jobs(&mut self, jobs: &[BackupJob]) {
        self.ordered.clear();
        for job in jobs {
            if let BackupJob::Copy(copy) = job {
                self.ordered.push(Arc::clone(copy));
            }
        }
    }

    /// Records that an agent could not export this volume.
    pub fn on_export_failed(&mut self, volume: &str) {
        if self.ordered.iter().any(|one| *one.label.volume == *volume) {
            self.ledger.fail(volume);
        }
    }

    /// The backups on the disks, each with its host.
    pub fn files(&self) -> impl Iterator<Item = (&str, &BackupLabel)> {
        let all = self.files.values();
        all.map(|(host, stored)| (host.as_str(), &stored.label))
    }

    /// Describes a backup on a disk that the leader does not list.
    pub fn unlisted(&self, leader: &Services) -> Option<String> {
        let id = self.files.keys().find(|id| leader.backup(id).is_none())?;
        Some(format!("the backup {id} is on a disk, and is not listed"))
    }

    /// Describes a backup that is still on a disk.
    pub fn remaining(&self) -> Option<String> {
        let (id, (host, _)) = self.files.first_key_value()?;
        Some(format!("{host} still has the backup {id}"))
    }

    /// Compares the leader's list with what was really made.
    pub fn check(&self, leader: &Services) -> Verdict {
        let views = leader.backups();
        for view in &views {
            self.ledger.listed(&view.backup.label.id)?;
        }
        let statuses = leader.backup_statuses();
        for newest in statuses.iter().filter_map(|status| status.newest.as_ref()) {
            let is_found = |id| {
                leader
                    .backup(id)
                    .is_some_and(|one| one.origin == BackupOrigin::Found)
            };
            for view in views.iter().filter(|view| view.deletion.is_none()) {
                let other = &view.backup.label.id;
                if !self.is_rescued && !is_found(newest) && !is_found(other) {
                    self.ledger.chosen(newest, other)?;
                }
            }
        }
        Ok(())
    }
}

impl SimulatedOperator {
    /// Fails unless the agent has this backup.
    pub(super) fn find_backup(&self, agent: &Agent, id: &str) -> Result<(), AgentError> {
        if !self.responds(agent) {
            return Err(AgentError::no_response());
        }
        let file = self.backups.as_ref().and_then(|all| all.files.get(id));
        match file {
            Some((host, _)) if *host == agent.hostname => Ok(()),
            _ => Err(failure(AgentErrorKind::Other, "it has no such backup")),
        }
    }

    /// Lists, stores or deletes backups. Without backups in the scenario, no agent responds.
    pub(super) fn answer_for_backups(
        &mut self,
        cx: &mut Context<'_>,
        call: &AgentCall,
    ) -> CallResult {
        let mut backups = self.backups.take().ok_or_else(AgentError::no_response)?;
        let result = self.carry_out(cx, &mut backups, call);
        self.backups = Some(backups);
        result
    }

    fn carry_out(
        &mut self,
        cx: &mut Context<'_>,
        backups: &mut Backups,
        call: &AgentCall,
    ) -> CallResult {
        let agent = &call.agent;
        match &call.request {
            AgentRequest::StoreBackup { label, .. } => {
                let copy = backups.ordered.iter().find(|copy| copy.label == *label);
                let copy = Arc::clone(copy.expect("a job is aborted when it is no longer listed"));
                let result = self.copy_volume(cx, backups, &copy);
                if result.is_err() {
                    backups.ledger.fail(&label.volume);
                }
                result.map(AgentResponse::Stored)
            }
            _ if !self.responds(agent) => Err(AgentError::no_response()),
            AgentRequest::DeleteBackup(id) => {
                let file = backups.files.get(id);
                if file.is_some_and(|(host, _)| *host == agent.hostname) {
                    cx.probe("operator.backup-deleted");
                    backups.files.remove(id);
                    enforce(cx, backups.ledger.delete(id));
                }
                Ok(AgentResponse::Done)
            }
            _ => {
                let own = (backups.files.values()).filter(|(host, _)| *host == agent.hostname);
                let own = Vec::from_iter(own.map(|(_, stored)| (SCHEDULER.into(), stored.clone())));
                Ok(AgentResponse::Listing {
                    agent_id: agent.id.to_string(),
                    free_bytes: DISK.reported_bytes(own.len()),
                    backups: own,
                })
            }
        }
    }

    fn copy_volume(
        &mut self,
        cx: &mut Context<'_>,
        backups: &mut Backups,
        copy: &BackupCopy,
    ) -> Result<u64, AgentError> {
        let label = &copy.label;
        let source = &copy.source.hostname;
        if *source == copy.target.hostname {
            let found = format!("the backup of {} stays on {source}", label.volume);
            cx.violate("operator.backups-leave-their-host", found);
        }
        if !self.responds(&copy.target) {
            return Err(AgentError::no_response());
        }
        let existing = backups.files.get(&label.id).map(|(_, stored)| stored);
        match Admission::of(label, existing.map(|stored| &stored.label)) {
            Admission::Confirm => return Ok(existing.map_or(0, |stored| stored.bytes)),
            Admission::Refuse => return Err(failure(AgentErrorKind::Other, "the id is taken")),
            Admission::Fetch => {}
        }
        let is_readable = has_volume(cx, source, &label.volume) == Some(true)
            && !self.unmounted.contains_key(&*label.volume);
        if !is_readable || self.is_truncated() {
            cx.probe("operator.backup-failed");
            return Err(failure(
                AgentErrorKind::OfSource,
                "the archive is truncated",
            ));
        }
        cx.probe("operator.backup-made");
        (backups.ledger).complete(&label.id, &label.volume, !copy.is_manual);
        let stored = StoredBackup {
            label: label.clone(),
            bytes: 4096,
        };
        let file = (copy.target.hostname.clone(), stored);
        backups.files.insert(Arc::clone(&label.id), file);
        Ok(4096)
    }
}
