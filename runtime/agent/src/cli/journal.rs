//! Reads the agent's checkpoints.

use crate::container::sandbox::WorkDir;
use std::sync::Arc;
use tepui_base::cli::Failure;
use tepui_base::disk::Wal;
use tepui_base::format;
use tepui_core::agent::Write;
use tepui_core::wire::DecodeError;
use tokio::sync::Notify;

/// The size in bytes of an agent's new journal file. The file grows when it is full.
const JOURNAL_BYTES: u64 = 1 << 20;

/// Opens the journal, and reads all its records.
pub(super) fn open_journal(
    work_dir: &WorkDir,
    progress: &Arc<Notify>,
) -> Result<(Wal, Vec<Write>), Failure> {
    let folder = work_dir.checkpoints();
    let (journal, found) = Wal::open(&folder, JOURNAL_BYTES, Arc::clone(progress))
        .map_err(|error| Failure::run(error.to_string()))?;
    let remedy = "end its tasks and remove --work_dir to start as a new agent";
    let cut = found.cut.map(|why| (0, why));
    if let Some((at_bytes, why)) = found.damage.or(cut) {
        return Err(Failure::run(format!(
            "the agent's checkpoints are damaged at byte {at_bytes}: {why}; {remedy}"
        )));
    }
    let mut writes = Vec::with_capacity(found.payloads.len());
    for (index, payload) in found.payloads.iter().enumerate() {
        let write = format::get().decode(payload).map_err(|error| {
            let record = format!("record {index} in {}", folder.display());
            Failure::run(match error {
                // A newer build can still read the records and continue the tasks, so do not
                // suggest to remove them. The error says which build wrote them.
                DecodeError::Newer { .. } => format!("{record}: {error}"),
                _ => format!("{record}: {error}; {remedy}"),
            })
        })?;
        writes.push(write);
    }
    Ok((journal, writes))
}
