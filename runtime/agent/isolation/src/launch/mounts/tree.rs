//! A directory tree in which paths resolve as they would for a process that has it as its root.

use super::super::Explain;
use rustix::fs::{
    AtFlags, FileType, Gid, Mode, OFlags, ResolveFlags, StatxFlags, Uid, chownat, fstat, fstatfs,
    mkdirat, open, openat, openat2, readlinkat, statx, symlinkat,
};
use rustix::io::Errno;
use rustix::mount::{MoveMountFlags, move_mount};
use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::fs::File;
use std::io::Read;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

/// The maximum number of dangling symlinks to follow when creating a mount point.
const LINKS_MAX: usize = 8;

/// How many times to retry a path lookup that a concurrent rename has disturbed.
const TRIES_MAX: usize = 32;

/// The magic number of the `proc` file system.
const PROC: u64 = 0x9fa0;

/// A root directory. No link in it leads out of it.
pub(in super::super) struct Tree {
    root: OwnedFd,
    /// The user ID that owns the mount points that this tree creates; `None` if missing mount
    /// points must not be created.
    creator: Option<u32>,
    /// The mounts in which missing mount points are created: those that belong to the container.
    own: BTreeSet<u64>,
}

impl Tree {
    /// The tree at this process's root directory: the host's, unless this process is already inside
    /// a container.
    pub(in super::super) fn of_host() -> Result<Tree, String> {
        Tree::at(Path::new("/"))
    }

    /// The tree at another process's root directory.
    pub(in super::super) fn of_process(pid: u32) -> Result<Tree, String> {
        Tree::at(Path::new(&format!("/proc/{pid}/root")))
    }

    /// The tree of a container's own root file system. Missing mount points are created, and belong
    /// to `owner`.
    pub(super) fn own(root: OwnedFd, owner: u32) -> Result<Tree, String> {
        let own = mount_id(&root).cannot("find the container's root file system")?;
        Ok(Tree {
            root,
            creator: Some(owner),
            own: [own].into(),
        })
    }

    /// Marks `mount` as belonging to the container, so that missing mount points may be created in
    /// it.
    pub(super) fn extend_to(&mut self, mount: &OwnedFd) -> Result<(), String> {
        self.own.insert(mount_id(mount).cannot("find a mount")?);
        Ok(())
    }

    /// The tree whose root is the directory `path`.
    pub(super) fn at(path: &Path) -> Result<Tree, String> {
        let flags = OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC;
        let root = open(path, flags, Mode::empty());
        let root = root.cannot(format_args!("open {}", path.display()))?;
        Ok(Tree {
            root,
            creator: None,
            own: BTreeSet::new(),
        })
    }

    pub(super) fn root(&self) -> &OwnedFd {
        &self.root
    }

    /// Opens the file at `path` in this directory tree.
    pub(in super::super) fn open(
        &self,
        path: impl AsRef<Path>,
        flags: OFlags,
    ) -> Result<OwnedFd, Errno> {
        self.open_with(path.as_ref(), flags, ResolveFlags::empty())
    }

    pub(in super::super) fn open_with(
        &self,
        path: &Path,
        flags: OFlags,
        resolve: ResolveFlags,
    ) -> Result<OwnedFd, Errno> {
        // Do not follow the magic links in /proc, which can lead outside the tree.
        let resolve = resolve | ResolveFlags::IN_ROOT | ResolveFlags::NO_MAGICLINKS;
        for _ in 0..TRIES_MAX {
            match openat2(
                &self.root,
                path,
                flags | OFlags::CLOEXEC,
                Mode::empty(),
                resolve,
            ) {
                // A directory on the path was renamed during the lookup, so the kernel cannot tell
                // whether the path left the root. Retry.
                Err(Errno::AGAIN) => {}
                result => return result,
            }
        }
        Err(Errno::AGAIN)
    }

    /// Reads a text file of at most `bytes_max`. A missing one is empty.
    pub(in super::super) fn read(&self, path: &str, bytes_max: usize) -> Result<String, String> {
        // Without `NONBLOCK`, opening a named pipe would block.
        let file = match self.open(path, OFlags::RDONLY | OFlags::NONBLOCK) {
            Err(Errno::NOENT) => return Ok(String::new()),
            file => File::from(file.cannot(format_args!("open the container's {path}"))?),
        };
        if !file.metadata().is_ok_and(|found| found.is_file()) {
            return Err(format!("the container's {path} is not a regular file"));
        }
        let limit = u64::try_from(bytes_max).unwrap_or(u64::MAX);
        let mut bytes = Vec::new();
        let read = file.take(limit.saturating_add(1)).read_to_end(&mut bytes);
        read.cannot(format_args!("read the container's {path}"))?;
        if bytes.len() > bytes_max {
            return Err(format!(
                "the container's {path} has more than {bytes_max} bytes"
            ));
        }
        Ok(String::from_utf8_lossy(&bytes).into_owned())
    }

    /// Attaches `mount`, which is not part of any directory tree yet, at `path` in the container.
    pub(super) fn attach(&self, mount: &OwnedFd, path: &Path) -> Result<(), String> {
        let what = format_args!("mount {}", path.display()).to_string();
        let is_directory = is_directory(mount).cannot(&what)?;
        let point = match self.open(path, OFlags::PATH) {
            Err(Errno::NOENT) if self.creator.is_some() => self
                .create(path, is_directory, 0)
                .map_err(explain)
                .cannot(&what)?,
            point => point.cannot(&what)?,
        };
        // Refuse mount points in /proc. This process relies on the files there, so they must not be
        // replaced.
        let kind = fstatfs(&point).cannot(&what)?.f_type;
        if u64::try_from(kind) == Ok(PROC) {
            return Err(format!(
                "cannot {what}: nothing can be mounted over files of /proc"
            ));
        }
        match (is_directory, self::is_directory(&point).cannot(&what)?) {
            (false, true) => Err(format!("cannot {what}: a file cannot replace a directory")),
            (true, false) => Err(format!("cannot {what}: a directory cannot replace a file")),
            _ => attach_at(mount, &point).cannot(&what),
        }
    }

    /// Attaches `mount` over `path`, which is an existing file or directory in one of the kernel's
    /// file systems.
    pub(super) fn cover(&self, mount: &OwnedFd, path: &str) -> Result<(), Errno> {
        attach_at(mount, &self.open(path, OFlags::PATH)?)
    }

    /// Attaches a file system of the kernel. Its mount point must be a real directory: if an image
    /// has a link there, programs would look for the kernel's files somewhere else.
    pub(super) fn attach_system(&self, mount: &OwnedFd, path: &str) -> Result<(), String> {
        let what = format!("mount {path}");
        let path = Path::new(path);
        let open = || self.open_with(path, OFlags::PATH, ResolveFlags::NO_SYMLINKS);
        let point = match open() {
            Err(Errno::NOENT) if self.creator.is_some() => {
                self.create(path, true, 0).cannot(&what)?;
                open()
            }
            point => point,
        };
        attach_at(mount, &point.cannot(&what)?).cannot(&what)
    }

    /// Makes sure that a directory exists.
    pub(super) fn make_directory(&self, path: &Path) -> Result<(), String> {
        self.open_or_create(path, true).map(drop)
    }

    /// Makes sure that a file exists.
    pub(super) fn make_file(&self, path: &Path) -> Result<(), String> {
        self.open_or_create(path, false).map(drop)
    }

    /// Creates a symlink to `target`, unless `directory` already has this name.
    pub(super) fn make_link(
        &self,
        directory: &Path,
        name: &str,
        target: &str,
    ) -> Result<(), String> {
        let parent = self.open_or_create(directory, true)?;
        match symlinkat(target, &parent, name) {
            Err(Errno::EXIST) => Ok(()),
            made => made.and_then(|()| self.give_to_creator(&parent, name.as_ref())),
        }
        .cannot(format_args!("create {}", directory.join(name).display()))
    }

    fn open_or_create(&self, path: &Path, is_directory: bool) -> Result<OwnedFd, String> {
        match self.open(path, OFlags::PATH) {
            Err(Errno::NOENT) => self.create(path, is_directory, 0),
            found => found,
        }
        .map_err(explain)
        .cannot(format_args!("create {}", path.display()))
    }

    /// Creates a file or directory, with the directories above it.
    fn create(&self, path: &Path, is_directory: bool, links: usize) -> Result<OwnedFd, Errno> {
        let parts: Vec<&OsStr> = path.trim_prefix("/").iter().collect();
        let mut here = PathBuf::new();
        let mut directory = self.open("/", OFlags::PATH)?;
        for (index, part) in parts.iter().enumerate() {
            let above = here.clone();
            here.push(part);
            let made = match self.open(&here, OFlags::PATH) {
                Err(Errno::NOENT) => {
                    let is_last = index + 1 == parts.len();
                    self.create_in(&directory, part, is_directory || !is_last)
                }
                found => {
                    directory = found?;
                    continue;
                }
            };
            if made == Err(Errno::EXIST) && links < LINKS_MAX {
                // This component is a dangling symlink. Create its target.
                let target = readlinkat(&directory, *part, Vec::new())?;
                let target = above.join(OsStr::from_bytes(target.as_bytes()));
                let rest: PathBuf = parts[index + 1..].iter().collect();
                return self.create(&target.join(rest), is_directory, links + 1);
            }
            made?;
            directory = self.open(&here, OFlags::PATH)?;
        }
        Ok(directory)
    }

    fn create_in(
        &self,
        directory: &OwnedFd,
        name: &OsStr,
        is_directory: bool,
    ) -> Result<(), Errno> {
        // Create mount points only in the container's own mounts. A volume belongs to the host, and
        // must not be modified just because another volume is mounted inside it.
        if !self.own.contains(&mount_id(directory)?) {
            return Err(Errno::XDEV);
        }
        if is_directory {
            mkdirat(directory, name, Mode::from_raw_mode(0o755))?;
        } else {
            let flags = OFlags::CREATE | OFlags::EXCL | OFlags::WRONLY | OFlags::CLOEXEC;
            openat(directory, name, flags, Mode::from_raw_mode(0o644))?;
        }
        self.give_to_creator(directory, name)
    }

    fn give_to_creator(&self, directory: &OwnedFd, name: &OsStr) -> Result<(), Errno> {
        let Some(owner) = self.creator.filter(|owner| *owner != 0) else {
            return Ok(());
        };
        let user = Uid::from_raw_unchecked(owner);
        let group = Gid::from_raw_unchecked(owner);
        chownat(
            directory,
            name,
            Some(user),
            Some(group),
            AtFlags::SYMLINK_NOFOLLOW,
        )
    }
}

/// Describes why a missing file or directory was not created.
fn explain(error: Errno) -> String {
    match error {
        Errno::XDEV => String::from(
            "it does not exist, and is not created because it would be in a volume: create it in \
             the volume's source",
        ),
        error => error.to_string(),
    }
}

fn mount_id(file: &OwnedFd) -> Result<u64, Errno> {
    let found = statx(file, "", AtFlags::EMPTY_PATH, StatxFlags::MNT_ID);
    found.map(|found| found.stx_mnt_id)
}

fn attach_at(mount: &OwnedFd, point: &OwnedFd) -> Result<(), Errno> {
    let both = MoveMountFlags::MOVE_MOUNT_F_EMPTY_PATH | MoveMountFlags::MOVE_MOUNT_T_EMPTY_PATH;
    move_mount(mount, "", point, "", both)
}

pub(super) fn is_directory(file: impl AsFd) -> Result<bool, Errno> {
    let kind = FileType::from_raw_mode(fstat(file)?.st_mode);
    Ok(kind == FileType::Directory)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;
    use std::os::unix::fs::symlink;

    #[test]
    fn no_path_leads_out_of_a_tree() {
        let outside = tempfile::tempdir().unwrap();
        let root = outside.path().join("root");
        fs::create_dir_all(root.join("etc")).unwrap();
        fs::write(outside.path().join("secret"), "no").unwrap();
        symlink("../../secret", root.join("up")).unwrap();
        symlink(outside.path().join("secret"), root.join("absolute")).unwrap();
        symlink("/run/new/file", root.join("etc/dangling")).unwrap();
        let open = OFlags::PATH | OFlags::DIRECTORY;
        let tree = rustix::fs::open(&root, open, Mode::empty()).unwrap();
        let tree = Tree::own(tree, 0).unwrap();
        for path in ["up", "absolute", "../secret", "/../../secret"] {
            assert_eq!(tree.read(path, 10), Ok(String::new()), "{path}");
        }
        tree.create(Path::new("/etc/dangling"), false, 0).unwrap();
        assert!(root.join("run/new/file").is_file());
        symlink("loop", root.join("loop")).unwrap();
        assert!(tree.make_directory(Path::new("/loop/x")).is_err());
        fs::write(root.join("etc/passwd"), "0123456789").unwrap();
        assert!(
            tree.read("etc/passwd", 9)
                .unwrap_err()
                .contains("more than 9")
        );
        assert!(
            tree.read("etc", 9)
                .unwrap_err()
                .contains("not a regular file")
        );
    }
}
