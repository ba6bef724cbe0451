//! The records of agents, and which of them belong to the cluster. Only this file changes them.

mod invariants;

use super::agent::{Agent, Executor, Ping};
use super::pending::{Pending, PendingOperations};
use crate::registry::{Admission, REMOVED_AGENTS_MAX, Registry, Tombstones, Unreachable};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::ops;
use serde::{Deserialize, Serialize};
use tepui_core::allocator::arena::{AgentIndex, Arena, FrameworkIndex};
use tepui_core::ids::{AgentId, ExecutorId, Peer};
use tepui_core::message::agent::AgentRun;
use tepui_core::model::AgentInfo;
use tepui_core::resources::Resources;
use tepui_core::time::Wall;
use tepui_core::wire;

/// All agents. Each agent that is admitted in the registry is either registered with this leader,
/// or listed in `recovered`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Agents {
    arena: Arena<AgentId, Agent>,
    by_id: BTreeMap<AgentId, AgentIndex>,
    /// Agents that were admitted under an earlier leader and have not returned to this one.
    recovered: BTreeMap<AgentId, Arc<Admission>>,
    /// Agents that have re-registered with this leader but have not answered a ping yet. Their
    /// reports may have been delayed on connections that they have closed since, so an earlier
    /// leader may already have sent newer statuses to schedulers.
    unconfirmed: BTreeSet<AgentId>,
    unreachable: BTreeMap<AgentId, Unreachable>,
    gone: BTreeMap<AgentId, Wall>,
    removed: Tombstones<AgentId>,
    /// Operations about agents that are being stored.
    pub pending: PendingOperations,
    /// Agents that unregistered while another registry operation for them was being stored. They
    /// are removed as soon as that operation is complete.
    leaving: BTreeSet<AgentId>,
    /// Agent ids by the nonce of their first registration, for all agents that are admitted,
    /// unreachable, or being admitted.
    registrations: BTreeMap<u64, AgentId>,
    nonces: BTreeMap<AgentId, u64>,
    /// Agents to be marked unreachable, in the order in which they stopped answering.
    removals: BTreeMap<u64, AgentId>,
    removals_next: u64,
    /// The prefix of all ids that this leader creates.
    prefix: Arc<str>,
    /// The number that goes into the id of the next new agent.
    next: u64,
    /// The agents of the previous release that have registered with this leader.
    #[serde(default)]
    outdated: BTreeSet<AgentId>,
}

impl Agents {
    pub fn recover(registry: &Registry, prefix: Arc<str>) -> Agents {
        let mut agents = Agents {
            recovered: registry.admitted().clone(),
            unreachable: registry.unreachable().clone(),
            gone: registry.gone().clone(),
            removed: registry.removed().clone(),
            prefix,
            ..Agents::default()
        };
        let unreachable = registry.unreachable().iter();
        let admissions = registry
            .admitted()
            .iter()
            .chain(unreachable.map(|(id, marked)| (id, &marked.admission)));
        for (id, admission) in admissions {
            if let Some(nonce) = admission.nonce {
                agents.remember_nonce(id, nonce);
            }
        }
        agents
    }

    /// How many agents have registered with this leader.
    pub fn len(&self) -> usize {
        self.arena.len()
    }

    /// The registered agents.
    pub fn iter(&self) -> impl Iterator<Item = (AgentIndex, &Agent)> {
        self.arena.iter()
    }

    /// The registered agents, by id.
    pub fn by_id(&self) -> impl Iterator<Item = (&AgentId, AgentIndex)> {
        self.by_id.iter().map(|(id, index)| (id, *index))
    }

    pub fn get(&self, index: AgentIndex) -> Option<&Agent> {
        self.arena.get(index)
    }

    pub fn find(&self, id: &AgentId) -> Option<AgentIndex> {
        self.by_id.get(id).copied()
    }

    /// Agents that were admitted under an earlier leader and have not returned to this one.
    pub fn recovered(&self) -> &BTreeMap<AgentId, Arc<Admission>> {
        &self.recovered
    }

    pub fn unreachable(&self) -> &BTreeMap<AgentId, Unreachable> {
        &self.unreachable
    }

    /// The `AgentInfo` that the registry stores for an admitted or unreachable agent.
    pub fn info(&self, id: &AgentId) -> Option<&Arc<AgentInfo>> {
        let registered = self.find(id).map(|index| &self.arena[index].info);
        let missing = || Some(&self.recovered.get(id)?.info);
        let unreachable = || Some(&self.unreachable.get(id)?.admission.info);
        registered.or_else(missing).or_else(unreachable)
    }

    pub fn unreachable_since(&self, id: &AgentId) -> Option<Wall> {
        Some(self.unreachable.get(id)?.since)
    }

    pub fn gone(&self) -> &BTreeMap<AgentId, Wall> {
        &self.gone
    }

    /// Whether the agent is admitted or unreachable, according to the registry.
    pub fn is_of_the_cluster(&self, id: &AgentId) -> bool {
        self.by_id.contains_key(id)
            || self.recovered.contains_key(id)
            || self.unreachable.contains_key(id)
    }

    /// Whether the agent was removed permanently: no agent may return under this id.
    pub fn is_removed(&self, id: &AgentId) -> bool {
        self.gone.contains_key(id) || self.removed.contains(id)
    }

    /// Whether the agent has re-registered with this leader but has not answered a ping yet.
    pub fn is_unconfirmed(&self, id: &AgentId) -> bool {
        self.unconfirmed.contains(id)
    }

    /// Whether this agent's state is still undecided. Meanwhile, requests for the state of its
    /// tasks are not answered, because any answer could be wrong.
    pub fn is_in_transition(&self, id: &AgentId) -> bool {
        self.recovered.contains_key(id)
            || self.pending.get(id).is_some_and(Pending::is_transition)
            || self.unconfirmed.contains(id)
    }

    /// Whether the state of any agent that may have tasks is still unsettled: it has not
    /// re-registered with this leader, its re-registration is not confirmed yet, or a change of its
    /// state is being stored.
    pub fn any_in_transition(&self) -> bool {
        !self.recovered.is_empty()
            || !self.unconfirmed.is_empty()
            || self
                .pending
                .values()
                .any(|pending| pending.is_transition() && !matches!(pending, Pending::Admit { .. }))
    }
}

/// Methods for agents that join or leave the cluster.
impl Agents {
    /// Generates an unused id for a new agent.
    pub fn next_id(&mut self) -> AgentId {
        loop {
            let text = alloc::format!("{}-S{}", self.prefix, self.next);
            self.next += 1;
            let id = AgentId::new(&text).expect("a ballot and a number make an id");
            // Skip an id that is already in use. Ids are predictable, so an agent may have
            // re-registered under this id before the leader assigned it.
            let is_used = self.is_of_the_cluster(&id) || self.is_removed(&id);
            if !is_used && !self.pending.contains(&id) {
                return id;
            }
        }
    }

    /// The agent that has registered with this nonce, or is being admitted with it.
    pub fn registered_with(&self, nonce: u64) -> Option<&AgentId> {
        self.registrations.get(&nonce)
    }

    pub fn nonce(&self, id: &AgentId) -> Option<u64> {
        self.nonces.get(id).copied()
    }

    pub fn remember_nonce(&mut self, id: &AgentId, nonce: u64) {
        self.registrations.insert(nonce, id.clone());
        self.nonces.insert(id.clone(), nonce);
    }

    /// Records the wire version with which an agent has registered.
    pub fn note_version(&mut self, id: &AgentId, version: u16) {
        if version < wire::VERSION {
            self.outdated.insert(id.clone());
        } else {
            self.outdated.remove(id);
        }
    }

    /// The lowest wire version among the registered agents.
    pub fn oldest_version(&self) -> u16 {
        if self.outdated.is_empty() {
            wire::VERSION
        } else {
            wire::PREVIOUS
        }
    }

    pub fn forget_nonce(&mut self, id: &AgentId) {
        self.outdated.remove(id);
        if let Some(nonce) = self.nonces.remove(id) {
            self.registrations.remove(&nonce);
        }
    }

    /// Adds an agent that is admitted in the registry. It is not connected yet, and has no
    /// resources to offer.
    pub fn insert(&mut self, info: &Arc<AgentInfo>, run: AgentRun, at: Wall) -> AgentIndex {
        let id = info.id.clone().expect("an admitted agent has an id");
        let index = self.arena.insert(Agent {
            id: id.clone(),
            info: info.clone(),
            run,
            peer: None,
            newest: None,
            ping: Ping::default(),
            executors: BTreeMap::new(),
            total: Resources::EMPTY,
            shrank: false,
            registered_at: at,
            reregistered_at: None,
            drain_started_at: None,
            full: false,
            empty: false,
            has_unlisted_mounts: false,
        });
        let before = self.by_id.insert(id, index);
        assert!(before.is_none(), "an agent is inserted only once");
        index
    }

    /// Removes the record of a registered agent.
    pub fn remove(&mut self, index: AgentIndex) -> Agent {
        self.cancel_removal(index);
        let agent = self.arena.remove(index);
        let agent = agent.expect("the caller has found the agent");
        self.by_id.remove(&agent.id);
        self.unconfirmed.remove(&agent.id);
        self.outdated.remove(&agent.id);
        agent
    }

    /// Records that an agent listed in the registry has registered with this leader for the first
    /// time since the election. The agent counts as unconfirmed until it answers a ping.
    pub fn on_first_return(&mut self, id: &AgentId) {
        self.recovered.remove(id);
        self.unconfirmed.insert(id.clone());
    }

    /// Records that the agent has answered a ping. Returns whether this is its first answer since
    /// it re-registered with this leader.
    pub fn confirm(&mut self, index: AgentIndex) -> bool {
        self.unconfirmed.remove(&self.arena[index].id)
    }

    /// Records that the registry has marked the agent unreachable, whether or not the agent had
    /// registered with this leader.
    pub fn on_marked_unreachable(&mut self, id: &AgentId, since: Wall) {
        let admission = match self.find(id) {
            Some(index) => Arc::new(self.admission_of(&self.arena[index])),
            None => {
                let recovered = self.recovered.remove(id);
                recovered.expect("only admitted agents are marked unreachable")
            }
        };
        let marked = Unreachable { since, admission };
        self.unreachable.insert(id.clone(), marked);
    }

    /// Records that the registry lists the agent as admitted again.
    pub fn on_marked_reachable(&mut self, id: &AgentId) {
        self.unreachable.remove(id);
        self.unconfirmed.insert(id.clone());
    }

    pub fn on_marked_gone(&mut self, id: &AgentId, at: Wall) {
        self.gone.insert(id.clone(), at);
    }

    pub fn on_removed(&mut self, id: &AgentId) {
        self.removed.insert(id.clone(), REMOVED_AGENTS_MAX);
    }

    /// Removes the records of an agent that will never return. The agent may have been unreachable,
    /// or may not have registered with this leader yet.
    pub fn forget(&mut self, id: &AgentId) {
        self.recovered.remove(id);
        self.unreachable.remove(id);
        self.leaving.remove(id);
        self.forget_nonce(id);
    }

    /// Forgets an unreachable agent that the registry has pruned because of its age.
    pub fn forget_unreachable(&mut self, id: &AgentId) {
        self.unreachable.remove(id);
        self.forget_nonce(id);
    }

    /// Forgets a gone agent whose timestamp the registry has pruned.
    pub fn forget_gone(&mut self, id: &AgentId) {
        if self.gone.remove(id).is_some() {
            self.on_removed(id);
        }
    }

    /// Sets or clears the flag that an agent has unregistered and waits to be removed.
    pub fn set_leaving(&mut self, id: &AgentId, leaves: bool) {
        if leaves {
            self.leaving.insert(id.clone());
        } else {
            self.leaving.remove(id);
        }
    }

    pub fn is_leaving(&self, id: &AgentId) -> bool {
        self.leaving.contains(id)
    }

    /// The record that the registry should have of an agent, for comparison with the registry.
    fn admission_of(&self, agent: &Agent) -> Admission {
        Admission {
            info: agent.info.clone(),
            nonce: self.nonce(&agent.id),
        }
    }
}

/// Methods that track the agents' connections and what the agents report.
impl Agents {
    /// Binds an agent to a connection. Returns the agent's previous connection.
    pub fn connect(&mut self, index: AgentIndex, peer: Peer) -> Option<Peer> {
        let agent = &mut self.arena[index];
        agent.newest = Some(peer);
        agent.peer.replace(peer)
    }

    pub fn disconnect(&mut self, index: AgentIndex) {
        self.arena[index].peer = None;
    }

    pub fn on_reregistered(&mut self, index: AgentIndex, run: AgentRun, at: Wall) {
        let agent = &mut self.arena[index];
        agent.run = run;
        agent.reregistered_at = Some(at);
    }

    /// Replaces an agent's description by the one that the registry has now.
    pub fn describe(&mut self, index: AgentIndex, info: &Arc<AgentInfo>) {
        self.arena[index].info = info.clone();
    }

    /// Sets an agent's total resources, from which its offers are created.
    pub fn set_total(&mut self, index: AgentIndex, total: Resources) {
        self.arena[index].total = total;
    }

    /// Records that the agent returned without some of its earlier resources, which may be in use.
    pub fn on_shrunk(&mut self, index: AgentIndex) {
        self.arena[index].shrank = true;
    }

    pub fn set_full(&mut self, index: AgentIndex, full: bool) {
        self.arena[index].full = full;
    }

    pub fn set_empty(&mut self, index: AgentIndex, empty: bool) {
        self.arena[index].empty = empty;
    }

    pub fn set_unlisted_mounts(&mut self, index: AgentIndex, may_have: bool) {
        self.arena[index].has_unlisted_mounts = may_have;
    }

    /// Notes when this leader started to drain the agent.
    pub fn set_drain_start(&mut self, index: AgentIndex, at: Option<Wall>) {
        self.arena[index].drain_started_at = at;
    }

    pub fn insert_executor(
        &mut self,
        index: AgentIndex,
        framework: FrameworkIndex,
        executor: Executor,
    ) {
        let key = (framework, executor.info.executor_id.clone());
        let before = self.arena[index].executors.insert(key, executor);
        assert!(before.is_none(), "an executor runs once on an agent");
    }

    pub fn presume_executor(
        &mut self,
        index: AgentIndex,
        key: &(FrameworkIndex, ExecutorId),
        is_presumed: bool,
    ) {
        let executor = self.arena[index].executors.get_mut(key);
        executor.expect("the caller has found it").is_presumed = is_presumed;
    }

    pub fn remove_executor(
        &mut self,
        index: AgentIndex,
        framework: FrameworkIndex,
        id: &ExecutorId,
    ) -> Option<Executor> {
        let key = (framework, id.clone());
        self.arena[index].executors.remove(&key)
    }
}

/// Methods for unresponsive agents.
impl Agents {
    /// Records that the leader has sent a ping to this agent, and is waiting for the answer.
    pub fn on_pinged(&mut self, index: AgentIndex) {
        self.arena[index].ping.waits = true;
    }

    /// Counts the last ping as missed if it was not answered.
    pub fn count_missed(&mut self, index: AgentIndex) -> Ping {
        let ping = &mut self.arena[index].ping;
        if ping.waits {
            ping.missed = ping.missed.saturating_add(1);
        }
        *ping
    }

    /// Records the time at which the agent became unresponsive, unless it is already recorded.
    pub fn on_silent(&mut self, index: AgentIndex, at: Wall) {
        self.arena[index].ping.silent_since.get_or_insert(at);
    }

    /// How many agents wait to be marked unreachable.
    pub fn removals(&self) -> usize {
        self.removals.len()
    }

    /// Adds an agent that does not answer to the queue of agents to be marked unreachable.
    pub fn queue_removal(&mut self, index: AgentIndex) {
        let id = self.arena[index].id.clone();
        let place = self.queue(id);
        self.arena[index].ping.removal = Some(place);
    }

    /// Adds all agents that did not return after the election to the queue of agents to be marked
    /// unreachable.
    pub fn queue_missing(&mut self) {
        let queued: BTreeSet<AgentId> = self.removals.values().cloned().collect();
        let silent: Vec<AgentId> = self
            .recovered
            .keys()
            .filter(|id| !self.pending.contains(id) && !queued.contains(*id))
            .cloned()
            .collect();
        for id in silent {
            self.queue(id);
        }
    }

    fn queue(&mut self, id: AgentId) -> u64 {
        let place = self.removals_next;
        self.removals_next += 1;
        self.removals.insert(place, id);
        place
    }

    /// Takes the next agent from the queue. `None` if the agent has returned or was removed since
    /// it was queued.
    pub fn next_removal(&mut self) -> Option<AgentId> {
        let (place, id) = self.removals.pop_first()?;
        let Some(index) = self.find(&id) else {
            return self.recovered.contains_key(&id).then_some(id);
        };
        let ping = &mut self.arena[index].ping;
        if ping.removal != Some(place) {
            // Skip this outdated queue entry. The agent was queued for removal because it was
            // missing after the election, but it has returned since.
            return None;
        }
        ping.removal = None;
        Some(id)
    }

    /// Resets the agent's missed pings and cancels its removal. Returns whether a removal was
    /// queued.
    pub fn cancel_removal(&mut self, index: AgentIndex) -> bool {
        let ping = &mut self.arena[index].ping;
        ping.missed = 0;
        ping.waits = false;
        ping.silent_since = None;
        match ping.removal.take() {
            Some(place) => self.removals.remove(&place).is_some(),
            None => false,
        }
    }
}

impl ops::Index<AgentIndex> for Agents {
    type Output = Agent;
    fn index(&self, index: AgentIndex) -> &Agent {
        &self.arena[index]
    }
}
