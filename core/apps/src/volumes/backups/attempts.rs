//! Starts the attempts that are due as far as the limits allow, and records their results.

use super::super::{Apps, Order};
use super::{BACKUPS_MAX, BackupFailure, BackupRecord, Backups, Turn, Volumes};
use crate::api::{
    Availability, Backup, BackupCommand, BackupContents, BackupCopy, BackupLabel, BackupOrigin,
    CopyFailure, Event, Repository,
};
use crate::definition::{App, Owner, PathId, Version};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;
use serde::{Deserialize, Serialize};
use tepui_core::ids::AgentId;
use tepui_core::time::Time;
use tepui_network::Zone;
use tepui_workload::Agent;

/// The maximum number of attempts that occupy their agent. An agent has at most one.
const COPIES_MAX: usize = 16;
/// How long an attempt with a command occupies its agent. This spreads out the backups that are
/// due together, but a command that hangs must not block other apps.
const COMMAND_OCCUPIES: Duration = Duration::from_secs(10);
/// The maximum number of commands that run for one team.
const COMMANDS_MAX: usize = 16;
/// How many hosts may fail to store a backup before a user's request fails.
const HOSTS_TRIED_MAX: u32 = 3;
/// How long agents have to send an offer and a listing before a backup is said to have no host.
const HOST_WAIT: Duration = Duration::from_secs(10);

const NO_HOST: &str = "no other host can store it. A backup needs an agent on another \
                       host, with free disk space, and with a host name that the scheduler can \
                       resolve";
const OVER_SHARE: &str = "its group's backups use their share of each host's disk. Lower `keep`, \
                          wipe backups, or store them outside with `tepui backups enable`";

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Attempt {
    copy: Arc<BackupCopy>,
    owner: PathId,
    started: Time,
}

impl Attempt {
    fn occupies_agent(&self, now: Time) -> bool {
        self.copy.command.is_none() || now < self.started + COMMAND_OCCUPIES
    }
}

/// The team of `id`, if its space for backups is limited because another team has backups too.
fn limited_team(id: &PathId, apps: Apps<'_>) -> Option<Zone> {
    let team = id.team();
    let is_limited = apps.with_backup_policy().any(|other| other.team() != team);
    is_limited.then_some(team)
}

/// The command for a backup of the volume `key` of `app`. The volume of a stopped instance is
/// consistent without it.
fn command_for(app: &App, key: &Arc<str>, apps: Apps<'_>) -> Option<BackupCommand> {
    let policy = app.backup.as_ref()?;
    Some(BackupCommand {
        text: policy.command.clone()?,
        task_id: apps.task_for_command(&app.id, key)?.id.clone(),
        timeout: policy.timeout,
    })
}

impl Backups {
    pub(super) fn copies(&self) -> impl Iterator<Item = &Arc<BackupCopy>> {
        self.attempts.values().map(|attempt| &attempt.copy)
    }

    /// Whether an attempt writes to a repository of this app or named volume.
    pub(super) fn is_writing_for(&self, owner: &PathId) -> bool {
        let mut all = self.attempts.values();
        all.any(|one| one.owner == *owner && one.copy.repository.is_some())
    }

    /// Stops the commands that their definitions no longer have, so that a user can end one that
    /// hangs.
    pub(super) fn stop_outdated_attempts(&mut self, apps: Apps<'_>) {
        self.stop_attempts(|attempt| {
            let policy = apps.backup_policy(&attempt.owner);
            let current = policy.and_then(|policy| policy.command.as_ref());
            (attempt.copy.command.as_ref()).is_some_and(|command| Some(&command.text) != current)
        });
    }

    pub(super) fn stop_attempts_in_place(&mut self) {
        self.stop_attempts(|attempt| attempt.copy.repository.is_some());
    }

    pub(super) fn stop_attempts_in(&mut self, repository: &Repository) {
        self.stop_attempts(|attempt| attempt.copy.repository.as_ref() == Some(repository));
    }

    fn stop_attempts(&mut self, is_stopped: impl Fn(&Attempt) -> bool) {
        let stopped = Vec::from_iter(
            self.attempts
                .values()
                .filter(|one| is_stopped(one))
                .cloned(),
        );
        for Attempt { copy, .. } in &stopped {
            self.attempts.remove(&copy.label.id);
            self.look_for_result(copy);
        }
    }

    /// Lists the target of an attempt again, which may have completed without a confirmation.
    fn look_for_result(&mut self, copy: &BackupCopy) {
        match (&copy.repository, &mut self.place) {
            (None, _) => self.stores.relist(&copy.target.id),
            (Some(repository), Some(place)) => place.relist_soon(&repository.owner),
            (Some(_), None) => {}
        }
    }

    /// What keeps an attempt for `owner` on `source` from starting, apart from its own volume.
    fn obstacle(
        &self,
        owner: &PathId,
        source: &Agent,
        has_command: bool,
        now: Time,
    ) -> Option<String> {
        let occupying = || self.attempts.values().filter(|one| one.occupies_agent(now));
        if occupying().any(|one| one.copy.source.id == source.id) {
            return Some(format!("waits for another one on {}", source.hostname));
        }
        if occupying().count() >= COPIES_MAX {
            return Some(format!("waits, because {COPIES_MAX} others are running"));
        }
        let team = owner.team();
        let commands = self
            .attempts
            .values()
            .filter(|one| one.copy.command.is_some());
        if has_command && commands.filter(|one| one.owner.team() == team).count() >= COMMANDS_MAX {
            return Some(format!(
                "waits, because {COMMANDS_MAX} backup commands of its group are running"
            ));
        }
        let place = self.place.as_ref()?;
        // The attempt for another instance may still have to create the repository.
        (self.is_writing_for(owner) || place.is_deleting_for(owner))
            .then(|| String::from("waits for other work on its repository"))
    }

    /// See [`crate::BackupStatus::activity`].
    pub(super) fn activity(&self, key: &str) -> Option<String> {
        let Some(copy) = self.copies().find(|copy| *copy.label.volume == *key) else {
            return self.waits.get(key).cloned();
        };
        let since = Version(copy.label.taken_at);
        Some(match copy.command {
            Some(_) => format!("has been running with its command since {since}"),
            None => format!("has been running since {since}"),
        })
    }
}

impl Volumes {
    /// Whether an attempt to back up this volume is in progress.
    pub fn is_backing_up(&self, key: &str) -> bool {
        let mut copies = self.backups.copies();
        copies.any(|copy| *copy.label.volume == *key)
    }

    /// Whether the data of an attached volume may be read for a backup now.
    fn is_ready_for_backup(&self, id: &PathId, key: &Arc<str>, apps: Apps<'_>) -> bool {
        let service = &apps.services[id];
        let is_being_created = id.is_named_volume() && !service.exists(key);
        // A conversion may have emptied a held volume, and that must not become its newest backup.
        let is_held = service.held_by().is_some() || service.held_volumes().contains_key(key);
        // The volume's host may have a new agent id since an attempt started. A second attempt
        // could then read the volume before the first, and its older data would count as newer.
        !(is_being_created || is_held || self.is_backing_up(key))
            && self.hold_of_volumes(id).is_none()
    }

    /// Why an attempt fails before it starts.
    fn refusal_of_backup(&self, app: &App, key: &Arc<str>, apps: Apps<'_>) -> Option<String> {
        if self.backups.records.len() >= BACKUPS_MAX {
            return Some(format!(
                "the scheduler has {BACKUPS_MAX} backups: wipe some"
            ));
        }
        if app.id.is_named_volume()
            && let Some(runner) = app.backup_app()
            && apps.named.has_writer(&app.id.shown())
            && apps.task_for_command(&app.id, key).is_none()
        {
            return Some(format!(
                "its command needs a task of {runner} that mounts the volume"
            ));
        }
        self.backups.place.as_ref()?.why_superseded().cloned()
    }

    pub(super) fn start_backup(&mut self, key: &Arc<str>, turn: &mut Turn<'_>) {
        let apps = turn.apps();
        let Some(id) = PathId::of_volume(key) else {
            return;
        };
        let (Some(definition), Some(source)) = (apps.catalog.app(&id), apps.attached_agent(key))
        else {
            return;
        };
        if !self.is_ready_for_backup(&id, key, apps) {
            return;
        }
        let app = Arc::clone(&definition.app);
        let source = Arc::clone(source);
        let command = command_for(&app, key, apps);
        let backups = &self.backups;
        if let Some(why) = backups.obstacle(&id, &source, command.is_some(), turn.now.mono) {
            self.backups.waits.insert(Arc::clone(key), why);
            return;
        }
        let is_manual = backups.schedules[key].is_requested;
        if let Some(why) = self.refusal_of_backup(&app, key, apps) {
            return self.record_backup_failure(key, is_manual, &why, None, turn);
        }
        let repository = backups.place.as_ref().map(|place| place.repository_of(&id));
        let target = match repository {
            Some(_) => Some(Arc::clone(&source)),
            None => self.choose_backup_host(&id, key, &source, turn),
        };
        let Some(target) = target else { return };
        let serials = self.backups.of_volume(key).map(|one| one.label.serial);
        let next = serials.max().unwrap_or(0).saturating_add(1);
        // The records may lack backups after a rescue, so the serial also follows the clock.
        let serial = next.max(u64::try_from(turn.now.wall.0).unwrap_or(0));
        // An instance lacks the volumes that were added to the app until it has restarted.
        let volumes = match turn.apps().services[&id].sizes_of(key).len() {
            0 => app.persistent_volumes().len(),
            count => count,
        };
        let contents = match &app.backup {
            _ if command.is_none() => BackupContents::Files,
            Some(policy) if policy.restore_command.is_some() => BackupContents::Dump,
            _ => BackupContents::Unknown,
        };
        let copy = Arc::new(BackupCopy {
            contents,
            label: BackupLabel {
                id: turn.host.random_id().to_string().into(),
                volume: Arc::clone(key),
                serial,
                taken_at: turn.now.wall,
            },
            source,
            target,
            repository,
            role: turn.apps().role_of(Some(&app)),
            volumes,
            command,
            is_live: turn.apps().has_task_on(key),
            is_manual,
        });
        let backups = &mut self.backups;
        backups.without_host.remove(key);
        let attempt = Attempt {
            owner: id,
            started: turn.now.mono,
            copy: Arc::clone(&copy),
        };
        backups.attempts.insert(Arc::clone(&copy.label.id), attempt);
    }

    /// If there is no host for a copy, records that after a while.
    fn choose_backup_host(
        &mut self,
        id: &PathId,
        key: &Arc<str>,
        source: &Agent,
        turn: &mut Turn<'_>,
    ) -> Option<Arc<Agent>> {
        let backups = &self.backups;
        let failure = backups.schedules[key].failure.as_ref();
        let avoided = failure.and_then(|failure| failure.target.as_ref());
        let team = limited_team(id, turn.apps());
        let target = backups.choose_target(key, source, avoided, team.as_ref());
        if target.is_none() {
            let why = match backups.choose_target(key, source, avoided, None) {
                Some(_) => OVER_SHARE,
                None => NO_HOST,
            };
            self.wait_for_backup_host(key, why, turn);
        }
        target
    }

    fn wait_for_backup_host(&mut self, key: &Arc<str>, why: &str, turn: &mut Turn<'_>) {
        let backups = &mut self.backups;
        let Some(since) = backups.without_host.get(key) else {
            backups.without_host.insert(Arc::clone(key), turn.now.mono);
            // An agent is not known yet if it joined while offers were suppressed.
            return turn.order(Order::Sweep);
        };
        let mut schedule = backups.schedules[key].clone();
        let is_recorded = matches!(&schedule.failure, Some(failure) if failure.attempts == 0);
        if turn.now.mono < *since + HOST_WAIT || (is_recorded && !schedule.is_requested) {
            return;
        }
        schedule.is_requested = false;
        schedule.failure = Some(BackupFailure {
            at: turn.now.wall,
            why: why.into(),
            attempts: 0,
            target: None,
        });
        backups.put_schedule(key, schedule, turn.step);
    }

    /// Handles [`crate::BackupRequest::Copied`].
    pub(super) fn on_backup_copied(
        &mut self,
        id: &str,
        result: Result<u64, CopyFailure>,
        turn: &mut Turn<'_>,
    ) {
        let backups = &mut self.backups;
        let Some(Attempt { copy, owner, .. }) = backups.attempts.remove(id) else {
            return;
        };
        let bytes = match result {
            Ok(bytes) => bytes,
            Err(failure) => return self.on_attempt_failed(&copy, failure, turn),
        };
        let key = &copy.label.volume;
        let backup = Arc::new(Backup {
            label: copy.label.clone(),
            owner: Owner::from(owner),
            agent: Arc::clone(&copy.target),
            bytes,
            origin: match copy.is_manual {
                true => BackupOrigin::Manual,
                false => BackupOrigin::Scheduled,
            },
            repository: copy.repository.clone(),
            contents: copy.contents,
        });
        let is_first = !backups.of_volume(key).any(|one| one.repository.is_some());
        match &mut backups.place {
            Some(place) if backup.repository.is_some() => {
                place.on_stored(&backup, is_first || copy.is_manual);
            }
            _ => backups.stores.on_stored(&backup),
        }
        if !copy.is_manual {
            backups.compare_sizes(&backup, turn.now.wall, turn.step);
        }
        turn.emit(Event::BackupMade(Arc::clone(&backup)));
        backups.put(BackupRecord::new(backup), turn.step);
        if let Some(mut schedule) = backups.schedules.get(key).cloned() {
            schedule.failure = None;
            schedule.is_requested &= !copy.is_manual;
            backups.put_schedule(key, schedule, turn.step);
        }
    }

    fn on_attempt_failed(&mut self, copy: &BackupCopy, failure: CopyFailure, turn: &mut Turn<'_>) {
        let backups = &mut self.backups;
        let key = &copy.label.volume;
        backups.look_for_result(copy);
        if matches!(failure, CopyFailure::Target(_)) && copy.repository.is_some() {
            // If the damage is confirmed, the next attempt goes to a new repository.
            let owner = PathId::of_volume(key).expect("it was checked when the attempt started");
            let stored = backups
                .of_owner(&owner)
                .filter(|one| one.deletion.is_none());
            let own = stored
                .map(|one| &one.backup)
                .filter(|one| one.repository == copy.repository);
            let mut doubted = Vec::from_iter(own.cloned());
            let newest = Backup::newest(&doubted).cloned();
            // restic does not list a snapshot whose own file is damaged.
            doubted.retain(|one| backups.availability(one) == Availability::Missing);
            for backup in doubted.iter().chain(&newest) {
                backups.doubt(&backup.label.id);
            }
        }
        let (why, target) = match failure {
            CopyFailure::Target(why) if copy.repository.is_none() => (why, Some(&copy.target.id)),
            CopyFailure::Source(why) | CopyFailure::Target(why) => (why, None),
        };
        let mut ends_request = copy.is_manual;
        if copy.is_manual && target.is_some() && backups.schedules.contains_key(key) {
            let next = backups.choose_target(key, &copy.source, target, None);
            let failed = backups.failed_hosts.entry(Arc::clone(key)).or_default();
            *failed += 1;
            ends_request =
                *failed >= HOSTS_TRIED_MAX || next.is_none_or(|one| one.id == copy.target.id);
        }
        self.record_backup_failure(key, ends_request, &why, target.cloned(), turn);
    }

    fn record_backup_failure(
        &mut self,
        key: &Arc<str>,
        ends_request: bool,
        why: &str,
        target: Option<AgentId>,
        turn: &mut Turn<'_>,
    ) {
        let backups = &mut self.backups;
        let Some(mut schedule) = backups.schedules.get(key).cloned() else {
            return;
        };
        let earlier = schedule.failure.map_or(0, |failure| failure.attempts);
        schedule.failure = Some(BackupFailure {
            at: turn.now.wall,
            why: crate::plain_text(why),
            attempts: earlier.saturating_add(1),
            target,
        });
        schedule.is_requested &= !ends_request;
        backups.put_schedule(key, schedule, turn.step);
    }
}
