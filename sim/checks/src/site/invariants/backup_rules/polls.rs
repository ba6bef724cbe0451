//! Checks what a poll decides: attempts, their targets, deletions and warnings.

use super::super::deadlines::{is_disputed, millis, period_of, policy_of, steps_of};
use super::{BackupRules, DELETED, Lists, SCHEDULED, Schedule, is_lost};
use crate::operator::model::Verdict;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tepui_apps::{
    AppView, Availability, BackupCopy, BackupJob, BackupOrigin, BackupPolicy, BackupView,
    DeletionCause, Services, Task, VolumeState, VolumeView,
};
use tepui_core::time::{Now, Wall, doubled};
use tepui_workload::Agent;

const RETRY_FIRST: Duration = Duration::from_secs(5);
/// How long an attempt with a command keeps the other volumes of its agent waiting.
const COMMAND_OCCUPIES: Duration = Duration::from_secs(10);
/// How many backup commands of one top-level group run at a time.
const COMMANDS_MAX: usize = 16;
const FAILURES_FOR_WARNING: u32 = 3;
/// A warning may wait this long for a backup to complete, or for a host to offer its disk.
const WARNING_DELAY: Duration = Duration::from_secs(10);

/// An attached volume.
#[derive(Debug)]
pub(super) struct Volume {
    pub view: VolumeView,
    policy: Option<BackupPolicy>,
    task: Option<Arc<Task>>,
    /// The tasks of a named volume belong to other apps, so the rules about them do not apply.
    is_named: bool,
    /// Whether its app is destroyed, and only waits for tasks to end.
    is_orphan: bool,
    /// Whether a search, a dispute or an operation may delay its backups.
    is_held: bool,
    /// Whether a step may delay its first backup, or cause a second one.
    has_step: bool,
    /// Whether a deployment has yet to finish the run of a step that depends on its app.
    awaits_step: bool,
}

fn has_open_order(step: &AppView) -> bool {
    let order = step.definition.run_order;
    let run = step.step_run.as_ref();
    let has_ended = run.is_some_and(|run| Some(run.order) == order && run.outcome.is_some());
    let is_skipped = step.definition.app.instances == 0;
    step.deployment.is_some() && order.is_some() && !has_ended && !is_skipped
}

impl Volume {
    pub fn all(leader: &Services, now: Now) -> Vec<Volume> {
        let views = leader.volumes();
        let are_held = leader.is_searching()
            || !leader.agents_of_procedures().is_empty()
            || leader.procedures(now).iter().any(|one| one.is_unsettled);
        let mut volumes = Vec::new();
        for view in views
            .iter()
            .filter(|one| one.state == VolumeState::Attached)
        {
            let app = &view.definition.app.id;
            let steps = steps_of(leader, app);
            volumes.push(Volume {
                has_step: !steps.is_empty(),
                awaits_step: !app.is_named_volume() && steps.iter().any(has_open_order),
                view: view.clone(),
                policy: policy_of(leader, view),
                task: (view.task_id.as_ref()).and_then(|id| leader.task(id).cloned()),
                is_named: app.is_named_volume(),
                is_orphan: !app.is_named_volume() && leader.app(app).is_none(),
                is_held: are_held || is_disputed(leader, &views, app),
            });
        }
        volumes
    }
}

/// What the rules say about an action.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Rule {
    Forbidden,
    Allowed,
    Required,
}

/// The top-level group of the volume with this key.
fn team_of(key: &str) -> Option<&str> {
    Some(key.split_once('_')?.0)
}

fn newer_available(lists: &Lists, view: &BackupView) -> usize {
    let label = &view.backup.label;
    let all = lists.of_volume(&label.volume);
    let newer = all.filter(|one| one.backup.label.serial > label.serial);
    let available = newer.filter(|one| one.availability == Availability::Available);
    available.count()
}

impl BackupRules {
    pub(super) fn check_poll(
        &mut self,
        leader: &Services,
        now: Now,
        jobs: &[BackupJob],
        before: &Lists,
        after: &Lists,
    ) -> Verdict {
        let volumes = &before.volumes;
        self.follow_schedules(volumes, now.wall, before);
        self.check_stopped(jobs, volumes, after)?;
        self.listings.clear();
        for job in jobs {
            match job {
                BackupJob::List { agent, serial } => {
                    if let Some(target) = self.targets.get_mut(&agent.id) {
                        *target = Arc::clone(agent);
                    }
                    (self.listings).insert(agent.id.clone(), (*serial, Arc::clone(agent)));
                }
                BackupJob::Copy(copy) if !self.copies.contains_key(&copy.label.id) => {
                    self.check_copy(copy, now, before)?;
                    self.started.insert(Arc::clone(&copy.label.id), now.mono);
                    (self.copies).insert(Arc::clone(&copy.label.id), Arc::clone(copy));
                }
                BackupJob::Delete(backup) if !self.deletions.contains(&backup.label.id) => {
                    let view = after.backup(&backup.label.id).expect("a job has a record");
                    let is_last = view.availability == Availability::Available
                        && newer_available(after, view) == 0;
                    if view.deletion != Some(DeletionCause::Wiped) && is_last {
                        return Err((DELETED, format!("no newer one replaces {view:?}")));
                    }
                    self.deletions.insert(Arc::clone(&backup.label.id));
                }
                BackupJob::Copy(_)
                | BackupJob::Delete(_)
                | BackupJob::Verify { .. }
                | BackupJob::Place(_) => {}
            }
        }
        check_expired(volumes, now.wall, before, after)?;
        for volume in volumes {
            self.check_idle(volume, now, before)?;
            check_newest(volume, before)?;
        }
        self.follow_schedules(volumes, now.wall, after);
        for volume in volumes.iter().filter(|one| one.policy.is_some()) {
            // A user's request has failed, and no scheduled backup is missing.
            if before.is_requested(&volume.view.key)
                && self.attempt_rule(volume, now.wall, after) == Rule::Forbidden
                && let Some(schedule) = self.schedules.get_mut(&volume.view.key)
            {
                schedule.stalled_since = None;
            }
        }
        self.check_warnings(leader, volumes, now, after)
    }

    /// Checks that exactly the attempts end whose command the definition no longer has.
    fn check_stopped(&mut self, jobs: &[BackupJob], volumes: &[Volume], after: &Lists) -> Verdict {
        for copy in Vec::from_iter(self.copies.values().cloned()) {
            let is_stopped = !jobs.contains(&BackupJob::Copy(Arc::clone(&copy)));
            let volume = volumes.iter().find(|one| one.view.key == copy.label.volume);
            let current = volume.and_then(|one| one.policy.as_ref()?.command.as_ref());
            let is_outdated = (copy.command.as_ref()).is_some_and(|one| Some(&one.text) != current);
            // The app of a volume that was replaced meanwhile may still have the command.
            let is_open = volume.is_none() && copy.command.is_some();
            if is_stopped != is_outdated && !is_open {
                return Err((SCHEDULED, format!("{copy:?} is stopped: {is_stopped}")));
            }
            if is_stopped {
                self.copies.remove(&copy.label.id);
                self.on_store_changed(&copy.target.id, after);
            }
        }
        let copies = &self.copies;
        self.started.retain(|id, _| copies.contains_key(id));
        Ok(())
    }

    fn follow_schedules(&mut self, volumes: &[Volume], now: Wall, lists: &Lists) {
        let mut earlier = std::mem::take(&mut self.schedules);
        for volume in volumes.iter().filter(|one| one.policy.is_some()) {
            let key = &volume.view.key;
            let mut schedule = earlier.remove(key).unwrap_or_else(|| Schedule {
                since: lists.status(key).is_none().then_some(now),
                ..Schedule::default()
            });
            // The lack of a host ends a series of failures.
            (schedule.failures).take_if(|one| one.text.as_ref() != lists.failure(key));
            self.schedules.insert(Arc::clone(key), schedule);
        }
    }

    /// Whether an attempt is due.
    fn attempt_rule(&self, volume: &Volume, now: Wall, lists: &Lists) -> Rule {
        let key = &volume.view.key;
        if lists.is_requested(key) {
            return Rule::Required;
        }
        let Some(policy) = &volume.policy else {
            return Rule::Forbidden;
        };
        let is_ready =
            (volume.task.as_ref()).is_some_and(|task| task.is_ready() && task.kill.is_none());
        let has_backup = lists.of_volume(key).any(|one| {
            // The previous leader's clock may have been slightly ahead.
            let ahead = period_of(policy, one.backup.label.taken_at) - period_of(policy, now);
            one.backup.origin == BackupOrigin::Scheduled
                && (0..=1).contains(&ahead)
                && !is_lost(one)
        });
        let scheduled = lists
            .of_volume(key)
            .filter(|one| one.backup.origin == BackupOrigin::Scheduled && one.deletion.is_none());
        let scheduled = scheduled.count();
        let is_new = |since: Wall| (0..millis(policy.every)).contains(&(now.0 - since.0));
        if volume.awaits_step && scheduled == 0 && self.schedules[key].since.is_some_and(is_new) {
            return Rule::Forbidden;
        }
        if volume.has_step && scheduled <= 1 && (is_ready || volume.is_named) {
            return Rule::Allowed;
        }
        if has_backup || !(is_ready || volume.is_named) {
            return Rule::Forbidden;
        }
        let Some(failures) = &self.schedules[key].failures else {
            return match lists.failure(key) {
                Some(_) => Rule::Allowed,
                None => Rule::Required,
            };
        };
        let wait = doubled(RETRY_FIRST, failures.count - 1, policy.every);
        if (0..millis(wait)).contains(&(now.0 - failures.at.0)) {
            Rule::Forbidden
        } else if failures.is_complete {
            Rule::Required
        } else {
            Rule::Allowed
        }
    }

    /// Whether other attempts keep the volume's from starting.
    fn is_busy(&self, volume: &Volume, now: Now) -> bool {
        let view = &volume.view;
        let is_occupied = self.copies.values().any(|one| {
            let is_recent = now.mono < self.started[&one.label.id] + COMMAND_OCCUPIES;
            let occupies = one.source.id == view.agent_id && (one.command.is_none() || is_recent);
            occupies || one.label.volume == view.key
        });
        let has_command =
            volume.task.is_some() && (volume.policy.iter()).any(|one| one.command.is_some());
        let commands = self.copies.values().filter(|one| one.command.is_some());
        let of_team = commands.filter(|one| team_of(&one.label.volume) == team_of(&view.key));
        is_occupied || (has_command && of_team.count() >= COMMANDS_MAX)
    }

    fn targets_for(&self, source: &str) -> impl Iterator<Item = &Agent> {
        let all = self.targets.values().map(Arc::as_ref);
        all.filter(move |agent| agent.hostname != source)
    }

    fn check_copy(&self, copy: &BackupCopy, now: Now, lists: &Lists) -> Verdict {
        let key = &copy.label.volume;
        let Some(volume) = lists.volumes.iter().find(|one| one.view.key == *key) else {
            return Err((SCHEDULED, format!("{key} is backed up, but not attached")));
        };
        let failures = (self.schedules.get(key)).and_then(|one| one.failures.as_ref());
        let rank = |agent: &Agent| {
            let has_failed = failures.is_some_and(|one| one.target.as_ref() == Some(&agent.id));
            let own = lists.of_volume(key);
            let held = own.filter(|one| one.backup.agent.id == agent.id);
            (has_failed, agent.domain == copy.source.domain, held.count())
        };
        let knows_failures = failures.is_some() || lists.failure(key).is_none();
        let mut targets = self.targets_for(&copy.source.hostname);
        let command = volume.policy.as_ref().and_then(|one| one.command.as_ref());
        let runner = volume
            .task
            .as_ref()
            .filter(|_| command.is_some())
            .map(|one| &one.id);
        let suits_task = copy.command.as_ref().map(|one| &one.task_id) == runner
            && copy.is_live == volume.task.is_some();
        let flaw = if self.attempt_rule(volume, now.wall, lists) == Rule::Forbidden {
            "is not due"
        } else if copy.is_manual != lists.is_requested(key) {
            "has the wrong origin"
        } else if self.is_busy(volume, now) {
            "is the second one from its agent, or one command too many"
        } else if !suits_task && !volume.is_named {
            "does not suit the volume's task"
        } else if self.unfit.contains(&copy.target.id) {
            "goes to an agent that is full or does not respond"
        } else if knows_failures && targets.any(|other| rank(other) < rank(&copy.target)) {
            "passes over a better target"
        } else {
            return Ok(());
        };
        Err((SCHEDULED, format!("the attempt {flaw}: {copy:?}")))
    }

    /// Checks that an attempt which is due and possible has started.
    fn check_idle(&mut self, volume: &Volume, now: Now, lists: &Lists) -> Verdict {
        let view = &volume.view;
        let is_stalled = self.is_reconciled
            && !(volume.is_named || volume.is_orphan || volume.is_held)
            && self.attempt_rule(volume, now.wall, lists) == Rule::Required
            && !self.is_busy(volume, now);
        if let Some(schedule) = self.schedules.get_mut(&view.key) {
            let since = schedule.stalled_since.unwrap_or(now.mono);
            schedule.stalled_since = is_stalled.then_some(since);
        }
        if is_stalled
            && let Some(source) = &view.agent
            && let Some(target) = self.targets_for(&source.hostname).next()
        {
            let found = format!("{} is due, and {} could store it", view.key, target.id);
            return Err((SCHEDULED, found));
        }
        Ok(())
    }

    fn warning_rule(&self, volume: &Volume, now: Now, lists: &Lists) -> Rule {
        let key = &volume.view.key;
        let Some(policy) = &volume.policy else {
            return Rule::Forbidden;
        };
        if volume.task.is_none() && !volume.is_named {
            return Rule::Forbidden;
        }
        let schedule = &self.schedules[key];
        let usable = lists.of_volume(key).filter(|one| !is_lost(one));
        let last = usable.map(|one| one.backup.label.taken_at).max();
        let age = last.or(schedule.since).map(|at| now.wall.0 - at.0);
        let failures = schedule.failures.as_ref();
        let limit = policy.every + (policy.every / 2).max(WARNING_DELAY);
        let is_certain = age.is_some_and(|age| age > millis(limit))
            || failures.is_some_and(|one| one.count >= FAILURES_FOR_WARNING)
            || (schedule.stalled_since).is_some_and(|at| now.mono > at + WARNING_DELAY);
        let is_possible = age.is_none_or(|age| age > millis(policy.every * 3 / 2))
            || failures.map_or(lists.failure(key).is_some(), |one| !one.is_complete);
        if is_certain && !volume.is_named {
            Rule::Required
        } else if is_certain || is_possible {
            Rule::Allowed
        } else {
            Rule::Forbidden
        }
    }

    fn check_warnings(
        &self,
        leader: &Services,
        volumes: &[Volume],
        now: Now,
        lists: &Lists,
    ) -> Verdict {
        const INVARIANT: &str = "operator.backup-problems-are-reported";
        let warnings = leader.data_warnings();
        let mut troubled = BTreeSet::new();
        for volume in volumes {
            let app = &volume.view.definition.app.id;
            let rule = self.warning_rule(volume, now, lists);
            if rule == Rule::Required && warnings.iter().all(|one| one.app != *app) {
                let schedule = &self.schedules[&volume.view.key];
                return Err((INVARIANT, format!("{app} has no warning for {schedule:?}")));
            }
            if rule != Rule::Forbidden {
                troubled.insert(app);
            }
        }
        let mut own = warnings.iter().filter(|one| one.is_about_backups);
        match own.find(|one| !troubled.contains(&one.app)) {
            Some(warning) => Err((INVARIANT, format!("{warning:?} has no cause"))),
            None => Ok(()),
        }
    }
}

fn check_expired(volumes: &[Volume], now: Wall, before: &Lists, after: &Lists) -> Verdict {
    for view in before.backups.iter().filter(|one| one.deletion.is_none()) {
        let label = &view.backup.label;
        let Some(cause) = after.backup(&label.id).and_then(|one| one.deletion) else {
            continue;
        };
        let volume = volumes.iter().find(|one| one.view.key == label.volume);
        let policy = volume.and_then(|one| one.policy.as_ref());
        let has_expired = policy.is_some_and(|policy| {
            view.backup.origin == BackupOrigin::Scheduled
                && newer_available(before, view) >= policy.keep as usize
                && now.0 - label.taken_at.0 >= millis(policy.every * (policy.keep - 1))
        });
        if !has_expired || cause != DeletionCause::Expired {
            return Err((DELETED, format!("{view:?} is {cause:?} under {policy:?}")));
        }
    }
    Ok(())
}

/// Checks the backup that a restore would use.
fn check_newest(volume: &Volume, lists: &Lists) -> Verdict {
    if volume.is_orphan {
        return Ok(());
    }
    let key = &volume.view.key;
    let app = &volume.view.definition.app.id;
    let newest_of = |key: &str| {
        let labels = lists.of_volume(key).map(|one| one.backup.label.clone());
        // A backup that a leader has not recorded can have the serial of the next one.
        labels.max_by_key(|label| (label.serial, label.taken_at))
    };
    let mut expected = newest_of(key);
    let instances = lists
        .volumes
        .iter()
        .filter(|one| one.view.definition.app.id == *app);
    if expected.is_none() && instances.count() == 1 {
        let earlier = lists
            .backups
            .iter()
            .filter(|one| one.backup.owner.id() == app);
        let newest = earlier.filter_map(|one| newest_of(&one.backup.label.volume));
        expected = newest.max_by_key(|label| label.taken_at);
    }
    let chosen = lists.status(key).and_then(|status| status.newest.as_ref());
    // Two volumes may have been backed up at the same moment.
    let taken_at = chosen.and_then(|id| Some(lists.backup(id)?.backup.label.taken_at));
    if taken_at != expected.as_ref().map(|label| label.taken_at) {
        let found = format!("a restore of {key} would use {chosen:?} instead of {expected:?}");
        return Err(("operator.restores-use-the-newest-backup", found));
    }
    Ok(())
}
