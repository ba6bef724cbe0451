//! Reads jobs from JSON.

mod container;
mod fields;
mod hints;
mod job;
mod options;
mod secrets;

pub(crate) use fields::Loose;
pub use hints::{add_hints, dropped_needs};
pub use job::{Defaults, post};

use super::{BodyError, Error};
use crate::Hints;
use alloc::sync::Arc;
use fields::Fields;
use serde_json::Value;
use tepui_core::time::Wall;
use tepui_jobs::Job;

/// Reads a job, with the defaults of `tepui cron`. A job without a trigger runs once, at `now`.
///
/// # Errors
/// The first invalid field.
pub fn definition(json: &Value, now: Wall) -> Result<(Job, Hints), Error> {
    let job = Arc::unwrap_or_clone(post(json, &Defaults::default(), now)?.job);
    let mut hints = Hints::default();
    add_hints(json, &job, &mut hints);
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
