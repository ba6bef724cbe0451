//! Unpacks a tar file that another program has written into one new volume.
//!
//! Its members may come in any order, lack their directories, or appear twice. This module opens
//! the directories of each member, and then passes it to the unpacker of Tepui's own archives.

use super::super::archive::{Archive, Member};
use super::super::compression::{PADDING_BYTES_MAX, decoder};
use super::super::refused;
use super::unpack::{Target, Unpacker, open_directory, parts, unreadable};
use super::{CHECKSUM, about};
use rustix::fs::{AtFlags, FileType, Mode, Stat, chmodat, statat, unlinkat};
use rustix::io::Errno;
use std::io::{self, Read};
use std::slice;
use tar::EntryType;

const DAMAGED: &str = "the file is truncated or damaged";
const EMPTY: &str = "the file is empty, or its archive has no members";
const FOREIGN: &str = "the file is not a tar archive, either plain or compressed by gzip or zstd";

/// The type of the member that `tar --label` writes. It is not a file.
const LABEL: u8 = b'V';

/// Unpacks a tar file, which may be compressed, into the new directory of `target`. Owners and
/// set-user-id bits are treated as by [`unpack`](super::unpack).
///
/// # Errors
/// `InvalidData` if the file is not a complete tar file, is too large, or has a member that a
/// volume cannot hold. The caller must delete what was written.
pub fn import(source: Box<dyn Read>, target: &Target, trusts_programs: bool) -> io::Result<()> {
    let source = decoder(source).map_err(|error| unreadable(FOREIGN, &error))?;
    let mut archive = Archive::new(source);
    let mut importer = Importer {
        unpacker: Unpacker::new(slice::from_ref(target), trusts_programs, DAMAGED),
        root: target.name.as_bytes(),
    };
    let mut member = match archive.next() {
        Ok(Some(first)) => first,
        Ok(None) => return Err(refused(EMPTY)),
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => {
            return Err(unreadable(DAMAGED, &error));
        }
        Err(_) => return Err(refused(FOREIGN)),
    };
    loop {
        let name = member.name.clone();
        let added = importer.add(member, &mut archive);
        added.map_err(|error| about(&name, &blame(error)))?;
        match archive
            .next()
            .map_err(|error| unreadable(DAMAGED, &error))?
        {
            Some(next) => member = next,
            None if name == CHECKSUM => {
                let why = "`tepui volumes save` wrote this file: use `tepui volumes restore`";
                return Err(refused(why));
            }
            None => break,
        }
    }
    if !archive.has_end_mark {
        return Err(refused(format!("{DAMAGED}: its end mark is missing")));
    }
    // Reading to the end also verifies the checksum of a gzip file.
    let mut rest = Vec::new();
    let mut source = archive.into_source().take(PADDING_BYTES_MAX + 1);
    let read = source.read_to_end(&mut rest);
    read.map_err(|error| unreadable(DAMAGED, &error))?;
    if source.limit() == 0 || rest.iter().any(|byte| *byte != 0) {
        return Err(refused(format!("{DAMAGED}: data follows its end mark")));
    }
    if importer.unpacker.open.is_empty() {
        return Err(refused(EMPTY));
    }
    importer.unpacker.close(0)
}

/// Attributes the errors of the file system that only an invalid member can cause to the archive.
fn blame(error: io::Error) -> io::Error {
    match Errno::from_io_error(&error) {
        Some(Errno::NOENT) => refused("it is a link to a file that is not in the archive"),
        Some(Errno::NOTDIR | Errno::LOOP | Errno::NAMETOOLONG | Errno::INVAL | Errno::PERM) => {
            refused(format!("it cannot be created: {error}"))
        }
        _ => error,
    }
}

struct Importer<'a> {
    unpacker: Unpacker<'a>,
    /// The name of the volume's directory, with which the unpacker expects all names to start.
    root: &'a [u8],
}

impl Importer<'_> {
    fn add(&mut self, mut member: Member, content: &mut dyn Read) -> io::Result<()> {
        let has_slash = member.name.ends_with(b"/");
        member.name = self.in_volume(&member.name);
        match member.kind {
            kind if kind.as_byte() == LABEL => return Ok(()),
            // As in GNU tar, for programs that mark a directory only in this way.
            EntryType::Regular if has_slash => member.kind = EntryType::Directory,
            EntryType::Link => member.link = self.in_volume(&member.link),
            EntryType::Continuous => member.kind = EntryType::Regular,
            EntryType::GNUSparse => {
                let why = "it is a sparse file in GNU's old format: pack it with tar --format=pax";
                return Err(refused(why));
            }
            _ => {}
        }
        let name = member.name.clone();
        let path = parts(&name)?;
        let depth = path.len() - 1;
        if depth == 0 && !member.kind.is_dir() {
            return Err(refused("it has no name"));
        }
        let open = self.unpacker.open.iter().zip(&path);
        let shared = open.take_while(|((_, described), part)| last_part(described) == **part);
        // The volume's own directory stays open until the end.
        let kept = shared.count().min(depth.max(1));
        self.unpacker.close(kept)?;
        let directories = if member.kind.is_dir() {
            path.len()
        } else {
            depth
        };
        for length in kept + 1..=directories {
            self.enter(&path[..length], &member)?;
        }
        if member.kind.is_dir() {
            self.unpacker.open[depth].1 = member;
            return Ok(());
        }
        let parent = &self.unpacker.open[depth - 1].0;
        match examine(parent, path[depth])? {
            None => {}
            // tar writes such a link for a file that it was given twice.
            Some(_) if member.kind.is_hard_link() && member.link == member.name => return Ok(()),
            Some(found) if is_directory(&found) => {
                return Err(refused("a directory in the archive has the same name"));
            }
            // As in tar, a later member replaces an earlier one.
            Some(_) => unlinkat(parent, path[depth], AtFlags::empty())?,
        }
        self.unpacker.add(member, content)
    }

    /// Puts a name below the volume's directory, without its empty and `.` components.
    fn in_volume(&self, name: &[u8]) -> Vec<u8> {
        let mut path = vec![self.root];
        let given = name.split(|byte| *byte == b'/');
        path.extend(given.filter(|part| !matches!(*part, b"" | b".")));
        path.join(&b'/')
    }

    /// Opens the directory `path`, whose parent is the last open one. A missing directory is
    /// created with the owner of `member`.
    fn enter(&mut self, path: &[&[u8]], member: &Member) -> io::Result<()> {
        let mut described = Member {
            name: path.join(&b'/'),
            link: Vec::new(),
            kind: EntryType::Directory,
            mode: 0o755,
            user: member.user,
            group: member.group,
            modified: member.modified,
            attributes: Vec::new(),
            sparse: None,
        };
        let name = path[path.len() - 1];
        let Some((parent, _)) = self.unpacker.open.last() else {
            return self.unpacker.add(described, &mut io::empty());
        };
        let Some(found) = examine(parent, name)? else {
            return self.unpacker.add(described, &mut io::empty());
        };
        if !is_directory(&found) {
            return Err(refused(
                "its path has a link or a file in place of a directory",
            ));
        }
        // The directory was finished earlier, and gets the same properties again afterwards.
        described.mode = found.st_mode & 0o7777;
        described.user = found.st_uid.into();
        described.group = found.st_gid.into();
        described.modified = found.st_mtime;
        chmodat(parent, name, Mode::RWXU, AtFlags::empty())?;
        let directory = open_directory(parent, name)?;
        self.unpacker.open.push((directory, described));
        Ok(())
    }
}

fn last_part(member: &Member) -> &[u8] {
    let mut all = member.name.rsplit(|byte| *byte == b'/');
    all.next().unwrap_or_default()
}

fn examine(parent: &std::fs::File, name: &[u8]) -> io::Result<Option<Stat>> {
    match statat(parent, name, AtFlags::SYMLINK_NOFOLLOW) {
        Err(Errno::NOENT) => Ok(None),
        found => Ok(Some(found?)),
    }
}

fn is_directory(found: &Stat) -> bool {
    FileType::from_raw_mode(found.st_mode) == FileType::Directory
}
