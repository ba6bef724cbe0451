//! Errors in the input of a planner.

use std::io;
use std::path::Path;
use tepui_packing::{InvalidValue, ReadError};
use thiserror::Error;

/// The reason why the planner cannot answer.
#[derive(Debug, Error)]
pub enum PlanError {
    /// A file cannot be read or written.
    #[error("{path}: {source}")]
    File {
        /// The path of the file.
        path: String,
        /// The error of the operating system.
        source: io::Error,
    },
    /// A line of a file is invalid.
    #[error("{path}, line {line}: {problem}")]
    Line {
        /// The path of the file.
        path: String,
        /// The number of the line, counted from 1, including the header.
        line: usize,
        /// What is invalid, and what is expected.
        problem: String,
    },
    /// An input is invalid, or two inputs do not match.
    #[error("{0}")]
    Mismatch(String),
    /// The requested placement policy does not exist.
    #[error(transparent)]
    Policy(#[from] tepui_core::placement::UnknownPolicy),
    /// A master's responses do not describe a cluster.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// A value is invalid, and the error cannot be attributed to a line of a file.
    #[error(transparent)]
    Value(#[from] InvalidValue),
}

impl PlanError {
    /// An I/O error with the path of the file that caused it.
    #[must_use]
    pub fn file(path: &Path, source: io::Error) -> PlanError {
        PlanError::File {
            path: path.display().to_string(),
            source,
        }
    }
}
