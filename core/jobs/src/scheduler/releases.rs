//! Adopts the jobs of the app scheduler's releases: see [`tepui_core::message::handover`].
//!
//! The driver reads the definitions of a handover as it reads any posted job, and returns them in
//! a [`Request::Adopt`](crate::Request::Adopt). So they get this scheduler's defaults and limits,
//! and a flight recording can be replayed without their text.

use super::{Jobs, Step};
use crate::{Error, Intent, Job, JobName, Orphans, Output, Post, Requester};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};
use tepui_core::message::handover::{Adoption, JobHandover};
use tepui_core::scheduler::replicated::Entries;
use tepui_core::wire::{self, DecodeError};
use tepui_core::words;
use tepui_workload::{entries_below, put_entry};

/// How many adoptions stay stored. Each must outlast the app scheduler's handover.
const ADOPTIONS_MAX: usize = 4 * JobHandover::PENDING_MAX;

/// What the scheduler has to adopt, and what it has adopted.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Releases {
    /// The master's handovers that have no adoption yet, oldest first.
    waiting: Vec<Arc<JobHandover>>,
    /// The ids of the stored adoptions.
    adopted: BTreeSet<u64>,
    owners: BTreeMap<JobName, JobOwner>,
}

/// The project whose release has defined a job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct JobOwner {
    project: String,
    /// Whether the project lists all its jobs. Only then does a release remove this one, and no
    /// other project can take it over.
    is_complete: bool,
    /// Whether the release defines the job as disabled.
    is_disabled: bool,
}

impl Releases {
    pub(super) fn restore(entries: &Entries) -> Result<Releases, DecodeError> {
        let mut releases = Releases::default();
        for (_, value) in entries_below(entries, Adoption::KEY_PREFIX) {
            releases.adopted.insert(wire::decode::<Adoption>(value)?.id);
        }
        for (name, value) in entries_below(entries, "owner/") {
            let name = JobName::new(name).map_err(|error| super::storage::malformed(&error))?;
            releases.owners.insert(name, wire::decode(value)?);
        }
        Ok(releases)
    }

    pub(super) fn on_handovers(&mut self, handovers: &[Arc<JobHandover>], step: &mut Step) {
        let all = handovers.iter();
        let waiting = Vec::from_iter(all.filter(|one| !self.adopted.contains(&one.id)).cloned());
        if !waiting.is_empty() && waiting != self.waiting {
            step.emit(Output::Handovers);
        }
        self.waiting = waiting;
    }

    /// Stores the result of a handover that is waiting.
    pub(super) fn finish(&mut self, id: u64, mut refusal: Option<String>, step: &mut Step) {
        if self.waiting.iter().all(|one| one.id != id) {
            return;
        }
        self.waiting.retain(|one| one.id != id);
        if self.adopted.len() >= ADOPTIONS_MAX
            && let Some(oldest) = self.adopted.pop_first()
        {
            step.delete(Adoption::key(oldest));
        }
        if let Some(why) = &mut refusal {
            words::cut(why, Adoption::REFUSAL_BYTES_MAX);
        }
        self.adopted.insert(id);
        put_entry(Adoption::key(id), Some(&Adoption { id, refusal }), step);
    }

    pub(super) fn set_owner(&mut self, name: &JobName, owner: Option<JobOwner>, step: &mut Step) {
        if self.owners.get(name) == owner.as_ref() {
            return;
        }
        put_entry(format!("owner/{name}"), owner.as_ref(), step);
        match owner {
            Some(owner) => self.owners.insert(name.clone(), owner),
            None => self.owners.remove(name),
        };
    }
}

impl Jobs {
    /// The oldest handover that waits for a [`Request::Adopt`](crate::Request::Adopt).
    #[must_use]
    pub fn next_handover(&self) -> Option<&Arc<JobHandover>> {
        self.releases.waiting.first()
    }

    /// Makes `posts` the jobs of the handover's project, or changes nothing.
    pub(super) fn adopt(
        &mut self,
        id: u64,
        mut posts: Vec<Post>,
        step: &mut Step,
    ) -> Result<(), Error> {
        let Some(handover) = self.releases.waiting.iter().find(|one| one.id == id) else {
            // It has its result already, or a later release has replaced it.
            return Ok(());
        };
        let handover = Arc::clone(handover);
        assert_eq!(posts.len(), handover.jobs.len(), "one post for each job");
        let mut owners = BTreeMap::new();
        for (post, handed) in posts.iter_mut().zip(&handover.jobs) {
            let job = Arc::make_mut(&mut post.job);
            let owner = JobOwner {
                project: handover.project.clone(),
                is_complete: handover.is_complete,
                is_disabled: job.disabled,
            };
            self.keep_disabled(job, &owner);
            if let Some((container, digest)) = job.container.as_mut().zip(handed.digest.as_ref()) {
                container.pin(digest);
            }
            owners.insert(job.name.clone(), owner);
        }
        let mut removed = BTreeSet::new();
        for (name, owner) in &self.releases.owners {
            let is_lacking = owner.project == handover.project && !owners.contains_key(name);
            if handover.is_complete && owner.is_complete && is_lacking {
                removed.insert(name.clone());
            }
        }
        let mut intents = Vec::from([Intent::Post(posts)]);
        intents.extend(removed.iter().map(|name| Intent::Delete {
            name: name.clone(),
            orphans: Orphans::Refuse,
        }));
        let requester = Requester {
            name: handover.author.clone(),
            rights: Arc::new(handover.rights.clone()),
        };
        for intent in &intents {
            self.authorize(intent, &requester)?;
            self.check(intent)?;
        }
        self.check_owners(&owners)?;
        self.check_orphans(&removed)?;

        self.begin_step(self.now, step);
        for intent in intents {
            self.carry_out(intent, step);
        }
        for (name, owner) in owners {
            self.releases.set_owner(&name, Some(owner), step);
        }
        self.releases.finish(id, None, step);
        self.end_step(step);
        Ok(())
    }

    /// A job that a user has disabled or enabled stays so, until a release changes that setting.
    /// Otherwise each new image would restart a job that was stopped for a reason.
    fn keep_disabled(&self, job: &mut Job, owner: &JobOwner) {
        if self.releases.owners.get(&job.name) == Some(owner)
            && let Some(stored) = self.table.get(&job.name)
        {
            job.disabled = stored.job.disabled;
        }
    }

    /// The service `a-b` of the project `shop` and the service `b` of `shop-a` give the same name.
    fn check_owners(&self, owners: &BTreeMap<JobName, JobOwner>) -> Result<(), Error> {
        for (name, owner) in owners {
            if let Some(other) = self.releases.owners.get(name)
                && other.is_complete
                && other.project != owner.project
            {
                return Err(Error::Invalid {
                    name: name.clone(),
                    field: "name",
                    why: "another project has a job with this name: rename one of them".into(),
                });
            }
        }
        Ok(())
    }

    /// Each deletion was checked alone, but together they may take all parents of a job.
    fn check_orphans(&self, removed: &BTreeSet<JobName>) -> Result<(), Error> {
        for name in removed {
            for child in self.children.of(name) {
                let mut parents = self.table[child].job.trigger.parents();
                if parents.all(|parent| removed.contains(parent)) {
                    let name = name.clone();
                    let child = child.clone();
                    return Err(Error::HasChildren { name, child });
                }
            }
        }
        Ok(())
    }
}
