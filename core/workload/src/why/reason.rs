//! The reasons for which an offer is not used, and their counts.

use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

/// Why an offer does not suit a task, with Marathon's names and in its order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Reason {
    /// The resources are offered to, or reserved for, a role that the task does not accept.
    UnfulfilledRole,
    /// The agent violates a constraint.
    UnfulfilledConstraint,
    /// The offer does not contain the instance's persistent volume.
    NoCorrespondingReservationFound,
    /// The agent's maintenance has begun or begins soon.
    AgentMaintenance,
    /// Too few cpus are free.
    InsufficientCpus,
    /// Too little memory is free.
    InsufficientMemory,
    /// Too little disk space is free, for the sandbox or for a volume.
    InsufficientDisk,
    /// Too few GPUs are free.
    InsufficientGpus,
    /// Too few ports are free, or a required fixed port is not free.
    InsufficientPorts,
    /// Never occurs, because agents with GPUs are used last rather than declined. Marathon's
    /// clients expect this row.
    DeclinedScarceResources,
}

impl Reason {
    /// All reasons, in order.
    pub const ALL: [Reason; 10] = [
        Reason::UnfulfilledRole,
        Reason::UnfulfilledConstraint,
        Reason::NoCorrespondingReservationFound,
        Reason::AgentMaintenance,
        Reason::InsufficientCpus,
        Reason::InsufficientMemory,
        Reason::InsufficientDisk,
        Reason::InsufficientGpus,
        Reason::InsufficientPorts,
        Reason::DeclinedScarceResources,
    ];
}

/// A set of reasons why an offer was not used, with one bit for each `Reason`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Reasons(u16);

impl Reasons {
    pub(crate) fn add(&mut self, reason: Reason) {
        self.0 |= 1 << reason as u16;
    }

    pub(crate) fn is_empty(self) -> bool {
        self.0 == 0
    }

    pub(crate) fn iter(self) -> impl Iterator<Item = Reason> {
        let all = Reason::ALL.into_iter();
        all.filter(move |reason| self.0 & 1 << *reason as u16 != 0)
    }
}

/// One test in the funnel that offers pass through. Only offers that pass it reach the next row.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FunnelRow {
    /// The test, identified by the reason for which an offer fails it. It is serialized under
    /// Marathon's name for that reason.
    pub reason: Reason,
    /// How many offers failed this row's test.
    pub declined: u64,
    /// How many offers passed all earlier tests, and so reached this one.
    pub processed: u64,
}

/// Counts the processed offers, and counts each declined offer under the first reason for which it
/// did not fit.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Tally {
    processed: u64,
    declined: [u64; Reason::ALL.len()],
}

impl Tally {
    pub(crate) fn add(&mut self, first: Option<Reason>) {
        self.processed += 1;
        if let Some(reason) = first {
            self.declined[reason as usize] += 1;
        }
    }

    pub(super) fn funnel(&self) -> Vec<FunnelRow> {
        let mut left = self.processed;
        let row = |(reason, declined)| {
            let processed = left;
            left -= declined;
            FunnelRow {
                reason,
                declined,
                processed,
            }
        };
        let rows = Reason::ALL.into_iter().zip(self.declined);
        rows.map(row).collect()
    }
}
