//! The handlers for changes of apps and jobs. A client first gets a preview, and then confirms it.
//! The scheduler decides what each change does.

use super::{Body, Method};
use crate::answer::{Context, Parameters, Refusal, Stop};
use crate::change::{Change, Done, Planned, words};
use crate::error::Mismatch;
use crate::schedulers::protocol::{Order, Outcome, Plan};
use crate::schedulers::releases::ReleaseOptions;
use crate::schedulers::{Api, Connection};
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
    /// A random text of up to 128 ASCII characters. If the request is sent again with the
    /// same key, it changes nothing and returns the first result.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// For definitions of apps, and for the rollback of a project.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub release: Option<ReleaseOptions>,
}

/// The names of the fields of [`ChangeOptions`].
const OPTIONS: [&str; 9] = [
    "framework",
    "force",
    "dry_run",
    "expect",
    "typed",
    "earlier",
    "start_empty",
    "key",
    "release",
];

/// The preview for a dry run, and otherwise the result.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(untagged)]
pub enum Changed {
    Planned(Box<Planned>),
    Done(Box<Done>),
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
                | "group" | "project" => text.into(),
                "to" if !text.is_empty() => text.parse::<u32>().map_or(text.into(), Value::from),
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
            key: Some(body.get("key").to_string()).filter(|key| !key.is_empty()),
            release: None,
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
    // A missing permission is reported before a missing scheduler.
    change.allowed(context)?;
    let to = &mut Connection::to(context, change.api(), &options.framework)?;
    apply_on(context, request, to)
}

/// Like [`apply`], for a handler that has already made calls to the scheduler.
pub(crate) fn apply_on(
    context: &Context<'_>,
    request: &ChangeRequest,
    to: &mut Connection<'_>,
) -> Result<Changed, Stop> {
    let ChangeRequest { change, options } = request;
    change.allowed(context)?;
    let mut changes = change.checked_each()?;
    for change in &mut changes {
        change.resolve_agent(to.cluster())?;
    }
    let has_earlier = options.dry_run && !options.earlier.is_empty();
    let earlier_jobs = (options.earlier.iter()).filter(|one| tepui_formats::is_job(one));
    let mut release = options.release.clone().unwrap_or_default();
    match Connection::to(context, Api::Chronos, &release.jobs_framework) {
        Ok(jobs) => release.jobs_framework.clone_from(&jobs.scheduler().name),
        Err(refusal) if !release.jobs.is_empty() => return Err(refusal.into()),
        Err(_) => release.jobs_framework = Api::Chronos.name().into(),
    }
    let order = Order {
        release,
        changes,
        force: options.force,
        start_empty: options.start_empty.clone(),
        basis: Some(options.expect.clone()).filter(|expect| !expect.is_empty()),
        key: options.key.clone(),
        earlier_jobs: has_earlier.then(|| earlier_jobs.cloned().collect()),
    };
    let is_list = matches!(change, Change::All { .. });
    let worded = |plan: &Plan, to: &Connection<'_>| {
        let mut planned = words::preview(&order, plan, to);
        if is_list && planned.parts.is_empty() {
            planned = Planned::of_parts(vec![planned]);
        }
        planned.preview.page = change.page(to.scheduler(), planned.only_adds);
        for (part, change) in planned.parts.iter_mut().zip(&order.changes) {
            part.preview.page = change.page(to.scheduler(), part.only_adds);
        }
        planned
    };
    let unconfirmed = |mismatch, mut planned: Planned| {
        planned.add_capacity(context, &options.earlier, &order.changes)?;
        Err(Refusal::Unconfirmed(mismatch, Box::new(planned.preview)).into())
    };
    if options.dry_run {
        let mut planned = worded(&to.plan(&order)?, to);
        planned.add_capacity(context, &options.earlier, &order.changes)?;
        return Ok(Changed::Planned(Box::new(planned)));
    }
    if let Some(typed) = &options.typed {
        match to.plan(&order).map(|plan| worded(&plan, to)) {
            Ok(planned) => {
                if let Some(mismatch) = planned.preview.mismatch("", Some(typed)) {
                    return unconfirmed(mismatch, planned);
                }
            }
            // The first of two clicks may have made the change impossible. The key then finds its
            // result. Any other request fails again, or its basis no longer holds.
            Err(Stop::Refused(_)) if order.basis.is_some() && order.key.is_some() => {}
            Err(stop) => return Err(stop),
        }
    }
    let planned = match to.apply(&order)? {
        Outcome::Applied(done) if is_list && done.parts.is_empty() => {
            return Ok(Changed::Done(Box::new(Done::of_parts(vec![*done]))));
        }
        Outcome::Applied(done) => return Ok(Changed::Done(done)),
        Outcome::Unconfirmed(plan) => worded(&plan, to),
    };
    let is_current = planned.preview.mismatch(&options.expect, None).is_none();
    match planned.preview.missing_order(&options.start_empty) {
        Some(text) if is_current => {
            let text = format!("{text} In the API, that is the field `start_empty`.");
            Err(Refusal::Rejected(text).into())
        }
        _ => unconfirmed(Mismatch::Outdated, planned),
    }
}
