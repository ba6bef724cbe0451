//! The volumes of a container.

use super::{Rules, SANDBOX, Task};
use bollard::models::{
    HostConfig, Mount, MountBindOptions, MountType, MountVolumeOptions,
    MountVolumeOptionsDriverConfig,
};
use std::collections::{BTreeMap, HashMap};
use std::path::{Component, Path, PathBuf};
use tepui_mesos::v1::Volume;
use tepui_mesos::v1::container_info::DockerInfo;
use tepui_mesos::v1::volume::source::{DockerVolume, Type, sandbox_path};
use tepui_mesos::v1::volume::{self, Mode};

/// A file or directory of the host that a container mounts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Directory {
    /// A directory that the operator chose. Links in its own path are followed.
    pub(crate) root: PathBuf,
    /// The path below `root`. Symlinks in it could lead anywhere, and are rejected.
    pub(crate) below: PathBuf,
    /// Whether the agent creates the directories of the path `below` if they do not exist yet.
    pub(crate) is_created: bool,
}

impl Directory {
    /// Whether the mounted path is `root` itself, rather than a path below it. Tasks cannot change
    /// where `root` leads, because the operator chose that path.
    pub(crate) fn is_root(&self) -> bool {
        let mut parts = self.below.components();
        parts.all(|part| part == Component::CurDir)
    }
}

/// A file that contains the value of a secret.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct SecretFile {
    pub(crate) value: Vec<u8>,
    /// The user id, and the group id if one is given. `None` for root.
    pub(crate) owner: Option<(u32, Option<u32>)>,
    pub(crate) mode: u32,
}

impl SecretFile {
    fn new(value: Vec<u8>, source: &volume::Source) -> Result<SecretFile, String> {
        let number = |text: &str| {
            text.parse::<u32>().map_err(|_| {
                format!(
                    "Docker Engine cannot look up '{text}' as the owner of a secret file: use a \
                     number, or the container type MESOS"
                )
            })
        };
        let owner = match source.file_owner.as_deref() {
            None => None,
            Some(text) => match text.split_once(':') {
                Some((user, group)) => Some((number(user)?, Some(number(group)?))),
                None => Some((number(text)?, None)),
            },
        };
        // The image's user is unknown here. So without an owner, every user can read the file.
        let default = if owner.is_some() { 0o400 } else { 0o444 };
        let mode = source.file_mode.unwrap_or(default) & 0o777;
        Ok(SecretFile { value, owner, mode })
    }
}

/// The source of a mount that comes from the agent's host.
#[derive(Clone, PartialEq, Eq)]
pub(crate) enum Source {
    Directory(Directory),
    /// A directory, and the path of the user namespace that maps its owners.
    Unshifted(Directory, PathBuf),
    Secret(SecretFile),
}

/// What is mounted into the container for one volume: a host directory, a secret value, or a named
/// Docker volume.
enum Mounted {
    Directory(Directory),
    Secret(SecretFile),
    /// A volume that the engine or its plugin manages.
    Named(DockerVolume),
}

/// Adds the task's volumes to the request. Returns the host mounts, by index in the mount list.
pub(super) fn apply(
    task: &Task<'_>,
    docker: &DockerInfo,
    rules: &Rules,
    host: &mut HostConfig,
) -> Result<BTreeMap<usize, Source>, String> {
    let mut sources = BTreeMap::new();
    let mut mounts = vec![Mount {
        target: Some(SANDBOX.to_owned()),
        source: Some(text(task.sandbox)?),
        typ: Some(MountType::BIND),
        ..Mount::default()
    }];
    for volume in &task.container.volumes {
        let mode = volume.mode.ok_or("Unsupported volume mode")?;
        let target = Path::new(SANDBOX).join(volume.container_path.as_deref().unwrap_or_default());
        let mut mount = Mount {
            typ: Some(MountType::BIND),
            ..Mount::default()
        };
        let mut read_only = mode == Mode::Ro;
        match mounted(volume, task, docker, rules)? {
            Mounted::Directory(directory) => {
                sources.insert(mounts.len(), Source::Directory(directory));
                // For a read-only mount, leave out the mounts below the directory. Docker Engine
                // before version 25 would leave them writable.
                mount.bind_options = read_only.then(|| MountBindOptions {
                    non_recursive: Some(true),
                    ..MountBindOptions::default()
                });
            }
            Mounted::Secret(file) => {
                sources.insert(mounts.len(), Source::Secret(file));
                // Mount the secret read-only. Its file is in memory that is not charged to the
                // container.
                read_only = true;
            }
            Mounted::Named(volume) => mount = named(&volume, rules)?,
        }
        mount.target = Some(text(&target)?);
        mount.read_only = read_only.then_some(true);
        mounts.push(mount);
    }
    host.mounts = Some(mounts);
    Ok(sources)
}

fn mounted(
    volume: &Volume,
    task: &Task<'_>,
    docker: &DockerInfo,
    rules: &Rules,
) -> Result<Mounted, String> {
    let container_path = volume.container_path.as_deref().unwrap_or_default();
    let is_written = volume.mode != Some(Mode::Ro);
    match (volume.host_path.as_deref(), volume.source.as_deref()) {
        (Some(_), Some(_)) => Err(String::from(
            "Only one of them should be set: 'host_path', 'image' and 'source'",
        )),
        (Some(path), None) if path.starts_with('/') => {
            allowed(path, is_written, rules).map(Mounted::Directory)
        }
        (Some(path), None) if !container_path.starts_with('/') => Err(format!(
            "Both host_path '{path}' and container_path '{container_path}' of a volume are relative"
        )),
        (Some(name), None) if docker.volume_driver.is_some() => Ok(Mounted::Named(DockerVolume {
            driver: docker.volume_driver.clone(),
            name: Some(name.to_owned()),
            driver_options: None,
        })),
        (Some(path), None) => in_sandbox(path, task).map(Mounted::Directory),
        (None, Some(source)) => from_source(source, container_path, is_written, task, rules),
        (None, None) => Err(String::from("Host path or volume source is required")),
    }
}

fn from_source(
    source: &volume::Source,
    container_path: &str,
    is_written: bool,
    task: &Task<'_>,
    rules: &Rules,
) -> Result<Mounted, String> {
    match source.r#type {
        Some(Type::DockerVolume) => {
            let volume = source.docker_volume.clone();
            volume
                .map(Mounted::Named)
                .ok_or_else(|| String::from("'source.docker_volume' is missing"))
        }
        Some(Type::HostPath) => {
            let path = source
                .host_path
                .as_ref()
                .and_then(|volume| volume.path.as_deref());
            allowed(path.unwrap_or_default(), is_written, rules).map(Mounted::Directory)
        }
        Some(Type::SandboxPath) => {
            let volume = source.sandbox_path.clone().unwrap_or_default();
            if volume.r#type == Some(sandbox_path::Type::Parent) {
                return Err(String::from(
                    "SANDBOX_PATH volume PARENT type only works for nested container",
                ));
            }
            if !container_path.starts_with('/') {
                return Err(String::from(
                    "'container_path' is relative for SANDBOX_PATH volume SELF type",
                ));
            }
            in_sandbox(&volume.path.unwrap_or_default(), task).map(Mounted::Directory)
        }
        Some(Type::Secret) => {
            let secret = source.secret.as_ref();
            let value = secret
                .and_then(|secret| secret.value.as_ref())
                .ok_or_else(|| {
                    format!(
                        "volume '{container_path}': the agent's --secrets_dir has no such secret, \
                     and nor has the cluster"
                    )
                })?;
            SecretFile::new(value.data.clone().unwrap_or_default(), source).map(Mounted::Secret)
        }
        other => Err(format!(
            "{} volumes are not supported for Docker containers",
            other.map_or("UNKNOWN", Type::name)
        )),
    }
}

fn in_sandbox(path: &str, task: &Task<'_>) -> Result<Directory, String> {
    let below = Path::new(path);
    if !below
        .components()
        .all(|part| matches!(part, Component::Normal(_) | Component::CurDir))
    {
        return Err(format!("the volume '{path}' is outside of the sandbox"));
    }
    Ok(Directory {
        root: task.sandbox.to_owned(),
        below: below.to_owned(),
        is_created: true,
    })
}

/// Checks that the operator allows tasks to mount the host path `path`. A missing directory is
/// created only if the task mounts it writable.
fn allowed(path: &str, is_written: bool, rules: &Rules) -> Result<Directory, String> {
    let wanted = Path::new(path);
    let plain = |part: Component<'_>| matches!(part, Component::Normal(_) | Component::RootDir);
    let is_plain = wanted.is_absolute() && wanted.components().all(plain);
    let below = |root: &PathBuf| {
        let below = wanted.strip_prefix(root).ok()?;
        Some(Directory {
            root: root.clone(),
            below: below.to_owned(),
            is_created: is_written,
        })
    };
    let directories = rules.host_paths.iter().filter_map(below);
    let directory = directories.max_by_key(|directory| directory.root.components().count());
    match directory {
        Some(directory) if is_plain => Ok(directory),
        _ => Err(format!(
            "this agent does not allow the volume '{path}': its operator must allow host paths"
        )),
    }
}

/// The mount for a named volume. The engine creates the volume if it is missing.
fn named(volume: &DockerVolume, rules: &Rules) -> Result<Mount, String> {
    let name = volume.name.clone().unwrap_or_default();
    let valid = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.');
    if name.is_empty() || !name.chars().all(valid) {
        return Err(format!(
            "invalid name of a Docker volume: '{}'",
            name.escape_debug()
        ));
    }
    let options: HashMap<_, _> = volume
        .driver_options
        .iter()
        .flat_map(|options| &options.parameter)
        .map(|option| {
            let key = option.key.clone().unwrap_or_default();
            (key, option.value.clone().unwrap_or_default())
        })
        .collect();
    // The engine treats an empty name as its built-in driver.
    let driver = volume.driver.clone().filter(|driver| !driver.is_empty());
    // With options, the engine's built-in driver can mount any directory or device of the host.
    if !options.is_empty() && driver.as_deref().is_none_or(|driver| driver == "local") {
        return Err(String::from(
            "options of Docker's own volume driver are not allowed: they give access to the host",
        ));
    }
    let allows = |rule: &String| match rule.strip_suffix('*') {
        Some(start) => name.starts_with(start),
        None => *rule == name,
    };
    if !rules.privileged && !rules.volumes.iter().any(allows) {
        return Err(format!(
            "tasks may not mount the Docker volume '{name}': allow it with --docker_volumes={name}"
        ));
    }
    Ok(Mount {
        source: Some(name),
        typ: Some(MountType::VOLUME),
        volume_options: driver.map(|driver| MountVolumeOptions {
            driver_config: Some(MountVolumeOptionsDriverConfig {
                name: Some(driver),
                options: (!options.is_empty()).then_some(options),
            }),
            ..MountVolumeOptions::default()
        }),
        ..Mount::default()
    })
}

fn text(path: &Path) -> Result<String, String> {
    let text = path.to_str().map(str::to_owned);
    text.ok_or_else(|| format!("the path {} is not UTF-8", path.display()))
}
