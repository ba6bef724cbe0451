//! Lists and kills tasks.

use super::call::{Answer, Call, aside, existing, json};
use super::rights::sees;
use crate::marathon::error::Error;
use crate::marathon::request::Embed;
use crate::marathon::write::{self, task};
use axum::response::IntoResponse;
use tepui_apps::{AppView, Change, PathId, Reply, Request, Selection};
use tepui_core::access::Action;
use tepui_core::ids::{AgentId, TaskId};
use tepui_core::model::TaskState;
use tepui_formats::marathon::read;

pub async fn of_all(call: &Call) -> Answer {
    of_group(call, PathId::root()).await
}

async fn of_group(call: &Call, group: PathId) -> Answer {
    let embed = Embed::default().with(&call.query);
    let mut apps = call.read(move |services, _| services.apps(&group)).await?;
    apps.retain(|view| embed.shows(view));
    list(call, apps).await
}

pub async fn of_app(call: &Call, id: &str) -> Answer {
    if let Some(group) = id.strip_suffix("/*") {
        return of_group(call, existing("Group", group)?).await;
    }
    let id = existing("App", id)?;
    call.require(Action::ViewApps, &id)?;
    let view = call
        .read(move |services, _| services.app(&id).ok_or(id))
        .await?;
    list(call, vec![view.map_err(|id| Error::unknown("App", id))?]).await
}

async fn list(call: &Call, mut apps: Vec<AppView>) -> Answer {
    apps.retain(|view| sees(&call.caller, &view.definition.app.id));
    let size = apps.iter().map(|view| 50 + view.tasks.len() * 400).sum();
    let accepted = call.header("accept").unwrap_or_default();
    if accepted.contains("text/plain") && !accepted.contains("application/json") {
        return aside(size, move || task::table(&apps).into_response()).await;
    }
    let mut states = Vec::new();
    for status in call.query.all("status").chain(call.query.all("status[]")) {
        match status.to_lowercase().as_str() {
            "running" => states.push(TaskState::Running),
            "staging" => states.extend([TaskState::Staging, TaskState::Starting]),
            _ => {
                let message = format!("The status must be running or staging, not '{status}'.");
                return Err(Error::bad_request(message));
            }
        }
    }
    let with_tepui = Embed::default().with(&call.query).tepui;
    aside(size, move || {
        let tasks = apps
            .iter()
            .flat_map(|view| view.tasks.values().map(move |task| (task, view)))
            .filter(|(task, _)| states.is_empty() || states.contains(&task.state()));
        json(write::object(|json| {
            json.objects("tasks", tasks, |json, (one, view)| {
                task::task(json, one, &view.definition.app, with_tepui);
            });
        }))
    })
    .await
}

pub async fn kill_of_app(call: &Call, id: &str) -> Answer {
    let host = call
        .query
        .text("host")
        .filter(|host| *host != "*")
        .map(str::to_owned);
    let id = existing("App", id)?;
    kill(call, Selection::App { id, host }).await
}

pub async fn kill_one(call: &Call, id: &str, task: &str) -> Answer {
    let task = TaskId::new(task).map_err(|_| Error::unknown("Task", tepui_http::excerpt(task)))?;
    kill(call, Selection::Task(existing("App", id)?, task)).await
}

pub async fn kill_listed(call: &Call) -> Answer {
    let texts = call.body(|body| {
        let problems = read::Problems::default();
        problems.or(problems.root(body).at("ids").required().strings())
    });
    let texts = texts.await?;
    let ids: Result<_, _> = texts.iter().map(|text| valid_task_id(text)).collect();
    kill(call, Selection::Tasks(ids?)).await
}

fn valid_task_id(text: &str) -> Result<TaskId, Error> {
    match TaskId::new(text) {
        Ok(id) if PathId::of_task(&id).is_some() => Ok(id),
        _ => {
            let text = tepui_http::excerpt(text);
            Err(Error::bad_request(format!("Invalid task id '{text}'.")))
        }
    }
}

async fn kill(call: &Call, tasks: Selection) -> Answer {
    let wipe = call.query.flag("wipe", false)?;
    if call.query.flag("scale", false)? {
        if wipe {
            return Err(Error::bad_request(
                "You cannot use scale and wipe at the same time.",
            ));
        }
        return call.deploy(Change::KillAndScale(tasks)).await;
    }
    call.refuse_dry_run()?;
    // Wiping destroys the app's data, so it requires more than the permission to kill tasks.
    let action = if wipe {
        Action::ManageData
    } else {
        Action::KillTasks
    };
    call.require_tasks(action, &tasks)?;
    let is_one = matches!(tasks, Selection::Task(..));
    let Reply::Killed(killed) = call.ask(Request::Kill { tasks, wipe }).await? else {
        unreachable!("the answer to a kill is Reply::Killed");
    };
    aside(killed.len() * 400, move || {
        json(write::object(|json| match &killed[..] {
            [one] if is_one => json.object("task", |json| {
                task::task(json, one, &one.definition.app, false);
            }),
            all => json.objects("tasks", all, |json, one| {
                task::task(json, one, &one.definition.app, false);
            }),
        }))
    })
    .await
}

/// Handles `POST /v2/moves`, which starts to move the listed tasks to other agents.
pub async fn start_moves(call: &Call) -> Answer {
    call.refuse_dry_run()?;
    let moves = call.body(|body| {
        let problems = read::Problems::default();
        let list = problems.root(body).at("moves").required();
        let one = |item: read::Field<'_>| {
            let task = item.at("taskId").required();
            let agent = item.at("agentId");
            let task_id = TaskId::new(task.text()?).map_err(|why| task.invalid(why.to_string()));
            let to = agent.text().map(AgentId::new).transpose();
            Some((
                task_id.ok()?,
                to.map_err(|why| agent.invalid(why.to_string())).ok()?,
            ))
        };
        problems.or(list.objects().filter_map(one).collect::<Vec<_>>())
    });
    let moves = moves.await?;
    let tasks = moves.iter().map(|(task_id, _)| task_id.clone());
    call.require_tasks(Action::KillTasks, &Selection::Tasks(tasks.collect()))?;
    call.ask(Request::Move(moves)).await?;
    Ok(json(b"{}".to_vec()))
}
