//! The handlers for changes of apps and jobs. A client first gets a preview, and then confirms it.
//! [`crate::change`] decides what each change does.

use super::{Body, Method};
use crate::answer::{Context, Parameters, Refusal, Stop};
use crate::change::{Change, Done, Planned};
use crate::schedulers::Connection;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

/// The body of `POST /tepui/v1/change`.
#[derive(Debug, Serialize)]
pub struct ChangeRequest {
    #[serde(flatten)]
    pub change: Change,
    #[serde(flatten)]
    pub options: ChangeOptions,
}

/// The fields that every change can have.
#[derive(Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct ChangeOptions {
    /// The name or id of the scheduler's framework. Empty for the default scheduler.
    pub framework: String,
    /// Whether the change may replace a deployment that is under way.
    pub force: bool,
    /// Whether to respond with the preview, and change nothing.
    pub dry_run: bool,
    /// The preview's `expect`, or empty.
    pub expect: String,
    /// What the user has typed. An API client need not send it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub typed: Option<String>,
    /// For a dry run: the definitions that are deployed before this change.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(test, schemars(with = "Vec<crate::openapi::Definition>"))]
    pub earlier: Vec<Value>,
    /// The entries of the preview's `needs_order` that may start empty.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub start_empty: Vec<String>,
}

/// The names of the fields of [`ChangeOptions`].
const OPTIONS: [&str; 7] = [
    "framework",
    "force",
    "dry_run",
    "expect",
    "typed",
    "earlier",
    "start_empty",
];

/// The preview for a dry run, and otherwise the result.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(untagged)]
pub enum Changed {
    Planned(Box<Planned>),
    Done(Done),
}

fn invalid(error: &serde_json::Error) -> Refusal {
    Refusal::of_body(error, format!("The change is invalid: {error}."))
}

impl Body for ChangeRequest {
    fn read(text: &str) -> Result<ChangeRequest, Refusal> {
        let invalid = |error| invalid(&error);
        let mut fields: Map<String, Value> = serde_json::from_str(text).map_err(invalid)?;
        let options = OPTIONS
            .into_iter()
            .filter_map(|key| fields.remove_entry(key));
        let options: Value = options.collect();
        Ok(ChangeRequest {
            change: serde_json::from_value(fields.into()).map_err(invalid)?,
            options: serde_json::from_value(options).map_err(invalid)?,
        })
    }
}

impl ChangeRequest {
    /// Reads a form of the web UI, or a query.
    pub fn of_form(context: &Context<'_>) -> Result<ChangeRequest, Refusal> {
        let mut fields = Map::new();
        for (name, text) in context.parameters.iter() {
            let value = match name {
                "do" | "app" | "job" | "version" | "deployment" | "volumes" | "submission"
                | "group" => text.into(),
                // An empty field leaves the choice to the scheduler.
                "volume" | "agent" | "backup" | "id" | "mounted_by" if !text.trim().is_empty() => {
                    text.trim().into()
                }
                "wipe" | "early" | "named" => (text == "true").into(),
                "instances" => text.trim().parse::<u32>().map_or(text.into(), Value::from),
                "definition" => serde_json::from_str(text).map_err(|error| invalid(&error))?,
                _ => continue,
            };
            fields.insert(name.to_string(), value);
        }
        // Read the confirmation only from the request body, so that following a link can never
        // apply a change.
        let body = Parameters::parse(context.request.body);
        let options = ChangeOptions {
            framework: context.parameters.get("framework").to_string(),
            // Always forcing is safe: the preview warns if a deployment would be overridden,
            // and `expect` rejects the change if that differs from the preview.
            force: true,
            dry_run: context.request.method == Method::Get || body.get("confirmed") != "yes",
            expect: body.get("expect").to_string(),
            typed: Some(body.get("typed").trim().to_string()),
            earlier: Vec::new(),
            start_empty: body.all("start_empty").map(String::from).collect(),
        };
        let change = serde_json::from_value(fields.into()).map_err(|error| invalid(&error))?;
        Ok(ChangeRequest { change, options })
    }
}

/// Previews the change in the query.
pub fn preview(context: &Context<'_>) -> Result<Changed, Stop> {
    apply(context, &ChangeRequest::of_form(context)?)
}

pub fn apply(context: &Context<'_>, request: &ChangeRequest) -> Result<Changed, Stop> {
    let ChangeRequest { change, options } = request;
    change.allowed(context)?;
    let to = &mut Connection::to(context, change.api(), &options.framework)?;
    let mut plan = change.plan(to, options.force)?;
    let is_repeated = plan.is_repeated();
    let preview = &mut plan.planned.preview;
    preview.page = change.page(to.scheduler(), plan.planned.only_adds);
    let mismatch = preview.mismatch(&options.expect, options.typed.as_deref());
    if !options.dry_run && (mismatch.is_none() || is_repeated) {
        if let Some(text) = preview.missing_order(&options.start_empty) {
            let text = format!("{text} In the API, that is the field `start_empty`.");
            return Err(Refusal::Rejected(text).into());
        }
        plan.allow_empty();
        return plan.carry_out(to).map(Changed::Done);
    }
    if !options.earlier.is_empty() {
        preview.ask_after(options.earlier.clone());
    }
    preview.add_room(context)?;
    match mismatch {
        Some(mismatch) if !options.dry_run => {
            Err(Refusal::Unconfirmed(mismatch, Box::new(plan.planned.preview)).into())
        }
        _ => Ok(Changed::Planned(Box::new(plan.planned))),
    }
}
