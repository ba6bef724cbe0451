//! Operations on agents' resources: creating and removing reservations and volumes.
//!
//! The leader applies an operation to its own records at once, so that the next offers already
//! contain the result, and sends it to the agent. The agent's state is authoritative: the resources
//! that it reports when it re-registers replace the leader's.

mod changes;
mod feedback;
mod operate;
mod records;

pub(super) use changes::Author;
pub(super) use operate::{OperateError, Requester};
pub(super) use records::Operations;
