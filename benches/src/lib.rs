//! Scenarios for the Criterion benchmarks, and measurements of other systems to compare with.

pub mod allocation;
pub mod sim_speed;
