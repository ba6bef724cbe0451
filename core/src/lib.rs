//! Tepui's whole control plane, as one pure, sans-IO state machine.
//!
//! To write a scheduler, start at `tepui_sim::author`, which re-exports the items of this crate
//! that a scheduler needs. Those items are stable across releases; all others may change.
//!
//! # Map
//!
//! - `allocator`: which framework is offered which resources, [`allocator`]. The rest of the master
//!   is the package `tepui-core-master`.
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
//! All modules are used by their short names, such as `tepui_core::wire`.
#![no_std]

extern crate alloc;
#[cfg(test)]
extern crate std;

pub mod access;
pub mod agent;
pub mod allocator;
mod base;
mod data;
pub mod detector;
mod driven;
pub mod placement;
pub mod scheduler;

pub use agent::executor;
pub use base::{
    context, durable, ids, invariant, journal, machine, outbox, rng, time, timers, wire, words,
};
pub use data::{ballot, message, model, procedure, resources, settings};
pub use scheduler::frameworks;
