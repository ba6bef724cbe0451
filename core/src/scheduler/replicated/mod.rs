//! Schedulers that run as several instances and keep their state in the masters' replicated log.
//!
//! One instance leads. The masters elect it, give it a term and the stored entries, and reject the
//! writes and calls of all earlier terms. The other instances have no state.

mod logic;
mod step;

pub use logic::Replicated;
pub use step::{Entries, Step};
