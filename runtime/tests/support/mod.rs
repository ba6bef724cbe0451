//! Re-exports the test kit, and adds helpers that depend on the binary's own packages. Not every
//! test uses all of them.
#![allow(dead_code)]

pub mod fake_master;
pub mod golden;
pub mod outcomes;
pub mod puppet;
pub mod table;

pub use tepui_testkit::support::*;

use std::fs;
use std::path::{Path, PathBuf};
use tepui_core::journal::{self, HEADER_BYTES, Tail};
use tepui_core::wire;
use tepui_core_master::log::Write;

/// The children of `pid` that have ended and were not reaped.
pub fn zombies_of(pid: u32) -> Vec<u32> {
    let all = tepui_agent::container::proc_fs::Process::all().unwrap();
    let zombies = all.iter().filter(|p| p.parent == pid && p.zombie);
    zombies.map(|p| p.pid).collect()
}

/// The newest journal in a master's work directory, and its file number.
pub fn journal_of(work_dir: &Path) -> (PathBuf, u64) {
    let names = fs::read_dir(work_dir.join("log")).unwrap();
    let paths = names.map(|entry| entry.unwrap().path());
    let numbered = paths.filter_map(|path| {
        let name = path.file_name()?.to_str()?.strip_prefix("journal-")?;
        let file = name.parse::<u64>().ok()?;
        Some((path, file))
    });
    numbered.max_by_key(|(_, file)| *file).unwrap()
}

/// Flips one bit in a master's journal. It picks the first record that holds a value, starting at
/// the fraction `part / of` of the journal's records.
pub fn flip(work_dir: &Path, part: usize, of: usize) {
    let (path, file) = journal_of(work_dir);
    let mut bytes = fs::read(&path).unwrap();
    let scan = journal::scan(&bytes, file);
    assert_eq!(scan.tail, Tail::Clean);
    let count = scan.records.len();
    let holds_value = |record: &&journal::Record| {
        // `Learn` records count too: they hold the values that a master missed because it started
        // late.
        let write = wire::decode(&record.payload);
        matches!(write, Ok(Write::Accept { .. } | Write::Learn { .. }))
    };
    let mut records = scan.records[count * part / of..count - 1].iter();
    let record = records.find(holds_value).expect("values were written");
    bytes[record.at + HEADER_BYTES] ^= 0x10;
    let rotten = journal::scan(&bytes, file);
    assert!(
        matches!(rotten.tail, Tail::Corrupt { .. }),
        "{:?}",
        rotten.tail
    );
    fs::write(&path, &bytes).unwrap();
}
