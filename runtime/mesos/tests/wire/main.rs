//! Tests of the messages that Mesos' clients and Tepui exchange, without running processes.

mod captures;
mod damage;
mod known;
mod random;
mod round_trips;

#[path = "../../../tests/support/golden.rs"]
#[allow(dead_code)]
mod golden;
