//! Corrects the mode and owner of directories that have no entry in a layer's archive.
//!
//! Some tools write an archive with `tmp/file` but without `tmp/`. The directory is then created
//! with mode 755. overlayfs shows the mode from the highest layer, so the image's `/tmp` would no
//! longer be writable for all users. In this case, an extra layer is added on top. It contains only
//! these directories, with the mode and owner that they have in the lower layers. The original
//! layers are not changed, because other images share them.

use super::{Hold, Store};
use crate::digest::Digest;
use crate::error::Error;
use crate::layer::Unpacked;
use rustix::fs::{Gid, Mode, OFlags, ResolveFlags, Uid, fchmod, fchown, fgetxattr, fstat, openat2};
use rustix::io::Errno;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io;
use std::os::fd::OwnedFd;
use std::path::Path;
use std::sync::Arc;

/// Only this many directories of an image are checked.
const DIRECTORIES_MAX: usize = 1000;
const DIRECTORY_BYTES: u64 = 4096;

/// The mode and owner of a directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Access {
    mode: u32,
    user: u32,
    group: u32,
}

/// The result of looking up a path in one layer.
enum Lookup {
    /// The layer has no such path: continue with the next lower layer.
    Nothing,
    /// A directory that is merged with those of lower layers.
    Directory(Access),
    /// The layer hides the path in all lower layers. Contains the mode and owner of the layer's own
    /// directory at that path, if it has one.
    End(Option<Access>),
}

/// The root directories of an image's layers, highest first, each with its implied directories.
type Opened = Vec<(OwnedFd, BTreeSet<String>)>;

impl Store {
    /// Creates an extra layer that corrects the directories which the image's `layers` imply but do
    /// not list, if such a layer is needed. The returned `Hold` protects that layer from eviction.
    pub(super) fn correct_directories(
        self: &Arc<Store>,
        layers: &[Digest],
    ) -> Result<Option<Hold>, Error> {
        let failed = || Error::storage("correct the directories of an image");
        let mut opened = Opened::new();
        for layer in layers.iter().rev() {
            let root = File::open(self.layer_directory(layer).join("fs")).map_err(failed())?;
            let index = self.index.lock();
            let implied = index
                .layers
                .get(layer)
                .map(|layer| layer.implied_directories.clone());
            opened.push((
                root.into(),
                implied.unwrap_or_default().into_iter().collect(),
            ));
        }
        let directories = corrections(&opened).map_err(failed())?;
        if directories.is_empty() {
            return Ok(None);
        }
        // The new layer will be on top, and overlayfs shows the top layer's root directory. So copy
        // the root's mode and owner from the current top layer.
        let root_access = access(&opened[0].0).map_err(failed())?;
        // No tar archive starts with this text, so the digest differs from all `diff_id`s.
        let digest = Digest::of(format!("folders\n{root_access:?}{directories:?}").as_bytes());
        let hold = self.hold(&[digest]);
        let _one_at_a_time = self.correcting.lock();
        if !self.has_layer(&digest) {
            let staging = self.staging()?;
            let root = staging.path().join("fs");
            let made = make(&root, root_access).and_then(|()| {
                let mut directories = directories.iter();
                directories.try_for_each(|(path, access)| make(&root.join(path), *access))
            });
            made.map_err(failed())?;
            let unpacked = Unpacked {
                bytes: directories.len() as u64 * DIRECTORY_BYTES,
                ..Unpacked::default()
            };
            self.add_layer(&staging, &digest, unpacked)?;
        }
        Ok(Some(hold))
    }
}

fn make(path: &Path, access: Access) -> io::Result<()> {
    fs::create_dir(path)?;
    let directory = File::open(path)?;
    let user = Uid::from_raw(access.user);
    let group = Gid::from_raw(access.group);
    fchown(&directory, Some(user), Some(group))?;
    Ok(fchmod(&directory, Mode::from_raw_mode(access.mode))?)
}

/// Directories that overlayfs would show with a wrong mode or owner, and their parents.
fn corrections(layers: &Opened) -> io::Result<BTreeMap<String, Access>> {
    let mut directories = BTreeMap::new();
    let implied: BTreeSet<&String> = layers.iter().flat_map(|(_, implied)| implied).collect();
    for path in implied.into_iter().take(DIRECTORIES_MAX) {
        if described(layers, path)?.is_none_or(|(shown, right)| shown == right) {
            continue;
        }
        let ends = path
            .match_indices('/')
            .map(|(end, _)| end)
            .chain([path.len()]);
        for end in ends {
            let path = &path[..end];
            if let Some((_, right)) = described(layers, path)? {
                directories.insert(path.to_owned(), right);
            }
        }
    }
    Ok(directories)
}

/// Returns two values for a directory: the mode and owner that overlayfs would show, and the
/// correct ones. `None` if the image has no such directory.
fn described(layers: &Opened, path: &str) -> io::Result<Option<(Access, Access)>> {
    let mut found: Option<(Access, Access)> = None;
    for (root, implied) in layers {
        let (access, end) = match look(root, path)? {
            Lookup::Nothing => continue,
            Lookup::Directory(access) => (Some(access), false),
            Lookup::End(access) => (access, true),
        };
        if let Some(access) = access {
            let shown = found.map_or(access, |(shown, _)| shown);
            found = Some((shown, access));
        }
        if end || !implied.contains(path) {
            break;
        }
    }
    Ok(found)
}

fn look(root: &OwnedFd, path: &str) -> io::Result<Lookup> {
    let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC;
    let strict = ResolveFlags::BENEATH | ResolveFlags::NO_SYMLINKS;
    let is_opaque = |directory: &OwnedFd| {
        fgetxattr(directory, "trusted.overlay.opaque", &mut [0; 1][..]).is_ok()
    };
    let mut opaque = is_opaque(root);
    let ends = path
        .match_indices('/')
        .map(|(end, _)| end)
        .chain([path.len()]);
    let mut found = access(root)?;
    for end in ends {
        let directory = match openat2(root, &path[..end], flags, Mode::empty(), strict) {
            Ok(directory) => directory,
            Err(Errno::NOENT) if !opaque => return Ok(Lookup::Nothing),
            // This part of the path is a whiteout, a file or a link, or is missing below an opaque
            // directory. In each case the lower layers are hidden, so the lookup stops.
            Err(Errno::NOENT | Errno::NOTDIR | Errno::LOOP) => return Ok(Lookup::End(None)),
            Err(error) => return Err(error.into()),
        };
        opaque |= is_opaque(&directory);
        found = access(&directory)?;
    }
    Ok(match opaque {
        true => Lookup::End(Some(found)),
        false => Lookup::Directory(found),
    })
}

fn access(directory: &OwnedFd) -> io::Result<Access> {
    let stat = fstat(directory)?;
    Ok(Access {
        mode: stat.st_mode & 0o7777,
        user: stat.st_uid,
        group: stat.st_gid,
    })
}
