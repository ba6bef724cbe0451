//! Checks faults that damage the bytes of a journal: encodes records in the core's own format,
//! damages the bytes, and reads the records back.

use super::Record;
use tepui_core::journal::{self, ALIGN_BYTES, SECTOR_BYTES, Tail};
use tepui_core::rng::Rng;
use tepui_core::wire;
use tepui_core_master::log::Damage;

/// The number of the journal file. The simulator uses only one file.
const FILE: u64 = 1;

/// What a restarted process reads from its journal.
#[derive(Debug)]
pub struct Read<W> {
    /// The readable records.
    pub writes: Vec<W>,
    /// The places where unreadable records are missing. Each entry is the index in `writes` of the
    /// first record after a gap.
    pub gaps: Vec<usize>,
    /// The damage at the end of the journal, if the last record is unreadable.
    pub damage: Option<Damage>,
}

/// Encodes `writes` as the bytes of a journal file, as if each record had been durable before the
/// next was written. Before each index in `gaps`, inserts invalid bytes that stand for an
/// unreadable record.
fn file_of<'a, W: Record + 'a>(writes: impl Iterator<Item = &'a W>, gaps: &[usize]) -> Vec<u8> {
    let mut bytes = Vec::new();
    let mut number = 0;
    for (index, write) in writes.enumerate() {
        number += 1;
        if gaps.contains(&index) {
            number += 1;
            bytes.extend_from_slice(&[0xff; ALIGN_BYTES]);
        }
        let start = journal::reserve(&mut bytes, |out| wire::encode_into(write, out));
        journal::seal(&mut bytes, start, FILE, number, number - 1);
    }
    bytes
}

fn read<W: Record>(bytes: &[u8]) -> Read<W> {
    // Append zeros, because real journal files are preallocated with zeros.
    let mut padded = bytes.to_vec();
    padded.resize((bytes.len() / SECTOR_BYTES + 2) * SECTOR_BYTES, 0);
    let scan = journal::scan(&padded, FILE);
    let mut writes = Vec::new();
    let mut gaps = Vec::new();
    for (index, run) in std::iter::once(&scan.records)
        .chain(&scan.behind.runs)
        .enumerate()
    {
        if index > 0 {
            gaps.push(writes.len());
        }
        let payloads = run.iter().map(|record| record.payload.as_slice());
        writes.extend(payloads.map(|payload| {
            wire::decode::<W>(payload).expect("a record with a valid checksum decodes")
        }));
    }
    let damage = match scan.behind.tail {
        Tail::Corrupt { why, .. } => Some(Damage {
            at_bytes: scan.behind.end as u64,
            why: why.to_string(),
        }),
        _ => None,
    };
    Read {
        writes,
        gaps,
        damage,
    }
}

/// Asserts that these records are unchanged after they were encoded as a journal and read back.
pub fn check_round_trip<W: Record>(writes: &[W], gaps: &[usize]) {
    let bytes = file_of(writes.iter(), gaps);
    let read = read::<W>(&bytes);
    assert_eq!(read.writes, writes, "a journal returns what was written");
    assert_eq!(read.gaps, gaps, "and nothing else is missing");
    assert_eq!(read.damage, None, "an intact journal is not damaged");
}

/// Asserts that a restart drops a torn last record, and nothing else. A record is torn if the power
/// fails during its write, so that some of its sectors never reach the disk.
pub fn check_torn<W: Record>(writes: &[W], gaps: &[usize], last: &W, rng: &mut Rng) {
    let whole = file_of(writes.iter(), gaps);
    let mut bytes = file_of(writes.iter().chain([last]), gaps);
    let first_sector = whole.len() / SECTOR_BYTES;
    let sectors = bytes.len().div_ceil(SECTOR_BYTES);
    let lost = first_sector as u64 + rng.below((sectors - first_sector) as u64);
    for sector in first_sector as u64..sectors as u64 {
        // At least one sector keeps its old content. That content is zeros, except that the first
        // sector may also hold the end of the earlier records.
        if sector == lost || rng.chance(1, 2) {
            let start = (sector as usize * SECTOR_BYTES).max(whole.len());
            let end = ((sector as usize + 1) * SECTOR_BYTES).min(bytes.len());
            bytes[start..end].fill(0);
        }
    }
    let read = read::<W>(&bytes);
    assert_eq!(
        read.writes, writes,
        "a torn record is cut, and nothing else"
    );
    assert_eq!(read.damage, None, "a torn record does not count as damage");
}

/// Changes one byte of the journal, and returns what a restarted process reads after that. `None`
/// if the journal is empty.
pub fn rot<W: Record>(writes: &[W], gaps: &[usize], rng: &mut Rng) -> Option<Read<W>> {
    let mut bytes = file_of(writes.iter(), gaps);
    if bytes.is_empty() {
        return None;
    }
    let at = rng.below(bytes.len() as u64) as usize;
    // Never change a byte to zero. Unwritten space is zero as well, so the format cannot detect
    // that the last byte of a record became zero.
    bytes[at] = match bytes[at].wrapping_add(1 + rng.below(254) as u8) {
        0 => 0xff - bytes[at].min(0xfe),
        other => other,
    };
    let read = read::<W>(&bytes);
    assert!(
        read.damage.is_some() || !read.gaps.is_empty() || read.writes == writes,
        "a byte of {} rotted at {at} and {} of {} records were read as if that were all",
        bytes.len(),
        read.writes.len(),
        writes.len()
    );
    Some(read)
}
