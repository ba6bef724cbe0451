//! Tracks which agents with volumes are absent, and which agents are clones of others.
//!
//! An agent that offers another agent's volume is either the same host under a new id, or a clone
//! with older data. Only the state of the first agent distinguishes the two. To learn that state,
//! the scheduler reconciles a task that does not exist on that agent. This is called a probe here.

use crate::api::Absence;
use crate::keys::{self, ABSENT, COPIES, key};
use crate::{Writes, corrupt};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;
use serde::{Deserialize, Serialize};
use tepui_core::ids::{AgentId, TaskId};
use tepui_core::scheduler::replicated::Entries;
use tepui_core::time::{Now, Time, Wall};
use tepui_core::wire::{self, DecodeError};
use tepui_workload::Agent;

/// The prefix of a probe's task id. Unlike the ids of real tasks, these contain no dot.
const PROBE_PREFIX: &str = "agent-probe-";
/// An upper bound on how long a dead agent stays registered. With Mesos' default timeouts, that is
/// 90 s.
const DEAD_AGENT_REGISTERED_MAX: Duration = Duration::from_secs(120);
/// How long a status from a volume's agent may be in transit. A status that arrives within this
/// time after a second agent first offered the same volume may have been sent before that offer, so
/// it does not prove that the second agent is a clone.
const STATUS_DELAY_MAX: Duration = Duration::from_secs(2);
/// The time within which a connected agent offers a duplicate volume again. It is longer than the
/// 120 s for which the pool refuses offers at most.
const DUPLICATE_SEEN_WITHIN: Duration = Duration::from_secs(150);
/// The maximum number of clones that are stored for one volume.
const COPIES_MAX: usize = 16;

/// An agent that offers a volume which belongs to another agent.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Duplicate {
    pub agent: Arc<Agent>,
    pub home: AgentId,
    pub since: Wall,
    /// Whether `agent` has a different address than `home`.
    has_moved: bool,
    first_seen: Time,
    last_seen: Time,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Hosts {
    absent: BTreeMap<AgentId, Absence>,
    /// For each volume, its known clones: agents that offered it while its recorded agent was
    /// alive.
    copies: BTreeMap<Arc<str>, Vec<Arc<Agent>>>,
    duplicates: BTreeMap<(Arc<str>, AgentId), Duplicate>,
    /// The agents that were registered at their last probe, and have sent no offer since.
    #[serde(rename = "silent")]
    withholding: BTreeSet<AgentId>,
    /// The agents whose state was queried from the master without a final answer yet, each with the
    /// made-up task id that the query uses.
    probes: BTreeMap<AgentId, TaskId>,
    probe_serial: u64,
}

pub fn is_same_host(one: &Agent, other: &Agent) -> bool {
    one.id == other.id || (one.hostname == other.hostname && one.port == other.port)
}

impl Hosts {
    /// Loads the stored records of absent agents, and of cloned agents that have a copy of a
    /// volume.
    ///
    /// A new leader calls this, so that it can still explain why an app waits for its volume, and
    /// does not start the app on a clone's older data.
    pub fn restore(entries: &Entries) -> Result<Hosts, DecodeError> {
        let mut hosts = Hosts::default();
        for (name, bytes) in keys::with_prefix(entries, ABSENT) {
            let agent_id = AgentId::new(name).map_err(|_| corrupt(name))?;
            hosts.absent.insert(agent_id, wire::decode(bytes)?);
        }
        for (name, bytes) in keys::with_prefix(entries, COPIES) {
            hosts.copies.insert(name.into(), wire::decode(bytes)?);
        }
        Ok(hosts)
    }

    pub fn absence(&self, agent_id: &AgentId) -> Option<Absence> {
        self.absent.get(agent_id).copied()
    }

    /// Formats the absent agents and the known copies of volumes, as a part of
    /// [`crate::Services::lasting_state`].
    pub fn lasting_state(&self) -> String {
        format!("{:?} {:?}", self.absent, self.copies)
    }

    pub fn has_absent(&self) -> bool {
        !self.absent.is_empty()
    }

    /// Whether the agent is registered, and has not offered a volume that an app waits for.
    pub fn withholds_volume(&self, agent_id: &AgentId) -> bool {
        self.withholding.contains(agent_id)
    }

    /// Adds the records of all absent agents and all copied volumes to `writes`, for
    /// [`crate::Services::entries`].
    ///
    /// An absent agent is one with volumes that is unreachable or gone. A copied volume is one that
    /// a clone of its host also offers. [`Self::restore`] reads these records.
    pub fn store_all(&self, writes: &mut Writes) {
        for (agent_id, absence) in &self.absent {
            writes.put(key(ABSENT, agent_id), wire::encode(absence));
        }
        for (volume, copies) in &self.copies {
            writes.put(key(COPIES, volume), wire::encode(copies));
        }
    }

    /// Records that an agent is absent. Returns false if it was already absent for the same reason.
    /// Also removes the agent from `withholding`, the set of agents that were registered at the
    /// last query but have sent no offer since.
    ///
    /// Absent means unreachable, gone or removed. The record is stored, and is used to warn
    /// operators that an app waits for a volume on that agent.
    pub fn set_absent(&mut self, agent_id: &AgentId, absence: Absence, step: &mut Writes) -> bool {
        self.withholding.remove(agent_id);
        if self
            .absence(agent_id)
            .is_some_and(|known| known.kind == absence.kind)
        {
            return false;
        }
        step.put(key(ABSENT, agent_id), wire::encode(&absence));
        self.absent.insert(agent_id.clone(), absence);
        true
    }

    pub fn set_present(&mut self, agent_id: &AgentId, step: &mut Writes) {
        if self.absent.remove(agent_id).is_some() {
            step.delete(key(ABSENT, agent_id));
        }
    }

    pub fn on_volume_offered(&mut self, agent_id: &AgentId) {
        self.withholding.remove(agent_id);
    }

    /// Records that `agent` offers a volume that stays assigned to the agent `home`. It is either
    /// the same host under a new id or a clone, which the state of `home` will show later.
    /// `has_moved` says whether the two agents have different addresses.
    ///
    /// The record is used to warn operators, and to recognize a clone, whose data may be old.
    pub fn record_duplicate(
        &mut self,
        volume: &Arc<str>,
        home: &AgentId,
        agent: &Arc<Agent>,
        has_moved: bool,
        now: Now,
    ) {
        let name = (Arc::clone(volume), agent.id.clone());
        let duplicate = self.duplicates.entry(name).or_insert_with(|| Duplicate {
            agent: Arc::clone(agent),
            home: home.clone(),
            since: now.wall,
            has_moved,
            first_seen: now.mono,
            last_seen: now.mono,
        });
        // The volume's host may have returned under a new id since the first offer.
        duplicate.home = home.clone();
        duplicate.last_seen = now.mono;
    }

    pub fn forget_duplicate(&mut self, volume: &Arc<str>, agent_id: &AgentId) {
        self.duplicates
            .remove(&(Arc::clone(volume), agent_id.clone()));
    }

    pub fn is_copy(&self, volume: &str, agent: &Agent) -> bool {
        let mut copies = self.copies.get(volume).into_iter().flatten();
        copies.any(|copy| is_same_host(copy, agent))
    }

    /// Handles a status that the agent itself has sent. The status proves that the agent is alive,
    /// so other agents that offer its volumes are marked as clones. An agent that has only just
    /// appeared is not marked, because the status may have been sent before it appeared.
    pub fn on_sign_of_life(&mut self, agent_id: &AgentId, now: Time, step: &mut Writes) {
        let is_copy = |duplicate: &Duplicate| duplicate.first_seen + STATUS_DELAY_MAX <= now;
        self.mark_copies(agent_id, is_copy, step);
    }

    /// Handles the master's answer that an agent is still registered. Records the agent as present,
    /// and as withholding its volume until it offers that volume.
    ///
    /// Also marks as a clone each agent at another address that has been offering the same volumes
    /// for longer than a dead agent can stay registered.
    ///
    /// The scheduler asks the master about an agent while an app waits for a volume on that agent.
    /// A clone is a copy of the agent's host. Its data may be old, so it must not take over the
    /// volume.
    pub fn on_registered(&mut self, agent_id: &AgentId, now: Time, step: &mut Writes) {
        self.set_present(agent_id, step);
        self.withholding.insert(agent_id.clone());
        // Only an agent at a different address counts as a clone. One at the same address may be
        // the same host, because with long timeouts the host's previous id can stay registered for
        // any length of time.
        let is_copy = |duplicate: &Duplicate| {
            duplicate.has_moved && duplicate.first_seen + DEAD_AGENT_REGISTERED_MAX <= now
        };
        self.mark_copies(agent_id, is_copy, step);
    }

    /// Finds the other agents that offer duplicates of the volumes of the agent `home`, and marks
    /// them as clones. Only duplicates for which `is_copy` returns true are considered.
    ///
    /// Call this when `home` is known to be alive: the other agents then cannot be the same host
    /// under a new id. A clone's data may be old, so the mark keeps it from taking over the volume.
    fn mark_copies(
        &mut self,
        home: &AgentId,
        is_copy: impl Fn(&Duplicate) -> bool,
        step: &mut Writes,
    ) {
        let mut found = Vec::new();
        for ((volume, _), duplicate) in &self.duplicates {
            if duplicate.home != *home || !is_copy(duplicate) {
                continue;
            }
            found.push((Arc::clone(volume), Arc::clone(&duplicate.agent)));
        }
        for (volume, agent) in &found {
            self.mark_copy(volume, agent, step);
        }
    }

    /// Stores that `agent` is a clone of the volume's host. Its copy of the data may be old, so it
    /// must not take over the volume until a user sets the volume aside. Only the newest
    /// [`COPIES_MAX`] clones of a volume are remembered.
    pub fn mark_copy(&mut self, volume: &Arc<str>, agent: &Arc<Agent>, step: &mut Writes) {
        if self.is_copy(volume, agent) {
            return;
        }
        let copies = self.copies.entry(Arc::clone(volume)).or_default();
        if copies.len() == COPIES_MAX {
            copies.remove(0);
        }
        copies.push(Arc::clone(agent));
        step.put(key(COPIES, volume), wire::encode(copies));
    }

    /// Deletes the record of the cloned agents that have a copy of `volume`, so that one of those
    /// agents may take the volume over.
    pub fn forget_copies(&mut self, volume: &str, step: &mut Writes) {
        if self.copies.remove(volume).is_some() {
            step.delete(key(COPIES, volume));
        }
    }

    /// The keys of volumes that a second agent offers, each with that agent.
    pub fn duplicates(&self) -> impl ExactSizeIterator<Item = (&Arc<str>, &Duplicate)> {
        self.duplicates
            .iter()
            .map(|((volume, _), duplicate)| (volume, duplicate))
    }

    pub fn expire_duplicates(&mut self, now: Time) {
        self.duplicates
            .retain(|_, duplicate| now < duplicate.last_seen + DUPLICATE_SEEN_WITHIN);
    }

    pub fn is_probe(task_id: &TaskId) -> bool {
        let text = task_id.as_str();
        text.starts_with(PROBE_PREFIX) && !text.contains('.')
    }

    /// Returns a made-up task id for learning an agent's state: the master's answer to reconciling
    /// that id shows whether the agent is registered, unreachable or gone. The id is reused until
    /// it gets a final answer.
    ///
    /// The scheduler has no direct query for an agent's state, and needs that state when an app
    /// waits for a volume on the agent. The leader's `term` keeps the ids of different leaders
    /// apart.
    pub fn probe(&mut self, agent_id: &AgentId, term: u64) -> TaskId {
        let serial = &mut self.probe_serial;
        let probe = self.probes.entry(agent_id.clone()).or_insert_with(|| {
            *serial += 1;
            TaskId::new(&format!("{PROBE_PREFIX}{term}-{serial}"))
                .expect("a prefix and two numbers form a valid task id")
        });
        probe.clone()
    }

    /// Handles the master's answer about the made-up task `probe`, which was reconciled to learn an
    /// agent's state. Returns false if the answer is for an earlier probe and must be ignored. A
    /// final answer retires the id, because the master would repeat that answer even after the
    /// agent's state has changed.
    pub fn on_answer(&mut self, agent_id: &AgentId, probe: &TaskId, is_final: bool) -> bool {
        let is_current = self.probes.get(agent_id) == Some(probe);
        if is_current && is_final {
            self.probes.remove(agent_id);
        }
        is_current
    }

    pub fn is_empty(&self) -> bool {
        self.absent.is_empty()
            && self.copies.is_empty()
            && self.withholding.is_empty()
            && self.probes.is_empty()
    }

    /// Drops the records about volumes and agents that are no longer in use. `volumes` maps the key
    /// of each remaining volume to its agent.
    ///
    /// This keeps the stored records of absent agents and of clones from accumulating after their
    /// volumes are deleted.
    pub fn retain(&mut self, volumes: &BTreeMap<Arc<str>, AgentId>, step: &mut Writes) {
        let agents: BTreeSet<&AgentId> = volumes.values().collect();
        self.withholding.retain(|id| agents.contains(id));
        self.probes.retain(|id, _| agents.contains(id));
        let unused = self.absent.keys().filter(|id| !agents.contains(id));
        // Marking an agent as present deletes the record of its absence.
        for agent_id in unused.cloned().collect::<Vec<_>>() {
            self.set_present(&agent_id, step);
        }
        let unused = self.copies.keys().filter(|key| !volumes.contains_key(*key));
        for volume in unused.cloned().collect::<Vec<_>>() {
            self.forget_copies(&volume, step);
        }
    }
}
