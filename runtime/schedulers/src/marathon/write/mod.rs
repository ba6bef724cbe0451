//! Writes snapshots of the scheduler as Marathon's JSON.
//!
//! marathon-python fails on keys that it does not know. Check its models before you add a key
//! outside of `tepui`.

pub mod adaptive;
pub mod alerts;
pub mod backup;
pub mod data;
pub mod deployment;
pub mod group;
pub mod hints;
pub mod operation;
pub mod pod_status;
pub mod queue;
pub mod routing;
pub mod silent;
pub mod status;
pub mod task;
pub mod volume;

pub use tepui_formats::marathon::write::{Number, Object, Timestamp, app, array, object, pod};

use std::time::{SystemTime, UNIX_EPOCH};
use tepui_core::time::Wall;

/// The current time according to this host's clock.
pub fn now() -> Timestamp {
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    Timestamp(Wall(since.unwrap_or_default().as_millis() as i64))
}
