//! The masters' routes under `/security/`, and their JSON. Followers redirect to the leader.
//!
//! Times are seconds since 1970, and ids are 16 hexadecimal digits. Types that contain a token or a
//! key have no `Debug`. A request without an answer type is answered with `{}`.
#![allow(missing_docs)]

use serde::{Deserialize, Serialize};
use tepui_core::access::{Mode, Rights, Sealed};

/// GET: [`Status`].
pub const STATUS: &str = "/security/status";
/// POST [`NewAuthority`]: [`Issued`], a token of the principal [`OPERATOR`].
pub const ENABLE: &str = "/security/enable";
/// POST [`Force`].
pub const ENFORCE: &str = "/security/enforce";
/// POST [`Networks`], which replace the former ones.
pub const PLAIN_NETWORKS: &str = "/security/plain_networks";
/// POST [`Join`]: [`Joined`].
pub const JOIN: &str = "/security/join";
/// POST [`Renew`], with the host's certificate, which may have expired: [`HostIdentity`].
pub const RENEW: &str = "/security/renew";
/// POST [`Instance`], with a token: [`HostIdentity`].
pub const CERTIFICATE: &str = "/security/certificate";
/// POST, by agents and schedulers, about the credential of their caller.
pub const WHOIS: &str = "/security/whois";
/// POST [`Ticket`], with a token: [`Issued`].
pub const TICKET: &str = "/security/ticket";
/// GET: [`Whoami`].
pub const WHOAMI: &str = "/security/whoami";
/// GET: a list of [`ListedToken`]. POST [`NewToken`]: [`Issued`].
pub const TOKENS: &str = "/security/tokens";
/// POST [`Id`].
pub const DELETE_TOKEN: &str = "/security/tokens/delete";
/// POST [`Login`]: [`Issued`], the code of a link that logs in to the page once.
pub const LOGIN: &str = "/security/login";
/// GET: a list of [`ListedPrincipal`]. POST a list of [`SetPrincipal`].
pub const PRINCIPALS: &str = "/security/principals";
/// POST [`Id`], with the principal's name.
pub const DELETE_PRINCIPAL: &str = "/security/principals/delete";
/// GET: a list of [`ListedHost`].
pub const HOSTS: &str = "/security/hosts";
/// POST [`Id`], with a host's id, or with a name that only one host has.
pub const REVOKE: &str = "/security/hosts/revoke";
/// GET: the trusted authorities in PEM, not JSON.
pub const AUTHORITY: &str = "/security/authority";
/// POST [`NewAuthority`]. [`Status`] shows the progress. The former authority is retired when all
/// hosts have renewed.
pub const ROTATE: &str = "/security/authority/rotate";
/// POST [`Force`]: retires the former authorities now.
pub const RETIRE: &str = "/security/authority/retire";
/// POST [`Keys`], from master to master. It is not redirected.
pub const KEYS: &str = "/security/keys";
/// POST, by a master that lacks a cluster key: the receiver sends its keys to the other masters.
pub const PUSH_KEYS: &str = "/security/keys/push";
/// POST, from a master to any node, which then renews its identity.
pub const NUDGE: &str = "/security/nudge";

/// The first principal of a secure cluster. It has all rights.
pub const OPERATOR: &str = "operator";

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Status {
    pub mode: Mode,
    /// Of the authority that signs.
    pub pin: Option<String>,
    /// The number of that authority; 0 if the cluster has no authority.
    pub authority: u64,
    pub authority_expires: Option<u64>,
    /// Whether a former authority is still trusted.
    pub is_rotating: bool,
    /// How many hosts have joined and are not revoked.
    pub hosts: usize,
    /// The hosts whose certificates are of a former authority.
    pub behind: Vec<String>,
    /// While the cluster is being secured, the nodes that have no identity.
    pub without_identity: Vec<String>,
    pub plain_networks: Vec<String>,
}

/// The operator's own authority, in PEM.
#[derive(Clone, Serialize, Deserialize)]
pub struct OwnAuthority {
    pub certificate: String,
    pub key: String,
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub struct NewAuthority {
    /// Without it, the leader makes one.
    pub own: Option<OwnAuthority>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Force {
    /// Goes on although some nodes are then refused.
    #[serde(default)]
    pub force: bool,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Networks {
    /// Each is `ADDRESS` or `ADDRESS/BITS`.
    pub networks: Vec<String>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Id {
    pub id: String,
}

#[derive(Clone, Serialize, Deserialize)]
pub struct Join {
    /// Only the masters of a cluster that is being secured need none.
    pub token: Option<String>,
    /// In hexadecimal. The client's certificate must have this key.
    pub public_key: String,
    /// IP addresses and DNS names for the certificate.
    pub names: Vec<String>,
    /// A master's `HOST:PORT`.
    pub address: String,
}

#[derive(Clone, Serialize, Deserialize)]
pub struct Joined {
    pub identity: HostIdentity,
    /// The cluster keys, for a master.
    pub keys: Keys,
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Keys {
    /// In hexadecimal.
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

/// What a host or an instance needs for TLS, besides its key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HostIdentity {
    /// In PEM, the own certificate first.
    pub chain: String,
    /// The trusted authorities in PEM, the newest one last.
    pub authorities: String,
    pub mode: Mode,
    /// The numbers and addresses of the masters. A joining master is listed, before it is a member.
    pub masters: Vec<(u32, String)>,
    /// Only a master has it.
    pub signer: Option<Signer>,
}

/// Lets a master renew its own certificate when no master leads, because all have expired ones.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Signer {
    /// The key of the newest authority.
    pub key: Sealed,
    pub names: Vec<String>,
    pub lifetime_seconds: u64,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Ticket {
    /// The name of the only server that accepts it, as `Name::uri` writes it.
    pub server: String,
}

/// A token, a ticket or the code of a login. It cannot be read again.
#[derive(Clone, Serialize, Deserialize)]
pub struct Issued {
    /// Empty for a ticket.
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
    /// Joins agents.
    Agent,
    /// Joins masters.
    Master,
    /// Proves a principal's name.
    Principal,
    /// Logs in to the page.
    Login,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct NewToken {
    pub purpose: Purpose,
    pub principal: Option<String>,
    /// By default a join token lasts a day, and a principal's forever.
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
    /// How many are left.
    pub uses: Option<u32>,
    pub parent: Option<String>,
    pub note: String,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Login {
    /// By default the caller, or [`OPERATOR`] for a master. Another one needs `admin`.
    pub principal: Option<String>,
    /// By default ten minutes.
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
    pub names: Vec<String>,
    pub master: Option<u32>,
    /// The number of the authority that has signed its latest certificate.
    pub authority: u64,
    pub joined: u64,
    pub revoked: Option<u64>,
}

/// The first names of a list of nodes in [`Status`], for a sentence.
#[must_use]
pub fn some_of(names: &[String]) -> String {
    const SHOWN_MAX: usize = 10;
    let shown = names[..names.len().min(SHOWN_MAX)].join(", ");
    match names.len().saturating_sub(SHOWN_MAX) {
        0 => shown,
        more => format!("{shown} and {more} more"),
    }
}
