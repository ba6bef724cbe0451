//! Reads the records of a journal, and determines what follows the last valid one.

use super::{
    ALIGN_BYTES, END_MARK, HEADER_BYTES, MAGIC, SECTOR_BYTES, body_bytes, checksum, long, mask,
    word,
};
use alloc::vec::Vec;

/// One valid record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// The offset of the record's header.
    pub at: usize,
    /// The payload, as it was appended.
    pub payload: Vec<u8>,
}

/// How a journal ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tail {
    /// The journal is intact: only zeros follow its last record.
    Clean,
    /// The bytes after the last record are from a write that never completed, so it is safe to
    /// truncate them.
    Torn,
    /// The bytes after the last record were complete once, and are damaged. They must never be cut
    /// off.
    Corrupt {
        /// The offset of the damaged record.
        at: usize,
        /// What is wrong with the record.
        why: &'static str,
    },
}

/// The contents of a journal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Scan {
    /// The valid records in order, from number 1 up to the first invalid one.
    pub records: Vec<Record>,
    /// The offset for the next record.
    pub end: usize,
    /// The offset just after the last byte that is not zero; at least `end`.
    pub used: usize,
    /// How the journal ends.
    pub tail: Tail,
    /// The records that can still be read after a corrupt record.
    pub behind: Behind,
}

/// The valid records that were found in the journal after its first corrupt record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Behind {
    /// Sequences of valid records. Each sequence follows a damaged region.
    pub runs: Vec<Vec<Record>>,
    /// The offset in the journal file just after the last valid record.
    pub end: usize,
    /// The number of the last valid record.
    pub number: u64,
    /// How the journal ends after the last valid record.
    pub tail: Tail,
}

/// Most of a journal file can be preallocated zeros, so they are skipped in blocks.
fn without_trailing_zeros(mut bytes: &[u8]) -> &[u8] {
    while let Some(rest) = bytes.strip_suffix(&[0; 4096]) {
        bytes = rest;
    }
    while let [rest @ .., 0] = bytes {
        bytes = rest;
    }
    bytes
}

/// Reads the records of a journal file from `bytes`. `file` must be the same file number that was
/// used when the records were appended.
#[must_use]
pub fn scan(bytes: &[u8], file: u64) -> Scan {
    let used = without_trailing_zeros(bytes).len();
    let (records, end) = run(bytes, 0, file, 1);
    let number = records.len() as u64;
    let tail = judge(bytes, end, used, file, number + 1);
    let mut behind = Behind {
        runs: Vec::new(),
        end,
        number,
        tail,
    };
    while let Tail::Corrupt { .. } = behind.tail {
        let Some((at, next)) = resume(bytes, behind.end, used, file, behind.number) else {
            break;
        };
        let (records, end) = run(bytes, at, file, next);
        behind.number = next + records.len() as u64 - 1;
        behind.end = end;
        behind.runs.push(records);
        behind.tail = judge(bytes, end, used, file, behind.number + 1);
    }
    Scan {
        records,
        end,
        used: used.max(end),
        tail,
        behind,
    }
}

/// The valid records from offset `end` on, and where they end. The first of them must have this
/// `number`.
fn run(bytes: &[u8], mut end: usize, file: u64, mut number: u64) -> (Vec<Record>, usize) {
    let mut records = Vec::new();
    while let Some(header) = valid_header(bytes, end, file).filter(|h| h.number == number) {
        let Some(body) = valid_body(bytes, end, file, &header) else {
            break;
        };
        let mut payload = body[..header.length as usize].to_vec();
        mask(&mut payload, number);
        records.push(Record { at: end, payload });
        end += HEADER_BYTES + body.len();
        number += 1;
    }
    (records, end)
}

/// The offset and number of the first valid record after `end` whose number is above `number`.
fn resume(bytes: &[u8], end: usize, used: usize, file: u64, number: u64) -> Option<(usize, u64)> {
    let mut at = end + ALIGN_BYTES;
    while at < used {
        if let Some(header) = valid_header(bytes, at, file)
            && header.number > number
            && valid_body(bytes, at, file, &header).is_some()
        {
            return Some((at, header.number));
        }
        at += ALIGN_BYTES;
    }
    None
}

struct Header {
    length: u32,
    number: u64,
    durable: u64,
    body: u32,
}

fn valid_header(bytes: &[u8], at: usize, file: u64) -> Option<Header> {
    let header = bytes.get(at..at.checked_add(HEADER_BYTES)?)?;
    if word(header, 4) != MAGIC {
        return None;
    }
    let number = long(header, 8);
    if checksum(file, number, &header[..28]) != word(header, 28) {
        return None;
    }
    Some(Header {
        length: word(header, 0),
        number,
        durable: long(header, 16).checked_sub(1)?,
        body: word(header, 24),
    })
}

fn valid_body<'a>(bytes: &'a [u8], at: usize, file: u64, header: &Header) -> Option<&'a [u8]> {
    let start = at + HEADER_BYTES;
    let body = bytes.get(start..start.checked_add(body_bytes(header.length))?)?;
    let valid = checksum(file, header.number, body) == header.body;
    valid.then_some(body)
}

/// Classifies the tail of the journal: determines why no valid record with sequence number `number`
/// starts at offset `end`.
fn judge(bytes: &[u8], end: usize, used: usize, file: u64, number: u64) -> Tail {
    if used <= end {
        return Tail::Clean;
    }
    if is_vouched_for(bytes, end, used, file, number) {
        let why = "a later record shows that it was durable";
        return Tail::Corrupt { at: end, why };
    }
    let Some(header) = valid_header(bytes, end, file) else {
        let stop = (end + HEADER_BYTES).min(bytes.len());
        // A complete record ends with a mark after its header, so a record without bytes after its
        // header is torn.
        let alone = used <= end + HEADER_BYTES;
        if alone || stop < end + HEADER_BYTES || has_unwritten_sector(bytes, end, stop) {
            return Tail::Torn;
        }
        let why = "its header is not what was written";
        return Tail::Corrupt { at: end, why };
    };
    if header.number != number {
        let why = "it is out of order";
        return Tail::Corrupt { at: end, why };
    }
    let stop = end + HEADER_BYTES + body_bytes(header.length);
    let whole = bytes
        .get(end..stop)
        .is_some_and(|all| all.last() != Some(&0));
    if !whole || has_unwritten_sector(bytes, end, stop) {
        return Tail::Torn;
    }
    let why = "its checksum does not match, although it was written completely";
    Tail::Corrupt { at: end, why }
}

/// Whether a later valid record states that record `number` was on disk.
fn is_vouched_for(bytes: &[u8], end: usize, used: usize, file: u64, number: u64) -> bool {
    let mut at = end;
    while at < used {
        if let Some(header) = valid_header(bytes, at, file)
            && header.durable >= number
            && valid_body(bytes, at, file, &header).is_some()
        {
            return true;
        }
        at += ALIGN_BYTES;
    }
    false
}

/// Whether the part of some sector that lies in `start..stop` is all zeros.
fn has_unwritten_sector(bytes: &[u8], start: usize, stop: usize) -> bool {
    let mut at = start;
    while at < stop {
        let next = (at + 1).next_multiple_of(SECTOR_BYTES).min(stop);
        if bytes[at..next].iter().all(|byte| *byte == 0) {
            return true;
        }
        at = next;
    }
    false
}

const _: () = assert!(END_MARK != 0);
