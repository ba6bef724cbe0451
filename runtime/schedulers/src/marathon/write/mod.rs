//! Writes snapshots of the scheduler as Marathon's JSON.
//!
//! marathon-python fails on keys that it does not know. Check its models before you add a key
//! outside of `tepui`.

pub mod adaptive;
pub mod alerts;
pub mod app;
mod container;
pub mod deployment;
pub mod group;
pub mod hints;
mod object;
pub mod pod;
pub mod pod_status;
pub mod queue;
pub mod silent;
pub mod status;
pub mod task;
pub mod volume;

pub use object::{Number, Object, Timestamp, array, object};
