//! The command line of `tepui plan`. It is separate from the search package so that it can be
//! optimised for size, not speed.
//!
//! - [`cli`]: parses the flags, and runs each command.
//! - [`yaml`]: reads YAML files. [`generate`] creates lists of machines and tasks.
//! - [`report`]: prints and plots the results.

pub mod cli;
pub mod generate;
pub mod report;
pub mod yaml;
