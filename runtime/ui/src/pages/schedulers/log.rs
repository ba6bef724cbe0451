//! The page of an app's log. It sends nothing to the scheduler, so it works while that is down.

use super::Links;
use crate::html as h;
use crate::pages::{Frame, page};
use askama::Template;
use tepui_api::log::{Line, Log, instance_name};
use tepui_api::model::Task;
use tepui_api::routes::apps;
use tepui_api::schedulers::Api;
use tepui_api::time::Moment;
use tepui_api::{Context, Response, Stop};

#[derive(Template)]
#[template(path = "schedulers/log.html")]
struct Page<'a> {
    frame: Frame<'a>,
    links: Links<'a>,
    app: &'a str,
    log: &'a Log,
    /// The tasks that the user can choose from.
    tasks: &'a [&'a Task],
    /// The id of the chosen task. Empty for all tasks.
    chosen: &'a str,
    search: &'a str,
}

impl Page<'_> {
    /// Describes a task in the list of instances.
    fn describe(&self, task: &Task) -> String {
        let name = instance_name(&task.id);
        let host = self.links.context.cluster.name(&task.agent_id);
        if task.state.is_live() {
            return format!("{name} on {host}");
        }
        let state = task.state.word().to_lowercase();
        let when = h::away(task.changed_at, self.frame.now);
        format!("{name} on {host}, {state} {when}")
    }

    fn is_chosen(&self, task: &Task) -> bool {
        *task.id == *self.chosen
    }
}

fn clock(line: &Line) -> String {
    line.at.map(Moment::clock).unwrap_or_default()
}

/// Shows the output of an app's tasks.
pub fn log(context: &Context<'_>) -> Result<Response, Stop> {
    let view = apps::read_log(context)?;
    let app = view.app.as_str();
    let links = Links::new(context, &view.scheduler);
    let frame = links.below(Api::Marathon, &format!("Log of {app}"));
    page(&Page {
        frame: frame.below(app, links.app(app)),
        links,
        app,
        log: &view.log,
        tasks: &view.tasks,
        chosen: context.parameters.get("task"),
        search: context.parameters.get("q").trim(),
    })
}
