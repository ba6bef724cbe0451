//! Whole runs of the simulator, and the API for authors of schedulers.

mod author;
mod determinism;
mod directories;
mod expectations;
mod explain;
mod progress;
mod scenarios;
