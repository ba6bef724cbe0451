//! The queue of submitted work, as a pure state machine.
#![no_std]
