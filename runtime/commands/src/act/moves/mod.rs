//! Starts and watches the operations that move tasks between agents: drains, rebalances, and the
//! removal of a host.

pub mod drain;
pub mod rebalance;

use super::operations::follow::Follower;
use super::steps::after;
use super::{Done, send};
use crate::failure::Failure;
use crate::session::Session;
use std::time::Duration;
use tepui_api::act::Act;
use tepui_core::procedure::ProcedureId;

/// Converts a flag for the API. It rounds up, since a fraction of a second would become zero.
pub fn seconds(time: Duration) -> u64 {
    u64::try_from(time.as_millis().div_ceil(1000)).unwrap_or(u64::MAX)
}

/// A confirmed change that starts an operation.
#[derive(Debug)]
pub struct Confirmed<'a> {
    pub act: &'a Act,
    /// The id in `act`.
    pub id: &'a ProcedureId,
    /// The preview's fingerprint, or empty.
    pub expect: &'a str,
    /// How long to watch an operation that another command has started, with its own deadline.
    pub timeout: Option<Duration>,
}

impl Confirmed<'_> {
    /// Starts the operation, or finds the one that already does the same. There is no follower if
    /// nothing is to be done.
    pub fn start(
        &self,
        session: &mut Session<'_, '_>,
    ) -> Result<(Done, Option<Follower>), Failure> {
        let mut follower = Follower::owning(session, self.id, None);
        let done: Done = send(session, self.act, self.expect, false)?;
        let Some(id) = &done.operation else {
            return Ok((done, None));
        };
        if id != self.id.as_str() {
            session.hint(format_args!("{}", session.shown(&done.done)));
            follower.switch_to(id, self.timeout.map(|time| after(session, time)));
        }
        Ok((done, Some(follower)))
    }
}
