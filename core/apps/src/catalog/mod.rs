//! The desired state: apps and groups, and their earlier versions.
//!
//! A change has three stages. A [`Draft`] collects and validates the request. It becomes a
//! [`Proposal`], which contains only the differences. [`Catalog::commit`] applies that and cannot
//! fail, so a change is never applied in part.

mod archive;
mod conversion;
mod dependencies;
mod draft;
mod groups;
mod hints;
mod layout;
mod named;
mod ports;
mod proposal;
mod releases;
mod roles;
mod step_data;
mod volumes;

pub use archive::Archive;
pub use draft::{Draft, Renewal};
pub use layout::{Connected, Layout};
pub use proposal::Proposal;

use crate::api::AppDifference;
use crate::definition::{Definition, GroupInfo, PathId, Version};
use crate::keys::{self, APP, GROUP, REVISION, key};
use crate::{Config, Writes, corrupt};
use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use ports::ServicePorts;
use serde::{Deserialize, Serialize};
use tepui_core::scheduler::replicated::Entries;
use tepui_core::time::Wall;
use tepui_core::wire::{self, DecodeError};

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Catalog {
    apps: BTreeMap<PathId, Listed>,
    /// The named volumes. Only [`Self::app`] and [`Self::volumes`] return them.
    volumes: BTreeMap<PathId, Listed>,
    /// For the full name of each volume, the apps whose latest definitions mount it.
    mounted_by: BTreeMap<String, BTreeSet<PathId>>,
    /// The apps whose latest definitions are steps.
    steps: BTreeSet<PathId>,
    /// All groups, including the root and the parent of every app and group.
    groups: BTreeMap<PathId, GroupInfo>,
    /// The most recent changes of the catalog, oldest first.
    revisions: VecDeque<Revision>,
    ports: ServicePorts,
    /// The total number of instances, with each app counted at the maximum that it can have.
    instances: usize,
    versions_max: usize,
    pub archive: Archive,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Listed {
    definition: Arc<Definition>,
    /// The app's history, oldest first. The last entry is the version of `definition`.
    versions: Vec<Version>,
}

/// What one change replaced. Earlier versions of groups are computed by undoing revisions, so a
/// change stores only what it touches.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Revision {
    version: Version,
    apps: Vec<(PathId, Option<Version>)>,
    groups: Vec<(PathId, Option<GroupInfo>)>,
    #[serde(default)]
    volumes: Vec<(PathId, Option<Version>)>,
}

#[cfg(test)]
pub fn trace(tracer: &mut tepui_schema::Tracer) {
    tracer.trace::<Vec<Version>>(APP);
    tracer.trace::<Definition>(keys::DEFINITION);
    tracer.trace::<GroupInfo>(GROUP);
    tracer.trace::<Revision>(REVISION);
}

impl Revision {
    /// The apps and the named volumes, each with its previous version.
    fn members(&self) -> impl Iterator<Item = &(PathId, Option<Version>)> {
        self.apps.iter().chain(&self.volumes)
    }

    fn definitions(&self) -> impl Iterator<Item = (&PathId, Version)> {
        let members = self.members();
        members.filter_map(|(id, version)| Some((id, (*version)?)))
    }
}

impl Catalog {
    /// Loads the apps, groups and revisions, and restores their references in the archive. The
    /// catalog is the desired state, and a new leader rebuilds it from the stored `entries`. A
    /// revision stores what one change replaced, so that groups can be reverted.
    pub fn restore(config: &Config, entries: &Entries) -> Result<Catalog, DecodeError> {
        let mut catalog = Catalog {
            apps: BTreeMap::new(),
            volumes: BTreeMap::new(),
            mounted_by: BTreeMap::new(),
            steps: BTreeSet::new(),
            groups: BTreeMap::from([(PathId::root(), GroupInfo::default())]),
            revisions: VecDeque::new(),
            ports: ServicePorts::new(config.service_ports.clone()),
            instances: 0,
            versions_max: config.versions_max.max(1),
            archive: Archive::restore(entries, config.earlier_conventions)?,
        };
        for (name, bytes) in keys::with_prefix(entries, APP) {
            let id = PathId::parse(name).map_err(|_| corrupt(name))?;
            let versions: Vec<Version> = wire::decode(bytes)?;
            let last = versions.last().ok_or_else(|| corrupt(name))?;
            let definition = catalog.archive.load(&id, *last)?;
            for version in &versions {
                catalog.archive.retain(&id, *version);
            }
            catalog.instances += definition.app.most_instances() as usize;
            catalog.ports.add(&definition.app);
            catalog.index_mounts(&definition.app);
            let listed = Listed {
                definition,
                versions,
            };
            catalog.list_for(&id).insert(id, listed);
        }
        for (name, bytes) in keys::with_prefix(entries, GROUP) {
            let id = PathId::parse(name).map_err(|_| corrupt(name))?;
            catalog.groups.insert(id, wire::decode(bytes)?);
        }
        for (_, bytes) in keys::with_prefix(entries, REVISION) {
            let revision: Revision = wire::decode(bytes)?;
            for (id, version) in revision.definitions() {
                catalog.archive.retain(id, version);
            }
            catalog.revisions.push_back(revision);
        }
        let revisions = catalog.revisions.make_contiguous();
        revisions.sort_by_key(|revision| revision.version);
        Ok(catalog)
    }

    /// Writes the entries of all apps, groups and definitions. [`crate::Services::entries`] uses
    /// this to regenerate the stored entries.
    pub fn store_all(&self, writes: &mut Writes) {
        for (id, listed) in self.apps.iter().chain(&self.volumes) {
            writes.put(key(APP, id), wire::encode(&listed.versions));
        }
        for (id, info) in &self.groups {
            writes.put(key(GROUP, id), wire::encode(info));
        }
        for ((id, version), _) in self.archive.references() {
            if let Some(definition) = self.archive.get(id, version) {
                writes.put(Archive::key(id, version), wire::encode(&definition));
            }
        }
    }

    /// The version of the last change.
    pub fn version(&self) -> Version {
        let root = self.groups.get("/");
        root.map_or_else(Version::default, |root| root.version)
    }

    /// Returns the version for a change at the time `now`. It is always later than the last
    /// version, even if the clock went back.
    pub fn next_version(&self, now: Wall) -> Version {
        Version(now.max(Wall(self.version().0.0 + 1)))
    }

    /// The latest definition of an app, or of a named volume.
    pub fn app(&self, id: &PathId) -> Option<&Arc<Definition>> {
        let listed = self.apps.get(id).or_else(|| self.volumes.get(id));
        listed.map(|listed| &listed.definition)
    }

    fn list_for(&mut self, id: &PathId) -> &mut BTreeMap<PathId, Listed> {
        if id.is_named_volume() {
            &mut self.volumes
        } else {
            &mut self.apps
        }
    }

    /// The apps at or below `path`, ordered by id.
    pub fn apps(&self, path: &PathId) -> impl Iterator<Item = &Arc<Definition>> + use<'_> {
        let apps = path.within(&self.apps);
        apps.map(|(_, listed)| &listed.definition)
    }

    /// Formats the catalog's part of [`crate::Services::lasting_state`]: the number of instances,
    /// the size of the archive, the service ports and the revisions.
    pub fn lasting_state(&self) -> String {
        let sizes = (self.instances, self.archive.bytes());
        format!("{sizes:?} {:?} {:?}", self.ports, self.revisions)
    }

    /// The groups that enforce their role on their apps.
    pub fn enforcing_groups(&self) -> impl Iterator<Item = &PathId> {
        let enforcing = self.groups.iter().filter(|(_, info)| info.enforce_role);
        enforcing.map(|(id, _)| id)
    }

    pub fn app_count(&self) -> usize {
        self.apps.len()
    }

    /// Like [`Self::app_versions`], but also for a named volume.
    pub fn versions_of(&self, id: &PathId) -> Option<&[Version]> {
        let listed = self.apps.get(id).or_else(|| self.volumes.get(id))?;
        Some(&listed.versions)
    }

    /// Returns the versions in an app's history, oldest first.
    pub fn app_versions(&self, id: &PathId) -> Option<&[Version]> {
        self.apps.get(id).map(|listed| &*listed.versions)
    }

    /// Every reference that the catalog has to a definition in the archive.
    pub fn references(&self) -> impl Iterator<Item = (&PathId, Version)> {
        let apps = self.apps.iter().chain(&self.volumes);
        let listed = apps.flat_map(|(id, app)| app.versions.iter().map(move |v| (id, *v)));
        listed.chain(self.revisions.iter().flat_map(Revision::definitions))
    }

    /// Applies and stores a proposal, and records a revision that can undo it. The proposal must be
    /// based on the current state, and must not be empty.
    pub fn commit(&mut self, proposal: &Proposal, writes: &mut Writes) {
        assert!(
            !proposal.is_empty(),
            "an empty proposal must not create a revision"
        );
        let replaced = |difference: &AppDifference| {
            let before = difference.before.as_ref().map(|before| before.version);
            (difference.id.clone(), before)
        };
        let mut revision = Revision {
            version: proposal.version,
            apps: proposal.apps.iter().map(replaced).collect(),
            groups: Vec::new(),
            volumes: proposal.volumes.iter().map(replaced).collect(),
        };
        // Add archive references to the old definitions before calling `set_app`, which may release
        // the only other reference to them.
        for (id, version) in revision.definitions() {
            self.archive.retain(id, version);
        }
        for difference in proposal.members() {
            self.set_app(&difference.id, difference.after.as_ref(), writes);
        }
        for (id, info) in &proposal.groups {
            let before = if let Some(info) = info {
                writes.put(key(GROUP, id), wire::encode(info));
                self.groups.insert(id.clone(), info.clone())
            } else {
                writes.delete(key(GROUP, id));
                self.groups.remove(id)
            };
            revision.groups.push((id.clone(), before));
        }
        writes.put(key(REVISION, revision.version), wire::encode(&revision));
        self.revisions.push_back(revision);
        let excess = self.revisions.len().saturating_sub(self.versions_max);
        for oldest in self.revisions.drain(..excess) {
            writes.delete(key(REVISION, oldest.version));
            for (id, version) in oldest.definitions() {
                self.archive.release(id, version, writes);
            }
        }
    }

    /// Adds `after` as the app's newest version, or removes the app if it is `None`. Drops versions
    /// beyond the history's limit. This is the part of `commit` for one app. It also updates the
    /// service ports in use and the total number of instances.
    fn set_app(&mut self, id: &PathId, after: Option<&Arc<Definition>>, writes: &mut Writes) {
        let mut versions = Vec::new();
        if let Some(before) = self.list_for(id).remove(id) {
            self.unindex_mounts(&before.definition.app);
            self.ports.remove(&before.definition.app);
            self.instances -= before.definition.app.most_instances() as usize;
            versions = before.versions;
        }
        let kept = if after.is_some() {
            self.versions_max - 1
        } else {
            0
        };
        for version in versions.drain(..versions.len().saturating_sub(kept)) {
            self.archive.release(id, version, writes);
        }
        let Some(definition) = after.cloned() else {
            writes.delete(key(APP, id));
            return;
        };
        versions.push(definition.version);
        self.archive.insert(&definition, writes);
        self.ports.add(&definition.app);
        self.index_mounts(&definition.app);
        self.instances += definition.app.most_instances() as usize;
        writes.put(key(APP, id), wire::encode(&versions));
        let listed = Listed {
            definition,
            versions,
        };
        self.list_for(id).insert(id.clone(), listed);
    }
}
