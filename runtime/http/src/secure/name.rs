//! Types that identify the peer at the other end of a connection, such as the name in its
//! certificate.

use super::Pin;
use percent_encoding::percent_decode_str;
use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;
use tokio::sync::OnceCell;

/// The name in a certificate of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Name {
    /// A host that runs a master, and perhaps an agent and schedulers.
    Master {
        /// The host's id in the registry.
        host: u64,
        /// The master's number.
        id: u32,
    },
    /// A host that runs only an agent.
    Agent {
        /// The host's id in the registry.
        host: u64,
    },
    /// An instance of a replicated scheduler that was started with a token.
    Instance {
        /// The token's id. The certificate is useless once that token is deleted.
        token: u64,
        /// The scheduler's name.
        scheduler: String,
    },
}

impl Name {
    /// The name as a URI, the form used in certificates. For example `tepui://master/7/1`.
    #[must_use]
    pub fn uri(&self) -> String {
        match self {
            Name::Master { host, id } => format!("tepui://master/{host}/{id}"),
            Name::Agent { host } => format!("tepui://agent/{host}"),
            Name::Instance { token, scheduler } => {
                format!("tepui://instance/{token}/{}", crate::encoded(scheduler))
            }
        }
    }

    /// Parses a URI in exactly the form that [`Name::uri`] writes. Returns `None` for any other
    /// text.
    #[must_use]
    pub fn from_uri(uri: &str) -> Option<Name> {
        let mut parts = uri.strip_prefix("tepui://")?.split('/');
        let kind = parts.next()?;
        let number = parts.next()?.parse().ok()?;
        let name = match (kind, parts.next()) {
            ("master", Some(id)) => Name::Master {
                host: number,
                id: id.parse().ok()?,
            },
            ("agent", None) => Name::Agent { host: number },
            ("instance", Some(scheduler)) => Name::Instance {
                token: number,
                scheduler: percent_decode_str(scheduler).decode_utf8().ok()?.into(),
            },
            _ => return None,
        };
        (name.uri() == uri).then_some(name)
    }
}

/// The kind of server that a client expects. A master's host may also run an agent and schedulers,
/// so a master's certificate matches every variant, except an [`Expect::Host`] that names another
/// host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Expect {
    /// The client expects the server to be a master.
    Master,
    /// The agent of any host.
    Agent,
    /// The server must be the master or the agent of the host with this id.
    Host(u64),
    /// An instance of any scheduler.
    Scheduler,
    /// A server that is an instance of the replicated scheduler with this name.
    Instance(String),
}

impl Expect {
    /// Whether a server with this name is of the expected kind.
    #[must_use]
    pub fn admits(&self, name: &Name) -> bool {
        match (self, name) {
            (Expect::Host(id), Name::Master { host, .. } | Name::Agent { host }) => id == host,
            (Expect::Instance(own), Name::Instance { scheduler, .. }) => own == scheduler,
            (_, Name::Master { .. })
            | (Expect::Agent, Name::Agent { .. })
            | (Expect::Scheduler, Name::Instance { .. }) => true,
            (_, Name::Agent { .. } | Name::Instance { .. }) => false,
        }
    }
}

impl fmt::Display for Expect {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Expect::Master => f.write_str("a master"),
            Expect::Agent => f.write_str("an agent"),
            Expect::Host(host) => write!(f, "host {host}"),
            Expect::Scheduler => f.write_str("a scheduler"),
            Expect::Instance(scheduler) => write!(f, "an instance of {scheduler}"),
        }
    }
}

/// Why a certificate could not be verified. The message gives the cause and the fix.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Unverified(pub String);

/// A client that has proved that it has the key of its certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Peer {
    /// SHA-256 of the public key, as the certificate encodes it (`SubjectPublicKeyInfo`).
    pub key: [u8; 32],
    /// The client's name, if its certificate was signed by a trusted CA and was valid at the time
    /// of the handshake.
    pub name: Result<Name, Unverified>,
    /// The CAs in the chain that verified the name.
    pub(super) signers: Vec<Pin>,
}

impl Peer {
    /// Whether this process no longer trusts the CA that verified the peer. An attacker who stole
    /// that CA's key must not stay authenticated by keeping a connection open.
    #[must_use]
    pub fn is_retired(&self) -> bool {
        let is_distrusted = |own: &super::Context| !self.signers.iter().any(|pin| own.trusts(*pin));
        self.name.is_ok() && super::context().as_deref().is_some_and(is_distrusted)
    }
}

/// The addresses and the TLS state of an accepted connection. Every HTTP request carries this as an
/// extension.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Arrival {
    /// The client's address.
    pub from: SocketAddr,
    /// The address that the client connected to.
    pub to: SocketAddr,
    /// Whether the connection is encrypted.
    pub is_tls: bool,
    /// The client, as its certificate identifies it. `None` if the client has sent no certificate.
    pub peer: Option<Peer>,
    /// What the server has found out about the client. All requests of the connection share it.
    pub findings: Arc<Findings>,
}

/// Facts about a client that are too expensive to find out for each request.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Findings {
    /// Whether the client may use an insecure cluster. The error is the message for the client.
    pub admission: OnceCell<Result<(), String>>,
    /// The ID of the client's container, if the client is an executor.
    pub container_id: OnceCell<String>,
}
