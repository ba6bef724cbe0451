//! A leading master: agents, frameworks, offers and tasks.
//!
//! [`Leading`] exists only while the master leads: a master that does not lead keeps none of this
//! state. What must survive a change of leader is in the [`registry`](crate::registry); agents
//! report everything else again when they re-register, and frameworks when they subscribe.
//!
//! # Map
//!
//! [`Leading`] is composed of owners, such as `Agents` and `Tasks`. Each has a file `records`, the
//! only place where its data is changed; all other code has shared references. The other files
//! contain functions of [`Leading`], which coordinate several owners:
//!
//! - `agents`: how agents register, return, and are lost; their executors.
//! - `frameworks`: how schedulers subscribe, fail over and stay absent; their calls.
//! - `offers`: how offers are made, rescinded and accepted.
//! - `claims`: how capacity is held, and tasks are preempted, for work that fits no offer.
//! - `tasks`: how tasks change; status updates, kills and reconciliation.
//! - `operations`: reservations and volumes.
//! - `mounts`: named volumes, which tasks mount by reference.
//! - `maintenance`: machines on the schedule, and inverse offers.
//! - `operator`: operators' requests, quotas, weights and the whitelist.
//!
//! `allocation` wraps the allocator. `read` contains the views of the state for operators and
//! tools.

mod agents;
mod allocation;
mod claims;
mod effect;
mod frameworks;
mod handovers;
mod input;
mod invariants;
mod maintenance;
mod mounts;
mod notice;
mod offers;
mod operations;
mod operator;
mod out;
mod read;
mod tasks;

#[cfg(test)]
mod tests;

pub use agents::{AgentWait, Conflict, ConflictKind, WaitReason};
pub use effect::Effect;
pub use input::Input;
pub use invariants::{Checked, INVARIANTS};
pub use notice::{Notice, Probe};
pub use offers::{OfferMemory, OfferOutcome, PAST_OFFERS_MAX, PastOffer};
pub use operator::Whitelist;
pub use read::{
    AgentPart, ClaimView, EndedPart, EndedTaskPart, FrameworkFigures, FrameworkPart,
    HOARDING_AFTER, Hoarder, KnownTask, LostPart, MaintenanceStatus, RoleView, Snapshot, Summary,
    TaskPart, VictimView, Waiting,
};
pub use tepui_core::settings::{Config, RateLimit};

use crate::LaunchReader;
use crate::log::Ballot;
use crate::registry::{Operation, Registry};
use agents::{Agents, Duplicates, Pending, Waits};
use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use alloc::vec::Vec;
use allocation::Allocation;
use claims::Claims;
use frameworks::Frameworks;
use maintenance::InverseOffers;
use offers::Offers;
use operations::Operations;
use operator::Operator;
use out::Out;
use serde::{Deserialize, Serialize};
use tasks::Tasks;
use tepui_core::access::{Access, Mode};
use tepui_core::allocator::arena::{AgentIndex, FrameworkIndex};
use tepui_core::ids::Peer;
use tepui_core::machine::Machine;
use tepui_core::message::agent::ToAgent;
use tepui_core::model::MasterInfo;
use tepui_core::outbox::Outbox;
use tepui_core::rng::Rng;
use tepui_core::time::{Now, Time, Wall};
use tepui_core::timers::Timers;

/// The agent or framework that uses a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Owner {
    Agent(AgentIndex),
    Framework(FrameworkIndex),
}

/// The timers of a leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
enum Timer {
    /// When this timer fires, the agents that have not re-registered since the election are marked
    /// unreachable.
    Reregister,
    /// The wait between two removals is over, so the leader may mark the next agent as unreachable.
    Removal,
    /// The next ping of an agent is due.
    Ping(AgentIndex),
    /// The framework's failover timeout expires.
    Failover(FrameworkIndex),
    /// Records schedulers as absent in the registry once they have been disconnected for long
    /// enough.
    Absences,
    /// The next heartbeat of a framework's event stream is due.
    Heartbeat(FrameworkIndex),
    /// The offer with this number expires.
    Offer(u64),
    /// The next allocation cycle is due.
    Allocate,
    /// Inverse offers are sent for agents whose machines have scheduled maintenance.
    Maintenance,
    /// When this timer fires, the leader removes outdated records of duplicate agents.
    Duplicates,
    /// Claims are planned, and their overdue holds end.
    Claims,
    /// The resources of ended tasks that no replacement needs become free.
    Vacancies,
}

/// The state of a leading master. It exists only while the master leads.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Leading {
    /// The cluster's id; zero if it is unknown.
    cluster: u64,
    config: Config,
    ballot: Ballot,
    me: MasterInfo,
    elected_at: Now,
    agents: Agents,
    waits: Waits,
    duplicates: Duplicates,
    frameworks: Frameworks,
    tasks: Tasks,
    offers: Offers,
    operations: Operations,
    inverse: InverseOffers,
    operator: Operator,
    allocation: Allocation,
    /// For each connection, the agent or framework that uses it.
    peers: BTreeMap<Peer, Owner>,
    timers: Timers<Timer>,
    /// The earliest time at which the next agent may be marked unreachable.
    removal_permit_at: Time,
    /// The time of the last tick in which this leader marked agents as unreachable, and how many
    /// agents it marked in that tick.
    given_up: (Time, usize),
    /// A copy of the registry's access state.
    access: Access,
    #[serde(skip)]
    pub(super) launch_reader: Option<LaunchReader>,
    /// The hosts whose agents may be offered. `None` allows all agents.
    pub(super) whitelist: Option<Whitelist>,
    #[serde(default)]
    claims: Claims,
    /// A copy of the registry's directory of named volumes.
    #[serde(default)]
    volumes: Option<mounts::Published>,
    /// The version of the registry that `volumes` was last compared with.
    #[serde(default)]
    volumes_read_at: Option<u64>,
    #[serde(default)]
    pub(crate) handovers: handovers::Handovers,
}

/// The beginning of all ids that this leader creates. No other leader creates such ids, in this
/// cluster or another: without the cluster's id, a scheduler that connects to the wrong cluster
/// could be mistaken for one of its frameworks.
fn prefix(cluster: u64, ballot: Ballot) -> Arc<str> {
    match cluster as u32 {
        0 => alloc::format!("{ballot}").into(),
        cluster => alloc::format!("{cluster:08x}-{ballot}").into(),
    }
}

impl Leading {
    /// Creates the state of a new leader. `ballot` is the ballot with which `me` was elected.
    /// `registry` is the state that the masters agreed on at that time, which already records `me`
    /// as the leader.
    #[must_use]
    pub fn new(
        config: &Config,
        rng: &Rng,
        ballot: Ballot,
        me: MasterInfo,
        registry: &Registry,
        now: Now,
    ) -> Leading {
        let mut timers = Timers::default();
        let prefix = prefix(registry.cluster(), ballot);
        let agents = Agents::recover(registry, prefix.clone());
        if !agents.recovered().is_empty() {
            timers.set(Timer::Reregister, now.mono + config.failover_timeout());
        }
        let frameworks = Frameworks::recover(registry, config, prefix.clone());
        if !frameworks.absent().is_empty() {
            timers.set(Timer::Absences, now.mono + config.failover_precision);
        }
        let mut allocation = Allocation::new(rng, config);
        for (role, weight) in &registry.operator().weights {
            allocation.set_weight(role, *weight);
        }
        let quotas = registry.operator().quotas.clone();
        if !quotas.is_empty() {
            allocation.set_quotas(&Vec::from_iter(quotas));
            let percent = usize::from(config.quota_recovery_agents_percent);
            let until = now.mono + config.quota_recovery_timeout;
            allocation.pause(agents.recovered().len() * percent / 100, until);
        }
        Leading {
            cluster: registry.cluster(),
            config: config.clone(),
            ballot,
            me,
            elected_at: now,
            agents,
            waits: Waits::default(),
            duplicates: Duplicates::default(),
            frameworks,
            tasks: Tasks::new(config),
            offers: Offers::new(prefix),
            // Derive the random generator from this leader's ballot, so that two leaders never
            // generate the same operation ids.
            operations: Operations::new(rng.fork(&alloc::format!("operations {ballot}"))),
            inverse: InverseOffers::default(),
            operator: Operator::recover(registry),
            allocation,
            peers: BTreeMap::new(),
            timers,
            removal_permit_at: now.mono,
            given_up: (now.mono, 0),
            access: registry.access().clone(),
            launch_reader: None,
            whitelist: None,
            claims: Claims::default(),
            volumes: None,
            volumes_read_at: None,
            handovers: handovers::Handovers::default(),
        }
    }

    /// Updates the leader's copy of the access state, such as the cluster's security mode and
    /// hosts, if it has changed in the registry.
    pub(super) fn follow_access(&mut self, registry: &Registry) {
        if self.access.revision != registry.access().revision {
            self.access = registry.access().clone();
        }
    }

    /// Whether the cluster is secure or is being secured, so that agents are not trusted.
    fn is_guarded(&self) -> bool {
        self.access.mode != Mode::Open
    }

    /// The ballot that this leader was elected with.
    #[must_use]
    pub const fn ballot(&self) -> Ballot {
        self.ballot
    }

    /// The leader's own address and id.
    #[must_use]
    pub const fn me(&self) -> &MasterInfo {
        &self.me
    }

    /// The leader's timeouts and limits.
    #[must_use]
    pub const fn config(&self) -> &Config {
        &self.config
    }

    /// The oldest wire version among the registered agents.
    pub(super) fn oldest_agent_version(&self) -> u16 {
        self.agents.oldest_version()
    }

    /// When this leader was elected.
    #[must_use]
    pub const fn elected_at(&self) -> Wall {
        self.elected_at.wall
    }
}

impl Machine for Leading {
    type Input = Input;
    type Effect = Effect;

    fn handle(&mut self, now: Now, input: Input, fx: &mut Outbox<Effect>) {
        let out = &mut Out { now, fx };
        self.allocation.advance(now.mono);
        match input {
            Input::Tick => self.on_tick(out),
            Input::FromAgent { peer, message } => self.on_agent(peer, message, out),
            Input::FromScheduler { peer, message } => self.on_call(peer, None, message, out),
            Input::FromPrincipal {
                peer,
                subscriber,
                message,
            } => self.on_call(peer, Some(subscriber), message, out),
            Input::RightsChanged { peer, subscriber } => {
                self.on_rights_changed(peer, &subscriber.rights, out);
            }
            Input::Whitelist(hosts) => self.on_whitelist(hosts, out),
            Input::Disconnected { peer } => self.on_disconnected(peer, out),
            Input::Operator { id, request } => self.on_request(id, request, out),
            Input::Stored { operation, result } => match result {
                Ok(()) => self.on_operation_stored(&operation, out),
                Err(why) => self.on_operation_rejected(&operation, &why, out),
            },
            Input::StoreRefused { operation, why } => {
                self.on_operation_refused(&operation, why, out);
            }
        }
        self.settle(out);
        self.arm_allocation(now);
        self.arm_claims(now.mono);
    }

    fn deadline(&self) -> Option<Time> {
        self.timers.next()
    }
}

impl Leading {
    fn on_disconnected(&mut self, peer: Peer, out: &mut Out<'_>) {
        self.agents.pending.forget_peer(peer);
        self.frameworks.changes.forget_peer(peer);
        match self.peers.remove(&peer) {
            Some(Owner::Agent(index)) => self.on_agent_disconnected(index, out),
            Some(Owner::Framework(index)) => self.on_framework_disconnected(index, out),
            None => {}
        }
    }

    /// Runs all timers that are due.
    fn on_tick(&mut self, out: &mut Out<'_>) {
        let due = self.timers.len();
        // A handler re-arms its timer for a later time only, so no timer is due twice in one tick.
        for _ in 0..due {
            let Some(timer) = self.timers.pop_due(out.now.mono) else {
                break;
            };
            match timer {
                Timer::Reregister => self.on_reregister_timeout(out),
                Timer::Removal => self.on_removal_permit(out),
                Timer::Ping(index) => self.on_ping_due(index, out),
                Timer::Failover(index) => self.on_failover_timeout(index, out),
                Timer::Absences => self.on_absences_due(out),
                Timer::Heartbeat(index) => self.on_heartbeat_due(index, out),
                Timer::Offer(number) => self.on_offer_timeout(number, out),
                Timer::Allocate => self.allocate(out),
                Timer::Maintenance => self.ask_to_leave(out),
                Timer::Duplicates => self.expire_duplicates(out),
                Timer::Claims => self.on_claims_due(out),
                Timer::Vacancies => self.review_vacancies(out.now.mono),
            }
        }
    }

    fn agent_of(&self, peer: Peer) -> Option<AgentIndex> {
        match self.peers.get(&peer) {
            Some(Owner::Agent(index)) => Some(*index),
            _ => None,
        }
    }

    fn framework_of(&self, peer: Peer) -> Option<FrameworkIndex> {
        match self.peers.get(&peer) {
            Some(Owner::Framework(index)) => Some(*index),
            _ => None,
        }
    }

    /// Sends a message to an agent if it is connected. Returns whether it was sent.
    fn send_to_agent(&self, agent: AgentIndex, message: ToAgent, out: &mut Out<'_>) -> bool {
        let Some(peer) = self.agents[agent].peer else {
            return false;
        };
        out.send_to_agent(peer, message);
        true
    }

    /// Passes an operation to the registrar. It takes effect only once it is stored.
    fn store(&mut self, pending: Pending, operation: Operation, out: &mut Out<'_>) {
        let id = operation
            .agent_id()
            .expect("a leader's own operations each name an agent");
        self.agents.pending.begin(id, pending);
        out.store(operation);
    }
}
