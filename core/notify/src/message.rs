//! What a message contains, and its text.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};
use tepui_core::time::Wall;
use tepui_core::words::counted;

/// The most problems that the text of a message lists.
const LINES_MAX: usize = 10;

/// The most bytes of the lines that list problems. ntfy accepts 4,096 for a whole message.
const LINES_BYTES_MAX: usize = 3_500;

/// Identifies a problem: its condition and its subject.
pub(crate) type Key = (String, String);

/// A condition of `tepui check` that holds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Problem {
    /// The condition's id, such as `app_short`.
    pub condition: String,
    /// Identifies the affected app, job or other object. Empty for a problem of many objects.
    pub subject: String,
    /// Otherwise it is a warning.
    pub is_critical: bool,
    /// How many objects are affected. A problem that grows is announced again.
    pub size: u64,
    /// The names of some affected hosts. A problem is announced again if another one is among them.
    pub hosts: Vec<String>,
    /// One sentence.
    pub text: String,
}

impl Problem {
    /// The subject of the entry that counts the problems which are not listed.
    pub const MORE: &str = "more";

    pub(crate) fn key(&self) -> Key {
        (self.condition.clone(), self.subject.clone())
    }
}

/// A problem that has begun, has become worse, or has ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Change {
    /// The problem as it was last announced.
    pub problem: Problem,
    /// When a leader first saw it.
    pub since: Wall,
    /// When a leader first saw that it has ended.
    pub ended_at: Option<Wall>,
}

impl Change {
    /// One line, such as `CRITICAL: 1 agent unreachable: h3`.
    #[must_use]
    pub fn line(&self) -> String {
        let text = &self.problem.text;
        let Some(ended_at) = self.ended_at else {
            let word = if self.problem.is_critical {
                "CRITICAL"
            } else {
                "WARNING"
            };
            return format!("{word}: {text}");
        };
        let seconds = ended_at.0.saturating_sub(self.since.0).max(0) / 1_000;
        let length = match seconds {
            0..120 => format!("{seconds} s"),
            120..7_200 => format!("{} min", seconds / 60),
            _ => format!("{} h", seconds / 3_600),
        };
        format!("RESOLVED after {length}: {text}")
    }
}

/// The changes that were found at one time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Message {
    /// Counts from 1, so that a receiver can drop a repeated message. 0 without a leader.
    pub number: u64,
    /// When it was created.
    pub at: Wall,
    /// Critical problems, then warnings, then those that have ended.
    pub changes: Vec<Change>,
}

impl Message {
    pub(crate) fn new(number: u64, at: Wall, mut changes: Vec<Change>) -> Message {
        changes.sort_by_key(|change| (change.ended_at.is_some(), !change.problem.is_critical));
        Message {
            number,
            at,
            changes,
        }
    }

    /// One message with the last change of each problem in `messages`, which are in order.
    pub(crate) fn combined<'a>(messages: impl Iterator<Item = &'a Message>) -> Option<Message> {
        let mut changes = BTreeMap::new();
        let mut last = None;
        for message in messages {
            changes.extend(
                message
                    .changes
                    .iter()
                    .map(|one| (one.problem.key(), one.clone())),
            );
            last = Some(message);
        }
        last.map(|last| Message::new(last.number, last.at, changes.into_values().collect()))
    }

    /// Whether a critical problem has begun.
    #[must_use]
    pub fn is_urgent(&self) -> bool {
        let mut changes = self.changes.iter();
        changes.any(|change| change.ended_at.is_none() && change.problem.is_critical)
    }

    /// Counts the changes, as in `1 critical problem, 2 problems resolved`.
    #[must_use]
    pub fn summary(&self) -> String {
        let (mut critical, mut warnings, mut ended) = (0_usize, 0_usize, 0_usize);
        for change in &self.changes {
            if change.ended_at.is_some() {
                ended += 1;
            } else if change.problem.is_critical {
                critical += 1;
            } else {
                warnings += 1;
            }
        }
        let mut parts = Vec::new();
        if critical > 0 {
            parts.push(counted(&critical, "critical problem"));
        }
        if warnings > 0 {
            parts.push(counted(&warnings, "warning"));
        }
        if ended > 0 {
            parts.push(format!("{} resolved", counted(&ended, "problem")));
        }
        parts.join(", ")
    }

    /// One line for each of the first changes.
    #[must_use]
    pub fn text(&self) -> String {
        let mut lines = Vec::new();
        let mut bytes = 0;
        for line in self.changes.iter().take(LINES_MAX).map(Change::line) {
            bytes += line.len() + 1;
            if bytes > LINES_BYTES_MAX {
                break;
            }
            lines.push(line);
        }
        let more = self.changes.len() - lines.len();
        if more > 0 {
            lines.push(format!("And {more} more: see `tepui notify log`."));
        }
        lines.join("\n")
    }
}
