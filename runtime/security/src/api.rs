//! The masters' routes under `/security/`, and their JSON. Followers redirect to the leader.
//!
//! Times are seconds since 1970, and IDs are 16 hexadecimal digits. Types that contain a token or a
//! key do not implement `Debug`. A route without a response type returns `{}`.
#![allow(missing_docs)]

use serde::{Deserialize, Serialize};
use tepui_core::access::{Mode, Rights, Sealed};

/// GET returns a [`Status`].
pub const STATUS: &str = "/security/status";
/// Starts to secure the cluster. POST a [`NewAuthority`]; returns an [`Issued`] token of the
/// principal [`OPERATOR`].
pub const ENABLE: &str = "/security/enable";
/// Finishes securing the cluster. POST a [`Force`].
pub const ENFORCE: &str = "/security/enforce";
/// A POST request to this path takes [`Networks`], and replaces the list of networks whose clients
/// may connect without TLS.
pub const PLAIN_NETWORKS: &str = "/security/plain_networks";
/// The path at which a host joins the cluster. POST a [`Join`]; returns [`Joined`].
pub const JOIN: &str = "/security/join";
/// POST a [`Renew`] with the host's certificate, which may have expired; returns a
/// [`HostIdentity`].
pub const RENEW: &str = "/security/renew";
/// Issues a TLS certificate to a scheduler instance. POST an [`Instance`] with a token; returns a
/// [`HostIdentity`].
pub const CERTIFICATE: &str = "/security/certificate";
/// Agents and schedulers POST their caller's credential here to authenticate it.
pub const WHOIS: &str = "/security/whois";
/// POST a [`Ticket`] with a token; returns the [`Issued`] ticket.
pub const TICKET: &str = "/security/ticket";
/// GET returns a [`Whoami`].
pub const WHOAMI: &str = "/security/whoami";
/// GET returns a list of [`ListedToken`]. POST a [`NewToken`] to get an [`Issued`] token.
pub const TOKENS: &str = "/security/tokens";
/// POST the [`Id`] of the token to delete.
pub const DELETE_TOKEN: &str = "/security/tokens/delete";
/// POST a [`Login`]; returns the [`Issued`] code of a one-time login link for the web UI.
pub const LOGIN: &str = "/security/login";
/// GET: a list of [`ListedPrincipal`]. POST a list of [`SetPrincipal`].
pub const PRINCIPALS: &str = "/security/principals";
/// Deletes a principal. POST an [`Id`] that contains the principal's name.
pub const DELETE_PRINCIPAL: &str = "/security/principals/delete";
/// GET: a list of [`ListedHost`].
pub const HOSTS: &str = "/security/hosts";
/// Changes the calling host's names or role. POST an [`UpdateHost`] with the host's certificate;
/// returns [`Joined`].
pub const UPDATE_HOST: &str = "/security/hosts/update";
/// Revokes a host. POST an [`Id`] that contains the host's id, or a name that only this host has.
pub const REVOKE: &str = "/security/hosts/revoke";
/// GET returns the trusted CAs in PEM, not JSON.
pub const AUTHORITY: &str = "/security/authority";
/// Rotates the CA. POST a [`NewAuthority`]; [`Status`] shows the progress. The previous CA is
/// retired when all hosts have renewed their certificates.
pub const ROTATE: &str = "/security/authority/rotate";
/// POST a [`Force`] to retire the previous CAs now.
pub const RETIRE: &str = "/security/authority/retire";
/// The path to which a master POSTs [`Keys`] for another master. Requests to it are not redirected
/// to the leader.
pub const KEYS: &str = "/security/keys";
/// A master that lacks a cluster key POSTs here, to make the receiver send its keys to the other
/// masters.
pub const PUSH_KEYS: &str = "/security/keys/push";
/// The path to which a master sends a POST request to make a node renew its identity. Every node
/// provides this path.
pub const NUDGE: &str = "/security/nudge";

/// The first principal of a secure cluster. It has all permissions.
pub const OPERATOR: &str = "operator";

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Status {
    pub mode: Mode,
    /// The pin of the current CA.
    pub pin: Option<String>,
    /// The number of the current CA; 0 if the cluster has none.
    pub authority: u64,
    /// When the current CA, or a certificate above it, expires.
    pub authority_expires: Option<u64>,
    /// Whether a previous CA is still trusted.
    pub is_rotating: bool,
    /// How many hosts have joined and are not revoked.
    pub hosts: usize,
    /// The hosts whose certificates were signed by a previous CA.
    pub behind: Vec<String>,
    /// While the cluster is being secured, the nodes that have no identity.
    pub without_identity: Vec<String>,
    pub plain_networks: Vec<String>,
}

/// A CA that the operator supplies, in PEM.
#[derive(Clone, Serialize, Deserialize)]
pub struct OwnAuthority {
    pub certificate: String,
    pub key: String,
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub struct NewAuthority {
    /// A CA that the operator supplies. If this is `None`, the leader generates a CA.
    pub own: Option<OwnAuthority>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Force {
    /// Whether to proceed even though some nodes will be rejected afterwards.
    #[serde(default)]
    pub force: bool,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Networks {
    /// The networks, each written as `ADDRESS` or `ADDRESS/BITS`.
    pub networks: Vec<String>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Id {
    pub id: String,
}

#[derive(Clone, Serialize, Deserialize)]
pub struct Join {
    /// The join token. Only the masters of a cluster that is being secured may omit it.
    pub token: Option<String>,
    /// The public key in hexadecimal. The client's certificate must have this key.
    pub public_key: String,
    /// IP addresses and DNS names for the certificate.
    pub names: Vec<String>,
    /// A master's `HOST:PORT`.
    pub address: String,
}

#[derive(Clone, Serialize, Deserialize)]
pub struct UpdateHost {
    /// The host's public key in hexadecimal. The client's certificate must have this key.
    pub public_key: String,
    /// A join token. It is required to become a master, and for an agent's names that do not
    /// resolve to the caller's address.
    pub token: Option<String>,
    /// The host's address, which replaces its previous one.
    pub ip: std::net::IpAddr,
    /// The host's new name in all lists.
    pub name: Option<String>,
    /// IP addresses and DNS names to add to the certificate.
    #[serde(default)]
    pub names: Vec<String>,
    /// The `HOST:PORT` of the master that the host asks to run.
    pub master: Option<String>,
}

#[derive(Clone, Serialize, Deserialize)]
pub struct Joined {
    pub identity: HostIdentity,
    /// The cluster keys, which only a joining master receives.
    pub keys: Keys,
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Keys {
    /// The cluster keys, in hexadecimal.
    pub keys: Vec<String>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Renew {
    pub public_key: String,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Instance {
    pub scheduler: String,
    pub public_key: String,
    pub names: Vec<String>,
}

/// The certificates and related data that a host or a scheduler instance needs for TLS, apart from
/// its private key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HostIdentity {
    /// The certificate chain in PEM, starting with the host's own certificate.
    pub chain: String,
    /// The trusted CAs in PEM, oldest first.
    pub authorities: String,
    /// The certificates above those CAs in PEM, for other programs. Nodes do not trust them.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub parents: String,
    pub mode: Mode,
    /// The numbers and addresses of the masters. A joining master is already listed, although it is
    /// not a member yet.
    pub masters: Vec<(u32, String)>,
    /// What a master needs to renew its own certificate. `None` for other hosts.
    pub signer: Option<Signer>,
}

/// Lets a master renew its own certificate when no leader can be elected because all masters'
/// certificates have expired.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Signer {
    /// The sealed key of the newest CA.
    pub key: Sealed,
    pub names: Vec<String>,
    pub lifetime_seconds: u64,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Ticket {
    /// The only server that will accept the ticket, in the format of `Name::uri`.
    pub server: String,
}

/// A new token, ticket or login code. It cannot be retrieved again.
#[derive(Clone, Serialize, Deserialize)]
pub struct Issued {
    /// The token's ID. Empty for a ticket.
    pub id: String,
    pub token: String,
    pub expires: Option<u64>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Whoami {
    pub name: String,
    /// The id of the caller's token.
    pub token: Option<String>,
    pub rights: Rights,
}

/// What a token is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Purpose {
    /// The token lets a host join the cluster as an agent.
    Agent,
    /// The token lets a host join the cluster as a master.
    Master,
    /// Authenticates a principal.
    Principal,
    /// Logs in to the web UI.
    Login,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct NewToken {
    pub purpose: Purpose,
    pub principal: Option<String>,
    /// By default a join token is valid for a day, and a principal's token never expires.
    pub ttl_seconds: Option<u64>,
    /// How many hosts may join. By default one master, or any number of agents.
    pub uses: Option<u32>,
    #[serde(default)]
    pub note: String,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ListedToken {
    pub id: String,
    pub purpose: Purpose,
    pub principal: Option<String>,
    pub created: u64,
    pub expires: Option<u64>,
    /// How many uses are left.
    pub uses: Option<u32>,
    pub parent: Option<String>,
    pub note: String,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Login {
    /// The principal to log in as. The default is the caller, or [`OPERATOR`] if the caller is a
    /// master. Any other principal requires `admin`.
    pub principal: Option<String>,
    /// How long the link is valid. The default is ten minutes.
    pub ttl_seconds: Option<u64>,
}

#[derive(Clone, Serialize, Deserialize)]
pub struct SetPrincipal {
    pub name: String,
    pub rights: Rights,
    /// `None` keeps the password, and an empty one removes it.
    pub password: Option<String>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ListedPrincipal {
    pub name: String,
    pub rights: Rights,
    pub has_password: bool,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ListedHost {
    pub id: String,
    /// The host's name in all lists. `None` if it has no DNS name of its own.
    #[serde(default)]
    pub name: Option<String>,
    pub names: Vec<String>,
    pub master: Option<u32>,
    /// The number of the CA that signed the host's latest certificate.
    pub authority: u64,
    pub joined: u64,
    pub revoked: Option<u64>,
}

/// Abbreviates a list of nodes for a message: the first few, and the number of the others.
#[must_use]
pub fn some_of(names: &[String]) -> String {
    const SHOWN_MAX: usize = 10;
    let shown = names[..names.len().min(SHOWN_MAX)].join(", ");
    match names.len().saturating_sub(SHOWN_MAX) {
        0 => shown,
        more => format!("{shown} and {more} more"),
    }
}
