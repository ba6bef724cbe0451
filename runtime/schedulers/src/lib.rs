//! The schedulers of services and jobs as processes. Their decisions are in `tepui-apps` and
//! `tepui-jobs`.
//!
//! - [`cli`]: the flags of `tepui service` and `tepui cron`, and their start.
//! - `acme`: orders the certificates of published domains.
//! - [`node`]: the loop of one instance.
//! - [`instance`]: that instance, as its HTTP API sees it.
//! - [`marathon`], [`chronos`]: the two REST APIs. `tepui-formats` reads and writes their
//!   definitions.

mod acme;
pub mod chronos;
pub mod cli;
mod hints;
pub mod instance;
pub mod marathon;
pub mod node;
mod revocations;
mod rights;
mod secrets;
mod settings;
