//! Carries out the scheduler's [`BackupJob`]s on the agents. The data itself goes directly from the
//! agent with the volumes to the agent that stores the backup.

use super::load::agent_address;
use crate::instance::{Instance, Leader};
use axum::body::Bytes;
use axum::http::{Method, StatusCode};
use http_body_util::{BodyExt, Full, Limited};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tepui_core::time::Wall;
use tepui_core::wire;
use tepui_http::secure::{Expect, connect};
use tepui_http::{Link, encoded};
use tepui_process::net::socket::TcpTimeouts;
use tepui_services::{
    BackupCopy, BackupJob, BackupLabel, BackupListing, BackupRequest, CopyFailure, Reply, Request,
    Services, StoredBackup,
};
use tepui_spawn::SpawnBoxed;
use tepui_workload::Agent;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

const INTERVAL: Duration = Duration::from_secs(1);
/// The pause after a result, in which further results are collected before the next poll.
const SETTLING: Duration = Duration::from_millis(100);
const LIST_TIMEOUT: Duration = Duration::from_secs(5);
const CALL_TIMEOUT: Duration = Duration::from_secs(60);
/// The time limit for a whole backup. Agents give up a transfer that stalls much earlier.
const COPY_TIMEOUT: Duration = Duration::from_secs(48 * 3600);
/// The maximum response size, enough for the 10,000 backups that an agent may have.
const ANSWER_BYTES_MAX: usize = 16 << 20;
/// The maximum length of a backup's id or of a volume's key in a listing.
const NAME_BYTES_MAX: usize = 512;

/// Identifies a job among those of one leader.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum JobKey {
    List(u64),
    Copy(Arc<str>),
    Delete(Arc<str>),
}

impl JobKey {
    fn of(job: &BackupJob) -> JobKey {
        match job {
            BackupJob::List { serial, .. } => JobKey::List(*serial),
            BackupJob::Copy(copy) => JobKey::Copy(Arc::clone(&copy.label.id)),
            BackupJob::Delete(backup) => JobKey::Delete(Arc::clone(&backup.label.id)),
        }
    }
}

/// Starts a tokio task that works whenever `instance` is the leader. `scheduler` is the framework's
/// name, which marks this scheduler's backups on the agents.
pub fn start(instance: &Instance<Services>, scheduler: &str) {
    let instance = instance.clone();
    let scheduler: Arc<str> = scheduler.into();
    tepui_spawn::spawn(async move {
        let mut activity = instance.activity(INTERVAL);
        while instance.statuses().has_changed().is_ok() {
            match instance.status().leader {
                Leader::This { term } => {
                    lead(&instance, term, &scheduler).await;
                    sleep(INTERVAL).await;
                }
                Leader::Unknown | Leader::Other { .. } => activity.wait().await,
            }
        }
    });
}

/// Works until the term ends. That drops the jobs in progress, and so their connections.
async fn lead(instance: &Instance<Services>, term: u64, scheduler: &Arc<str>) {
    let leads = || instance.status().leader == Leader::This { term };
    let mut running: JoinSet<(JobKey, BackupRequest)> = JoinSet::new();
    let mut started = BTreeSet::new();
    let mut activity = instance.activity(INTERVAL);
    while leads() && instance.statuses().has_changed().is_ok() {
        let polled = poll(instance).await;
        if polled.is_none() && running.is_empty() {
            activity.wait().await;
            continue;
        }
        for job in polled.unwrap_or_default() {
            let key = JobKey::of(&job);
            if started.insert(key.clone()) {
                let scheduler = Arc::clone(scheduler);
                running.spawn_boxed(async move { (key, carry_out(job, &scheduler).await) });
            }
        }
        let mut next = tokio::select! {
            Some(finished) = running.join_next() => Some(finished),
            () = sleep(INTERVAL) => None,
        };
        if next.is_some() {
            sleep(SETTLING).await;
        }
        while let Some(finished) = next {
            // After a panic, start all jobs again: it is not known which one has ended.
            let Ok((key, result)) = finished else { return };
            // If the result is not accepted, the next poll returns the job again.
            if leads() {
                let _ = instance.ask(Request::Backups(result)).await;
            }
            started.remove(&key);
            next = running.try_join_next();
        }
    }
}

/// Returns `None` if there is nothing to poll for until the scheduler's state or status changes.
async fn poll(instance: &Instance<Services>) -> Option<Vec<BackupJob>> {
    let has_work = instance.read(|services, _| services.has_backup_work());
    match has_work.await {
        Ok(true) => {}
        Ok(false) => return None,
        Err(_) => return Some(Vec::new()),
    }
    // A leader of the previous release would not know the records. Check this after the read,
    // because a new leader may not have received the releases of the other nodes before.
    if instance.status().has_nodes_before(wire::OF_0_3) {
        return None;
    }
    match instance.ask(Request::Backups(BackupRequest::Poll)).await {
        Ok(Ok(Reply::BackupJobs(jobs))) => Some(jobs),
        _ => Some(Vec::new()),
    }
}

async fn carry_out(job: BackupJob, scheduler: &str) -> BackupRequest {
    match job {
        BackupJob::List { agent, serial } => BackupRequest::Listed {
            listing: list(&agent, scheduler).await,
            agent_id: agent.id.clone(),
            serial,
        },
        BackupJob::Copy(order) => {
            let result = copy(&order, scheduler).await;
            if let Err(CopyFailure::Source(why) | CopyFailure::Target(why)) = &result {
                tracing::warn!("a backup of {} failed: {why:?}", order.label.volume);
            }
            let id = Arc::clone(&order.label.id);
            BackupRequest::Copied { id, result }
        }
        BackupJob::Delete(backup) => {
            let id = Arc::clone(&backup.label.id);
            let path = archive_path(&id);
            let sent = call::<Value>(&backup.agent, Method::DELETE, &path, &Value::Null);
            let is_done = matches!(timeout(CALL_TIMEOUT, sent).await, Ok(Ok(_)));
            BackupRequest::Deleted { id, is_done }
        }
    }
}

fn archive_path(id: &str) -> String {
    format!("/backups/archive?id={}", encoded(id))
}

fn address_of(agent: &Agent) -> String {
    agent_address(&agent.hostname, agent.port)
}

struct CallError {
    /// `None` if the agent did not respond.
    status: Option<StatusCode>,
    why: String,
}

impl<E: std::error::Error> From<E> for CallError {
    fn from(error: E) -> CallError {
        CallError {
            status: None,
            why: error.to_string(),
        }
    }
}

async fn call<T: DeserializeOwned>(
    agent: &Agent,
    method: Method,
    path: &str,
    body: &Value,
) -> Result<T, CallError> {
    let address = address_of(agent);
    let wire = connect(&address, &Expect::Agent).await?;
    // A response may take hours, so TCP must detect a lost host.
    let _ = TcpTimeouts::HTTP.apply(wire.tcp());
    let body = match body {
        Value::Null => Bytes::new(),
        body => body.to_string().into(),
    };
    let request = hyper::Request::builder().method(method).uri(path);
    let link = Link::over(wire, &address).await?;
    let response = link.send(request.body(Full::new(body))?).await?;
    let status = response.status();
    let body = Limited::new(response.into_body(), ANSWER_BYTES_MAX);
    let bytes = body.collect().await.map_err(io::Error::other)?.to_bytes();
    if status == StatusCode::OK {
        return Ok(serde_json::from_slice(&bytes)?);
    }
    let why = match String::from_utf8_lossy(&bytes).trim() {
        "" if status == StatusCode::NOT_FOUND => String::from("upgrade this agent first"),
        why => why.chars().take(1000).collect(),
    };
    let status = Some(status);
    Err(CallError { status, why })
}

#[derive(Deserialize)]
struct Listing {
    agent_id: String,
    backups: Vec<Listed>,
    free_bytes: u64,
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

async fn list(agent: &Agent, scheduler: &str) -> Option<BackupListing> {
    let asked = call::<Listing>(agent, Method::GET, "/backups", &Value::Null);
    let listing = timeout(LIST_TIMEOUT, asked).await.ok()?.ok()?;
    // Another agent may have taken over the address.
    if listing.agent_id != agent.id.as_str() {
        return None;
    }
    let mut backups = Vec::new();
    for one in listing.backups {
        if one.scheduler == scheduler && one.id.len().max(one.volume.len()) <= NAME_BYTES_MAX {
            let label = BackupLabel {
                id: one.id.into(),
                volume: one.volume.into(),
                serial: one.serial,
                taken_at: Wall(one.taken_at),
            };
            let bytes = one.bytes;
            backups.push(StoredBackup { label, bytes });
        }
    }
    Some(BackupListing {
        backups,
        free_bytes: listing.free_bytes,
    })
}

#[derive(Deserialize)]
struct Ticket {
    ticket: String,
}

#[derive(Deserialize)]
struct Received {
    bytes: u64,
}

async fn copy(order: &BackupCopy, scheduler: &str) -> Result<u64, CopyFailure> {
    let label = &order.label;
    let at_source = |why| CopyFailure::Source(format!("on {}, {why}", order.source.hostname));
    let at_target = |why| CopyFailure::Target(format!("on {}, {why}", order.target.hostname));
    let ids = (0..order.volumes).map(|index| encoded(&format!("{}.{index}", label.volume)));
    let ids = Vec::from_iter(ids).join(",");
    let role = encoded(order.role.as_str());
    let path = format!("/backups/export?role={role}&ids={ids}");
    let command = order.command.as_ref().map(|command| {
        json!({
            "task_id": command.task_id.as_str(),
            "text": command.text,
            "timeout_seconds": command.timeout.as_secs(),
        })
    });
    let export = json!({ "live": order.is_live, "command": command });
    let registered = call::<Ticket>(&order.source, Method::POST, &path, &export);
    let ticket = match timeout(CALL_TIMEOUT, registered).await {
        Ok(Ok(registered)) => registered.ticket,
        Ok(Err(error)) => return Err(at_source(error.why)),
        Err(_) => return Err(at_source("the agent does not respond".into())),
    };
    let command_time = order.command.as_ref().map(|command| command.timeout);
    let fetch = json!({
        "label": {
            "scheduler": scheduler,
            "volume": &*label.volume,
            "serial": label.serial,
            "taken_at": label.taken_at.0,
        },
        "source": address_of(&order.source),
        "ticket": ticket,
        "wait_seconds": (command_time.unwrap_or_default() + CALL_TIMEOUT).as_secs(),
    });
    let path = archive_path(&label.id);
    let received = call::<Received>(&order.target, Method::PUT, &path, &fetch);
    match timeout(COPY_TIMEOUT, received).await {
        Ok(Ok(received)) => Ok(received.bytes),
        Ok(Err(error)) if error.status == Some(StatusCode::BAD_GATEWAY) => {
            Err(at_source(error.why))
        }
        Ok(Err(error)) => Err(at_target(error.why)),
        Err(_) => Err(at_target("the agent does not respond".into())),
    }
}
