//! The settings that all programs in a container share, including checks and client sessions that
//! start later.

use super::describe::{program, user_of_image};
use super::launch::Containers;
use super::pid_file::PidFile;
use super::recipe;
use serde::{Deserialize, Serialize};
use std::path::PathBuf;
use tepui_core::model::CommandInfo;
use tepui_isolation::cgroup::Group;
use tepui_isolation::spec::{ContainerSpec, Hiding, Namespaces, User};
use tepui_mesos::{json, v1};

/// The settings that apply to every program that runs in a container. They are stored with the
/// container.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Common {
    /// Whether the container has its own root file system.
    pub has_root: bool,
    /// Whether the container runs in Docker Engine.
    #[serde(default)]
    pub is_docker: bool,
    /// The user that a program in this container runs as, unless the program specifies its own.
    pub user: User,
    /// The base environment, which a program's own variables override. May contain secrets.
    #[serde(with = "super::secrets::encrypted")]
    pub environment: Vec<(String, String)>,
    /// The working directory of the programs that are started in the container.
    pub working_dir: Option<PathBuf>,
    /// The privileges and limits from the container's `ContainerInfo`, as JSON.
    pub restrictions: Option<String>,
    /// The path of the container's network namespace. `None` if the container uses the host's
    /// network.
    pub network: Option<PathBuf>,
    /// Whether the first program has a terminal.
    pub has_terminal: bool,
    /// The `HEALTHCHECK` of the container's image.
    #[serde(default)]
    pub image_check: Option<tepui_images::HealthCheck>,
    /// See [`ContainerSpec::completes_user`].
    #[serde(default)]
    pub completes_user: bool,
    /// See [`ContainerSpec::hiding`].
    #[serde(default)]
    pub hiding: Option<Hiding>,
}

/// Extracts the privileges and limits from a container's description.
pub(super) fn restrictions(info: &v1::ContainerInfo) -> Option<String> {
    let options = match info.options.as_deref() {
        Some(own) if !own.cap_add.is_empty() || !own.cap_drop.is_empty() => {
            Some(Box::new(v1::ContainerOptions {
                cap_add: own.cap_add.clone(),
                cap_drop: own.cap_drop.clone(),
                ..v1::ContainerOptions::default()
            }))
        }
        _ => None,
    };
    let part = v1::ContainerInfo {
        options,
        r#type: info.r#type,
        linux_info: info.linux_info.clone(),
        rlimit_info: info.rlimit_info.clone(),
        ..v1::ContainerInfo::default()
    };
    let is_set = part.linux_info.is_some() || part.rlimit_info.is_some() || part.options.is_some();
    is_set.then(|| String::from_utf8_lossy(&json::encode(&part)).into_owned())
}

impl Containers {
    /// Builds the spec for a program that joins a running container, with the limits and
    /// restrictions of the container's main program.
    ///
    /// # Errors
    /// If the container has exited, or the command specifies a user that tasks may not run as.
    pub(super) fn describe_visit(
        &self,
        file: &PidFile,
        command: &CommandInfo,
    ) -> Result<ContainerSpec, String> {
        let isolation = &self.settings().isolation;
        let common = &file.fields.common;
        let mut environment = common.environment.clone();
        environment.extend(command.environment.iter().cloned());
        let mut spec = isolation.base();
        spec.program = program(command, environment);
        spec.program.working_dir.clone_from(&common.working_dir);
        spec.user = match &command.user {
            None => common.user.clone(),
            Some(name) if common.has_root => user_of_image(name),
            Some(name) => isolation.user(Some(name))?.of_program(),
        };
        spec.completes_user = common.completes_user;
        spec.hiding.clone_from(&common.hiding);
        if common.has_root {
            isolation.confine_image(&mut spec);
            // The container that the program joins already has its device files.
            spec.devices.clear();
            let first = file.tree("").first_process();
            isolation.follow_root(&mut spec, first.ok_or("the container has ended")?.pid);
        }
        if let Some(text) = &common.restrictions {
            let info = json::decode(text.as_bytes()).map_err(|error| error.to_string())?;
            recipe::restrict(&mut spec, &info, isolation)?;
        }
        let group = file.fields.group.as_ref();
        spec.cgroups = group.map(Group::procs_files).unwrap_or_default();
        if common.has_root || spec.namespaces != Namespaces::default() || common.network.is_some() {
            let first = file.tree("").first_process();
            spec.join = Some(first.ok_or("the container has ended")?);
        }
        spec.namespaces = Namespaces::default();
        Ok(spec)
    }
}
