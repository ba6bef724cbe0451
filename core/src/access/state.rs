//! What the registry stores about hosts, principals, tokens and secrets.

use super::Rights;
use crate::ids::MasterId;
use crate::time::Wall;
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;
use serde::{Deserialize, Serialize};

// All masters must use the same limits.

/// The most hosts, including revoked ones.
pub const HOSTS_MAX: usize = 1 << 18;
/// The most principals.
pub const PRINCIPALS_MAX: usize = 10_000;
/// The most tokens, including logins of the page.
pub const TOKENS_MAX: usize = 100_000;
/// The most secrets.
pub const SECRETS_MAX: usize = 10_000;
/// The largest value of a secret, before it is sealed.
pub const SECRET_BYTES_MAX: usize = 500 << 10;
/// The largest size of all sealed secrets together.
pub const SECRETS_BYTES_MAX: usize = 64 << 20;
/// The most previous values of one secret. They count towards [`SECRETS_BYTES_MAX`].
pub const SECRET_HISTORY_MAX: u8 = 20;
/// The longest name, pattern or note.
pub const NAME_BYTES_MAX: usize = 255;
/// The most entries in one list of a principal, a host, or of networks.
pub const PATTERNS_MAX: usize = 64;
/// How many authorities are kept. A host that has missed more rotations must join again.
pub const AUTHORITIES_MAX: usize = 8;

/// Bytes that `Debug` does not show.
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
    /// Identifies a token. It is no secret.
    TokenId
);

/// How much a cluster demands of its callers. It only moves forwards.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Mode {
    /// Everybody may do everything.
    #[default]
    Open,
    /// Nodes receive their identities. Callers without TLS still may do everything.
    Securing,
    /// Every caller needs a name.
    Secure,
}

/// A value that is encrypted with a cluster key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sealed {
    /// The id of the cluster key.
    pub key: u64,
    /// The nonce, the encrypted value and its tag.
    pub bytes: Bytes,
}

/// A certificate authority of the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Authority {
    /// 1 for the first authority, then without gaps.
    pub number: u64,
    /// In DER.
    pub certificate: Bytes,
    /// Its private key. `None` once it is retired: its certificates are no longer trusted then.
    pub key: Option<Sealed>,
    /// Its key, certified by the former authority, for hosts that trust only that one.
    pub cross: Option<Bytes>,
}

/// A host that has joined.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Host {
    /// The IP addresses and DNS names in its certificate. The first one is shown to people.
    pub names: Vec<String>,
    /// Its master's number, if it has one.
    pub master: Option<MasterId>,
    /// The digest of its public key.
    pub key: Bytes,
    /// The [`Authority::number`] of its latest certificate.
    pub authority: u64,
    /// When it joined.
    pub joined: Wall,
    /// When it was revoked. That is final.
    pub revoked: Option<Wall>,
}

/// A person or a program.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Principal {
    /// What it may do.
    pub rights: Rights,
    /// The salted hash of a password that a person chose.
    pub password: Option<Bytes>,
}

/// What a token is good for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Grant {
    /// Joins hosts as agents.
    Agent,
    /// Joins hosts as masters.
    Master,
    /// Proves this principal's name.
    Principal(String),
    /// Is exchanged for a token of this principal, by the page's login.
    Login(String),
}

/// A token. Its secret is not stored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Token {
    /// The digest of its secret.
    pub digest: Bytes,
    /// What it is good for.
    pub grant: Grant,
    /// When it was made.
    pub created: Wall,
    /// When it ends, if ever.
    pub expires: Option<Wall>,
    /// How many more joins or logins it allows; `None` if they are not counted.
    pub uses: Option<u32>,
    /// The token with which it was obtained. It is deleted with that one.
    pub parent: Option<TokenId>,
    /// What it is for, for people.
    pub note: String,
}

/// A secret of tasks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Secret {
    /// Its value.
    pub value: Sealed,
    /// The [`Access::revision`] that set the value. It never repeats, even after a deletion.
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
    /// How many times it was changed.
    pub revision: u64,
    /// How much is demanded of callers.
    pub mode: Mode,
    /// The id of the cluster key that seals new values.
    pub key: Option<u64>,
    /// The oldest first. The last one signs.
    pub authorities: Arc<Vec<Authority>>,
    /// All hosts that have ever joined.
    pub hosts: Arc<BTreeMap<HostId, Arc<Host>>>,
    /// The principals by their names.
    pub principals: Arc<BTreeMap<String, Arc<Principal>>>,
    /// The tokens. Expired ones are kept for a week, for clear messages.
    pub tokens: Arc<BTreeMap<TokenId, Arc<Token>>>,
    /// The secrets by their names.
    pub secrets: Arc<BTreeMap<String, Secret>>,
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
    /// Whether the host was revoked. A host that a lagging replica does not list yet is not.
    #[must_use]
    pub fn is_revoked(&self, id: HostId) -> bool {
        self.hosts
            .get(&id)
            .is_some_and(|host| host.revoked.is_some())
    }
}
