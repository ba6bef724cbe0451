//! What the registry stores about hosts, principals, tokens and secrets.

use super::{Rights, SecretTable, SharedMap, TokenTable};
use crate::ids::MasterId;
use crate::time::Wall;
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;
use core::net::IpAddr;
use serde::{Deserialize, Serialize};

// All masters must use the same limits.

/// The maximum number of hosts, including revoked ones.
pub const HOSTS_MAX: usize = 1 << 18;
/// The maximum number of principals.
pub const PRINCIPALS_MAX: usize = 10_000;
/// The maximum number of tokens, including web UI logins.
pub const TOKENS_MAX: usize = 100_000;
/// The maximum number of secrets.
pub const SECRETS_MAX: usize = 10_000;
/// The maximum size of a secret's value, before encryption.
pub const SECRET_BYTES_MAX: usize = 500 << 10;
/// The maximum total size of all encrypted secrets.
pub const SECRETS_BYTES_MAX: usize = 64 << 20;
/// The maximum number of previous values of one secret. They count towards [`SECRETS_BYTES_MAX`].
pub const SECRET_HISTORY_MAX: u8 = 20;
/// The maximum length of a name, pattern or note.
pub const NAME_BYTES_MAX: usize = 255;
/// The maximum number of entries in a list of patterns, host names or networks.
pub const PATTERNS_MAX: usize = 64;
/// The maximum number of CAs that are kept. A host that has missed more rotations must join again.
pub const AUTHORITIES_MAX: usize = 8;

/// A byte string whose `Debug` output shows only its length, and never its content.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Bytes(#[serde(with = "crate::wire::bytes")] pub Arc<[u8]>);

impl fmt::Debug for Bytes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.0.len())
    }
}

impl From<&[u8]> for Bytes {
    fn from(bytes: &[u8]) -> Bytes {
        Bytes(Arc::from(bytes))
    }
}

macro_rules! random_id {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        pub struct $name(pub u64);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "{:016x}", self.0)
            }
        }

        impl core::str::FromStr for $name {
            type Err = core::num::ParseIntError;

            fn from_str(text: &str) -> Result<$name, Self::Err> {
                u64::from_str_radix(text, 16).map($name)
            }
        }
    };
}

random_id!(
    /// Identifies a host that has joined.
    HostId
);
random_id!(
    /// Identifies a token. The id is not secret.
    TokenId
);

/// The security mode of a cluster. It can only become stricter.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Mode {
    /// The cluster is insecure: every caller may do everything.
    #[default]
    Open,
    /// Nodes are receiving their identities. Callers without TLS may still do everything.
    Securing,
    /// Every caller must authenticate.
    Secure,
}

/// A value that is encrypted with a cluster key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sealed {
    /// The id of the cluster key with which the value was encrypted.
    pub key: u64,
    /// The nonce, the encrypted value and its tag.
    pub bytes: Bytes,
}

/// A certificate authority of the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Authority {
    /// The CA's sequence number, starting at 1.
    pub number: u64,
    /// The CA's certificate, DER-encoded.
    pub certificate: Bytes,
    /// The CA's private key. `None` once the CA is retired and its certificates are no longer
    /// trusted.
    pub key: Option<Sealed>,
    /// A cross-certificate signed by the previous CA, for hosts that trust only the previous CA.
    pub cross: Option<Bytes>,
    /// The certificates above an operator's intermediate CA, its issuer first. Other programs need
    /// them. Hosts do not trust them.
    #[serde(default)]
    pub parents: Vec<Bytes>,
}

/// A host that has joined.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Host {
    /// The IP addresses and DNS names in the host's certificate. The first is its address.
    pub names: Vec<String>,
    /// The id of the master on this host, if there is one.
    pub master: Option<MasterId>,
    /// The digest of the host's public key.
    pub key: Bytes,
    /// The [`Authority::number`] of the CA that issued the host's latest certificate.
    pub authority: u64,
    /// When the host joined.
    pub joined: Wall,
    /// When the host was revoked. A revocation cannot be undone.
    pub revoked: Option<Wall>,
}

impl Host {
    /// The name that the host asks for: its first DNS name. If several hosts that are not revoked
    /// ask for the same one, users know them by their addresses.
    #[must_use]
    pub fn wanted_name(&self) -> Option<&str> {
        let is_name = |name: &&str| name.parse::<IpAddr>().is_err() && *name != "localhost";
        self.names.iter().map(String::as_str).find(is_name)
    }
}

/// The account of a person or a program: its permissions, and its password if it has one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Principal {
    /// The principal's permissions.
    pub rights: Rights,
    /// The salted hash of a password that a person chose.
    pub password: Option<Bytes>,
}

/// What a token can be used for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Grant {
    /// The token lets a host join the cluster as an agent.
    Agent,
    /// The token lets a host join the cluster as a master.
    Master,
    /// Authenticates the caller as this principal.
    Principal(String),
    /// The token is for logging in to the web UI, which exchanges it for a token of the named
    /// principal.
    Login(String),
}

/// A token. Its secret is not stored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Token {
    /// The digest of the token's secret.
    pub digest: Bytes,
    /// What the token can be used for.
    pub grant: Grant,
    /// When the token was created.
    pub created: Wall,
    /// When the token expires, if ever.
    pub expires: Option<Wall>,
    /// How many more joins or logins the token allows; `None` means unlimited.
    pub uses: Option<u32>,
    /// The token that was used to obtain this one. Deleting the parent also deletes this token.
    pub parent: Option<TokenId>,
    /// A human-readable description of the token's purpose.
    pub note: String,
}

/// A secret that tasks can use.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Secret {
    /// The current value, encrypted.
    pub value: Sealed,
    /// The [`Access::revision`] at which the value was set. A version is never reused, even if the
    /// secret is deleted and created again.
    pub version: u64,
    /// When the value was set.
    pub changed: Wall,
    /// Previous values by their versions.
    #[serde(default)]
    pub history: BTreeMap<u64, Sealed>,
}

impl Secret {
    /// The previous values and the current one, with their versions.
    pub fn values(&self) -> impl Iterator<Item = (u64, &Sealed)> {
        let previous = self.history.iter().map(|(version, one)| (*version, one));
        previous.chain([(self.version, &self.value)])
    }
}

/// Who belongs to the cluster, and who may do what. Clones share their tables. It changes only by
/// [`Access::apply`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Access {
    /// The number of updates applied so far.
    pub revision: u64,
    /// The cluster's security mode.
    pub mode: Mode,
    /// The id of the cluster key that seals new values.
    pub key: Option<u64>,
    /// The cluster's CAs, oldest first. The last one signs new certificates.
    pub authorities: Arc<Vec<Authority>>,
    /// All hosts that have ever joined.
    pub hosts: Arc<BTreeMap<HostId, Arc<Host>>>,
    /// The principals by their names.
    pub principals: SharedMap<String, Arc<Principal>>,
    /// The tokens. Expired tokens are kept for a week, so that errors can report them as expired.
    pub tokens: TokenTable,
    /// The secrets by their names.
    pub secrets: SecretTable,
    /// The networks from which principals may call without TLS, as `ADDRESS/BITS`.
    pub plain_networks: Arc<Vec<String>>,
}

impl Grant {
    /// The principal for which the token stands, if any.
    #[must_use]
    pub fn principal(&self) -> Option<&str> {
        match self {
            Grant::Agent | Grant::Master => None,
            Grant::Principal(name) | Grant::Login(name) => Some(name),
        }
    }
}

impl Access {
    /// Whether the host was revoked. Returns false for an unknown host, because a lagging replica
    /// may not list it yet.
    #[must_use]
    pub fn is_revoked(&self, id: HostId) -> bool {
        self.hosts
            .get(&id)
            .is_some_and(|host| host.revoked.is_some())
    }
}
