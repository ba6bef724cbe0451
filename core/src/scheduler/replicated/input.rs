use crate::ids::Peer;
use crate::message::scheduler::ToScheduler;
use serde::{Deserialize, Serialize};

/// The inputs that the state machine of one scheduler replica handles. `R` is the type of the
/// requests that the scheduler's logic accepts.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Input<R> {
    /// The node's deadline was reached.
    Tick,
    /// A connection that the node requested is open.
    Connected {
        /// The connection that was opened.
        peer: Peer,
    },
    /// A connection broke, or could not be opened.
    Disconnected {
        /// The connection.
        peer: Peer,
    },
    /// A message from the master.
    FromMaster {
        /// The connection on which the message arrived.
        peer: Peer,
        /// The message.
        message: ToScheduler,
    },
    /// A request for the logic. Exactly one [`Effect::Answer`](super::Effect::Answer) follows.
    Request {
        /// Chosen by the caller, and repeated in the answer.
        id: u64,
        /// The request to pass to the scheduler's logic.
        request: R,
    },
    /// Asks to confirm that what the caller has just read from the logic is durable and current.
    /// Exactly one [`Effect::Barrier`](super::Effect::Barrier) follows.
    Barrier {
        /// An id that the caller chooses for this barrier. The answer contains the same id.
        id: u64,
    },
    /// Gives up the leadership, once the pending writes are stored. Another instance is elected if
    /// one is connected; otherwise this instance is elected again. Does nothing on a standby.
    Abdicate,
    /// Steps down, and then exits the process. The tasks keep running.
    Stop,
}
