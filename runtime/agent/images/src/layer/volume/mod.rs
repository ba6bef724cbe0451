//! Packs and unpacks archives of persistent volumes, with the same tar reader as image layers.
//!
//! An archive is a POSIX tar with one directory for each volume. Every directory is immediately
//! followed by all of its contents. The last member is [`CHECKSUM`].
//!
//! A volume's contents are not trusted, and neither is an archive. Both packing and unpacking work
//! relative to open directories, resolve one path component at a time, and never follow symlinks.

mod import;
mod pack;
mod unpack;

pub use import::import;
pub use pack::{pack, pack_copies};
pub use unpack::{Alias, Limit, Target, unpack};

use crate::digest::Hasher;
use crate::error::excerpt;
use std::io::{self, Read, Write};

/// The name of the archive's last member, which contains the SHA-256 of all bytes before its
/// header.
const CHECKSUM: &[u8] = b"tepui.sha256";

/// Starts the message that a sender appends to an archive that it cannot complete.
pub const FAILURE_PREFIX: &str = "the archive is incomplete: ";

const BLOCK: usize = 512;

/// The size of an archive's trailer: the [`CHECKSUM`] member with its header, and the two empty
/// blocks that terminate the archive.
const TRAILER: usize = 4 * BLOCK;

/// The maximum directory depth. Each level holds file descriptors open.
const DEPTH_MAX: usize = 256;

/// Whether an extended attribute is included in the archive. The excluded ones are host-specific,
/// or grant privileges.
#[must_use]
pub fn is_copied(attribute: &[u8]) -> bool {
    attribute.starts_with(b"user.") || attribute.starts_with(b"system.posix_acl_")
}

/// Adds the name of the file that an error is about.
fn about(name: &[u8], error: &io::Error) -> io::Error {
    let name = excerpt(&String::from_utf8_lossy(name));
    io::Error::new(error.kind(), format!("{name}: {error}"))
}

/// A writer that computes the digest of all bytes that are written through it.
struct Hashing<W> {
    sink: W,
    hasher: Hasher,
}

impl<W: Write> Write for Hashing<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let count = self.sink.write(bytes)?;
        self.hasher.update(&bytes[..count]);
        Ok(count)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.sink.flush()
    }
}

/// Computes the digest of all that is read, except for the last [`TRAILER`] bytes.
struct Checking<R> {
    source: R,
    hasher: Hasher,
    tail: Vec<u8>,
}

impl<R: Read> Read for Checking<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.source.read(buffer)?;
        self.tail.extend_from_slice(&buffer[..count]);
        let before = self.tail.len().saturating_sub(TRAILER);
        self.hasher.update(&self.tail[..before]);
        self.tail.drain(..before);
        Ok(count)
    }
}

/// Builds the trailer of an archive. `hasher` has consumed all preceding bytes of the archive.
fn trailer(hasher: Hasher) -> Vec<u8> {
    let line = format!("{}\n", hasher.finish().hex());
    let mut header = pack::header(CHECKSUM, tar::EntryType::Regular, line.len() as u64);
    header.set_cksum();
    let mut bytes = [header.as_bytes(), line.as_bytes()].concat();
    bytes.resize(TRAILER, 0);
    bytes
}

/// Copies an archive without unpacking it, and returns its size if its checksum is right.
///
/// # Errors
/// `InvalidData` if the archive is truncated or damaged. If its sender has appended a zero byte,
/// [`FAILURE_PREFIX`] and a reason, that reason is the message.
pub fn copy_verified(source: impl Read, sink: &mut impl Write) -> io::Result<u64> {
    let mut checking = Checking {
        source,
        hasher: Hasher::new(),
        tail: Vec::new(),
    };
    let mut buffered = io::BufReader::with_capacity(256 << 10, &mut checking);
    let bytes = io::copy(&mut buffered, sink)?;
    if checking.tail == trailer(checking.hasher) {
        return Ok(bytes);
    }
    let last = checking.tail.rsplit(|byte| *byte == 0).next();
    let why = match last.map(str::from_utf8) {
        // A truncated archive may end with the contents of a file, which must not be shown.
        Some(Ok(reason)) => reason.strip_prefix(FAILURE_PREFIX),
        _ => None,
    };
    let why = why.unwrap_or("the archive is truncated or damaged");
    Err(io::Error::new(io::ErrorKind::InvalidData, why))
}

#[cfg(test)]
mod tests;
