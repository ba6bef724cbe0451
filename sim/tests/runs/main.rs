//! Whole runs of the simulator.

mod determinism;
mod expectations;
mod progress;
mod scenarios;
