//! Decides when a backup is due.

use super::super::{Apps, volume_error};
use super::{BackupSchedule, Turn, Volumes, elapsed};
use crate::api::{BackupOrigin, Error};
use crate::definition::{BackupPolicy, PathId};
use crate::keys::{self, BACKUP_SCHEDULE};
use crate::service::Service;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;
use tepui_core::ids::AgentId;
use tepui_core::time::{Wall, doubled};
use tepui_network::Zone;

/// The maximum number of backups of one volume that users may request.
const MANUAL_MAX: usize = 100;
/// The wait after the first failed attempt. It doubles, up to the period or [`RETRY_MAX`].
const RETRY_FIRST: Duration = Duration::from_secs(5);
const RETRY_MAX: Duration = Duration::from_secs(1800);
/// How long a volume's first backup waits for the steps that prepare its data, at most.
const STEPS_WAIT_MAX: Duration = Duration::from_secs(15 * 60);

/// The team and the agent of an attached volume.
fn turn_of(key: &Arc<str>, apps: Apps<'_>) -> Option<(Zone, AgentId)> {
    let agent = apps.attached_agent(key)?;
    Some((PathId::of_volume(key)?.team(), agent.id.clone()))
}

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
            self.backups.failed_hosts.remove(key);
            turn.step.delete(keys::key(BACKUP_SCHEDULE, key));
        }
    }

    /// Refuses a user's request for a backup of each attached volume, if one cannot be made.
    pub fn check_backup(&self, id: &PathId, apps: Apps<'_>) -> Result<(), Error> {
        if apps.catalog.app(id).is_none() {
            return Err(Error::NoApp(id.clone()));
        }
        let keys = apps.attached_keys(id);
        if keys.is_empty() {
            let message = format!("{} has no volume to back up.", id.shown());
            return Err(volume_error(message));
        }
        if self.hold_of_volumes(id).is_some() {
            let id = id.shown();
            let message = format!("It is not decided which data {id} uses: see `tepui why {id}`.");
            return Err(volume_error(message));
        }
        for key in &keys {
            let all = self.backups.of_volume(key);
            if all.filter(|one| one.origin == BackupOrigin::Manual).count() >= MANUAL_MAX {
                let message = format!("{key} has {MANUAL_MAX} manual backups: wipe some.");
                return Err(volume_error(message));
            }
        }
        Ok(())
    }

    /// Handles [`crate::BackupRequest::Make`].
    pub(super) fn request_backups(
        &mut self,
        id: &PathId,
        turn: &mut Turn<'_>,
    ) -> Result<(), Error> {
        self.check_backup(id, turn.apps())?;
        let backups = &mut self.backups;
        for key in &turn.apps().attached_keys(id) {
            let existing = backups.schedules.get(key).cloned();
            let mut schedule = existing.unwrap_or_else(|| BackupSchedule::new(turn.now.wall));
            schedule.is_requested = true;
            backups.without_host.remove(key);
            backups.failed_hosts.remove(key);
            backups.put_schedule(key, schedule, turn.step);
        }
        Ok(())
    }

    /// Starts the backups that are due. On each agent, teams take turns, and within a team the
    /// volume with the oldest backup goes first. So none starves while the limits are reached.
    pub(super) fn start_backups(&mut self, turn: &mut Turn<'_>) {
        let mut due = Vec::new();
        for (key, schedule) in &self.backups.schedules {
            if schedule.is_requested
                || self.is_backup_due(key, schedule, turn.now.wall, turn.apps())
            {
                due.push((
                    !schedule.is_requested,
                    self.last_attempt(key),
                    Arc::clone(key),
                ));
            }
        }
        due.sort();
        let apps = turn.apps();
        let teams = due.iter().filter_map(|(.., key)| PathId::of_volume(key));
        if BTreeSet::from_iter(teams.map(|id| id.team())).len() > 1 {
            let turns = self.last_turns(apps);
            due.sort_by_cached_key(|(.., key)| turns.get(&turn_of(key, apps)?).copied());
        }
        self.backups.waits.clear();
        for (_, _, key) in &due {
            self.start_backup(key, turn);
        }
    }

    /// When a volume's last backup began, or its last attempt failed.
    fn last_attempt(&self, key: &Arc<str>) -> Option<Wall> {
        let backups = self.backups.of_volume(key);
        let failure = self.backups.schedules.get(key)?.failure.as_ref();
        let times = backups.map(|backup| backup.label.taken_at);
        times.chain(failure.map(|failure| failure.at)).max()
    }

    /// When each team last used each agent for a backup.
    fn last_turns(&self, apps: Apps<'_>) -> BTreeMap<(Zone, AgentId), Wall> {
        let keys = self.backups.schedules.keys();
        let ended = keys.filter_map(|key| Some((key, self.last_attempt(key)?)));
        let running = self
            .backups
            .copies()
            .map(|copy| (&copy.label.volume, copy.label.taken_at));
        let mut turns = BTreeMap::new();
        for (key, at) in ended.chain(running) {
            if let Some(turn) = turn_of(key, apps) {
                let last = turns.entry(turn).or_insert(at);
                *last = at.max(*last);
            }
        }
        turns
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
        if !is_active || self.awaits_steps(key, now, apps) {
            return false;
        }
        // The command is needed again once a step has stopped its app, and writes to the files.
        let command_app = apps.catalog.app(&id).and_then(|one| one.app.backup_app());
        let service = command_app.and_then(|app| apps.services.get(app));
        if id.is_named_volume() && service.is_some_and(Service::is_stopped_for_step) {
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
        !self.has_current_backup(key, policy, now) || self.has_premature_backup(key, &id, now, apps)
    }

    /// When the scheduled backups of a volume were taken.
    fn scheduled_times(&self, key: &str) -> impl Iterator<Item = Wall> {
        let all = self.backups.of_volume(key);
        let scheduled = all.filter(|backup| backup.origin == BackupOrigin::Scheduled);
        scheduled.map(|backup| backup.label.taken_at)
    }

    /// Whether the first scheduled backup of a volume waits for a step. It would have no tables.
    pub fn awaits_steps(&self, key: &str, now: Wall, apps: Apps<'_>) -> bool {
        let schedule = self.backups.schedules.get(key);
        let Some((schedule, policy)) = schedule.zip(apps.policy_of_volume(key)) else {
            return false;
        };
        // A clock that was set back must not extend the wait.
        let waited = Duration::from_millis(now.0.abs_diff(schedule.since.0));
        waited < STEPS_WAIT_MAX.min(policy.every)
            && self.scheduled_times(key).next().is_none()
            && PathId::of_volume(key).is_some_and(|id| apps.is_unprepared(&id))
    }

    /// Whether the only scheduled backup was taken because that wait had ended, and the steps have
    /// succeeded since. The prepared data must not wait for the next period.
    fn has_premature_backup(&self, key: &str, id: &PathId, now: Wall, apps: Apps<'_>) -> bool {
        let mut times = self.scheduled_times(key);
        let (Some(taken_at), None) = (times.next(), times.next()) else {
            return false;
        };
        apps.was_prepared_after(id, taken_at, now) && !apps.is_unprepared(id)
    }

    /// Whether the current period has a scheduled backup that is not known to be lost.
    pub(super) fn has_current_backup(&self, key: &str, policy: &BackupPolicy, now: Wall) -> bool {
        let backups = &self.backups;
        let period = policy.period_of(now);
        backups.of_volume(key).any(|backup| {
            // A new place must not wait a whole period for its first backup.
            let is_lost =
                backups.is_lost(backup) || (backups.place.is_some() && backup.repository.is_none());
            // The previous leader's clock may have been slightly ahead.
            let is_current = (0..=1).contains(&(policy.period_of(backup.label.taken_at) - period));
            backup.origin == BackupOrigin::Scheduled && is_current && !is_lost
        })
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
