//! Decides when an operator gets a message about a problem, and what it says.
//!
//! The masters store the [`Notifier`]. The leader checks the cluster every few seconds, and passes
//! the result to its [`Watch`]. It stores each [`Message`] before it sends it, and records each
//! delivery afterwards. So a new leader repeats at most the message that was being sent.
#![no_std]

extern crate alloc;
#[cfg(test)]
extern crate std;

pub mod api;
mod message;
mod notifier;
mod watch;

pub use message::{Change, Message, Problem};
pub use notifier::{Error, Format, Notifier, Ping, Receiver, Silence};
pub use watch::{CRITICAL_DELAY, Findings, Watch};

#[cfg(test)]
mod tests;
