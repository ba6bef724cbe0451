//! Runs the state machines of the agent and its built-in executors, and performs their effects
//! through ports (the adapters that do the real I/O).

pub mod agent;
pub mod executor;
pub mod history;
pub mod masters_file;
