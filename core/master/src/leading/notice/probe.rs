//! The rare paths of a leader, which it reports to the simulator.

use serde::{Deserialize, Serialize};

/// Rare paths that the simulations must cover.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Probe {
    /// A first registration arrived twice and got the same id both times.
    DuplicateRegistration,
    /// A registration from an older run of an agent was rejected.
    OldRunRefused,
    /// An agent returned while it was being marked unreachable.
    ReturnedWhileMarking,
    /// An agent's answer cancelled its pending removal.
    RemovalCancelled,
    /// An agent was told that it is not registered.
    ToldNotRegistered,
    /// An agent returned from a partition with tasks.
    TasksReturned,
    /// A task on a returning agent has an id that is in use on another agent: the returning task is
    /// killed.
    DuplicateTaskKilled,
    /// A known task was missing in an agent's report, so the agent is asked for the task's state.
    TaskMissingInReport,
    /// A task is missing from an agent's latest report, although an older, delayed report had
    /// listed it. The task finished between the two reports.
    TaskOverBefore,
    /// A scheduler that was already subscribed sent another subscription over the same connection.
    SubscribedAgain,
    /// A scheduler returned after its failover timeout had expired.
    FailoverTooLate,
    /// An update changed nothing because the task has ended or the state transition is invalid.
    UpdateNotLegal,
    /// A reconciliation request was not answered because agents are still missing.
    ReconcileSilent,
    /// An accept call listed offers that are no longer valid.
    InvalidOffers,
    /// A kill was requested while the task's agent was disconnected.
    KillDeferred,
    /// An operation on resources was invalid or not allowed.
    OperationRefused,
    /// An operation did not reach its agent.
    OperationLost,
    /// Offers of a shared volume were rescinded because the volume is being destroyed.
    SharedRescinded,
}

impl Probe {
    /// All probes.
    pub const ALL: [Probe; 18] = [
        Probe::DuplicateRegistration,
        Probe::OldRunRefused,
        Probe::ReturnedWhileMarking,
        Probe::RemovalCancelled,
        Probe::ToldNotRegistered,
        Probe::TasksReturned,
        Probe::DuplicateTaskKilled,
        Probe::TaskMissingInReport,
        Probe::TaskOverBefore,
        Probe::SubscribedAgain,
        Probe::FailoverTooLate,
        Probe::UpdateNotLegal,
        Probe::ReconcileSilent,
        Probe::InvalidOffers,
        Probe::KillDeferred,
        Probe::OperationRefused,
        Probe::OperationLost,
        Probe::SharedRescinded,
    ];

    /// The probe's name in reports.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Probe::DuplicateRegistration => "master.duplicate-registration",
            Probe::OldRunRefused => "master.old-run-refused",
            Probe::ReturnedWhileMarking => "master.returned-while-marking",
            Probe::RemovalCancelled => "master.removal-cancelled",
            Probe::ToldNotRegistered => "master.told-not-registered",
            Probe::TasksReturned => "master.tasks-returned",
            Probe::DuplicateTaskKilled => "master.duplicate-task-killed",
            Probe::TaskMissingInReport => "master.task-missing-in-report",
            Probe::TaskOverBefore => "master.task-over-before",
            Probe::SubscribedAgain => "master.subscribed-again",
            Probe::FailoverTooLate => "master.failover-too-late",
            Probe::UpdateNotLegal => "master.update-not-legal",
            Probe::ReconcileSilent => "master.reconcile-silent",
            Probe::InvalidOffers => "master.invalid-offers",
            Probe::KillDeferred => "master.kill-deferred",
            Probe::OperationRefused => "master.operation-refused",
            Probe::OperationLost => "master.operation-lost",
            Probe::SharedRescinded => "master.shared-rescinded",
        }
    }
}
