//! Cancels an operation. A client first gets a preview, and then confirms it.

use super::find;
use crate::act::Preview;
use crate::answer::{Context, Given, Need, Parameters, Refusal, Stop};
use crate::change::Change;
use crate::rights::{Object, Verb};
use crate::routes::change::{ChangeOptions, ChangeRequest, Changed, apply_on};
use crate::routes::{Body, Method};
use crate::schedulers::{Api, Connection};
use crate::view::OperationRow;
use serde::{Deserialize, Serialize};
use std::hash::{DefaultHasher, Hash, Hasher};
use tepui_core::procedure::{Kind, Outcome};

/// The options of a cancellation.
#[derive(Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct CancelRequest {
    /// The name or id of the app scheduler that runs the operation. Empty to search all.
    pub framework: String,
    /// For a drain or a removal: whether the agents that it has deactivated stay so.
    pub keep_deactivated: bool,
    /// For a conversion whose agent does not respond: gives up undoing it, and keeps both volumes.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub force: bool,
    /// Whether to respond with the preview, and change nothing.
    pub dry_run: bool,
    /// The preview's `expect`, or empty.
    pub expect: String,
}

/// The preview for a dry run, and otherwise the result.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(untagged)]
pub enum Cancellation {
    Preview(Box<Preview>),
    Done(CancelDone),
}

/// A cancellation that is stored. The operation ends once it has undone its work.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct CancelDone {
    /// A sentence that describes what was done.
    pub done: String,
    /// The operation's page in the web UI.
    pub page: String,
}

impl Body for CancelRequest {
    fn read(text: &str) -> Result<CancelRequest, Refusal> {
        serde_json::from_str(text).map_err(|error| Refusal::of_body(&error, format!("{error}.")))
    }
}

impl CancelRequest {
    /// Reads a form of the web UI, or a query.
    #[must_use]
    pub fn of_form(context: &Context<'_>) -> CancelRequest {
        // Read the confirmation only from the body of a `POST`, so that following a link can never
        // cancel anything.
        let body = Parameters::parse(context.request.body);
        CancelRequest {
            framework: context.parameters.get("framework").to_owned(),
            keep_deactivated: context.parameters.get("keep_deactivated") == "true",
            force: false,
            dry_run: context.request.method == Method::Get || body.get("confirmed") != "yes",
            expect: body.get("expect").to_owned(),
        }
    }

    fn as_change(&self, operation: &str) -> ChangeRequest {
        ChangeRequest {
            change: Change::CancelOperation {
                operation: operation.to_owned(),
                abandon: self.force,
            },
            options: ChangeOptions {
                dry_run: self.dry_run,
                expect: self.expect.clone(),
                ..ChangeOptions::default()
            },
        }
    }
}

impl OperationRow {
    /// Whether it deactivates agents, which a cancellation can reactivate.
    #[must_use]
    pub fn deactivates(&self) -> bool {
        !self.is_about_apps()
    }

    /// A permission for cancelling that the caller lacks. The master or the scheduler may require
    /// more, because it also checks the operation's options.
    #[must_use]
    pub fn missing_permission(&self, context: &Context<'_>) -> Option<(Verb, Object)> {
        if !self.is_about_apps() {
            let verb = if self.is_kind(Kind::Drain) {
                Verb::DrainAgents
            } else {
                Verb::Administer
            };
            return (!context.may(verb, &Object::All)).then_some((verb, Object::All));
        }
        let verb = match self.framework_id {
            Some(_) => Verb::ManageData,
            None => Verb::KillTasks,
        };
        let mut apps = self.subjects.iter().map(|id| Object::App(id.to_string()));
        Some((verb, apps.find(|app| !context.may(verb, app))?))
    }
}

fn effects(row: &OperationRow, reactivates: bool) -> Vec<&'static str> {
    let mut effects = vec!["No further task moves. Tasks that have moved do not move back."];
    if !row.deactivates() {
        return effects;
    }
    effects.push("Tasks that are already stopping still stop, and their apps start new ones.");
    if reactivates {
        effects.push("The agents that it has deactivated get new tasks again.");
        effects.push("Agents that are draining or drained, or were deactivated before, stay so.");
    } else {
        effects.push("The agents stay deactivated: they get no new tasks until reactivated.");
    }
    if !row.is_kind(Kind::Drain) {
        effects.push("The host stays in the cluster.");
    }
    effects
}

/// The preview for an operation of the master.
fn describe(row: &OperationRow, reactivates: bool) -> Preview {
    let effects = effects(row, reactivates);
    let mut hasher = DefaultHasher::new();
    (&row.id, row.started_at, &effects).hash(&mut hasher);
    Preview {
        title: format!("Cancel the {}?", row.title()),
        button: String::from("Cancel the operation"),
        effects: effects.into_iter().map(String::from).collect(),
        page: row.page(),
        expect: format!("{:016x}", hasher.finish()),
        ..Preview::default()
    }
}

/// Previews the cancellation in the query.
pub fn preview(context: &Context<'_>) -> Result<Cancellation, Stop> {
    cancel(context, &CancelRequest::of_form(context))
}

pub fn cancel(context: &Context<'_>, request: &CancelRequest) -> Result<Cancellation, Stop> {
    let (row, replies) = find(context, &request.framework)?;
    if let Some((verb, object)) = row.missing_permission(context) {
        return Err(Refusal::Denied(verb, object).into());
    }
    let reactivate = row.deactivates() && !request.keep_deactivated;
    if reactivate && !context.may(Verb::ReactivateAgents, &Object::All) {
        return Err(Refusal::Denied(Verb::ReactivateAgents, Object::All).into());
    }
    let id = &row.id;
    let done = CancelDone {
        done: format!("Cancelled operation {id}."),
        page: row.page(),
    };
    if let Some(Given::Cancelled(result)) = context.request.given {
        result.clone()?;
        return Ok(Cancellation::Done(done));
    }
    if request.force {
        // A conversion can wait for its agent even after it has ended. The scheduler checks that.
        if !row.is_kind(Kind::Convert) {
            let text = format!("Only a conversion can be cancelled by force, and {id} is none.");
            return Err(Refusal::Rejected(text).into());
        }
    } else if row.has_outcome(Outcome::Cancelled) && !request.dry_run {
        // A client may repeat a request whose response was lost.
        return Ok(Cancellation::Done(done));
    } else if !row.is_running() {
        return Err(Refusal::Rejected(format!("The operation {id} has ended already.")).into());
    } else if !row.can_cancel {
        let phase = &row.phase;
        let text = format!("It is too late to cancel {id}: it has reached the phase {phase}.");
        return Err(Refusal::Rejected(text).into());
    }
    if let Some(framework_id) = &row.framework_id {
        let to = &mut Connection::to(context, Api::Marathon, framework_id)?;
        for _ in 0..replies {
            to.skip_reply();
        }
        return Ok(match apply_on(context, &request.as_change(id), to)? {
            Changed::Planned(planned) => Cancellation::Preview(Box::new(planned.preview)),
            Changed::Done(_) => Cancellation::Done(done),
        });
    }
    let preview = Box::new(describe(&row, reactivate));
    if request.dry_run {
        return Ok(Cancellation::Preview(preview));
    }
    if let Some(mismatch) = preview.mismatch(&request.expect, None) {
        return Err(Refusal::Unconfirmed(mismatch, preview).into());
    }
    let id = row.id;
    Err(Need::Cancel { id, reactivate }.into())
}
