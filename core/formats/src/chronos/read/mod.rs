//! Reads jobs from JSON.

mod container;
mod fields;
mod hints;
mod job;
mod options;
mod secrets;

pub use hints::add_hints;
pub use job::{Defaults, post};
pub(crate) use secrets::problem as secrets_problem;

use super::{BodyError, Error};
use crate::Hints;
use alloc::sync::Arc;
use fields::Fields;
use serde_json::Value;
use tepui_core::time::Wall;
use tepui_jobs::{Job, Post};

/// Reads a job, with the defaults of `tepui cron`. A job without a trigger runs once, at `now`.
///
/// # Errors
/// The first invalid field.
pub fn definition(json: &Value, now: Wall) -> Result<(Job, Hints), Error> {
    of_any_cluster(json, Defaults::default(), now)
}

/// As [`definition`], with these default resources. A job that is valid only where the keys of
/// 0.4.0 are ignored was written for such a cluster, and is read as it is there.
pub(crate) fn of_any_cluster(
    json: &Value,
    mut defaults: Defaults,
    now: Wall,
) -> Result<(Job, Hints), Error> {
    let is_valid =
        |read: &Result<Post, Error>| read.as_ref().is_ok_and(|post| post.job.validate().is_ok());
    let mut read = post(json, &defaults, now);
    if !is_valid(&read) {
        let release = tepui_workload::Defaults::V0_3;
        let older = Defaults {
            release,
            ..defaults
        };
        let other = post(json, &older, now);
        if is_valid(&other) {
            (read, defaults) = (other, older);
        }
    }
    let job = Arc::unwrap_or_clone(read?.job);
    let mut hints = Hints::default();
    add_hints(json, &job, &defaults, &mut hints);
    Ok((job, hints))
}

/// The whole number `key` in the body of a request.
///
/// # Errors
/// If the number is missing or out of range.
pub fn whole_number<T: TryFrom<i64>>(body: &Value, key: &str) -> Result<T, BodyError> {
    let fields = Fields::of(body, "the body").map_err(BodyError::Invalid)?;
    let number = fields.whole(key).map_err(BodyError::Invalid)?;
    number.ok_or_else(|| BodyError::Missing { key: key.into() })
}
