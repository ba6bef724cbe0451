//! Gives a new persistent volume the owner, mode and files of the image's directory.
//!
//! The files are copied into the volume's [staging directory](crate::spec::Persistent::staging).
//! Renaming the complete copy to [`READY`] commits it: after a crash, the next start discards an
//! earlier state, and completes a later one. The entries are then moved one by one, because other
//! containers may already have mounted the volume's directory, which therefore cannot be replaced.

use super::super::Explain;
use super::Tree;
use super::owner::DEPTH_MAX;
use super::persistent::mark_seeded;
use crate::spec::{Bind, ContainerSpec, Mount};
use rustix::fs::{
    CWD, FileType, FlockOperation, Mode, OFlags, RenameFlags, flock, mknodat, renameat_with, syncfs,
};
use rustix::io::Errno;
use std::collections::BTreeMap;
use std::fs::{self, File, FileTimes, Metadata};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::{FileTypeExt, MetadataExt, PermissionsExt, lchown, symlink};
use std::path::{Path, PathBuf};

/// The copy in the staging directory, while it is incomplete.
const PARTIAL: &str = "partial";

/// The copy in the staging directory, once it is complete and durable.
const READY: &str = "ready";

/// Fills the new volumes among a container's mounts. `image` must have no mounts yet. Returns locks
/// that keep other containers from using these volumes, until the caller has set their owners.
pub(super) fn new_volumes(spec: &ContainerSpec, image: &Tree) -> Result<Vec<File>, String> {
    // The map also makes all containers take their locks in the same order.
    let mut volumes: BTreeMap<&Path, Vec<&Bind>> = BTreeMap::new();
    for mount in &spec.mounts {
        if let Mount::Bind(bind) = mount
            && let Some(persistent) = &bind.persistent
            && let Some(staging) = &persistent.staging
        {
            volumes.entry(staging).or_default().push(bind);
        }
    }
    let root = spec.id_map.map_or(0, |map| map.first);
    let mut locks = Vec::new();
    for (staging, binds) in volumes {
        let what = format!("lock {}", staging.display());
        let Some(lock) = Seed::lock(staging).cannot(what)? else {
            continue;
        };
        fill(staging, &binds, image, root).cannot("copy the image's files into a new volume")?;
        locks.push(lock);
    }
    Ok(locks)
}

/// Fills the volume that `binds` mount. `root` is the host's id for the container's root user.
fn fill(staging: &Path, binds: &[&Bind], image: &Tree, root: u32) -> io::Result<()> {
    let volume = &binds[0].source;
    let mut uses = binds.iter().filter_map(|bind| bind.persistent.as_ref());
    let is_shared = uses.any(|one| one.member.is_some() || one.is_named);
    let Some(seed) = Seed::begin(staging, volume)? else {
        return Ok(());
    };
    for bind in binds {
        let directory = match image.open(&bind.target, OFlags::RDONLY | OFlags::DIRECTORY) {
            Err(Errno::NOENT | Errno::NOTDIR) => continue,
            directory => File::from(directory?),
        };
        let source = path_of(&directory);
        // A mere mount point, such as a sidecar's `/mnt`, must not preempt another image.
        if !is_shared || !is_mount_point(&source, root)? {
            copy(&source, &seed.path(), &mut BTreeMap::new(), 0)?;
            return seed.commit();
        }
    }
    if is_shared {
        // Leave the volume to the images of the other containers.
        return Ok(());
    }
    // As in Docker, so that a program that starts as root can hand a subdirectory to another user.
    fs::set_permissions(volume, fs::Permissions::from_mode(0o755))?;
    finish(staging, volume)
}

/// A path for an open directory. The final dot keeps it from being taken for a symlink.
fn path_of(directory: &File) -> PathBuf {
    PathBuf::from(format!("/proc/self/fd/{}/.", directory.as_raw_fd()))
}

fn is_empty(directory: &Path) -> io::Result<bool> {
    Ok(fs::read_dir(directory)?.next().is_none())
}

/// Whether a directory is empty, and has the owner and the mode that `mkdir` gives it.
fn is_mount_point(directory: &Path, root: u32) -> io::Result<bool> {
    let found = fs::metadata(directory)?;
    Ok(found.uid() == root && found.mode() & 0o7777 == 0o755 && is_empty(directory)?)
}

/// The copy of an image's directory for a new volume, while it is being made. All methods block.
#[derive(Debug)]
pub struct Seed {
    staging: PathBuf,
    volume: PathBuf,
    /// The staging directory. `syncfs` reports only the errors since its file was opened.
    disk: File,
}

impl Seed {
    /// Waits until no other process fills the volume, and keeps them from it until the returned
    /// file is closed. Returns `None` if the volume is not new.
    ///
    /// # Errors
    /// If an I/O operation fails.
    pub fn lock(staging: &Path) -> io::Result<Option<File>> {
        let lock = match File::open(staging) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            lock => lock?,
        };
        rustix::io::retry_on_intr(|| flock(&lock, FlockOperation::LockExclusive))?;
        Ok(Some(lock))
    }

    /// Starts to fill `volume`, or returns `None` if it is not new. Completes or discards what an
    /// interrupted attempt has left. No other process may do the same meanwhile.
    ///
    /// # Errors
    /// If an I/O operation fails.
    pub fn begin(staging: &Path, volume: &Path) -> io::Result<Option<Seed>> {
        if !staging.try_exists()? {
            return Ok(None);
        }
        if staging.join(READY).try_exists()? || !is_empty(volume)? {
            finish(staging, volume)?;
            return Ok(None);
        }
        let seed = Seed {
            staging: staging.to_owned(),
            volume: volume.to_owned(),
            disk: File::open(staging)?,
        };
        if seed.path().try_exists()? {
            fs::remove_dir_all(seed.path())?;
        }
        Ok(Some(seed))
    }

    /// Where the caller must create the copy.
    #[must_use]
    pub fn path(&self) -> PathBuf {
        self.staging.join(PARTIAL)
    }

    /// Whether the copy is a mere mount point: empty, with the owner `root` and the mode 0755.
    ///
    /// # Errors
    /// If an I/O operation fails.
    pub fn is_blank(&self, root: u32) -> io::Result<bool> {
        is_mount_point(&self.path(), root)
    }

    /// Gives the volume the owner, mode and files of the copy, durably.
    ///
    /// # Errors
    /// If an I/O operation fails.
    pub fn commit(self) -> io::Result<()> {
        let partial = self.path();
        if is_empty(&partial)? {
            // This usual case does not have to wait for all other data on the disk.
            File::open(&partial)?.sync_all()?;
        } else {
            syncfs(&self.disk)?;
        }
        fs::rename(&partial, self.staging.join(READY))?;
        self.disk.sync_all()?;
        finish(&self.staging, &self.volume)
    }
}

impl Drop for Seed {
    fn drop(&mut self) {
        // A failed copy may have filled the disk. After a commit, there is nothing to delete.
        let _ = fs::remove_dir_all(self.path());
    }
}

/// Moves what is in [`READY`] into the volume, if that exists. Afterwards the volume is not new.
fn finish(staging: &Path, volume: &Path) -> io::Result<()> {
    let ready = staging.join(READY);
    if ready.try_exists()? {
        let found = fs::metadata(&ready)?;
        for entry in fs::read_dir(&ready)? {
            let entry = entry?;
            let target = volume.join(entry.file_name());
            // Never replace what a running member of the group has written.
            match renameat_with(CWD, entry.path(), CWD, &target, RenameFlags::NOREPLACE) {
                Ok(()) | Err(Errno::EXIST) => {}
                // Some file systems, such as NFS, do not support the flag.
                Err(Errno::INVAL) if target.symlink_metadata().is_ok() => {}
                Err(Errno::INVAL) => fs::rename(entry.path(), &target)?,
                Err(error) => return Err(error.into()),
            }
        }
        describe(volume, &found)?;
        let directory = File::open(volume)?;
        mark_seeded(&directory)?;
        directory.sync_all()?;
    }
    fs::remove_dir_all(staging)?;
    let around = staging.parent().ok_or(io::ErrorKind::InvalidInput)?;
    File::open(around)?.sync_all()
}

/// The first copy of each file that has several hard links, by device and inode.
type Links = BTreeMap<(u64, u64), PathBuf>;

/// Copies a file or a directory, without devices and sockets. Paths are safe to use here: no
/// symlink is followed, and no program runs in the image yet.
fn copy(source: &Path, target: &Path, links: &mut Links, depth: usize) -> io::Result<()> {
    let found = fs::symlink_metadata(source)?;
    let kind = found.file_type();
    if kind.is_dir() {
        if depth >= DEPTH_MAX {
            return Err(io::Error::other("they are nested in too many directories"));
        }
        fs::create_dir(target)?;
        for entry in fs::read_dir(source)? {
            let entry = entry?;
            copy(
                &entry.path(),
                &target.join(entry.file_name()),
                links,
                depth + 1,
            )?;
        }
    } else if kind.is_file() {
        let key = (found.dev(), found.ino());
        if let Some(first) = links.get(&key) {
            return fs::hard_link(first, target);
        }
        io::copy(&mut File::open(source)?, &mut File::create_new(target)?)?;
        if found.nlink() > 1 {
            links.insert(key, target.to_owned());
        }
    } else if kind.is_symlink() {
        symlink(fs::read_link(source)?, target)?;
    } else if kind.is_fifo() {
        mknodat(CWD, target, FileType::Fifo, Mode::RUSR, 0)?;
    } else {
        return Ok(());
    }
    describe(target, &found)
}

/// Gives `path` the owner, the mode and the time of `found`.
fn describe(path: &Path, found: &Metadata) -> io::Result<()> {
    lchown(path, Some(found.uid()), Some(found.gid()))?;
    // Set the mode after the owner, whose change clears the set-user-id bit.
    if !found.is_symlink() {
        fs::set_permissions(path, found.permissions())?;
    }
    let time = found.modified()?;
    fs::set_times_nofollow(path, FileTimes::new().set_accessed(time).set_modified(time))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::spec::Persistent;
    use std::os::unix::fs::PermissionsExt;
    use tempfile::TempDir;

    /// An image with the directory `/data`, and a new volume. `files` are created in addition.
    fn host(files: &[&str]) -> TempDir {
        let host = tempfile::tempdir().unwrap();
        for directory in ["staging", "volume"] {
            fs::create_dir(host.path().join(directory)).unwrap();
        }
        for file in ["image/data/a", "image/data/b/c"].iter().chain(files) {
            let path = host.path().join(file);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, file).unwrap();
        }
        host
    }

    /// Starts a container with the volume at `target`, and lists the volume.
    fn start(host: &TempDir, target: &str, member: Option<&str>) -> String {
        let bind = Bind {
            source: host.path().join("volume"),
            target: target.into(),
            persistent: Some(Persistent {
                member: member.map(String::from),
                staging: Some(host.path().join("staging")),
                ..Persistent::default()
            }),
            ..Bind::default()
        };
        let spec = ContainerSpec {
            mounts: vec![Mount::Bind(bind)],
            ..ContainerSpec::default()
        };
        new_volumes(&spec, &Tree::at(&host.path().join("image")).unwrap()).unwrap();
        let entries = fs::read_dir(host.path().join("volume")).unwrap();
        let mut names = Vec::from_iter(entries.map(|entry| entry.unwrap().file_name()));
        names.sort();
        names.join(std::ffi::OsStr::new(" ")).into_string().unwrap()
    }

    #[test]
    fn a_volume_is_filled_once() {
        let host = host(&[]);
        let [image, volume] = ["image/data", "volume"].map(|name| host.path().join(name));
        fs::set_permissions(&image, fs::Permissions::from_mode(0o1777)).unwrap();
        fs::hard_link(image.join("a"), image.join("hard")).unwrap();
        symlink("/etc", image.join("soft")).unwrap();
        assert_eq!(start(&host, "/data", None), "a b hard soft");
        assert_eq!(fs::metadata(&volume).unwrap().mode() & 0o7777, 0o1777);
        assert_eq!(fs::metadata(volume.join("a")).unwrap().nlink(), 2);
        assert_eq!(
            fs::read_link(volume.join("soft")).unwrap(),
            Path::new("/etc")
        );
        assert_eq!(fs::read(volume.join("b/c")).unwrap(), b"image/data/b/c");
        fs::remove_dir_all(&volume).unwrap();
        fs::create_dir(&volume).unwrap();
        assert_eq!(start(&host, "/data", None), "");
    }

    #[test]
    fn of_two_containers_that_start_at_once_one_fills_the_volume() {
        for _ in 0..10 {
            let host = host(&["image/other/x", "image/other/y/z"]);
            let [one, other] = std::thread::scope(|scope| {
                let host = &host;
                let starts = ["/data", "/other"]
                    .map(|target| scope.spawn(move || start(host, target, Some("member"))));
                starts.map(|started| started.join().unwrap())
            });
            assert!(
                one == other && ["a b", "x y"].contains(&&*one),
                "{one}, {other}"
            );
        }
    }

    #[test]
    fn the_start_after_a_crash_has_one_whole_copy() {
        let copying = host(&["staging/partial/half"]);
        assert_eq!(start(&copying, "/data", None), "a b");
        let moving = host(&["volume/moved", "staging/ready/waiting"]);
        assert_eq!(start(&moving, "/data", None), "moved waiting");
    }

    #[test]
    fn a_volume_with_files_is_not_filled() {
        assert_eq!(start(&host(&["volume/own"]), "/data", None), "own");
    }

    #[test]
    fn only_a_member_of_a_group_leaves_the_volume_to_another_image() {
        for (member, expected) in [(None, ""), (Some("sidecar"), "a b")] {
            let host = host(&[]);
            assert_eq!(start(&host, "/missing", member), "");
            assert_eq!(start(&host, "/data", member), expected);
        }
    }
}
