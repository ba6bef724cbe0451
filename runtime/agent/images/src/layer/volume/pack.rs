//! Packs the contents of volumes into an archive.

use super::super::refused;
use super::{BLOCK, DEPTH_MAX, Hashing, about, is_copied, trailer};
use crate::digest::Hasher;
use rustix::fs::{
    Dir, Mode, OFlags, ResolveFlags, SeekFrom, fgetxattr, flistxattr, openat2, readlinkat, seek,
};
use rustix::io::Errno;
use std::collections::BTreeMap;
use std::fs::{File, Metadata};
use std::io::{self, Read, Write};
use std::os::fd::AsRawFd;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::PathBuf;
use tar::{EntryType, Header};

/// The memory limit for the names of hard-linked files, in bytes.
const LINKS_BYTES_MAX: usize = 64 << 20;

/// The maximum number of data regions of a sparse file. Holes beyond that are written as zeros. The
/// unpacker accepts twice as many regions.
const PARTS_MAX: usize = 1 << 18;

/// Linux' limit for the value of an extended attribute, and for the list of their names.
const ATTRIBUTE_BYTES_MAX: usize = 64 << 10;

/// The size limit for all extended attributes of one file together. The unpacker accepts twice as
/// much.
const ATTRIBUTES_BYTES_MAX: usize = 512 << 10;

/// The limits of a plain tar header: the length of its name field, and the largest user or group id
/// that every tar reader accepts in it.
const NAME_BYTES: usize = 100;
const ID_MAX: u32 = 0o777_7777;

/// Writes an archive of `volumes`, each given as its name in the archive and its directory. A
/// directory that does not exist is archived as an empty one. Sockets and devices are left out.
///
/// # Errors
/// If a file cannot be read, something is mounted in a volume, or `sink` fails.
pub fn pack(volumes: &[(String, PathBuf)], sink: impl Write) -> io::Result<()> {
    pack_copies(volumes, &BTreeMap::new(), sink)
}

/// As [`pack`], where some directories are copies that a backup's command has made. `originals` has
/// the volume's own directory for the name of each such copy.
///
/// The command may have run as root, unlike the program. So the copy gets the owner and the mode of
/// the original, and that owner also gets the files of the command's user.
///
/// # Errors
/// As [`pack`].
pub fn pack_copies(
    volumes: &[(String, PathBuf)],
    originals: &BTreeMap<String, PathBuf>,
    sink: impl Write,
) -> io::Result<()> {
    let hasher = Hasher::new();
    let mut packer = Packer {
        out: Hashing { sink, hasher },
        name: Vec::new(),
        links: BTreeMap::new(),
        links_bytes: 0,
        original: None,
        buffer: vec![0; 2 * ATTRIBUTE_BYTES_MAX],
    };
    for (name, directory) in volumes {
        packer.original = match originals.get(name) {
            Some(original) => Some(Original {
                found: original.metadata()?,
                copied_by: directory.metadata()?.uid(),
                name: format!("{name}/").into_bytes(),
            }),
            None => None,
        };
        // A volume's directory is created only when its first task starts. Archive an unused volume
        // as an empty directory.
        if !directory.try_exists()? {
            packer.name = format!("{name}/").into_bytes();
            let around = directory
                .ancestors()
                .find_map(|one| one.metadata().ok())
                .ok_or(io::ErrorKind::NotFound)?;
            packer.describe(EntryType::Directory, 0, b"", &around, Records::default())?;
            continue;
        }
        packer.name = name.clone().into_bytes();
        // Never hard-link files across volumes: the volumes may be on different disks when they are
        // restored.
        packer.links.clear();
        packer.links_bytes = 0;
        let written = File::open(directory).and_then(|directory| packer.add(&directory, 0));
        written.map_err(|error| about(&packer.name, &error))?;
    }
    let Hashing { mut sink, hasher } = packer.out;
    sink.write_all(&trailer(hasher))?;
    sink.flush()
}

/// Builds a header, without its checksum. A name that does not fit must also be written to an
/// extended header.
pub(super) fn header(name: &[u8], kind: EntryType, size: u64) -> Header {
    let mut header = Header::new_ustar();
    let name = &name[..name.len().min(NAME_BYTES)];
    header.as_old_mut().name[..name.len()].copy_from_slice(name);
    header.set_entry_type(kind);
    header.set_size(size);
    header.set_mode(0o644);
    header.set_uid(0);
    header.set_gid(0);
    header.set_mtime(0);
    header
}

/// The encoded `KEY=VALUE` records of a tar extended (PAX) header.
#[derive(Default)]
struct Records(Vec<u8>);

impl Records {
    fn add(&mut self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) {
        let rest = [b" ", key.as_ref(), b"=", value.as_ref(), b"\n"].concat();
        // A record starts with its own length, which includes the digits of that length.
        let digits = |length: usize| length.to_string().len();
        let length = rest.len() + digits(rest.len() + digits(rest.len()));
        self.0.extend(length.to_string().bytes().chain(rest));
    }
}

/// The volume's directory, while a copy of it is packed.
struct Original {
    found: Metadata,
    /// The user who has created the copy.
    copied_by: u32,
    /// The directory's name in the archive.
    name: Vec<u8>,
}

struct Packer<W> {
    original: Option<Original>,
    out: Hashing<W>,
    /// The name of the current file in the archive.
    name: Vec<u8>,
    /// The first archived name of each file with several hard links, by device and inode.
    links: BTreeMap<(u64, u64), Vec<u8>>,
    links_bytes: usize,
    buffer: Vec<u8>,
}

impl<W: Write> Packer<W> {
    /// Adds a file to the archive. `place` may be opened with `O_PATH` only, because opening a pipe
    /// or device for reading has side effects.
    fn add(&mut self, place: &File, depth: usize) -> io::Result<()> {
        let found = place.metadata()?;
        let kind = found.file_type();
        let open = || File::open(format!("/proc/self/fd/{}", place.as_raw_fd()));
        if kind.is_dir() {
            return self.directory(&open()?, &found, depth);
        }
        if !kind.is_file() && !kind.is_symlink() && !kind.is_fifo() {
            return Ok(());
        }
        let (kind, link) = match self.first_name(&found)? {
            Some(first) => (EntryType::Link, first),
            None if kind.is_file() => return self.file(&open()?, &found),
            None if kind.is_fifo() => (EntryType::Fifo, Vec::new()),
            None => {
                let target = readlinkat(place, "", Vec::new())?;
                (EntryType::Symlink, target.into_bytes())
            }
        };
        self.describe(kind, 0, &link, &found, Records::default())
    }

    fn directory(&mut self, directory: &File, found: &Metadata, depth: usize) -> io::Result<()> {
        if depth >= DEPTH_MAX {
            return Err(refused("it is nested in too many directories"));
        }
        self.name.push(b'/');
        let records = self.attributes(directory)?;
        self.describe(EntryType::Directory, 0, b"", found, records)?;
        let length = self.name.len();
        for entry in Dir::read_from(directory)? {
            let entry = entry?;
            let name = entry.file_name();
            if [c".", c".."].contains(&name) {
                continue;
            }
            self.name.truncate(length);
            self.name.extend_from_slice(name.to_bytes());
            let flags = OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC;
            match openat2(directory, name, flags, Mode::empty(), ResolveFlags::NO_XDEV) {
                // A running task has deleted the file since the directory was listed.
                Err(Errno::NOENT) => {}
                Err(Errno::XDEV) => return Err(refused("something is mounted there")),
                place => self.add(&File::from(place?), depth + 1)?,
            }
        }
        Ok(())
    }

    /// If another hard link to this file is already in the archive, returns that link's name.
    fn first_name(&mut self, found: &Metadata) -> io::Result<Option<Vec<u8>>> {
        let key = (found.dev(), found.ino());
        if found.nlink() < 2 {
            return Ok(None);
        }
        if let Some(first) = self.links.get(&key) {
            return Ok(Some(first.clone()));
        }
        self.links_bytes += self.name.len() + size_of::<((u64, u64), Vec<u8>)>();
        if self.links_bytes > LINKS_BYTES_MAX {
            return Err(refused("the volume has too many hard links"));
        }
        self.links.insert(key, self.name.clone());
        Ok(None)
    }

    fn file(&mut self, file: &File, found: &Metadata) -> io::Result<()> {
        let mut records = self.attributes(file)?;
        let mut map = Vec::new();
        let mut parts = vec![(0, found.len())];
        if found.blocks() * 512 < found.len() {
            // Use GNU tar's sparse format 1.0, in which a map of the data regions precedes their
            // contents.
            parts = parts_of(file, found.len())?;
            records.add("GNU.sparse.major", "1");
            records.add("GNU.sparse.minor", "0");
            records.add("GNU.sparse.name", &self.name);
            records.add("GNU.sparse.realsize", found.len().to_string());
            writeln!(map, "{}", parts.len())?;
            for (offset, length) in &parts {
                writeln!(map, "{offset}\n{length}")?;
            }
            map.resize(map.len().next_multiple_of(BLOCK), 0);
        }
        let size = map.len() as u64 + parts.iter().map(|(_, length)| length).sum::<u64>();
        self.describe(EntryType::Regular, size, b"", found, records)?;
        self.out.write_all(&map)?;
        for (offset, length) in parts {
            seek(file, SeekFrom::Start(offset))?;
            // Pad with zeros: a running task may truncate the file after its size was written to
            // the header.
            let mut part = file.chain(io::repeat(0)).take(length);
            while let count @ 1.. = part.read(&mut self.buffer)? {
                self.out.write_all(&self.buffer[..count])?;
            }
        }
        self.pad(size)
    }

    fn attributes(&mut self, file: &File) -> io::Result<Records> {
        let (names, value) = self.buffer.split_at_mut(ATTRIBUTE_BYTES_MAX);
        let length = match flistxattr(file, &mut *names) {
            Err(Errno::OPNOTSUPP) => 0,
            length => length?,
        };
        let mut records = Records::default();
        let names = names[..length].split(|byte| *byte == 0);
        for name in names.filter(|name| is_copied(name)) {
            let length = match fgetxattr(file, name, &mut *value) {
                // A running task has removed the attribute since the names were listed.
                Err(Errno::NODATA) => continue,
                length => length?,
            };
            records.add([b"SCHILY.xattr.", name].concat(), &value[..length]);
            if name.contains(&b'=') || records.0.len() > ATTRIBUTES_BYTES_MAX {
                return Err(refused("tar cannot store its extended attributes"));
            }
        }
        Ok(records)
    }

    /// Writes the header of the current file. Values that do not fit in it go into an extended
    /// header before it.
    fn describe(
        &mut self,
        kind: EntryType,
        size: u64,
        link: &[u8],
        found: &Metadata,
        mut records: Records,
    ) -> io::Result<()> {
        let mut own = header(&self.name, kind, size);
        let short = &link[..link.len().min(NAME_BYTES)];
        own.as_old_mut().linkname[..short.len()].copy_from_slice(short);
        let (mode, uid, gid) = match &self.original {
            Some(original) if original.name == self.name => {
                let top = &original.found;
                (top.mode(), top.uid(), top.gid())
            }
            Some(original) if original.copied_by == found.uid() => {
                (found.mode(), original.found.uid(), original.found.gid())
            }
            _ => (found.mode(), found.uid(), found.gid()),
        };
        own.set_mode(mode & 0o7777);
        own.set_uid(uid.into());
        own.set_gid(gid.into());
        own.set_mtime(found.mtime().try_into().unwrap_or(0));
        own.set_cksum();
        for (key, text) in [("path", &self.name[..]), ("linkpath", link)] {
            if text.len() > NAME_BYTES {
                records.add(key, text);
            }
        }
        for (key, id) in [("uid", uid), ("gid", gid)] {
            if id > ID_MAX {
                records.add(key, id.to_string());
            }
        }
        if size > u64::from(u32::MAX) {
            records.add("size", size.to_string());
        }
        if u32::try_from(found.mtime()).is_err() {
            records.add("mtime", found.mtime().to_string());
        }
        if !records.0.is_empty() {
            let length = records.0.len() as u64;
            let mut extended = header(b"PaxHeader", EntryType::XHeader, length);
            extended.set_cksum();
            self.out.write_all(extended.as_bytes())?;
            self.out.write_all(&records.0)?;
            self.pad(length)?;
        }
        self.out.write_all(own.as_bytes())
    }

    fn pad(&mut self, size: u64) -> io::Result<()> {
        let missing = size.wrapping_neg() % BLOCK as u64;
        self.out.write_all(&[0; BLOCK][..missing as usize])
    }
}

/// The offset and length of each data region of a sparse file.
fn parts_of(file: &File, size: u64) -> io::Result<Vec<(u64, u64)>> {
    // Seeking for data fails with `ENXIO` if the rest of the file is a hole.
    let find = |wanted| match seek(file, wanted) {
        Err(Errno::NXIO) => Ok(size),
        found => found.map(|offset| offset.min(size)),
    };
    let mut parts = Vec::new();
    let mut end = 0;
    loop {
        let start = find(SeekFrom::Data(end))?;
        end = match parts.len() < PARTS_MAX {
            true => find(SeekFrom::Hole(start))?.max(start),
            false => size,
        };
        // Add the region even if it is empty, which happens when the file ends with a hole. GNU tar
        // requires that final empty region.
        parts.push((start, end - start));
        if end == size {
            return Ok(parts);
        }
    }
}
