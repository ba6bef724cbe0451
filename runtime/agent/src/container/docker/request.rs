//! Turns a task into the request for a container of Docker Engine.

use super::resources;
use super::seed::NewVolume;
use crate::container::host_paths::allow;
use crate::container::kind::Kind;
use crate::container::launch::Containers;
use crate::container::libmesos::INSTALLED;
use crate::container::output::Limit;
use crate::container::prepare::Prepared;
use crate::container::registry::fetched_logins;
use crate::container::sandbox::{open_output, seclude};
use crate::container::settings::Settings;
use crate::container::stop::Stop;
use crate::container::volumes;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use tepui_core::agent::ContainerLaunch;
use tepui_core::model::TaskInfo;
use tepui_docker::{Container, Rules, Task};
use tepui_images::Credentials;
use tepui_mesos::v1::{self, volume};

/// The container to create, the registry credentials that the task has fetched for its image, and
/// the volumes to fill from that image.
type Request = (Container, Option<Credentials>, Vec<NewVolume>);

impl Containers {
    /// Creates the sandbox, and builds the engine request and the output limits.
    pub(super) fn describe_docker(
        &self,
        launch: &ContainerLaunch,
        task: &TaskInfo,
        kind: &Kind,
        stop: &Stop,
    ) -> Result<(Request, PathBuf, [Limit; 2]), String> {
        let settings = self.settings();
        let mut info = kind.container.clone().unwrap_or_default();
        check(&info)?;
        settings.name_servers.add_to(&mut info);
        let mut host_paths = allowed_directories(&info, settings)?;
        let prepared = self.make(launch, kind, stop)?;
        seclude(&prepared.sandbox)
            .map_err(|error| format!("cannot close the sandbox to other users: {error}"))?;
        let mut new_volumes = Vec::new();
        // Other containers may be using a shared volume.
        let is_alone = !task.resources.iter().any(|item| item.kind.shared);
        for found in volumes::find(&settings.volumes, &task.resources, &prepared.user)? {
            if is_alone && !found.read_only {
                // The data may come from a named volume, or from a container with an id map.
                let made = settings.isolation.numbering().make_plain(&found.directory);
                made.map_err(|error| format!("cannot convert the owners in a volume: {error}"))?;
            }
            lead_into(&found, &mut info);
            let volume = host_volume(&found.directory, found.path, found.read_only);
            info.volumes.push(volume);
            new_volumes.extend(NewVolume::of(&found, &info));
            host_paths.push(found.directory);
        }
        let named = self.open_for_docker(kind, &prepared.user)?;
        for found in &named {
            let volume = host_volume(&found.directory, found.path, found.read_only);
            info.volumes.push(volume);
            new_volumes.extend(NewVolume::of_named(found, settings.isolation.numbering()));
            host_paths.push(found.directory.clone());
        }
        let run = kind.run.as_ref();
        if let Some(file) = run.and_then(|run| settings.libmesos.for_image(run, Some(&info))) {
            info.volumes.push(host_volume(&file, INSTALLED, true));
            host_paths.push(file);
        }
        let rules = Rules {
            privileged: settings.isolation.trusts_tasks(),
            host_paths,
            volumes: settings
                .docker
                .iter()
                .flat_map(|docker| docker.volumes.clone())
                .collect(),
        };
        let share = kind.share(&launch.resources);
        if share.gpus()? > 0 {
            return Err(String::from(
                "gpus: tasks in Docker Engine get no GPUs on this agent: use an image with a \
                 container of type MESOS",
            ));
        }
        let resources = resources(self, &share);
        let task_id = (String::from("MESOS_TASK_ID"), task.task_id.to_string());
        let mut items = task.resources.iter();
        let role = items
            .find_map(|item| item.kind.allocation.as_ref())
            .map(ToString::to_string);
        let described = Task {
            container_id: launch.container_id.as_str(),
            framework_id: launch.framework_id.as_str(),
            task_id: task.task_id.as_str(),
            container: &info,
            command: &kind.command.clone().unwrap_or_default(),
            environment: &BTreeMap::from([task_id]),
            role: role.as_deref().unwrap_or("*"),
            resources: &resources,
            sandbox: &prepared.sandbox,
        };
        let mut container =
            Container::new(&described, &rules).map_err(|error| error.to_string())?;
        for found in &named {
            if let Some(namespace) = settings.isolation.unshifting_path()? {
                container.unshift(&found.directory, &namespace);
            }
        }
        let variables = kind.run.as_ref().map_or(&[][..], |run| &run.environment);
        let limits = self.output_limits(variables, &prepared.sandbox, &prepared.user);
        let request = (container, logins_in(&prepared, kind)?, new_volumes);
        Ok((request, prepared.sandbox, limits))
    }
}

/// Redirects volumes that refer to a persistent volume by its sandbox path to the volume's real
/// directory. The engine would otherwise mount the empty mount point in the sandbox.
fn lead_into(found: &volumes::VolumeMount<'_>, info: &mut v1::ContainerInfo) {
    // If the task specifies a volume driver, a relative path is the name of one of that driver's
    // volumes, not a path in the sandbox.
    let has_driver = (info.docker.iter()).any(|docker| docker.volume_driver.is_some());
    for volume in &mut info.volumes {
        let own = volume
            .source
            .as_ref()
            .and_then(|of| of.sandbox_path.as_ref());
        let own = own.filter(|own| own.r#type != Some(volume::source::sandbox_path::Type::Parent));
        let from = match own.and_then(|own| own.path.as_deref()) {
            None if !has_driver => volume.host_path.as_deref(),
            path => path,
        };
        let target = volume.container_path.as_deref().unwrap_or_default();
        if let Some(rest) = from.and_then(|from| found.rest_of(from))
            && target.starts_with('/')
        {
            let read_only = found.read_only || volume.mode == Some(volume::Mode::Ro);
            *volume = host_volume(&found.directory.join(rest), target, read_only);
        }
    }
}

fn host_volume(source: &Path, target: &str, read_only: bool) -> v1::Volume {
    v1::Volume {
        container_path: Some(target.to_owned()),
        host_path: Some(source.display().to_string()),
        mode: Some(match read_only {
            true => volume::Mode::Ro,
            false => volume::Mode::Rw,
        }),
        ..v1::Volume::default()
    }
}

fn logins_in(prepared: &Prepared, kind: &Kind) -> Result<Option<Credentials>, String> {
    if kind.uris.is_empty() {
        return Ok(None);
    }
    let output = open_output(&prepared.sandbox.join("stderr"), &prepared.user)?;
    Ok(fetched_logins(&prepared.sandbox, &output))
}

/// Rejects the fields that Docker Engine cannot apply. Mesos ignores these fields.
fn check(info: &v1::ContainerInfo) -> Result<(), String> {
    // The engine starts a program in `/` by itself, and `Container` applies the variables.
    let is_unsupported = |options: &v1::ContainerOptions| {
        *options
            != v1::ContainerOptions {
                default_working_dir: options.default_working_dir.clone(),
                default_variables: options.default_variables.clone(),
                follows_docker: options.follows_docker,
                ..v1::ContainerOptions::default()
            }
    };
    let unsupported = [
        ("linux_info", info.linux_info.is_some()),
        ("rlimit_info", info.rlimit_info.is_some()),
        ("tty_info", info.tty_info.is_some()),
        (
            "options",
            info.options.as_deref().is_some_and(is_unsupported),
        ),
    ];
    if let Some((field, _)) = unsupported.iter().find(|(_, is_set)| *is_set) {
        return Err(format!(
            "container.{field}: Docker Engine does not support it, use the parameters of 'docker'"
        ));
    }
    Ok(())
}

/// The allowed directories that contain the host paths of a container's volumes.
fn allowed_directories(
    info: &v1::ContainerInfo,
    settings: &Settings,
) -> Result<Vec<PathBuf>, String> {
    let directories = info.volumes.iter().filter_map(|volume| {
        let source = volume.source.as_ref();
        let of_source = source.and_then(|source| source.host_path.as_ref()?.path.as_deref());
        let path = volume.host_path.as_deref().or(of_source);
        let path = path.filter(|path| path.starts_with('/'))?;
        let is_written = volume.mode != Some(volume::Mode::Ro);
        Some(
            allow(&settings.host_paths, path, is_written).and_then(|allowed| {
                settings.isolation.allow_path(&allowed.real())?;
                Ok(allowed.within)
            }),
        )
    });
    directories.collect()
}
