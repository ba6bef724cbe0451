//! The scheduler's side of the scheduler API as a state machine: [`SchedulerDriver`] finds the
//! leader, subscribes, follows a failover, acknowledges and reconciles; a [`Logic`] decides what to
//! run. [`FrameworkNode`] combines the two, and is what the runtime and the simulator drive.
//!
//! What the driver guarantees:
//!
//! - The framework's id is durable before any call is made under it.
//! - The logic receives each update once. The update is acknowledged only after the logic has
//!   handled it and the records that it wrote are durable. A repeated update is only acknowledged
//!   again. The master's answers to the driver's questions can repeat a state, however.
//! - Messages from old connections are ignored; calls without a subscription are dropped.
//! - After every subscription, the driver asks the master about every task that the logic considers
//!   live, until the master has reported on it.

mod calls;
mod claims;
mod config;
mod driver;
mod effect;
pub mod frameworks;
mod input;
mod instance;
mod invariants;
mod logic;
mod node;
mod notice;
mod reconcile;
pub mod replicated;
mod stream;
mod suspicion;
mod updates;
mod write;

pub use config::{Config, ConfigError, ordered, positive};

pub use driver::{Counters, SchedulerDriver};
use effect::Context;
pub use effect::{Effect, Exit};
pub use input::Input;
pub use invariants::INVARIANTS;
pub use logic::{Action, Event, Logic};
pub use node::FrameworkNode;
pub use notice::{KillCause, LinkEnd, Notice};
pub use write::{RecoverError, Write};

#[cfg(test)]
mod tests;
