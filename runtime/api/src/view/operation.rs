//! Operations: the stored changes of several steps, such as a drain or the move of a volume. The
//! leading master runs those about hosts, and each app scheduler those about its volumes.

use super::{List, list};
use crate::link;
use crate::query::{Field, Kind, ListRequest, Problem, Row, Value};
use crate::schedulers::with_query;
use crate::text::shortened;
use crate::time::Moment;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use tepui_core::procedure::{self, Outcome, Phase, ProcedureView};

/// How many subjects a sentence names.
const NAMED: usize = 3;

/// A change of several steps that the cluster finishes without its client.
// Kinds, phases and outcomes are text, because a later release may add some.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct OperationRow {
    pub id: String,
    /// Such as `drain`, `rebalance`, `remove-host`, `replace-host`, `move` or `restore`.
    pub kind: String,
    /// `running`, or else the result's outcome.
    #[serde(default)]
    pub state: String,
    /// The names of the hosts, or the ids of the apps, that it is about.
    pub subjects: Vec<Arc<str>>,
    /// The principal that has started it. Unknown in an insecure cluster.
    pub author: Option<String>,
    pub started_at: Moment,
    /// When it times out.
    pub deadline: Moment,
    /// The current phase, or the one in which it has ended.
    pub phase: String,
    /// What the current phase is waiting for.
    pub waits_for: Option<String>,
    /// Whether it can still be cancelled, by a caller who has the permission.
    pub can_cancel: bool,
    /// The latest 100 notes about its progress, the oldest first.
    pub notes: Vec<OperationNote>,
    /// Null while it runs.
    pub result: Option<OperationResult>,
    /// The app scheduler that runs it. Null if the leading master does.
    #[serde(default)]
    pub framework_id: Option<String>,
    /// The agents of a running operation about hosts.
    #[serde(default)]
    pub agent_ids: Vec<Arc<str>>,
}

/// A sentence about the progress of an operation.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct OperationNote {
    /// The position among all notes of the operation, from 0.
    pub number: u32,
    pub at: Moment,
    pub text: String,
}

/// How an operation has ended.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct OperationResult {
    pub at: Moment,
    /// `succeeded`, `failed`, `timed-out` or `cancelled`.
    pub outcome: String,
    /// What was done. Or why it was not, in what state things are, and what to do.
    pub text: String,
}

impl OperationRow {
    /// The state of an operation without a result.
    pub const RUNNING: &str = "running";

    /// All values of `state`.
    pub const STATES: [&str; 5] = ["running", "succeeded", "failed", "timed-out", "cancelled"];

    /// Describes a procedure. Only one about hosts has `agent_ids`.
    #[must_use]
    pub fn of_hosts(view: ProcedureView, agent_ids: Vec<Arc<str>>) -> OperationRow {
        let procedure = view.procedure;
        let notes = procedure.notes.into_iter().map(|note| OperationNote {
            number: note.number,
            at: note.at.into(),
            text: note.text,
        });
        let mut row = OperationRow {
            id: procedure.id.to_string(),
            kind: procedure.kind.name().to_owned(),
            state: String::new(),
            subjects: procedure.subjects.into_iter().map(Arc::from).collect(),
            author: procedure.author,
            started_at: procedure.started_at.into(),
            deadline: procedure.deadline.into(),
            phase: procedure.phase.name().to_owned(),
            waits_for: view.waits_for,
            can_cancel: view.can_cancel,
            notes: notes.collect(),
            result: procedure.end.map(|end| OperationResult {
                at: end.at.into(),
                outcome: end.outcome.name().to_owned(),
                text: end.text,
            }),
            framework_id: None,
            agent_ids,
        };
        row.derive_state();
        row
    }

    pub(crate) fn derive_state(&mut self) {
        self.state = match &self.result {
            Some(result) => result.outcome.clone(),
            None => OperationRow::RUNNING.to_owned(),
        };
    }

    #[must_use]
    pub const fn is_running(&self) -> bool {
        self.result.is_none()
    }

    #[must_use]
    pub fn is_kind(&self, kind: procedure::Kind) -> bool {
        self.kind == kind.name()
    }

    /// Whether it is in this phase, or has ended in it.
    #[must_use]
    pub fn is_in(&self, phase: Phase) -> bool {
        self.phase == phase.name()
    }

    #[must_use]
    pub fn has_outcome(&self, outcome: Outcome) -> bool {
        let result = self.result.as_ref();
        result.is_some_and(|result| result.outcome == outcome.name())
    }

    /// Whether it has failed or timed out.
    #[must_use]
    pub fn has_failed(&self) -> bool {
        self.has_outcome(Outcome::Failed) || self.has_outcome(Outcome::TimedOut)
    }

    /// Whether its subjects are apps, rather than hosts.
    #[must_use]
    pub fn is_about_apps(&self) -> bool {
        self.framework_id.is_some() || self.is_kind(procedure::Kind::Rebalance)
    }

    /// Names the first subjects, and counts the others.
    #[must_use]
    pub fn about(&self) -> String {
        let first = self.subjects.iter().take(NAMED);
        let first = Vec::from_iter(first.map(|name| shortened(name, 60))).join(", ");
        match self.subjects.len().saturating_sub(NAMED) {
            0 => first,
            more => format!("{first} and {more} more"),
        }
    }

    /// A phrase such as `drain of agent-0007`.
    #[must_use]
    pub fn title(&self) -> String {
        let noun = if self.is_kind(procedure::Kind::RemoveHost) {
            "removal"
        } else if self.is_kind(procedure::Kind::ReplaceHost) {
            "replacement"
        } else if self.is_kind(procedure::Kind::Convert) {
            "conversion"
        } else if self.is_kind(procedure::Kind::TestRestore) {
            "restore test"
        } else {
            &self.kind
        };
        format!("{noun} of {}", self.about())
    }

    /// The result's text, or else what it waits for, or else its latest note.
    #[must_use]
    pub fn latest(&self) -> &str {
        match (&self.result, &self.waits_for, self.notes.last()) {
            (Some(result), ..) => &result.text,
            (None, Some(why), _) => why,
            (None, None, Some(note)) => &note.text,
            (None, None, None) => "",
        }
    }

    /// The URL of its page in the web UI.
    #[must_use]
    pub fn page(&self) -> String {
        self.link(&["operations", &self.id])
    }

    /// The URL of the form that cancels it.
    #[must_use]
    pub fn cancel_page(&self) -> String {
        self.link(&["operations", &self.id, "cancel"])
    }

    fn link(&self, parts: &[&str]) -> String {
        let framework = self.framework_id.as_deref().unwrap_or_default();
        with_query(&link::to(parts), &[("framework", framework)])
    }
}

impl Row for &OperationRow {
    const FIELDS: &'static [Field] = FIELDS;

    fn value(&self, field: &str) -> Value<'_> {
        match field {
            "id" => Value::Text(&self.id),
            "subject" => Value::Texts(&self.subjects),
            "kind" => Value::Text(&self.kind),
            "state" => Value::Text(&self.state),
            "phase" => Value::Text(&self.phase),
            "by" => self.author.as_deref().map_or(Value::Nothing, Value::Text),
            "started" => Value::Time(self.started_at),
            _ => Value::Nothing,
        }
    }

    fn id(&self) -> [&str; 2] {
        [self.framework_id.as_deref().unwrap_or_default(), &self.id]
    }
}

/// Lists operations, the newest first by default. `at` is the position in the cluster's history.
///
/// # Errors
/// If the filter or the sort order is invalid.
pub fn operations(
    all: &[&OperationRow],
    asked: ListRequest<'_>,
    now: Moment,
    at: &Arc<str>,
) -> Result<List<OperationRow>, Problem> {
    let asked = asked.or_sorted_by("-started");
    list(all.iter().copied(), &asked, now, at, OperationRow::clone)
}

/// The fields that filters of operations may name.
pub const FIELDS: &[Field] = &[
    Field::searched("id", "id:3fa9"),
    Field::searched("subject", "subject=/shop/db"),
    Field::searched("kind", "kind=drain"),
    Field::of("state", Kind::Text, "state:failed,timed-out"),
    Field::of("phase", Kind::Text, "phase=copying"),
    Field::of("by", Kind::Text, "by=ana"),
    Field::of("started", Kind::Time, "since:1d"),
];
