//! What the driver and a framework's logic exchange. The logic decides what to run; the driver does
//! everything else.

use super::{Exit, Notice};
use crate::ids::{AgentId, ExecutorId, FrameworkId, OfferId, TaskId};
use crate::invariant::Invariant;
use crate::message::scheduler::Call;
use crate::model::{ClaimStatus, InverseOffer, MasterInfo, Offer, OperationStatus, TaskStatus};
use crate::outbox::Outbox;
use crate::time::{Now, Time};
use crate::wire::DecodeError;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

/// What the driver reports to the framework.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Event {
    /// The leading master accepted the framework, for the first time or again. All earlier offers
    /// are invalid. The logic need not ask about its tasks: their states follow as updates.
    Subscribed {
        /// The framework's id, which never changes.
        framework_id: FrameworkId,
        /// The current leader.
        master: MasterInfo,
    },
    /// The subscription has ended, and the driver will renew it. All offers are invalid, and calls
    /// are dropped until then.
    Disconnected,
    /// Resources to use or decline.
    Offers(Vec<Arc<Offer>>),
    /// This offer is no longer valid.
    Rescind {
        /// The offer that was rescinded.
        offer_id: OfferId,
    },
    /// A task's status. It is acknowledged once the logic has handled this event and the records
    /// that the logic wrote are durable. Until the process restarts, the logic receives each update
    /// once. But it can receive the same state twice: as an update, and as an answer when the
    /// driver reconciles. So do not count terminal statuses; record which tasks have ended.
    Update {
        /// The status.
        status: Arc<TaskStatus>,
    },
    /// These tasks cannot be running anywhere: their `ACCEPT` call was dropped, for example because
    /// the subscription had ended before.
    LaunchDropped {
        /// The tasks whose launch was dropped.
        task_ids: Vec<TaskId>,
    },
    /// A message from an executor to this framework. The driver does not interpret it.
    Message {
        /// The executor's agent.
        agent_id: AgentId,
        /// The executor that sent the message.
        executor_id: ExecutorId,
        /// The payload.
        data: Arc<[u8]>,
    },
    /// An executor has exited, or an agent was removed with all its executors.
    Failure {
        /// The agent.
        agent_id: AgentId,
        /// The executor; `None` if the whole agent was removed.
        executor_id: Option<ExecutorId>,
        /// The exit status of the executor, or 128 + signal; -1 if unknown.
        status: Option<i32>,
    },
    /// The master has reported the state of every task that [`Logic::tasks`] returned after the
    /// last subscription.
    Reconciled,
    /// The master asks the framework to leave agents that are due for maintenance.
    InverseOffers(Vec<Arc<InverseOffer>>),
    /// This inverse offer is no longer valid.
    RescindInverseOffer {
        /// The offer.
        offer_id: OfferId,
    },
    /// The status of an operation on reservations or volumes. If it has an update id, the logic
    /// must acknowledge it.
    Operation {
        /// The status.
        status: Arc<OperationStatus>,
    },
}

/// An action that the framework's logic asks the driver to perform. The driver performs actions in
/// the order in which they were requested.
#[derive(Clone, Debug, PartialEq)]
pub enum Action {
    /// Send a call to the master. The driver itself sends subscriptions, acknowledgements of task
    /// updates, and teardowns.
    Call(Call),
    /// Write a record to disk. Later calls, and the acknowledgement of the current event, wait
    /// until it is durable.
    Persist(Vec<u8>),
    /// Report something to operators.
    Notice(Notice),
    /// Shut down, because the framework's work is complete.
    Stop {
        /// Whether to remove the framework with all its tasks.
        teardown: bool,
        /// The exit status and message with which the scheduler's process exits.
        exit: Exit,
    },
    /// Exit the process, because the framework cannot continue. The current event counts as not
    /// handled: it is not acknowledged, so the next scheduler process receives it again (MESOS-107,
    /// MESOS-2078).
    Abort {
        /// The reason, for operators.
        message: String,
    },
}

/// A framework's logic: a deterministic state machine that turns events into actions.
pub trait Logic: Sized + 'static {
    /// Handles one event.
    fn on_event(&mut self, now: Now, event: &Event, out: &mut Outbox<Action>);

    /// Handles the states of all claims that the logic has made with [`Call::Claims`]. They are
    /// valid until the next ones, or until [`Event::Disconnected`].
    fn on_claims(&mut self, now: Now, statuses: &[ClaimStatus], out: &mut Outbox<Action>) {
        let _ = (now, statuses, out);
    }

    /// Called when [`Self::deadline`] is reached, and possibly earlier.
    fn on_tick(&mut self, now: Now, out: &mut Outbox<Action>) {
        let _ = (now, out);
    }

    /// When the logic needs its next tick; `None` if it has no timeouts.
    fn deadline(&self) -> Option<Time> {
        None
    }

    /// Handles a request of the framework's operator, which has the framework's own encoding.
    fn on_request(&mut self, now: Now, body: &[u8], out: &mut Outbox<Action>) {
        let _ = (now, body);
        let why = String::from("this framework takes no requests");
        out.push(Action::Notice(Notice::RequestRefused { why }));
    }

    /// All tasks that may be running, as far as the logic knows, with their agents if known. The
    /// driver asks the master about them after each subscription.
    fn tasks(&self) -> Vec<(TaskId, Option<AgentId>)>;

    /// The complete persistent state, encoded.
    fn snapshot(&self) -> Vec<u8>;

    /// Replaces the state by one that [`Logic::snapshot`] encoded.
    ///
    /// # Errors
    /// If the bytes are not a valid snapshot.
    fn restore(&mut self, now: Now, snapshot: &[u8]) -> Result<(), DecodeError>;

    /// Applies one record that [`Action::Persist`] has written, after a restart. By default every
    /// record is a whole snapshot, which is enough for logics with little state.
    ///
    /// # Errors
    /// If the bytes are not a valid record.
    fn replay(&mut self, now: Now, record: &[u8]) -> Result<(), DecodeError> {
        self.restore(now, record)
    }

    /// The logic's invariants. The simulator checks them after every event.
    const INVARIANTS: &'static [Invariant<Self>] = &[];
}
