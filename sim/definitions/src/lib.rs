//! Reads Marathon's and Chronos' files for the simulator.

use tepui_sim::framework::Schedulers;

/// All schedulers that `tepui sim` can run.
#[must_use]
pub fn schedulers() -> Schedulers {
    tepui_sim_schedulers::schedulers()
}
