//! The scheduler's view with its recent changes, from which hosts catch up.

use crate::{Change, View};
use alloc::collections::VecDeque;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

/// How many changes are kept. A host that is further behind receives a snapshot.
const CHANGES_MAX: usize = 4_096;

/// Identifies a state of the view.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Version {
    /// The term of the scheduler's leader.
    pub term: u64,
    /// When the term began, in milliseconds since 1970. Terms can repeat after the masters are
    /// restored from a backup, so the number alone does not identify a leader.
    pub began: i64,
    /// The number of changes in this term.
    pub changes: u64,
}

impl Version {
    /// Whether both versions come from the same leader, so that their counts are comparable.
    #[must_use]
    pub fn has_leader_of(self, other: Version) -> bool {
        self.term == other.term && self.began == other.began
    }
}

/// What a host must apply to bring its view up to date.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Update {
    /// The version of the view after the changes.
    pub version: Version,
    /// Whether the changes apply to an empty view, instead of the host's current one.
    pub is_snapshot: bool,
    /// The changes, in order.
    pub changes: Vec<Change>,
    /// The subnet of the host that polled. `None` if the host is not on the network.
    pub subnet: Option<crate::Subnet>,
}

impl Update {
    /// Applies this update to a host's view.
    pub fn apply_to(&self, view: &mut View) {
        if self.is_snapshot {
            *view = View::default();
        }
        for change in &self.changes {
            view.apply(change);
        }
    }
}

/// The authoritative view, and its latest changes.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Feed {
    view: View,
    version: Version,
    recent: VecDeque<Change>,
}

impl Feed {
    /// An empty feed for the leader of `term`, which began at the time `began`.
    #[must_use]
    pub fn new(term: u64, began: i64) -> Feed {
        Feed {
            version: Version {
                term,
                began,
                changes: 0,
            },
            ..Feed::default()
        }
    }

    /// The current view.
    #[must_use]
    pub const fn view(&self) -> &View {
        &self.view
    }

    /// The version of the current view.
    #[must_use]
    pub const fn version(&self) -> Version {
        self.version
    }

    /// Applies a change, and records it unless it has no effect.
    pub fn publish(&mut self, change: Change) {
        if !self.view.apply(&change) {
            return;
        }
        self.version.changes += 1;
        if self.recent.len() == CHANGES_MAX {
            self.recent.pop_front();
        }
        self.recent.push_back(change);
    }

    /// The update for a host whose view has the version `applied`. The caller adds the host's
    /// subnet.
    #[must_use]
    pub fn since(&self, applied: Option<Version>) -> Update {
        let mut update = Update {
            version: self.version,
            ..Update::default()
        };
        let missed = match applied {
            Some(applied) if applied.has_leader_of(self.version) => {
                self.version.changes.checked_sub(applied.changes)
            }
            _ => None,
        };
        match missed {
            Some(missed) if missed <= self.recent.len() as u64 => {
                let first = self.recent.len() - missed as usize;
                update.changes.extend(self.recent.range(first..).cloned());
            }
            _ => {
                update.is_snapshot = true;
                update.changes = self.view.snapshot();
            }
        }
        update
    }
}
