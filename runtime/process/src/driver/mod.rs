//! Drives one state machine: passes it inputs and the time, and performs its effects.

mod alarm;
pub mod clock;
pub mod node_loop;

pub use alarm::Alarm;
pub use clock::Clock;
pub use node_loop::{Driven, Ended, Event, Handle, NodeLoop, Ports};
