//! Places tasks on machines.
//!
//! A [`Placer`] places tasks one after another by a policy, and remembers the best machine for each
//! shape of task. [`bounds`] prove how many machines any placement needs.

pub mod bounds;
mod filling;
mod knapsack;
mod pieces;
mod placer;

pub use knapsack::{Filled, Item, fill};
pub use pieces::{Piece, place_all};
pub use placer::Placer;
pub use tepui_packing::place::*;

use tepui_core::placement::Policy;

/// The policies to try if the user names none. Commands that need a single placement use the first
/// policy, and try the others only if it leaves tasks unplaced.
#[must_use]
pub fn usual_policies(has_gpus: bool) -> Vec<Policy> {
    let mut policies = vec![
        Policy::FirstFit,
        Policy::DotProd,
        Policy::WorstFit,
        Policy::BestFit,
    ];
    // `FgdX` avoids fragments of GPUs. Without GPUs, it is the same as `FirstFit`.
    policies.extend(has_gpus.then_some(Policy::FgdX));
    policies
}
