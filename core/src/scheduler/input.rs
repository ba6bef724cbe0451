use crate::durable::WriteSequence;
use crate::ids::Peer;
use crate::message::scheduler;
use alloc::sync::Arc;
use serde::{Deserialize, Serialize};

/// The inputs of a framework's node. The node responds with [`Effect`](super::Effect)s.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Input {
    /// The node's deadline was reached.
    Tick,
    /// A connection that the node requested is open.
    Connected {
        /// The connection that has opened.
        peer: Peer,
    },
    /// A connection broke, or could not be opened.
    Disconnected {
        /// The connection.
        peer: Peer,
    },
    /// A message from the master.
    FromMaster {
        /// The connection on which the master's message arrived.
        peer: Peer,
        /// The message that the master sent.
        message: scheduler::ToScheduler,
    },
    /// The scheduler's writes up to `up_to` are now durable on disk.
    Persisted {
        /// The last durable write. All earlier ones are durable too.
        up_to: WriteSequence,
    },
    /// A request of the framework's operator, such as to change the number of instances.
    Request {
        /// The encoded request.
        #[serde(with = "crate::wire::bytes")]
        body: Arc<[u8]>,
    },
    /// A request to stop the scheduler's process.
    Stop {
        /// Whether to remove the framework, which kills its tasks. Otherwise the tasks continue,
        /// and the next scheduler process manages them.
        teardown: bool,
    },
}
