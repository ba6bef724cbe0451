//! Forms for changes to apps and jobs. The first request shows a preview, and the second applies
//! the change.

use super::{Links, exact, sentence, volumes};
use crate::html as h;
use crate::pages::{Frame, html};
use askama::Template;
use askama::filters::Safe;
use serde_json::Value;
use tepui_api::act::Preview;
use tepui_api::change::Change;
use tepui_api::error::Mismatch;
use tepui_api::routes::change::{ChangeRequest, Changed, apply};
use tepui_api::schedulers::{Api, Connection};
use tepui_api::{Context, Refusal, Response, Stop};

#[derive(Template)]
#[template(path = "schedulers/change.html")]
struct Form<'a> {
    frame: Frame<'a>,
    preview: &'a Preview,
    /// The change, encoded as hidden form fields.
    hidden: Vec<(String, String)>,
    problem: Option<&'a str>,
    /// Where the form goes instead, if its definition must be reviewed again.
    editor: Option<Safe<String>>,
}

/// What the user is asked to confirm.
pub(super) struct Confirmation<'a> {
    pub change: &'a Change,
    pub preview: &'a Preview,
    /// For an edit, the JSON of the stored definition that the change replaces. Otherwise empty.
    pub base: &'a str,
    /// Why the last confirmation was refused.
    pub mismatch: Option<Mismatch>,
}

pub fn change(context: &Context<'_>) -> Result<Response, Stop> {
    if context.parameters.get("step") == "choose" {
        return volumes::choose(context);
    }
    let request = ChangeRequest::of_form(context)?;
    let change = &request.change;
    let result = apply(context, &request);
    let scheduler = || Connection::selected(context, change.api());
    let (preview, mismatch) = match result {
        Ok(Changed::Planned(mut planned)) => {
            // The other hints about a definition are on the page of its editor.
            if change.definition().is_none() || !planned.data.is_empty() {
                planned.preview.effects.append(&mut planned.hints);
            }
            (planned.preview, None)
        }
        Err(Stop::Refused(Refusal::Unconfirmed(mismatch, preview))) => (*preview, Some(mismatch)),
        Ok(Changed::Done(done)) => {
            if let Some(id) = &done.operation {
                let page = scheduler()?.scheduler().link(&["operations", id], &[]);
                return Ok(Response::redirect(page));
            }
            let is_gone = matches!(change, Change::Destroy { .. } | Change::DeleteJob { .. });
            let address = change.page(scheduler()?.scheduler(), is_gone);
            return Ok(Response::redirect(address));
        }
        Err(stop) => return Err(stop),
    };
    let to = scheduler()?;
    let links = Links::new(context, to.scheduler());
    let confirmation = Confirmation {
        change,
        preview: &preview,
        base: context.parameters.get("base"),
        mismatch,
    };
    Ok(form(&links, &confirmation))
}

/// Renders the form in which the user confirms a change.
pub(super) fn form(links: &Links<'_>, confirmation: &Confirmation<'_>) -> Response {
    let Confirmation {
        change,
        preview,
        base,
        mismatch,
    } = *confirmation;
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
    let mut hidden = Vec::from_iter(fields);
    hidden.push(("framework".into(), scheduler.clone()));
    let mut editor = None;
    if !base.is_empty() {
        hidden.push(("base".into(), base.into()));
        // Confirming the same definition again would undo what has changed since its preview.
        if matches!(mismatch, Some(Mismatch::Outdated)) {
            let thing = match change.api() {
                Api::Marathon => "app",
                Api::Chronos => "job",
            };
            editor = Some(links.with(&["define", thing], &[(thing, change.name())]));
        }
    }
    let page = Form {
        frame: Frame::new(links.context, change.api().things(), &*preview.title),
        preview,
        hidden,
        problem: mismatch.map(Mismatch::text),
        editor,
    };
    html(mismatch.map_or(200, |one| one.code().status()), &page)
}
