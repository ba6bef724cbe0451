use super::{Button, Frame, Listing, html, listed, page};
use crate::html as h;
use askama::Template;
use askama::filters::Safe;
use tepui_api::model::{FrameworkState, TaskState};
use tepui_api::rights::{Object, Verb};
use tepui_api::routes::cluster;
use tepui_api::view::{self, FrameworkDetail, FrameworkRow, List};
use tepui_api::{Context, Response, Stop};

#[derive(Template)]
#[template(path = "frameworks.html")]
struct ListPage<'a> {
    frame: Frame<'a>,
    view: &'a List<FrameworkRow>,
    list: Listing<'a>,
}

#[derive(Template)]
#[template(path = "framework.html")]
struct Page<'a> {
    frame: Frame<'a>,
    view: &'a FrameworkDetail,
    buttons: Vec<Button>,
}

impl Page<'_> {
    /// The filter expression that selects this framework's tasks in the given state.
    fn filter(&self, state: &TaskState) -> String {
        let framework = h::link::term("framework", &self.view.row.name);
        format!("{framework} state:{}", state.names()[0])
    }

    /// A link to the framework's own web UI. Frameworks choose the URL, so only HTTP and HTTPS are
    /// linked.
    fn webui(&self) -> Option<Safe<String>> {
        h::link::outside(&self.view.webui_url)
    }
}

/// Shows the frameworks that match the filter.
pub fn list(context: &Context<'_>) -> Result<Response, Stop> {
    let found = view::frameworks(context.cluster, context.asked(), context.request.now);
    listed(
        context,
        found,
        "frameworks",
        "name",
        |status, view, list| {
            html(
                status,
                &ListPage {
                    frame: Frame::new(context, "more", "Frameworks"),
                    view,
                    list,
                },
            )
        },
    )
}

/// Shows the details of one framework.
pub fn one(context: &Context<'_>) -> Result<Response, Stop> {
    let id = context.name(0);
    let view = cluster::framework(context)?;
    let object = Object::Framework(id.to_string());
    let verb = Verb::TeardownFrameworks;
    let button = |label, act| {
        Button::of_act(
            context,
            label,
            verb,
            &object,
            &[("do", act), ("framework", id)],
        )
    };
    let buttons = if view.row.state == FrameworkState::Ended {
        Vec::new()
    } else {
        vec![
            button("Clear filters…", "forget-filters"),
            button("Tear down…", "teardown"),
        ]
    };
    let frame = Frame::new(context, "more", &*view.row.name);
    let frame = frame.below("Frameworks", h::link::to(&["frameworks"]));
    page(&Page {
        frame,
        view: &view,
        buttons,
    })
}
