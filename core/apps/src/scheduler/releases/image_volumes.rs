//! An image declares with `VOLUME` that the files at a path must outlive its container. If the
//! definition mounts nothing there, a release adds a named volume, or asks for a decision.

use super::{Pinning, Services};
use crate::definition::App;
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use tepui_workload::{ContainerOptions, VolumeSource};

fn is_below(path: &str, mount: &str) -> bool {
    let mount = mount.trim_end_matches('/');
    let rest = path.strip_prefix(mount);
    mount.starts_with('/') && rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

fn in_memory(options: &ContainerOptions) -> impl Iterator<Item = &String> {
    options.tmpfs.keys()
}

/// Whether the definition mounts something at or above `path`.
fn is_covered(app: &App, path: &str) -> bool {
    let mut mounted = Vec::new();
    if let Some(container) = &app.container {
        let volumes = container.volumes.iter();
        let bound = volumes.filter(|one| matches!(one.source, VolumeSource::Host(_)));
        mounted.extend(bound.map(|one| one.container_path.as_str()));
        mounted.extend(
            container
                .mounts
                .iter()
                .map(|one| one.container_path.as_str()),
        );
        mounted.extend(in_memory(&container.options).map(String::as_str));
        let parameters = container.parameters.iter();
        let tmpfs = parameters.filter(|(key, _)| key == "tmpfs");
        mounted.extend(tmpfs.filter_map(|(_, value)| value.split(':').next()));
    }
    for member in app.pod.iter().flat_map(|pod| &pod.containers) {
        mounted.extend(member.mounts.iter().map(|one| one.path.as_str()));
        mounted.extend(in_memory(&member.options).map(String::as_str));
    }
    mounted.into_iter().any(|mount| is_below(path, mount))
}

/// Why the app cannot get a named volume of its own, as the end of a sentence.
fn obstacle(app: &App) -> Option<&'static str> {
    if app.most_instances() > 1 || app.every_agent {
        Some("has several instances")
    } else if app.pod.is_some() {
        Some("is a pod")
    } else if app.is_resident() {
        Some("has persistent volumes of its own")
    } else if app.custom_executor().is_some() {
        Some("has a custom executor")
    } else {
        None
    }
}

impl Pinning {
    /// The paths that the app's images declare, and for which it mounts nothing.
    fn uncovered(&self, app: &App) -> BTreeSet<String> {
        let found = app.image_uses().into_iter();
        let declared = found
            .flat_map(|used| self.found.get(&used))
            .flat_map(|one| &one.volumes);
        let paths = declared.map(|path| format!("/{}", path.trim_matches('/')));
        paths.filter(|path| !is_covered(app, path)).collect()
    }
}

impl Services {
    /// Keeps the volumes that earlier releases have given an app.
    pub(super) fn keep_image_volumes(&self, app: &App, pinning: &mut Pinning) {
        let Some(before) = self.stored_app(&app.id) else {
            return;
        };
        let uses = app.image_uses();
        let is_resolved = uses.iter().all(|used| pinning.found.contains_key(used));
        let declared = pinning.uncovered(app);
        let mut paths = Vec::new();
        for mount in before
            .mounts()
            .iter()
            .filter(|one| before.is_image_volume(one))
        {
            let path = &mount.container_path;
            if declared.contains(path) || (!is_resolved && !is_covered(app, path)) {
                paths.push(path.clone());
            }
        }
        if !paths.is_empty() && obstacle(app).is_none() {
            pinning.volumes.insert(app.id.clone(), paths);
        }
    }

    /// Adds volumes for the uncovered paths of an app whose tasks are new or replaced. Other apps
    /// get none, because restarting them for that would delete the very files. Returns whether it
    /// has added any.
    pub(super) fn add_image_volumes(
        &self,
        app: &App,
        pinning: &mut Pinning,
    ) -> Result<bool, String> {
        let paths = pinning.uncovered(app);
        // A step keeps nothing between its runs.
        let Some(path) = paths.first().filter(|_| !app.is_step()) else {
            return Ok(false);
        };
        let has_role = !self.shared.config.role.is_any() || app.has_group_role;
        let why = obstacle(app).or((!has_role).then_some("has no role for volumes"));
        let names = BTreeSet::from_iter(paths.iter().filter_map(|path| app.image_volume(path)));
        let why = why.or((names.len() < paths.len()).then_some("has no name for such a volume"));
        if let Some(why) = why {
            return Err(format!(
                "The image declares the volume {path}, whose files would be lost whenever a task \
                 ends. {} {why}, so it gets no volume by itself. Mount a volume at {path}, or a \
                 tmpfs if its files may be lost.",
                app.id
            ));
        }
        for path in &paths {
            pinning.hints.push(format!(
                "{}: its image declares the volume {path}, so it gets a named volume there, \
                 without the files of earlier tasks. It stays on that volume's host, and is down \
                 while it is replaced. If its files may be lost, mount a tmpfs instead.",
                app.id
            ));
        }
        (pinning.volumes.entry(app.id.clone()).or_default()).extend(paths);
        Ok(true)
    }
}
