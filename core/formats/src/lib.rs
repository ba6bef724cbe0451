//! Marathon's and Chronos' formats. The REST APIs and every tool read and write definitions with
//! this package, so they all agree on what a definition means.
//!
//! - [`apps`], [`app_or_group`], [`job`], [`write_app`], [`write_job`]: one call for tools.
//! - [`marathon`], [`chronos`]: the readers and writers, with the details that the APIs need.
//! - [`short`]: the short forms that apps and jobs share, and errors in their terms.
//! - [`options`]: Docker's options, which apps, pods and jobs share.
//! - [`job_like_app`]: a job in the surroundings of an app.
//! - [`Hints`]: what is accepted in a definition, but will not do what it says.
//! - [`TaskIdParts`]: the app, the instance and the container in a task's id.
//!
//! The readers check only what the types cannot express. The schedulers check the other rules.
//! `tepui-documents` turns the bytes of a JSON or YAML file into the values that are read here.
#![no_std]

extern crate alloc;

pub mod chronos;
mod files;
mod hints;
pub mod marathon;
mod mounts;
pub mod options;
mod plain;
mod repeats;
pub mod short;
mod surroundings;
mod task_id;

pub use files::{
    app_or_group, apps, definitions, is_job, job, job_with_size, write_app, write_job,
};
pub use hints::Hints;
pub use repeats::split_at_repeats;
pub use surroundings::job_like_app;
pub use task_id::TaskIdParts;

/// Ends the error for an invalid mode of a secret file.
const FILE_MODE_FORM: &str = "write the permissions in octal and in quotes, such as \"0440\"";

#[cfg(test)]
mod tests;
