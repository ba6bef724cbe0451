//! Tests of the state machines through their public interface.

mod dialogue;
mod log_properties;
mod log_world;
mod masters;
