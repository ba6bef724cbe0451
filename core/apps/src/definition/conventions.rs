//! Which apps get Mesos' conventions, and what such an app passes on to its next version.

use super::{App, PodContainer};
use crate::api::Problem;
use alloc::string::String;
use alloc::vec::Vec;
use tepui_workload::{Container, ContainerKind, ContainerOptions, Conventions, Network, Volume};

impl App {
    /// Whether Marathon could run this app, and would start an image with Mesos' own runtime for
    /// it. Tepui's additions to containers build on Docker's conventions.
    #[must_use]
    pub fn is_plain_image_of_mesos(&self) -> bool {
        let has_image = match &self.pod {
            Some(pod) => {
                let members = &pod.containers;
                let is_plain = |own: &PodContainer| own.options == ContainerOptions::default();
                members.iter().any(|member| member.image.is_some()) && members.iter().all(is_plain)
            }
            None => self.container.as_ref().is_some_and(|own| {
                own.kind == ContainerKind::Mesos
                    && own.image.is_some()
                    && own.options == ContainerOptions::default()
            }),
        };
        has_image
            && !self.has_mounts()
            && !self.naming.has_identity
            && !self.has_internal_port()
            && !self.network.is_cluster()
            && !self.has_covered_mount()
    }

    /// The conventions with which the app's tasks start.
    #[must_use]
    pub fn conventions(&self) -> Conventions {
        self.conventions.unwrap_or(Conventions::Docker)
    }

    /// Takes over the conventions of `before`, which this app replaces, unless it chooses its own.
    /// Returns the paths of the mounts that it drops, because `before` has their data elsewhere.
    pub fn inherit_conventions(&mut self, before: Option<&App>) -> Vec<String> {
        if before.is_some() {
            (self.conventions).take_if(|own| *own == Conventions::MesosIfNew);
        }
        let earlier = before.and_then(|before| before.conventions);
        self.conventions = Conventions::inherited(self.conventions, earlier);
        if earlier.is_none() || self.conventions.is_none() {
            return Vec::new();
        }
        if !before.is_some_and(App::has_internal_port) {
            self.keep_variables_of_ports();
        }
        self.drop_hidden_mounts(before)
    }

    /// The short key `port` expands to `internal: true`, which changes `HOST` and `PORT`. An
    /// arbitrary port of a built-in network admits only the cluster's hosts without that too.
    fn keep_variables_of_ports(&mut self) {
        if self.network == Network::Bridge || self.network.is_cluster() {
            for port in &mut self.ports {
                port.is_internal &= port.host_port != Some(0);
            }
        }
    }

    /// Whether it depends on the conventions which volume has the files below some path.
    #[must_use]
    pub fn has_covered_mount(&self) -> bool {
        self.covered_mounts().next().is_some()
    }

    /// Reports a mount that was hidden in `before`, and would be visible in this app.
    pub(crate) fn uncovered_mount(&self, before: &App) -> Option<Problem> {
        if before.conventions.is_none() || !self.sorts_mounts() {
            return None;
        }
        let was_visible = |path: &str| before.sorts_mounts() && before.lists_volume(path);
        let path = self.covered_mounts().find(|path| !was_visible(path))?;
        let message = Container::why_hidden(path);
        Some(Problem::new("/container/volumes", message))
    }

    /// Removes the covered mounts, except those that `before` has. Returns their paths.
    pub(super) fn drop_hidden_mounts(&mut self, before: Option<&App>) -> Vec<String> {
        if before.is_none() && self.sorts_mounts() {
            return Vec::new();
        }
        let mut dropped: Vec<String> = self.covered_mounts().map(String::from).collect();
        dropped.retain(|path| !before.is_some_and(|before| before.lists_volume(path)));
        if let Some(container) = &mut self.container {
            (container.volumes).retain(|own| !dropped.contains(&own.container_path));
        }
        dropped
    }

    fn lists_volume(&self, path: &str) -> bool {
        let mut all = self.listed_volumes().iter();
        all.any(|own| own.container_path == path)
    }

    fn listed_volumes(&self) -> &[Volume] {
        self.container.as_ref().map_or(&[], |own| &own.volumes)
    }

    fn covered_mounts(&self) -> impl Iterator<Item = &str> {
        self.container.iter().flat_map(Container::covered_mounts)
    }

    fn sorts_mounts(&self) -> bool {
        let mut own = self.container.iter();
        own.any(|container| container.sorts_mounts(self.conventions()))
    }
}
