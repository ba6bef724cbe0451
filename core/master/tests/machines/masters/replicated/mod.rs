//! Replicated schedulers: their records in the registry, and instances that talk to real masters.
//! Random faults are left to the simulator.

mod bench;
mod fencing;
mod instances;
mod records;
