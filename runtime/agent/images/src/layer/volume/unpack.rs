//! Unpacks an archive of volumes into new directories.

use super::super::archive::{Archive, Member};
use super::super::{attributes, refused};
use super::{CHECKSUM, Checking, DEPTH_MAX, about, is_copied, trailer};
use crate::digest::Hasher;
use rustix::fs::{
    AtFlags, FileType, Mode, OFlags, Timespec, Timestamps, chmodat, chownat, fstatvfs, linkat,
    mkdirat, mknodat, openat, statat, symlinkat, utimensat,
};
use rustix::process::{Gid, Uid, geteuid};
use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::os::fd::AsFd;
use std::path::PathBuf;
use tar::EntryType;

/// The minimum size charged for a file, so that the number of files is bounded too.
const FILE_BYTES_MIN: u64 = 128;

/// How many bytes to read after the last member: enough for the trailer, plus one byte to detect
/// trailing garbage.
const END_BYTES_MAX: u64 = super::TRAILER as u64 + 1;

/// How many bytes are written between two checks of the free space.
const CHECK_BYTES: u64 = 1 << 20;

const DAMAGED: &str =
    "the archive is truncated or damaged, or was not made by `tepui volumes save`";

/// Where one volume of an archive goes.
#[derive(Clone, Debug)]
pub struct Target {
    /// The volume's name in the archive.
    pub name: String,
    /// The directory to create. No other process may have access to the parent directory.
    pub directory: PathBuf,
    /// Under which other names the archive may have the volume.
    pub alias: Alias,
    /// How much disk space the files may take.
    pub limit: Limit,
}

/// The other names that a [`Target`] accepts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Alias {
    /// No other name.
    None,
    /// This name.
    Only(&'static str),
    /// Every name.
    Any,
}

/// What bounds the files of a [`Target`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Limit {
    /// The volume's size, in bytes.
    Size(u64),
    /// The number of bytes that must stay free on the disk.
    Reserve(u64),
}

impl Target {
    /// Whether a saved volume with this name belongs into this target.
    #[must_use]
    pub fn accepts(&self, name: &[u8]) -> bool {
        match self.alias {
            Alias::Any => true,
            Alias::Only(alias) if alias.as_bytes() == name => true,
            Alias::Only(_) | Alias::None => self.name.as_bytes() == name,
        }
    }
}

/// Unpacks each volume of the archive into the new directory of its target. Unless
/// `trusts_programs` is set, files lose their setuid and setgid bits. File owners are restored only
/// if this process runs as root.
///
/// # Errors
/// If the archive is invalid, truncated, damaged or too large, if it lacks the volume of a target
/// other than the last ones, or if an I/O operation fails. The caller must then delete what was
/// written.
pub fn unpack(source: impl Read, targets: &[Target], trusts_programs: bool) -> io::Result<()> {
    let mut checking = Checking {
        source,
        hasher: Hasher::new(),
        tail: Vec::new(),
    };
    let mut archive = Archive::new(&mut checking);
    let mut unpacker = Unpacker::new(targets, trusts_programs, DAMAGED);
    loop {
        let member = archive
            .next()
            .map_err(|error| unreadable(DAMAGED, &error))?;
        let member = member.ok_or_else(|| refused(DAMAGED))?;
        if member.name == CHECKSUM && member.kind.is_file() {
            break;
        }
        let name = member.name.clone();
        let added = unpacker.add(member, &mut archive);
        added.map_err(|error| about(&name, &error))?;
    }
    unpacker.close(0)?;
    io::copy(&mut checking.by_ref().take(END_BYTES_MAX), &mut io::sink())?;
    if checking.tail != trailer(checking.hasher) {
        return Err(refused(format!("{DAMAGED}: its checksum is wrong")));
    }
    // An app may have gained volumes after its existing ones since the archive was made.
    let last = targets.iter().rposition(|target| target.directory.exists());
    let mut required = targets.iter().take(last.map_or(1, |last| last + 1));
    match required.find(|target| !target.directory.exists()) {
        Some(Target { name, .. }) => Err(refused(format!(
            "the archive lacks the volume {name}, so it is of another app"
        ))),
        None => Ok(()),
    }
}

/// The error for an archive that cannot be parsed. It starts with `summary`.
pub(super) fn unreadable(summary: &str, error: &io::Error) -> io::Error {
    let why = error.to_string();
    if why.bytes().all(|byte| matches!(byte, b' '..=b'~')) {
        return refused(format!("{summary}: {why}"));
    }
    // Leave out the parser's message. It quotes the header's name field, which is garbage if the
    // input is not a tar archive, for example a compressed file.
    refused(summary)
}

pub(super) struct Unpacker<'a> {
    targets: &'a [Target],
    trusts_programs: bool,
    /// The open ancestor directories of the current member, starting with the volume's root.
    pub(super) open: Vec<(File, Member)>,
    /// The disk space that the current volume uses so far, and its limit.
    used: u64,
    limit: Limit,
    /// How many bytes may be added before the disk's free space is checked again.
    unchecked: u64,
    /// What an error says first if a member's contents cannot be read.
    damaged: &'static str,
    buffer: Vec<u8>,
}

impl<'a> Unpacker<'a> {
    pub(super) fn new(targets: &'a [Target], trusts_programs: bool, damaged: &'static str) -> Self {
        Unpacker {
            targets,
            trusts_programs,
            open: Vec::new(),
            used: 0,
            limit: Limit::Size(0),
            unchecked: 0,
            damaged,
            buffer: vec![0; 128 << 10],
        }
    }

    pub(super) fn add(&mut self, member: Member, mut content: &mut dyn Read) -> io::Result<()> {
        let path = parts(&member.name)?;
        let (name, around) = path.split_last().expect("a split has a part");
        self.close(around.len())?;
        let Some((parent, described)) = self.open.last() else {
            return self.begin(member);
        };
        if parts(&described.name)? != around {
            return Err(refused("it does not follow its directory in the archive"));
        }
        let parent = parent.try_clone()?;
        // Each of these calls fails if the name already exists, even as a symlink.
        match member.kind {
            EntryType::Directory => {
                mkdirat(&parent, *name, Mode::RWXU)?;
                self.charge(&parent, name)?;
                let directory = open_directory(&parent, name)?;
                self.open.push((directory, member));
                return Ok(());
            }
            EntryType::Link => {
                self.hard_link(&parent, name, &member)?;
                return self.take(FILE_BYTES_MIN);
            }
            EntryType::Regular => self.file(&parent, name, &member, &mut content)?,
            EntryType::Symlink => symlinkat(member.link.as_slice(), &parent, *name)?,
            EntryType::Fifo => mknodat(&parent, *name, FileType::Fifo, Mode::RUSR, 0)?,
            _ => return Err(refused("it is not a file, directory, link or pipe")),
        }
        self.charge(&parent, name)?;
        self.describe(&parent, name, &member)
    }

    /// Creates the directory of a volume.
    fn begin(&mut self, member: Member) -> io::Result<()> {
        let name = member.name.trim_suffix(b"/");
        let mut targets = self.targets.iter();
        let target = targets.find(|target| member.kind.is_dir() && target.accepts(name));
        let Some(target) = target else {
            let names = Vec::from_iter(self.targets.iter().map(|target| target.name.as_str()));
            let names = names.join(", ");
            return Err(refused(format!("the app has no such volume, only {names}")));
        };
        if target.directory.try_exists()? {
            let why = "the archive has several volumes, but only one can be restored here";
            return Err(refused(why));
        }
        std::fs::create_dir(&target.directory)?;
        (self.used, self.limit) = (0, target.limit);
        self.open.push((File::open(&target.directory)?, member));
        Ok(())
    }

    /// Finishes all but the first `kept` open directories. Their metadata is set last, because
    /// adding contents would change their times, and the contents would inherit their ACLs.
    pub(super) fn close(&mut self, kept: usize) -> io::Result<()> {
        while self.open.len() > kept {
            let (directory, member) = self.open.pop().expect("the list is not empty");
            let described = set_attributes(&directory, &member)
                .and_then(|()| self.describe(&directory, b".", &member));
            described.map_err(|error| about(&member.name, &error))?;
        }
        Ok(())
    }

    fn file(
        &mut self,
        parent: &File,
        name: &[u8],
        member: &Member,
        content: &mut impl Read,
    ) -> io::Result<()> {
        let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;
        let mut file = File::from(openat(parent, name, flags, Mode::RUSR | Mode::WUSR)?);
        let sparse = member.sparse.as_ref();
        let before = self.used;
        match sparse.map(|sparse| sparse.parts(content)).transpose()? {
            None => self.copy(content, &mut file)?,
            Some((size, parts)) => {
                for (offset, length) in parts {
                    file.seek(SeekFrom::Start(offset))?;
                    self.copy(&mut content.by_ref().take(length), &mut file)?;
                }
                file.set_len(size)?;
            }
        }
        // Undo the running count. The caller charges the blocks that the finished file actually
        // occupies.
        self.used = before;
        set_attributes(&file, member)
    }

    fn copy(&mut self, content: &mut impl Read, file: &mut File) -> io::Result<()> {
        loop {
            let count = content
                .read(&mut self.buffer)
                .map_err(|error| refused(format!("{}: {error}", self.damaged)))?;
            if count == 0 {
                return Ok(());
            }
            self.take(count as u64)?;
            file.write_all(&self.buffer[..count])?;
        }
    }

    fn hard_link(&self, parent: &File, name: &[u8], member: &Member) -> io::Result<()> {
        let (path, (root, volume)) = (parts(&member.link)?, &self.open[0]);
        let [first, around @ .., target] = &path[..] else {
            return Err(refused("it is a hard link to a volume"));
        };
        if parts(&volume.name)? != [*first] {
            return Err(refused("it is a hard link that leads out of its volume"));
        }
        let mut directory = root.try_clone()?;
        for part in around {
            directory = open_directory(&directory, part)?;
        }
        Ok(linkat(directory, *target, parent, name, AtFlags::empty())?)
    }

    /// Adds the disk space of a new file to the volume's usage.
    fn charge(&mut self, parent: &File, name: &[u8]) -> io::Result<()> {
        let blocks = statat(parent, name, AtFlags::SYMLINK_NOFOLLOW)?.st_blocks;
        let bytes = u64::try_from(blocks).unwrap_or(0) * 512;
        self.take(bytes.max(FILE_BYTES_MIN))
    }

    fn take(&mut self, bytes: u64) -> io::Result<()> {
        self.used += bytes;
        match self.limit {
            Limit::Size(size) if self.used > size => {
                // Only a named volume accepts every name.
                let setting = match self.targets[0].alias {
                    Alias::Any => "its size",
                    Alias::Only(_) | Alias::None => "persistent.size",
                };
                Err(refused(format!(
                    "the data needs more than the volume's {} MiB: raise {setting} first",
                    size >> 20
                )))
            }
            Limit::Size(_) => Ok(()),
            Limit::Reserve(reserve) => self.keep_free(reserve, bytes),
        }
    }

    /// Fails if `bytes` more would leave less than `reserve` free on the volume's disk.
    fn keep_free(&mut self, reserve: u64, bytes: u64) -> io::Result<()> {
        if let Some(left) = self.unchecked.checked_sub(bytes) {
            self.unchecked = left;
            return Ok(());
        }
        let disk = fstatvfs(&self.open[0].0)?;
        let usable = (disk.f_bavail.saturating_mul(disk.f_frsize)).saturating_sub(reserve);
        // `bytes` may be a whole file that is already on the disk.
        let needed = bytes.min(CHECK_BYTES);
        let Some(left) = usable.checked_sub(needed) else {
            return Err(refused(format!(
                "the data does not fit on the host's disk, where {} MiB must stay free",
                reserve >> 20
            )));
        };
        self.unchecked = left.min(CHECK_BYTES);
        Ok(())
    }

    /// Sets the owner, the time and the mode of what was just created under this name.
    fn describe(&self, parent: &File, name: &[u8], member: &Member) -> io::Result<()> {
        let id = |id: u64| u32::try_from(id).ok().filter(|id| *id != u32::MAX);
        let ids = id(member.user).zip(id(member.group));
        let (user, group) = ids.ok_or_else(|| refused("its owner is invalid"))?;
        if geteuid().is_root() {
            let user = Some(Uid::from_raw(user));
            let group = Some(Gid::from_raw(group));
            chownat(parent, name, user, group, AtFlags::SYMLINK_NOFOLLOW)?;
        }
        let time = Timespec {
            tv_sec: member.modified,
            tv_nsec: 0,
        };
        let times = Timestamps {
            last_access: time,
            last_modification: time,
        };
        utimensat(parent, name, &times, AtFlags::SYMLINK_NOFOLLOW)?;
        let bits = match member.kind {
            // A symlink has no mode of its own, and `chmod` would follow it.
            EntryType::Symlink => return Ok(()),
            EntryType::Regular if !self.trusts_programs => 0o1777,
            _ => 0o7777,
        };
        // Set the mode last, because changing the owner clears the set-user-id bits.
        let mode = Mode::from_raw_mode(member.mode & bits);
        Ok(chmodat(parent, name, mode, AtFlags::empty())?)
    }
}

/// Splits a member's name into its components. Unlike in an image layer, each must be an ordinary
/// file name, so `..` is rejected.
pub(super) fn parts(name: &[u8]) -> io::Result<Vec<&[u8]>> {
    let name = name.trim_suffix(b"/");
    let parts = Vec::from_iter(name.split(|byte| *byte == b'/').take(DEPTH_MAX + 2));
    if parts.iter().any(|part| matches!(*part, b"" | b"." | b"..")) {
        return Err(refused("its name may lead out of the volume"));
    }
    match parts.len() > DEPTH_MAX + 1 {
        true => Err(refused("it is nested in too many directories")),
        false => Ok(parts),
    }
}

pub(super) fn open_directory(parent: impl AsFd, name: &[u8]) -> io::Result<File> {
    let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    Ok(openat(parent, name, flags, Mode::empty())?.into())
}

fn set_attributes(file: &File, member: &Member) -> io::Result<()> {
    let mut copied = member.attributes.iter().filter(|(name, _)| is_copied(name));
    copied.try_for_each(|(name, value)| attributes::set(file, name, value))
}
