//! The messages between nodes. Masters exchange the messages of their log among themselves.

pub mod agent;
pub mod directives;
pub mod executor;
pub mod handover;
pub mod hello;
pub mod hosts;
pub mod operator;
pub mod replicated;
pub mod scheduler;

use crate::model::MasterInfo;
use alloc::string::String;
use serde::{Deserialize, Serialize};
use thiserror::Error;

/// Why a valid message was rejected. The reason is sent back to the peer. The message changed
/// nothing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Error)]
pub enum Reject {
    /// This master does not lead.
    #[error("this master does not lead: {}", whom_to_ask(leader.as_ref()))]
    NotLeading {
        /// The leading master, if known.
        leader: Option<MasterInfo>,
    },
    /// The call is invalid, or not allowed in the framework's current state.
    #[error("{0}")]
    Invalid(String),
    /// The framework is not subscribed through this connection.
    #[error("{0}")]
    NotSubscribed(String),
    /// The principal is not authorized.
    #[error("{0}")]
    Forbidden(String),
    /// A limit was reached. Try again later.
    #[error("{0}")]
    Busy(String),
    /// The framework may not subscribe. Its event stream carries a single ERROR event.
    #[error("{0}")]
    Refused(String),
    /// The call is valid but has no target: an offer, task or executor that no longer exists, or
    /// another framework's role. Mesos accepts such calls and ignores them.
    #[error("{0}")]
    Dropped(String),
    /// No framework with this id exists.
    #[error("{0}")]
    NoSuchFramework(String),
}

/// The text of [`Reject::Refused`] for a framework that was torn down or whose failover timeout
/// expired, as in Mesos.
pub const FRAMEWORK_REMOVED: &str = "Framework has been removed";

fn whom_to_ask(leader: Option<&MasterInfo>) -> String {
    match leader {
        Some(leader) => alloc::format!("ask {}", leader.address),
        None => String::from("there is no leader now, try again"),
    }
}
