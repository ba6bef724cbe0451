//! The stored releases of all projects. `scheduler/releases` decides what happens to them.
//!
//! A release refers to the definitions of its apps by their versions, and keeps them in the
//! archive.

pub mod stored;

use crate::api::{Change, DeploymentId, ImageId, Pulls, Release, ReleaseState};
use crate::catalog::Archive;
use crate::definition::{PathId, Version};
use crate::keys::{self, RELEASE, RELEASE_TERMS, key};
use crate::{Writes, corrupt};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};
use tepui_core::access::Rights;
use tepui_core::scheduler::replicated::Entries;
use tepui_core::time::Time;
use tepui_core::wire::{self, DecodeError};
use tepui_workload::Agent;

/// A project, and the number of one of its releases.
pub type ReleaseKey = (PathId, u32);

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Releases {
    /// The releases of each project, oldest first.
    projects: BTreeMap<PathId, Vec<Arc<Release>>>,
    /// The open releases, by their deployments.
    open: BTreeMap<DeploymentId, ReleaseKey>,
    terms: BTreeMap<ReleaseKey, Arc<Terms>>,
    /// What each release in the state `Fetching` waits for. `None` until a new leader has planned
    /// it again. It is not stored.
    pub fetching: BTreeMap<ReleaseKey, Option<Fetch>>,
}

/// What an open release still needs from its order.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Terms {
    pub rights: Arc<Rights>,
    /// This and the following fields are empty once its change is stored.
    #[serde(serialize_with = "stored::write_changes")]
    #[serde(deserialize_with = "stored::read_changes")]
    pub changes: Vec<Change>,
    pub pulls: Pulls,
    pub start_empty: BTreeSet<PathId>,
    pub is_forced: bool,
}

/// The images that must be on hosts before a release changes anything.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Fetch {
    /// Each image, with the agents that run its apps now.
    pub images: Vec<(ImageId, Vec<Arc<Agent>>)>,
    /// The apps that the release will change.
    pub apps: Vec<PathId>,
    pub deadline: Time,
}

#[cfg(test)]
pub fn trace(tracer: &mut tepui_schema::Tracer) {
    tracer.trace::<Release>(RELEASE);
    tracer.trace::<Terms>(RELEASE_TERMS);
}

fn entry(prefix: &str, (project, number): &ReleaseKey) -> String {
    key(prefix, format_args!("{project}#{number}"))
}

impl Release {
    pub(crate) fn key(&self) -> ReleaseKey {
        (self.project.clone(), self.number)
    }
}

impl Releases {
    pub fn restore(entries: &Entries, archive: &mut Archive) -> Result<Releases, DecodeError> {
        let mut releases = Releases::default();
        for (name, bytes) in keys::with_prefix(entries, RELEASE) {
            let release: Release = wire::decode(bytes)?;
            for (id, version) in &release.members {
                archive.retain(id, *version);
            }
            if release.state.is_open() {
                let terms = entries.get(&entry(RELEASE_TERMS, &release.key()));
                let terms = wire::decode(terms.ok_or_else(|| corrupt(name))?)?;
                releases.terms.insert(release.key(), terms);
            }
            releases.index(&release);
            let list = releases.projects.entry(release.project.clone());
            list.or_default().push(Arc::new(release));
        }
        for list in releases.projects.values_mut() {
            list.sort_by_key(|release| release.number);
        }
        Ok(releases)
    }

    fn index(&mut self, release: &Release) {
        if release.state.is_open() {
            self.open.insert(release.deployment.clone(), release.key());
        }
        if release.state == ReleaseState::Fetching {
            self.fetching.entry(release.key()).or_default();
        } else {
            self.fetching.remove(&release.key());
        }
    }

    /// The releases of a project, oldest first.
    pub fn of(&self, project: &PathId) -> &[Arc<Release>] {
        self.projects.get(project).map_or(&[], Vec::as_slice)
    }

    /// The projects at or below `path`, each with its releases.
    pub fn within(&self, path: &PathId) -> impl Iterator<Item = (&PathId, &Vec<Arc<Release>>)> {
        path.within(&self.projects)
    }

    pub fn get(&self, project: &PathId, number: u32) -> Option<&Arc<Release>> {
        self.of(project).iter().find(|one| one.number == number)
    }

    /// The open release whose latest deployment is `id`.
    pub fn of_deployment(&self, id: &DeploymentId) -> Option<&Arc<Release>> {
        let (project, number) = self.open.get(id)?;
        self.get(project, *number)
    }

    pub fn open(&self) -> impl Iterator<Item = &Arc<Release>> {
        self.open.keys().filter_map(|id| self.of_deployment(id))
    }

    /// The terms of an open release.
    pub fn terms(&self, key: &ReleaseKey) -> Arc<Terms> {
        Arc::clone(&self.terms[key])
    }

    pub fn set_terms(&mut self, key: ReleaseKey, terms: Terms, writes: &mut Writes) {
        writes.put(entry(RELEASE_TERMS, &key), wire::encode(&terms));
        self.terms.insert(key, Arc::new(terms));
    }

    /// Stores the next release of its project, or replaces one. An open one needs its terms.
    pub fn put(&mut self, release: Release, archive: &mut Archive, writes: &mut Writes) {
        let key = release.key();
        let list = self.projects.entry(release.project.clone()).or_default();
        let release = Arc::new(release);
        let mut has_members = false;
        match list.iter_mut().find(|one| one.number == release.number) {
            Some(stored) => {
                self.open.remove(&stored.deployment);
                has_members = !stored.members.is_empty();
                *stored = Arc::clone(&release);
            }
            None => list.push(Arc::clone(&release)),
        }
        if !has_members {
            for (id, version) in &release.members {
                archive.retain(id, *version);
            }
        }
        if !release.state.is_open() && self.terms.remove(&key).is_some() {
            writes.delete(entry(RELEASE_TERMS, &key));
        }
        self.index(&release);
        writes.put(entry(RELEASE, &key), wire::encode(&release));
    }

    pub fn remove(&mut self, release: &Release, archive: &mut Archive, writes: &mut Writes) {
        let key = release.key();
        let list = self.projects.get_mut(&release.project);
        let list = list.expect("the release is stored");
        list.retain(|one| one.number != release.number);
        if list.is_empty() {
            self.projects.remove(&release.project);
        }
        for (id, version) in &release.members {
            archive.release(id, *version, writes);
        }
        if self.terms.remove(&key).is_some() {
            self.open.remove(&release.deployment);
            self.fetching.remove(&key);
            writes.delete(entry(RELEASE_TERMS, &key));
        }
        writes.delete(entry(RELEASE, &key));
    }

    /// When the first release gives up waiting for its images.
    pub fn deadline(&self) -> Option<Time> {
        let all = self.fetching.values();
        all.map(|fetch| fetch.as_ref().map_or(Time::ZERO, |one| one.deadline))
            .min()
    }

    /// The references of all releases to definitions in the archive.
    pub fn references(&self) -> impl Iterator<Item = (&PathId, Version)> {
        let members = self
            .projects
            .values()
            .flatten()
            .flat_map(|one| &one.members);
        members.map(|(id, version)| (id, *version))
    }

    /// Adds the stored state to the `parts` of [`crate::Services::lasting_state`].
    pub fn lasting_state(&self, parts: &mut BTreeMap<String, String>) {
        for (project, list) in &self.projects {
            parts.insert(format!("the releases of {project}"), format!("{list:?}"));
        }
    }
}
