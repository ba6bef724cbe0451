//! The stored entries, and how a new leader reads them.
//!
//! | key | value |
//! |---|---|
//! | `queue/next` | the id of the next submission |
//! | `queue/skipped` | the time of the last restore of the masters for which ids were skipped |
//! | `queue/submission/ID` | what was submitted, and when |
//! | `queue/progress/ID` | which members have started, and whether it is cancelled or finished |
//! | `queue/member/ID/INDEX` | the record of a member |
//! | `queue/task/TASK` | a task that has not ended |
//! | `queue/user/NAME` | a user's usage |

use super::cluster::Task;
use super::entry::{Accepted, Entry, Member, Progress};
use super::users::Usage;
use super::{MemberKey, Queue, Step};
use crate::{SubmissionId, TaskKey};
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::str::FromStr;
use serde::Serialize;
use tepui_core::ids::TaskId;
use tepui_core::message::replicated::ENTRY_BYTES;
use tepui_core::scheduler::replicated::Entries;
use tepui_core::time::Wall;
use tepui_core::wire::{self, DecodeError};
use tepui_workload::{Constraint, entries_below, put_entry};

const NEXT: &str = "queue/next";
const SKIPPED: &str = "queue/skipped";
/// The typical length of a key.
const KEY_BYTES: u64 = 32;

pub(super) fn put_next(id: SubmissionId, step: &mut Step) {
    put_entry(NEXT.into(), Some(&id), step);
}

pub(super) fn put_ids_skipped_for(restored_at: Wall, step: &mut Step) {
    put_entry(SKIPPED.into(), Some(&restored_at), step);
}

pub(super) fn ids_skipped_for(entries: &Entries) -> Result<Option<Wall>, DecodeError> {
    let stored = entries.get(SKIPPED);
    stored.map(|value| wire::decode(value)).transpose()
}

pub(super) fn put_accepted(id: SubmissionId, accepted: Option<&Accepted>, step: &mut Step) {
    put_entry(format!("queue/submission/{id}"), accepted, step);
}

fn decode_accepted(value: &[u8]) -> Result<Accepted, DecodeError> {
    let mut accepted: Accepted = wire::decode(value)?;
    let template = &mut Arc::make_mut(&mut accepted.submission).template;
    if !template.spec.mounts().is_empty() {
        Constraint::remove_guard(&mut template.constraints);
    }
    Ok(accepted)
}

pub(super) fn put_progress(id: SubmissionId, progress: Option<&Progress>, step: &mut Step) {
    put_entry(format!("queue/progress/{id}"), progress, step);
}

pub(super) fn put_member(key: MemberKey, member: Option<&Member>, step: &mut Step) {
    let name = format!("queue/member/{}/{}", key.id, key.index);
    put_entry(name, member, step);
}

pub(super) fn put_task(task_id: &TaskId, task: Option<&Task>, step: &mut Step) {
    put_entry(format!("queue/task/{task_id}"), task, step);
}

pub(super) fn put_usage(name: &str, usage: Option<&Usage>, step: &mut Step) {
    put_entry(format!("queue/user/{name}"), usage, step);
}

/// Returns the approximate size of an entry, as counted against the store's limit.
pub(super) fn cost_of(value: &impl Serialize) -> u64 {
    ENTRY_BYTES + KEY_BYTES + wire::encoded_len(value) as u64
}

fn malformed(why: String) -> DecodeError {
    DecodeError::Malformed {
        expected: "state of the queue",
        why,
    }
}

fn number<T: FromStr>(text: &str) -> Result<T, DecodeError> {
    text.parse()
        .map_err(|_| malformed(format!("'{text}' in a key is not a number")))
}

impl Queue {
    pub(super) fn load(&mut self, entries: &Entries) -> Result<(), DecodeError> {
        if let Some(value) = entries.get(NEXT) {
            self.next_id = wire::decode(value)?;
        }
        self.load_restore(entries)?;
        for (name, value) in entries_below(entries, "queue/user/") {
            self.users.load_usage(name, wire::decode(value)?);
        }
        let mut table = BTreeMap::new();
        for (key, value) in entries_below(entries, "queue/submission/") {
            let id: SubmissionId = number(key)?;
            let Some(progress) = entries.get(&format!("queue/progress/{id}")) else {
                return Err(malformed(format!("submission {id} has no progress")));
            };
            let entry = Entry::new(id, decode_accepted(value)?, wire::decode(progress)?);
            table.insert(id, entry);
        }
        for (key, value) in entries_below(entries, "queue/member/") {
            let (id, index) = key.split_once('/').unwrap_or((key, ""));
            let key = MemberKey {
                id: number(id)?,
                index: number(index)?,
            };
            match table.get_mut(&key.id) {
                Some(entry) => entry.load(key.index, wire::decode(value)?),
                None => self.garbage.push(key),
            }
        }
        let mut tasks: BTreeMap<MemberKey, BTreeMap<u32, Task>> = BTreeMap::new();
        for (name, value) in entries_below(entries, "queue/task/") {
            let task: Task = wire::decode(value)?;
            let Some(key) = TaskKey::of(&task.id) else {
                return Err(malformed(format!("'{name}' is not a task of the queue")));
            };
            let of_member = tasks.entry(MemberKey::of(key)).or_default();
            of_member.insert(key.rank, task);
        }
        for (id, entry) in table {
            let running: Vec<u32> = entry.running.iter().copied().collect();
            if entry.progress.finished.is_none() {
                let user = self.users.user(&entry.submission().owner);
                user.open += 1;
                user.weight += entry.weight() * running.len() as i64;
            }
            self.insert(entry);
            for index in running {
                let key = MemberKey { id, index };
                let Some(tasks) = tasks.remove(&key) else {
                    return Err(malformed(format!("member {id}.{index} has no task")));
                };
                self.track(key, tasks);
            }
        }
        Ok(())
    }
}
