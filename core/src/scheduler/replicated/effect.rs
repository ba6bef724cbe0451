use super::Notice;
use crate::ids::Peer;
use crate::message::scheduler::ToMaster;
use crate::scheduler::Exit;
use alloc::string::String;
use serde::{Deserialize, Serialize};
use thiserror::Error;

/// What the program that runs an instance must do for it. `A` and `O` are the logic's types of
/// answers and outputs.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Effect<A, O> {
    /// Open a connection to a master. The result is reported as `Connected` or `Disconnected`.
    Connect {
        /// Identifies the new connection.
        peer: Peer,
        /// The address to connect to, as `host:port`.
        address: String,
    },
    /// Close a connection.
    Close {
        /// The connection.
        peer: Peer,
    },
    /// Send a call to the master.
    ToMaster {
        /// The connection to the master on which the call is sent.
        peer: Peer,
        /// The message.
        message: ToMaster,
    },
    /// The answer to an [`Input::Request`](super::Input::Request).
    Answer {
        /// The request's id.
        id: u64,
        /// The scheduler logic's answer, once all writes that it depends on are stored. Otherwise
        /// the reason why the request failed.
        result: Result<A, Failure>,
    },
    /// The answer to an [`Input::Barrier`](super::Input::Barrier).
    Barrier {
        /// The barrier's id.
        id: u64,
        /// `Ok` if the state that the caller read is durable, and this instance was still the
        /// leader after the read.
        result: Result<(), Failure>,
    },
    /// An output of the scheduler's logic. It is emitted only after the writes of the step that
    /// produced it have been stored.
    Output(O),
    /// The leading instance has changed. If this instance led before, its logic was dropped: stop
    /// all work that its outputs started.
    Leader {
        /// The address that the leader advertises; `None` while no leader is known.
        address: Option<String>,
        /// Whether this scheduler instance is the leader. Only the leader runs the scheduler's
        /// logic and handles requests.
        is_self: bool,
    },
    /// An event for the timeline and the log file. It may be dropped.
    Notice(Notice),
    /// Exit the process. No further effects follow.
    Exit(Exit),
}

/// Why a request or a barrier failed without an answer from the logic.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Error)]
pub enum Failure {
    /// This replica of the scheduler is not the leader. Nothing was changed, so the request can be
    /// sent again.
    #[error("this instance does not lead: {}", advice(leader.as_deref()))]
    NotLeading {
        /// The leader's address, if it is known.
        leader: Option<String>,
    },
    /// The leadership ended before the masters confirmed the request's writes. Either all of them
    /// are stored or none.
    #[error(
        "the leader lost its leadership before the change was confirmed: read the state to see \
         whether the change was applied"
    )]
    UnknownOutcome,
    /// Too many answers or writes wait for the masters. Nothing was changed.
    #[error("too many changes wait for the masters: try again later")]
    Busy,
    /// The request would add to a stored state that has reached its limit. Nothing was changed.
    #[error("the stored state has {bytes} bytes, and the limit is {limit}: delete something first")]
    Full {
        /// The size of the stored entries, as counted against the limit.
        bytes: u64,
        /// The size at which requests that add to the state are rejected. This limit is lower while
        /// other schedulers use much of the masters' store.
        limit: u64,
    },
}

fn advice(leader: Option<&str>) -> String {
    match leader {
        Some(leader) => alloc::format!("ask {leader}"),
        None => String::from("there is no leader now, try again"),
    }
}
