//! Writes the members of an archive to a layer's directory, in overlayfs' format.

use super::archive::{Archive, Member};
use super::attributes::{self, OPAQUE};
use super::sparse::Sparse;
use super::tree::{EntryKind, Tree, look, make_directory, parts};
use super::{Guard, Unpacked, refused};
use crate::error::Error;
use crate::image::ID_COUNT;
use rustix::fs::{
    AtFlags, FileType, Mode, OFlags, Timespec, Timestamps, chmodat, chownat, fchmod, fchown,
    futimens, linkat, mknodat, openat, symlinkat, unlinkat, utimensat,
};
use rustix::io::Errno;
use rustix::process::{Gid, Uid};
use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, ErrorKind, Read, Seek, SeekFrom, Write};
use std::os::fd::OwnedFd;
use std::path::Path;
use tar::EntryType;

/// The prefix of files that mark a deleted name.
const WHITEOUT: &[u8] = b".wh.";
/// The name of the file that marks its directory as opaque, which hides that directory's contents
/// in all lower layers.
const OPAQUE_MARK: &[u8] = b".wh..wh..opq";
/// The prefix of AUFS metadata files. Every name with this prefix is such a file, except
/// [`OPAQUE_MARK`].
const NOTE: &[u8] = b".wh..wh.";

const BLOCK: u64 = 4096;
const BUFFER: usize = 128 * 1024;
/// Free disk space is checked once per this many bytes written.
const PART: u64 = 64 << 20;
/// The memory limit for [`Writer::directory_times`] and [`Writer::devices`] in bytes.
const NAMES_MAX: usize = 16 << 20;
const IDS: u64 = ID_COUNT as u64;
/// The owner of files whose ids do not exist in containers.
const NOBODY: u32 = 65534;

/// Unpacks the files of an image layer into that layer's directory.
pub(super) struct Writer<'a> {
    tree: Tree,
    guard: &'a Guard<'a>,
    unpacked: Unpacked,
    entries: u64,
    /// How many more bytes may be written before the disk's free space is checked again.
    room: u64,
    buffer: Vec<u8>,
    /// The modification times of directories. They are applied last, because adding files to a
    /// directory changes its time.
    directory_times: Vec<(Vec<u8>, i64)>,
    /// The names of the device nodes that were left out.
    devices: BTreeSet<Vec<u8>>,
    names: usize,
}

impl<'a> Writer<'a> {
    pub(super) fn create(target: &Path, guard: &'a Guard<'a>) -> io::Result<Writer<'a>> {
        Ok(Writer {
            tree: Tree::at(target)?,
            guard,
            unpacked: Unpacked::default(),
            entries: 0,
            room: 0,
            buffer: vec![0; BUFFER],
            directory_times: Vec::new(),
            devices: BTreeSet::new(),
            names: 0,
        })
    }

    pub(super) fn write<R: Read>(
        &mut self,
        member: &Member,
        archive: &mut Archive<R>,
    ) -> io::Result<()> {
        // Count implicitly created directories towards the layer's limits too, because one entry
        // with a long path can create many of them.
        let directories = self.tree.count();
        self.charge(directories * BLOCK)?;
        self.entries += 1 + directories;
        if self.entries > self.guard.limits.layer_entries {
            return Err(refused("the layer has more files than this agent allows"));
        }
        let parts = parts(&member.name)?;
        let Some((name, directory)) = parts.split_last() else {
            return match member.kind {
                EntryType::Directory => self.describe_directory(&self.tree.root(), member),
                _ => Err(refused("the layer's root must be a directory")),
            };
        };
        if *name == OPAQUE_MARK {
            self.unpacked.opaque |= directory.is_empty();
            let directory = self.tree.directory(directory)?;
            // `directory` may be open with O_PATH, which does not allow to set attributes.
            let directory = openat(
                &*directory,
                ".",
                OFlags::RDONLY | OFlags::CLOEXEC,
                Mode::empty(),
            )?;
            return attributes::set(directory, OPAQUE, b"y");
        }
        if name.starts_with(NOTE) {
            return Ok(());
        }
        if let Some(hidden) = name.strip_prefix(WHITEOUT) {
            let directory = self.tree.directory(directory)?;
            return hide(&directory, hidden);
        }
        let parent = self.tree.directory(directory)?;
        if self.leaves_out(&parts, member)? {
            return Ok(());
        }
        match member.kind {
            EntryType::Directory => {
                self.charge(BLOCK)?;
                if look(&parent, name)? == EntryKind::Other {
                    self.replace(&parent, name)?;
                }
                let directory = make_directory(&parent, name)?;
                self.remember_time(&parts, member);
                self.describe_directory(&directory, member)
            }
            EntryType::Regular | EntryType::Continuous => self.file(&parent, name, member, archive),
            EntryType::Link => self.hard_link(&parent, name, member),
            EntryType::Symlink => self.symbolic_link(&parent, name, member),
            EntryType::Fifo => self.pipe(&parent, name, member),
            EntryType::GNUSparse => Err(refused(
                "it is a sparse file in the old format of GNU tar: pack it with --format=posix",
            )),
            other => Err(refused(format!(
                "it has the unknown type {}",
                other.as_byte()
            ))),
        }
    }

    pub(super) fn finish(mut self) -> io::Result<Unpacked> {
        for (path, seconds) in std::mem::take(&mut self.directory_times) {
            let parts = parts(&path)?;
            // A later member may have replaced the directory.
            if let Ok(directory) = self.tree.existing_directory(&parts) {
                let times = times(seconds);
                utimensat(&*directory, ".", &times, AtFlags::empty())?;
            }
        }
        self.unpacked.implied_directories = self.tree.into_implied();
        Ok(self.unpacked)
    }

    /// Whether the member is a device node, or a hard link to one. These are never created, because
    /// a node gives access to a device of the host. Containers get their own `/dev`.
    fn leaves_out(&mut self, name: &[&[u8]], member: &Member) -> io::Result<bool> {
        let is_device = match member.kind {
            EntryType::Char | EntryType::Block => true,
            EntryType::Link => self.devices.contains(&parts(&member.link)?.join(&b'/')),
            _ => false,
        };
        if is_device {
            let path = name.join(&b'/');
            self.names += path.len() + size_of::<Vec<u8>>();
            if self.names <= NAMES_MAX {
                self.devices.insert(path);
            }
        } else if !self.devices.is_empty() {
            self.devices.remove(&name.join(&b'/'));
        }
        Ok(is_device)
    }

    /// Counts `bytes` towards the layer's size before they are written, and ensures that the disk
    /// has space for them. Fails if the layer becomes too large or the disk is full.
    fn charge(&mut self, bytes: u64) -> io::Result<()> {
        self.unpacked.bytes += bytes;
        if self.unpacked.bytes > self.guard.limits.layer_bytes {
            return Err(refused("the layer is larger than this agent allows"));
        }
        while self.room < bytes {
            let full = |error: Error| io::Error::new(ErrorKind::StorageFull, error.to_string());
            (self.guard.make_room)(PART).map_err(full)?;
            self.room += PART;
        }
        self.room -= bytes;
        Ok(())
    }

    /// Removes an earlier member with the same name.
    fn replace(&mut self, parent: &OwnedFd, name: &[u8]) -> io::Result<()> {
        self.tree.forget();
        let flags = match look(parent, name)? {
            EntryKind::Directory => AtFlags::REMOVEDIR,
            _ => AtFlags::empty(),
        };
        match unlinkat(parent, name, flags) {
            Err(Errno::NOTEMPTY) => Err(refused("it replaces a directory of the same layer")),
            result => Ok(result?),
        }
    }

    /// Calls `make` to create the entry `name` in the directory `parent`. If an entry with that
    /// name already exists, removes it and calls `make` again.
    fn make<T>(
        &mut self,
        parent: &OwnedFd,
        name: &[u8],
        make: impl Fn() -> Result<T, Errno>,
    ) -> io::Result<T> {
        match make() {
            Err(Errno::EXIST) => {
                self.replace(parent, name)?;
                Ok(make()?)
            }
            made => Ok(made?),
        }
    }

    fn file<R: Read>(
        &mut self,
        parent: &OwnedFd,
        name: &[u8],
        member: &Member,
        archive: &mut Archive<R>,
    ) -> io::Result<()> {
        let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;
        let private = Mode::from_raw_mode(0o600);
        let file = self.make(parent, name, || openat(parent, name, flags, private))?;
        let mut file = File::from(file);
        match &member.sparse {
            Some(sparse) => self.copy_parts(sparse, archive, &mut file)?,
            None => self.copy(archive, &mut file).map(drop)?,
        }
        let owner = Owner::of(member);
        // The order matters: changing the owner clears set-user-id bits and capabilities.
        fchown(&file, Some(owner.user), Some(owner.group))?;
        fchmod(&file, owner.mode)?;
        attributes::copy(&file, &member.attributes)?;
        futimens(&file, &times(member.modified))?;
        Ok(())
    }

    /// Copies `content` to `file`, and returns the number of bytes copied.
    fn copy(&mut self, content: &mut impl Read, file: &mut File) -> io::Result<u64> {
        let mut length = 0;
        loop {
            let count = content.read(&mut self.buffer)?;
            if count == 0 {
                return Ok(length);
            }
            // Count disk usage in whole blocks, because that is how much space a file occupies.
            let blocks = |length: u64| length.div_ceil(BLOCK) * BLOCK;
            self.charge(blocks(length + count as u64) - blocks(length))?;
            length += count as u64;
            file.write_all(&self.buffer[..count])?;
        }
    }

    fn copy_parts(
        &mut self,
        sparse: &Sparse,
        content: &mut impl Read,
        file: &mut File,
    ) -> io::Result<()> {
        let (size, parts) = sparse.parts(content)?;
        // Limit the full size too. Holes take no disk space here, but may once the file is copied.
        if size > self.guard.limits.layer_bytes {
            return Err(refused("the layer is larger than this agent allows"));
        }
        for (offset, length) in parts {
            // A data region may start in the middle of a block, and then occupies one extra block.
            self.charge(BLOCK)?;
            file.seek(SeekFrom::Start(offset))?;
            if self.copy(&mut content.by_ref().take(length), file)? < length {
                return Err(refused("it is a sparse file whose parts are missing"));
            }
        }
        file.set_len(size)
    }

    fn hard_link(&mut self, parent: &OwnedFd, name: &[u8], member: &Member) -> io::Result<()> {
        let path = parts(&member.link)?;
        let Some((target, directory)) = path.split_last() else {
            return Err(refused("it is a hard link to the layer's root"));
        };
        let missing = |_| refused("it is a hard link to a file that the layer does not have");
        let directory = self.tree.existing_directory(directory).map_err(missing)?;
        if look(&directory, target)? != EntryKind::Other {
            return Err(refused(
                "it is a hard link to something that is not a file of the layer",
            ));
        }
        let link = || linkat(&*directory, *target, parent, name, AtFlags::empty());
        match link() {
            // The member is a hard link to itself. Replacing the existing name would delete the
            // file.
            Err(Errno::EXIST) if path == parts(&member.name)? => Ok(()),
            Err(Errno::EXIST) => {
                self.replace(parent, name)?;
                Ok(link()?)
            }
            linked => Ok(linked?),
        }
    }

    fn symbolic_link(&mut self, parent: &OwnedFd, name: &[u8], member: &Member) -> io::Result<()> {
        // Any target is allowed, because it is only resolved inside the container.
        let target = member.link.as_slice();
        self.make(parent, name, || symlinkat(target, parent, name))?;
        self.describe_node(parent, name, member)
    }

    fn pipe(&mut self, parent: &OwnedFd, name: &[u8], member: &Member) -> io::Result<()> {
        let mode = Owner::of(member).mode;
        self.make(parent, name, || {
            mknodat(parent, name, FileType::Fifo, mode, 0)
        })?;
        // Set the mode again, because `mknod` has applied the umask to it.
        chmodat(parent, name, mode, AtFlags::empty())?;
        self.describe_node(parent, name, member)
    }

    fn describe_node(&self, parent: &OwnedFd, name: &[u8], member: &Member) -> io::Result<()> {
        let owner = Owner::of(member);
        let flags = AtFlags::SYMLINK_NOFOLLOW;
        chownat(parent, name, Some(owner.user), Some(owner.group), flags)?;
        utimensat(parent, name, &times(member.modified), flags)?;
        Ok(())
    }

    fn describe_directory(&self, directory: &OwnedFd, member: &Member) -> io::Result<()> {
        let owner = Owner::of(member);
        fchown(directory, Some(owner.user), Some(owner.group))?;
        fchmod(directory, owner.mode)?;
        attributes::copy(directory, &member.attributes)
    }

    fn remember_time(&mut self, parts: &[&[u8]], member: &Member) {
        let path = parts.join(&b'/');
        self.tree.describe(&path);
        self.names += path.len() + size_of::<(Vec<u8>, i64)>();
        if self.names <= NAMES_MAX {
            self.directory_times.push((path, member.modified));
        }
    }
}

/// Creates a whiteout. It applies to lower layers only: members of the same layer are kept,
/// regardless of their order.
fn hide(directory: &OwnedFd, name: &[u8]) -> io::Result<()> {
    if name.is_empty() || name == b"." || name == b".." {
        return Err(refused("it is a whiteout without a valid name"));
    }
    match look(directory, name)? {
        EntryKind::Directory => {
            let directory = make_directory(directory, name)?;
            attributes::set(&directory, OPAQUE, b"y")
        }
        EntryKind::Whiteout | EntryKind::Other => Ok(()),
        EntryKind::Nothing => {
            let mode = Mode::empty();
            Ok(mknodat(
                directory,
                name,
                FileType::CharacterDevice,
                mode,
                0,
            )?)
        }
    }
}

/// The owner and mode of a file in containers.
struct Owner {
    user: Uid,
    group: Gid,
    mode: Mode,
}

impl Owner {
    fn of(member: &Member) -> Owner {
        let id = |id: u64| match u32::try_from(id) {
            Ok(small) if id < IDS => small,
            _ => NOBODY,
        };
        let mut mode = member.mode & 0o7777;
        if member.user >= IDS || member.group >= IDS {
            // The file's real owner cannot be kept, so clear the setuid and setgid bits.
            mode &= 0o1777;
        }
        Owner {
            user: Uid::from_raw(id(member.user)),
            group: Gid::from_raw(id(member.group)),
            mode: Mode::from_raw_mode(mode),
        }
    }
}

fn times(seconds: i64) -> Timestamps {
    let time = Timespec {
        tv_sec: seconds,
        tv_nsec: 0,
    };
    Timestamps {
        last_access: time,
        last_modification: time,
    }
}
