//! Calls that start, wait for, kill and remove containers, and calls that attach to them.

mod call;
mod command;
mod input;
mod output;
mod permissions;

use super::answer::{encoded, refused};
use super::{AgentHttp, model};
use crate::container::nested::{LaunchRequest, Name, NestedError};
use crate::container::session::Session;
use crate::container::stop::{Stop, StopOnDrop};
use axum::http::StatusCode;
use axum::response::Response;
use rustix::process::Signal;
use std::path::PathBuf;
use tepui_core::ids::ContainerId;
use tepui_mesos::convert::status::raw_exit_status;
use tepui_mesos::media::{Media, RECORDIO, Refusal};
use tepui_mesos::v1::agent::call::Type;
use tepui_mesos::v1::agent::{Call, Response as Answer, response};
use tepui_process::http::hangup::Hangup;
use tepui_process::http::reply::empty;

use call::{Part, part};
use output::output;

pub(super) use command::TaskCommand;
pub(super) use input::attach_input;
pub(super) use permissions::Sender;

fn shown(name: &[String]) -> String {
    name.join(".")
}

fn refusal(error: NestedError, name: &[String]) -> Refusal {
    let id = shown(name);
    match error {
        NestedError::Unknown => {
            let text = format!("Container {id} cannot be found");
            refused(StatusCode::NOT_FOUND, text)
        }
        NestedError::Exists => refused(StatusCode::ACCEPTED, ""),
        NestedError::Running => {
            let text = format!("Container {id} has not terminated yet");
            refused(StatusCode::INTERNAL_SERVER_ERROR, text)
        }
        NestedError::Failed(why) => Refusal::bad(why),
    }
}

/// Handles one agent API call about containers. `hangup` can close the connection on which the call
/// arrived.
pub(super) async fn serve(
    agent: &AgentHttp,
    sender: &Sender,
    kind: Type,
    call: Call,
    media: Media,
    hangup: Hangup,
) -> Result<Response, Refusal> {
    if kind == Type::AttachContainerInput {
        let text =
            format!("Expecting 'Content-Type' to be {RECORDIO} for ATTACH_CONTAINER_INPUT call");
        return Err(refused(StatusCode::UNSUPPORTED_MEDIA_TYPE, text));
    }
    let mut part = part(kind, call)?;
    let name = part.name.clone();
    let needs = part.launches.then(|| permissions::needs_of(agent, &part));
    sender.check(agent, kind, &name, needs.as_ref())?;
    part.needs = needs.unwrap_or_default().into();
    match kind {
        Type::LaunchNestedContainer | Type::LaunchContainer => {
            launch(agent, &name, part, None).await?;
            Ok(empty(StatusCode::OK))
        }
        Type::LaunchNestedContainerSession => {
            launch_session(agent, name, part, media, hangup).await
        }
        Type::AttachContainerOutput => {
            let session = session_of(agent, &name)?;
            Ok(output(agent, &session, media, hangup, None))
        }
        Type::WaitNestedContainer | Type::WaitContainer => wait(agent, kind, &name, media).await,
        Type::KillNestedContainer | Type::KillContainer => {
            kill(agent, &name, part.signal.unwrap_or(9)).await?;
            Ok(empty(StatusCode::OK))
        }
        _ => {
            let nested = agent.nested.clone();
            let own = name.clone();
            match aside(move || nested.remove(&own)).await {
                // Removing a container that no longer exists succeeds.
                Ok(()) | Err(NestedError::Unknown) => Ok(empty(StatusCode::OK)),
                Err(error) => Err(refusal(error, &name)),
            }
        }
    }
}

/// Runs `work`, which may block, on its own thread.
async fn aside(
    work: impl FnOnce() -> Result<(), NestedError> + Send + 'static,
) -> Result<(), NestedError> {
    let done = tepui_spawn::spawn_blocking(work).await;
    done.unwrap_or_else(|panic| Err(NestedError::Failed(panic.to_string())))
}

/// Starts a container that is killed when the response stream ends.
async fn launch_session(
    agent: &AgentHttp,
    name: Name,
    part: Part,
    media: Media,
    hangup: Hangup,
) -> Result<Response, Refusal> {
    let stop = Stop::default();
    // If the client disconnects, the server drops this function's future. That drops this value,
    // which cancels the start.
    let _left = StopOnDrop(stop.clone());
    let agent = agent.clone();
    // The client may also disconnect just after the container has started. A separate tokio task
    // therefore builds the response: it always completes, and dropping an unused response kills the
    // container.
    let answering = tepui_spawn::spawn(async move {
        launch(&agent, &name, part, Some(stop)).await?;
        let session = agent
            .nested
            .session(&name)
            .map_err(|error| refusal(error, &name))?;
        Ok(output(&agent, &session, media, hangup, Some(name)))
    });
    let answered = answering.await;
    answered.unwrap_or_else(|panic| Err(Refusal::bad(panic.to_string())))
}

/// Starts the nested or standalone container `name`. If the container belongs to a client's
/// session, `stop` can cancel the start.
async fn launch(
    agent: &AgentHttp,
    name: &Name,
    part: Part,
    stop: Option<Stop>,
) -> Result<(), Refusal> {
    let (around, user) = match name.split_last() {
        Some((_, around)) if !around.is_empty() => {
            let found = parent(agent, around).ok_or_else(|| {
                let text = format!("Unable to locate container {}", shown(around));
                Refusal::bad(text)
            })?;
            (Some(found.0), found.1)
        }
        _ => (None, String::new()),
    };
    let wanted = LaunchRequest {
        name: name.clone(),
        around,
        command: part.command.unwrap_or_default(),
        container: part.container,
        user,
        session: stop.is_some(),
        share: part.share,
        stop: stop.unwrap_or_default(),
        needs: part.needs,
    };
    let nested = agent.nested.clone();
    let launched = aside(move || nested.launch(&wanted)).await;
    launched.map_err(|error| refusal(error, name))
}

/// The sandbox and the user of the container in which another one will be nested.
fn parent(agent: &AgentHttp, name: &[String]) -> Option<(PathBuf, String)> {
    let history = agent.history.lock();
    let mut executors = history
        .frameworks
        .iter()
        .flat_map(|(id, framework)| {
            framework
                .executors
                .values()
                .map(move |e| (id, framework, e))
        })
        .filter(|(_, _, e)| Some(e.container_id.as_str()) == name.first().map(String::as_str));
    let Some((framework_id, framework, executor)) = executors.next() else {
        drop(history);
        // The name does not belong to an executor. It may be a standalone container, which can also
        // have nested containers.
        return agent
            .nested
            .sandbox(name)
            .map(|sandbox| (sandbox, String::new()));
    };
    let of_framework = framework.info.as_ref().map_or("", |info| &info.user);
    let user = (agent.executors).user_name(&executor.info.command, of_framework);
    let root = agent.work_dir.root();
    let sandbox = model::directory(root, history.agent_id.as_ref(), framework_id, executor);
    match name.len() {
        1 => Some((PathBuf::from(sandbox), user.to_owned())),
        // The parent was started through this API, or it is the container of one of the executor's
        // tasks.
        _ => Some((agent.nested.sandbox(name)?, user.to_owned())),
    }
}

/// Signals a container that was started through this API, or an executor's container.
async fn kill(agent: &AgentHttp, name: &Name, signal: i32) -> Result<(), Refusal> {
    let unknown = || {
        let id = shown(name);
        let text = format!("Container '{id}' cannot be found (or is already killed)");
        refused(StatusCode::NOT_FOUND, text)
    };
    match agent.nested.kill(name, signal) {
        Err(NestedError::Unknown) if name.len() == 1 => {}
        Err(NestedError::Unknown) => return Err(unknown()),
        result => return result.map_err(|error| refusal(error, name)),
    }
    let id = ContainerId::new(&name[0]).map_err(|_| unknown())?;
    let named = Signal::from_named_raw(signal);
    let signal = named.ok_or_else(|| Refusal::bad(format!("there is no signal {signal}")))?;
    match agent.executors.signal(&id, signal) {
        true => Ok(()),
        false => Err(unknown()),
    }
}

async fn wait(
    agent: &AgentHttp,
    kind: Type,
    name: &Name,
    media: Media,
) -> Result<Response, Refusal> {
    let ended = agent.nested.wait(name).await;
    let ended = ended.map_err(|error| refusal(error, name))?;
    // A container whose status is not known counts as killed.
    let raw = raw_exit_status(ended.status.unwrap_or(128 + 9));
    let mut answer = Answer::default();
    if kind == Type::WaitContainer {
        answer.r#type = Some(response::Type::WaitContainer);
        answer.wait_container = Some(response::WaitContainer {
            exit_status: Some(raw),
            ..response::WaitContainer::default()
        });
    } else {
        answer.r#type = Some(response::Type::WaitNestedContainer);
        answer.wait_nested_container = Some(response::WaitNestedContainer {
            exit_status: Some(raw),
            ..response::WaitNestedContainer::default()
        });
    }
    Ok(encoded(media.answer, &answer))
}

/// The input and output of a container that was started with a session, or that has a terminal.
/// Other containers write to files.
fn session_of(agent: &AgentHttp, name: &Name) -> Result<Session, Refusal> {
    agent.nested.session(name).map_err(|error| {
        // As in Mesos, return this error whenever the outermost container exists, even if the
        // nested one does not.
        if parent(agent, &name[..1]).is_some() {
            let text = "I/O switchboard server was disabled for this container";
            return refused(StatusCode::INTERNAL_SERVER_ERROR, text);
        }
        refusal(error, name)
    })
}
