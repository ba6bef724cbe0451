//! When and where the first submission will fit, and what must be evicted for it.

use super::MemberKey;
use super::amounts::Amounts;
use super::cluster::{Cluster, Host};
use super::suspects::Avoided;
use crate::SubmissionId;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use tepui_core::ids::AgentId;
use tepui_core::time::Wall;
use tepui_workload::Census;

/// What one member needs.
#[derive(Clone, Copy)]
pub(super) struct Need<'a> {
    /// The resources on each host.
    pub(super) amounts: Amounts,
    pub(super) hosts: usize,
    pub(super) census: &'a Census,
    /// The agents that take no new tasks.
    pub(super) closed: &'a BTreeSet<AgentId>,
    pub(super) avoided: &'a Avoided,
}

impl<'a> Need<'a> {
    /// Whether a task fits on `host`, if `freed` is added to what is available there.
    fn fits(self, host: &Host, freed: Amounts) -> bool {
        // The master does not offer a full agent's disk and ports, so assume that they suffice. The
        // offer that follows the end of a task corrects this.
        let needed = if host.is_known {
            self.amounts
        } else {
            self.amounts.without_disk_and_ports()
        };
        (host.available() + freed).covers(needed)
            && !host.is_closed
            && !self.closed.contains(&host.agent.id)
            && !self.avoided.contains_key(&host.agent.id)
            && self.census.matches(&host.agent)
    }

    pub(super) fn avoiding(self, avoided: &'a Avoided) -> Need<'a> {
        Need { avoided, ..self }
    }

    /// Whether the member would fit if no other one ran.
    pub(super) fn fits_alone(self, cluster: &Cluster) -> bool {
        let hosts = cluster.hosts();
        let fitting = hosts.filter(|host| self.fits(host, host.staying));
        fitting.take(self.hosts).count() == self.hosts
    }

    /// The hosts that have capacity for a task now, or in a moment.
    pub(super) fn hosts_in(self, cluster: &'a Cluster) -> impl Iterator<Item = &'a Host> {
        let hosts = cluster.with_capacity(self.amounts.cpu_milli);
        hosts.filter(move |host| self.fits(host, Amounts::default()))
    }
}

/// The capacity that the first submission will use.
pub(super) struct Reservation {
    pub(super) start: Wall,
    /// The hosts on which a task fits at `start`, each with what is left beside that task.
    surplus: BTreeMap<AgentId, Amounts>,
    /// How many of those hosts are not needed.
    pub(super) spare: usize,
}

impl Reservation {
    /// Whether a task that outlasts `start` would cost the first submission this host.
    pub(super) fn is_harmed(&self, agent_id: &AgentId, amounts: Amounts) -> bool {
        let surplus = self.surplus.get(agent_id);
        surplus.is_some_and(|surplus| !surplus.covers(amounts))
    }

    /// Subtracts a task that outlasts `start`.
    pub(super) fn take(&mut self, agent_id: &AgentId, amounts: Amounts) {
        if self.is_harmed(agent_id, amounts) {
            assert!(self.spare > 0, "backfilling delays the first submission");
            self.spare -= 1;
            self.surplus.remove(agent_id);
        } else if let Some(surplus) = self.surplus.get_mut(agent_id) {
            *surplus = *surplus - amounts;
        }
    }
}

/// The members to stop for the first submission, and the hosts on which it then fits.
pub(super) struct Victims {
    pub(super) members: Vec<MemberKey>,
    pub(super) hosts: Vec<AgentId>,
}

/// The cluster as it would be without some runs.
#[derive(Clone)]
pub(super) struct Outlook<'a> {
    cluster: &'a Cluster,
    need: Need<'a>,
    /// If this is set, those runs include all that may be evicted for this submission.
    evicts_for: Option<SubmissionId>,
    /// What the rest of those runs use on each host.
    freed: BTreeMap<&'a AgentId, Amounts>,
    fitting: BTreeSet<&'a AgentId>,
}

impl<'a> Outlook<'a> {
    pub(super) fn new(cluster: &'a Cluster, need: Need<'a>) -> Outlook<'a> {
        Outlook {
            cluster,
            need,
            evicts_for: None,
            freed: BTreeMap::new(),
            fitting: need.hosts_in(cluster).map(|host| &host.agent.id).collect(),
        }
    }

    fn fits(&self) -> bool {
        self.fitting.len() >= self.need.hosts
    }

    fn freed_on(&self, host: &Host) -> Amounts {
        let freed = self.freed.get(&host.agent.id).copied().unwrap_or_default();
        match self.evicts_for {
            Some(id) => freed + host.evictable_for(id),
            None => freed,
        }
    }

    /// Removes all runs that may be evicted for a submission. This reads the totals of the hosts,
    /// because there can be many more runs than hosts.
    fn remove_evictable(&mut self, id: SubmissionId) {
        let cluster = self.cluster;
        if !cluster.has_evictable() {
            return;
        }
        self.evicts_for = Some(id);
        for host in cluster.hosts().filter(|host| !host.evictable.is_empty()) {
            if self.need.fits(host, self.freed_on(host)) {
                self.fitting.insert(&host.agent.id);
            }
        }
    }

    fn remove_run(&mut self, key: MemberKey) {
        self.change(key, |freed, amounts| freed + amounts);
    }

    fn restore_run(&mut self, key: MemberKey) {
        self.change(key, |freed, amounts| freed - amounts);
    }

    fn change(&mut self, key: MemberKey, combine: fn(Amounts, Amounts) -> Amounts) {
        let cluster = self.cluster;
        let run = cluster.run(key).expect("the indices list existing runs");
        for task in run.tasks.values() {
            let agent_id = &task.agent.id;
            let host = cluster.host(agent_id).expect("a task has a host");
            let freed = self.freed.entry(agent_id).or_default();
            *freed = combine(*freed, task.amounts);
            if self.need.fits(host, self.freed_on(host)) {
                self.fitting.insert(agent_id);
            } else {
                self.fitting.remove(agent_id);
            }
        }
    }

    /// Whether a member would fit if no other one ran.
    pub(super) fn fits_alone(&self) -> bool {
        self.need.fits_alone(self.cluster)
    }

    /// Finds the earliest time at which a member of submission `id` fits, if runs end with their
    /// time limits and evictable runs are evicted. Returns `None` if that is never enough.
    pub(super) fn reserve(mut self, id: SubmissionId, now: Wall) -> Option<Reservation> {
        let cluster = self.cluster;
        // If the member already fits, its capacity must not be traded for further evictions.
        if !self.fits() {
            self.remove_evictable(id);
        }
        let mut start = now;
        for (ends, key) in cluster.by_end() {
            if self.fits() && ends > start {
                break;
            }
            if !cluster.is_evictable_for(key, id) {
                start = start.max(ends);
                self.remove_run(key);
            }
        }
        let spare = self.fitting.len().checked_sub(self.need.hosts)?;
        let mut surplus = BTreeMap::new();
        for agent_id in self.fitting.iter().copied() {
            let host = cluster.host(agent_id)?;
            let room = host.available() + self.freed_on(host);
            surplus.insert(agent_id.clone(), room - self.need.amounts);
        }
        Some(Reservation {
            start,
            surplus,
            spare,
        })
    }

    /// Chooses the youngest runs whose eviction lets a member of submission `id` start, and none
    /// that can be spared. Returns `None` if eviction is not needed, or not enough.
    pub(super) fn victims(mut self, id: SubmissionId) -> Option<Victims> {
        if self.fits() {
            return None;
        }
        let mut without_any = self.clone();
        without_any.remove_evictable(id);
        if !without_any.fits() {
            return None;
        }
        let mut candidates = Vec::new();
        for key in self.cluster.evictable_for(id) {
            if self.fits() {
                break;
            }
            self.remove_run(key);
            candidates.push(key);
        }
        if !self.fits() {
            return None;
        }
        let mut members = Vec::new();
        for key in candidates.into_iter().rev() {
            self.restore_run(key);
            if !self.fits() {
                self.remove_run(key);
                members.push(key);
            }
        }
        let hosts = self.fitting.into_iter().cloned().collect();
        Some(Victims { members, hosts })
    }
}
