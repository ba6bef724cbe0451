//! The backups that this agent stores. `GET /backups` lists them, and `GET /backups/archive?id=ID`
//! returns one. For a scheduler, `PUT` to that path fetches a new one from another agent, and
//! `DELETE` deletes one. `POST /backups/verify?id=ID` reads one.

use super::super::AgentHttp;
use super::download::{archive_response, send_failure};
use super::export::{self, Ticket};
use super::loading;
use super::upload::{Source, receive};
use super::{CHUNK_BYTES, CHUNKS_MAX, TRANSFERS, fill, on_thread, place};
use crate::container::volumes::app_of_key;
use crate::container::volumes::backups::{BackupId, BackupStore, Label, Promises, Stored};
use axum::Extension;
use axum::body::{Body, Bytes};
use axum::extract::State;
use axum::http::request::Parts;
use axum::http::{Method, Request, StatusCode};
use axum::response::Response;
use axum::routing::{get, post};
use http_body_util::{BodyExt, Full, Limited};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::json;
use std::io::{self, BufReader};
use std::time::Duration;
use tepui_core::access::{Action, Object};
use tepui_core::agent::backup_space::Admission;
use tepui_core::ids::AgentId;
use tepui_http::Link;
use tepui_http::secure::{Expect, Name, connect};
use tepui_http::server::Routes;
use tepui_process::access::{Caller, Need};
use tepui_process::http::ending;
use tepui_process::http::hangup::Hangup;
use tepui_process::http::reply::{Answered, Parameters, json, text};
use tepui_process::net::socket::TcpTimeouts;
use tepui_restic::api;
use tokio::sync::{Semaphore, mpsc};
use tokio::time::timeout;

const LIST: &str = "/backups";
const ARCHIVE: &str = "/backups/archive";
const VERIFY: &str = "/backups/verify";

/// Limits the threads for listings and deletions, which a hung disk would accumulate.
static DISK_CALLS: Semaphore = Semaphore::const_new(8);
/// Limits the backups that are received at a time. It is not shared with the transfers that send,
/// so that two agents never wait for each other.
static RECEIVING: Semaphore = Semaphore::const_new(4);
/// The same for those with a command, which may take hours before it sends anything.
static AWAITING_COMMANDS: Semaphore = Semaphore::const_new(super::reading::COMMANDS_MAX);
static VERIFYING: Semaphore = Semaphore::const_new(2);

const BODY_TIMEOUT: Duration = Duration::from_secs(10);
const REASON_BYTES_MAX: usize = 64 << 10;
/// The maximum length of a name in a label.
const NAME_BYTES_MAX: usize = 512;

pub(in super::super) fn routes() -> Routes<AgentHttp> {
    Routes::new()
        .route(LIST, get(list))
        .route(ARCHIVE, get(send).put(fetch).delete(delete))
        .route(VERIFY, post(verify))
        .route(api::WORK, post(place::work))
        .route(export::EXPORT, post(export::register))
        .route(export::TRANSFER, post(export::transfer))
        .route(fill::PATH, get(fill::inspect).post(fill::fetch))
        .route(loading::CHECK, post(loading::check))
}

/// What the gate requires for these routes. Only schedulers change backups, so that each change has
/// an event. The handlers also check the permission for the app, or the ticket.
pub(in super::super) fn need(head: &Parts) -> Option<Need> {
    match head.uri.path() {
        LIST => Some(Need::Partly(Action::ViewContainers)),
        ARCHIVE if head.method == Method::GET => Some(Need::Partly(Action::ManageData)),
        ARCHIVE
        | VERIFY
        | api::WORK
        | export::EXPORT
        | export::TRANSFER
        | fill::PATH
        | loading::CHECK => Some(Need::Node),
        _ => None,
    }
}

/// The gate admits every node, but an agent's certificate only entitles it to redeem a ticket.
pub(in crate::http) fn refuse_agents(caller: &Caller) -> Result<(), Response> {
    if matches!(caller.node(), Some(Name::Agent { .. })) {
        caller.require(Action::ManageData, &Object::CLUSTER)?;
    }
    Ok(())
}

pub(in crate::http) async fn read_json<T: DeserializeOwned>(
    agent: &AgentHttp,
    body: Body,
) -> Result<T, Response> {
    let bytes = agent.bodies.read(body, BODY_TIMEOUT).await?;
    serde_json::from_slice(&bytes).map_err(|why| text(StatusCode::BAD_REQUEST, why.to_string()))
}

async fn on_disk<T: Send + 'static>(
    agent: &AgentHttp,
    promises: Promises,
    work: impl FnOnce(&BackupStore) -> io::Result<T> + Send + 'static,
) -> Result<T, Response> {
    let permit = DISK_CALLS.acquire().await.map_err(|_| ending())?;
    let work_dir = agent.work_dir.clone();
    let done = on_thread(move || {
        let _permit = permit;
        work(&BackupStore::new(work_dir.root(), &promises))
    });
    let result = done.await.map_err(|_| ending())?;
    result.map_err(|error| text(StatusCode::INTERNAL_SERVER_ERROR, error.to_string()))
}

fn id_in(asked: &Parameters) -> Result<BackupId, Response> {
    let id = asked.get("id").and_then(BackupId::parse);
    id.ok_or_else(|| text(StatusCode::BAD_REQUEST, "name the backup as ?id=ID"))
}

/// Requires the permission for the data of a backup's app. `done` starts the audit line.
fn require(caller: &Caller, label: &Label, asked: &Parameters, done: &str) -> Result<(), Response> {
    match app_of_key(&label.volume) {
        Some(app) => caller.require(Action::ManageData, &Object::app(&app))?,
        None => caller.require(Action::Administer, &Object::CLUSTER)?,
    }
    let id = asked.get("id").unwrap_or_default();
    caller.specify(&format!("{done} backup {id} of volume {}", label.volume));
    Ok(())
}

async fn find(agent: &AgentHttp, id: &BackupId) -> Result<Option<Stored>, Response> {
    let id = id.clone();
    on_disk(agent, Promises::default(), move |store| store.get(&id)).await
}

async fn list(State(agent): State<AgentHttp>, caller: Caller) -> Answered {
    let promises = agent.promises(&[]).await;
    let (mut backups, free_bytes) = on_disk(&agent, promises, BackupStore::list).await?;
    backups.retain(|one| match app_of_key(&one.label.volume) {
        Some(app) => caller.may(Action::ViewContainers, &Object::app(&app)),
        None => caller.sees_all(),
    });
    let agent_id = agent.history.lock().agent_id.clone();
    let agent_id = agent_id.as_ref().map(AgentId::as_str);
    let listing = json!({ "agent_id": agent_id, "backups": backups, "free_bytes": free_bytes });
    Ok(json(&listing, None))
}

async fn send(
    State(agent): State<AgentHttp>,
    Extension(hangup): Extension<Hangup>,
    caller: Caller,
    asked: Parameters,
) -> Answered {
    let id = readable(&agent, &caller, &asked).await?;
    respond_with(&agent, hangup, id).await
}

/// Checks that the requested backup exists, and that the caller may read it.
pub(super) async fn readable(
    agent: &AgentHttp,
    caller: &Caller,
    asked: &Parameters,
) -> Result<BackupId, Response> {
    let id = id_in(asked)?;
    let missing = || text(StatusCode::GONE, "it has no such backup");
    let stored = find(agent, &id).await?.ok_or_else(missing)?;
    require(caller, &stored.label, asked, "read")?;
    Ok(id)
}

/// Responds with the archive of a backup.
pub(super) async fn respond_with(agent: &AgentHttp, hangup: Hangup, id: BackupId) -> Answered {
    let busy = "it transfers too many volumes: try again";
    let permit = TRANSFERS
        .try_acquire()
        .map_err(|_| text(StatusCode::SERVICE_UNAVAILABLE, busy))?;
    let file = on_disk(agent, Promises::default(), move |store| store.open(&id)).await?;
    Ok(archive_response(hangup, None, move |mut sink| {
        let _permit = permit;
        let file = BufReader::with_capacity(CHUNK_BYTES, file);
        if let Err(error) = tepui_images::volume::copy_verified(file, &mut sink) {
            send_failure(&sink, &error);
        }
    }))
}

async fn verify(State(agent): State<AgentHttp>, caller: Caller, asked: Parameters) -> Answered {
    refuse_agents(&caller)?;
    let id = readable(&agent, &caller, &asked).await?;
    caller.audit_only_refusals();
    let permit = VERIFYING.acquire().await.map_err(|_| ending())?;
    let store = BackupStore::new(agent.work_dir.root(), &Promises::default());
    let read = on_thread(move || {
        let _permit = permit;
        store.verify(&id)
    });
    match read.await.map_err(|_| ending())? {
        Ok(bytes) => Ok(json(&json!({ "bytes": bytes }), None)),
        Err(error) if error.kind() == io::ErrorKind::InvalidData => {
            Err(text(StatusCode::FAILED_DEPENDENCY, error.to_string()))
        }
        Err(error) => Err(text(StatusCode::INTERNAL_SERVER_ERROR, error.to_string())),
    }
}

async fn delete(State(agent): State<AgentHttp>, caller: Caller, asked: Parameters) -> Answered {
    refuse_agents(&caller)?;
    let id = id_in(&asked)?;
    if let Some(stored) = find(&agent, &id).await? {
        require(&caller, &stored.label, &asked, "deleted")?;
        on_disk(&agent, Promises::default(), move |store| store.delete(&id)).await?;
        tracing::info!("deleted backup {} of {}", stored.id, stored.label.volume);
    }
    Ok(json(&json!({}), None))
}

#[derive(Deserialize)]
struct Order {
    label: Label,
    /// The `host:port` of the agent with the volumes.
    source: String,
    ticket: String,
    /// How long that agent may take to respond.
    wait_seconds: u32,
    #[serde(default)]
    has_command: bool,
}

/// Responds with 502 if the other agent is at fault.
async fn fetch(
    State(agent): State<AgentHttp>,
    caller: Caller,
    asked: Parameters,
    body: Body,
) -> Answered {
    refuse_agents(&caller)?;
    let id = id_in(&asked)?;
    let order: Order = read_json(&agent, body).await?;
    require(&caller, &order.label, &asked, "stored")?;
    if order.label.scheduler.len().max(order.label.volume.len()) > NAME_BYTES_MAX {
        return Err(text(StatusCode::BAD_REQUEST, "the label is too long"));
    }
    let existing = find(&agent, &id).await?;
    match Admission::of(&order.label, existing.as_ref().map(|one| &one.label)) {
        Admission::Confirm => {
            let bytes = existing.map(|one| one.bytes);
            return Ok(json(&json!({ "bytes": bytes }), None));
        }
        Admission::Refuse => return Err(text(StatusCode::CONFLICT, "another backup has this id")),
        Admission::Fetch => {}
    }
    let limit = match order.has_command {
        true => &AWAITING_COMMANDS,
        false => &RECEIVING,
    };
    let permit = limit.acquire().await.map_err(|_| ending())?;
    let redemption = Redemption {
        source: &order.source,
        ticket: &order.ticket,
        wait: Duration::from_secs(order.wait_seconds.into()),
        when_not_ready: StatusCode::BAD_GATEWAY,
    };
    let mut archive = redemption.send().await?;
    let (sender, chunks) = mpsc::channel(CHUNKS_MAX);
    let work_dir = agent.work_dir.clone();
    let promises = agent.promises(&[]).await;
    let stored = on_thread(move || {
        let _permit = permit;
        let store = BackupStore::new(work_dir.root(), &promises);
        let rest = Bytes::new();
        store.receive(&id, &order.label, Source { chunks, rest })
    });
    // If the scheduler disconnects, this future is dropped, and the archive is incomplete.
    let is_whole = receive(&mut archive, sender).await;
    match stored.await.map_err(|_| ending())? {
        Ok(bytes) => Ok(json(&json!({ "bytes": bytes }), None)),
        Err(_) if !is_whole => Err(redemption.broken()),
        Err(error) if error.kind() == io::ErrorKind::InvalidData => {
            Err(text(StatusCode::BAD_GATEWAY, error.to_string()))
        }
        Err(error) => Err(text(StatusCode::INTERNAL_SERVER_ERROR, error.to_string())),
    }
}

/// The request for an archive that another agent has agreed to export.
pub(super) struct Redemption<'a> {
    /// The `host:port` of that agent.
    pub source: &'a str,
    pub ticket: &'a str,
    /// How long that agent may take to respond.
    pub wait: Duration,
    /// The status of the error if that agent is busy, or still has a task on the volumes.
    pub when_not_ready: StatusCode,
}

impl Redemption<'_> {
    /// The error if the archive has not arrived in full.
    pub(super) fn broken(&self) -> Response {
        let why = format!("the connection to {} broke during the copy", self.source);
        text(StatusCode::BAD_GATEWAY, why)
    }

    /// Presents the ticket, and returns the body with the archive.
    pub(super) async fn send(&self) -> Result<Body, Response> {
        let address = self.source;
        let sending = async {
            let wire = connect(address, &Expect::Agent).await?;
            // The response starts only after the command. Until then, TCP detects a lost host.
            let _ = TcpTimeouts::HTTP.apply(wire.tcp());
            let ticket = self.ticket.to_owned();
            let body = Full::new(Bytes::from(serde_json::to_vec(&Ticket { ticket })?));
            let request = Request::post(export::TRANSFER).body(body);
            let link = Link::over(wire, address).await?;
            let sent = link.send(request.map_err(io::Error::other)?).await;
            sent.map_err(io::Error::other)
        };
        let sent = timeout(self.wait, sending).await;
        let sent = sent.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()));
        let response = sent.map_err(|error| {
            let why = format!("it cannot reach {address}: {error}");
            text(StatusCode::GATEWAY_TIMEOUT, why)
        })?;
        if response.status() == StatusCode::OK {
            return Ok(Body::new(response.into_body()));
        }
        let status = response.status();
        let reason = Limited::new(response.into_body(), REASON_BYTES_MAX).collect();
        let why = match timeout(BODY_TIMEOUT, reason).await {
            Ok(Ok(reason)) => String::from_utf8_lossy(&reason.to_bytes()).into_owned(),
            _ => status.to_string(),
        };
        match status {
            StatusCode::CONFLICT | StatusCode::SERVICE_UNAVAILABLE => {
                Err(text(self.when_not_ready, why))
            }
            _ => Err(text(StatusCode::BAD_GATEWAY, why)),
        }
    }
}
