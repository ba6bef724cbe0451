//! The requests that the queue accepts, its answers to them, and the events that it emits.

use super::status::{Counts, Ending, MemberState};
use super::submission::{Submission, SubmissionId};
use alloc::string::String;
use alloc::sync::Arc;
use serde::{Deserialize, Serialize};
use tepui_core::time::Wall;
use thiserror::Error;

/// A request to the queue. A rejected request changes nothing.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Request {
    /// Adds a submission, unless its owner already has one with the same key.
    Submit(Arc<Submission>),
    /// Kills the running members of a submission, and starts no others.
    Cancel(SubmissionId),
    /// Queues the failed and the cancelled members again. Failed ones get all their retries back.
    Retry(SubmissionId),
    /// Deletes a finished submission and its results. Its key can then be used again.
    Forget(SubmissionId),
    /// Lets the members start that are held since the masters were restored from a backup.
    Release(SubmissionId),
}

impl Request {
    /// The existing submission that the request names.
    #[must_use]
    pub const fn id(&self) -> Option<SubmissionId> {
        match self {
            Request::Submit(_) => None,
            Request::Cancel(id)
            | Request::Retry(id)
            | Request::Release(id)
            | Request::Forget(id) => Some(*id),
        }
    }
}

/// What a request would do to one submission.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Effect {
    /// The submission's name.
    pub name: String,
    /// The submission's owner.
    pub owner: String,
    /// What happens to the submission.
    pub change: Change,
}

/// The kind of an [`Effect`]. The numbers count members.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs, reason = "the variants describe their fields")]
pub enum Change {
    /// The submission is added.
    Submit { members: u64 },
    /// Nothing changes, because the submission with the same key exists.
    Repeat { id: SubmissionId },
    /// The running members are killed, and the waiting ones do not start.
    Cancel {
        id: SubmissionId,
        running: u32,
        waiting: u32,
    },
    /// The failed and the cancelled members wait again.
    Retry {
        id: SubmissionId,
        failed: u32,
        cancelled: u32,
    },
    /// The held members may start.
    Release { id: SubmissionId, members: u32 },
    /// The submission is deleted.
    Forget { id: SubmissionId },
}

/// What an accepted request did.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs, reason = "the variants describe their fields")]
pub enum Done {
    /// The submission is stored. If `is_repeat` is set, an earlier request has stored it.
    Submitted { id: SubmissionId, is_repeat: bool },
    /// This many members will not start, or are being killed.
    Cancelled { members: u32 },
    /// This many members wait again.
    Retried { members: u32 },
    /// The submission was deleted.
    Forgotten,
    /// This many waiting members may start.
    Released { members: u32 },
}

/// Why a request was rejected.
#[derive(Clone, Debug, PartialEq, Eq, Error, Serialize, Deserialize)]
#[allow(missing_docs, reason = "the messages describe the variants")]
pub enum Error {
    #[error("the submission has an invalid {field}: {why}")]
    Invalid { field: String, why: String },
    #[error("submission {0} does not exist, or is no longer kept")]
    Unknown(SubmissionId),
    #[error(
        "the key is already used by submission {0}, which has other content: use another key, or \
         none"
    )]
    KeyInUse(SubmissionId),
    #[error("submission {0} has not finished: cancel it, and wait until its members have ended")]
    Unfinished(SubmissionId),
    #[error("the members of submission {0} are still being killed: try again when they have ended")]
    Cancelling(SubmissionId),
    #[error(
        "the queue has reached its limit of {max} {what}: wait for submissions to finish, or \
         cancel some"
    )]
    Limit { what: String, max: u64 },
    #[error("submission {0} is not held: only a restore of the masters holds waiting members")]
    NotHeld(SubmissionId),
}

impl Error {
    pub(crate) fn invalid(field: &str, why: String) -> Error {
        Error::Invalid {
            field: field.into(),
            why,
        }
    }
}

/// An event for logs and subscribers. It is published once its cause has been stored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs, reason = "the variants describe their fields")]
pub enum Output {
    /// A submission was accepted.
    Submitted { id: SubmissionId },
    /// The tasks of one attempt were launched. `passed` is the first submission, if the member
    /// starts ahead of it.
    Launched {
        id: SubmissionId,
        index: u32,
        attempt: u32,
        at: Wall,
        passed: Option<SubmissionId>,
        is_evictable: bool,
    },
    /// All tasks of an attempt have ended. `state` is what the member is now.
    Ended {
        id: SubmissionId,
        index: u32,
        attempt: u32,
        how: Ending,
        state: MemberState,
    },
    /// Each member of a submission has a result.
    Finished { id: SubmissionId, counts: Counts },
}
