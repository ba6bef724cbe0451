use super::OperatorState;
use super::config::Config;
use super::frameworks::FrameworkRecords;
use super::operation::{Operation, Reject};
use super::schedulers::SchedulerRecords;
use super::tombstones::Tombstones;
use crate::log::Ballot;
use crate::opaque::Reader;
use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};
use tepui_core::access::{Access, AccessReject, Change};
use tepui_core::ids::AgentId;
use tepui_core::model::{AgentInfo, MasterInfo};
use tepui_core::time::Wall;

/// How many unreachable agents, and how many gone ones, one [`Operation::Prune`] removes at most.
pub const PRUNE_AGENTS_MAX: usize = 512;

/// How many removed agents the registry still lists. All replicas must use the same number.
pub const REMOVED_AGENTS_MAX: usize = 1 << 17;

/// The state on which all masters agree. Clones share the descriptions of agents.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Registry {
    pub(super) version: u64,
    pub(super) cluster: u64,
    pub(super) leader: Option<Leader>,
    pub(super) admitted: BTreeMap<AgentId, Arc<Admission>>,
    pub(super) unreachable: BTreeMap<AgentId, Unreachable>,
    pub(super) gone: BTreeMap<AgentId, Wall>,
    pub(super) removed: Tombstones<AgentId>,
    pub(super) frameworks: FrameworkRecords,
    pub(super) operator: OperatorState,
    pub(super) schedulers: SchedulerRecords,
    pub(super) access: Access,
    /// The ids of admitted and unreachable agents, by the nonce of their first registration.
    /// Snapshots omit this field, since it follows from the others.
    pub(super) registrations: BTreeMap<u64, AgentId>,
    #[serde(skip)]
    pub(crate) reader: Reader,
}

/// The leader that the registry records.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Leader {
    /// The leading master.
    pub master: MasterInfo,
    /// The ballot at which this leader was elected.
    pub ballot: Ballot,
}

/// The registry's entry for an agent that has been admitted to the cluster.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Admission {
    /// The agent's latest description, including its id.
    pub info: Arc<AgentInfo>,
    /// The nonce of the agent's first registration. `None` if the agent returned after its entry
    /// was pruned.
    pub nonce: Option<u64>,
}

/// An agent that was marked unreachable. Its entry is kept until it returns.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Unreachable {
    /// When the agent was marked unreachable.
    pub since: Wall,
    /// The agent's entry from when it was admitted.
    pub admission: Arc<Admission>,
}

/// The state of an agent in the registry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AgentStanding {
    /// The agent is admitted.
    Admitted,
    /// The agent has been unreachable since this time.
    Unreachable(Wall),
    /// An operator marked the agent as permanently gone at this time.
    Gone(Wall),
    /// The agent was shut down, or taken down with its machine. It can never return under this id.
    Removed,
    /// The agent was never admitted, or its entry was pruned.
    Unknown,
}

impl Registry {
    /// The registry's version, which is the number of batches of operations that have been applied
    /// to it.
    #[must_use]
    pub const fn version(&self) -> u64 {
        self.version
    }

    /// Identifies the cluster; zero until it is set. When a registry is rescued into a new log, it
    /// keeps this number, so that agents accept the new masters.
    #[must_use]
    pub const fn cluster(&self) -> u64 {
        self.cluster
    }

    /// Sets the number that identifies the cluster, unless it is already set. The number comes from
    /// the cluster's first record, so it is the same on all replicas.
    pub fn name_cluster(&mut self, cluster: u64) {
        if self.cluster == 0 {
            self.cluster = cluster;
        }
    }

    /// The leader that the registry records; `None` before the first one.
    #[must_use]
    pub const fn leader(&self) -> Option<&Leader> {
        self.leader.as_ref()
    }

    /// The admitted agents.
    #[must_use]
    pub const fn admitted(&self) -> &BTreeMap<AgentId, Arc<Admission>> {
        &self.admitted
    }

    /// The unreachable agents.
    #[must_use]
    pub const fn unreachable(&self) -> &BTreeMap<AgentId, Unreachable> {
        &self.unreachable
    }

    /// The permanently gone agents, with the time at which each was marked.
    #[must_use]
    pub const fn gone(&self) -> &BTreeMap<AgentId, Wall> {
        &self.gone
    }

    /// Agents that were removed, and may not return under their ids. These include gone agents
    /// whose entries were pruned.
    #[must_use]
    pub const fn removed(&self) -> &Tombstones<AgentId> {
        &self.removed
    }

    /// The records of frameworks.
    #[must_use]
    pub const fn frameworks(&self) -> &FrameworkRecords {
        &self.frameworks
    }

    /// The cluster settings that operators have configured.
    #[must_use]
    pub const fn operator(&self) -> &OperatorState {
        &self.operator
    }

    /// Adds a marker that tells the replicated schedulers that their entries come from a backup.
    /// Call this only on a registry that no running master uses.
    pub fn mark_rescued(&mut self, now: Wall) {
        super::schedulers::mark_rescued(&mut self.schedulers, now);
    }

    /// Prepares a saved registry for new hosts: all agents are gone, no machine is under
    /// maintenance, and `changes` are applied. Call this only on a registry that no running master
    /// uses.
    ///
    /// # Errors
    /// If a change is rejected. Nothing has changed then.
    pub fn leave_hosts(&mut self, changes: &[Change], now: Wall) -> Result<(), AccessReject> {
        self.access.apply(changes)?;
        let members = self.admitted.keys().chain(self.unreachable.keys());
        for id in Vec::from_iter(members.cloned()) {
            self.take_member(&id).expect("it is a member");
            self.operator.forget(&id);
            self.gone.insert(id, now);
        }
        // A new host may have the name or the address of a machine that was down.
        self.operator.schedule.clear();
        self.operator.machines.clear();
        Ok(())
    }

    /// The records of replicated schedulers.
    #[must_use]
    pub const fn schedulers(&self) -> &SchedulerRecords {
        &self.schedulers
    }

    /// Hosts, principals, tokens and secrets.
    #[must_use]
    pub const fn access(&self) -> &Access {
        &self.access
    }

    /// The state of the agent `id`.
    #[must_use]
    pub fn standing(&self, id: &AgentId) -> AgentStanding {
        if self.admitted.contains_key(id) {
            return AgentStanding::Admitted;
        }
        if let Some(unreachable) = self.unreachable.get(id) {
            return AgentStanding::Unreachable(unreachable.since);
        }
        match self.gone.get(id) {
            Some(at) => AgentStanding::Gone(*at),
            None if self.removed.contains(id) => AgentStanding::Removed,
            None => AgentStanding::Unknown,
        }
    }

    /// The agent that first registered with this nonce.
    #[must_use]
    pub fn registered_as(&self, nonce: u64) -> Option<&AgentId> {
        self.registrations.get(&nonce)
    }

    /// The operation that removes outdated entries of unreachable and gone agents: those that are
    /// too old at `now`, and the oldest ones if there are too many. It fits into one batch, so some
    /// may be left. `None` if there is nothing to remove.
    #[must_use]
    pub fn prunable(&self, now: Wall, config: &Config) -> Option<Operation> {
        let unreachable = oldest(
            self.unreachable.iter().map(|(id, u)| (u.since, id)),
            now,
            config,
        );
        let gone = oldest(self.gone.iter().map(|(id, at)| (*at, id)), now, config);
        if unreachable.is_empty() && gone.is_empty() {
            return None;
        }
        Some(Operation::Prune { unreachable, gone })
    }

    pub(super) fn take_admitted(&mut self, id: &AgentId) -> Result<Arc<Admission>, Reject> {
        if let Some(admission) = self.admitted.remove(id) {
            return Ok(admission);
        }
        Err(match self.standing(id) {
            AgentStanding::Unreachable(_) => Reject::Unreachable(id.clone()),
            AgentStanding::Gone(_) => Reject::Gone(id.clone()),
            AgentStanding::Removed => Reject::Removed(id.clone()),
            AgentStanding::Admitted | AgentStanding::Unknown => Reject::NotAdmitted(id.clone()),
        })
    }

    /// Removes an admitted or unreachable agent, and the nonce of its registration.
    pub(super) fn take_member(&mut self, id: &AgentId) -> Result<(), Reject> {
        let admission = match self.unreachable.remove(id) {
            Some(unreachable) => unreachable.admission,
            None => self.take_admitted(id)?,
        };
        self.forget_registration(&admission);
        Ok(())
    }

    pub(super) fn refuse_known(&self, id: &AgentId) -> Result<(), Reject> {
        match self.standing(id) {
            AgentStanding::Admitted => Err(Reject::AlreadyAdmitted(id.clone())),
            AgentStanding::Unreachable(_) => Err(Reject::Unreachable(id.clone())),
            AgentStanding::Gone(_) => Err(Reject::Gone(id.clone())),
            AgentStanding::Removed => Err(Reject::Removed(id.clone())),
            AgentStanding::Unknown => Ok(()),
        }
    }

    pub(super) fn forget_registration(&mut self, admission: &Admission) {
        if let Some(nonce) = admission.nonce {
            let forgotten = self.registrations.remove(&nonce);
            assert!(
                forgotten == admission.info.id,
                "a registration is remembered for exactly one agent"
            );
        }
    }
}

/// The agents that are beyond the maximum age or count, oldest first. Ages are based on wall
/// clocks: if a clock was set back, agents are removed later.
fn oldest<'a>(
    marked: impl Iterator<Item = (Wall, &'a AgentId)>,
    now: Wall,
    config: &Config,
) -> Vec<AgentId> {
    let mut marked: Vec<(Wall, &AgentId)> = marked.collect();
    marked.sort_unstable();
    let age_max_ms = i64::try_from(config.gc_age_max.as_millis()).unwrap_or(i64::MAX);
    let beyond_count = marked.len().saturating_sub(config.gc_count_max);
    marked
        .iter()
        .enumerate()
        .take_while(|(index, (at, _))| {
            *index < beyond_count || now.0.saturating_sub(at.0) > age_max_ms
        })
        .take(PRUNE_AGENTS_MAX)
        .map(|(_, (_, id))| (*id).clone())
        .collect()
}
