//! Gives the files of a named volume the same owners in all containers.
//!
//! A container with an id map stores its user `n` as `first + n`, and other containers store `n`.
//! So an agent with id maps keeps all named volumes in the shifted form, and gives the other
//! containers a mount that shifts the ids back. The opposite would let an image create files of the
//! host's root.

use super::owner::{change_owners, has_other_names};
use super::persistent::{give_unused, inside, store};
use super::seed::Seed;
use crate::spec::IdMap;
use composefs_ioctls::mount::mount_setattr_idmap;
use rustix::fs::{Mode, Stat, fchmod, fgetxattr, fstat};
use rustix::process::geteuid;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

/// The attribute of a directory whose owners have all been converted. It has the directory's inode
/// number, so it does not hold for a copy.
const CONVERTED: &str = "user.tepui.converted";

/// The maximum number of hard-linked files whose names are counted. Further ones keep their ids.
const LINKED_MAX: usize = 1 << 20;

/// How an agent stores the owners of named volumes. All methods block.
#[derive(Clone, Copy, Debug)]
pub struct Numbering {
    /// The id map of images, even if this agent does not use it.
    pub ids: IdMap,
    /// Whether this agent uses it.
    pub is_shifted: bool,
}

impl Numbering {
    /// The id that is stored for a container's user or group. Also accepts an id that was stored.
    #[must_use]
    pub fn on_disk(self, id: u32) -> u32 {
        let plain = inside(self.ids, id).unwrap_or(id);
        match self.is_shifted {
            true => self.ids.on_host(plain).unwrap_or(self.ids.first),
            false => plain,
        }
    }

    /// Converts the owners in a directory that was written with the other numbering. Containers see
    /// the same numbers as before.
    ///
    /// # Errors
    /// If an I/O operation fails. The next call continues the work.
    pub fn convert(self, directory: &Path) -> io::Result<()> {
        let top = OwnedFd::from(File::open(directory)?);
        let found = fstat(&top)?;
        // The directory's owner does not tell how its files are numbered. In Docker Engine, an
        // app's own volume has a shifted one and plain files, and so has a backup by a command.
        let inode = found.st_ino.to_string();
        let mut mark = [0; 20];
        let length = fgetxattr(&top, CONVERTED, &mut mark[..]).unwrap_or(0);
        let is_converted =
            mark[..length] == *inode.as_bytes() && found.st_uid == self.on_disk(found.st_uid);
        if is_converted || !geteuid().is_root() {
            return Ok(());
        }
        self.renumber(&top)?;
        Ok(store(&top, CONVERTED, &inode)?)
    }

    /// Gives plain ids to an app's own volume whose files were stored with shifted ones, for a
    /// container that has no id map.
    ///
    /// # Errors
    /// If an I/O operation fails. The next call continues the work.
    pub fn make_plain(self, directory: &Path) -> io::Result<()> {
        let top = OwnedFd::from(File::open(directory)?);
        let Some(owner) = inside(self.ids, fstat(&top)?.st_uid).filter(|_| geteuid().is_root())
        else {
            return Ok(());
        };
        // The agent also gives new volumes in Docker Engine to the shifted root.
        let is_shifted = |found: fs::Metadata| inside(self.ids, found.uid()).is_some();
        let mut entries = fs::read_dir(directory)?.flatten();
        if owner == 0 && !entries.any(|entry| entry.metadata().is_ok_and(is_shifted)) {
            return Ok(());
        }
        let plain = Numbering {
            is_shifted: false,
            ..self
        };
        plain.renumber(&top)
    }

    fn renumber(self, top: &OwnedFd) -> io::Result<()> {
        let names = RefCell::new(BTreeMap::new());
        let new_owner = |file: &Stat| {
            let new = (self.on_disk(file.st_uid), self.on_disk(file.st_gid));
            if new == (file.st_uid, file.st_gid) {
                return None;
            }
            // A task without an image may have linked a file of the host into the volume. So change
            // a file only once all its names have been found here.
            if has_other_names(file) && inside(self.ids, file.st_uid).is_none() {
                let mut names = names.borrow_mut();
                let key = (file.st_dev, file.st_ino);
                let found = names.remove(&key).unwrap_or(0) + 1;
                if found < file.st_nlink {
                    if names.len() < LINKED_MAX {
                        names.insert(key, found);
                    }
                    return None;
                }
            }
            Some(new)
        };
        Ok(change_owners(top, &new_owner)?)
    }

    /// Makes a volume ready to be mounted, and returns whether it is known to be empty. Waits while
    /// another container fills it from an image. `writer` is the user and group that get a volume
    /// without files and without an earlier user.
    ///
    /// # Errors
    /// If an I/O operation fails.
    pub fn prepare(
        self,
        volume: &Path,
        staging: &Path,
        writer: Option<(u32, u32)>,
    ) -> io::Result<bool> {
        let lock = Seed::lock(staging)?;
        if lock.is_some() {
            // This completes an interrupted copy, and notices that a task has used the volume.
            drop(Seed::begin(staging, volume)?);
        }
        if !geteuid().is_root() {
            // Such an agent can change no owners, and runs no images itself.
            return Ok(false);
        }
        self.convert(volume)?;
        if fs::read_dir(volume)?.next().is_some() {
            return Ok(false);
        }
        let top = OwnedFd::from(File::open(volume)?);
        let found = fstat(&top)?;
        let root = self.on_disk(0);
        if found.st_uid != root {
            return Ok(true);
        }
        if matches!(found.st_mode & 0o7777, 0o700 | 0o711) {
            // The agent has created the directory. Readers may run as any user.
            fchmod(&top, Mode::from_raw_mode(0o755))?;
        }
        if let Some((user, group)) = writer {
            give_unused(&top, root, (self.on_disk(user), self.on_disk(group)))?;
        }
        Ok(true)
    }
}

/// Makes a detached mount show shifted ids as plain ones. `namespace` is the path of the file from
/// [`unshifting_namespace`](super::super::unshifting_namespace).
///
/// # Errors
/// If the mount's file system has no ID-mapped mounts.
pub fn unshift(mount: &OwnedFd, namespace: &Path) -> io::Result<()> {
    let mapped = File::open(namespace).and_then(|opened| mount_setattr_idmap(mount, &opened));
    mapped.map_err(|error| {
        io::Error::other(format!(
            "cannot map the owners of a named volume ({error}): it needs a file system such as \
             ext4, XFS or Btrfs, or an image in a container of type MESOS"
        ))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::chown;

    const FIRST: u32 = 100_000;

    fn numbering(is_shifted: bool) -> Numbering {
        let ids = IdMap {
            first: FIRST,
            count: 65_536,
        };
        Numbering { ids, is_shifted }
    }

    #[test]
    fn a_conversion_keeps_the_numbers_and_spares_files_of_the_host() {
        if !geteuid().is_root() {
            return tepui_needs::skip("needs root");
        }
        let host = tempfile::tempdir().unwrap();
        let at = |name: &str| host.path().join(name);
        fs::create_dir(at("v")).unwrap();
        for (name, link) in [("v/own", "v/same"), ("outside", "v/linked")] {
            fs::write(at(name), "").unwrap();
            chown(at(name), Some(7), Some(8)).unwrap();
            fs::hard_link(at(name), at(link)).unwrap();
        }
        for (is_shifted, first) in [(true, FIRST), (true, FIRST), (false, 0)] {
            numbering(is_shifted).convert(&at("v")).unwrap();
            let owners = ["v", "v/own", "outside"].map(|name| at(name).metadata().unwrap());
            let owners = owners.map(|found| (found.uid(), found.gid()));
            assert_eq!(owners, [(first, first), (first + 7, first + 8), (7, 8)]);
        }
    }

    #[test]
    fn the_owner_of_the_directory_does_not_stand_for_its_files() {
        if !geteuid().is_root() {
            return tepui_needs::skip("needs root");
        }
        let volume = tempfile::tempdir().unwrap();
        let paths = [volume.path(), &volume.path().join("rows")];
        let owners = || paths.map(|path| path.metadata().unwrap().uid());
        fs::write(paths[1], "").unwrap();
        chown(paths[0], Some(FIRST), None).unwrap();
        chown(paths[1], Some(7), None).unwrap();
        numbering(true).make_plain(paths[0]).unwrap();
        assert_eq!(owners(), [FIRST, 7]);
        // The mark has come with an archive.
        store(File::open(paths[0]).unwrap(), CONVERTED, "1").unwrap();
        numbering(true).convert(paths[0]).unwrap();
        assert_eq!(owners(), [FIRST, FIRST + 7]);
        numbering(true).make_plain(paths[0]).unwrap();
        assert_eq!(owners(), [0, 7]);
    }

    #[test]
    fn only_the_first_writer_gets_an_empty_volume() {
        if !geteuid().is_root() {
            return tepui_needs::skip("needs root");
        }
        let volume = tempfile::tempdir().unwrap();
        let owner_after = |writer| {
            let staging = volume.path().join("absent");
            let is_empty = numbering(true).prepare(volume.path(), &staging, writer);
            assert!(is_empty.unwrap());
            volume.path().metadata().unwrap().uid() - FIRST
        };
        assert_eq!(owner_after(None), 0);
        assert_eq!(owner_after(Some((7, 7))), 7);
        assert_eq!(owner_after(Some((8, 8))), 7);
    }
}
