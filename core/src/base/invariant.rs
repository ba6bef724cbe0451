//! Invariants, declared once, next to the state that they check.
//!
//! Each state machine lists its invariants in a table. The simulator, the property tests, a live
//! master's debug endpoint and the list of guarantees in `core/README.md` use the same tables.

use alloc::string::String;
use alloc::vec::Vec;

/// What it costs to check an invariant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cost {
    /// The check takes constant time. It runs after every input, in every build.
    Constant,
    /// The check walks the whole state. It runs in tests, in the simulator and on demand.
    Linear,
}

/// A condition that is true of a state machine after every input.
pub struct Invariant<S: ?Sized> {
    /// The name of the invariant in code, scenarios and reports, such as
    /// `allocator.no-double-offer`.
    pub id: &'static str,
    /// What the invariant guarantees, in one sentence for users.
    pub why: &'static str,
    /// How expensive the check is. Callers can skip the invariants above a given cost.
    pub cost: Cost,
    /// The check. Its error describes the violation.
    pub holds: fn(&S) -> Result<(), String>,
}

/// An invariant that does not hold.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// The invariant's [`Invariant::id`].
    pub invariant: &'static str,
    /// A description of the violation.
    pub found: String,
}

/// Checks the invariants in `table` that cost at most `cost`.
pub fn check<S: ?Sized>(table: &[Invariant<S>], state: &S, cost: Cost) -> Vec<Violation> {
    let mut violations = Vec::new();
    for invariant in table {
        if (cost == Cost::Linear || invariant.cost == Cost::Constant)
            && let Err(found) = (invariant.holds)(state)
        {
            violations.push(Violation {
                invariant: invariant.id,
                found,
            });
        }
    }
    violations
}
