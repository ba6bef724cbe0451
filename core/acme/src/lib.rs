//! Decides how the certificates of published domains are ordered and renewed by ACME (RFC 8555), as
//! a pure state machine.
//!
//! The app scheduler stores which certificates are due, with their backoffs and errors. The
//! [`Client`] runs beside it and stores nothing itself. It splits its work into [`Job`]s, each of
//! which makes one [`Call`] at a time: to the scheduler, the masters' secrets, a domain or the CA.
//! The driver executes the calls, and keeps all keys. Load balancers answer the HTTP-01 challenges
//! without state, from the thumbprint of the account's key.
//!
//! | module | contents |
//! |---|---|
//! | `interface`, `error` | inputs and outputs; the classes of errors, and their messages |
//! | `client` | passes results and timeouts to the jobs |
//! | `queue` | which due domain gets an attempt, and when |
//! | `attempt` | one attempt, from the self-check to the stored certificate |
//! | `self_check` | whether a domain leads to this cluster's load balancers |
//! | `order` | the protocol of one order |
//! | `renewal` | when the CA wants a certificate renewed (ARI, RFC 9773) |
//! | `account` | creating and reusing the account |
#![no_std]

extern crate alloc;

mod account;
mod attempt;
mod client;
mod error;
mod interface;
mod order;
mod queue;
mod renewal;
mod self_check;

pub use account::{DEFAULT_DIRECTORY, Enrollment};
pub use client::Client;
pub use error::{Error, Refusal};
pub use interface::*;
pub use self_check::{AddressProblem, HTTP_PORT};

#[cfg(test)]
mod tests;
