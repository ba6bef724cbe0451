//! Claims: the leader makes room for work that fits no offer.
//!
//! A *plan* puts a claim's parts on agents. On each of them the claim has a *hold*, which takes
//! free resources before every allocation cycle, until it is *complete*. Held resources are
//! allocated to the claimant like an offer that is not sent yet, so shares and quotas count them.
//!
//! A hold is *firm* if what it lacks is certain to become free: it is free, offered, or used by
//! victims that are being stopped. Other holds *gather* whatever becomes free. Firm holds are
//! served first, and no other claim takes from them. A gathering hold yields to claims of a better
//! rank, so two gangs never wait for each other. It also yields to the firm hold of any app, which
//! can use at once what would otherwise stay idle.
//!
//! - `calls`: how claims begin, change and end.
//! - `planning`: when a claim is planned, and what it may do. `survey` reads the agents for it.
//! - `victims`: which tasks may be stopped, and how they are stopped.
//! - `draft`: how a review confirms its victims before it stops them.
//! - `holding`: how holds take and release resources.
//! - `offering`: how held resources are offered, and how the states are reported.
//! - `vacancies`: how an app gets back what its own task has freed.

mod calls;
mod draft;
mod holding;
mod invariants;
mod offering;
mod planning;
mod records;
mod standing;
mod survey;
mod vacancies;
mod victims;

pub(super) use invariants::{holds_are_sound, victims_are_preemptible};
pub(super) use records::Claims;
