//! Reads the agent's checkpoints.

use crate::container::sandbox::WorkDir;
use crate::container::version_1::{checkpoint, end_tasks};
use std::sync::Arc;
use std::time::Duration;
use tepui_core::agent::Write;
use tepui_core::durable::WriteSequence;
use tepui_core::resources::Resources;
use tepui_core::wire::DecodeError;
use tepui_process::cli::Failure;
use tepui_process::disk::{DiskError, Wal, WalContents, version_1};
use tokio::sync::Notify;

/// The size in bytes of an agent's new journal file. The file grows when it is full.
const JOURNAL_BYTES: u64 = 1 << 20;

/// The minimum time between two syncs during a burst of writes.
const BURST_SYNC_INTERVAL: Duration = Duration::from_millis(2);

/// Opens the journal and reads all its records. A journal in format version 1 is replaced by a
/// snapshot in which the agent has these `resources`.
pub(super) fn open_journal(
    work_dir: &WorkDir,
    resources: Option<&Resources>,
    progress: &Arc<Notify>,
) -> Result<(Wal, Vec<Write>), Failure> {
    let directory = work_dir.checkpoints();
    let failed = |error: DiskError| Failure::run(error.to_string());
    let open = || {
        let opened = Wal::open(&directory, JOURNAL_BYTES, Arc::clone(progress));
        let opened = opened.inspect(|(journal, _)| journal.space_syncs(BURST_SYNC_INTERVAL));
        opened.map_err(failed)
    };
    let (mut journal, found) = open()?;
    let mut writes = records(work_dir, &found)?;
    if !found.payloads.iter().any(|record| version_1::wrote(record)) {
        return Ok((journal, writes));
    }
    let checkpoint = checkpoint(&writes, resources).map_err(Failure::run)?;
    version_1::keep_copy(&directory, &found).map_err(failed)?;
    // Stop the old tasks before writing the snapshot. If the agent crashes before the snapshot is
    // durable, its next start repeats these steps.
    end_tasks(work_dir, &checkpoint).map_err(|error| {
        Failure::run(format!(
            "cannot stop the tasks started by a release before 0.2.0: {error}; start the agent \
             as the same user as before"
        ))
    })?;
    let snapshot = Write::Snapshot(Arc::new(checkpoint));
    journal.append(WriteSequence(1), &snapshot, true);
    journal.flush();
    journal.close().map_err(failed)?;
    writes.push(snapshot);
    // Reopen the journal. The state machine numbers its writes from 1, so it needs a journal that
    // has had no writes since it was opened.
    Ok((open()?.0, writes))
}

fn records(work_dir: &WorkDir, found: &WalContents) -> Result<Vec<Write>, Failure> {
    let directory = work_dir.checkpoints();
    let remedy = format!(
        "to start as a new agent, stop its tasks and move {} elsewhere. The new agent has no \
         reservations and no persistent volumes. Their files stay in {}",
        directory.display(),
        work_dir.root().join("volumes").display()
    );
    let cut = found.cut.clone().map(|why| (0, why));
    if let Some((at_bytes, why)) = found.damage.clone().or(cut) {
        return Err(Failure::run(format!(
            "the agent's checkpoints are damaged at byte {at_bytes}: {why}; {remedy}"
        )));
    }
    let mut writes = Vec::with_capacity(found.payloads.len());
    for (index, payload) in found.payloads.iter().enumerate() {
        let write = version_1::agent_write(payload).map_err(|error| {
            let record = format!("record {index} in {}", directory.display());
            Failure::run(match error {
                // A newer build can still read these records and resume the tasks, so do not
                // suggest removing them. The error says which build wrote them.
                DecodeError::Newer { .. } => format!("{record}: {error}"),
                _ => format!("{record}: {error}; {remedy}"),
            })
        })?;
        writes.push(write);
    }
    Ok(writes)
}
