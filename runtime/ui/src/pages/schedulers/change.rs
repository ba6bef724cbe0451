//! Forms for changes to apps and jobs. The first request shows a preview, and the second applies
//! the change.

use super::{Links, exact, sentence, served};
use tepui_api::act::Preview;
use crate::answer::{Answer, Context, Parameters, Refusal, Response, html, json};
use crate::html as h;
use crate::pages::Frame;
use tepui_api::routes::Method;
use tepui_api::change::{Change};
use tepui_api::schedulers::{Api};
use askama::Template;
use serde::Deserialize;
use serde_json::{Map, Value};

#[derive(Template)]
#[template(path = "schedulers/change.html")]
struct Form<'a> {
    frame: Frame<'a>,
    preview: &'a Preview,
    /// The change, encoded as hidden form fields.
    hidden: Vec<(String, String)>,
    problem: Option<&'a str>,
}

/// The options that are sent with a change request, such as `force` and `dry_run`.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Sent {
    framework: String,
    /// Whether the change may replace a deployment that is under way.
    force: bool,
    dry_run: bool,
    expect: String,
    typed: Option<String>,
    /// For a dry run: the definitions that are deployed before this change.
    earlier: Vec<Value>,
}

fn from_json(body: &str) -> Result<(Change, Sent), serde_json::Error> {
    let mut fields: Map<String, Value> = serde_json::from_str(body)?;
    let beside = [
        "framework",
        "force",
        "dry_run",
        "expect",
        "typed",
        "earlier",
    ]
    .into_iter();
    let beside: Value = beside.filter_map(|key| fields.remove_entry(key)).collect();
    let change = serde_json::from_value(fields.into())?;
    Ok((change, serde_json::from_value(beside)?))
}

fn from_form(context: &Context<'_>) -> Result<(Change, Sent), serde_json::Error> {
    let mut fields = Map::new();
    for (name, text) in context.parameters.iter() {
        let value = match name {
            "do" | "app" | "job" | "version" | "deployment" | "volumes" | "submission" => {
                text.into()
            }
            "wipe" | "early" => (text == "true").into(),
            "instances" => text.trim().parse::<u32>().map_or(text.into(), Value::from),
            "definition" => serde_json::from_str(text)?,
            _ => continue,
        };
        fields.insert(name.to_string(), value);
    }
    // Read the confirmation only from the request body, so that following a link can never apply a
    // change.
    let body = Parameters::parse(context.request.body);
    let sent = Sent {
        framework: context.parameters.get("framework").to_string(),
        // Always forcing is safe: the preview warns if a deployment would be overridden, and
        // `expect` rejects the change if that differs from the preview.
        force: true,
        dry_run: context.request.method == Method::Get || body.get("confirmed") != "yes",
        expect: body.get("expect").to_string(),
        typed: Some(body.get("typed").trim().to_string()),
        earlier: Vec::new(),
    };
    Ok((serde_json::from_value(fields.into())?, sent))
}

pub fn change(context: &Context<'_>) -> Result<Answer, Refusal> {
    let read = match context.is_json && context.request.method == Method::Post {
        true => from_json(context.request.body),
        false => from_form(context),
    };
    let invalid = |error| Refusal::Invalid(format!("The change is invalid: {error}."));
    let (change, sent) = read.map_err(invalid)?;
    change.allowed(context)?;
    served(context, change.api(), &sent.framework, |to| {
        let scheduler = to.scheduler().clone();
        let links = Links::new(context, &scheduler);
        let mut plan = change.plan(to, sent.force)?;
        let preview = &mut plan.planned.preview;
        preview.page = page(&links, &change, plan.planned.only_adds);
        let is_same = sent.expect.is_empty() || sent.expect == preview.expect;
        let is_typed =
            sent.typed.is_none() || preview.typed.is_none() || sent.typed == preview.typed;
        let (status, problem) = match () {
            () if sent.dry_run => (200, None),
            () if !is_same => (
                409,
                Some("This has changed since you saw it. Please review it again."),
            ),
            () if !is_typed => (400, Some("The name that you typed does not match.")),
            () => {
                let done = plan.carry_out(to)?;
                let is_gone = matches!(change, Change::Destroy { .. } | Change::DeleteJob { .. });
                return Ok(Answer::Done(match context.is_json {
                    true => json(200, &done),
                    false => Response::redirect(page(&links, &change, is_gone)),
                }));
            }
        };
        if !sent.earlier.is_empty() {
            preview.ask_after(sent.earlier.clone());
        }
        if let Some(need) = preview.add_room(context) {
            return Ok(need);
        }
        Ok(Answer::Done(match problem {
            _ if !context.is_json => form(&links, &change, status, preview, problem),
            Some(error) => json(status, &serde_json::json!({ "error": error })),
            None => json(status, &plan.planned),
        }))
    })
}

/// The URL of the changed app or job. If it may not exist (`may_be_absent`), the URL of the list of
/// apps or jobs.
pub(super) fn page(links: &Links<'_>, change: &Change, may_be_absent: bool) -> String {
    let list = change.api().things();
    let name = change.name();
    match (change, change.api()) {
        (Change::Rollback { .. } | Change::Cancel { .. }, _) => {
            links.address(&["deployments"], &[])
        }
        // Link to the list, because volumes can belong to an app that was already destroyed.
        (Change::TakeBack { .. } | Change::DeleteVolumes { .. }, _) => links.address(&[list], &[]),
        (Change::Submit { .. }, _) => links.address(&["queue"], &[]),
        (Change::CancelSubmission { .. } | Change::RetrySubmission { .. }, _) => {
            links.address(&["queue", name], &[])
        }
        (Change::PutGroup { .. }, _) => links.address(&[list], &[("q", name)]),
        (Change::RunJob { .. }, _) => links.address(&[list, name], &[]),
        _ if may_be_absent => links.address(&[list], &[]),
        (_, Api::Marathon) => links.address(&[list, name.trim_start_matches('/')], &[]),
        (_, Api::Chronos) => links.address(&[list, name], &[]),
    }
}

/// Renders the form in which the user confirms a change.
pub(super) fn form(
    links: &Links<'_>,
    change: &Change,
    status: u16,
    preview: &Preview,
    problem: Option<&str>,
) -> Response {
    let fields = serde_json::to_value(change).unwrap_or_default();
    let fields = fields
        .as_object()
        .into_iter()
        .flatten()
        .map(|(name, value)| match value {
            Value::String(text) => (name.clone(), text.clone()),
            other => (name.clone(), other.to_string()),
        });
    // Select the scheduler by id, so that the change goes to the scheduler that produced the
    // preview.
    let scheduler = match links.scheduler.others.is_empty() {
        true => &links.scheduler.selector,
        false => &links.scheduler.framework_id,
    };
    let page = Form {
        frame: links.context.frame(change.api().things(), &*preview.title),
        preview,
        hidden: fields
            .chain([("framework".into(), scheduler.clone())])
            .collect(),
        problem,
    };
    html(status, &page)
}
