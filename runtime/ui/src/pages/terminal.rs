//! A terminal in a task's container.

use super::{Frame, page};
use crate::html as h;
use askama::Template;
use tepui_api::routes::tasks;
use tepui_api::view::TaskDetail;
use tepui_api::{Context, Response, Stop};

#[derive(Template)]
#[template(path = "terminal.html")]
struct Page<'a> {
    frame: Frame<'a>,
    view: &'a TaskDetail,
    /// Why no shell can be started now.
    obstacle: Option<String>,
}

/// Shows the terminal's page. The shell starts only with a POST, which no other site can cause.
pub fn show(context: &Context<'_>) -> Result<Response, Stop> {
    let view = tasks::known(context)?;
    page(&Page {
        frame: super::files::frame(context, &view, "Terminal"),
        view: &view,
        obstacle: tasks::terminal_obstacle(&view),
    })
}
