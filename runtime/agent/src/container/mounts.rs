//! The volumes that a container's description asks for.

use super::describe::OWN_SANDBOX;
use super::directory::open_around;
use super::host_paths::{HostPath, allow};
use super::isolation::Isolation;
use super::user::User;
use super::volumes;
use rustix::fs::{Mode, OFlags, mkdirat, openat};
use rustix::io::Errno;
use std::ffi::OsStr;
use std::fs::File;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use tepui_core::resources::Resources;
use tepui_isolation::spec::{Bind, Mount, Persistent, Secret};
use tepui_mesos::v1;
use tepui_mesos::v1::volume::source::sandbox_path;
use tepui_mesos::v1::volume::{Mode as VolumeMode, source};

/// The context in which a container's volumes are resolved.
#[derive(Debug)]
pub(super) struct Place<'a> {
    /// A host path to the open sandbox directory.
    pub(super) sandbox: &'a Path,
    /// The sandbox's path inside the container.
    pub(super) inside: &'a Path,
    /// The sandbox of the parent container.
    pub(super) outer: Option<&'a Path>,
    /// The directories of the agent's persistent volumes.
    pub(super) directories: &'a volumes::Directories,
    /// The container's resources, including its persistent volumes.
    pub(super) volumes: Option<&'a Resources>,
    /// The resources of the parent executor.
    pub(super) outer_volumes: Option<&'a Resources>,
    /// The container's name among the tasks that share `outer_volumes`.
    pub(super) member: Option<&'a str>,
    /// Whether the container has its own root file system.
    pub(super) has_root: bool,
    /// The user who owns the directories that are created for the container's volumes.
    pub(super) user: &'a User,
    /// The host directories that the container may mount.
    pub(super) host_paths: &'a [HostPath],
    /// Decides which host paths stay hidden even if `host_paths` allows them.
    pub(super) isolation: &'a Isolation,
}

impl Place<'_> {
    /// What is mounted for a volume.
    ///
    /// # Errors
    /// When the volume has no source or several, when it leads out of the sandbox, or when the
    /// operator does not allow it.
    pub(super) fn mount(&self, volume: &v1::Volume) -> Result<Mount, String> {
        let path = volume.container_path.as_deref().unwrap_or_default();
        let source = volume.source.as_deref();
        let mount = match (volume.host_path.as_deref(), source) {
            (Some(_), Some(_)) => Err(String::from(
                "Only one of them should be set: 'host_path', 'image' and 'source'",
            )),
            (None, None) => Err(String::from("it needs a 'host_path' or a 'source'")),
            (Some(from), None) if from.starts_with('/') => self.of_host(from, path, volume),
            (Some(from), None) => self.of_own_sandbox(from, path, volume),
            (None, Some(source)) => self.of_source(source, path, volume),
        };
        let mount = mount.map_err(|error| format!("volume '{path}': {error}"))?;
        Ok(match mount {
            Mount::Bind(bind) if volume.mode == Some(VolumeMode::Ro) => Mount::Bind(Bind {
                read_only: true,
                ..bind
            }),
            mount => mount,
        })
    }

    fn of_source(
        &self,
        source: &v1::volume::Source,
        path: &str,
        volume: &v1::Volume,
    ) -> Result<Mount, String> {
        match source.r#type {
            Some(source::Type::HostPath) => {
                let from = source
                    .host_path
                    .as_ref()
                    .and_then(|own| own.path.as_deref());
                self.of_host(from.unwrap_or_default(), path, volume)
            }
            Some(source::Type::SandboxPath) => {
                let own = source.sandbox_path.clone().unwrap_or_default();
                let from = own.path.unwrap_or_default();
                let around = match own.r#type {
                    Some(sandbox_path::Type::Parent) => self
                        .outer
                        .ok_or("SANDBOX_PATH volume PARENT type only works for nested container")?,
                    _ => return self.of_own_sandbox(&from, path, volume),
                };
                let shared = self.outer_volumes;
                if let Some(mount) = self.of_volume(shared, self.member, &from, path, volume)? {
                    return Ok(mount);
                }
                self.of_sandbox(around, around, &from, path)
            }
            Some(source::Type::Secret) => {
                let secret = source.secret.clone().unwrap_or_default();
                let value = secret
                    .value
                    .ok_or_else(|| missing(secret.reference.as_ref()))?;
                // Without an image, the owner would be an account of the host, such as root.
                if source.file_owner.is_some() && !self.has_root {
                    return Err(String::from("a secret can have an owner only in an image"));
                }
                Ok(Mount::Secret(Secret {
                    target: self.target(path, false)?,
                    contents: value.data.unwrap_or_default(),
                    owner: source.file_owner.clone(),
                    mode: source.file_mode,
                }))
            }
            _ => Err(String::from("this agent has no volumes of this type")),
        }
    }

    fn of_host(&self, from: &str, path: &str, volume: &v1::Volume) -> Result<Mount, String> {
        let allowed = allow(self.host_paths, from, volume.mode != Some(VolumeMode::Ro))?;
        self.isolation.allow_path(&allowed.real())?;
        let found = std::fs::metadata(from)
            .map_err(|_| format!("Path '{from}' in HOST_PATH volume does not exist"))?;
        Ok(Mount::Bind(Bind {
            source: allowed.path,
            within: Some(allowed.within),
            target: self.target(path, found.is_dir())?,
            recursive: true,
            refuses_links: true,
            ..Bind::default()
        }))
    }

    /// The mount for `from`, if that sandbox path is a persistent volume in `resources` or lies
    /// inside one. On the host, the sandbox contains only a symlink or an empty mount point for the
    /// volume.
    fn of_volume(
        &self,
        resources: Option<&Resources>,
        member: Option<&str>,
        from: &str,
        path: &str,
        volume: &v1::Volume,
    ) -> Result<Option<Mount>, String> {
        let Some(resources) = resources else {
            return Ok(None);
        };
        let all = volumes::find(self.directories, resources, self.user)?;
        let mut holders = all.iter();
        let Some((found, rest)) = holders.find_map(|one| Some((one, one.rest_of(from)?))) else {
            return Ok(None);
        };
        let is_writable = !found.read_only && volume.mode != Some(VolumeMode::Ro);
        // The built-in task group executor has no user, so its volume's directory starts out owned
        // by root. The first task that mounts the directory writable becomes its owner.
        let is_roots =
            std::fs::metadata(&found.directory).is_ok_and(|directory| directory.uid() == 0);
        if is_roots && !found.read_only {
            self.user.give(&found.directory)?;
        }
        let owned = self.has_root && is_writable;
        let bind = Bind {
            source: found.directory.clone(),
            target: self.target(path, true)?,
            read_only: !is_writable,
            owned,
            persistent: owned.then(|| found.persistent(member)),
            ..Bind::default()
        };
        if rest.as_os_str().is_empty() {
            return Ok(Some(Mount::Bind(bind)));
        }
        if !found.read_only {
            create(&found.directory, &rest.to_string_lossy(), true, self.user)?;
        }
        // Tasks can create symlinks in the volume, so the path must be resolved without leaving the
        // volume.
        Ok(Some(Mount::Bind(Bind {
            source: Path::new("/").join(rest),
            within: Some(found.directory.clone()),
            // Only a whole volume is filled from the image.
            persistent: owned.then(|| Persistent {
                staging: None,
                ..found.persistent(member)
            }),
            ..bind
        })))
    }

    fn of_own_sandbox(&self, from: &str, path: &str, volume: &v1::Volume) -> Result<Mount, String> {
        if !path.starts_with('/') {
            return Err(String::from(
                "'container_path' is relative for SANDBOX_PATH volume SELF type",
            ));
        }
        match self.of_volume(self.volumes, None, from, path, volume)? {
            Some(mount) => Ok(mount),
            None => self.of_sandbox(self.sandbox, Path::new(OWN_SANDBOX), from, path),
        }
    }

    /// The mount for a directory in a sandbox, which is created if it is missing. `sandbox` is the
    /// sandbox's path for this process, and `for_helper` is its path for the helper process that
    /// performs the mount.
    fn of_sandbox(
        &self,
        sandbox: &Path,
        for_helper: &Path,
        from: &str,
        path: &str,
    ) -> Result<Mount, String> {
        create(sandbox, from, true, self.user)?;
        Ok(Mount::Bind(Bind {
            source: Path::new("/").join(from),
            within: Some(for_helper.to_owned()),
            target: self.target(path, true)?,
            ..Bind::default()
        }))
    }

    /// The mount point in the container. A missing one is created in the sandbox. Elsewhere it must
    /// exist, unless the container has its own root file system.
    pub(super) fn target(&self, path: &str, is_directory: bool) -> Result<PathBuf, String> {
        if path.starts_with('/') {
            return match self.has_root || Path::new(path).exists() {
                true => Ok(PathBuf::from(path)),
                false => Err(String::from(
                    "its mount point does not exist on this host: create it there, or use a \
                     relative path, which is in the sandbox",
                )),
            };
        }
        create(self.sandbox, path, is_directory, self.user)?;
        Ok(self.inside.join(path))
    }
}

/// Builds the error message for a secret whose value was not found.
fn missing(reference: Option<&v1::secret::Reference>) -> String {
    let Some(reference) = reference else {
        return String::from("the secret has no value");
    };
    let name = reference.name.as_deref().unwrap_or_default();
    let key = reference
        .key
        .as_deref()
        .map_or_else(String::new, |key| format!("/{key}"));
    format!("the cluster and the agent's --secrets_dir have no secret '{name}{key}'")
}

/// Creates a file or directory in a sandbox, unless it already exists.
pub(super) fn create(
    sandbox: &Path,
    path: &str,
    is_directory: bool,
    user: &User,
) -> Result<(), String> {
    let (around, name) = open_around(sandbox, path, user)?;
    let made = match is_directory {
        true => make_directory(&around, name),
        false => make_file(&around, name),
    };
    match made {
        Ok(made) => user.give_file(&made),
        Err(Errno::EXIST) => Ok(()),
        Err(error) => Err(format!("cannot create '{path}' in the sandbox: {error}")),
    }
}

fn make_directory(around: &File, name: &OsStr) -> Result<File, Errno> {
    mkdirat(around, name, Mode::from_raw_mode(0o755))?;
    let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    openat(around, name, flags, Mode::empty()).map(File::from)
}

fn make_file(around: &File, name: &OsStr) -> Result<File, Errno> {
    let flags = OFlags::CREATE | OFlags::EXCL | OFlags::WRONLY | OFlags::CLOEXEC;
    openat(around, name, flags, Mode::from_raw_mode(0o600)).map(File::from)
}
