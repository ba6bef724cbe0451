//! Tracks registry operations on agents until the registry has stored them. Each agent has at most
//! one pending operation, so that its operations cannot overtake each other.

use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use serde::{Deserialize, Serialize};
use tepui_core::ids::{AgentId, Peer};
use tepui_core::message::agent::{AgentRun, Reregistration};
use tepui_core::message::operator::RequestId;
use tepui_core::resources::Resources;

/// An operation about one agent, with the request or connection that waits for its result.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Pending {
    /// An agent has registered for the first time, and waits to be admitted to the cluster.
    Admit {
        run: AgentRun,
        /// Reservations and volumes that the agent already has.
        kept: Resources,
        /// The connection to answer; `None` if it broke in the meantime.
        peer: Option<Peer>,
    },
    /// The agent has not answered for too long, and is being marked unreachable. If it re-registers
    /// before that is stored, the re-registration waits in `held`.
    MarkUnreachable { held: Option<Returning> },
    /// The agent returned after it was marked unreachable, or after the registry forgot it.
    MarkReachable { returning: Returning },
    /// The agent returned with a changed description.
    Update { returning: Returning },
    /// An operator marked the agent gone, or the agent was drained with `mark_gone`.
    MarkGone { asked: Option<RequestId> },
    /// Changes the agent's drain or deactivation mark: an operator drains, deactivates or
    /// reactivates the agent, or its drain is complete.
    Mark { asked: Option<RequestId> },
    /// Removes the agent, because it unregistered or its machine is down.
    Remove,
}

/// An agent that re-registers.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Returning {
    /// The connection on which the agent re-registered. `None` if that connection has since broken.
    pub peer: Option<Peer>,
    pub report: Arc<Reregistration>,
    /// Whether the agent must be sent its id, because it repeated its first registration instead of
    /// re-registering.
    pub tell_id: bool,
}

impl Returning {
    /// Whether this report is older than a report from the agent's run `run` on the connection
    /// `peer`. Runs are compared first, then connections.
    pub fn is_older_than(&self, run: AgentRun, peer: Option<Peer>) -> bool {
        (self.report.run, self.peer) < (run, peer)
    }
}

impl Pending {
    /// The connection on which the agent waits for an answer.
    fn peer(&self) -> Option<Peer> {
        match self {
            Pending::Admit { peer, .. } => *peer,
            Pending::MarkUnreachable { held } => held.as_ref().and_then(|held| held.peer),
            Pending::MarkReachable { returning } | Pending::Update { returning } => returning.peer,
            Pending::MarkGone { .. } | Pending::Mark { .. } | Pending::Remove => None,
        }
    }

    /// Whether the operation decides if the agent and its tasks belong to the cluster.
    pub fn is_transition(&self) -> bool {
        !matches!(self, Pending::Mark { .. })
    }

    /// The operator's request that caused the operation, if any.
    pub fn asked(&self) -> Option<RequestId> {
        match self {
            Pending::MarkGone { asked } | Pending::Mark { asked } => *asked,
            Pending::Admit { .. }
            | Pending::MarkUnreachable { .. }
            | Pending::MarkReachable { .. }
            | Pending::Update { .. }
            | Pending::Remove => None,
        }
    }

    /// Clears the connection on which the agent would be answered. Call this when that connection
    /// has broken.
    fn forget_peer(&mut self) {
        match self {
            Pending::Admit { peer, .. } => *peer = None,
            Pending::MarkUnreachable { held: Some(held) } => held.peer = None,
            Pending::MarkReachable { returning } | Pending::Update { returning } => {
                returning.peer = None;
            }
            Pending::MarkUnreachable { held: None }
            | Pending::MarkGone { .. }
            | Pending::Mark { .. }
            | Pending::Remove => {}
        }
    }
}

/// All operations about agents that are being stored.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct PendingOperations {
    by_agent: BTreeMap<AgentId, Pending>,
    /// Connections that wait for an agent's operation, with the agent's id.
    waiting: BTreeMap<Peer, AgentId>,
}

impl PendingOperations {
    pub fn is_empty(&self) -> bool {
        self.by_agent.is_empty()
    }

    pub fn contains(&self, id: &AgentId) -> bool {
        self.by_agent.contains_key(id)
    }

    pub fn get(&self, id: &AgentId) -> Option<&Pending> {
        self.by_agent.get(id)
    }

    pub fn values(&self) -> impl Iterator<Item = &Pending> {
        self.by_agent.values()
    }

    /// The agent whose operation this connection waits for.
    pub fn awaited_by(&self, peer: Peer) -> Option<&AgentId> {
        self.waiting.get(&peer)
    }

    pub fn begin(&mut self, id: &AgentId, pending: Pending) {
        if let Some(peer) = pending.peer() {
            self.waiting.insert(peer, id.clone());
        }
        let before = self.by_agent.insert(id.clone(), pending);
        assert!(before.is_none(), "one operation at a time for each agent");
    }

    /// Removes and returns the operation about an agent, after it was stored or refused.
    pub fn finish(&mut self, id: &AgentId) -> Option<Pending> {
        let pending = self.by_agent.remove(id)?;
        if let Some(peer) = pending.peer() {
            self.waiting.remove(&peer);
        }
        Some(pending)
    }

    /// Handles a connection that broke while its agent's registration is being stored: there is no
    /// connection left to answer.
    pub fn forget_peer(&mut self, gone: Peer) {
        if let Some(id) = self.waiting.remove(&gone)
            && let Some(pending) = self.by_agent.get_mut(&id)
            && pending.peer() == Some(gone)
        {
            pending.forget_peer();
        }
    }

    /// Handles a new agent that repeats its first registration while the registry is still storing
    /// its admission. Only the newest registration will be answered. Returns false if the agent is
    /// not being admitted.
    pub fn repeat_admission(&mut self, id: &AgentId, run: AgentRun, peer: Peer) -> bool {
        let Some(Pending::Admit {
            run: newest,
            peer: answer,
            ..
        }) = self.by_agent.get_mut(id)
        else {
            return false;
        };
        if (run, Some(peer)) >= (*newest, *answer) {
            *newest = run;
            if let Some(before) = answer.replace(peer) {
                self.waiting.remove(&before);
            }
            self.waiting.insert(peer, id.clone());
        }
        true
    }

    /// Holds an agent's return until the operation about the agent is stored. Only the newest
    /// return is held. If `returning` is older than the held one, it is returned as the error. Some
    /// operations do not allow a return to be held: it is then ignored, since the agent retries.
    pub fn hold(&mut self, id: &AgentId, returning: Returning) -> Result<(), Returning> {
        let before = match self.by_agent.get_mut(id) {
            Some(Pending::MarkUnreachable { held }) => held,
            Some(
                Pending::MarkReachable { returning: held } | Pending::Update { returning: held },
            ) if held.report.info == returning.report.info => {
                return Self::replace(&mut self.waiting, id, held, returning);
            }
            // In any other pending state, ignore this registration. The agent will retry, and gets
            // its answer then.
            _ => return Ok(()),
        };
        if let Some(held) = before {
            return Self::replace(&mut self.waiting, id, held, returning);
        }
        if let Some(peer) = returning.peer {
            self.waiting.insert(peer, id.clone());
        }
        *before = Some(returning);
        Ok(())
    }

    fn replace(
        waiting: &mut BTreeMap<Peer, AgentId>,
        id: &AgentId,
        held: &mut Returning,
        returning: Returning,
    ) -> Result<(), Returning> {
        if returning.is_older_than(held.report.run, held.peer) {
            return Err(returning);
        }
        if let Some(peer) = held.peer {
            waiting.remove(&peer);
        }
        if let Some(peer) = returning.peer {
            waiting.insert(peer, id.clone());
        }
        *held = returning;
        Ok(())
    }
}
