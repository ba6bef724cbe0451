//! Handles requests. [`Queue::check`] validates without changing anything, and [`Queue::apply`]
//! cannot fail.

use super::entry::{Accepted, Entry, Progress};
use super::{MemberKey, Queue, storage};
use crate::{Done, Ending, Error, Output, Request, Submission, SubmissionId};
use alloc::string::ToString;
use alloc::sync::Arc;
use alloc::vec::Vec;
use tepui_core::time::Now;

/// What the limits on a user's bytes count, for messages.
pub(super) const USER_BYTES: &str = "bytes in the unfinished submissions of one user";

impl Queue {
    /// Returns the error that `request` would be rejected with now. Changes nothing.
    ///
    /// # Errors
    /// If the request would be rejected.
    pub fn check(&self, request: &Request) -> Result<(), Error> {
        match request {
            Request::Submit(submission) => self.check_submit(submission),
            Request::Cancel(id) => self.find(*id).map(drop),
            Request::Retry(id) => self.check_retry(self.find(*id)?),
            Request::Forget(id) => match self.find(*id)?.progress.finished {
                Some(_) => Ok(()),
                None => Err(Error::Unfinished(*id)),
            },
            Request::Release(id) if self.is_held(self.find(*id)?) => Ok(()),
            Request::Release(id) => Err(Error::NotHeld(*id)),
        }
    }

    fn find(&self, id: SubmissionId) -> Result<&Entry, Error> {
        self.table.get(&id).ok_or(Error::Unknown(id))
    }

    /// The submission of the same owner with the same key.
    pub(super) fn with_key_of(&self, submission: &Submission) -> Option<SubmissionId> {
        let key = (submission.owner.clone(), submission.key.clone()?);
        self.keys.get(&key).copied()
    }

    fn check_submit(&self, submission: &Submission) -> Result<(), Error> {
        submission.validate()?;
        if let Some(id) = self.with_key_of(submission) {
            if self.find(id)?.submission() == submission {
                return Ok(());
            }
            return Err(Error::KeyInUse(id));
        }
        if let Err(why) = self.volumes.check(&submission.volume_names()) {
            return Err(Error::invalid("volume", why.to_string()));
        }
        let max = self.config.accepted_bytes_max();
        if self.metrics.bytes >= max {
            let what = "stored bytes".into();
            return Err(Error::Limit { what, max });
        }
        self.check_limits_for(&submission.owner)
    }

    fn check_retry(&self, entry: &Entry) -> Result<(), Error> {
        let counts = entry.counts();
        if entry.progress.is_cancelled && counts.running > 0 {
            return Err(Error::Cancelling(entry.id));
        }
        if counts.is_finished() && counts.succeeded < counts.total() {
            return self.check_limits_for(&entry.submission().owner);
        }
        Ok(())
    }

    /// Checks that a user may have one more unfinished submission.
    fn check_limits_for(&self, owner: &str) -> Result<(), Error> {
        let config = &self.config;
        let max = config.accepted_bytes_per_user_max();
        if self.users.bytes_of(owner) >= max {
            let what = USER_BYTES.into();
            return Err(Error::Limit { what, max });
        }
        let (what, max) = if self.line.len() >= config.submissions_max {
            ("unfinished submissions", config.submissions_max)
        } else if self.users.open_of(owner) >= config.submissions_per_user_max {
            let max = config.submissions_per_user_max;
            ("unfinished submissions of one user", max)
        } else if !self.users.can_add(owner) {
            ("users with unfinished submissions", config.users_max)
        } else {
            return Ok(());
        };
        Err(Error::Limit {
            what: what.into(),
            max: max as u64,
        })
    }

    /// Carries out a request.
    ///
    /// # Panics
    /// May panic unless [`Self::check`] has just accepted the request.
    pub fn apply(&mut self, now: Now, request: Request) -> Done {
        self.now = now;
        match request {
            Request::Submit(submission) => self.submit(submission),
            Request::Cancel(id) => Done::Cancelled {
                members: self.cancel(id),
            },
            Request::Retry(id) => Done::Retried {
                members: self.retry(id),
            },
            Request::Release(id) => Done::Released {
                members: self.release(id),
            },
            Request::Forget(id) => {
                self.forget(id);
                Done::Forgotten
            }
        }
    }

    fn submit(&mut self, submission: Arc<Submission>) -> Done {
        if let Some(id) = self.with_key_of(&submission) {
            let is_repeat = true;
            return Done::Submitted { id, is_repeat };
        }
        let id = self.next_id;
        self.next_id += 1;
        let at = self.now.wall;
        self.users.open(&submission.owner, at, &mut self.step);
        let accepted = Accepted { submission, at };
        let progress = Progress {
            since: at,
            released: self.restored_at,
            ..Progress::default()
        };
        storage::put_next(self.next_id, &mut self.step);
        storage::put_accepted(id, Some(&accepted), &mut self.step);
        storage::put_progress(id, Some(&progress), &mut self.step);
        self.step.emit(Output::Submitted { id });
        self.insert(Entry::new(id, accepted, progress));
        let is_repeat = false;
        Done::Submitted { id, is_repeat }
    }

    fn retry(&mut self, id: SubmissionId) -> u32 {
        let now = self.now.wall;
        let was_held = self.is_held(&self.table[&id]);
        let members = self.edit(id, |entry, _| entry.retry(now));
        if members > 0 && !was_held {
            // The user has asked for each member that now waits, so a restore must not hold it.
            self.release(id);
        }
        members
    }

    fn cancel(&mut self, id: SubmissionId) -> u32 {
        let entry = &self.table[&id];
        let counts = entry.counts();
        if counts.is_finished() {
            return 0;
        }
        for index in entry.running.iter().copied().collect::<Vec<_>>() {
            let message = "The submission was cancelled";
            self.stop(MemberKey { id, index }, Ending::Cancelled, message);
        }
        self.edit(id, |entry, _| entry.progress.is_cancelled = true);
        self.plan.review_soon(self.now.mono);
        counts.waiting + counts.running
    }

    /// Deletes a finished submission. Its records are deleted over the following steps.
    pub(super) fn forget(&mut self, id: SubmissionId) {
        let entry = self.table.remove(&id).expect("the submission exists");
        let finished = entry.progress.finished.expect("it has finished");
        self.history.remove(&(finished, id));
        self.metrics.bytes -= entry.bytes;
        let submission = entry.submission();
        if let Some(key) = &submission.key {
            self.keys.remove(&(submission.owner.clone(), key.clone()));
        }
        storage::put_accepted(id, None, &mut self.step);
        storage::put_progress(id, None, &mut self.step);
        let indices = entry.members.into_keys();
        self.garbage
            .extend(indices.map(|index| MemberKey { id, index }));
        // The limit on the stored state may have kept members from starting.
        self.plan.review_soon(self.now.mono);
    }
}
