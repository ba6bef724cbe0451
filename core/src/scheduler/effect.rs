use super::{Notice, Write};
use crate::durable::WriteSequence;
use crate::ids::Peer;
use crate::message::scheduler;
use alloc::string::String;
use serde::{Deserialize, Serialize};

/// The context in which a framework's node handles an input: the time, and the buffer for its
/// effects.
pub(super) type Context<'a> = crate::context::Context<'a, Effect>;

impl Context<'_> {
    pub(super) fn notice(&mut self, notice: Notice) {
        self.push(Effect::Notice(notice));
    }
}

/// What the program that runs a framework's node must do for it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Effect {
    /// Open a connection to a master. The result is reported as `Connected` or `Disconnected`.
    Connect {
        /// Identifies the new connection.
        peer: Peer,
        /// The address to connect to, as `host:port`.
        address: String,
    },
    /// Close a connection.
    Close {
        /// The connection to close.
        peer: Peer,
    },
    /// Send a call to the master.
    ToMaster {
        /// The connection on which to send the message.
        peer: Peer,
        /// The message.
        message: scheduler::ToMaster,
    },
    /// Write a record to disk, and report `Persisted` once it is durable.
    Persist {
        /// The number of the write.
        sequence: WriteSequence,
        /// The record to append.
        write: Write,
    },
    /// An event for the timeline and the log file. It may be dropped.
    Notice(Notice),
    /// Exit the process. No further effects follow.
    Exit(Exit),
}

/// Outboxes contain thousands of effects, so each effect must be small.
const _: () = assert!(size_of::<Effect>() <= 128);

/// How a framework's process ends.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Exit {
    /// The process' exit status.
    pub code: u8,
    /// The reason, for operators; empty on success.
    pub message: String,
}

impl Exit {
    /// The framework ended successfully.
    pub const SUCCESS: Exit = Exit {
        code: 0,
        message: String::new(),
    };

    /// The framework could not continue.
    #[must_use]
    pub const fn failure(message: String) -> Exit {
        Exit { code: 1, message }
    }
}
