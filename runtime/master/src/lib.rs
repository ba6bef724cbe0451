//! The master: the core's `MasterNode` on a real host.
//!
//! - [`cli`]: the flags of `tepui master`, and its startup.
//! - [`node`]: carries out the state machine's effects on the network and the disk.
//! - [`http`]: Tepui's own API, the web UI, Mesos' v1 APIs and its classic endpoints.
//! - [`security`]: the CA, tokens and keys of a secure cluster.
//! - [`peers`]: who may connect.
//! - [`counters`]: what the metrics count.
//! - `zookeeper`: publishes the leader in ZooKeeper.

mod acme_account;
mod backups;
mod certificates;
pub mod cli;
pub mod counters;
pub mod host_services;
pub mod http;
mod images;
mod listening;
pub mod node;
pub mod notify;
mod occupants;
pub mod old_nodes;
pub mod peers;
mod sealing;
mod secrets;
pub mod security;
#[cfg(feature = "zookeeper")]
pub mod zookeeper;
