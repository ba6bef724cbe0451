//! The scheduler's driver for backups, and the agents that store them.

use super::apps::path;
use super::observe::has_volume;
use super::rescuable::{Input, Rescuable};
use super::{Context, SimulatedOperator, enforce};
use crate::operator::model::{BackupLedger, BackupOrder, Order, Verdict};
use std::collections::BTreeMap;
use std::sync::Arc;
use tepui_services::{
    BackupCopy, BackupJob, BackupListing, BackupOrigin, BackupRequest, CopyFailure, Request,
    Services, StoredBackup,
};
use tepui_workload::Agent;

#[derive(Debug, Default)]
pub(super) struct Backups {
    pub ledger: BackupLedger,
    /// The backups on the disks, each with its host.
    files: BTreeMap<Arc<str>, (String, StoredBackup)>,
    /// The id of the last poll, and the term in which it was sent.
    poll: Option<(u64, u64)>,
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
    pub(super) fn poll_backups(&mut self, cx: &mut Context<'_>) {
        let leader = cx.leader().and_then(Rescuable::services);
        if let Some(backups) = &mut self.backups
            && leader.is_some_and(Services::has_backup_work)
            && let Some(term) = cx.term()
        {
            let poll = Input::Request(Request::Backups(BackupRequest::Poll));
            backups.poll = Some((cx.request_in(term, poll), term));
        }
    }

    /// Carries out some of the jobs in the answer to the poll `id`. The rest come again.
    pub(super) fn on_backup_jobs(&mut self, cx: &mut Context<'_>, id: u64, jobs: &[BackupJob]) {
        let Some(mut backups) = self.backups.take() else {
            return;
        };
        if let Some((_, term)) = backups.poll.take_if(|(poll, _)| *poll == id) {
            for job in jobs {
                if self.rng.chance(1, 3) {
                    continue;
                }
                let result = self.carry_out(cx, &mut backups, job);
                // Sometimes the work is done, and its result is lost.
                if self.rng.chance(5, 6) {
                    cx.request_in(term, Input::Request(Request::Backups(result)));
                }
            }
        }
        self.backups = Some(backups);
    }

    fn responds(&self, agent: &Agent) -> bool {
        self.hosts.iter().any(|host| {
            let has_id = host.agent_id.as_deref() == Some(agent.id.as_str());
            host.name == agent.hostname && host.is_running && has_id
        })
    }

    fn carry_out(
        &mut self,
        cx: &mut Context<'_>,
        backups: &mut Backups,
        job: &BackupJob,
    ) -> BackupRequest {
        match job {
            BackupJob::List { agent, serial } => {
                let own = (backups.files.values()).filter(|(host, _)| *host == agent.hostname);
                let listing = BackupListing {
                    backups: own.map(|(_, stored)| stored.clone()).collect(),
                    free_bytes: 1 << 30,
                };
                BackupRequest::Listed {
                    agent_id: agent.id.clone(),
                    serial: *serial,
                    listing: self.responds(agent).then_some(listing),
                }
            }
            BackupJob::Copy(copy) => BackupRequest::Copied {
                id: Arc::clone(&copy.label.id),
                result: self.copy_volume(cx, backups, copy),
            },
            BackupJob::Delete(backup) => {
                let id = Arc::clone(&backup.label.id);
                let is_done = self.responds(&backup.agent);
                let file = backups.files.get(&id);
                if is_done && file.is_some_and(|(host, _)| *host == backup.agent.hostname) {
                    cx.probe("operator.backup-deleted");
                    backups.files.remove(&id);
                    enforce(cx, backups.ledger.delete(&id));
                }
                BackupRequest::Deleted { id, is_done }
            }
        }
    }

    fn copy_volume(
        &mut self,
        cx: &mut Context<'_>,
        backups: &mut Backups,
        copy: &BackupCopy,
    ) -> Result<u64, CopyFailure> {
        let label = &copy.label;
        let source = &copy.source.hostname;
        if *source == copy.target.hostname {
            let found = format!("the backup of {} stays on {source}", label.volume);
            cx.violate("operator.backups-leave-their-host", found);
        }
        if !self.responds(&copy.target) {
            return Err(CopyFailure::Target("it does not respond".into()));
        }
        if let Some((_, stored)) = backups.files.get(&label.id) {
            return Ok(stored.bytes);
        }
        let is_readable = has_volume(cx, source, &label.volume) == Some(true)
            && !self.unmounted.contains_key(&*label.volume);
        let is_healed = self.phase != super::Phase::Random;
        if !is_readable || (!is_healed && self.rng.chance(1, 5)) {
            cx.probe("operator.backup-failed");
            return Err(CopyFailure::Source("the archive is truncated".into()));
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
