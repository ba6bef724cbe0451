//! The bytes of a journal: records one after another in a file of zeros.
//!
//! After a crash a journal's last records may be *torn*: some of their sectors never reached the
//! disk. They were never reported as durable, so they are cut off. A record may also be *corrupt*:
//! it was complete on disk, and was damaged later. It may contain a promise that others rely on, so
//! it must never be cut off like a torn one (Alagappan et al., "Protocol-Aware Recovery for
//! Consensus-Based Storage", FAST 2018, section 3.2). These rules distinguish the two:
//!
//! - Every sector of a written record contains bytes other than zero: no word of the header is
//!   zero, the payload is masked, and the last byte is a mark. So a sector of zeros, or a missing
//!   end mark, means torn.
//! - A record carries the number of the last one that was durable when it was written. If a record
//!   cannot be read although a later one calls it durable, it is corrupt.
//! - Otherwise, if all its sectors were written, it is corrupt.
//!
//! One case remains uncertain: if a whole sector of the last record turned to zeros, the record
//! looks torn. And if the end of a journal was cut off or zeroed, it looks as if it had never been
//! written. Only data outside of the journal can show that: see the masters' log.
//!
//! After a corrupt record, the next valid one is found by its header. So damage to one record loses
//! only that record.
//!
//! The driver has three duties. It fills a file with zeros before use. It appends records in the
//! order of their numbers. And before it appends after a torn tail, it sets the bytes from
//! [`Scan::end`] to [`Scan::used`] to zero and syncs them.

mod scan;

pub use scan::{Behind, Record, Scan, Tail, scan};

use crate::rng::SplitMix64;
use alloc::vec::Vec;

/// The size of the header before each payload.
pub const HEADER_BYTES: usize = 32;

/// Records start at multiples of this many bytes.
pub const ALIGN_BYTES: usize = 8;

/// The unit that a disk writes completely or not at all.
pub const SECTOR_BYTES: usize = 512;

/// Marks the header of every record.
const MAGIC: u32 = u32::from_le_bytes(*b"TPJ1");

/// The last byte of every record.
const END_MARK: u8 = 0x5a;

/// Fills the space between a payload and the end mark.
const FILL: u8 = 0xff;

/// Appends one record. `file` identifies the file, so that old records of another file on the same
/// disk blocks are never taken for its own. `number` counts from 1 in each file. `durable` is the
/// last number known to be on disk.
pub fn append(buffer: &mut Vec<u8>, file: u64, number: u64, durable: u64, payload: &[u8]) {
    let start = reserve(buffer, |out| out.extend_from_slice(payload));
    seal(buffer, start, file, number, durable);
}

/// Appends a record whose header is filled in later by [`seal`]. Returns where it starts.
pub fn reserve(buffer: &mut Vec<u8>, payload: impl FnOnce(&mut Vec<u8>)) -> usize {
    let start = buffer.len();
    assert_eq!(start % ALIGN_BYTES, 0, "records are aligned");
    buffer.resize(start + HEADER_BYTES, 0);
    payload(buffer);
    let length = buffer.len() - start - HEADER_BYTES;
    let length = u32::try_from(length).expect("a record is shorter than 4 GiB");
    buffer.resize(start + HEADER_BYTES + body_bytes(length) - 1, FILL);
    buffer.push(END_MARK);
    buffer[start..start + 4].copy_from_slice(&length.to_le_bytes());
    start
}

/// Fills in the header of the record at `start`, and masks its payload. Returns where the next
/// record starts.
pub fn seal(buffer: &mut [u8], start: usize, file: u64, number: u64, durable: u64) -> usize {
    assert!(number > 0, "records are numbered from 1");
    assert!(
        durable < number,
        "a record is not durable before it is written"
    );
    let length = word(buffer, start);
    let end = start + HEADER_BYTES + body_bytes(length);
    mask(
        &mut buffer[start + HEADER_BYTES..][..length as usize],
        number,
    );
    let body = checksum(file, number, &buffer[start + HEADER_BYTES..end]);
    let header = &mut buffer[start..start + HEADER_BYTES];
    header[4..8].copy_from_slice(&MAGIC.to_le_bytes());
    header[8..16].copy_from_slice(&number.to_le_bytes());
    // Add one, so that no word of a header is zero.
    header[16..24].copy_from_slice(&(durable + 1).to_le_bytes());
    header[24..28].copy_from_slice(&body.to_le_bytes());
    let own = checksum(file, number, &header[..28]);
    header[28..32].copy_from_slice(&own.to_le_bytes());
    end
}

/// The size of a record's body: a payload of `length` bytes, the padding for alignment, and the
/// one-byte end mark.
fn body_bytes(length: u32) -> usize {
    (length as usize + 1).next_multiple_of(ALIGN_BYTES)
}

/// The checksum of `bytes`. It includes `file` and `number`, so that a record is valid only in its
/// own place.
fn checksum(file: u64, number: u64, bytes: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&file.to_le_bytes());
    hasher.update(&number.to_le_bytes());
    hasher.update(bytes);
    hasher.finalize()
}

/// XORs the payload with a keystream seeded by the record's number. Applying it twice restores the
/// payload. So zeros in a payload look different from sectors that were never written.
fn mask(payload: &mut [u8], number: u64) {
    let mut keys = SplitMix64::new(number);
    for chunk in payload.chunks_mut(8) {
        let key = keys.draw().to_le_bytes();
        for (byte, key) in chunk.iter_mut().zip(key) {
            *byte ^= key;
        }
    }
}

fn word(bytes: &[u8], at: usize) -> u32 {
    let mut word = [0; 4];
    word.copy_from_slice(&bytes[at..at + 4]);
    u32::from_le_bytes(word)
}

fn long(bytes: &[u8], at: usize) -> u64 {
    let mut long = [0; 8];
    long.copy_from_slice(&bytes[at..at + 8]);
    u64::from_le_bytes(long)
}

#[cfg(test)]
mod tests;
