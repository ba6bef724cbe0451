//! The nodes of clusters of kind `log`: the core's log, with a minimal state machine that detects
//! if entries are applied in the wrong order, with a gap, or not at all.

use serde::{Deserialize, Serialize};
use std::sync::Arc;
use tepui_core::wire;
use tepui_core_master::log::{self, Action, Position};

/// The state machine of a replica: a digest of all entries that it has applied. Replicas at the
/// same position must have equal digests.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Applied {
    /// The last applied position.
    pub through: Position,
    /// A hash over all applied actions.
    pub digest: u64,
}

impl Applied {
    /// Applies the log entry at `position` by adding its action to the digest. Entries must be
    /// applied in order, without gaps.
    pub fn apply(&mut self, position: Position, action: &Action) {
        assert_eq!(
            position.0,
            self.through.0 + 1,
            "entries are applied in order, without gaps"
        );
        self.through = position;
        let mut hash = crate::hash::TraceHash::default();
        hash.word(self.digest);
        hash.value(action);
        self.digest = hash.finish() as u64;
    }

    /// The state machine's snapshot.
    #[must_use]
    pub fn encode(&self) -> Arc<[u8]> {
        Arc::from(wire::encode(self))
    }

    /// Replaces the state with a snapshot.
    ///
    /// # Panics
    /// If the bytes are not the snapshot at position `through`, which means that the log has
    /// corrupted them.
    pub fn install(&mut self, through: Position, state: &[u8]) {
        let snapshot: Applied =
            wire::decode(state).expect("the log returns the bytes that it was given");
        assert_eq!(
            snapshot.through, through,
            "a snapshot covers what it says it covers"
        );
        *self = snapshot;
    }
}

/// One simulated replica of the replicated log.
#[derive(Debug)]
pub struct LogReplica {
    /// The core's state machine for the replicated log, which this simulated replica runs.
    pub node: log::Node,
    /// The state machine that applies the log's entries.
    pub applied: Applied,
}
