//! Tests that the journal can be recovered after a crash at any point.

use std::fs::{self, OpenOptions};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tepui_core::durable::WriteSequence;
use tepui_core::journal;
use tepui_core::wire;
use tepui_process::disk::replaced::Content;
use tepui_process::disk::{Marks, ReplacedFile, Wal, WalContents};
use tokio::sync::Notify;

const SMALL: u64 = 4 << 10;

fn open(directory: &Path) -> (Wal, WalContents) {
    Wal::open(directory, SMALL, Arc::new(Notify::new())).unwrap()
}

fn texts(found: &WalContents) -> Vec<String> {
    let decode = |payload: &Vec<u8>| wire::decode(payload).unwrap();
    found.payloads.iter().map(decode).collect()
}

/// Opens the journal in the subdirectory `log`. Its mark, a file outside of it that shows whether
/// the end of the journal is missing, is in the subdirectory `marks`.
fn open_marked(directory: &Path) -> (Wal, WalContents) {
    let marks = Marks {
        directory: directory.join("marks"),
        drawn: 0x7e91,
    };
    let progress = Arc::new(Notify::new());
    Wal::open_marked(&directory.join("log"), SMALL, Some(&marks), progress).unwrap()
}

/// Opens the journal together with its mark (a separate file that stores how far the journal is
/// durable), appends each string as a record, and closes the journal.
fn write_marked(directory: &Path, list: &[&str]) {
    let (mut wal, found) = open_marked(directory);
    assert_eq!(found.cut, None);
    for (n, text) in (1..).zip(list) {
        wal.append(WriteSequence(n), text, text.starts_with("all"));
    }
    wal.close().unwrap();
}

fn journals(directory: &Path) -> Vec<PathBuf> {
    let mut paths: Vec<_> = fs::read_dir(directory)
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .filter(|path| {
            path.file_name()
                .unwrap()
                .to_str()
                .unwrap()
                .starts_with("journal-")
        })
        .collect();
    paths.sort();
    paths
}

/// Appends each string to the journal as a record, and waits until it is durable before appending
/// the next one.
fn write(directory: &Path, list: &[&str]) {
    let (mut wal, _) = open(directory);
    for (n, text) in list.iter().enumerate() {
        wal.append(WriteSequence(n as u64 + 1), text, text.starts_with("all"));
        wal.flush();
        while wal.durable().unwrap().0 < n as u64 + 1 {
            std::thread::yield_now();
        }
    }
    assert_eq!(wal.close().unwrap().0, list.len() as u64);
}

#[test]
fn what_was_acknowledged_is_there_after_a_restart() {
    let directory = tempfile::tempdir().unwrap();
    let (_, found) = open(directory.path());
    assert_eq!(found, WalContents::default());
    write(directory.path(), &["a", "b"]);
    write(directory.path(), &["c"]);
    let (_, found) = open(directory.path());
    assert_eq!(texts(&found), ["a", "b", "c"]);
    assert_eq!((found.damage, found.torn_bytes), (None, 0));
}

#[test]
fn a_group_is_acknowledged_as_a_whole_and_the_file_grows() {
    let directory = tempfile::tempdir().unwrap();
    let (mut wal, _) = open(directory.path());
    let long = "x".repeat(100);
    for n in 1..=1_000 {
        wal.append(WriteSequence(n), &long, false);
        if n % 10 == 0 {
            wal.flush();
        }
    }
    assert_eq!(wal.close().unwrap().0, 1_000);
    let (_, found) = open(directory.path());
    assert_eq!(found.payloads.len(), 1_000);
    assert_eq!(found.damage, None);
}

#[test]
fn a_record_that_stands_for_all_before_it_starts_a_new_file() {
    let directory = tempfile::tempdir().unwrap();
    write(directory.path(), &["a", "b", "all 1", "c", "all 2", "d"]);
    assert_eq!(journals(directory.path()).len(), 1, "old files go");
    let (_, found) = open(directory.path());
    assert_eq!(texts(&found), ["all 2", "d"]);
}

#[test]
fn one_that_comes_within_a_group_takes_the_place_of_what_came_before_it() {
    let directory = tempfile::tempdir().unwrap();
    let (mut wal, _) = open(directory.path());
    for (n, text) in ["a", "all 1", "b"].iter().enumerate() {
        wal.append(WriteSequence(n as u64 + 1), text, text.starts_with("all"));
    }
    assert_eq!(wal.close().unwrap(), WriteSequence(3));
    assert_eq!(texts(&open(directory.path()).1), ["all 1", "b"]);
}

#[test]
fn a_crash_at_any_byte_of_the_last_group_loses_only_that_group() {
    let directory = tempfile::tempdir().unwrap();
    write(directory.path(), &["first", "second"]);
    let path = journals(directory.path()).remove(0);
    let before = fs::read(&path).unwrap();
    write(directory.path(), &["third"]);
    let after = fs::read(&path).unwrap();
    let changed: Vec<_> = (0..after.len())
        .filter(|at| before[*at] != after[*at])
        .collect();
    for cut in changed {
        let mut torn = after.clone();
        torn[cut..].copy_from_slice(&before[cut..]);
        fs::write(&path, &torn).unwrap();
        let (mut wal, found) = open(directory.path());
        assert_eq!(texts(&found), ["first", "second"], "cut at {cut}");
        assert_eq!(found.damage, None, "cut at {cut}");
        // What is written after a torn tail is read back, without any remains of the tail.
        wal.append(WriteSequence(1), &"fourth", false);
        wal.close().unwrap();
        let (_, found) = open(directory.path());
        assert_eq!(texts(&found), ["first", "second", "fourth"], "cut at {cut}");
    }
}

#[test]
fn damage_in_the_middle_is_reported_at_every_start_until_a_new_file_replaces_it() {
    let directory = tempfile::tempdir().unwrap();
    write(directory.path(), &["first", "second", "third"]);
    let path = journals(directory.path()).remove(0);
    let scan = journal::scan(&fs::read(&path).unwrap(), 1);
    let at = scan.records[1].at + journal::HEADER_BYTES + 3;
    let file = OpenOptions::new().write(true).open(&path).unwrap();
    file.write_all_at(b"\0", at as u64).unwrap();

    let (mut wal, found) = open(directory.path());
    assert_eq!(texts(&found), ["first"]);
    let (at_bytes, why) = found.damage.unwrap();
    assert!(
        (at_bytes as usize) < at && why.contains("record 2"),
        "{why}"
    );
    wal.append(WriteSequence(1), &"more", false);
    wal.close().unwrap();

    let (mut wal, found) = open(directory.path());
    assert!(found.damage.is_some(), "still there after a crash");
    wal.append(WriteSequence(1), &"all", true);
    wal.close().unwrap();
    let (_, found) = open(directory.path());
    assert_eq!(
        (texts(&found), found.damage),
        (vec![String::from("all")], None)
    );
}

#[test]
fn what_can_be_read_behind_damage_is_found() {
    let directory = tempfile::tempdir().unwrap();
    write(directory.path(), &["first", "second", "third"]);
    let path = journals(directory.path()).remove(0);
    let mut bytes = fs::read(&path).unwrap();
    let at = journal::scan(&bytes, 1).records[1].at;
    bytes[at + journal::HEADER_BYTES] ^= 1;
    fs::write(&path, &bytes).unwrap();
    let (_, found) = open(directory.path());
    assert_eq!(texts(&found), ["first"]);
    assert_eq!(found.behind.len(), 1);
    let third: String = wire::decode(&found.behind[0][0]).unwrap();
    assert_eq!((third.as_str(), found.cut), ("third", None));
}

#[test]
fn a_journal_that_lost_its_end_or_was_set_back_is_noticed_by_its_mark() {
    let directory = tempfile::tempdir().unwrap();
    let log = directory.path().join("log");
    write_marked(directory.path(), &["a", "b"]);
    let path = journals(&log).remove(0);
    let older = fs::read(&path).unwrap();
    write_marked(directory.path(), &["c"]);
    let whole = fs::read(&path).unwrap();

    let third = journal::scan(&whole, 1).records[2].at;
    let mut zeroed = whole.clone();
    zeroed[third..].fill(0);
    for lost in [&older, &zeroed, &whole[..third].to_vec(), &Vec::new()] {
        fs::write(&path, lost).unwrap();
        let (_, found) = open_marked(directory.path());
        let why = found.cut.unwrap();
        assert!(why.contains("record 1.3 was durable"), "{why}");
    }
    fs::remove_file(&path).unwrap();
    assert!(
        open_marked(directory.path()).1.cut.is_some(),
        "all of it is gone"
    );

    // After records were lost, the journal must accept new ones. A journal that has no mark, as
    // after a move to another host, must open too.
    fs::remove_file(journals(&log).remove(0)).unwrap();
    let (mut wal, _) = open_marked(directory.path());
    wal.append(WriteSequence(1), &"all", true);
    wal.close().unwrap();
    assert_eq!(open_marked(directory.path()).1.cut, None);
    fs::remove_dir_all(directory.path().join("marks")).unwrap();
    assert_eq!(open_marked(directory.path()).1.cut, None);
}

/// Tests that an unreadable last record is detected even if the journal's mark is older than that
/// record. After a power cut, the mark may be a second older than the journal.
#[test]
fn an_older_mark_does_not_hide_that_the_last_record_cannot_be_read() {
    let directory = tempfile::tempdir().unwrap();
    write_marked(directory.path(), &["a", "b"]);
    let marks = directory.path().join("marks");
    let mark = fs::read_dir(&marks)
        .unwrap()
        .next()
        .unwrap()
        .unwrap()
        .path();
    let older = fs::read(&mark).unwrap();
    write_marked(directory.path(), &["c"]);
    let path = journals(&directory.path().join("log")).remove(0);
    let scan = journal::scan(&fs::read(&path).unwrap(), 1);
    let at = scan.records[2].at + journal::HEADER_BYTES;
    let file = OpenOptions::new().write(true).open(&path).unwrap();
    file.write_all_at(b"\xff", at as u64).unwrap();
    fs::write(&mark, older).unwrap();
    let why = open_marked(directory.path()).1.cut.unwrap();
    assert!(why.contains("the last, cannot be read"), "{why}");
}

#[test]
fn without_a_mark_only_a_short_file_is_noticed() {
    let directory = tempfile::tempdir().unwrap();
    write(directory.path(), &["a", "b"]);
    let path = journals(directory.path()).remove(0);
    let file = OpenOptions::new().write(true).open(&path).unwrap();
    file.set_len(SMALL / 2).unwrap();
    let (_, found) = open(directory.path());
    assert_eq!(texts(&found), ["a", "b"]);
    assert!(found.cut.unwrap().contains("was cut off"));
}

#[test]
fn a_new_file_without_its_name_does_not_count() {
    let directory = tempfile::tempdir().unwrap();
    write(directory.path(), &["a"]);
    fs::write(directory.path().join("spare"), b"half a record").unwrap();
    assert_eq!(texts(&open(directory.path()).1), ["a"]);
}

#[test]
fn a_disk_that_refuses_is_named_and_nothing_is_acknowledged() {
    let error = Wal::open(Path::new("/proc/no"), SMALL, Arc::new(Notify::new())).unwrap_err();
    assert!(error.to_string().contains("/proc/no"), "{error}");

    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("snapshot");
    let (file, _) = ReplacedFile::open(&path, Arc::new(Notify::new())).unwrap();
    directory.close().unwrap();
    file.replace(WriteSequence(1), "lost");
    let error = loop {
        match file.durable() {
            Ok(durable) => assert_eq!(durable, WriteSequence(0)),
            Err(error) => break error.to_string(),
        }
    };
    assert!(
        error.contains("cannot create") && error.contains("snapshot.new"),
        "{error}"
    );
    file.replace(WriteSequence(2), "never tried again");
}

#[test]
fn a_replaced_file_is_one_version_or_the_next() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("snapshot");
    let (file, content) = ReplacedFile::open(&path, Arc::new(Notify::new())).unwrap();
    assert_eq!(content, Content::Missing);
    for n in 1..=3 {
        file.replace(WriteSequence(n), format!("version {n}"));
    }
    while file.durable().unwrap() < WriteSequence(3) {
        std::thread::yield_now();
    }
    drop(file);
    let (_, content) = ReplacedFile::open(&path, Arc::new(Notify::new())).unwrap();
    let Content::Whole(payload) = content else {
        panic!("{content:?}");
    };
    assert_eq!(wire::decode::<String>(&payload).unwrap(), "version 3");

    let mut bytes = fs::read(&path).unwrap();
    for at in 0..bytes.len() {
        bytes[at] ^= 1;
        fs::write(&path, &bytes).unwrap();
        let (_, content) = ReplacedFile::open(&path, Arc::new(Notify::new())).unwrap();
        assert!(matches!(content, Content::Damaged(_)), "byte {at}");
        bytes[at] ^= 1;
    }
}
