//! Reads the operations of an app scheduler.

use super::{Call, Connection, Reply};
use crate::answer::{Refusal, Stop};
use crate::query::start;
use crate::view::OperationRow;
use serde::Deserialize;
use tepui_core::procedure::{ENDED_MAX, NOTES_MAX, ProcedureId, RUNNING_MAX};

const PATH: &str = "/v2/operations";

/// The maximum number of subjects that are kept of one operation.
const SUBJECTS_MAX: usize = 100;

/// The maximum lengths of a sentence and of a name in a reply, in bytes.
const TEXT_BYTES_MAX: usize = 4000;
const NAME_BYTES_MAX: usize = 300;

/// The call for the operation with this id, or for all operations.
pub(crate) fn call(id: Option<&ProcedureId>) -> Call {
    Call::get(match id {
        Some(id) => format!("{PATH}/{id}"),
        None => PATH.to_owned(),
    })
}

pub(crate) fn cancel(row: &OperationRow, done: &str, force: bool) -> Call {
    let query = if force { "?force=true" } else { "" };
    Call {
        done: Some(done.to_owned()),
        ..Call::new("POST", format!("{PATH}/{}/cancel{query}", row.id), None)
    }
}

/// All operations of the scheduler that the caller may see.
///
/// # Errors
/// If the scheduler refuses the call.
pub fn list(to: &mut Connection<'_>) -> Result<Vec<OperationRow>, Stop> {
    let [reply] = to.ask([call(None)])?;
    Ok(read(reply, None, &to.scheduler().framework_id)?)
}

/// The running operations about `app`, including the master's. The scheduler's are left out if it
/// does not list them.
///
/// # Errors
/// Only with the call that must be made first.
pub fn of_app(to: &mut Connection<'_>, app: &str) -> Result<Vec<OperationRow>, Stop> {
    let mut rows = match list(to) {
        Err(Stop::Refused(_)) => Vec::new(),
        rows => rows?,
    };
    let app = super::absolute(app);
    let is_meant = |row: &OperationRow| {
        row.is_running() && row.is_about_apps() && row.subjects.iter().any(|id| **id == *app)
    };
    rows.retain(is_meant);
    rows.extend(
        to.cluster()
            .operations
            .iter()
            .filter(|row| is_meant(row))
            .cloned(),
    );
    Ok(rows)
}

/// Reads the reply to [`call`] with the same `id`. An unknown id gives an empty list.
pub(crate) fn read(
    reply: &Reply,
    id: Option<&ProcedureId>,
    framework_id: &str,
) -> Result<Vec<OperationRow>, Refusal> {
    #[derive(Deserialize)]
    struct Listed {
        operations: Vec<OperationRow>,
    }
    let mut rows = match id {
        None => reply.read::<Listed>()?.operations,
        Some(_) => match reply.read() {
            Err(Refusal::NotFound(..)) => Vec::new(),
            row => vec![row?],
        },
    };
    // An id becomes a part of paths and commands.
    rows.retain(|row| ProcedureId::parse(&row.id).is_some());
    rows.truncate(RUNNING_MAX + ENDED_MAX);
    for row in &mut rows {
        bound(row);
        row.derive_state();
        row.framework_id = Some(framework_id.to_owned());
        row.agent_ids.clear();
    }
    Ok(rows)
}

fn bound(row: &mut OperationRow) {
    let cut = |text: &mut String, bytes| text.truncate(start(text, bytes).len());
    row.notes.truncate(NOTES_MAX);
    row.subjects.truncate(SUBJECTS_MAX);
    for subject in &mut row.subjects {
        *subject = start(subject, NAME_BYTES_MAX).into();
    }
    for name in [&mut row.kind, &mut row.phase]
        .into_iter()
        .chain(&mut row.author)
    {
        cut(name, NAME_BYTES_MAX);
    }
    let notes = row.notes.iter_mut().map(|note| &mut note.text);
    for text in notes.chain(&mut row.waits_for) {
        cut(text, TEXT_BYTES_MAX);
    }
    if let Some(result) = &mut row.result {
        cut(&mut result.outcome, NAME_BYTES_MAX);
        cut(&mut result.text, TEXT_BYTES_MAX);
    }
}
