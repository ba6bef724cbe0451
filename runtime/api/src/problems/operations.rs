//! The notes about operations that run, or that have failed. No client may be watching them.

use super::Fault;
use super::notes::{OPERATION_FAILED, OPERATION_RUNNING};
use crate::text::counted;
use crate::time::{DAY, Moment};
use crate::view::OperationRow;

/// The maximum number of operations that get a note of their own, for each of the two kinds.
const LISTED: usize = 3;

/// How long a failure is noted.
const RECENT: u64 = DAY;

/// Returns the notes for all operations of the master, or of one scheduler.
#[must_use]
pub fn notes(all: &[OperationRow], now: Moment) -> Vec<Fault> {
    let mut running = Vec::new();
    let mut failed = Vec::new();
    for row in all {
        let note = |id, text: String, since| Fault {
            since: Some(since),
            page: row.page(),
            ..Fault::warning(id, &text, &["operations", &row.id])
        };
        // A later attempt has its own note if it fails too.
        let is_retry = |other: &OperationRow| {
            let is_same = other.kind == row.kind && other.subjects == row.subjects;
            is_same && other.started_at > row.started_at
        };
        match &row.result {
            None => {
                let text = format!("The {} is running ({})", row.title(), row.phase);
                running.push(note(OPERATION_RUNNING, text, row.started_at));
            }
            Some(result) if row.has_failed() && now.since(result.at) < RECENT => {
                if !all.iter().any(is_retry) {
                    let verb = result.outcome.replace('-', " ");
                    let text = format!("The {} has {verb}", row.title());
                    failed.push(note(OPERATION_FAILED, text, result.at));
                }
            }
            Some(_) => {}
        }
    }
    let mut notes = newest(failed, "failed", "failed,timed-out");
    notes.extend(newest(running, "running", "running"));
    notes
}

/// Keeps the newest notes, and adds one that counts the others.
fn newest(mut notes: Vec<Fault>, adjective: &str, states: &str) -> Vec<Fault> {
    notes.sort_by_key(|note| std::cmp::Reverse(note.since));
    let count = notes.len().saturating_sub(LISTED);
    if count > 0 {
        notes.truncate(LISTED);
        let text = counted(count, &format!("more {adjective} operation"));
        let more = Fault::warning(&notes[0].id, &text, &["operations", "--state", states]);
        notes.push(Fault { count, ..more });
    }
    notes
}
