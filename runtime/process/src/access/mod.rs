//! Authentication and authorization for the servers of a cluster.
//!
//! Each server puts its router behind a [`Gate`], which attaches a [`Caller`] to every request.
//! Handlers check the caller's permissions before they act. The rules are in
//! [`tepui_core::access`]. An insecure cluster has no permissions, and admits only its [`owner`].

mod audit;
mod caller;
mod credential;
mod gate;
pub mod objects;
pub mod owner;
mod permits;
mod remote;
mod streams;
mod tasks;

pub use audit::{AUDIT, Audit, AuditLine};
pub use caller::{Caller, Forbidden, Refuse};
pub use credential::{
    COOKIE, CREDENTIAL_BYTES_MAX, Credential, Denied, How, Identifying, Identity, IdentityProvider,
};
pub use gate::{AUTHORITY, Gate, Need, Needs, ROUTES};
pub use permits::PERMITS_MAX;
pub use remote::{Remote, Whois};
pub use streams::WatchedByHandler;
