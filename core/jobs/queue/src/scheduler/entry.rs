//! One submission and its members.
//!
//! Members start in the order of their indices, so one number tells which have never started. A
//! member has a record only from its first launch on. In a large array, the record is deleted if
//! the first attempt succeeds: a member that has started and has no record has succeeded.

use super::amounts::Amounts;
use super::suspects::Suspects;
use super::{MemberKey, Step, storage};
use crate::{Counts, End, Ending, Indices, MemberState, Submission, SubmissionId};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};
use tepui_core::time::Wall;

/// Arrays up to this size keep the record of each member.
const RECORDED_MAX: u32 = 100;
/// If a submission has more records than this, not counting running members, further ones lose
/// their hosts and messages.
const DETAILED_MAX: usize = 1_000;

/// The part of a submission that never changes.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Accepted {
    pub(super) submission: Arc<Submission>,
    pub(super) at: Wall,
}

/// The part of a submission that changes. Its size does not depend on the number of members.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Progress {
    /// No member from this index on has been launched.
    pub(super) next: u32,
    /// The number of retry requests. A member that failed in an earlier round waits again, so that
    /// such a request changes no member's record.
    pub(super) round: u32,
    /// If this is set, the members that would wait count as cancelled.
    pub(super) is_cancelled: bool,
    /// The time from which the submission's age counts.
    pub(super) since: Wall,
    pub(super) started: Option<Wall>,
    pub(super) finished: Option<Wall>,
    /// The time of the last restore of the masters that does not hold the submission.
    #[serde(default)]
    pub(super) released: Option<Wall>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Phase {
    Running,
    Waiting,
    Succeeded,
    Failed,
}

/// The record of a member, with its latest attempt.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Member {
    pub(super) phase: Phase,
    pub(super) attempts: u32,
    /// How many attempts have counted against the retries.
    pub(super) failures: u32,
    /// The round in which the member has failed.
    pub(super) round: u32,
    pub(super) launched: Wall,
    pub(super) started: Option<Wall>,
    pub(super) hostnames: Vec<String>,
    /// It is set as soon as the attempt's outcome is decided, which can be before its tasks end.
    pub(super) end: Option<End>,
    /// The attempt may be evicted for submissions with an id up to this one.
    pub(super) evictable_up_to: Option<SubmissionId>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Entry {
    pub(super) id: SubmissionId,
    pub(super) accepted: Accepted,
    pub(super) progress: Progress,
    pub(super) indices: Indices,
    pub(super) members: BTreeMap<u32, Member>,
    total: u32,
    /// How many members have never been launched.
    fresh: u32,
    /// The members that wait for another attempt.
    pub(super) again: BTreeSet<u32>,
    pub(super) running: BTreeSet<u32>,
    pub(super) failed: BTreeSet<u32>,
    /// The size of the submission and its records in the store.
    pub(super) bytes: u64,
    /// The size of the submission alone.
    pub(super) definition_bytes: u64,
    pub(super) suspects: Suspects,
}

impl Entry {
    pub(super) fn new(id: SubmissionId, accepted: Accepted, progress: Progress) -> Entry {
        let indices = accepted.submission.indices();
        let definition_bytes = storage::cost_of(&accepted);
        Entry {
            id,
            total: indices.len() as u32,
            fresh: indices.count_from(progress.next) as u32,
            bytes: definition_bytes + storage::cost_of(&Progress::default()),
            definition_bytes,
            suspects: Suspects::default(),
            accepted,
            progress,
            indices,
            members: BTreeMap::new(),
            again: BTreeSet::new(),
            running: BTreeSet::new(),
            failed: BTreeSet::new(),
        }
    }

    pub(super) fn submission(&self) -> &Submission {
        &self.accepted.submission
    }

    /// What the submission counts as in the limits on its owner's bytes.
    pub(super) fn unfinished_bytes(&self) -> u64 {
        match self.progress.finished {
            None => self.bytes,
            Some(_) => 0,
        }
    }

    /// What one running member counts as in fair shares.
    pub(super) fn weight(&self) -> i64 {
        let submission = self.submission();
        let of_task = Amounts::of_needs(&submission.template.needs).weight();
        of_task.saturating_mul(i64::from(submission.hosts))
    }

    pub(super) fn counts(&self) -> Counts {
        let unstarted = self.fresh + self.again.len() as u32;
        let mut counts = Counts {
            running: self.running.len() as u32,
            failed: self.failed.len() as u32,
            ..Counts::default()
        };
        if self.progress.is_cancelled {
            counts.cancelled = unstarted;
        } else {
            counts.waiting = unstarted;
        }
        counts.succeeded = self.total - counts.total();
        counts
    }

    /// How many members may start now.
    pub(super) fn startable(&self) -> u32 {
        let counts = self.counts();
        match self.submission().running_max {
            Some(most) => counts.waiting.min(most.saturating_sub(counts.running)),
            None => counts.waiting,
        }
    }

    /// The state of a member. `index` must be in the array.
    pub(super) fn state_of(&self, index: u32) -> MemberState {
        if index >= self.progress.next || self.again.contains(&index) {
            if self.progress.is_cancelled {
                MemberState::Cancelled
            } else {
                MemberState::Waiting
            }
        } else if self.running.contains(&index) {
            MemberState::Running
        } else if self.failed.contains(&index) {
            MemberState::Failed
        } else {
            MemberState::Succeeded
        }
    }

    /// Adds a record to the memory.
    pub(super) fn load(&mut self, index: u32, member: Member) {
        match member.phase {
            Phase::Running => self.running.insert(index),
            Phase::Failed if member.round == self.progress.round => self.failed.insert(index),
            Phase::Failed | Phase::Waiting => self.again.insert(index),
            Phase::Succeeded => false,
        };
        self.bytes += storage::cost_of(&member);
        self.members.insert(index, member);
    }

    /// Removes a record from the memory.
    fn unload(&mut self, index: u32) -> Option<Member> {
        let member = self.members.remove(&index)?;
        self.bytes -= storage::cost_of(&member);
        self.running.remove(&index);
        self.again.remove(&index);
        self.failed.remove(&index);
        Some(member)
    }

    fn key(&self, index: u32) -> MemberKey {
        MemberKey { id: self.id, index }
    }

    fn put(&mut self, index: u32, member: Member, step: &mut Step) {
        storage::put_member(self.key(index), Some(&member), step);
        self.load(index, member);
    }

    pub(super) fn change(&mut self, index: u32, step: &mut Step, change: impl FnOnce(&mut Member)) {
        let mut member = self.unload(index).expect("a running member has a record");
        change(&mut member);
        self.put(index, member, step);
    }

    /// Records a new attempt of the next waiting member. Returns the member's index. The attempt's
    /// number is above the member's entry in `strays`, which is removed.
    pub(super) fn launch(
        &mut self,
        hostnames: Vec<String>,
        evictable_up_to: Option<SubmissionId>,
        strays: &mut BTreeMap<MemberKey, u32>,
        now: Wall,
        step: &mut Step,
    ) -> u32 {
        assert!(self.startable() > 0, "no member may start");
        let index = self.again.first().copied().unwrap_or_else(|| {
            let index = self.indices.iter_from(self.progress.next).next();
            let index = index.expect("a member waits");
            self.progress.next = index + 1;
            self.fresh -= 1;
            index
        });
        let mut member = Member {
            phase: Phase::Running,
            attempts: 1,
            failures: 0,
            round: self.progress.round,
            launched: now,
            started: None,
            hostnames,
            end: None,
            evictable_up_to,
        };
        if let Some(earlier) = self.unload(index) {
            member.attempts = earlier.attempts.saturating_add(1);
            // Only a retry request lets a failed member wait again, and it gets all its retries.
            if earlier.phase != Phase::Failed {
                member.failures = earlier.failures;
            }
        }
        if let Some(used) = strays.remove(&self.key(index)) {
            member.attempts = member.attempts.max(used.saturating_add(1));
        }
        self.suspects.on_launch(index);
        self.put(index, member, step);
        self.progress.started.get_or_insert(now);
        if self.counts().waiting > 0 {
            // An array that makes progress does not starve. If it kept its age, it would go before
            // all other users until its last member has started.
            self.progress.since = now;
        }
        index
    }

    /// Ends the attempt of a member whose tasks have all ended. Returns how it ended.
    pub(super) fn finish(&mut self, index: u32, step: &mut Step) -> Ending {
        let mut member = self.unload(index).expect("a running member has a record");
        let end = member.end.as_mut().expect("the first task has ended");
        let how = end.how;
        if self.members.len() - self.running.len() >= DETAILED_MAX {
            end.message = String::new();
            member.hostnames = Vec::new();
        }
        if how.uses_retry() {
            member.failures += 1;
        }
        member.phase = if how == Ending::Succeeded {
            Phase::Succeeded
        } else if member.failures > self.submission().retries {
            // The attempt may have begun before a retry request, which did not apply to it.
            member.round = self.progress.round;
            Phase::Failed
        } else {
            Phase::Waiting
        };
        if how == Ending::Succeeded && member.attempts == 1 && self.total > RECORDED_MAX {
            storage::put_member(self.key(index), None, step);
        } else {
            self.put(index, member, step);
        }
        how
    }

    /// Lets the failed and the cancelled members wait again. Returns their number.
    pub(super) fn retry(&mut self, now: Wall) -> u32 {
        let before = self.counts();
        let members = before.failed + before.cancelled;
        if members == 0 {
            return 0;
        }
        self.progress.round = self.progress.round.wrapping_add(1);
        self.progress.is_cancelled = false;
        self.again.append(&mut self.failed);
        if before.waiting == 0 {
            self.progress.since = now;
        }
        members
    }
}
