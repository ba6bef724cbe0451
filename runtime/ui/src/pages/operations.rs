//! The list of operations, the page of one, and the form that cancels it.

use super::{Button, Frame, Listing, html, listed, page};
use crate::html as h;
use askama::Template;
use askama::filters::Safe;
use tepui_api::act::Preview;
use tepui_api::routes::operations::{self, CancelRequest, Cancellation, LeftOut};
use tepui_api::schedulers::with_query;
use tepui_api::view::{self, List, OperationRow};
use tepui_api::{Context, Refusal, Response, Stop, link};

#[derive(Template)]
#[template(path = "operations.html")]
struct ListPage<'a> {
    frame: Frame<'a>,
    view: &'a List<OperationRow>,
    list: Listing<'a>,
    left_out: &'a [LeftOut],
}

#[derive(Template)]
#[template(path = "operation.html")]
struct Page<'a> {
    frame: Frame<'a>,
    row: &'a OperationRow,
    /// Each subject's name, and the URL of the page that shows it.
    subjects: Vec<(&'a str, String)>,
    buttons: Vec<Button>,
}

#[derive(Template)]
#[template(path = "operation_cancel.html")]
struct CancelForm<'a> {
    frame: Frame<'a>,
    preview: &'a Preview,
    request: &'a CancelRequest,
    action: Safe<String>,
    /// Whether the user can choose what happens to the agents.
    has_agents: bool,
    problem: Option<&'a str>,
}

pub fn list(context: &Context<'_>) -> Result<Response, Stop> {
    let gathered = operations::gather(context, context.parameters.get("framework"), None)?;
    let all = gathered.all(context);
    let found = view::operations(
        &all,
        context.asked(),
        context.request.now,
        &context.cluster.at,
    );
    listed(
        context,
        found,
        "operations",
        "-started",
        |status, view, list| {
            let page = ListPage {
                frame: Frame::new(context, "more", "Operations"),
                view,
                list,
                left_out: &gathered.left_out,
            };
            html(status, &page)
        },
    )
}

fn subject_page(row: &OperationRow, name: &str) -> String {
    if !row.is_about_apps() {
        return link::list("agents", link::term("agent", name));
    }
    let framework = row.framework_id.as_deref().unwrap_or_default();
    let page = link::to(&["apps", name.trim_start_matches('/')]);
    with_query(&page, &[("framework", framework)])
}

pub fn one(context: &Context<'_>) -> Result<Response, Stop> {
    let row = operations::one(context)?;
    let mut buttons = Vec::new();
    if row.can_cancel {
        buttons.push(Button {
            label: "Cancel…",
            // It has one parameter at most, so it needs no escaping.
            address: Safe(row.cancel_page()),
            is_allowed: row.missing_permission(context).is_none(),
        });
    }
    let subjects = row.subjects.iter();
    let frame = Frame::new(context, "more", &*row.id);
    page(&Page {
        frame: frame.below("Operations", h::link::to(&["operations"])),
        row: &row,
        subjects: subjects
            .map(|name| (&**name, subject_page(&row, name)))
            .collect(),
        buttons,
    })
}

/// Shows the preview, or cancels the operation once the user has seen it.
pub fn cancel(context: &Context<'_>) -> Result<Response, Stop> {
    let request = CancelRequest::of_form(context);
    let (status, preview, problem) = match operations::cancel(context, &request) {
        Ok(Cancellation::Done(done)) => return Ok(Response::redirect(done.page)),
        Ok(Cancellation::Preview(preview)) => (200, preview, None),
        Err(Stop::Refused(Refusal::Unconfirmed(mismatch, preview))) => {
            (mismatch.code().status(), preview, Some(mismatch.text()))
        }
        Err(stop) => return Err(stop),
    };
    let form = CancelForm {
        frame: Frame::new(context, "more", &*preview.title),
        preview: &preview,
        request: &request,
        action: h::link::to(&["operations", context.name(0), "cancel"]),
        has_agents: operations::one(context)?.deactivates(),
        problem,
    };
    Ok(html(status, &form))
}
