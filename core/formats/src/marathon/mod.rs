//! Marathon's JSON for apps, pods and groups.
//!
//! The reader accepts the forms of Marathon 0.13 to 1.9, and everything that the writer produces.

mod error;
mod plain;
pub mod read;
pub mod write;

pub(crate) use plain::Plain;

pub use error::{Error, Mismatch, PROBLEMS_MAX, WrongType};
