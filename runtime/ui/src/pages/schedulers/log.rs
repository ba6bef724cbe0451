//! The page of an app's log. It sends nothing to the scheduler, so it works while that is down.

use super::{Links, absent, selected};
use crate::answer::{Answer, Context, Given, Need, Refusal, SandboxSearch};
use crate::html as h;
use tepui_api::log::{Cursor, Line, Log, Reader, Tasks, instance_name};
use tepui_api::model::Task;
use crate::pages::Frame;
use crate::pages::sandboxes::ID_BYTES_MAX;
use crate::pages::tasks::unknown;
use tepui_api::rights::{Object, Verb};
use tepui_api::schedulers::{Api, Connection, absolute};
use tepui_api::time::Moment;
use askama::Template;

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

fn object(task: &Task) -> Object {
    Object::Task {
        framework_id: task.framework_id.to_string(),
        task_id: task.id.to_string(),
    }
}

/// Shows the output of the tasks of the app `app`, or only that of `task`. `q` searches, and
/// `after` continues a previous response.
pub fn log(context: &Context<'_>) -> Result<Answer, Refusal> {
    let parameters = &context.parameters;
    if parameters.get("app").is_empty() {
        let text = "The parameter app is missing. It names the app, as in app=/shop/web.";
        return Err(Refusal::Invalid(text.to_string()));
    }
    let Some(connection) = Connection::open(context, Api::Marathon, selected(context)) else {
        return absent(context, Api::Marathon, selected(context));
    };
    let cluster = context.cluster;
    let app = absolute(parameters.get("app"));
    let framework_id = &connection.scheduler().framework_id;
    let chosen = parameters.get("task");
    let Tasks {
        shown: mut all,
        mut omitted,
    } = Tasks::of_app(cluster, framework_id, &app);
    let mut read = all.clone();
    if !chosen.is_empty() {
        // A new leader has no record of the tasks that stopped before its election.
        let is_lost = chosen.len() <= ID_BYTES_MAX && !cluster.has_sandbox(framework_id, chosen);
        if is_lost && context.request.given.is_none() {
            return Ok(Answer::Needs(Need::Sandboxes(SandboxSearch {
                name: chosen.to_string(),
                framework_id: Some(framework_id.clone()),
            })));
        }
        let task = cluster.tasks().get(framework_id, chosen);
        let task = task.ok_or_else(|| unknown(framework_id, chosen))?;
        if all.iter().all(|other| other.id != task.id) {
            all.push(task);
        }
        read = vec![task];
        omitted = 0;
    }
    for task in &read {
        if !context.may(Verb::AccessSandboxes, &object(task)) {
            return Err(Refusal::Denied(Verb::AccessSandboxes, object(task)));
        }
    }
    let search = parameters.get("q").trim();
    let reader = Reader {
        cluster,
        tasks: &read,
        cursor: Cursor::parse(parameters.get("after")),
        search,
        now: context.request.now,
    };
    let Some(Given::Outputs(outputs)) = context.request.given else {
        return Ok(Answer::Needs(Need::Outputs(reader.queries())));
    };
    let log = Log {
        tasks_omitted: omitted,
        ..reader.log(outputs)
    };
    let links = Links::new(context, connection.scheduler());
    context.show(&log, || Page {
        frame: links
            .below(Api::Marathon, &format!("Log of {app}"))
            .below(app.as_str(), links.app(&app)),
        links,
        app: &app,
        log: &log,
        tasks: &all,
        chosen,
        search,
    })
}
