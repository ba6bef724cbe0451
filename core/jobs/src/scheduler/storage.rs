//! The stored entries, and how a new leader reads them.
//!
//! | key | value |
//! |---|---|
//! | `job/NAME` | the definition |
//! | `state/NAME` | the position in the schedule, open runs, marks of parents, counters |
//! | `result/NAME/NUMBER` | one record of the history |
//! | `unwanted/TASK` | a task that must be killed |
//! | `deleted/NAME` | the task ids that a deleted job has used |
//! | `settings` | a term, and the [`DefaultSize`] of its leader |
//! | `rescued` | when the masters were last restored from a backup; the restore writes it |
//! | `earlier-conventions` | [`crate::Config::earlier_conventions`], if there were such jobs |
//! | `request:NUMBER` | the key and the answer of a recent request |
//! | `owner/NAME` | the project whose release has defined the job |
//! | `adoption/ID` | the result of a recent handover of a release's jobs, which the master reads |
//! | `queue/...` | the entries of the [queue](tepui_queue) of submitted work |
//!
//! Names and task ids contain no `/`.

use super::leftovers::Unwanted;
use super::{Jobs, Step, early, edit};
use crate::api::status::{State, UsedIds};
use crate::schedule::{Calendar, zone_rules_version};
use crate::{DefaultSize, Job, JobName, JobStatus, Output, Record};
use alloc::collections::VecDeque;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use tepui_core::ids::TaskId;
use tepui_core::message::replicated::cost;
use tepui_core::scheduler::replicated::{Entries, RESCUED};
use tepui_core::wire::{self, DecodeError};
use tepui_workload::{Constraint, Conventions, entries_below, put_entry};

const SETTINGS: &str = "settings";
const EARLIER_CONVENTIONS: &str = "earlier-conventions";

pub(super) fn put_job(job: &Job, step: &mut Step) {
    put_entry(format!("job/{}", job.name), Some(job), step);
}

/// Decodes a job, and migrates it if it comes from a release in which it ran with `earlier`.
fn decode_job(value: &[u8], earlier: Conventions) -> Result<Job, DecodeError> {
    let mut job: Job = wire::decode(value)?;
    if wire::is_up_to_0_4(value) {
        if !job.mounts().is_empty() {
            Constraint::remove_guard(&mut job.constraints);
        }
        if earlier == Conventions::Mesos && job.has_image() {
            job.conventions = Some(Conventions::Mesos);
        }
    }
    Ok(job)
}

pub(super) fn put_settings(term: u64, size: DefaultSize, step: &mut Step) {
    put_entry(SETTINGS.into(), Some(&(term, size)), step);
}

/// Returns the default size that the leader of `term` stored with
/// [`crate::Request::StoreSettings`].
#[must_use]
pub fn stored_default_size(entries: &Entries, term: u64) -> Option<DefaultSize> {
    let (stored_in, size): (u64, DefaultSize) = wire::decode(entries.get(SETTINGS)?).ok()?;
    // Check the term, because a leader that runs the previous release stores no settings, and
    // leaves the outdated settings of an earlier leader in place.
    if stored_in == term { Some(size) } else { None }
}

pub(super) fn put_state(status: &JobStatus, step: &mut Step) {
    let key = format!("state/{}", status.job.name);
    put_entry(key, Some(&status.state), step);
}

pub(super) fn put_record(name: &JobName, number: u64, record: &Record, step: &mut Step) {
    put_entry(record_key(name, number), Some(record), step);
}

/// Returns the approximate size of a record, as counted against the store's limit.
pub(super) fn cost_of(name: &JobName, record: &Record) -> u64 {
    cost(name.as_str(), &[]) + wire::encoded_len(record) as u64
}

pub(super) fn cost_of_history(status: &JobStatus) -> u64 {
    let records = status.history();
    records.map(|one| cost_of(&status.job.name, one)).sum()
}

pub(super) fn delete_record(name: &JobName, number: u64, step: &mut Step) {
    step.delete(record_key(name, number));
}

pub(super) fn put_unwanted(task_id: &TaskId, task: Option<&Unwanted>, step: &mut Step) {
    put_entry(format!("unwanted/{task_id}"), task, step);
}

pub(super) fn put_used_ids(name: &JobName, ids: Option<&UsedIds>, step: &mut Step) {
    put_entry(format!("deleted/{name}"), ids, step);
}

pub(super) fn delete_job(status: &JobStatus, step: &mut Step) {
    let name = &status.job.name;
    step.delete(format!("job/{name}"));
    step.delete(format!("state/{name}"));
    for number in (0..status.state.records).rev().take(status.history.len()) {
        delete_record(name, number, step);
    }
}

/// Builds the key of a result. A letter before the number encodes its number of digits, so that
/// keys sort numerically.
fn record_key(name: &JobName, number: u64) -> String {
    let digits = char::from(b'a' + number.checked_ilog10().unwrap_or(0) as u8);
    format!("result/{name}/{digits}{number}")
}

pub(super) fn malformed(why: &impl ToString) -> DecodeError {
    DecodeError::Malformed {
        expected: "state of jobs",
        why: why.to_string(),
    }
}

impl Jobs {
    pub(super) fn load(&mut self, entries: &Entries) -> Result<(), DecodeError> {
        if let Some(value) = entries.get(RESCUED) {
            self.restored_at = Some(wire::decode(value)?);
        }
        for (key, value) in entries_below(entries, "unwanted/") {
            let task_id = TaskId::new(key).map_err(|error| malformed(&error))?;
            let task: Unwanted = wire::decode(value)?;
            if task.is_reachable {
                self.kills
                    .add(task_id.clone(), task.agent_id.clone(), self.now.mono);
            }
            self.submissions.on_unknown_task(&task_id);
            self.leftovers.load_task(task_id, task);
        }
        for (key, value) in entries_below(entries, "deleted/") {
            let name = JobName::new(key).map_err(|error| malformed(&error))?;
            self.leftovers
                .load_ids(name, wire::decode(value)?, self.now.mono);
        }
        let earlier = self.earlier_conventions(entries)?;
        let mut states = entries_below(entries, "state/");
        for (key, value) in entries_below(entries, "job/") {
            let state = states.next().filter(|(name, _)| *name == key);
            let (_, state) = state.ok_or_else(|| malformed(&format!("'{key}' has no state")))?;
            let mut history = VecDeque::new();
            for (_, record) in entries_below(entries, &format!("result/{key}/")) {
                history.push_back(Arc::new(wire::decode(record)?));
            }
            self.load_job(
                decode_job(value, earlier)?,
                early::decode_state(state)?,
                history,
            );
        }
        let stored = self.table.values().filter_map(|status| status.zone_rules());
        let newer = stored.filter(|version| *version > zone_rules_version());
        let (jobs, stored) = newer.fold((0, ""), |(jobs, one), other| (jobs + 1, one.max(other)));
        if jobs > 0 {
            let stored = stored.to_string();
            self.restored.emit(Output::OlderZoneRules { stored, jobs });
        }
        Ok(())
    }

    fn earlier_conventions(&mut self, entries: &Entries) -> Result<Conventions, DecodeError> {
        if let Some(stored) = entries.get(EARLIER_CONVENTIONS) {
            return wire::decode(stored);
        }
        let given = self.config.earlier_conventions;
        if entries_below(entries, "job/").any(|(_, job)| wire::is_up_to_0_4(job)) {
            put_entry(EARLIER_CONVENTIONS.into(), Some(&given), &mut self.restored);
        }
        Ok(given)
    }

    fn load_job(&mut self, job: Job, mut state: State, history: VecDeque<Arc<Record>>) {
        let mut has_moved = false;
        let schedule = job.trigger.schedule().zip(state.cursor.as_mut());
        let calendar = schedule.map(|(schedule, cursor)| {
            let calendar = Calendar::restore(schedule, cursor, &mut self.zones);
            has_moved = calendar.adopt_newer_rules(cursor);
            calendar
        });
        // A restore of the masters can make a term repeat.
        self.revision.number = self.revision.number.max(state.revision.number);
        let is_released = state.released == self.restored_at;
        let status = JobStatus {
            job: Arc::new(job),
            calendar,
            state,
            history,
            held_through: if is_released { None } else { self.restored_at },
        };
        if has_moved {
            put_state(&status, &mut self.restored);
        }
        self.history_bytes += cost_of_history(&status);
        self.children.link(&status.job);
        self.index(&status);
        let now = self.now.wall;
        let is_due = status.next_run().is_some_and(|next| next <= now);
        // The edit at that time ends a held run that cannot be released.
        let wake = if is_due || status.is_held() {
            Some(now)
        } else {
            edit::next_wake(&status, now, false)
        };
        self.agenda.set(&status.job.name, wake);
        self.table.insert(status.job.name.clone(), Arc::new(status));
    }
}
