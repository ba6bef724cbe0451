//! Tests whole runs of the simulator, and the API for scheduler authors.

mod author;
mod determinism;
mod directories;
mod expectations;
mod explain;
mod progress;
