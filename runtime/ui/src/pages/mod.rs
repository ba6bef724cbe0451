//! The handlers of all pages, with their templates.

pub mod access;
pub mod act;
pub mod agents;
pub mod files;
mod frame;
pub mod frameworks;
mod manual;
pub mod operations;
pub mod others;
pub mod overview;
pub mod roles;
pub mod schedulers;
mod task_links;
pub mod tasks;
pub mod terminal;
pub mod why;

pub use frame::{Button, Frame, Listing};

use crate::html as h;
use askama::Template;
use askama::filters::Safe;
use tepui_api::query::Problem;
use tepui_api::view::List;
use tepui_api::{Context, Refusal, Response, Stop};

/// A page that shows a single message as its title.
#[derive(Template)]
#[template(path = "message.html")]
pub struct Message<'a> {
    pub frame: Frame<'a>,
    /// Advice on what the user can do next.
    pub next: &'a str,
    pub home: Safe<String>,
}

/// Renders the page for a failed request.
pub fn refused(refusal: &Refusal, context: &Context<'_>) -> Response {
    if let Refusal::NoScheduler(api, name) = refusal
        && name.is_empty()
    {
        return schedulers::absent(context, *api);
    }
    let body = refusal.body(context);
    let message = Message {
        frame: Frame::new(context, "", body.error.trim_end_matches('.')),
        next: body.next.as_deref().unwrap_or_default(),
        home: h::link::to(&[""]),
    };
    html(refusal.code().status(), &message)
}

pub fn html<T: Template>(status: u16, page: &T) -> Response {
    match page.render() {
        Ok(text) => Response::new(status, "text/html; charset=utf-8", text.into_bytes())
            .with("cache-control", "no-cache"),
        Err(error) => {
            let text = format!("The page could not be rendered: {error}.\n");
            Response::new(500, "text/plain; charset=utf-8", text.into_bytes())
        }
    }
}

/// Responds with a page. It returns a `Result` so that handlers can return it directly.
fn page(page: &impl Template) -> Result<Response, Stop> {
    Ok(html(200, page))
}

/// Responds with a list. If the filter is invalid, the page highlights the offending term. `show`
/// renders the page with the given status.
fn listed<V>(
    context: &Context<'_>,
    found: Result<List<V>, Problem>,
    page: &'static str,
    sort: &'static str,
    show: impl FnOnce(u16, &List<V>, Listing<'_>) -> Response,
) -> Result<Response, Stop> {
    let (view, problem) = match found {
        Err(problem) => (List::default(), Some(problem)),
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
    Ok(show(status, &view, list))
}
