//! Warnings about things in a request that are valid, but probably unintended.

use super::Draft;
use crate::definition::{App, PathId};
use crate::{Hint, OtherApp};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use tepui_core::resources::Role;
use tepui_network::{Overlap, SUFFIX};
use tepui_workload::VolumeSource;

/// The maximum number of hints for one request.
const HINTS_MAX: usize = 100;

impl Draft<'_> {
    /// Replaces the app's `acceptedResourceRoles` by `*` if a task in `role` can use none of them,
    /// because the app could never start, and adds a warning for the user. Marathon 1.9 does the
    /// same.
    pub(super) fn replace_foreign_roles(&mut self, app: &mut App, role: &Role) {
        let is_foreign = |accepted: &Role| !accepted.is_any() && !accepted.covers(role);
        let Some(first) = app.accepted_roles.first() else {
            return;
        };
        if app.accepted_roles.iter().all(is_foreign) {
            self.hints.push(format!(
                "{}: acceptedResourceRoles is stored as [\"*\"], because the scheduler's role is \
                 {role} and not {first}. The app can run on any agent: use constraints to choose \
                 some.",
                app.id
            ));
            app.accepted_roles = alloc::vec![Role::any()];
        }
    }

    /// Returns the hints for the draft, up to [`HINTS_MAX`]: warnings about things in the request
    /// that are valid, but probably unintended.
    pub(super) fn take_hints(&mut self) -> Vec<Hint> {
        let hints = core::mem::take(&mut self.hints)
            .into_iter()
            .chain(self.unknown_dependencies())
            .chain(self.wanted().flat_map(mounts_beside_volumes))
            .chain(self.wanted().filter_map(files_beside_workdir))
            .chain(self.public_names())
            .map(Hint::from)
            .chain(self.shared_ports());
        hints.take(HINTS_MAX).collect()
    }

    /// The apps that the draft creates or updates.
    fn wanted(&self) -> impl Iterator<Item = &App> {
        self.apps.values().flatten().map(|wanted| &wanted.app)
    }

    /// Returns a hint for each dependency in the draft that matches no app or group. Such a
    /// dependency is ignored instead of rejected, so the response warns the user of a probable
    /// typo.
    fn unknown_dependencies(&self) -> impl Iterator<Item = String> {
        let apps = self.wanted().map(|app| (&app.id, &app.dependencies));
        let groups = self
            .groups
            .iter()
            .filter_map(|(id, needed)| Some((id, needed.as_ref()?)));
        apps.chain(groups).flat_map(move |(id, needed)| {
            let unknown = needed
                .iter()
                .filter(|dependency| !self.has_app(dependency) && !self.has_group(dependency));
            unknown.map(move |dependency| {
                format!(
                    "{id}: its dependency {dependency} does not exist, so it does not wait for \
                     that."
                )
            })
        })
    }

    /// Returns hints about apps whose names outside DNS may have too, if they join the cluster
    /// network or change who may connect.
    fn public_names(&self) -> Vec<String> {
        let mut hints = Vec::new();
        let mut has_general_hint = false;
        for app in self.wanted().filter(|app| app.network.is_cluster()) {
            let routing = &app.routing;
            let is_known = self.catalog.app(&app.id).is_some_and(|before| {
                let had = &before.app.routing;
                before.app.network.is_cluster()
                    && (had.is_open, &had.allowed) == (routing.is_open, &routing.allowed)
            });
            let name = app.id.reversed();
            if is_known || Overlap::of(&name) == Overlap::None {
                continue;
            }
            let effect = if routing.is_open {
                "and groups that only \"*\" allows get that domain instead of the app"
            } else if !routing.allowed.is_empty() {
                "which the app hides from the groups that it allows"
            } else if has_general_hint {
                // All apps of a group have the same top-level domain, so one hint is enough.
                continue;
            } else {
                has_general_hint = true;
                "which the app can hide from containers"
            };
            hints.push(format!(
                "{}: its name {name} may also be a public domain, {effect}. Between groups, use \
                 {name}.{SUFFIX}.",
                app.id
            ));
        }
        hints
    }

    /// Returns a hint for each app in the draft that has the same service port as another app.
    /// Sharing a port is valid, as in blue-green deployments, but a load balancer can forward it to
    /// only one app. So the response warns the user, unless the two apps may share ports.
    fn shared_ports(&self) -> Vec<Hint> {
        let catalog = self.catalog;
        let is_contested = |app: &App| {
            let before = catalog.app(&app.id).into_iter();
            let own: BTreeSet<u16> = before
                .flat_map(|definition| definition.app.service_ports())
                .collect();
            let mut ports = app.service_ports();
            ports.any(|port| {
                let own_uses = if own.contains(&port) { 1 } else { 0 };
                catalog.ports.users(port) > own_uses
            })
        };
        // Look at the other apps only if a port is in use elsewhere, which is rare. The key is a
        // service port, and whether it is UDP only.
        let mut owners: BTreeMap<(u16, bool), &App> = BTreeMap::new();
        if self.wanted().any(is_contested) {
            for definition in catalog.apps(&PathId::root()) {
                let app = &*definition.app;
                if !self.apps.contains_key(&app.id) {
                    owners.extend(app.listened_ports().map(|port| (port, app)));
                }
            }
        }
        let mut hints = Vec::new();
        for app in self.wanted() {
            let mut shared = None;
            for port in app.listened_ports() {
                let owner = *owners.entry(port).or_insert(app);
                if !app.may_share_ports_with(owner) {
                    shared.get_or_insert((port.0, &owner.id));
                }
            }
            if let Some((port, owner)) = shared {
                hints.push(shared_port(&app.id, owner, port));
            }
        }
        hints
    }
}

/// Builds the hint that `app` has the same service port as `owner`, with a variant for callers who
/// may not see `owner`.
fn shared_port(app: &PathId, owner: &PathId, port: u16) -> Hint {
    let text = |owner: &str| {
        format!(
            "{app}: {owner} has the same service port {port}, and a load balancer serves only one \
             of the two there."
        )
    };
    Hint {
        text: text(owner.as_str()),
        other_app: Some(OtherApp {
            id: owner.clone(),
            anonymous_text: text("another app"),
        }),
    }
}

/// Returns a warning for each relative `hostPath` of an app with persistent volumes that does not
/// start with the name of one of them. Such a path is in the task's sandbox, so its data is lost
/// with each task.
fn mounts_beside_volumes(app: &App) -> Vec<String> {
    let persistent = app.persistent_volumes();
    if persistent.is_empty() || app.pod.is_some() {
        return Vec::new();
    }
    let is_beside = |from: &str| {
        let first = from.split('/').find(|part| *part != ".");
        !from.starts_with('/') && persistent.iter().all(|(name, _)| Some(&**name) != first)
    };
    let volumes = app
        .container
        .iter()
        .flat_map(|container| &container.volumes);
    let hints = volumes.filter_map(|volume| match &volume.source {
        VolumeSource::Host(from) if is_beside(from) => Some(format!(
            "{}: the hostPath {from} names none of its persistent volumes, so what is written to \
             {} is lost with each task.",
            app.id, volume.container_path
        )),
        _ => None,
    });
    hints.collect()
}

/// Returns a warning if the app fetches files, but does not start in the sandbox that has them.
fn files_beside_workdir(app: &App) -> Option<String> {
    let workdir = app.container.as_ref()?.options.workdir.as_ref()?;
    (!app.fetch.is_empty()).then(|| {
        format!(
            "{}: it starts in {workdir}, but its fetched files are in $MESOS_SANDBOX.",
            app.id
        )
    })
}
