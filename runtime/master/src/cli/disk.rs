//! Reads a master's log from its disk.

use super::saved;
use std::path::Path;
use std::sync::Arc;
use tepui_core_master::log::{Damage, Recovered, Write};
use tepui_process::cli::Failure;
use tepui_process::disk::replaced::Content;
use tepui_process::disk::{DiskError, Marks, ReplacedFile, Wal, WalContents, version_1};
use tokio::sync::Notify;

/// The size in bytes of a master's new journal file. The file grows when it is full. Never raise
/// this size: the shorter files that earlier releases created would then look truncated, and count
/// as damaged.
pub const JOURNAL_BYTES: u64 = 8 << 20;

/// A master's log on disk.
pub(super) struct Disk {
    pub journal: Wal,
    pub snapshot: ReplacedFile,
    pub recovered: Recovered,
}

/// Opens and reads the log in `work_dir`.
pub(super) fn open(
    work_dir: &Path,
    marks: &Marks,
    progress: &Arc<Notify>,
) -> Result<Disk, Failure> {
    let failed = |error: DiskError| Failure::run(error.to_string());
    let directory = work_dir.join("log");
    let (journal, found) =
        Wal::open_marked(&directory, JOURNAL_BYTES, Some(marks), Arc::clone(progress))
            .map_err(failed)?;
    let path = directory.join("snapshot");
    let (snapshot, content) = ReplacedFile::open(&path, Arc::clone(progress)).map_err(failed)?;
    let mut recovered = records(&found)?;
    version_1::keep_copy(&directory, &found).map_err(failed)?;
    if let Some((at_bytes, why)) = &found.damage {
        tracing::error!(at_bytes, %why, "the disk is damaged");
    }
    let at_bytes = found.damage.map_or(0, |(at_bytes, _)| at_bytes);
    recovered.damage = found.cut.map(|why| {
        tracing::error!(%why, "the journal lost acknowledged records");
        Damage { at_bytes, why }
    });
    recovered.snapshot = match content {
        Content::Missing => None,
        Content::Whole(payload) => match super::version_1::master_write(&payload) {
            Ok(Write::Snapshot(snapshot)) => Some(*snapshot),
            Ok(_) => {
                let path = path.display();
                return Err(Failure::run(format!("{path} holds no snapshot")));
            }
            Err(error) => return Err(Failure::run(format!("{}: {error}", path.display()))),
        },
        Content::Damaged(why) => {
            // Continue without the damaged snapshot. Reading the journal will show whether the log
            // depends on it.
            tracing::error!(%why, "the disk is damaged");
            None
        }
    };
    if found.torn_bytes > 0 {
        tracing::info!(bytes = found.torn_bytes, "cut a torn tail off the journal");
    }
    let newest = found
        .behind
        .iter()
        .flatten()
        .last()
        .or(found.payloads.last());
    if newest.is_some_and(|record| saved::is_of_earlier_release(record)) {
        saved::keep_before_upgrade(work_dir, &recovered)?;
    }
    Ok(Disk {
        journal,
        snapshot,
        recovered,
    })
}

/// Decodes the readable records of a journal, and notes where records are missing between them.
pub fn records(found: &WalContents) -> Result<Recovered, Failure> {
    let mut recovered = Recovered::default();
    let runs = std::iter::once(&found.payloads).chain(&found.behind);
    for (index, run) in runs.enumerate() {
        if index > 0 {
            recovered.gaps.push(recovered.writes.len());
        }
        for payload in run {
            let write = decode(payload, recovered.writes.len())?;
            recovered.writes.push(write);
        }
    }
    Ok(recovered)
}

fn decode(payload: &[u8], index: usize) -> Result<Write, Failure> {
    super::version_1::master_write(payload).map_err(|error| {
        // The checksum is correct, so the record is not damaged: a different build wrote it.
        // Copying the log from another master would not help.
        let why = format!("record {index} of the journal cannot be read: {error}");
        Failure::run(why)
    })
}
