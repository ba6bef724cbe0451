//! The handlers for the web UI's editor of an app or job. They check a definition, but apply no
//! change.

use super::Method;
use super::change::{ChangeOptions, ChangeRequest, Changed, apply_on};
use crate::act::Preview;
use crate::answer::{Context, Parameters, Refusal, Stop};
use crate::change::Change;
use crate::error::Mismatch;
use crate::schedulers::editor::{self, Editor, Subject, Syntax};
use crate::schedulers::{self, Api, Connection, absolute};
use crate::time::Moment;
use serde::Serialize;
use serde_json::Value;
use tepui_core::time::Wall;
use tepui_jobs::{Calendar, Schedule};

const SCHEDULED_TIMES: usize = 5;

/// The editor's state, and the preview of its definition.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Edited {
    #[serde(flatten)]
    pub editor: Editor,
    /// Why the definition is invalid, or empty.
    pub problem: String,
    pub effects: Vec<String>,
    pub next_runs: Vec<String>,
    /// Set if the definition is valid, and the user has asked to review the change.
    #[serde(skip)]
    pub review: Option<Review>,
    /// The JSON of the stored definition when the form was opened. Empty for a new app or job.
    #[serde(skip)]
    pub base: String,
}

impl Edited {
    const fn of(editor: Editor, base: String) -> Edited {
        Edited {
            editor,
            problem: String::new(),
            effects: Vec::new(),
            next_runs: Vec::new(),
            review: None,
            base,
        }
    }
}

/// An edit that the user can confirm. It includes what others have changed meanwhile.
#[derive(Debug)]
pub struct Review {
    pub change: Change,
    pub preview: Preview,
    /// The JSON of the stored definition that the change replaces, or empty.
    pub base: String,
}

pub fn app(context: &Context<'_>) -> Result<Edited, Stop> {
    define(context, Api::Marathon, context.parameters.get("app"))
}

pub fn job(context: &Context<'_>) -> Result<Edited, Stop> {
    define(context, Api::Chronos, context.parameters.get("job"))
}

fn define(context: &Context<'_>, api: Api, name: &str) -> Result<Edited, Stop> {
    let to = &mut Connection::selected(context, api)?;
    let is_new = name.is_empty();
    let subject = Subject { api, is_new };
    if context.request.method == Method::Get {
        return open(context, to, subject, name);
    }
    let form = Parameters::parse(context.request.body);
    let mut view = Edited::of(Editor::sent(subject, &form), form.get("base").to_owned());
    let is_review = form.get("step") == "review";
    let (review, next_runs) = match check(context, to, api, &view, is_review) {
        Ok(checked) => checked,
        // Keep the user's text, even if the scheduler is briefly unavailable.
        Err(Stop::Refused(refusal)) => {
            view.problem = match (&refusal, refusal.form_problem()) {
                (Refusal::Forbidden(text) | Refusal::Rejected(text), _) => text.clone(),
                (_, Some(text)) => text.to_string(),
                (_, None) => return Err(refusal.into()),
            };
            if let (Api::Chronos, Ok(job)) = (api, &view.editor.definition) {
                view.next_runs = scheduled_times(job, to.now()).unwrap_or_default();
            }
            return Ok(view);
        }
        Err(stop) => return Err(stop),
    };
    view.effects.clone_from(&review.preview.effects);
    view.next_runs = next_runs;
    if is_review {
        view.review = Some(review);
    }
    Ok(view)
}

/// The first times of a job's schedule, for a user who has not completed the job yet.
fn scheduled_times(job: &Value, now: Moment) -> Option<Vec<String>> {
    let zone = job["scheduleTimeZone"].as_str().unwrap_or_default();
    let schedule = Schedule::parse(job["schedule"].as_str()?, zone).ok()?;
    let now = Wall(i64::try_from(now.0).ok()?);
    let calendar = Calendar::new(&schedule, now);
    let times = calendar.due_times(now).take(SCHEDULED_TIMES);
    Some(times.map(|due| calendar.format(due)).collect())
}

fn open(
    context: &Context<'_>,
    to: &mut Connection<'_>,
    subject: Subject,
    name: &str,
) -> Result<Edited, Stop> {
    let syntax = match context.is_json {
        true => Syntax::Json,
        false => Syntax::Yaml,
    };
    if subject.is_new {
        return Ok(Edited::of(Editor::blank(subject, syntax), String::new()));
    }
    let mut definition = stored(to, subject.api, name)?;
    let base = definition.to_string();
    let version = context.parameters.get("version");
    if subject.api == Api::Marathon && !version.is_empty() {
        definition = editor::editable_app(schedulers::definition_at(to, name, version)?);
    }
    Ok(Edited::of(Editor::of(subject, definition, syntax), base))
}

/// The current definition of an app or a job.
fn stored(to: &mut Connection<'_>, api: Api, name: &str) -> Result<Value, Stop> {
    Ok(match api {
        Api::Marathon => editor::editable_app(schedulers::definition_at(to, name, "")?),
        Api::Chronos => schedulers::job(to, name)?.definition,
    })
}

fn put(api: Api, definition: Value) -> Change {
    match api {
        Api::Marathon => Change::put_app_or_group(definition),
        Api::Chronos => Change::PutJob { definition },
    }
}

/// Previews the edit. Also returns the next runs of a job.
fn check(
    context: &Context<'_>,
    to: &mut Connection<'_>,
    api: Api,
    view: &Edited,
    is_review: bool,
) -> Result<(Review, Vec<String>), Stop> {
    let mut definition = view.editor.definition.clone().map_err(Refusal::Invalid)?;
    let mut notices = Vec::new();
    let mut new_base = String::new();
    if !view.base.is_empty() {
        let damaged = |_| Refusal::Invalid(String::from("The form is damaged. Open it again."));
        let base: Value = serde_json::from_str(&view.base).map_err(damaged)?;
        let opened = put(api, base.clone());
        // With another name, the form makes a copy.
        if absolute(put(api, definition.clone()).name()) == absolute(opened.name()) {
            match stored(to, api, opened.name()) {
                Ok(current) => {
                    notices = editor::merge(api, &mut definition, &base, &current);
                    new_base = current.to_string();
                }
                Err(Stop::Refused(Refusal::NotFound(..))) => notices.push(String::from(
                    "Warning: another user has removed it since you opened the form. This \
                     creates it again.",
                )),
                Err(stop) => return Err(stop),
            }
        }
    }
    let request = ChangeRequest {
        change: put(api, definition),
        options: ChangeOptions {
            force: true,
            dry_run: true,
            ..ChangeOptions::default()
        },
    };
    let Changed::Planned(mut planned) = apply_on(context, &request, to)? else {
        unreachable!("a dry run changes nothing");
    };
    // The plan's basis must be that of the definition which was merged.
    if is_review && !new_base.is_empty() {
        let latest = stored(to, api, request.change.name())?.to_string();
        if latest != new_base {
            return Err(Refusal::Rejected(Mismatch::Outdated.text().to_owned()).into());
        }
    }
    notices.append(&mut planned.hints);
    planned.preview.effects.splice(0..0, notices);
    let review = Review {
        change: request.change,
        preview: planned.preview,
        base: new_base,
    };
    Ok((review, planned.next_runs))
}
