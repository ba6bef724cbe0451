//! Checks the invariants that the cluster must maintain under any fault.

mod access;
mod by_task;
mod claims;
mod ends;
mod exits;
mod log;
mod membership;
mod offers;
mod operator;
mod outcomes;
mod positions;
mod procedures;
mod quota;
mod receipts;
mod registry;
mod tasks;
mod terms;
mod volumes;
mod words;

pub use access::AccessChecker;
pub use claims::{
    Amounts, ClaimChecker, Occupancy, Occupant, Occupied, UnusedPreemption, is_marked, times,
};
pub use ends::EndsChecker;
pub use exits::ExitChecker;
pub use log::LogChecker;
pub use membership::MembershipChecker;
pub use offers::OfferChecker;
pub use operator::OperatorChecker;
pub use outcomes::OutcomeChecker;
pub use procedures::{ProcedureChecker, SeenProcedure};
pub use quota::QuotaChecker;
pub use receipts::ReceiptChecker;
pub use registry::RegistryChecker;
pub use tasks::TaskChecker;
pub use tepui_scenario::invariants::{CLUSTER_INVARIANTS, known_invariants};
pub use terms::TermChecker;
pub use volumes::VolumeChecker;

use crate::time::SimTime;

/// A violated invariant, with its time and node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// When the violation was found.
    pub at: SimTime,
    /// The name of the node; empty if it concerns the whole cluster.
    pub node: String,
    /// The name of the invariant.
    pub invariant: String,
    /// A description of the state that violates the invariant.
    pub found: String,
}

/// A violated invariant, as a checker reports it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Broken {
    /// The name of the invariant.
    pub invariant: &'static str,
    /// A description of the state that violates the invariant.
    pub found: String,
}

impl Broken {
    /// Checks one condition of an invariant.
    ///
    /// # Errors
    /// Returns a violation of `invariant` if `holds` is false.
    pub fn unless(
        holds: bool,
        invariant: &'static str,
        found: impl FnOnce() -> String,
    ) -> Result<(), Broken> {
        if holds {
            return Ok(());
        }
        Err(Broken {
            invariant,
            found: found(),
        })
    }
}
