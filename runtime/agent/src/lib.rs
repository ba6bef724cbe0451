//! The agent: the core's `AgentNode` and its executors on a real host.
//!
//! - [`cli`]: the flags of `tepui agent`, and its start.
//! - [`node`]: the ports that perform its effects, and the executor of command tasks.
//! - [`http`]: Mesos' APIs for executors and operators, its classic pages, and files.
//! - [`container`]: executors and tasks as processes, their sandboxes and their end. It uses the
//!   packages beside this directory: `isolation`, `images` and `docker`.

pub mod cli;
pub mod container;
pub mod http;
pub mod node;
