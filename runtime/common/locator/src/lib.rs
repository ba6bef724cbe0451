//! Finds the masters that `--master` names.
//!
//! - [`find`]: a list of addresses, a file, or ZooKeeper.
//! - [`address`]: parses the form `host:port`.
//! - `zookeeper`: the leader's node in ZooKeeper, where clients of Mesos look for it.

pub mod address;
pub mod find;
#[cfg(feature = "zookeeper")]
pub mod zookeeper;
