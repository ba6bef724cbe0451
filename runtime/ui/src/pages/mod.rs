//! The handlers of all pages, with their templates.

pub mod access;
pub mod act;
pub mod agents;
pub mod files;
mod frame;
pub mod frameworks;
pub mod others;
pub mod overview;
pub mod roles;
pub mod schedulers;
mod task_links;
pub mod tasks;
pub mod terminal;
pub mod why;

pub use frame::{Button, Frame, Listing};

use crate::answer::{Answer, Context, Refusal, Response, json};
use crate::html as h;
use tepui_api::query::Problem;
use tepui_api::view::List;
use askama::Template;
use askama::filters::Safe;
use serde::Serialize;

/// A page that shows a single message as its title.
#[derive(Template)]
#[template(path = "message.html")]
pub struct Message<'a> {
    pub frame: Frame<'a>,
    /// Advice on what the user can do next.
    pub next: &'a str,
    pub home: Safe<String>,
}

/// Responds with a list. If the filter is invalid, the page highlights the offending term. `show`
/// renders the page with the given status.
fn listed<V: Serialize>(
    context: &Context<'_>,
    found: Result<List<V>, Problem>,
    page: &'static str,
    sort: &'static str,
    show: impl FnOnce(u16, &List<V>, Listing<'_>) -> Response,
) -> Result<Answer, Refusal> {
    let (view, problem) = match found {
        Err(problem) if context.is_json => return Err(Refusal::Filter(problem)),
        Err(problem) => (List::default(), Some(problem)),
        Ok(view) if context.is_json => return Ok(Answer::Done(json(200, &view))),
        Ok(view) => (view, None),
    };
    let asked = context.asked();
    let list = Listing {
        page,
        asked,
        sort: asked.or_sorted_by(sort).sort,
        next: view.next.as_deref(),
        problem: problem.as_ref(),
    };
    let status = if problem.is_some() { 400 } else { 200 };
    Ok(Answer::Done(show(status, &view, list)))
}
