//! The traits that the logic of a replicated scheduler must implement.

use super::{Entries, Step};
use crate::ids::{AgentId, TaskId};
use crate::invariant::Invariant;
use crate::message::directives::{Directives, EvacuationProgress, SchedulerReport};
use crate::model::ClaimStatus;
use crate::rng::Rng;
use crate::scheduler::Event;
use crate::time::{Now, Time};
use crate::wire::DecodeError;
use alloc::vec::Vec;
use core::fmt::Debug;
use serde::Serialize;
use serde::de::DeserializeOwned;

/// The decisions of a replicated scheduler. A value exists only while its instance leads.
///
/// Each call is one step. The writes of a step are stored together or not at all. Its calls, its
/// outputs, its answer and the acknowledgement of its event are released only when these and all
/// earlier writes are stored. So a launch whose intent is written in the same step is never lost.
/// If a write fails, the value is dropped, and the next leader starts from what was stored.
pub trait Replicated: Sized + 'static {
    /// Settings of the instance, such as timeouts.
    type Config: Clone + Debug;
    /// A request of a user, or a result of work that an [`Self::Output`] asked for.
    type Request: Clone + Debug;
    /// The answer to one request.
    type Answer: Clone + Debug;
    /// An event for subscribers, or work for the driver, such as a health check.
    type Output: Clone + Debug;

    /// Builds the state from all stored entries, after an election. There are none at first.
    /// `term` is higher than that of every earlier leader.
    ///
    /// # Errors
    /// If an entry cannot be decoded.
    fn restore(
        config: &Self::Config,
        now: Now,
        term: u64,
        rng: Rng,
        entries: &Entries,
    ) -> Result<Self, DecodeError>;

    /// Handles an event of the scheduler driver.
    fn on_event(&mut self, now: Now, event: &Event, step: &mut Step<Self::Output>);

    /// Reports the masters' region, before each [`Event::Subscribed`]. `None` if they have none.
    fn on_region(&mut self, region: Option<&str>) {
        let _ = region;
    }

    /// Handles the states of all claims that the logic has made. They are valid until the next
    /// ones, or until [`Event::Disconnected`].
    fn on_claims(&mut self, now: Now, statuses: &[ClaimStatus], step: &mut Step<Self::Output>) {
        let _ = (now, statuses, step);
    }

    /// Internal to Tepui: handles the master's directives, which replace the previous ones.
    #[doc(hidden)]
    fn on_directives(&mut self, now: Now, directives: &Directives, step: &mut Step<Self::Output>) {
        let _ = (now, directives, step);
    }

    /// Internal to Tepui: the current report for the master. By default, the scheduler has nothing
    /// to do for `directives`. It is called a few times per second.
    #[doc(hidden)]
    fn report_progress(&self, now: Now, directives: &Directives) -> SchedulerReport {
        let _ = now;
        let evacuations = directives.evacuations.iter();
        SchedulerReport {
            evacuations: evacuations.map(EvacuationProgress::idle).collect(),
            ..SchedulerReport::default()
        }
    }

    /// Handles a request. A request that is rejected must change nothing.
    fn on_request(
        &mut self,
        now: Now,
        request: Self::Request,
        step: &mut Step<Self::Output>,
    ) -> Self::Answer;

    /// Whether the request may add to the stored state. Such requests are rejected while the state
    /// is at its limit; all others, such as deletions, are still handled.
    fn grows_state(request: &Self::Request) -> bool {
        let _ = request;
        false
    }

    /// Called when [`Self::deadline`] is reached, and possibly earlier.
    fn on_tick(&mut self, now: Now, step: &mut Step<Self::Output>);

    /// When the next tick is needed; `None` if there are no timeouts.
    fn deadline(&self) -> Option<Time>;

    /// All tasks that may be running. The driver asks the master about them after each
    /// subscription.
    fn tasks(&self) -> Vec<(TaskId, Option<AgentId>)>;

    /// The invariants of this scheduler's state. The simulator checks them after every event.
    const INVARIANTS: &'static [Invariant<Self>] = &[];
}

/// A logic whose whole state can be serialised, which a flight recording needs.
pub trait Recordable:
    Replicated<
        Config: Serialize + DeserializeOwned,
        Answer: Serialize + DeserializeOwned,
        Output: Serialize + DeserializeOwned,
    > + Serialize
    + DeserializeOwned
{
}
