//! An operator who does everything that operators can do, in long random sequences. It finds the
//! faults that lie between features.
//!
//! [`model`] draws the orders and judges what happens to data. It has only plain types, and does
//! not depend on the simulator. `simulated` carries the orders out in the simulator, and
//! `runtime/tests/processes/data/soak` on real processes.
//!
//! | promise | checked |
//! |---|---|
//! | `data-is-deleted-by-order` | when a volume with data leaves a disk |
//! | `deletions-are-reported` | at the same time: the deletion has had an event |
//! | `apps-start-on-their-data` | at each launch on a volume |
//! | `versions-spread-by-order` | at each launch while an upgrade is paused or has a canary |
//! | `nothing-dead-counts-as-running` | between orders |
//! | `waits-name-their-host` | between orders, for volumes on hosts without power |
//! | `a-new-leader-continues` | between orders: the stored state gives the leader's views |
//!
//! After the healing, the operator follows the warnings until all apps serve. Each volume with data
//! must be listed then. At last the operator removes everything, and no reservation may remain.

pub mod model;
mod simulated;

pub(crate) use simulated::SimulatedOperator;
pub use simulated::script::{Script, definition, is_broken, overview, services_of};
