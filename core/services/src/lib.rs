//! The scheduler that keeps services running, as a pure state machine.
#![no_std]
