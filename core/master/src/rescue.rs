//! Reads the registry from the disk of a master, for a cluster that lost a majority of its masters.

use crate::log::rescue::Remains;
use crate::log::{Action, Ballot, Position};
use crate::registry::snapshot::{self, SnapshotError};
use crate::registry::{Batch, Outcome, Registry};
use alloc::sync::Arc;
use tepui_core::wire::{DecodeError, Format};
use thiserror::Error;

/// Why a registry cannot be read.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum RescueError {
    /// The snapshot is unreadable.
    #[error(transparent)]
    Snapshot(#[from] SnapshotError),
    /// A log entry is unreadable.
    #[error("position {0} cannot be read ({1}): use the version that wrote it")]
    Entry(Position, DecodeError),
}

/// The registry, as far as it can be read from one master's disk.
#[derive(Clone, Debug)]
pub struct Rescued {
    /// The registry that was reconstructed from the disk.
    pub registry: Registry,
    /// The log position of the last record that was applied to this registry.
    pub through: Position,
    /// The highest ballot that was found on the disk.
    pub ballot: Ballot,
    /// How many of the applied batches may never have been chosen: this master had accepted them,
    /// but had not learned them.
    pub unlearned: u64,
}

/// Reconstructs the registry from the remains of a master's disk.
///
/// # Errors
/// When a record was written by an incompatible version.
pub fn registry(remains: &Remains) -> Result<Rescued, RescueError> {
    let mut rescued = Rescued {
        registry: Registry::default(),
        through: Position::ZERO,
        ballot: remains.promised,
        unlearned: 0,
    };
    if let Some(snapshot) = &remains.snapshot {
        rescued.registry = snapshot::decode(&snapshot.state, &Format::PRESENT)?;
        rescued.through = snapshot.through;
    }
    let snapshot = remains.snapshot.as_ref();
    let mut cluster = snapshot.map_or(0, |snapshot| snapshot.membership.cluster_id());
    for (position, action) in &remains.entries {
        rescued.through = *position;
        let record = match action {
            Action::Append(record) => record,
            Action::Membership(masters) => {
                // Use only the first cluster id that is found, as the replicated log does.
                if cluster == 0 {
                    cluster = masters.cluster_id();
                }
                continue;
            }
            Action::Nop => continue,
        };
        let batch = Batch::decode(record, &Format::PRESENT)
            .map_err(|why| RescueError::Entry(*position, why))?;
        // If an entry before this batch is missing, the registry has an older version than the
        // batch expects, and ignores it.
        if let Outcome::Effective(_) = rescued.registry.apply(&batch)
            && *position > remains.learned_through
        {
            rescued.unlearned += 1;
        }
        // A running master also sets the cluster's number after each batch. Agents reject masters
        // of a cluster with another number.
        rescued.registry.name_cluster(cluster);
    }
    let led = rescued.registry.leader().map(|leader| leader.ballot);
    rescued.ballot = rescued.ballot.max(led.unwrap_or_default());
    Ok(rescued)
}

impl Rescued {
    /// The encoded registry, to be stored as a snapshot.
    #[must_use]
    pub fn state(&self) -> Arc<[u8]> {
        snapshot::encode(&self.registry, &Format::PRESENT)
    }
}
