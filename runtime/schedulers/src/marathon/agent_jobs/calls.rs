//! Makes an [`AgentCall`] over HTTP.

use super::place;
use crate::marathon::load::agent_address;
use axum::body::Bytes;
use axum::http::{Method, StatusCode};
use http_body_util::{BodyExt, Full, Limited};
use serde::Deserialize;
use serde_json::{Value, json};
use std::io;
use std::sync::Arc;
use tepui_apps::{
    AgentCall, AgentError, AgentErrorKind, AgentRequest, AgentResponse, BackupCommand, BackupLabel,
    ExchangedVolume, PlaceWork, StoredBackup, Transfer, VolumeSet,
};
use tepui_core::time::Wall;
use tepui_http::secure::{Expect, connect};
use tepui_http::{Link, encoded};
use tepui_process::net::socket::TcpTimeouts;
use tepui_restic::api;
use tepui_workload::Agent;
use tokio::time::{sleep, timeout};

/// The maximum response size, enough for the 10,000 backups that an agent may have.
const ANSWER_BYTES_MAX: usize = 16 << 20;

/// The scheduler that makes the calls.
#[derive(Clone, Debug)]
pub struct Caller {
    /// The framework's name, which marks this scheduler's backups on the agents.
    pub name: Arc<str>,
}

/// `master` is the leader's address.
pub async fn make(
    call: &AgentCall,
    scheduler: &Caller,
    master: Option<&str>,
) -> Result<AgentResponse, AgentError> {
    if !call.delay.is_zero() {
        sleep(call.delay).await;
    }
    let (method, path, body) = match &call.request {
        AgentRequest::InPlace(repository, work) => {
            let (path, order) = place::order(scheduler, master, repository, work).await?;
            (Method::POST, path, json!(order))
        }
        request => encode(request, scheduler),
    };
    let sent = timeout(call.timeout, send(&call.agent, method, &path, &body)).await;
    let other = |error: io::Error| AgentError {
        kind: AgentErrorKind::Other,
        why: error.to_string(),
    };
    let (status, body) = sent
        .map_err(|_| AgentError::no_response())?
        .map_err(|error| AgentError {
            kind: AgentErrorKind::Other,
            why: format!("the agent does not respond ({error})"),
        })?;
    if status == StatusCode::OK {
        return decode(&call.request, &body).map_err(other);
    }
    let why = match String::from_utf8_lossy(&body).trim() {
        "" if status == StatusCode::NOT_FOUND => String::from("upgrade this agent first"),
        why => why.chars().take(1000).collect(),
    };
    let kind = match status.as_u16() {
        404 | 409 | 503 => AgentErrorKind::NotReady,
        502 => AgentErrorKind::OfSource,
        api::STATUS_DAMAGED => AgentErrorKind::Damaged,
        _ => AgentErrorKind::Other,
    };
    Err(AgentError { kind, why })
}

/// The parameters by which an agent's routes name volumes.
pub(super) fn volumes_query(volumes: &VolumeSet) -> String {
    let ids = Vec::from_iter(volumes.ids().map(|id| encoded(&id))).join(",");
    format!("role={}&ids={ids}", encoded(volumes.role.as_str()))
}

/// The same for a request that fills the volumes.
pub fn filling_query(volumes: &VolumeSet, is_unsized: bool) -> String {
    let limit = if is_unsized { "&unsized=true" } else { "" };
    format!("{}{limit}", volumes_query(volumes))
}

fn exchange_path(transfer: &Transfer, from: &ExchangedVolume) -> String {
    let to = transfer.spare.ids().next().unwrap_or_default();
    let mut path = format!(
        "/volumes/exchange?role={}&from={}&to_role={}&to={}&operation={}",
        encoded(from.role.as_str()),
        encoded(&from.id),
        encoded(transfer.spare.role.as_str()),
        encoded(&to),
        transfer.procedure
    );
    if let Some(author) = &transfer.author {
        path.push_str("&author=");
        path.push_str(&encoded(author));
    }
    path
}

impl Caller {
    pub(super) fn command(&self, command: &BackupCommand) -> api::Command {
        api::Command {
            task_id: command.task_id.to_string(),
            text: command.text.clone(),
            timeout_seconds: u32::try_from(command.timeout.as_secs()).unwrap_or(u32::MAX),
            is_strict: true,
        }
    }
}

fn address_of(agent: &Agent) -> String {
    agent_address(&agent.hostname, agent.port)
}

fn encode(request: &AgentRequest, scheduler: &Caller) -> (Method, String, Value) {
    let command_of = |command| scheduler.command(command);
    let archive = |id: &str| format!("/backups/archive?id={}", encoded(id));
    let fill = |volumes| format!("/volumes/fill?{}", volumes_query(volumes));
    match request {
        AgentRequest::ListBackups => {
            // Agents of release 0.4.0 leave volumes their unused space only if they are told to.
            let path = String::from("/backups?strict=true");
            (Method::GET, path, Value::Null)
        }
        AgentRequest::DeleteBackup(id) => (Method::DELETE, archive(id), Value::Null),
        AgentRequest::ExportVolumes {
            volumes,
            is_live,
            command,
        } => {
            let command = command.as_ref().map(command_of);
            let path = format!("/backups/export?{}", volumes_query(volumes));
            let body = json!({ "live": is_live, "command": command });
            (Method::POST, path, body)
        }
        AgentRequest::ExportBackup(id) => {
            let path = format!("/backups/export?id={}", encoded(id));
            (Method::POST, path, Value::Null)
        }
        AgentRequest::StoreBackup {
            label,
            export,
            wait,
            has_command,
        } => {
            let body = json!({
                "label": {
                    "scheduler": &*scheduler.name,
                    "volume": &*label.volume,
                    "serial": label.serial,
                    "taken_at": label.taken_at.0,
                },
                "source": address_of(&export.source),
                "ticket": export.ticket,
                "wait_seconds": wait.as_secs(),
                "has_command": has_command,
                "is_strict": true,
            });
            (Method::PUT, archive(&label.id), body)
        }
        AgentRequest::VerifyBackup(id) => {
            let path = format!("/backups/verify?id={}", encoded(id));
            (Method::POST, path, Value::Null)
        }
        AgentRequest::InPlace(..) => unreachable!("this request needs credentials"),
        AgentRequest::CheckData(volumes, command) => {
            let path = format!("/volumes/check?{}", volumes_query(volumes));
            (Method::POST, path, json!(command_of(command)))
        }
        AgentRequest::Inspect(volumes) => (Method::GET, fill(volumes), Value::Null),
        AgentRequest::InspectAndReach(volumes, source) => {
            let path = format!("{}&source={}", fill(volumes), encoded(&address_of(source)));
            (Method::GET, path, Value::Null)
        }
        AgentRequest::Exchange {
            transfer,
            from,
            is_undone,
        } => {
            let method = if *is_undone {
                Method::DELETE
            } else {
                Method::POST
            };
            (method, exchange_path(transfer, from), Value::Null)
        }
        AgentRequest::Fill(transfer, export) => {
            let body = json!({
                "source": address_of(&export.source),
                "ticket": export.ticket,
                "command": transfer.step.command().map(command_of),
                "keeps_set_id": transfer.keeps_set_id,
                "operation": transfer.procedure.as_str(),
                "author": transfer.author,
            });
            let query = filling_query(&transfer.spare, transfer.is_unsized);
            (Method::POST, format!("/volumes/fill?{query}"), body)
        }
    }
}

/// The fields of all responses.
#[derive(Deserialize)]
struct Answer {
    agent_id: Option<String>,
    backups: Option<Vec<Listed>>,
    free_bytes: Option<u64>,
    ticket: Option<String>,
    bytes: Option<u64>,
    filled: Option<bool>,
    data_in: Option<String>,
    snapshots: Option<Vec<api::Label>>,
}

#[derive(Deserialize)]
struct Listed {
    id: String,
    scheduler: String,
    volume: String,
    serial: u64,
    taken_at: i64,
    bytes: u64,
}

fn decode(request: &AgentRequest, body: &[u8]) -> io::Result<AgentResponse> {
    let answer: Answer = serde_json::from_slice(body)?;
    let response = match request {
        AgentRequest::ListBackups => listing(answer),
        AgentRequest::InPlace(_, PlaceWork::List) => {
            let convert = |all: Vec<_>| all.into_iter().map(place::snapshot_of).collect();
            Some(AgentResponse::Snapshots(answer.snapshots.map(convert)))
        }
        AgentRequest::DeleteBackup(_)
        | AgentRequest::Fill(..)
        | AgentRequest::CheckData(..)
        | AgentRequest::InPlace(_, PlaceWork::Forget { .. } | PlaceWork::Fill(..)) => {
            Some(AgentResponse::Done)
        }
        AgentRequest::ExportVolumes { .. } | AgentRequest::ExportBackup(_) => {
            answer.ticket.map(AgentResponse::Ticket)
        }
        AgentRequest::StoreBackup { .. }
        | AgentRequest::VerifyBackup(_)
        | AgentRequest::InPlace(_, PlaceWork::Store(..) | PlaceWork::Verify(_)) => {
            answer.bytes.map(AgentResponse::Stored)
        }
        AgentRequest::Exchange { .. } => match answer.data_in.as_deref() {
            Some("from") => Some(AgentResponse::Exchanged { is_in_spare: false }),
            Some("to") => Some(AgentResponse::Exchanged { is_in_spare: true }),
            _ => None,
        },
        AgentRequest::Inspect(_) | AgentRequest::InspectAndReach(..) => {
            (answer.filled).map(|is_filled| AgentResponse::Inspected { is_filled })
        }
    };
    response.ok_or_else(|| io::Error::other("the agent's response lacks a field"))
}

fn listing(answer: Answer) -> Option<AgentResponse> {
    let mut backups = Vec::new();
    for one in answer.backups? {
        let label = BackupLabel {
            id: one.id.into(),
            volume: one.volume.into(),
            serial: one.serial,
            taken_at: Wall(one.taken_at),
        };
        let bytes = one.bytes;
        backups.push((one.scheduler, StoredBackup { label, bytes }));
    }
    Some(AgentResponse::Listing {
        agent_id: answer.agent_id?,
        backups,
        free_bytes: answer.free_bytes?,
    })
}

async fn send(
    agent: &Agent,
    method: Method,
    path: &str,
    body: &Value,
) -> io::Result<(StatusCode, Bytes)> {
    let address = address_of(agent);
    let wire = connect(&address, &Expect::Agent).await?;
    // A response may take hours, so TCP must detect a lost host.
    let _ = TcpTimeouts::HTTP.apply(wire.tcp());
    let body = match body {
        Value::Null => Bytes::new(),
        body => body.to_string().into(),
    };
    let request = hyper::Request::builder().method(method).uri(path);
    let request = request.body(Full::new(body)).map_err(io::Error::other)?;
    let link = Link::over(wire, &address).await?;
    let response = link.send(request).await.map_err(io::Error::other)?;
    let status = response.status();
    let body = Limited::new(response.into_body(), ANSWER_BYTES_MAX);
    let body = body.collect().await.map_err(io::Error::other)?;
    Ok((status, body.to_bytes()))
}
