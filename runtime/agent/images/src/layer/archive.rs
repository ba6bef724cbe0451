//! Reads tar archives.
//!
//! The `tar` crate is used only to decode individual headers. Its archive reader is not used,
//! because it does not limit the length of names, and rejects attributes that contain line breaks.

use super::refused;
use super::sparse::Sparse;
use std::io::{self, ErrorKind, Read};
use tar::{EntryType, Header};

const BLOCK: u64 = 512;
/// The size limit for an extended header, which contains long names and attributes.
const EXTENSION_MAX: u64 = 1 << 20;
/// The maximum number of extended headers before one member.
const EXTENSIONS_MAX: usize = 64;
const ATTRIBUTE_PREFIX: &[u8] = b"SCHILY.xattr.";

/// A file, directory or link in an archive.
#[derive(Debug)]
pub(super) struct Member {
    pub(super) name: Vec<u8>,
    /// The path that this member points to, if it is a link.
    pub(super) link: Vec<u8>,
    pub(super) kind: EntryType,
    pub(super) mode: u32,
    pub(super) user: u64,
    pub(super) group: u64,
    /// The member's modification time, in seconds since 1970.
    pub(super) modified: i64,
    pub(super) attributes: Vec<(Vec<u8>, Vec<u8>)>,
    pub(super) sparse: Option<Sparse>,
}

/// The contents of extended headers, which replace values in the next member's header.
#[derive(Default)]
struct Extension {
    name: Option<Vec<u8>>,
    link: Option<Vec<u8>>,
    size: Option<u64>,
    user: Option<u64>,
    group: Option<u64>,
    modified: Option<i64>,
    sparse: Option<Sparse>,
    attributes: Vec<(Vec<u8>, Vec<u8>)>,
}

/// A tar reader. Its `Read` implementation returns the contents of the current member.
pub(super) struct Archive<R> {
    source: R,
    /// Bytes of the current member that were not read yet.
    left: u64,
    /// The number of padding bytes between the end of the current tar member and the start of the
    /// next block.
    padding: u64,
    /// Whether the block of zeros after the last member has been read.
    pub(super) has_end_mark: bool,
}

impl<R: Read> Archive<R> {
    pub(super) fn new(source: R) -> Archive<R> {
        Archive {
            source,
            left: 0,
            padding: 0,
            has_end_mark: false,
        }
    }

    /// The next member, `None` after the last.
    pub(super) fn next(&mut self) -> io::Result<Option<Member>> {
        let mut extension = Extension::default();
        for _ in 0..EXTENSIONS_MAX {
            self.skip()?;
            let Some(header) = self.header()? else {
                return Ok(None);
            };
            match header.entry_type() {
                // Global headers contain nothing that is used here.
                EntryType::XGlobalHeader => self.set_size(header.entry_size()?)?,
                EntryType::XHeader => {
                    let records = self.extension(&header)?;
                    read_records(&records, &mut extension)?;
                }
                EntryType::GNULongName => extension.name = Some(self.text(&header)?),
                EntryType::GNULongLink => extension.link = Some(self.text(&header)?),
                _ => {
                    let own_size = || field(&header.as_old().size, header.entry_size());
                    let size = extension.size.map_or_else(own_size, Ok)?;
                    let member = member(&header, extension)?;
                    // Like Docker, ignore the size of links and directories. Otherwise the same
                    // archive could unpack to different files here and in Docker.
                    let has_content = member.kind.is_file() || member.kind.is_contiguous();
                    self.set_size(if has_content { size } else { 0 })?;
                    return Ok(Some(member));
                }
            }
        }
        Err(refused("it has too many extended headers in a row"))
    }

    /// Reads the bytes after the last member, which are part of the layer's digest.
    pub(super) fn finish(mut self) -> io::Result<R> {
        io::copy(&mut self.source, &mut io::sink())?;
        Ok(self.source)
    }

    /// The bytes that have not been read yet.
    pub(super) fn into_source(self) -> R {
        self.source
    }

    /// The next header. `None` at the end mark or, because some tools write none, at the end of the
    /// file.
    fn header(&mut self) -> io::Result<Option<Header>> {
        let mut header = Header::new_old();
        let block = header.as_mut_bytes();
        let mut length = 0;
        while length < block.len() {
            match self.source.read(&mut block[length..]) {
                Ok(0) if length == 0 => return Ok(None),
                Ok(0) => return Err(refused("it ends within a header")),
                Ok(count) => length += count,
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        if block.iter().all(|byte| *byte == 0) {
            self.has_end_mark = true;
            return Ok(None);
        }
        // The checksum is computed as if the header's checksum field were filled with spaces.
        let before = &block[..148];
        let after = &block[156..];
        let sum: u32 = before
            .iter()
            .chain(after)
            .map(|byte| u32::from(*byte))
            .sum();
        if header.cksum()? != sum + 8 * u32::from(b' ') {
            return Err(refused("a header has a wrong checksum"));
        }
        Ok(Some(header))
    }

    fn set_size(&mut self, size: u64) -> io::Result<()> {
        self.left = size;
        self.padding = size.wrapping_neg() % BLOCK;
        // Limit the size, so that later sums cannot overflow.
        match size {
            0..=0x7fff_ffff_ffff_ffff => Ok(()),
            _ => Err(refused("a member has an impossible size")),
        }
    }

    fn skip(&mut self) -> io::Result<()> {
        let left = self.left;
        let rest = self.left + self.padding;
        let skipped = io::copy(&mut (&mut self.source).take(rest), &mut io::sink())?;
        (self.left, self.padding) = (0, 0);
        // Accept missing padding, because the image tool umoci writes none after the last member.
        match skipped >= left {
            true => Ok(()),
            false => Err(refused("it ends within a member")),
        }
    }

    fn extension(&mut self, header: &Header) -> io::Result<Vec<u8>> {
        let size = header.entry_size()?;
        if size > EXTENSION_MAX {
            return Err(refused("a member has too long names or attributes"));
        }
        self.set_size(size)?;
        let mut bytes = Vec::new();
        self.read_to_end(&mut bytes)?;
        Ok(bytes)
    }

    fn text(&mut self, header: &Header) -> io::Result<Vec<u8>> {
        let mut text = self.extension(header)?;
        text.truncate(
            text.iter()
                .position(|byte| *byte == 0)
                .unwrap_or(text.len()),
        );
        Ok(text)
    }
}

impl<R: Read> Read for Archive<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let wanted = buffer
            .len()
            .min(usize::try_from(self.left).unwrap_or(usize::MAX));
        if wanted == 0 {
            return Ok(0);
        }
        let count = self.source.read(&mut buffer[..wanted])?;
        self.left -= count as u64;
        match count {
            0 => Err(refused("it ends within a member")),
            _ => Ok(count),
        }
    }
}

fn member(header: &Header, extension: Extension) -> io::Result<Member> {
    // A sparse file's real name is in its sparse records. The names in its other headers are
    // placeholders for programs that cannot restore sparse files.
    let real_name = extension
        .sparse
        .as_ref()
        .and_then(|sparse| sparse.name.clone());
    let name = real_name
        .or(extension.name)
        .unwrap_or_else(|| header.path_bytes().into_owned());
    let link = extension
        .link
        .or_else(|| Some(header.link_name_bytes()?.into_owned()));
    let old = header.as_old();
    let modified = || i64::try_from(header.mtime().ok()?).ok();
    let kind = match old.linkflag {
        // The oldest tar format has no type for directories, and marks them with a trailing slash.
        [0] if name.ends_with(b"/") => EntryType::Directory,
        _ => header.entry_type(),
    };
    Ok(Member {
        name,
        link: link.unwrap_or_default(),
        kind,
        mode: field(&old.mode, header.mode())?,
        user: extension
            .user
            .map_or_else(|| field(&old.uid, header.uid()), Ok)?,
        group: extension
            .group
            .map_or_else(|| field(&old.gid, header.gid()), Ok)?,
        modified: extension.modified.or_else(modified).unwrap_or_default(),
        attributes: extension.attributes,
        sparse: extension.sparse,
    })
}

/// Returns the parsed `value` of a header field, or the default (zero) if the field's `text`
/// contains only NUL bytes and spaces.
fn field<T: Default>(text: &[u8], value: io::Result<T>) -> io::Result<T> {
    match text.iter().all(|byte| matches!(byte, 0 | b' ')) {
        true => Ok(T::default()),
        false => value,
    }
}

/// Reads records of the form `LENGTH KEY=VALUE\n`. The value may contain any byte.
fn read_records(mut records: &[u8], extension: &mut Extension) -> io::Result<()> {
    let invalid = || refused("a member has an invalid extended header");
    while !records.is_empty() {
        let space = records
            .iter()
            .position(|byte| *byte == b' ')
            .ok_or_else(invalid)?;
        let length: Option<usize> = number(&records[..space]);
        let length = length.ok_or_else(invalid)?;
        let record = records.get(space + 1..length).ok_or_else(invalid)?;
        let record = record.strip_suffix(b"\n").ok_or_else(invalid)?;
        let equals = record
            .iter()
            .position(|byte| *byte == b'=')
            .ok_or_else(invalid)?;
        let key = &record[..equals];
        let value = &record[equals + 1..];
        records = &records[length..];
        match key {
            // An empty value cancels the override, so that the name in the member's own header
            // applies.
            b"path" => extension.name = (!value.is_empty()).then(|| value.to_vec()),
            b"linkpath" => extension.link = (!value.is_empty()).then(|| value.to_vec()),
            b"size" => extension.size = Some(number(value).ok_or_else(invalid)?),
            b"uid" => extension.user = Some(number(value).ok_or_else(invalid)?),
            b"gid" => extension.group = Some(number(value).ok_or_else(invalid)?),
            b"mtime" => {
                let seconds = value.split(|byte| *byte == b'.').next().unwrap_or_default();
                extension.modified = number(seconds);
            }
            _ => {
                if let Some(name) = key.strip_prefix(ATTRIBUTE_PREFIX) {
                    extension.attributes.push((name.to_vec(), value.to_vec()));
                } else if let Some(key) = key.strip_prefix(b"GNU.sparse.") {
                    extension.sparse.get_or_insert_default().set(key, value)?;
                }
            }
        }
    }
    Ok(())
}

pub(super) fn number<T: std::str::FromStr>(text: &[u8]) -> Option<T> {
    std::str::from_utf8(text).ok()?.parse().ok()
}
