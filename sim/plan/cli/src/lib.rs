//! `tepui plan`, without its arithmetic. This package is apart from the planner so that it is
//! optimised for size, not speed.
//!
//! - [`cli`]: parses the flags, and runs each command.
//! - [`yaml`]: reads YAML files. [`generate`] makes lists of machines and tasks.
//! - [`report`]: prints and plots the answers.

pub mod cli;
pub mod generate;
pub mod report;
pub mod yaml;
