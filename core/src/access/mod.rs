//! Membership and authorization in a secure cluster.
//!
//! [`Access`] is part of the registry, so all masters agree on it. It contains no plaintext
//! secrets: only digests, and values that are sealed (encrypted) with a key that is stored outside
//! the log. The runtime does the cryptography, and calls [`Rights::allows`] before it acts for a
//! caller.

mod action;
mod change;
pub mod contents;
mod image;
mod indexed_map;
pub mod one_off;
mod rights;
mod secret_history;
mod shared_map;
mod state;
#[cfg(test)]
mod tests;

pub use action::{Action, Verb};
pub use change::{AccessReject, Change, check_secret_name, why_revoked};
pub use image::{CLUSTER_REGISTRY, ImageName};
pub use indexed_map::{IndexedMap, MapIndex, SecretIndex, SecretTable, TokenIndex, TokenTable};
pub use rights::{
    Acls, HostPath, Launch, LaunchDenied, Object, Rights, Rule, SEALING_KEY_PREFIX, acl_covers,
    covers,
};
pub use secret_history::SECRET_VERSION_LABEL;
pub use shared_map::SharedMap;
pub use state::{
    AUTHORITIES_MAX, Access, Authority, Bytes, Grant, HOSTS_MAX, Host, HostId, Mode,
    NAME_BYTES_MAX, PATTERNS_MAX, PRINCIPALS_MAX, Principal, SECRET_BYTES_MAX, SECRET_HISTORY_MAX,
    SECRETS_BYTES_MAX, SECRETS_MAX, Sealed, Secret, TOKENS_MAX, Token, TokenId,
};
