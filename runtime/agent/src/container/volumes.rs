//! Persistent volumes: directories that outlive the tasks that use them, in the same layout as in
//! Mesos. One difference is that a `MOUNT` disk uses the layout of a `PATH` disk, while Mesos uses
//! the disk's root as the volume.

pub mod backups;
mod directories;
pub mod dump;
mod ledger;
pub(crate) mod named;
mod removal;
mod seeds;
pub mod snapshot;
pub mod transfer;

pub use directories::Directories;
pub(crate) use directories::exchange;
pub use removal::finish_wiping;

use super::directory::open_around;
use super::user::User;
use rustix::fs::{AtFlags, readlinkat, symlinkat, unlinkat};
use rustix::io::Errno;
use std::borrow::Cow;
use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::path::{Component, Path, PathBuf};
use std::slice;
use tepui_core::resources::{Disk, DiskSourceKind, Resource, Resources, Volume};
use tepui_isolation::spec::{Mount, Persistent};

/// The directory that contains a disk's persistent volumes, relative to that disk's root directory.
const VOLUMES: &str = "volumes/roles";

/// The root directory of a disk, or `None` if it has none, such as a block device. `root` is the
/// agent's work directory, which is the default disk.
fn disk_root(root: &Path, disk: Option<&Disk>) -> Option<PathBuf> {
    let Some(source) = disk.and_then(|disk| disk.source.as_ref()) else {
        return Some(root.to_owned());
    };
    match source.kind {
        DiskSourceKind::Path | DiskSourceKind::Mount => source.root.as_deref().map(PathBuf::from),
        _ => None,
    }
}

/// The directory with a volume's data. `None` if `item` is not a volume, or its disk has no
/// directory.
#[must_use]
pub fn directory_of(root: &Path, item: &Resource) -> Option<PathBuf> {
    let volume = item.kind.volume()?;
    let role = item.kind.reserved_role()?;
    // Roles and IDs were validated on input, so neither can escape the directory. A hierarchical
    // role becomes a single directory name, as in Mesos.
    let mut path = disk_root(root, item.kind.disk.as_ref())?.join(VOLUMES);
    path.push(relative_path(role.as_str(), &volume.id));
    Some(path)
}

/// The path of a volume below [`VOLUMES`].
fn relative_path(role: &str, id: &str) -> PathBuf {
    Path::new(&role.replace('/', " ")).join(id)
}

/// The id of the volume with this directory.
fn id_of(directory: &Path) -> Cow<'_, str> {
    directory.file_name().unwrap_or_default().to_string_lossy()
}

/// The app for which `tepui service` reserved a volume, as recorded in a label of the reservation.
/// The label is not authenticated, so another framework could set it too. That is harmless: it
/// would only give the app's team access to that framework's own volume.
#[must_use]
pub fn app_of(item: &Resource) -> Option<String> {
    let mut labels = item.kind.reservations.last()?.labels.iter();
    let (_, key) = labels.find(|(name, _)| &**name == "instance")?;
    app_of_key(key)
}

/// The app of the volumes with this reservation key.
#[must_use]
pub fn app_of_key(key: &str) -> Option<String> {
    Some(format!("/{}", key.rsplit_once('.')?.0.replace('_', "/")))
}

/// Like [`directory_of`], but fails if the volume's disk has no directory, because the task cannot
/// run without its volume.
fn required_directory(root: &Path, item: &Resource, volume: &Volume) -> Result<PathBuf, String> {
    directory_of(root, item).ok_or_else(|| {
        format!(
            "volume '{}': this agent supports volumes only on its own disk, and on disks of the \
             types PATH and MOUNT that have a root",
            volume.id
        )
    })
}

/// The volume directories on disks other than that of the work directory. `resources` are the
/// agent's resources, which list its disks.
pub(super) fn directories(resources: &Resources) -> Vec<PathBuf> {
    let directories =
        on_other_disks(resources).filter_map(|directory| directory.canonicalize().ok());
    // Remove duplicate directories, because several resources may be on the same disk.
    directories.collect::<BTreeSet<_>>().into_iter().collect()
}

/// Like [`directories`], but includes directories that do not exist yet, and does not resolve
/// symlinks.
pub fn on_other_disks(resources: &Resources) -> impl Iterator<Item = PathBuf> {
    let disks = resources
        .iter()
        .filter_map(|item| item.kind.disk.as_ref())
        .filter(|disk| disk.source.is_some());
    let roots = disks.filter_map(|disk| disk_root(Path::new("/"), Some(disk)));
    roots.map(|root| root.join("volumes"))
}

/// Whether there are volumes among `resources`.
#[must_use]
pub fn are_in(resources: &Resources) -> bool {
    resources.iter().any(|item| item.kind.volume().is_some())
}

/// A persistent volume to mount.
#[derive(Clone, Debug)]
pub struct VolumeMount<'a> {
    /// The volume's directory on the host.
    pub directory: PathBuf,
    /// The volume's path in the container, which may be relative to the sandbox.
    pub path: &'a str,
    /// Whether the volume is mounted read-only in the container.
    pub read_only: bool,
}

impl VolumeMount<'_> {
    /// How an image uses this volume. `member` is the container's name in its group, if it has one.
    pub(super) fn persistent(&self, member: Option<&str>) -> Persistent {
        Persistent {
            member: member.map(str::to_owned),
            staging: seeds::staging_of(&self.directory).ok(),
            ..Persistent::default()
        }
    }

    /// If the sandbox path `path` is inside this volume, returns it relative to the volume.
    #[must_use]
    pub fn rest_of<'p>(&self, path: &'p str) -> Option<&'p Path> {
        fn plain(path: &str) -> &Path {
            Path::new(path).strip_prefix(".").unwrap_or(Path::new(path))
        }
        if path.starts_with('/') {
            // An absolute path refers to the host, not to the sandbox.
            return None;
        }
        plain(path).strip_prefix(plain(self.path)).ok()
    }
}

/// Makes the volumes in `resources` that have never been used start with the files of an image.
///
/// # Errors
/// As for [`find`].
pub(super) fn request_seeds(
    directories: &Directories,
    resources: &Resources,
) -> Result<(), String> {
    for item in resources {
        if let Some(volume) = item.kind.volume() {
            directories.request_seed(&required_directory(directories.root(), item, volume)?)?;
        }
    }
    Ok(())
}

/// The volumes in `resources`. Creates the directory of each volume on first use.
///
/// # Errors
/// If a volume's data is missing, its disk has no directory, or an I/O operation fails.
pub(crate) fn find<'a>(
    directories: &Directories,
    resources: &'a Resources,
    user: &User,
) -> Result<Vec<VolumeMount<'a>>, String> {
    let mut mounts = Vec::new();
    for item in resources {
        let Some(volume) = item.kind.volume() else {
            continue;
        };
        let directory = required_directory(directories.root(), item, volume)?;
        directories.provide(&directory, user)?;
        mounts.push(VolumeMount {
            directory,
            path: &volume.container_path,
            read_only: volume.read_only,
        });
    }
    Ok(mounts)
}

/// Links the volumes among `resources` into a new sandbox, each at its own path.
///
/// # Errors
/// As for [`find`], and when the path of a volume leads out of the sandbox.
pub(crate) fn link(
    directories: &Directories,
    sandbox: &Path,
    resources: &Resources,
    user: &User,
) -> Result<(), String> {
    add(
        directories,
        sandbox,
        resources,
        slice::from_ref(resources),
        user,
    )
}

/// Links the volumes in `resources` into a sandbox that is in use. `needed` lists the resources of
/// all tasks in the sandbox. A link to a volume that is not in `needed` is replaced, because that
/// volume's task has finished.
///
/// # Errors
/// See [`link`]. Also fails if something else occupies a volume's path.
pub(crate) fn add(
    directories: &Directories,
    sandbox: &Path,
    resources: &Resources,
    needed: &[Resources],
    user: &User,
) -> Result<(), String> {
    let root = directories.root();
    for item in resources {
        let Some(volume) = item.kind.volume() else {
            continue;
        };
        let directory = required_directory(root, item, volume)?;
        let path = &volume.container_path;
        let is_needed = |target: &Path| {
            let mut all = needed.iter().flatten();
            all.any(|other| {
                let volume = other.kind.volume();
                let same_path = volume.is_some_and(|v| is_same_path(&v.container_path, path));
                same_path && directory_of(root, other).is_some_and(|directory| directory == target)
            })
        };
        let failed = |error: String| format!("volume '{}': {error}", volume.id);
        directories.provide(&directory, user)?;
        // As in Mesos, the user of the new task becomes the volume's owner, unless other tasks may
        // be using the volume.
        let may_have_other_users = item.kind.shared || volume.read_only;
        if !may_have_other_users && !user.is_root() {
            user.give(&directory).map_err(failed)?;
        }
        link_at(sandbox, path, &directory, is_needed, user).map_err(failed)?;
    }
    Ok(())
}

/// The paths among an image's `declared` volumes that are not at or below one of `mounts`.
pub(super) fn uncovered(declared: &[String], mounts: &[Mount]) -> Vec<String> {
    let is_covered = |path: &String| {
        let path = Path::new("/").join(path);
        mounts.iter().any(|mount| match mount {
            Mount::Bind(bind) => path.starts_with(&bind.target),
            // An author who mounts a tmpfs there has chosen not to keep the files.
            Mount::Tmpfs(tmpfs) => path.starts_with(&tmpfs.target),
            Mount::Directory(directory) => path.starts_with(&directory.target),
            _ => false,
        })
    };
    let paths = declared.iter().filter(|path| !is_covered(path));
    paths.cloned().collect()
}

/// Whether two paths refer to the same place in a sandbox, as `data`, `./data` and `data/` do.
fn is_same_path(one: &str, other: &str) -> bool {
    let parts = |path| {
        Path::new(path)
            .components()
            .filter(|part| *part != Component::CurDir)
    };
    parts(one).eq(parts(other))
}

pub(super) fn link_at(
    sandbox: &Path,
    path: &str,
    directory: &Path,
    is_needed: impl Fn(&Path) -> bool,
    user: &User,
) -> Result<(), String> {
    let (parent, name) = open_around(sandbox, path, user)?;
    let failed = |error: Errno| format!("cannot link {}: {error}", sandbox.join(path).display());
    match symlinkat(directory, &parent, name) {
        Err(Errno::EXIST) => {}
        result => return result.map_err(failed),
    }
    let target = readlinkat(&parent, name, Vec::new()).map_err(|_| failed(Errno::EXIST))?;
    let target = Path::new(OsStr::from_bytes(target.as_bytes()));
    if target == directory {
        // Another task of the executor already uses this volume.
        return Ok(());
    }
    let is_volume = target
        .ancestors()
        .any(|directory| directory.ends_with(VOLUMES));
    if !is_volume || is_needed(target) {
        // Never replace a link that a task created, or one that a running task still uses.

        return Err(failed(Errno::EXIST));
    }
    unlinkat(&parent, name, AtFlags::empty())
        .and_then(|()| symlinkat(directory, &parent, name))
        .map_err(failed)
}

#[cfg(test)]
mod tests;
