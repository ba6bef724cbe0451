//! The greeting that a node sends when it opens a connection.

use crate::ids::MasterId;
use alloc::string::String;
use core::fmt;
use serde::{Deserialize, Serialize};

/// The first message on a connection with tepui's own protocol, from the side that opened it.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hello {
    /// What kind of node the sender is.
    pub kind: Kind,
    /// For a master, the address at which others reach it; otherwise empty.
    pub address: String,
    /// For a master, the cluster that its log belongs to; zero before it has one.
    pub history: u64,
    /// For a scheduler with a token, what an HTTP client would send as `Authorization`; otherwise
    /// empty. It is sent only over TLS.
    #[serde(default)]
    pub credential: String,
}

/// Formats the hello without its credential.
impl fmt::Debug for Hello {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Hello")
            .field("kind", &self.kind)
            .field("address", &self.address)
            .field("history", &self.history)
            .finish_non_exhaustive()
    }
}

impl From<Kind> for Hello {
    fn from(kind: Kind) -> Hello {
        Hello {
            kind,
            address: String::new(),
            history: 0,
            credential: String::new(),
        }
    }
}

/// The kind of node that opened a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Kind {
    /// Another master.
    Master(MasterId),
    /// An agent that connects to a master.
    Agent,
    /// A scheduler that connects to a master.
    Scheduler,
    /// The connection was opened by an executor to its agent.
    Executor,
}
