//! Reads the operations of an app scheduler.

use super::protocol::Question;
use super::storage::Backup;
use crate::query::start;
use crate::view::OperationRow;
use serde::{Deserialize, Serialize};
use tepui_core::procedure::{ENDED_MAX, NOTES_MAX, ProcedureId, RUNNING_MAX};

/// The maximum number of subjects that are kept of one operation.
const SUBJECTS_MAX: usize = 100;

/// The maximum lengths of a sentence and of a name in a reply, in bytes.
const TEXT_BYTES_MAX: usize = 4000;
const NAME_BYTES_MAX: usize = 300;

/// Asks for the operations that the caller may see.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct ListOperations {
    /// Lists only the operation with this id, if there is one.
    pub id: Option<String>,
}

impl Question for ListOperations {
    const NAME: &'static str = "operations";
    type Answer = Vec<OperationRow>;
}

/// Asks where the data of an operation comes from.
#[derive(Debug, Serialize, Deserialize)]
pub struct ShowOperationData {
    pub id: String,
}

impl Question for ShowOperationData {
    const NAME: &'static str = "operation-data";
    type Answer = OperationData;
}

/// Where the data of an operation about volumes comes from.
#[derive(Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct OperationData {
    /// The backup that it restores.
    pub backup: Option<Backup>,
    /// Where the client must send its file. Null unless the operation waits for that now.
    pub upload: Option<Upload>,
}

/// Where an operation expects a file.
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Upload {
    pub agent_id: String,
    pub host: String,
    pub agent_port: u16,
    /// The path and the query for a `PUT` to that agent.
    pub path: String,
}

/// Limits the rows of a scheduler, which the master does not trust.
pub(crate) fn bounded(mut rows: Vec<OperationRow>, framework_id: &str) -> Vec<OperationRow> {
    // An id becomes a part of paths and commands.
    rows.retain(|row| ProcedureId::parse(&row.id).is_some());
    rows.truncate(RUNNING_MAX + ENDED_MAX);
    for row in &mut rows {
        bound(row);
        row.derive_state();
        row.framework_id = Some(framework_id.to_owned());
        row.agent_ids.clear();
    }
    rows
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
