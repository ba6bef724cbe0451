//! What a caller with limited permissions sees of the master's operations.

use super::Visible;
use crate::view::OperationRow;
use tepui_core::procedure::Outcome;

const HIDDEN: &str = "The details can name any app, so they require permission to view all tasks.";

/// Hosts are visible to everyone, but the sentences about them can name any app or task. Returns
/// `None` for an operation that is only about hidden apps.
pub(super) fn filtered(row: &OperationRow, visible: &dyn Visible) -> Option<OperationRow> {
    let mut own = row.clone();
    if row.is_about_apps() {
        own.subjects.retain(|id| visible.app(id));
        if own.subjects.is_empty() {
            return None;
        }
    }
    // As in the timeline, a caller does not see what other users have done.
    own.author
        .take_if(|name| !visible.is_own(&format!("{name}@")));
    own.notes.clear();
    own.waits_for = None;
    // The results with these outcomes name only hosts and numbers.
    let is_harmless = row.has_outcome(Outcome::Succeeded) || row.has_outcome(Outcome::Cancelled);
    if let Some(result) = &mut own.result
        && !is_harmless
    {
        result.text = format!(
            "The operation has {}. {HIDDEN}",
            row.state.replace('-', " ")
        );
    }
    Some(own)
}
