//! The registry: the facts about the cluster on which masters must agree permanently, kept as
//! operations in the replicated log.
//!
//! It records the leader, which agents are admitted, unreachable, gone or removed, which frameworks
//! have ended, what operators have set (quotas, weights, maintenance, drained and deactivated
//! agents), and the leaders and entries of replicated schedulers. It does not contain tasks or
//! offers, since agents report their tasks to a new leader themselves.
//!
//! - [`Registry`] is the state. Every replica has one and applies the same batches to it.
//! - [`Operation`] is one change, [`Batch`] several under one compare-and-swap.
//! - [`Registrar`] exists only while a master leads. It has one batch in flight. Its first failure
//!   ends both the registrar and the leadership.
//! - A [`snapshot`] replaces the log's beginning.
//!
//! To extend the registry, add a variant at the end of [`Operation`] and a field to [`Registry`].
//! The version in every envelope of [`tepui_core::wire`] distinguishes old records from new ones.

mod allowed;
mod apply;
mod batch;
mod config;
mod frameworks;
mod invariants;
mod operation;
mod operator;
mod registrar;
#[expect(
    clippy::module_inception,
    reason = "the module is named after its main type"
)]
mod registry;
mod schedulers;
pub mod snapshot;
mod tombstones;

pub use batch::{Batch, Outcome, Void};
pub use config::Config;
pub use frameworks::{ABSENT_FRAMEWORKS_MAX, FrameworkRecords, REMOVED_FRAMEWORKS_MAX};
pub use invariants::INVARIANTS;
pub use operation::{Operation, Reject};
pub(crate) use operator::note as note_for_operators;
pub use registrar::{Effect, Ending, REGISTRAR_INVARIANTS, Refused, Registrar};
pub use registry::{Admission, AgentStanding, Leader, REMOVED_AGENTS_MAX, Registry, Unreachable};
pub(super) use schedulers::decode as decode_transaction;
pub use schedulers::{
    SCHEDULERS_MAX, SchedulerChange, SchedulerRecord, SchedulerRecords, SchedulerReject, Term,
};
pub use tepui_core::model::OperatorState;
pub use tombstones::Tombstones;

#[cfg(test)]
mod tests;
