//! Corrects the mode and owner of folders that an archive does not describe.
//!
//! Some tools write an archive with `tmp/file` but without `tmp/`. The folder is then created with
//! the mode 755. overlayfs shows the mode of the highest layer, so the image's `/tmp` would no
//! longer be writable for all users. In this case, a further layer is added on top that contains
//! only these folders, with the mode and owner of the lower layers. The layers themselves are not
//! changed, because other images share them.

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

/// Only this many folders of an image are checked.
const FOLDERS_MAX: usize = 1000;
const FOLDER_BYTES: u64 = 4096;

/// The mode and owner of a folder.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Access {
    mode: u32,
    user: u32,
    group: u32,
}

/// The result of looking up a path in one layer.
enum Found {
    /// The layer has no such path: continue with the next lower layer.
    Nothing,
    /// A folder that is merged with those of lower layers.
    Folder(Access),
    /// The layer hides the path in all lower layers. It may have a folder there itself.
    End(Option<Access>),
}

/// The root folders of an image's layers, highest first, each with its implied folders.
type Opened = Vec<(OwnedFd, BTreeSet<String>)>;

impl Store {
    /// Creates the layer with corrected folders, if one is needed. The returned value protects it
    /// from eviction.
    pub(super) fn correct_folders(
        self: &Arc<Store>,
        layers: &[Digest],
    ) -> Result<Option<Hold>, Error> {
        let failed = || Error::storage("correct the folders of an image");
        let mut opened = Opened::new();
        for layer in layers.iter().rev() {
            let root = File::open(self.layer_folder(layer).join("fs")).map_err(failed())?;
            let index = self.index.lock();
            let implied = index
                .layers
                .get(layer)
                .map(|layer| layer.implied_folders.clone());
            opened.push((
                root.into(),
                implied.unwrap_or_default().into_iter().collect(),
            ));
        }
        let folders = corrections(&opened).map_err(failed())?;
        if folders.is_empty() {
            return Ok(None);
        }
        // The new layer becomes the highest, whose root folder overlayfs shows.
        let root_access = access(&opened[0].0).map_err(failed())?;
        // No tar archive starts with this text, so the digest differs from all `diff_id`s.
        let digest = Digest::of(format!("folders\n{root_access:?}{folders:?}").as_bytes());
        let hold = self.hold(&[digest]);
        let _one_at_a_time = self.correcting.lock();
        if !self.has_layer(&digest) {
            let staging = self.staging()?;
            let root = staging.path().join("fs");
            let made = make(&root, root_access).and_then(|()| {
                let mut folders = folders.iter();
                folders.try_for_each(|(path, access)| make(&root.join(path), *access))
            });
            made.map_err(failed())?;
            let unpacked = Unpacked {
                bytes: folders.len() as u64 * FOLDER_BYTES,
                ..Unpacked::default()
            };
            self.add_layer(&staging, &digest, unpacked)?;
        }
        Ok(Some(hold))
    }
}

fn make(path: &Path, access: Access) -> io::Result<()> {
    fs::create_dir(path)?;
    let folder = File::open(path)?;
    let (user, group) = (Uid::from_raw(access.user), Gid::from_raw(access.group));
    fchown(&folder, Some(user), Some(group))?;
    Ok(fchmod(&folder, Mode::from_raw_mode(access.mode))?)
}

/// Folders that overlayfs would show with a wrong mode or owner, and their parents.
fn corrections(layers: &Opened) -> io::Result<BTreeMap<String, Access>> {
    let mut folders = BTreeMap::new();
    let implied: BTreeSet<&String> = layers.iter().flat_map(|(_, implied)| implied).collect();
    for path in implied.into_iter().take(FOLDERS_MAX) {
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
                folders.insert(path.to_owned(), right);
            }
        }
    }
    Ok(folders)
}

/// The access that overlayfs shows for a folder, and the correct one. `None` if the image has no
/// such folder.
fn described(layers: &Opened, path: &str) -> io::Result<Option<(Access, Access)>> {
    let mut found: Option<(Access, Access)> = None;
    for (root, implied) in layers {
        let (access, end) = match look(root, path)? {
            Found::Nothing => continue,
            Found::Folder(access) => (Some(access), false),
            Found::End(access) => (access, true),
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

fn look(root: &OwnedFd, path: &str) -> io::Result<Found> {
    let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC;
    let strict = ResolveFlags::BENEATH | ResolveFlags::NO_SYMLINKS;
    let is_opaque =
        |folder: &OwnedFd| fgetxattr(folder, "trusted.overlay.opaque", &mut [0; 1][..]).is_ok();
    let mut opaque = is_opaque(root);
    let ends = path
        .match_indices('/')
        .map(|(end, _)| end)
        .chain([path.len()]);
    let mut found = access(root)?;
    for end in ends {
        let folder = match openat2(root, &path[..end], flags, Mode::empty(), strict) {
            Ok(folder) => folder,
            Err(Errno::NOENT) if !opaque => return Ok(Found::Nothing),
            // A whiteout, a file or a link.
            Err(Errno::NOENT | Errno::NOTDIR | Errno::LOOP) => return Ok(Found::End(None)),
            Err(error) => return Err(error.into()),
        };
        opaque |= is_opaque(&folder);
        found = access(&folder)?;
    }
    Ok(match opaque {
        true => Found::End(Some(found)),
        false => Found::Folder(found),
    })
}

fn access(folder: &OwnedFd) -> io::Result<Access> {
    let stat = fstat(folder)?;
    Ok(Access {
        mode: stat.st_mode & 0o7777,
        user: stat.st_uid,
        group: stat.st_gid,
    })
}
