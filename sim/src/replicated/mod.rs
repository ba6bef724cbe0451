//! Runs [replicated schedulers](tepui_core::scheduler::replicated) in the simulator: several
//! instances of any logic, and simulated [`Users`] that send requests and check invariants.
//!
//! [`Schedulers::with_replicated`](crate::framework::Schedulers::with_replicated) adds such a
//! scheduler. A scenario then has:
//!
//! ```yaml
//! workload:
//!   - replicated: { logic: ledger, instances: 3, settings: { every: 50ms } }
//! faults:
//!   - { at: 5s, crash: leader of ledger, for: 2s }
//!   - { at: 9s, pause: ledger-2, for: 5s }
//! ```

mod cluster;
mod context;
mod group;
mod instance;
mod intervention;
mod procedures;
mod programs;
mod users;

pub use context::{Context, Process};
pub use group::Group;
pub use instance::{Instance, InstanceSpec};
pub use intervention::Intervention;
pub use procedures::ClusterEvent;
pub use programs::{Cue, Finding, Program};
pub use users::{AnswerOf, OutputOf, ReplicatedLogic, RequestOf, Users};

pub(crate) use context::Action;
pub(crate) use group::Due;
pub(crate) use instance::{Erased, InstanceEffect};
pub(crate) use users::Happening;
