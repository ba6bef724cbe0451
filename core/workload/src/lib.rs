//! What services and jobs share: containers, constraints, and placing tasks on offers.
#![no_std]
