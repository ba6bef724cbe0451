//! The basis of every state machine: its contract, time and randomness as inputs, and how its state
//! becomes bytes.

pub mod context;
pub mod durable;
pub mod ids;
pub mod invariant;
pub mod journal;
pub mod machine;
pub mod outbox;
pub mod rng;
pub mod time;
pub mod timers;
pub mod wire;
pub mod words;
