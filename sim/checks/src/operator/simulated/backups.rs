//! The backups on the disks of the simulated agents.

use super::agents::{CallResult, SCHEDULER, failure};
use super::apps::{definition, path};
use super::observe::has_volume;
use super::rescuable::Rescuable;
use super::{Context, Phase, SimulatedOperator, enforce};
use crate::network::pick;
use crate::operator::model::{
    BackupLedger, BackupOrder, Build, Order, Overview, Verdict, Workload,
};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tepui_core::agent::backup_space::{Admission, Disk};
use tepui_core::rng::Rng;
use tepui_services::{
    AgentCall, AgentError, AgentErrorKind, AgentRequest, AgentResponse, BackupCopy, BackupJob,
    BackupLabel, BackupOrigin, BackupRequest, DeletionCause, Request, Services, StoredBackup,
};
use tepui_workload::Agent;

const DISK: Disk = Disk {
    total_bytes: 2 << 30,
    available_bytes: 1 << 30,
    promised_bytes: 0,
};

const TROUBLE_LASTS_MAX: Duration = Duration::from_secs(70);

/// What keeps a running agent from its work on backups.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Trouble {
    /// The scheduler cannot reach the agent's backups.
    Silent,
    /// The disk has no space for backups.
    Full,
    /// The agent lists its backups, but fails to store or delete one.
    ReadOnly,
    /// The backups of the agent's own volumes fail.
    Unreadable,
}

#[derive(Debug, Default)]
pub(super) struct Backups {
    /// Whether the operator mostly lets the apps with backups run, so that these accumulate.
    is_patient: bool,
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
    pub fn new(rng: &mut Rng) -> Backups {
        Backups {
            is_patient: rng.chance(2, 3),
            ..Backups::default()
        }
    }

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

/// Checks which deployments need the permission `run`, because they can displace backups.
pub(super) fn check_permission(leader: &Services, build: &Build) -> Verdict {
    let new = definition(build);
    let old = leader
        .app(&new.id)
        .map(|view| Arc::clone(&view.definition.app));
    // A user who may remove a schedule may put it back.
    let mut versions = leader.app_versions(&new.id).unwrap_or_default().into_iter();
    let last =
        versions.find_map(|version| leader.app_at(&new.id, version).ok()?.app.backup.clone());
    let is_risky = match (last, &new.backup) {
        (_, None) => false,
        (None, Some(_)) => true,
        (Some(old), Some(new)) => {
            new.keep < old.keep || new.every < old.every || new.command != old.command
        }
    };
    let statuses = leader.backup_statuses();
    let has_backups = leader.backups().iter().any(|view| {
        let backup = &view.backup;
        backup.app == new.id
            && backup.origin == BackupOrigin::Scheduled
            && view.deletion.is_none()
            && statuses.iter().any(|one| one.volume == backup.label.volume)
    });
    let expected = old.is_some() && is_risky && has_backups;
    if leader.endangers_backups(old.as_deref(), &new) != expected {
        let found = format!(
            "{:?} for {} must need `run`: {expected}",
            new.backup, new.id
        );
        return Err(("operator.backups-are-deleted-by-order", found));
    }
    Ok(())
}

impl SimulatedOperator {
    /// Draws an order of the random phase.
    pub(super) fn draw_order(&mut self, leader: &Services, overview: &Overview) -> Option<Order> {
        let is_patient = self.backups.as_ref().is_some_and(|one| one.is_patient);
        if !is_patient || self.rng.chance(1, 6) {
            return self.operator.draw(overview);
        }
        let workload = pick(&mut self.rng, &[Workload::Database, Workload::Pair]);
        let mut apps = overview.apps.iter();
        let exists = apps.any(|app| app.workload == workload && app.instances > 0);
        let backups = leader.backups();
        let order = match self.rng.below(20) {
            drawn if drawn == 0 || !exists => {
                let build = self.operator.good_build(workload);
                return Some(Order::Deploy { build, force: true });
            }
            1 => return self.operator.undo(overview),
            2 | 3 => BackupOrder::Make(workload),
            4 if !backups.is_empty() => {
                BackupOrder::Wipe(pick(&mut self.rng, &backups).backup.label.id.to_string())
            }
            _ => return None,
        };
        Some(Order::VolumeBackup(order))
    }

    /// Starts and ends the hosts' troubles, and sometimes removes a backup's file.
    pub(super) fn disturb_backups(&mut self, cx: &mut Context<'_>) {
        let now = cx.now();
        let is_random = self.phase == Phase::Random;
        self.troubles.retain(|_, (_, end)| is_random && now < *end);
        let Some(backups) = self
            .backups
            .as_mut()
            .filter(|one| one.is_patient && is_random)
        else {
            return;
        };
        if self.rng.chance(1, 50) {
            use Trouble::{Full, ReadOnly, Silent, Unreadable};
            let host = pick(&mut self.rng, &self.hosts).name;
            let trouble = pick(
                &mut self.rng,
                &[Silent, Silent, Silent, Full, ReadOnly, Unreadable],
            );
            let lasts = self.rng.between(Duration::ZERO, TROUBLE_LASTS_MAX);
            cx.note(|| format!("the backups of {host} are {trouble:?} for {lasts:?}"));
            self.troubles.insert(host, (trouble, now + lasts));
        }
        if self.rng.chance(1, 40) && !backups.files.is_empty() {
            let id = pick(
                &mut self.rng,
                &Vec::from_iter(backups.files.keys().cloned()),
            );
            cx.note(|| format!("the file of the backup {id} is lost"));
            backups.files.remove(&id);
        }
        self.strand_expired_backup(cx);
    }

    /// Sometimes lets the host of an expired backup return only once the newer ones are lost.
    fn strand_expired_backup(&mut self, cx: &mut Context<'_>) {
        if !self.rng.chance(1, 30) {
            return;
        }
        let leader = cx.leader().and_then(Rescuable::services);
        let backups = leader.map(Services::backups).unwrap_or_default();
        let Some(view) = backups.iter().find(|one| {
            one.deletion == Some(DeletionCause::Expired)
                && self.has_trouble(&one.backup.agent.hostname, Trouble::Silent)
        }) else {
            return;
        };
        // A repetition would postpone the return.
        if self.troubles.len() == self.hosts.len() {
            return;
        }
        let first = &view.backup.agent.hostname;
        cx.note(|| format!("no host lists its backups, and {first} returns first"));
        for host in &self.hosts {
            let seconds = if host.name == *first { 10 } else { 22 };
            let trouble = (Trouble::Silent, cx.now() + Duration::from_secs(seconds));
            self.troubles.insert(host.name.clone(), trouble);
        }
    }

    fn has_trouble(&self, host: &str, trouble: Trouble) -> bool {
        self.troubles
            .get(host)
            .is_some_and(|(own, _)| *own == trouble)
    }

    /// Whether the backups on this host can be read.
    pub(super) fn provides_backups(&self, cx: &Context<'_>, host: &str) -> bool {
        cx.reserved_on(host).is_some() && !self.has_trouble(host, Trouble::Silent)
    }

    /// Fails unless the agent has this backup.
    pub(super) fn find_backup(&self, agent: &Agent, id: &str) -> Result<(), AgentError> {
        if !self.responds(agent) || self.has_trouble(&agent.hostname, Trouble::Silent) {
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
            _ if !self.responds(agent) || self.has_trouble(&agent.hostname, Trouble::Silent) => {
                Err(AgentError::no_response())
            }
            AgentRequest::DeleteBackup(_)
                if self.has_trouble(&agent.hostname, Trouble::ReadOnly) =>
            {
                Err(failure(AgentErrorKind::Other, "the disk is read-only"))
            }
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
                let free_bytes = match self.has_trouble(&agent.hostname, Trouble::Full) {
                    true => 0,
                    false => DISK.reported_bytes(own.len()),
                };
                Ok(AgentResponse::Listing {
                    agent_id: agent.id.to_string(),
                    free_bytes,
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
        let trouble = self.troubles.get(&copy.target.hostname);
        if trouble.is_some_and(|(trouble, _)| *trouble != Trouble::Unreadable) {
            return Err(failure(AgentErrorKind::Other, "it cannot store the backup"));
        }
        let existing = backups.files.get(&label.id).map(|(_, stored)| stored);
        match Admission::of(label, existing.map(|stored| &stored.label)) {
            Admission::Confirm => return Ok(existing.map_or(0, |stored| stored.bytes)),
            Admission::Refuse => return Err(failure(AgentErrorKind::Other, "the id is taken")),
            Admission::Fetch => {}
        }
        let is_readable = has_volume(cx, source, &label.volume) == Some(true)
            && !self.has_trouble(source, Trouble::Unreadable)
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
