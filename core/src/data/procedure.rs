//! What all procedures have in common. A *procedure* is a stored change of several steps, such as a
//! drain or the move of a volume. It continues under a new leader, and without the client that
//! started it.
//!
//! Users know it as an *operation*. In the code, that word means Mesos' operations on resources,
//! and the registry's.
//!
//! The leading master runs the procedures about hosts, and the app scheduler those about volumes.
//! Each stores a [`Procedure`] beside the state that is specific to its kind.

use crate::time::Wall;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;
use core::time::Duration;
use serde::{Deserialize, Serialize};
use strum::IntoStaticStr;

/// How many procedures the master or one scheduler runs at a time.
pub const RUNNING_MAX: usize = 100;

/// How many ended procedures the master or one scheduler keeps. The oldest are deleted first.
pub const ENDED_MAX: usize = 100;

/// The longest time from the start of a procedure to its deadline.
pub const TIMEOUT_MAX: Duration = Duration::from_secs(7 * 24 * 3600);

/// How many of its latest notes a procedure keeps.
pub const NOTES_MAX: usize = 100;

/// The maximum length of a note or of a result, in characters.
const TEXT_CHARS_MAX: usize = 1000;

/// The maximum length of a [`ProcedureId`].
const ID_BYTES_MAX: usize = 64;

/// Identifies a procedure. The client chooses it, so that a repeated request starts nothing new.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ProcedureId(Arc<str>);

impl ProcedureId {
    /// Returns `None` unless `text` has 1 to 64 lower-case letters, digits and hyphens.
    #[must_use]
    pub fn parse(text: &str) -> Option<ProcedureId> {
        let is_allowed = |byte: u8| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-');
        let is_valid = (1..=ID_BYTES_MAX).contains(&text.len()) && text.bytes().all(is_allowed);
        is_valid.then(|| ProcedureId(text.into()))
    }

    /// Forms an id such as `drain-3fa9c1d2` from a random number.
    #[must_use]
    pub fn of(kind: Kind, random: u32) -> ProcedureId {
        ProcedureId(alloc::format!("{}-{random:08x}", kind.name()).into())
    }

    /// The id as text.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for ProcedureId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// What a procedure does.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, IntoStaticStr,
)]
#[strum(serialize_all = "kebab-case")]
pub enum Kind {
    /// Takes all tasks off agents.
    Drain,
    /// Moves tasks between agents, following a plan.
    Rebalance,
    /// Drains a host, removes its master, and revokes it.
    RemoveHost,
    /// The same, for a host that another one will replace.
    ReplaceHost,
    /// Moves volumes to another agent.
    Move,
    /// Replaces volumes with a backup, or with a file that the user uploads.
    Restore,
    /// Replaces a volume with the files of any tar file that the user uploads.
    Import,
    /// Gives a volume's data to a named volume, without a copy.
    Convert,
    /// Restores a backup into a scratch volume, checks the data, and deletes it again.
    TestRestore,
}

impl Kind {
    /// The name in ids, lists and the API.
    #[must_use]
    pub fn name(self) -> &'static str {
        self.into()
    }
}

/// The step that a procedure has reached. Each kind passes through some of them.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, IntoStaticStr,
)]
#[strum(serialize_all = "kebab-case")]
pub enum Phase {
    /// Replacements start on other agents, and then the original tasks stop.
    Replacing,
    /// Tasks stop as soon as they receive no more requests.
    Stopping,
    /// The master's drain stops the remaining tasks.
    Draining,
    /// The host's master leaves the list of masters.
    RemovingMaster,
    /// The host is revoked, and its agents are marked gone.
    Revoking,
    /// Empty volumes are created for the data.
    Preparing,
    /// The data goes from one agent to another.
    Copying,
    /// The user's client sends the data.
    Uploading,
    /// The apps start on their new volumes.
    Starting,
    /// The procedure has failed or was cancelled, and reverts what it has done.
    Undoing,
    /// The app runs on its new volume without a network, and a command loads a dump.
    Loading,
    /// The same, while a command checks the data.
    Checking,
}

impl Phase {
    /// The name in lists and the API.
    #[must_use]
    pub fn name(self) -> &'static str {
        self.into()
    }
}

/// How a procedure has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, IntoStaticStr)]
#[strum(serialize_all = "kebab-case")]
pub enum Outcome {
    /// It has done everything.
    Succeeded,
    /// A step was impossible.
    Failed,
    /// Its deadline has passed.
    TimedOut,
    /// A user has cancelled it.
    Cancelled,
}

impl Outcome {
    /// The name in lists and the API.
    #[must_use]
    pub fn name(self) -> &'static str {
        self.into()
    }
}

/// A sentence about the progress of a procedure. A command that watches it prints each one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Note {
    /// The position among all notes of the procedure, from 0.
    pub number: u32,
    /// When it was added.
    pub at: Wall,
    /// The sentence.
    pub text: String,
}

/// The result of a procedure.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct End {
    /// When the procedure ended.
    pub at: Wall,
    /// How it ended.
    pub outcome: Outcome,
    /// What was done. Or why it was not, in what state things are, and what the user can do.
    pub text: String,
}

/// Who starts a procedure, and within which time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Start {
    /// The id of the new procedure.
    pub id: ProcedureId,
    /// The principal whose permissions the driver has checked. `None` in an insecure cluster.
    pub author: Option<String>,
    /// The time until the deadline. It is shortened to [`TIMEOUT_MAX`].
    pub timeout: Duration,
}

/// The part of a procedure's stored record that users see.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Procedure {
    /// The id.
    pub id: ProcedureId,
    /// What it does.
    pub kind: Kind,
    /// The host names, or the ids of the apps or named volumes, that it is about.
    pub subjects: Vec<String>,
    /// See [`Start::author`].
    pub author: Option<String>,
    /// When it started.
    pub started_at: Wall,
    /// When it times out.
    pub deadline: Wall,
    /// The current phase, or the one in which it ended.
    pub phase: Phase,
    /// The latest [`NOTES_MAX`] notes, the oldest first.
    pub notes: Vec<Note>,
    /// The result. `None` while it runs.
    pub end: Option<End>,
}

/// A procedure, with what only its current leader knows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProcedureView {
    /// The stored record.
    pub procedure: Procedure,
    /// What the current phase is waiting for, in words.
    pub waits_for: Option<String>,
    /// Whether a request to cancel it would be accepted now.
    pub can_cancel: bool,
}

fn bounded(text: &str) -> String {
    let plain = |c: char| if c.is_control() { ' ' } else { c };
    text.chars().take(TEXT_CHARS_MAX).map(plain).collect()
}

impl Procedure {
    /// A procedure that starts at `now`, in `phase`.
    #[must_use]
    pub fn new(
        start: Start,
        kind: Kind,
        subjects: Vec<String>,
        phase: Phase,
        now: Wall,
    ) -> Procedure {
        let millis = i64::try_from(start.timeout.min(TIMEOUT_MAX).as_millis()).unwrap_or(i64::MAX);
        Procedure {
            id: start.id,
            kind,
            subjects,
            author: start.author,
            started_at: now,
            deadline: Wall(now.0.saturating_add(millis)),
            phase,
            notes: Vec::new(),
            end: None,
        }
    }

    /// Whether it has no result yet.
    #[must_use]
    pub const fn is_running(&self) -> bool {
        self.end.is_none()
    }

    /// The time until the deadline, for a new leader's timer. A clock that is behind cannot make it
    /// longer than the whole timeout.
    #[must_use]
    pub fn time_left(&self, now: Wall) -> Duration {
        let millis = self.deadline.0.saturating_sub(now.0.max(self.started_at.0));
        Duration::from_millis(u64::try_from(millis).unwrap_or(0))
    }

    /// Adds a note, and drops the oldest one if there are too many.
    pub fn note(&mut self, at: Wall, text: &str) {
        let number = self.notes.last().map_or(0, |last| last.number + 1);
        if self.notes.len() == NOTES_MAX {
            self.notes.remove(0);
        }
        let text = bounded(text);
        self.notes.push(Note { number, at, text });
    }

    /// Sets the result.
    pub fn finish(&mut self, at: Wall, outcome: Outcome, text: &str) {
        let text = bounded(text);
        self.end = Some(End { at, outcome, text });
    }
}
