//! The scheduler that runs jobs on time, as a pure state machine.
#![no_std]
