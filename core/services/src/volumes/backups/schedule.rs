//! Decides when a backup is made, and records the results.

use super::super::{Apps, Order, volume_error};
use super::{BACKUPS_MAX, BackupFailure, BackupRecord, BackupSchedule, Turn, Volumes, elapsed};
use crate::api::{
    Availability, Backup, BackupCommand, BackupCopy, BackupLabel, BackupOrigin, CopyFailure, Error,
    Event,
};
use crate::definition::{BackupPolicy, PathId};
use crate::keys::{self, BACKUP_SCHEDULE};
use alloc::format;
use alloc::string::ToString;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;
use tepui_core::ids::AgentId;
use tepui_core::time::{Wall, doubled};

/// The maximum number of attempts in progress. An agent is the source of at most one.
const COPIES_MAX: usize = 16;
/// The maximum number of backups of one volume that users may request.
const MANUAL_MAX: usize = 100;
/// The wait after the first failed attempt. It doubles, up to the period or [`RETRY_MAX`].
const RETRY_FIRST: Duration = Duration::from_secs(5);
const RETRY_MAX: Duration = Duration::from_secs(1800);
/// How long agents have to send an offer and a listing before a backup is said to have no host.
const HOST_WAIT: Duration = Duration::from_secs(10);

const NO_HOST: &str = "no other host can store it. A backup needs an upgraded agent on another \
                       host, with free disk space, and with a host name that the scheduler can \
                       resolve";

impl Volumes {
    /// Gives a schedule to each attached volume whose app has a policy, and removes those that are
    /// no longer needed.
    pub(super) fn update_schedules(&mut self, turn: &mut Turn<'_>) {
        let mut added = Vec::new();
        for id in turn.apps().with_backup_policy() {
            let keys = turn.apps().services[id].reservations().map(|(key, _)| key);
            let new = keys.filter(|key| !self.backups.schedules.contains_key(*key));
            added.extend(new.cloned());
        }
        for key in &added {
            let schedule = BackupSchedule::new(turn.now.wall);
            self.backups.put_schedule(key, schedule, turn.step);
        }
        let mut unneeded = Vec::new();
        for (key, schedule) in &self.backups.schedules {
            let has_policy = turn.apps().policy_of_volume(key).is_some();
            // Without a policy, the schedule of a request stays to report its failure.
            let is_used = has_policy || schedule.is_requested || schedule.failure.is_some();
            if !is_used || turn.apps().attached_agent(key).is_none() {
                unneeded.push(Arc::clone(key));
            }
        }
        for key in &unneeded {
            self.backups.schedules.remove(key);
            self.backups.without_host.remove(key);
            turn.step.delete(keys::key(BACKUP_SCHEDULE, key));
        }
    }

    /// Handles [`crate::BackupRequest::Make`].
    pub(super) fn request_backups(
        &mut self,
        id: &PathId,
        turn: &mut Turn<'_>,
    ) -> Result<(), Error> {
        if turn.apps().catalog.app(id).is_none() {
            return Err(Error::NoApp(id.clone()));
        }
        let keys = turn.apps().attached_keys(id);
        if keys.is_empty() {
            let message = format!("{} has no volume to back up.", id.shown());
            return Err(volume_error(message));
        }
        if self.hold_of_volumes(id).is_some() {
            let id = id.shown();
            let message = format!("It is not decided which data {id} uses: see `tepui why {id}`.");
            return Err(volume_error(message));
        }
        let backups = &mut self.backups;
        for key in &keys {
            let all = backups.of_volume(key);
            if all.filter(|one| one.origin == BackupOrigin::Manual).count() >= MANUAL_MAX {
                let message = format!("{key} has {MANUAL_MAX} manual backups: wipe some.");
                return Err(volume_error(message));
            }
        }
        for key in &keys {
            let existing = backups.schedules.get(key).cloned();
            let mut schedule = existing.unwrap_or_else(|| BackupSchedule::new(turn.now.wall));
            schedule.is_requested = true;
            backups.without_host.remove(key);
            backups.put_schedule(key, schedule, turn.step);
        }
        Ok(())
    }

    /// Starts the backups that are due. The volume with the oldest backup goes first, so that none
    /// starves while the limits are reached.
    pub(super) fn start_backups(&mut self, turn: &mut Turn<'_>) {
        let mut due = Vec::new();
        for (key, schedule) in &self.backups.schedules {
            if schedule.is_requested
                || self.is_backup_due(key, schedule, turn.now.wall, turn.apps())
            {
                let backups = self.backups.of_volume(key);
                let last = backups.map(|backup| backup.label.taken_at).max();
                let failed = schedule.failure.as_ref().map(|failure| failure.at);
                due.push((!schedule.is_requested, last.max(failed), Arc::clone(key)));
            }
        }
        due.sort();
        for (_, _, key) in &due {
            if self.backups.copies.len() < COPIES_MAX {
                self.start_backup(key, turn);
            }
        }
    }

    /// Whether the policy asks for a backup of this volume now. A stopped instance gets none,
    /// because equal copies would only replace the older ones.
    fn is_backup_due(
        &self,
        key: &Arc<str>,
        schedule: &BackupSchedule,
        now: Wall,
        apps: Apps<'_>,
    ) -> bool {
        let Some(id) = PathId::of_volume(key) else {
            return false;
        };
        let Some(policy) = apps.backup_policy(&id) else {
            return false;
        };
        let task = apps.task_for_command(&id, key);
        let is_ready = task.is_some_and(|task| task.is_ready() && task.kill.is_none());
        let is_active = if id.is_named_volume() {
            // Without a task the command is not needed, and without its app the attempt fails.
            apps.is_in_use(&id) && (is_ready || task.is_none())
        } else {
            is_ready
        };
        if !is_active {
            return false;
        }
        if let Some(failure) = &schedule.failure
            && failure.attempts > 0
            && failure.at <= now
        {
            let most = policy.every.min(RETRY_MAX);
            if elapsed(failure.at, now) < doubled(RETRY_FIRST, failure.attempts - 1, most) {
                return false;
            }
        }
        !self.has_current_backup(key, policy, now)
    }

    /// Whether the current period has a scheduled backup that is not known to be lost.
    pub(super) fn has_current_backup(&self, key: &str, policy: &BackupPolicy, now: Wall) -> bool {
        let backups = &self.backups;
        let period = policy.period_of(now);
        backups.of_volume(key).any(|backup| {
            let is_lost = matches!(
                backups.stores.availability(backup),
                Availability::Unreachable | Availability::Missing
            );
            // The previous leader's clock may have been slightly ahead.
            let is_current = (0..=1).contains(&(policy.period_of(backup.label.taken_at) - period));
            backup.origin == BackupOrigin::Scheduled && is_current && !is_lost
        })
    }

    /// Whether an attempt to back up this volume is in progress.
    pub fn is_backing_up(&self, key: &str) -> bool {
        let mut copies = self.backups.copies.values();
        copies.any(|copy| *copy.label.volume == *key)
    }

    fn start_backup(&mut self, key: &Arc<str>, turn: &mut Turn<'_>) {
        let Some(id) = PathId::of_volume(key) else {
            return;
        };
        let Some(definition) = turn.apps().catalog.app(&id).cloned() else {
            return;
        };
        let Some(source) = turn.apps().attached_agent(key).cloned() else {
            return;
        };
        let backups = &self.backups;
        // The volume's host may have a new agent id since an attempt started. A second attempt
        // could then read the volume before the first, and its older data would count as newer.
        let mut copies = backups.copies.values();
        let is_busy = copies.any(|one| one.source.id == source.id || one.label.volume == *key);
        let is_being_created = id.is_named_volume() && !turn.apps().services[&id].exists(key);
        if is_busy || is_being_created || self.hold_of_volumes(&id).is_some() {
            return;
        }
        // A conversion may have emptied a held volume, and that must not become its newest backup.
        let service = &turn.apps().services[&id];
        if service.held_by().is_some() || service.held_volumes().contains_key(key) {
            return;
        }
        let schedule = &backups.schedules[key];
        let is_manual = schedule.is_requested;
        if backups.records.len() >= BACKUPS_MAX {
            let why = format!("the scheduler has {BACKUPS_MAX} backups: wipe some");
            return self.record_backup_failure(key, is_manual, &why, None, turn);
        }
        if id.is_named_volume()
            && let Some(app) = definition.app.backup_app()
            && turn.apps().named.has_writer(&id.shown())
            && turn.apps().task_for_command(&id, key).is_none()
        {
            let why = format!("its command needs a task of {app} that mounts the volume");
            return self.record_backup_failure(key, is_manual, &why, None, turn);
        }
        let avoided = schedule
            .failure
            .as_ref()
            .and_then(|one| one.target.as_ref());
        let Some(target) = backups.choose_target(key, &source, avoided) else {
            return self.wait_for_backup_host(key, turn);
        };
        let serials = backups.of_volume(key).map(|backup| backup.label.serial);
        let next = serials.max().unwrap_or(0).saturating_add(1);
        // The records may lack backups after a rescue, so the serial also follows the clock.
        let serial = next.max(u64::try_from(turn.now.wall.0).unwrap_or(0));
        // The volume of a stopped instance is consistent without the command.
        let mut command = None;
        if let Some(task) = turn.apps().task_for_command(&id, key)
            && let Some(policy) = &definition.app.backup
            && let Some(text) = &policy.command
        {
            command = Some(BackupCommand {
                task_id: task.id.clone(),
                text: text.clone(),
                timeout: policy.timeout,
            });
        }
        // An instance lacks the volumes that were added to the app until it has restarted.
        let volumes = match turn.apps().services[&id].sizes_of(key).len() {
            0 => definition.app.persistent_volumes().len(),
            count => count,
        };
        let copy = BackupCopy {
            label: BackupLabel {
                id: turn.host.random_id().to_string().into(),
                volume: Arc::clone(key),
                serial,
                taken_at: turn.now.wall,
            },
            source,
            target,
            role: turn.apps().role_of(Some(&definition.app)),
            volumes,
            command,
            is_live: turn.apps().has_task_on(key),
            is_manual,
        };
        let backups = &mut self.backups;
        backups.without_host.remove(key);
        let id = Arc::clone(&copy.label.id);
        backups.copies.insert(id, Arc::new(copy));
    }

    fn wait_for_backup_host(&mut self, key: &Arc<str>, turn: &mut Turn<'_>) {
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
            why: NO_HOST.into(),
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
        let Some(copy) = backups.copies.remove(id) else {
            return;
        };
        let key = &copy.label.volume;
        let bytes = match result {
            Ok(bytes) => bytes,
            Err(failure) => {
                // The backup may be complete although its confirmation was lost.
                backups.stores.relist(&copy.target.id);
                let (why, target) = match failure {
                    CopyFailure::Source(why) => (why, None),
                    CopyFailure::Target(why) => (why, Some(copy.target.id.clone())),
                };
                return self.record_backup_failure(key, copy.is_manual, &why, target, turn);
            }
        };
        let backup = Arc::new(Backup {
            label: copy.label.clone(),
            app: PathId::of_volume(key).expect("the key was checked when the attempt started"),
            agent: Arc::clone(&copy.target),
            bytes,
            origin: match copy.is_manual {
                true => BackupOrigin::Manual,
                false => BackupOrigin::Scheduled,
            },
        });
        backups.stores.on_stored(&backup);
        turn.emit(Event::BackupMade(Arc::clone(&backup)));
        let deletion = None;
        backups.put(BackupRecord { backup, deletion }, turn.step);
        if let Some(mut schedule) = backups.schedules.get(key).cloned() {
            schedule.failure = None;
            schedule.is_requested &= !copy.is_manual;
            backups.put_schedule(key, schedule, turn.step);
        }
    }

    fn record_backup_failure(
        &mut self,
        key: &Arc<str>,
        is_manual: bool,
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
        schedule.is_requested &= !is_manual;
        backups.put_schedule(key, schedule, turn.step);
    }
}

impl BackupSchedule {
    fn new(since: Wall) -> BackupSchedule {
        BackupSchedule {
            since,
            is_requested: false,
            failure: None,
        }
    }
}
