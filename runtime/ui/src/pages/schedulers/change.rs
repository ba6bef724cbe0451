//! Forms for changes to apps and jobs. The first request shows a preview, and the second applies
//! the change.

use super::{Links, exact, sentence, volumes};
use crate::html as h;
use crate::pages::{Frame, html};
use askama::Template;
use serde_json::Value;
use tepui_api::act::Preview;
use tepui_api::change::Change;
use tepui_api::rights::Verb;
use tepui_api::routes::change::{ChangeRequest, Changed, apply};
use tepui_api::schedulers::Connection;
use tepui_api::{Context, Refusal, Response, Stop};

#[derive(Template)]
#[template(path = "schedulers/change.html")]
struct Form<'a> {
    frame: Frame<'a>,
    preview: &'a Preview,
    /// The change, encoded as hidden form fields.
    hidden: Vec<(String, String)>,
    problem: Option<&'a str>,
}

pub fn change(context: &Context<'_>) -> Result<Response, Stop> {
    if context.parameters.get("step") == "choose" {
        return volumes::choose(context);
    }
    let request = ChangeRequest::of_form(context)?;
    let change = &request.change;
    let result = apply(context, &request);
    let scheduler = || Connection::selected(context, change.api());
    let (status, preview, problem) = match result {
        Ok(Changed::Planned(mut planned)) => {
            // The other hints about a definition are on the page of its editor.
            if change.verb() == Verb::ManageData || !planned.data.is_empty() {
                planned.preview.effects.append(&mut planned.hints);
            }
            (200, planned.preview, None)
        }
        Err(Stop::Refused(Refusal::Unconfirmed(mismatch, preview))) => {
            (mismatch.code().status(), *preview, Some(mismatch.text()))
        }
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
    // A second click on the form's button must lead to the same operation.
    let mut change = change.clone();
    change.name_operation(context.request.now);
    Ok(form(&links, &change, status, &preview, problem))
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
        frame: Frame::new(links.context, change.api().things(), &*preview.title),
        preview,
        hidden: fields
            .chain([("framework".into(), scheduler.clone())])
            .collect(),
        problem,
    };
    html(status, &page)
}
