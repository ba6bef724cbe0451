//! Moves app tasks to other agents. The scheduler starts each replacement before it kills the
//! original, and only while the command keeps repeating its request. Interrupting the command is
//! therefore safe.

pub mod drain;
pub mod rebalance;
pub mod routed;
mod survey;

use super::service::{Service, app_path, until};
use crate::failure::Failure;
use crate::session::Session;
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::ops::ControlFlow::{Break, Continue};
use survey::Status;
use tepui_api::time::Moment;

/// The maximum number of moves in one request.
const MOVES_AT_ONCE: usize = 500;

/// The maximum number of names listed in one sentence.
const NAMED: usize = 5;

/// Identifies an app by the index of its scheduler and the app's id.
type AppKey = (usize, String);

/// A task to be moved.
#[derive(Clone, Debug)]
struct Leaving {
    app: AppKey,
    task_id: String,
    /// The agent on which to start the replacement task. If `None`, the scheduler chooses.
    to: Option<String>,
    /// The line to print once the task has stopped.
    report: String,
}

fn read_app(
    session: &mut Session<'_, '_>,
    services: &mut [Service],
    (service, id): &AppKey,
) -> Result<Status, Failure> {
    #[derive(Deserialize)]
    struct AppResponse {
        app: Status,
    }
    let path = format!("{}?embed=tepui", app_path(id));
    let response = services[*service].exchange(session, "GET", &path, &Value::Null)?;
    // An app that was destroyed meanwhile has no tasks.
    if response.status == 404 {
        return Ok(Status::default());
    }
    Ok(session.parsed::<AppResponse>(&response.successful()?)?.app)
}

/// Repeats the move requests until all moved tasks have stopped.
fn carry_out(
    session: &mut Session<'_, '_>,
    services: &mut [Service],
    moves: Vec<Leaving>,
    end: Moment,
) -> Result<(), Failure> {
    let mut left: BTreeMap<AppKey, Vec<Leaving>> = BTreeMap::new();
    for one in moves {
        left.entry(one.app.clone()).or_default().push(one);
    }
    // Send the first request outside the retry loop, so that a refusal or a missing route fails
    // immediately.
    request(session, services, &left)?;
    until(session, end, |session| {
        request(session, services, &left)?;
        let mut waits = Vec::new();
        for (key, own) in &mut left {
            let app = read_app(session, services, key)?;
            let has_ended = |one: &mut Leaving| app.tasks.iter().all(|task| task.id != one.task_id);
            for one in own.extract_if(.., has_ended) {
                session.hint(format_args!("{}", session.shown(&one.report)));
            }
            let why = app
                .tepui
                .why
                .as_deref()
                .unwrap_or("its replacement is not ready yet");
            waits.extend(own.first().map(|_| format!("{}: {why}", key.1)));
        }
        left.retain(|_, own| !own.is_empty());
        Ok(waits.into_iter().next().map_or(Break(()), Continue))
    })
}

fn request(
    session: &mut Session<'_, '_>,
    services: &mut [Service],
    left: &BTreeMap<AppKey, Vec<Leaving>>,
) -> Result<(), Failure> {
    for (index, service) in services.iter_mut().enumerate() {
        let own = left.values().flatten().filter(|one| one.app.0 == index);
        let own =
            Vec::from_iter(own.map(|one| json!({ "taskId": one.task_id, "agentId": one.to })));
        for moves in own.chunks(MOVES_AT_ONCE) {
            service.call(session, "POST", "/v2/moves", &json!({ "moves": moves }))?;
        }
    }
    Ok(())
}

/// Joins the first few distinct names, and counts the rest.
fn some_of<'a>(names: impl IntoIterator<Item = &'a str>) -> String {
    let names = Vec::from_iter(std::collections::BTreeSet::from_iter(names));
    let text = names[..names.len().min(NAMED)].join(", ");
    match names.len().saturating_sub(NAMED) {
        0 => text,
        more => format!("{text} and {more} more"),
    }
}
