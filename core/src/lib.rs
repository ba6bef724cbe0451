//! Tepui's whole control plane, as one pure, sans-IO state machine.
//!
//! To write a scheduler, start at `tepui_sim::author`, which re-exports the items of this crate
//! that a scheduler needs. Those items are stable across releases; all others may change.
//!
//! # Map
//!
//! - `master`: [`master`] and its components: the replicated log ([`log`]), the state that all
//!   masters agree on ([`registry`]), and the resource allocator ([`allocator`]).
//! - `agent`: [`agent`], and the [`executor`]s that run its tasks.
//! - `scheduler`: [`scheduler`], the driver for frameworks, and [`frameworks`] built on it.
//! - `access`: hosts, principals and their permissions in a secure cluster, [`access`].
//! - `detector`: how agents and schedulers find the leading master, [`detector`].
//! - `placement`: on which agents a task fits, and which of them is best, [`placement`].
//! - `data`: agents, frameworks, tasks and offers ([`model`]), [`resources`], the messages
//!   between nodes ([`message`]), and the record of a stored change of several steps
//!   ([`procedure`]).
//! - `base`: the basis of every state machine: [`machine`], [`outbox`], [`time`], [`timers`],
//!   [`rng`], [`ids`], [`invariant`], [`durable`], [`journal`], [`wire`].
//!
//! All modules are used by their short names, such as `tepui_core::log`.
#![no_std]

extern crate alloc;
#[cfg(test)]
extern crate std;

pub mod access;
pub mod agent;
mod base;
mod data;
pub mod detector;
pub mod master;
pub mod placement;
pub mod scheduler;

pub use agent::executor;
pub(crate) use base::context;
pub use base::{durable, ids, invariant, journal, machine, outbox, rng, time, timers, wire, words};
pub use data::{message, model, procedure, resources};
pub use master::{allocator, log, registry};
pub use scheduler::frameworks;
