//! Starts the binary and drives it from outside, through its flags, its ports and its files.
//!
//! `tepui measure` is built on this package, so it is part of the binary. What only tests and
//! reports use belongs in `tepui-testkit`, which offers these modules too.

pub mod client;
pub mod cluster;
pub mod framework;
pub mod ledger;
pub mod network;
pub mod ports;
