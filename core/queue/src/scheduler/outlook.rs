//! When and where the first submission will fit, and what must be evicted for it.

use super::MemberKey;
use super::amounts::Amounts;
use super::cluster::{Cluster, Host};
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
            && self.census.matches(&host.agent)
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
pub(super) struct Outlook<'a> {
    cluster: &'a Cluster,
    need: Need<'a>,
    /// What those runs use on each host.
    freed: BTreeMap<&'a AgentId, Amounts>,
    fitting: BTreeSet<&'a AgentId>,
}

impl<'a> Outlook<'a> {
    pub(super) fn new(cluster: &'a Cluster, need: Need<'a>) -> Outlook<'a> {
        Outlook {
            cluster,
            need,
            freed: BTreeMap::new(),
            fitting: need.hosts_in(cluster).map(|host| &host.agent.id).collect(),
        }
    }

    fn fits(&self) -> bool {
        self.fitting.len() >= self.need.hosts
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
            if self.need.fits(host, *freed) {
                self.fitting.insert(agent_id);
            } else {
                self.fitting.remove(agent_id);
            }
        }
    }

    /// Whether a member would fit if no other one ran.
    pub(super) fn fits_alone(mut self) -> bool {
        for (key, run) in self.cluster.runs() {
            if !run.is_ending {
                self.remove_run(*key);
            }
        }
        self.fits()
    }

    /// Finds the earliest time at which a member of submission `id` fits, if runs end with their
    /// time limits and evictable runs are evicted. Returns `None` if that is never enough.
    pub(super) fn reserve(mut self, id: SubmissionId, now: Wall) -> Option<Reservation> {
        let cluster = self.cluster;
        // If the member already fits, its capacity must not be traded for further evictions.
        if !self.fits() {
            for key in cluster.evictable_for(id) {
                self.remove_run(key);
            }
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
        for agent_id in self.fitting {
            let freed = self.freed.get(agent_id).copied().unwrap_or_default();
            let room = cluster.host(agent_id)?.available() + freed;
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
        let mut candidates = Vec::new();
        for key in self.cluster.evictable_for(id) {
            if self.fits() {
                break;
            }
            self.remove_run(key);
            candidates.push(key);
        }
        if candidates.is_empty() || !self.fits() {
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
