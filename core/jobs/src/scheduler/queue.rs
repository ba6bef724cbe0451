//! The runs that wait for offers.
//!
//! Runs with the same needs form a class. If the first run of a class fits no offer, the others are
//! not tried. So handling offers takes time proportional to the number of classes and launches, and
//! a run that fits nowhere does not block other classes.

use super::claims::claim_name;
use crate::{Job, JobName, Run};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};
use tepui_core::ids::AgentId;
use tepui_core::resources::Scalar;
use tepui_core::time::{Now, Wall};
use tepui_workload::{
    Census, ClaimRank, Constraint, Demand, KnownVolumes, Needs, Pool, SecretVersions, Waiting,
    volume_names,
};

/// The maximum number of agents that are examined to explain why a run is waiting.
const EXPLAINED_AGENTS_MAX: usize = 200;

/// A waiting run. Tickets sort in launch order: high priority first, then by scheduled time.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Ticket {
    is_ordinary: bool,
    due: Wall,
    pub(super) name: JobName,
    pub(super) run: u64,
}

impl Ticket {
    pub(super) fn rank(&self) -> ClaimRank {
        ClaimRank {
            class: self.is_ordinary.into(),
            since: self.due,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct ClassKey {
    amounts: [Scalar; 3],
    constraints: Vec<Constraint>,
    secrets: Vec<String>,
    /// The job's name, if its constraints count the job's own tasks. The class then contains only
    /// this job.
    pub(super) owner: Option<JobName>,
    #[serde(default)]
    gpus: u32,
    #[serde(default)]
    revocable: bool,
    #[serde(default)]
    volumes: Vec<String>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Class {
    pub(super) needs: Needs,
    /// `None` until the patterns of the constraints are compiled.
    pub(super) census: Option<Census>,
    pub(super) waiting: Waiting,
    pub(super) tickets: BTreeSet<Ticket>,
    /// The agent of the class's named volumes, while they can be mounted.
    #[serde(default)]
    pinned: Option<AgentId>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Queue {
    classes: BTreeMap<Arc<ClassKey>, Class>,
    by_job: BTreeMap<JobName, (Arc<ClassKey>, Vec<Ticket>)>,
    len: usize,
    /// The existing secrets. The runs of a class are launched only while all secrets that they use
    /// exist.
    pub(super) secrets: SecretVersions,
    /// The tickets that may claim: those with a high priority, and the first of each class.
    #[serde(default)]
    front: BTreeSet<Ticket>,
    /// The jobs that have claims, by their classes.
    #[serde(default)]
    pub(super) claiming: BTreeMap<Arc<ClassKey>, Vec<JobName>>,
    /// Whether the claims may no longer match the queue.
    #[serde(default)]
    has_changed: bool,
    #[serde(default)]
    volumes: KnownVolumes,
}

impl Queue {
    /// Replaces the waiting runs of a job. Returns whether any of them is new.
    pub(super) fn set<'a>(
        &mut self,
        job: &Job,
        runs: impl Iterator<Item = &'a Run>,
        now: Now,
    ) -> bool {
        let ticket = |run: &Run| Ticket {
            is_ordinary: !job.high_priority,
            due: run.due,
            name: job.name.clone(),
            run: run.id,
        };
        let tickets: Vec<Ticket> = runs.map(ticket).collect();
        if tickets.is_empty() {
            self.remove(&job.name);
            return false;
        }
        let key = Arc::new(ClassKey {
            amounts: [job.cpus, job.mem, job.disk],
            constraints: job.constraints.clone(),
            secrets: job.secrets.names().into_iter().map(String::from).collect(),
            owner: job.counts_agents().then(|| job.name.clone()),
            gpus: job.gpus,
            revocable: job.revocable,
            volumes: volume_names(job.mounts()),
        });
        self.has_changed = true;
        let old = self.by_job.remove(&job.name);
        let class = self.classes.entry(Arc::clone(&key));
        let class = class.or_insert_with(|| Class::new(job, now));
        class.pin(&key, &self.volumes);
        let added = tickets
            .iter()
            .filter(|one| class.tickets.insert(Ticket::clone(one)))
            .count();
        self.len += added;
        // Remove the job's old tickets after adding the new ones. Otherwise its class could become
        // empty in between, and lose its statistics.
        if let Some((old_key, mut old_tickets)) = old {
            old_tickets.retain(|one| old_key != key || !tickets.contains(one));
            self.take_out(&old_key, &old_tickets);
        }
        let urgent = tickets.iter().filter(|one| !one.is_ordinary);
        self.front.extend(urgent.cloned());
        self.mark_first(&key, tickets.len());
        self.by_job.insert(job.name.clone(), (key, tickets));
        added > 0
    }

    pub(super) fn remove(&mut self, name: &JobName) {
        if let Some((key, tickets)) = self.by_job.remove(name) {
            self.take_out(&key, &tickets);
        }
    }

    fn take_out(&mut self, key: &ClassKey, tickets: &[Ticket]) {
        let Some(class) = self.classes.get_mut(key) else {
            return;
        };
        self.len -= tickets
            .iter()
            .filter(|one| class.tickets.remove(one))
            .count();
        if class.tickets.is_empty() {
            self.classes.remove(key);
        }
        for ticket in tickets {
            self.front.remove(ticket);
        }
        self.mark_first(key, 0);
        self.has_changed = true;
    }

    /// Puts the first ticket of a class into `front`, in place of the previous one. At most `added`
    /// tickets may have been put before that one.
    fn mark_first(&mut self, key: &ClassKey, added: usize) {
        let class = self.classes.get(key);
        let mut tickets = class.into_iter().flat_map(|class| &class.tickets);
        self.front.extend(tickets.next().cloned());
        for ticket in tickets.take(added).filter(|one| one.is_ordinary) {
            self.front.remove(ticket);
        }
    }

    /// The tickets that may claim capacity, in launch order, with the keys of their classes.
    pub(super) fn front(&self) -> impl Iterator<Item = (&Ticket, &Arc<ClassKey>)> {
        let keyed = self.front.iter().filter_map(|ticket| {
            let (key, _) = self.by_job.get(&ticket.name)?;
            Some((ticket, key))
        });
        keyed.filter(|(_, key)| self.may_start(key))
    }

    pub(super) fn note_change(&mut self) {
        self.has_changed = true;
    }

    /// Whether the waiting runs or the secrets have changed since the last call.
    pub(super) fn take_change(&mut self) -> bool {
        core::mem::take(&mut self.has_changed)
    }

    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn wants_offers(&self) -> bool {
        self.classes.keys().any(|key| self.may_start(key))
    }

    fn may_start(&self, key: &ClassKey) -> bool {
        self.secrets.has_all(key.secrets.iter().map(String::as_str))
            && self.volumes.locate(&key.volumes).is_ok()
    }

    pub(super) fn volumes(&self) -> &KnownVolumes {
        &self.volumes
    }

    /// Replaces the named volumes. Returns whether any waiting run mounts one.
    pub(super) fn set_volumes(&mut self, volumes: KnownVolumes) -> bool {
        self.volumes = volumes;
        for (key, class) in &mut self.classes {
            class.pin(key, &self.volumes);
        }
        self.has_changed = true;
        self.classes.keys().any(|key| !key.volumes.is_empty())
    }

    /// Explains why the job's waiting runs cannot mount their volumes, if they cannot.
    pub(super) fn why_no_volume(&self, name: &JobName) -> Option<String> {
        let (key, _) = self.by_job.get(name)?;
        Some(self.volumes.locate(&key.volumes).err()?.to_string())
    }

    /// Explains which secrets the job's waiting runs lack, if any.
    pub(super) fn why_no_secret(&self, name: &JobName) -> Option<String> {
        let (key, _) = self.by_job.get(name)?;
        self.secrets
            .why_waiting(key.secrets.iter().map(String::as_str))
    }

    pub(super) fn contains(&self, name: &JobName, run: u64) -> bool {
        let entry = self.by_job.get(name);
        entry.is_some_and(|(_, tickets)| tickets.iter().any(|ticket| ticket.run == run))
    }

    /// Returns the ticket of the first waiting run in each class, with the key of that class.
    /// Classes that lack a secret or a volume are left out, because their runs cannot be placed.
    pub(super) fn heads(&self) -> BTreeMap<Ticket, Arc<ClassKey>> {
        let classes = self.classes.iter().filter(|(key, _)| self.may_start(key));
        let head = |key: &Arc<ClassKey>, class: &Class| {
            Some((class.tickets.first()?.clone(), key.clone()))
        };
        classes
            .filter_map(|(key, class)| head(key, class))
            .collect()
    }

    pub(super) fn class_mut(&mut self, key: &ClassKey) -> Option<&mut Class> {
        self.classes.get_mut(key)
    }

    /// Why the job's waiting runs have found no offer, in one sentence.
    pub(super) fn explain(&self, name: &JobName, pool: &Pool, now: Now) -> String {
        if let Some(why) = self
            .why_no_secret(name)
            .or_else(|| self.why_no_volume(name))
        {
            return why;
        }
        let entry = self.by_job.get(name);
        let class = entry.and_then(|(key, _)| self.classes.get(key));
        let Some((class, census)) = class.zip(class.and_then(|one| one.census.as_ref())) else {
            return String::from("no offer was received in time");
        };
        let claim = claim_name(name);
        let demand = Demand {
            claim: Some(&claim),
            ..Demand::new(&class.needs, 1)
        };
        let waiting = &class.waiting;
        pool.explain(now, &demand, census, waiting, EXPLAINED_AGENTS_MAX)
            .sentence
    }
}

impl Class {
    fn new(job: &Job, now: Now) -> Class {
        let has_patterns = job.constraints.iter().any(Constraint::is_pattern);
        Class {
            needs: job.needs(),
            census: (!has_patterns).then(|| Census::new(&job.constraints)),
            waiting: Waiting::new(now),
            tickets: BTreeSet::new(),
            pinned: None,
        }
    }

    fn pin(&mut self, key: &ClassKey, volumes: &KnownVolumes) {
        self.pinned = volumes.locate(&key.volumes).ok().flatten().cloned();
        if let Some(census) = &mut self.census {
            census.pin(self.pinned.clone());
        }
    }

    /// Compiles the constraints in `key` for this class. Returns how many of them are regular
    /// expressions.
    pub(super) fn compile(&mut self, key: &ClassKey) -> usize {
        let census = self.census.insert(Census::new(&key.constraints));
        census.pin(self.pinned.clone());
        key.constraints
            .iter()
            .filter(|one| one.is_pattern())
            .count()
    }
}
