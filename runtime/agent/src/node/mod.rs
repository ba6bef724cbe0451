//! The state machines of an agent, with the ports that their effects need.

pub mod agent;
pub mod executor;
pub mod history;
pub mod masters_file;
