//! Chronos' JSON for jobs, in the forms of its versions 2.4 and 3.0.

pub mod read;
pub mod write;

use alloc::string::String;
use tepui_jobs::JobName;

/// Why a job cannot be read. Reading stops at the first invalid field.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The job definition is not a JSON object, or has no valid name.
    #[error("{0}")]
    Unnamed(String),
    /// A field of the job is invalid.
    #[error("job '{job}': {why}")]
    Invalid {
        /// The name of the job that has the invalid field.
        job: JobName,
        /// The field's name, and what is wrong with it.
        why: String,
    },
}

/// Why a field cannot be read from the body of a request.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BodyError {
    /// The body is not an object, or the field's value is invalid.
    #[error("{0}")]
    Invalid(String),
    /// The body lacks the field.
    #[error("'{key}' is missing")]
    Missing {
        /// The name of the field.
        key: String,
    },
}
