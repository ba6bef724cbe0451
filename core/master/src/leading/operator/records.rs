//! What operators have configured, and their requests that are not answered yet. Only this file
//! changes them.

use crate::registry::{Operation, OperatorState, Registry};
use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use core::mem;
use serde::{Deserialize, Serialize};
use tepui_core::ids::{AgentId, OperationUuid};
use tepui_core::message::operator::{Request, RequestId};

/// An operator's request that is waiting for an agent to report the outcome of the requested
/// operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Awaited {
    request: RequestId,
    /// Whether the agent was pinged after it received the operation, and has still not reported an
    /// outcome.
    overdue: bool,
}

/// The settings that operators have configured, and the operators' requests that are queued or in
/// progress.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Operator {
    /// What operators have configured, the same as in the registry.
    state: OperatorState,
    /// The operator request whose operation is currently being written to the registry. Requests
    /// about a single agent are not tracked here.
    under_way: Option<RequestId>,
    /// Requests that wait until the operation of the request in `under_way` has been stored.
    queue: VecDeque<(RequestId, Request)>,
    /// Requests that wait until another operation about their agent is stored.
    waiting: BTreeMap<AgentId, VecDeque<(RequestId, Request)>>,
    /// Requests that wait for the outcome of an operation on an agent.
    awaited: BTreeMap<OperationUuid, Awaited>,
    /// Agents to check at the end of the current input, because something about them has changed.
    due: BTreeSet<AgentId>,
}

impl Operator {
    pub fn recover(registry: &Registry) -> Operator {
        Operator {
            state: registry.operator().clone(),
            ..Operator::default()
        }
    }

    /// What operators have configured, as in the registry.
    pub const fn state(&self) -> &OperatorState {
        &self.state
    }

    /// Whether an operator excluded this agent from offers, by draining or deactivating it.
    pub fn is_deactivated(&self, id: &AgentId) -> bool {
        self.state.marks.contains_key(id)
    }

    /// Applies an operation that the registry has stored.
    pub fn on_stored(&mut self, operation: &Operation) {
        crate::registry::note_for_operators(&mut self.state, operation);
    }

    /// Forgets an agent that the registry no longer has.
    pub fn forget(&mut self, id: &AgentId) {
        self.state.forget(id);
    }

    /// Requests a check of this agent at the end of the current input.
    pub fn check_later(&mut self, id: &AgentId) {
        self.due.insert(id.clone());
    }

    /// Removes this agent from the agents that will be checked once the leader has handled the
    /// current input.
    pub fn skip_check(&mut self, id: &AgentId) {
        self.due.remove(id);
    }

    /// Removes and returns the agents that have changed, and must therefore be checked at the end
    /// of the current input.
    pub fn take_due(&mut self) -> BTreeSet<AgentId> {
        mem::take(&mut self.due)
    }
}

/// Methods that track the operator requests that the leader has not answered yet.
impl Operator {
    /// How many requests are open. Requests whose own operation about an agent or framework is
    /// being stored are counted elsewhere: see
    /// [`Leading::requests`](super::super::Leading::requests).
    pub fn open(&self) -> usize {
        let waiting: usize = self.waiting.values().map(VecDeque::len).sum();
        let under_way = usize::from(self.under_way.is_some());
        self.queue.len() + waiting + self.awaited.len() + under_way
    }

    /// Whether the registry is storing the operation of an operator's request that is not about one
    /// particular agent.
    pub fn is_busy(&self) -> bool {
        self.under_way.is_some()
    }

    /// Records that the registry operation for request `id` is being stored. Only for requests that
    /// are not about one particular agent; at most one of those is stored at a time.
    pub fn begin(&mut self, id: RequestId) {
        let before = self.under_way.replace(id);
        assert!(before.is_none(), "only one request is stored at a time");
    }

    /// Records that no request's operation is being stored any longer, and returns the id of the
    /// request that was in progress.
    pub fn finish(&mut self) -> RequestId {
        let id = self.under_way.take();
        id.expect("only requested operations are stored")
    }

    /// Queues a request behind the one whose operation is being stored.
    pub fn enqueue(&mut self, id: RequestId, request: Request) {
        self.queue.push_back((id, request));
    }

    pub fn queued(&self) -> usize {
        self.queue.len()
    }

    pub fn next_queued(&mut self) -> Option<(RequestId, Request)> {
        self.queue.pop_front()
    }

    /// Queues a request until another operation about its agent is stored.
    pub fn wait_for(&mut self, agent: &AgentId, id: RequestId, request: Request) {
        let waiting = self.waiting.entry(agent.clone());
        waiting.or_default().push_back((id, request));
    }

    /// How many requests wait for an operation about this agent.
    pub fn waiting_for(&self, agent: &AgentId) -> usize {
        self.waiting.get(agent).map_or(0, VecDeque::len)
    }

    pub fn next_waiting_for(&mut self, agent: &AgentId) -> Option<(RequestId, Request)> {
        let waiting = self.waiting.get_mut(agent)?;
        let next = waiting.pop_front();
        if waiting.is_empty() {
            self.waiting.remove(agent);
        }
        next
    }

    /// Records that `request` is to be answered once the agent reports the outcome of the operation
    /// `uuid`.
    pub fn await_outcome(&mut self, uuid: OperationUuid, request: RequestId) {
        let overdue = false;
        let awaited = Awaited { request, overdue };
        self.awaited.insert(uuid, awaited);
    }

    /// Removes and returns the operator's request that is waiting for the outcome of this
    /// operation, if there is one.
    pub fn take_awaiting(&mut self, uuid: OperationUuid) -> Option<RequestId> {
        Some(self.awaited.remove(&uuid)?.request)
    }

    /// Whether a request still waits for the outcome of this operation, and was already waiting at
    /// the previous call for this operation. Marks the request for the next call.
    pub fn is_overdue(&mut self, uuid: OperationUuid) -> bool {
        let awaited = self.awaited.get_mut(&uuid);
        awaited.is_some_and(|awaited| mem::replace(&mut awaited.overdue, true))
    }
}
