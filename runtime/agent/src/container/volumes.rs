//! Persistent volumes: folders that outlive the tasks that use them, laid out as Mesos lays them
//! out. A `MOUNT` disk is laid out as a `PATH` disk is, while Mesos uses its root as the volume.

pub mod transfer;

use super::disk::trash::{Trash, delete_all};
use super::folder::open_around;
use super::sandbox::{create_passable, create_private};
use super::user::User;
use rustix::fs::{AtFlags, readlinkat, symlinkat, unlinkat};
use rustix::io::Errno;
use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Component, Path, PathBuf};
use std::slice;
use std::thread;
use tepui_core::resources::{Disk, DiskSourceKind, Resource, Resources, Volume};

/// The folder with the volumes of a disk.
const VOLUMES: &str = "volumes/roles";

/// The folder for volumes that are being deleted.
const DOOMED: &str = "volumes/doomed";

/// The folder of the disk that a resource is on; `None` if the disk has none, as a block
/// device. `root` is the agent's work directory.
fn disk_root(root: &Path, disk: Option<&Disk>) -> Option<PathBuf> {
    let Some(source) = disk.and_then(|disk| disk.source.as_ref()) else {
        return Some(root.to_owned());
    };
    let path = source.root.as_deref().map(PathBuf::from);
    path.filter(|_| matches!(source.kind, DiskSourceKind::Path | DiskSourceKind::Mount))
}

/// The folder with a volume's data; `None` if `item` is no volume, or if its disk has no
/// folder.
pub(super) fn folder_of(root: &Path, item: &Resource) -> Option<PathBuf> {
    let volume = item.kind.volume()?;
    let role = item.kind.reserved_role()?;
    // Roles and ids were validated when they entered the process, so neither can lead upwards. A
    // hierarchical role is the name of a single folder, as in Mesos.
    let mut path = disk_root(root, item.kind.disk.as_ref())?.join(VOLUMES);
    path.push(role.as_str().replace('/', " "));
    path.push(&*volume.id);
    Some(path)
}

/// As [`folder_of`], for a volume that a task needs: it must not run without it.
fn required_folder(root: &Path, item: &Resource, volume: &Volume) -> Result<PathBuf, String> {
    folder_of(root, item).ok_or_else(|| {
        format!(
            "volume '{}': this agent serves volumes only on its own disk, and on disks of the \
             types PATH and MOUNT that have a root",
            volume.id
        )
    })
}

/// The folders with volumes on disks other than that of the agent's work directory. `resources` are
/// the agent's: they name its disks.
pub(super) fn folders(resources: &Resources) -> Vec<PathBuf> {
    let folders = on_other_disks(resources).filter_map(|folder| folder.canonicalize().ok());
    // Several resources may be on the same disk.
    folders.collect::<BTreeSet<_>>().into_iter().collect()
}

/// As [`folders`], but also those that do not exist yet, and with the links in their paths.
pub fn on_other_disks(resources: &Resources) -> impl Iterator<Item = PathBuf> {
    let disks = resources.iter().filter_map(|item| item.kind.disk.as_ref());
    let disks = disks.filter(|disk| disk.source.is_some());
    let roots = disks.filter_map(|disk| disk_root(Path::new("/"), Some(disk)));
    roots.map(|root| root.join("volumes"))
}

/// Whether there are volumes among `resources`.
#[must_use]
pub fn are_in(resources: &Resources) -> bool {
    resources.iter().any(|item| item.kind.volume().is_some())
}

/// Deletes the data of volumes that are new or were destroyed. The volumes are empty at once; the
/// disk space is freed later, since that may take long.
///
/// # Errors
/// When the disk refuses.
pub fn wipe(root: &Path, volumes: &Resources) -> io::Result<()> {
    for item in volumes {
        let disk = disk_root(root, item.kind.disk.as_ref());
        let Some((folder, disk)) = folder_of(root, item).zip(disk) else {
            continue;
        };
        if folder.exists() {
            let doomed = create_doomed(&disk.join(DOOMED))?;
            let (around, name) = split(&folder)?;
            Trash::open(&doomed)?.take(&around, name)?;
            delete_later(vec![doomed]);
        }
    }
    Ok(())
}

/// Creates a new folder for one volume, so that each is deleted on its own.
fn create_doomed(around: &Path) -> io::Result<PathBuf> {
    create_passable(around)?;
    let mut number = 0_u64;
    loop {
        let doomed = around.join(number.to_string());
        match DirBuilder::new().mode(0o700).create(&doomed) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => number += 1,
            result => return result.map(|()| doomed),
        }
    }
}

/// Continues to delete volumes whose deletion was interrupted when the agent ended. `resources` are
/// the agent's: they name its disks.
pub fn finish_wiping(root: &Path, resources: &Resources) {
    let disks = resources.iter().map(|item| item.kind.disk.as_ref());
    let roots = disks.chain([None]).filter_map(|disk| disk_root(root, disk));
    // Several resources may be on the same disk.
    let roots: BTreeSet<PathBuf> = roots.collect();
    let folders = roots.iter().map(|root| fs::read_dir(root.join(DOOMED)));
    let left = folders.flatten().flatten().flatten();
    delete_later(left.map(|entry| entry.path()).collect());
}

/// Opens the folder around `folder`, which only the agent can change. Also returns its name there.
fn split(folder: &Path) -> io::Result<(OwnedFd, &OsStr)> {
    let parts = folder.parent().zip(folder.file_name());
    let (around, name) = parts.ok_or(io::ErrorKind::InvalidInput)?;
    Ok((OwnedFd::from(File::open(around)?), name))
}

fn delete_later(doomed: Vec<PathBuf>) {
    if doomed.is_empty() {
        return;
    }
    thread::spawn(move || {
        for folder in doomed {
            let deleted = split(&folder).and_then(|(around, name)| delete_all(&around, name));
            if let Err(error) = deleted {
                tracing::error!("cannot delete {}: {error}", folder.display());
            }
        }
    });
}

/// A persistent volume to mount.
#[derive(Clone, Debug)]
pub struct Found<'a> {
    /// Its folder.
    pub folder: PathBuf,
    /// Its path in the container, which may be relative to the sandbox.
    pub path: &'a str,
    /// Whether the container can only read it.
    pub read_only: bool,
}

impl Found<'_> {
    /// Where `path` of the sandbox is in this volume, if it is the volume's path or below it.
    #[must_use]
    pub fn rest_of<'p>(&self, path: &'p str) -> Option<&'p Path> {
        fn plain(path: &str) -> &Path {
            Path::new(path).strip_prefix(".").unwrap_or(Path::new(path))
        }
        // An absolute path is one of the host.
        let rest = plain(path).strip_prefix(plain(self.path)).ok();
        rest.filter(|_| !path.starts_with('/'))
    }
}

/// The volumes among `resources`. Those that are used for the first time are created.
///
/// # Errors
/// When the disk of a volume has no folder, or refuses.
pub fn find<'a>(
    root: &Path,
    resources: &'a Resources,
    user: &User,
) -> Result<Vec<Found<'a>>, String> {
    let volumes = resources
        .iter()
        .filter_map(|item| Some((item, item.kind.volume()?)));
    let made = volumes.map(|(item, volume)| {
        let folder = required_folder(root, item, volume)?;
        make(&folder, user)?;
        Ok(Found {
            folder,
            path: &volume.container_path,
            read_only: volume.read_only,
        })
    });
    made.collect()
}

/// Links the volumes among `resources` into a new sandbox, each at its own path.
///
/// # Errors
/// When the path of a volume leads out of the sandbox, or its disk has no folder or refuses.
pub fn link(root: &Path, sandbox: &Path, resources: &Resources, user: &User) -> Result<(), String> {
    add(root, sandbox, resources, slice::from_ref(resources), user)
}

/// Links the volumes among `resources` into a sandbox that is in use. `needed` are all resources of
/// tasks in the sandbox. A link to a volume that is not among them is replaced, because that
/// volume's task has ended.
///
/// # Errors
/// As [`link`], and when something else has the path of a volume.
pub fn add(
    root: &Path,
    sandbox: &Path,
    resources: &Resources,
    needed: &[Resources],
    user: &User,
) -> Result<(), String> {
    for item in resources {
        let Some(volume) = item.kind.volume() else {
            continue;
        };
        let folder = required_folder(root, item, volume)?;
        let path = &volume.container_path;
        let is_needed = |target: &Path| {
            let mut all = needed.iter().flatten();
            all.any(|other| {
                let volume = other.kind.volume();
                let same_path = volume.is_some_and(|v| is_same_path(&v.container_path, path));
                same_path && folder_of(root, other).is_some_and(|folder| folder == target)
            })
        };
        // As in Mesos, the folder passes to its next user, unless others may be using it.
        let hand_over = || match item.kind.shared || volume.read_only || user.is_root() {
            true => Ok(()),
            false => user.give(&folder),
        };
        make(&folder, user)
            .and_then(|()| hand_over())
            .and_then(|()| link_at(sandbox, path, &folder, is_needed, user))
            .map_err(|error| format!("volume '{}': {error}", volume.id))?;
    }
    Ok(())
}

/// Whether both paths lead to the same place in a sandbox: `data`, `./data` and `data/` do.
fn is_same_path(one: &str, other: &str) -> bool {
    let parts = |path| {
        Path::new(path)
            .components()
            .filter(|part| *part != Component::CurDir)
    };
    parts(one).eq(parts(other))
}

/// Creates the folder of a volume that is used for the first time.
fn make(folder: &Path, user: &User) -> Result<(), String> {
    if folder.exists() {
        return Ok(());
    }
    let parents = folder.parent().map_or(Ok(()), create_passable);
    let made = parents.and_then(|()| create_private(folder));
    made.map_err(|error| error.to_string())?;
    user.give(folder)
}

fn link_at(
    sandbox: &Path,
    path: &str,
    folder: &Path,
    is_needed: impl Fn(&Path) -> bool,
    user: &User,
) -> Result<(), String> {
    let (around, name) = open_around(sandbox, path, user)?;
    let failed = |error: Errno| format!("cannot link {}: {error}", sandbox.join(path).display());
    match symlinkat(folder, &around, name) {
        Err(Errno::EXIST) => {}
        result => return result.map_err(failed),
    }
    let target = readlinkat(&around, name, Vec::new()).map_err(|_| failed(Errno::EXIST))?;
    let target = Path::new(OsStr::from_bytes(target.as_bytes()));
    if target == folder {
        // Another task of the executor already uses this volume.
        return Ok(());
    }
    let is_volume = target.ancestors().any(|folder| folder.ends_with(VOLUMES));
    if !is_volume || is_needed(target) {
        return Err(failed(Errno::EXIST));
    }
    unlinkat(&around, name, AtFlags::empty())
        .and_then(|()| symlinkat(folder, &around, name))
        .map_err(failed)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::{MetadataExt, PermissionsExt, symlink};
    use std::time::Duration;
    use tepui_core::resources::{DiskSource, Reservation, Role};

    fn volume(id: &str, path: &str) -> Resources {
        volume_on(None, id, path)
    }

    fn volume_on(source: Option<&DiskSource>, id: &str, path: &str) -> Resources {
        let space: Resources = "disk:10".parse().unwrap();
        Resources::new(space.iter().map(|item| {
            let mut item = item.clone();
            let role = Role::new("web/a").unwrap();
            item.kind.reservations.push(Reservation::fixed(role));
            let volume = Some(Volume::new(id, path));
            item.kind.disk = Some(Disk {
                volume,
                source: source.cloned(),
            });
            item
        }))
        .unwrap()
    }

    #[test]
    fn a_volume_on_another_disk_is_served_or_refused() {
        use DiskSourceKind::{Block, Mount, Raw};
        for (kind, is_served) in [(Mount, true), (Block, false), (Raw, false)] {
            let [root, disk] = [(); 2].map(|()| tempfile::tempdir().unwrap());
            let (root, user) = (root.path(), User::default());
            let source = DiskSource {
                kind,
                root: disk.path().to_str().filter(|_| is_served).map(Into::into),
                id: None,
            };
            let volume = volume_on(Some(&source), "v", "data");
            let linked = link(root, root, &volume, &user);
            let found = find(root, &volume, &user);
            if !is_served {
                assert!(linked.unwrap_err().contains("PATH and MOUNT"));
                assert!(found.unwrap_err().starts_with("volume 'v': "));
                continue;
            }
            let folder = disk.path().join("volumes/roles/web a/v");
            assert_eq!((linked, &found.unwrap()[0].folder), (Ok(()), &folder));
            fs::write(root.join("data/file"), "").unwrap();
            assert!(folder.join("file").exists());
            wipe(root, &volume).unwrap();
            assert!(!folder.exists());
        }
    }

    #[test]
    fn a_volume_passes_to_its_next_user() {
        let root = tempfile::tempdir().unwrap();
        for user in [7, 8].map(User::numbered) {
            link(root.path(), root.path(), &volume("v", "data"), &user).unwrap();
            let found = fs::metadata(root.path().join("data")).unwrap();
            assert_eq!(found.uid(), user.id());
        }
    }

    #[test]
    fn a_volume_outlives_the_sandbox_that_it_appears_in() {
        let root = tempfile::tempdir().unwrap();
        let [one, two] = ["one", "two"].map(|name| root.path().join(name));
        for sandbox in [&one, &two] {
            fs::create_dir(sandbox).unwrap();
            link(
                root.path(),
                sandbox,
                &volume("v", "data/deep"),
                &User::default(),
            )
            .unwrap();
        }
        fs::write(one.join("data/deep/file"), "kept").unwrap();
        fs::remove_dir_all(&one).unwrap();
        let kept = fs::read_to_string(two.join("data/deep/file"));
        assert_eq!(kept.unwrap(), "kept");
        wipe(root.path(), &volume("v", "elsewhere")).unwrap();
        assert!(!two.join("data/deep/file").exists());
        wipe(root.path(), &volume("never", "made")).unwrap();
    }

    #[test]
    fn a_path_can_be_used_again_once_its_task_has_ended() {
        let root = tempfile::tempdir().unwrap();
        let sandbox = root.path().join("sandbox");
        fs::create_dir(&sandbox).unwrap();
        let [one, two] = ["one", "two"].map(|id| volume(id, "in/data"));
        let add = |new: &Resources, needed: &[Resources]| {
            let added = add(root.path(), &sandbox, new, needed, &User::default());
            let target = fs::read_link(sandbox.join("in/data")).unwrap();
            (added.is_ok(), target.file_name().unwrap().to_owned())
        };
        let both = [one.clone(), two.clone()];
        assert_eq!(add(&one, &both[..1]), (true, "one".into()));
        assert_eq!(add(&two, &both), (false, "one".into()));
        assert_eq!(add(&two, &both[1..]), (true, "two".into()));
        fs::remove_file(sandbox.join("in/data")).unwrap();
        symlink("/etc", sandbox.join("in/data")).unwrap();
        assert_eq!(add(&two, &both[1..]), (false, "etc".into()));
        fs::remove_dir_all(sandbox.join("in")).unwrap();
        symlink(root.path(), sandbox.join("in")).unwrap();
        let added = super::add(root.path(), &sandbox, &two, &[], &User::default());
        assert!(added.is_err() && !root.path().join("data").exists());
    }

    #[test]
    fn destroyed_volumes_go_whatever_happens() {
        let root = tempfile::tempdir().unwrap();
        let doomed = root.path().join(DOOMED);
        let all_gone = || {
            while fs::read_dir(&doomed).unwrap().count() > 0 {
                thread::sleep(Duration::from_millis(1));
            }
        };
        // As if the agent had ended while it deleted a volume.
        fs::create_dir_all(doomed.join("0/0/deep")).unwrap();
        finish_wiping(root.path(), &Resources::default());
        all_gone();
        let volume = volume("v", "data");
        let locked = folder_of(root.path(), volume.iter().next().unwrap()).unwrap();
        let locked = locked.join("locked");
        fs::create_dir_all(&locked).unwrap();
        fs::write(locked.join("file"), "").unwrap();
        fs::set_permissions(&locked, fs::Permissions::from_mode(0o500)).unwrap();
        wipe(root.path(), &volume).unwrap();
        assert!(!locked.exists());
        all_gone();
    }

    #[test]
    fn no_volume_leads_out_of_the_sandbox() {
        let root = tempfile::tempdir().unwrap();
        for path in ["/etc", "../x", "a/../../x"] {
            assert!(
                link(
                    root.path(),
                    root.path(),
                    &volume("v", path),
                    &User::default()
                )
                .is_err()
            );
        }
    }
}
