//! A model of an operator who runs every operator command in long random sequences, to find bugs in
//! the interaction of features.
//!
//! [`model`] draws the commands (orders) and checks what happens to data. It has only plain types,
//! and does not depend on the simulator. [`crate::site`] executes the orders in the simulator, and
//! `runtime/tests/processes/data/soak` executes them on real processes.

pub mod model;
mod wait;

pub use wait::Wait;
