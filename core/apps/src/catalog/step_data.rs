//! How steps relate to data: which services stop for a step, and whose data a step prepares.

use super::Catalog;
use crate::api::AppDifference;
use crate::definition::{Access, App, Definition, PathId, Ratio};
use alloc::collections::BTreeSet;
use alloc::sync::Arc;
use alloc::vec::Vec;
use tepui_workload::VolumeSource;

impl App {
    fn written_host_paths(&self) -> impl Iterator<Item = &str> {
        let volumes = self.container.iter().flat_map(|own| &own.volumes);
        volumes.filter_map(|volume| match &volume.source {
            // A relative path is in the task's own sandbox.
            VolumeSource::Host(path) if !volume.read_only && path.starts_with('/') => Some(&**path),
            _ => None,
        })
    }

    /// Whether the app writes to a named volume or to a path of its host.
    pub(crate) fn writes_shared_data(&self) -> bool {
        self.writes_named_volume() || self.written_host_paths().next().is_some()
    }

    /// Whether two tasks of the app never run at the same time.
    fn runs_alone(&self) -> bool {
        self.upgrade.maximum_over_capacity == Ratio::ZERO
            && self.most_instances() <= 1
            && !self.every_agent
    }

    /// Whether a step may have changed the data while the only instance was stopped. A canary then
    /// takes that instance's place, because the previous version may be unable to read the data.
    pub(crate) fn takes_data_from_step(&self) -> bool {
        self.runs_alone() && self.writes_shared_data() && self.awaited_steps().next().is_some()
    }
}

impl Catalog {
    /// The latest definitions of all steps.
    pub fn steps(&self) -> impl Iterator<Item = &Arc<Definition>> {
        self.steps.iter().filter_map(|id| self.app(id))
    }

    /// The apps and groups that `app` depends on, directly or not, once `changes` are applied.
    /// These are ordered by id.
    pub fn all_dependencies<'a>(
        &'a self,
        app: &'a App,
        changes: &'a [AppDifference],
    ) -> BTreeSet<&'a PathId> {
        let direct = |app: &'a App| {
            let groups = app.id.ancestors().filter_map(|id| self.groups.get(id));
            let inherited = groups.flat_map(|group| &group.dependencies);
            let awaited = app.lifecycle.depends_on.keys();
            awaited.chain(&app.dependencies).chain(inherited)
        };
        let mut found = BTreeSet::new();
        let mut unvisited = Vec::from_iter(direct(app));
        while let Some(id) = unvisited.pop() {
            if !found.insert(id) {
                continue;
            }
            let definition = match changes.binary_search_by(|one| one.id.cmp(id)) {
                Ok(index) => changes[index].after.as_ref(),
                Err(_) => self.app(id),
            };
            match definition {
                Some(definition) => unvisited.extend(direct(&definition.app)),
                None => unvisited.extend(self.apps(id).map(|member| &member.app.id)),
            }
        }
        found
    }

    /// Whether no task of `service` may exist while `step` runs, once `changes` are applied.
    pub fn stops_for(&self, service: &App, step: &App, changes: &[AppDifference]) -> bool {
        if service.is_step() || !service.writes_shared_data() {
            return false;
        }
        let mut shares_data = false;
        for mount in step.mounts().iter().filter(|mount| !mount.read_only) {
            match service.access_to(&mount.volume) {
                Some(access) if access.conflicts_with(Access::of(mount)) => return true,
                Some(Access::Concurrent) => shares_data = true,
                _ => {}
            }
        }
        // Equal paths may be on different hosts, so only the service's own steps count.
        if service.awaited_steps().any(|id| *id == step.id) {
            let mut paths = step.written_host_paths();
            shares_data |= paths.any(|path| service.written_host_paths().any(|own| own == path));
        }
        // A program that cannot run beside its own replacement cannot run beside a step either. A
        // step that depends on it needs it running, and shows that both can write at once.
        shares_data
            && service.runs_alone()
            && service.id.team() == step.id.team()
            && !self.all_dependencies(step, changes).contains(&service.id)
    }

    /// Whether `step` may write the data of an app or of a named volume: it mounts that volume, or
    /// depends on an app that has the data.
    pub fn prepares(&self, step: &App, owner: &PathId) -> bool {
        let dependencies = self.all_dependencies(step, &[]);
        if !owner.is_named_volume() {
            return dependencies.contains(owner);
        }
        let name = owner.shown();
        let mut mounting = self.apps_mounting(&name);
        step.access_to(&name).is_some() || mounting.any(|id| dependencies.contains(id))
    }
}
