//! Example schedulers, which the simulator tests against failures. The guide is
//! `sim/SCHEDULERS.md`.

mod backups;
mod primary;

pub use backups::Backups;
pub use primary::Primary;

use tepui_sim::author::Schedulers;

/// The schedulers of this crate, by the names under which scenarios start them.
#[must_use]
pub fn schedulers() -> Schedulers {
    Schedulers::new()
        .with("backups", Backups::new)
        .with("primary", Primary::new)
}
