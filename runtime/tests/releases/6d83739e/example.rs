//! The example scheduler of this release, compiled against today's packages.
#![cfg(test)]
#![allow(warnings, clippy::all)]

extern crate self as own_scheduler;

#[rustfmt::skip]
#[path = "own-scheduler/src/lib.rs"]
mod library;
#[rustfmt::skip]
#[path = "own-scheduler/src/main.rs"]
mod program;
#[rustfmt::skip]
#[path = "own-scheduler/tests/failures.rs"]
mod failures;

pub use library::*;
