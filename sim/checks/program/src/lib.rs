//! The simulator with all logics: those of `tepui sim`, and those that only test Tepui itself. The
//! example `schedulers` is its command line.

use tepui_sim::framework::Schedulers;

/// The replicated schedulers of this project, by the names under which scenarios start them.
#[must_use]
pub fn schedulers() -> Schedulers {
    tepui_sim_checks::add_to(tepui_definitions::schedulers())
}
