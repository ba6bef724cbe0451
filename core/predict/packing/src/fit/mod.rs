//! How many more tasks fit, how many would fit if all free resources were on one machine, and why
//! no more fit.

mod counted;
pub mod explain;
mod occupied;

pub use occupied::{Cause, Fits, Occupied, Shortfall, WhyNot};
pub use occupied::{by_totals, fit_more, on_full_machine};

use crate::InvalidValue;
use crate::cluster::{Demand, ModelNames, Snapshot};
use crate::input::Wanted;
use alloc::format;
use alloc::string::ToString;
use alloc::sync::Arc;
use alloc::vec::Vec;

/// The demand of each entry of the user's list. Adds the constraints of the entries to the
/// snapshot. Tasks without a role get `role`.
pub fn demands(
    snapshot: &mut Snapshot,
    wanted: &[Wanted],
    role: &str,
    models: &mut ModelNames,
) -> Result<Vec<Demand>, InvalidValue> {
    let mut demands = Vec::new();
    for (number, wanted) in wanted.iter().enumerate() {
        let mut demand = wanted.demand(models, role)?;
        if !wanted.constraints.is_empty() {
            if demand.application.is_empty() {
                demand.application = Arc::from(format!("shape {}", number + 1));
            }
            let name = Arc::clone(&demand.application);
            let known = snapshot.constraints.entry(name);
            let known = known.or_insert_with(|| wanted.constraints.clone());
            if *known != wanted.constraints {
                let application = demand.application.to_string();
                return Err(InvalidValue::ConflictingConstraints(application));
            }
        }
        demands.push(demand);
    }
    Ok(demands)
}
