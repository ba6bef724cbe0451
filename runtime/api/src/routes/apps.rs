//! The handlers for apps, their usage, logs and deployments.

use super::sandboxes::search_first;
use super::tasks::unknown;
use crate::answer::{Context, Given, Need, Refusal, Stop};
use crate::log::{Cursor, Log, Reader, Tasks};
use crate::model::Task;
use crate::query::start;
use crate::rights::{Object, Verb};
use crate::schedulers::releases::Releases;
use crate::schedulers::{
    self, Api, AppDetail, AppsWithAlerts, Connection, Deployment, Extras, GroupDetail,
    ListedDefinition, Notices, Rows, Scheduler, Wanted, absolute,
};
use serde::Serialize;
use tepui_usage_history::{AppUsage, Range};

/// A list of apps or, with `definitions=true`, of their definitions.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(untagged)]
pub enum AppList {
    Apps(AppsWithAlerts),
    Definitions(Rows<ListedDefinition>),
}

/// An app or, with `notices=true`, only its notices.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(untagged)]
pub enum OneApp {
    Detail(Box<AppDetail>),
    Notices(Notices),
}

pub fn list(context: &Context<'_>) -> Result<AppList, Stop> {
    let to = &mut Connection::selected(context, Api::Marathon)?;
    let wanted = Wanted::of(&context.parameters);
    if context.parameters.get("definitions") == "true" {
        return schedulers::definitions::of_apps(to, &wanted).map(AppList::Definitions);
    }
    let extras = Extras {
        balancers: context.parameters.get("balancers") == "true",
        volumes: context.parameters.get("volumes") == "true",
        operations: false,
    };
    let mut found = schedulers::apps(to, &wanted, extras)?;
    found.add_named_volumes(wanted.name);
    Ok(AppList::Apps(found.list))
}

pub fn one(context: &Context<'_>) -> Result<OneApp, Stop> {
    let to = &mut Connection::selected(context, Api::Marathon)?;
    if context.parameters.get("notices") == "true" {
        return schedulers::notices(to, context.name(0)).map(OneApp::Notices);
    }
    let is_complete = context.parameters.get("changes") == "true";
    let view = schedulers::detail(to, context.name(0), is_complete)?;
    Ok(OneApp::Detail(Box::new(view)))
}

pub fn group(context: &Context<'_>) -> Result<GroupDetail, Stop> {
    let to = &mut Connection::selected(context, Api::Marathon)?;
    schedulers::group(to, context.parameters.get("id"))
}

pub fn releases(context: &Context<'_>) -> Result<Releases, Stop> {
    let to = &mut Connection::selected(context, Api::Marathon)?;
    schedulers::releases::releases(to, &context.parameters)
}

pub fn usage(context: &Context<'_>) -> Result<AppUsage, Stop> {
    let id = context.name(0);
    let range = match context.parameters.get("range") {
        "" => None,
        name => Some(Range::named(name).ok_or_else(|| {
            let name = start(name, 100);
            Refusal::Invalid(format!("The range must be hour or day, not '{name}'."))
        })?),
    };
    let Ok(mut to) = Connection::selected(context, Api::Marathon) else {
        return Err(schedulers::apps::unknown(id).into());
    };
    schedulers::usage::usage(&mut to, id, range)
}

pub fn deployments(context: &Context<'_>) -> Result<Rows<Deployment>, Stop> {
    let to = &mut Connection::selected(context, Api::Marathon)?;
    schedulers::deployments(to, context.parameters.get("id"))
}

/// An app's log, with what its page also shows.
pub struct AppLog<'a> {
    pub scheduler: Scheduler,
    pub app: String,
    /// The tasks that the user can choose from.
    pub tasks: Vec<&'a Task>,
    pub log: Log,
}

/// Sends nothing to the scheduler, so it works while that is down.
pub fn log(context: &Context<'_>) -> Result<Log, Stop> {
    Ok(read_log(context)?.log)
}

fn object(task: &Task) -> Object {
    Object::Task {
        framework_id: task.framework_id.to_string(),
        task_id: task.id.to_string(),
    }
}

/// Reads the output of the tasks of the app `app`, or only that of `task`. `q` searches, and
/// `after` continues a previous response.
pub fn read_log<'a>(context: &Context<'a>) -> Result<AppLog<'a>, Stop> {
    let parameters = &context.parameters;
    if parameters.get("app").is_empty() {
        let text = "The parameter app is missing. It names the app, as in app=/shop/web.";
        return Err(Refusal::Invalid(text.to_string()).into());
    }
    let connection = Connection::selected(context, Api::Marathon)?;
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
        search_first(context, framework_id, chosen)?;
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
            return Err(Refusal::Denied(Verb::AccessSandboxes, object(task)).into());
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
        return Err(Need::Outputs(reader.queries()).into());
    };
    let log = Log {
        tasks_omitted: omitted,
        ..reader.log(outputs)
    };
    Ok(AppLog {
        scheduler: connection.scheduler().clone(),
        app,
        tasks: all,
        log,
    })
}
