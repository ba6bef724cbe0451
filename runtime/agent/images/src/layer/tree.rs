//! Opens and creates directories inside a layer. The kernel resolves symbolic links as if the
//! layer's directory was `/`, so that no name leads out of it.

use super::attributes::{self, OPAQUE};
use super::refused;
use rustix::fs::{
    AtFlags, CWD, FileType, Mode, OFlags, ResolveFlags, Stat, fchmod, mkdirat, openat, openat2,
    statat, unlinkat,
};
use rustix::io::Errno;
use std::collections::BTreeSet;
use std::io;
use std::os::fd::{AsRawFd, OwnedFd};
use std::path::Path;
use std::rc::Rc;

/// The maximum depth of directories in a layer. Deeper ones are rejected, because deleting a layer
/// needs one file descriptor per level.
const DEPTH_MAX: usize = 256;
const PATH_LENGTH_MAX: usize = 4095;
/// How many times to retry `openat2`. It returns EAGAIN for a symlink with `..` if any file on the
/// host is renamed at the same time.
const TRIES_MAX: usize = 1000;

/// The maximum number of directories that [`Tree::implied`] lists. These are directories that have
/// no entry of their own in the archive.
const IMPLIED_MAX: usize = 1000;
/// The mode of directories without an entry in the archive.
const DIRECTORY_MODE: u32 = 0o755;

/// The components of a member's name. Empty for the layer's root.
///
/// An absolute name also starts at the layer's root: buildpacks, ko and Nix write such names. As in
/// Docker, `..` removes the preceding component, even if that is a symlink.
pub(super) fn parts(name: &[u8]) -> io::Result<Vec<&[u8]>> {
    if name.len() > PATH_LENGTH_MAX {
        return Err(refused("its name is too long"));
    }
    let mut parts = Vec::new();
    for part in name.split(|byte| *byte == b'/') {
        match part {
            b"" | b"." => {}
            b".." if parts.pop().is_some() => {}
            b".." => return Err(refused("its name leads out of the layer")),
            _ => parts.push(part),
        }
    }
    if parts.len() > DEPTH_MAX {
        return Err(refused("it is nested in too many directories"));
    }
    Ok(parts)
}

/// The kind of file, if any, that exists under a given name in a directory of the image layer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum EntryKind {
    Nothing,
    Directory,
    /// A whiteout, which hides the name in lower layers.
    Whiteout,
    Other,
}

/// Looks up a name without following a symbolic link.
pub(super) fn look(directory: &OwnedFd, name: &[u8]) -> io::Result<EntryKind> {
    match statat(directory, name, AtFlags::SYMLINK_NOFOLLOW) {
        Ok(stat) if is(&stat, FileType::Directory) => Ok(EntryKind::Directory),
        Ok(stat) if is(&stat, FileType::CharacterDevice) => Ok(EntryKind::Whiteout),
        Ok(_) => Ok(EntryKind::Other),
        Err(Errno::NOENT) => Ok(EntryKind::Nothing),
        Err(error) => Err(error.into()),
    }
}

fn is(stat: &Stat, kind: FileType) -> bool {
    FileType::from_raw_mode(stat.st_mode) == kind
}

/// Creates a directory unless it exists. Returns it opened for reading.
pub(super) fn make_directory(parent: &OwnedFd, name: &[u8]) -> io::Result<OwnedFd> {
    let found = look(parent, name)?;
    match found {
        EntryKind::Directory => return open_directory(parent, name),
        EntryKind::Other => return Err(refused("a part of its name is a file or a broken link")),
        EntryKind::Whiteout => unlinkat(parent, name, AtFlags::empty())?,
        EntryKind::Nothing => {}
    }
    mkdirat(parent, name, Mode::from_raw_mode(DIRECTORY_MODE))?;
    let directory = open_directory(parent, name)?;
    fchmod(&directory, Mode::from_raw_mode(DIRECTORY_MODE))?;
    // The layer deletes the directory and creates it again, so the contents from lower layers must
    // stay hidden.
    if found == EntryKind::Whiteout {
        attributes::set(&directory, OPAQUE, b"y")?;
    }
    Ok(directory)
}

fn open_directory(parent: &OwnedFd, name: &[u8]) -> io::Result<OwnedFd> {
    let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    Ok(openat(parent, name, flags, Mode::empty())?)
}

/// The directory tree into which the members of a layer's archive are unpacked.
pub(super) struct Tree {
    root: Rc<OwnedFd>,
    /// The number of components in the path of `root`.
    root_depth: usize,
    /// A cache for the directory that was used last. Most members are in the same directory as the
    /// previous one.
    last: Option<(Vec<u8>, Rc<OwnedFd>)>,
    /// Directories without an entry in the archive, created for the members in them.
    implied: BTreeSet<Vec<u8>>,
    /// How many implied directories were created since the last call of [`Tree::count`].
    uncounted: u64,
}

impl Tree {
    /// Opens the empty directory `target`.
    pub(super) fn at(target: &Path) -> io::Result<Tree> {
        let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        let root = openat(CWD, target, flags, Mode::empty())?;
        fchmod(&root, Mode::from_raw_mode(DIRECTORY_MODE))?;
        let root_depth = depth(&root)?;
        Ok(Tree {
            root: Rc::new(root),
            root_depth,
            last: None,
            implied: BTreeSet::new(),
            uncounted: 0,
        })
    }

    pub(super) fn root(&self) -> Rc<OwnedFd> {
        Rc::clone(&self.root)
    }

    /// Clears the cache. Must be called when a member was replaced.
    pub(super) fn forget(&mut self) {
        self.last = None;
    }

    /// Opens a directory. Creates it if it is missing.
    pub(super) fn directory(&mut self, parts: &[&[u8]]) -> io::Result<Rc<OwnedFd>> {
        if parts.is_empty() {
            return Ok(self.root());
        }
        let path = parts.join(&b'/');
        if let Some((last, directory)) = &self.last
            && *last == path
        {
            return Ok(Rc::clone(directory));
        }
        let directory = Rc::new(match self.open(&path) {
            Err(error) if is_missing(&error) => self.make(parts)?,
            opened => opened?,
        });
        self.last = Some((path, Rc::clone(&directory)));
        Ok(directory)
    }

    /// Opens an existing directory.
    pub(super) fn existing_directory(&self, parts: &[&[u8]]) -> io::Result<Rc<OwnedFd>> {
        if parts.is_empty() {
            return Ok(self.root());
        }
        self.open(&parts.join(&b'/')).map(Rc::new)
    }

    fn open(&self, path: &[u8]) -> io::Result<OwnedFd> {
        let flags = OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC;
        let open = |resolve| openat2(&*self.root, path, flags, Mode::empty(), resolve);
        let strict = ResolveFlags::BENEATH | ResolveFlags::NO_SYMLINKS;
        match open(strict) {
            Err(Errno::LOOP) => {}
            opened => return Ok(opened?),
        }
        // Follow links of the same layer, as a running container would.
        for _ in 0..TRIES_MAX {
            match open(ResolveFlags::IN_ROOT | ResolveFlags::NO_MAGICLINKS) {
                Err(Errno::AGAIN) => {}
                opened => {
                    let directory = opened?;
                    // Check the directory's real depth. By using symlinks, an archive could nest
                    // directories more deeply than its path names show.
                    if depth(&directory)? > self.root_depth + DEPTH_MAX {
                        return Err(refused("it is nested in too many directories"));
                    }
                    return Ok(directory);
                }
            }
        }
        Err(Errno::AGAIN.into())
    }

    /// Creates all missing directories of a path.
    fn make(&mut self, parts: &[&[u8]]) -> io::Result<OwnedFd> {
        let mut parent = self.root.try_clone()?;
        for end in 1..=parts.len() {
            let path = parts[..end].join(&b'/');
            parent = match self.open(&path) {
                Err(error) if is_missing(&error) => {
                    self.uncounted += 1;
                    if self.implied.len() < IMPLIED_MAX {
                        self.implied.insert(path);
                    }
                    make_directory(&parent, parts[end - 1])?
                }
                opened => opened?,
            };
        }
        Ok(parent)
    }

    /// Records that the archive has an entry for this directory, so that it does not count as
    /// implied. Must be called for each such directory.
    pub(super) fn describe(&mut self, path: &[u8]) {
        self.implied.remove(path);
    }

    /// Returns how many directories were created since the last call without having their own entry
    /// in the archive.
    pub(super) fn count(&mut self) -> u64 {
        std::mem::take(&mut self.uncounted)
    }

    /// Returns the paths of the directories that were created implicitly, because they have no
    /// entry of their own in the layer archive. Paths that are not valid UTF-8 are omitted.
    pub(super) fn into_implied(self) -> Vec<String> {
        let names = self.implied.into_iter().map(String::from_utf8);
        names.filter_map(Result::ok).collect()
    }
}

/// Whether a lookup failed because the directory does not exist yet. That includes `ENOTDIR`, which
/// may mean that a whiteout is in the directory's place and can be replaced.
fn is_missing(error: &io::Error) -> bool {
    matches!(
        Errno::from_io_error(error),
        Some(Errno::NOENT | Errno::NOTDIR)
    )
}

fn depth(directory: &OwnedFd) -> io::Result<usize> {
    let path = std::fs::read_link(format!("/proc/self/fd/{}", directory.as_raw_fd()))?;
    Ok(path.components().count())
}
