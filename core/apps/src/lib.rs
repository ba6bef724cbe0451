//! The scheduler that keeps services running, as a pure state machine with Marathon's semantics.
//!
//! # Map
//!
//! - `definition`: apps, groups and versions, and their validation.
//! - `api`: [`Request`]s, [`Answer`]s, [`Output`]s, and read-only views. A user's [`Intent`]
//!   becomes a [`Plan`], which [`Request::Apply`] carries out in one step.
//! - `catalog`: the desired state and its history. Changes are applied atomically.
//! - `service`: the tasks of one app. After every change it *converges*: it compares the tasks with
//!   the app's definition, and decides what to launch and kill. It stores no progress, so a new
//!   leader continues a rolling update from the stored tasks alone.
//! - `deployments`, `volumes`, `procedures`, `routing`: four machines, each with its own state and
//!   keys. The file `interface.rs` of each lists its inputs, its outputs, and what it reads.
//!   - `deployments`: the steps that lead to a new desired state, and the locks on their apps.
//!   - `volumes`: when a volume is deleted or backed up, and when an app must wait for its data.
//!   - `procedures`: the steps that move or restore a volume.
//!   - `routing`: addresses and names on the cluster network; domains and their certificates.
//! - `releases`: the numbered versions of projects. `scheduler/releases` makes and follows them.
//! - `images`: a fifth machine, for the images that the cluster keeps and the hosts that have them.
//! - `scheduler`: [`Services`], which hosts the catalog, the apps and the machines. It passes
//!   requests, events and timeouts to them, and commits their writes as one batch.
//! - `agent_jobs`: [`AgentJobs`], the calls to agents for backups and procedures.
//! - [`export`]: the stored entries without secrets, for prediction tools.
//! - [`placement`]: what the tasks of an app need and where they may run, for the same tools.
//!
//! A pod is an [`App`] with a [`Pod`], and each of its instances is one [`Task`]. Its containers
//! are separate Mesos tasks only in launches, statuses and kills.
//!
//! A named volume ([`GroupVolume`]) is stored as an [`App`] that never has a task. It belongs to a
//! group, and tasks mount it by reference. `scheduler/named` hosts it. The records of data have an
//! [`Owner`], which says whether they are an app's or a named volume's.
//!
//! # Where it differs from Marathon
//!
//! - Labels, dependencies, readiness checks, the upgrade strategy and the settings for backoff and
//!   kills change without a restart.
//! - Tasks with the desired definition are kept, whichever version launched them. So a rollback
//!   never kills tasks of the version that it restores.
//! - A task is shown as `TASK_KILLING` for [`Config::drain`] before it receives a signal.
//! - A task is killed at its `maxConsecutiveFailures`-th failed check, not at the next one.
//! - Health is stored, so load balancers keep their backends during a failover.
//! - A forced change does not approve a rolling update that is paused or waits for its promotion.
//! - Tasks that fail together count as one failure for the backoff.
#![no_std]

extern crate alloc;
#[cfg(test)]
extern crate std;

mod agent_jobs;
mod api;
pub mod balancer_labels;
mod catalog;
mod config;
mod definition;
mod deployments;
pub mod export;
mod images;
mod keys;
pub mod placement;
mod procedures;
mod released_jobs;
mod releases;
mod routing;
mod scheduler;
mod service;
mod volumes;

pub use agent_jobs::{
    AgentCall, AgentError, AgentErrorKind, AgentJobs, AgentRequest, AgentResponse, Export,
    JobEffect, PlaceWork,
};
pub use api::*;
pub use config::{Config, Reclaim, VolumeLimits};
pub use definition::*;
pub use released_jobs::{HandoverState, InvalidJobs, JobDifference, ReleasedJobs};
pub use routing::{InvalidPortList, NETWORK_POLLING, PortList};
pub use scheduler::Services;
pub use service::SCRATCH_MARK;

use tepui_core::wire::DecodeError;

/// The writes, calls and outputs of one step.
type Writes = tepui_core::scheduler::replicated::Step<Output>;

/// The error for a stored entry that has an invalid key, or that is referenced but missing.
fn corrupt(name: &str) -> DecodeError {
    DecodeError::Malformed {
        expected: "state of the service scheduler",
        why: alloc::format!("the entry '{name}' is missing or has an invalid key"),
    }
}

/// Shortens text from another process and removes control characters, so that it can be stored and
/// shown.
fn plain_text(text: &str) -> alloc::string::String {
    plain_text_within(text, 600)
}

/// Like [`plain_text`], with another limit.
fn plain_text_within(text: &str, chars_max: usize) -> alloc::string::String {
    let plain = |c: char| if c.is_control() { ' ' } else { c };
    text.trim().chars().take(chars_max).map(plain).collect()
}

#[cfg(test)]
mod tests;
