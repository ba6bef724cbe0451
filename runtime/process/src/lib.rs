//! What masters, agents, schedulers and commands share: it drives the core's state machines on real
//! clocks, disks and sockets.
//!
//! - [`driver`]: the node loop, the only place that calls `Machine::handle`.
//! - [`disk`]: the journal and files replaced as a whole.
//! - [`net`]: one port for native connections and HTTP; links between masters.
//! - [`node`]: how each state machine is driven, and the ports of a framework.
//! - [`http`]: parts of the endpoints of masters and agents, and requests to them.
//! - [`access`]: who sends a request, and what that caller may do.
//! - [`cli`]: common flags, logging, signals and exit codes.
//! - `zookeeper`: the leader's node in ZooKeeper, where clients of Mesos look for it.
//! - [`verbosity`]: how much is logged.
//! - [`text_file`] and [`json_file`]: files in the encodings that editors write.
//! - [`histogram`]: durations for Prometheus.
//! - [`mod@format`]: the version of the wire format that the process uses.

pub mod access;
pub mod cli;
pub mod disk;
pub mod driver;
pub mod format;
pub mod histogram;
pub mod http;
pub mod net;
pub mod node;
pub mod text_file;
pub mod verbosity;
#[cfg(feature = "zookeeper")]
pub mod zookeeper;

pub use tepui_documents::json as json_file;
