//! The agent: runs the core's `AgentNode` and its executors on a real host.
//!
//! - [`cli`]: the flags and startup of `tepui agent`.
//! - [`node`]: the ports that perform the node's effects, and the built-in executors.
//! - [`http`]: Mesos' executor and operator APIs, its legacy endpoints, and sandbox files.
//! - [`container`]: the processes and sandboxes of executors and tasks. It builds on the packages
//!   `isolation`, `images` and `docker`.
//! - [`host_services`]: the cluster network and the load balancer of this host. It builds on the
//!   package `network`.

pub mod cli;
pub mod container;
pub mod host_services;
pub mod http;
pub mod node;
