//! Tests of the state machines through their public interface.

mod dialogue;
mod guarantees;
mod log_properties;
mod log_world;
mod masters;
