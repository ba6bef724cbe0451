//! The master: one replica of the log and of the registry, and, only while it leads, everything
//! that acts on agents and frameworks.
//!
//! It is a package of its own, so that an edit here rebuilds neither agents nor schedulers.

#![no_std]

extern crate alloc;
#[cfg(test)]
extern crate std;

mod addresses;
mod alive;
mod carry;
mod config;
mod driven;
mod effect;
mod elections;
mod handover;
mod history;
mod input;
mod invariants;
mod leadership;
pub mod leading;
pub mod log;
mod node;
mod notice;
mod opaque;
mod out;
mod procedures;
pub mod registry;
pub mod rescue;
#[cfg(test)]
mod schema;
mod state;
mod subscriber;

pub use config::{Config, ConfigError};
pub use effect::Effect;
pub use elections::LISTENS_WITHIN;
pub use input::Input;
pub use invariants::INVARIANTS;
pub use node::MasterNode;
pub use notice::Notice;
pub use opaque::{Direct, Opaque, OpaqueError};
pub use procedures::{ProcedureEntry, STORE_NAME};
pub use subscriber::{LaunchReader, Subscriber};
