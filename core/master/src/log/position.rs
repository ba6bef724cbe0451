//! Positions in the log.

use core::fmt;
use serde::{Deserialize, Serialize};

/// A position in the log, counted from 1. Zero means that there is no entry yet.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct Position(pub u64);

impl Position {
    /// Before the first entry.
    pub const ZERO: Position = Position(0);
    /// The position of the log's first entry.
    pub const FIRST: Position = Position(1);

    /// The position after this one.
    #[must_use]
    pub const fn next(self) -> Position {
        Position(self.0 + 1)
    }

    /// The position before this one; zero stays zero.
    #[must_use]
    pub const fn previous(self) -> Position {
        Position(self.0.saturating_sub(1))
    }

    /// The log position that lies `count` entries after this one.
    #[must_use]
    pub const fn after(self, count: u64) -> Position {
        Position(self.0.saturating_add(count))
    }

    /// How many positions this is after `earlier`; zero if it is not after it.
    #[must_use]
    pub const fn beyond(self, earlier: Position) -> u64 {
        self.0.saturating_sub(earlier.0)
    }
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
