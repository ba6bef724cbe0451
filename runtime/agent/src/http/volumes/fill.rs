//! `/volumes/fill?role=ROLE&ids=ID,ID`, for the scheduler that moves or restores volumes. `POST`
//! fills empty volumes from another agent's [export](super::export). `GET` checks that volumes
//! exist with their data, and returns whether they were filled. With `&source=HOST:PORT`, it also
//! checks that this agent can connect to that one.

use super::super::AgentHttp;
use super::backups::{Redemption, read_json, refuse_agents};
use super::loading::Destination;
use super::upload::{receive, unpacking};
use super::{CHUNKS_MAX, admit, on_thread};
use crate::container::volumes::transfer::{Format, VolumeLocation};
use axum::body::Body;
use axum::extract::State;
use axum::http::StatusCode;
use parking_lot::Mutex;
use serde::Deserialize;
use serde_json::json;
use std::collections::VecDeque;
use std::time::Duration;
use tepui_http::excerpt;
use tepui_http::secure::{Expect, connect};
use tepui_process::access::Caller;
use tepui_process::http::ending;
use tepui_process::http::reply::{Answered, Parameters, json, text};
use tepui_restic::api::Command;
use tokio::sync::mpsc;
use tokio::time::timeout;

pub(super) const PATH: &str = "/volumes/fill";

/// How long the other agent may take to start its response.
const SOURCE_TIMEOUT: Duration = Duration::from_secs(60);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
const FILLED_MAX: usize = 1024;

/// The ids of the volumes that were filled last. An archive without files leaves no other trace.
static FILLED: Mutex<VecDeque<String>> = Mutex::new(VecDeque::new());

pub(super) fn remember(ids: &[String]) {
    let mut filled = FILLED.lock();
    filled.extend(ids.iter().cloned());
    let surplus = filled.len().saturating_sub(FILLED_MAX);
    filled.drain(..surplus);
}

/// Lets a move fail before it has stopped anything.
async fn reach(source: &str) -> Result<(), axum::response::Response> {
    let why = match timeout(CONNECT_TIMEOUT, connect(source, &Expect::Agent)).await {
        Ok(Ok(_)) => return Ok(()),
        Ok(Err(error)) => error.to_string(),
        Err(_) => String::from("timed out"),
    };
    let why = format!("it cannot reach {}: {why}", excerpt(source));
    Err(text(StatusCode::GATEWAY_TIMEOUT, why))
}

pub(super) async fn inspect(
    State(agent): State<AgentHttp>,
    caller: Caller,
    asked: Parameters,
) -> Answered {
    refuse_agents(&caller)?;
    let (named, stored, permit) = admit(&agent, &caller, &asked).await?;
    caller.audit_only_refusals();
    let has_files = on_thread(move || {
        let _permit = permit;
        !stored.iter().all(VolumeLocation::is_empty)
    });
    let has_files = has_files.await.map_err(|_| ending())?;
    if let Some(source) = asked.get("source") {
        reach(source).await?;
    }
    let is_remembered = named.ids.iter().all(|id| FILLED.lock().contains(id));
    Ok(json(&json!({ "filled": has_files || is_remembered }), None))
}

#[derive(Deserialize)]
struct Order {
    /// The `host:port` of the agent with the data.
    source: String,
    ticket: String,
    /// Whether the operation's author is an administrator.
    keeps_set_id: bool,
    /// Loads the export, which is a dump.
    command: Option<Command>,
    operation: String,
    author: Option<String>,
}

/// Responds with 502 if the other agent is at fault, and with 503 if it is not ready.
pub(super) async fn fetch(
    State(agent): State<AgentHttp>,
    caller: Caller,
    asked: Parameters,
    body: Body,
) -> Answered {
    refuse_agents(&caller)?;
    let order: Order = read_json(&agent, body).await?;
    let destination = Destination::open(&agent, &caller, &asked, order.command).await?;
    let by = order.author.as_deref().map(excerpt);
    caller.specify(&format!(
        "filled volume {} from {} in operation {}{}",
        destination.ids(),
        excerpt(&order.source),
        excerpt(&order.operation),
        by.map(|author| format!(" of {author}")).unwrap_or_default()
    ));
    let redemption = Redemption {
        source: &order.source,
        ticket: &order.ticket,
        wait: SOURCE_TIMEOUT,
        when_not_ready: StatusCode::SERVICE_UNAVAILABLE,
    };
    let mut archive = redemption.send().await?;
    // A scheduler cannot grant more than it has.
    let is_trusted = order.keeps_set_id && caller.rights().is_admin();
    let (sender, chunks) = mpsc::channel(CHUNKS_MAX);
    // If the scheduler disconnects, both futures are dropped, and the archive is incomplete.
    let completed = destination.complete(&agent, unpacking(chunks, Format::Saved, is_trusted));
    let (is_whole, completed) = tokio::join!(receive(&mut archive, sender), completed);
    if completed.is_err() && !is_whole {
        return Err(redemption.broken());
    }
    completed?;
    Ok(json(&json!({}), None))
}
