//! The scheduler that keeps services running, as a pure state machine with Marathon's semantics.
//!
//! # Map
//!
//! - `definition`: apps, groups and versions, and the rules for valid ones.
//! - `api`: [`Request`]s, [`Answer`]s, [`Output`]s, and what can be read.
//! - `catalog`: the wanted state and its history. A change is applied as a whole or not at all.
//! - `deployments`: the steps that lead to a new wanted state, and the locks on their apps.
//! - `service`: the tasks of one app. After every change it compares them with the app's definition
//!   and decides what to launch and to kill. It keeps no progress of its own, so a new leader
//!   continues an upgrade from the stored tasks alone.
//! - `scheduler`: [`Services`], which passes requests, events and timeouts to these parts. Its
//!   module `data` decides when a volume is deleted, and when an app must wait for its data.
//! - [`export`]: the stored entries without secrets, for tools that predict.
//! - [`placement`]: what the tasks of an app need and where they may run, for the same tools.
//!
//! A pod is an [`App`] with a [`Pod`], and each of its instances is one [`Task`]. Only the launch,
//! the statuses and the kills have its containers as tasks of their own.
//!
//! # Where it differs from Marathon
//!
//! - Labels, dependencies, readiness checks and the rules for upgrades, backoff and kills change
//!   without a restart.
//! - Tasks with the wanted definition are kept, whichever version launched them. So a rollback
//!   never kills the tasks that it returns to.
//! - A task is shown as `TASK_KILLING` for [`Config::drain`] before it receives a signal.
//! - A task is killed at its `maxConsecutiveFailures`-th failed check, not at the next one.
//! - Health is stored, so load balancers keep their backends during a failover.
//! - A forced change does not approve an upgrade that is paused or waits for its promotion.
//! - Tasks that fail together count as one failure for the backoff.
#![no_std]

extern crate alloc;
#[cfg(test)]
extern crate std;

mod api;
mod catalog;
mod config;
mod definition;
mod deployments;
pub mod export;
mod keys;
pub mod placement;
mod scheduler;
mod service;

pub use api::*;
pub use config::{Config, Reclaim};
pub use definition::*;
pub use scheduler::Services;

use tepui_core::wire::DecodeError;

/// The writes, calls and outputs of one step.
type Writes = tepui_core::scheduler::replicated::Step<Output>;

/// The error for a stored entry that has an invalid key, or that is referred to and missing.
fn corrupt(name: &str) -> DecodeError {
    DecodeError::Malformed {
        expected: "state of the service scheduler",
        why: alloc::format!("the entry '{name}' is missing or has an invalid key"),
    }
}

#[cfg(test)]
mod tests;
