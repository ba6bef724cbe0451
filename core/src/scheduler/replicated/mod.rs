//! Schedulers that run as several instances and keep their state in the masters' replicated log.
//!
//! One instance leads. The masters elect it, give it a term and the stored entries, and reject the
//! writes and calls of all earlier terms. The other instances have no state, and none has a disk.
//!
//! - [`Replicated`] is what such a scheduler implements. Each of its calls fills a [`Step`].
//! - [`ReplicatedNode`] is one instance, as the runtime and the simulator drive it.
//!
//! # What an instance guarantees
//! - The writes of a step are stored together or not at all, and steps are stored in order.
//! - Calls, outputs, answers and acknowledgements leave only after all earlier writes are stored.
//! - An answer or a barrier that succeeds is never based on outdated state: after the request has
//!   arrived, the master has confirmed that this instance still leads.
//! - A change of the leading master keeps the term and the logic, if the instance reaches the new
//!   master in time. Otherwise the logic is dropped, and open requests fail with
//!   [`Failure::UnknownOutcome`].
//! - The framework's id is stored with the term. After a teardown or a failover timeout, the next
//!   term has a new id and the same entries.

mod channel;
mod config;
mod effect;
mod input;
mod invariants;
mod leader;
mod logic;
mod node;
mod notice;
mod pings;
mod session;
mod step;
mod writer;

pub use crate::message::replicated::{KEY_BYTES_MAX, STATE_BYTES_MAX, VALUE_BYTES_MAX};
pub use config::Config;
pub use effect::{Effect, Failure};
pub use input::Input;
pub use invariants::INVARIANTS;
pub use logic::{Recordable, Replicated};
pub use node::ReplicatedNode;
pub use notice::Notice;
pub use step::{Entries, Step};
pub use writer::Writer;

/// The key of an entry that `masters rescue` adds to each scheduler. Its value is the encoded
/// [`Wall`](crate::time::Wall) time of the rescue. The other entries may then be outdated.
pub const RESCUED: &str = "rescued";

/// The effect type of a scheduler instance that runs the logic `L`.
pub type EffectOf<L> = Effect<<L as Replicated>::Answer, <L as Replicated>::Output>;

/// The context in which an instance handles an input: the time, and the buffer for its effects.
type Context<'a, L> = crate::context::Context<'a, EffectOf<L>>;
