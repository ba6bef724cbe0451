//! What an agent sends to the name server of the cluster network, which is a process of its own so
//! that names resolve while the agent is stopped.
//!
//! The server's standard input is a Unix socket. The agent writes a [`Start`], and then any number
//! of [`Changes`], each as one line of JSON. The server responds to each with one line: an empty
//! one once the message has taken effect, or an error message. Both ends are the same binary, so
//! the format needs no version.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use tepui_network::{Change, Segments};

/// The process argument that selects the name server.
pub const ARGUMENT: &str = "name-server";

/// The first message.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Start {
    /// Where to listen, for UDP and TCP. The previous server may still listen there.
    pub address: SocketAddr,
    /// The servers for all other names.
    pub resolvers: Vec<SocketAddr>,
    /// A file that the server replaces once it listens. The server exits when the file is deleted,
    /// or a successor replaces it.
    pub pid_file: PathBuf,
    /// The initial apps and containers.
    pub state: Changes,
}

/// Changes of the apps, and of this host's containers.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Changes {
    /// Whether `apps` replace all previous apps and instances.
    pub replaces_apps: bool,
    /// The changes of apps and their instances, in order.
    pub apps: Vec<Change>,
    /// The container with each address. `None` removes the container.
    pub containers: BTreeMap<Ipv4Addr, Option<Client>>,
}

/// What decides the answers for one container.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Client {
    /// The group in which it resolves names.
    pub group: String,
    /// Its segments.
    pub segments: Segments,
}
