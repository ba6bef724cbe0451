//! Sends volumes or a backup to the agent that stores them as a backup, or fills volumes with them.
//!
//! Agents have no permissions at each other. So the scheduler first registers the export with
//! `POST /backups/export?role=ROLE&ids=ID,ID`, or with `?id=ID` for a backup, and passes the
//! returned ticket to the other agent. That agent redeems it once, with `POST /backups/transfer`.
//! The backup's command runs only then, so that it ends with that connection.

use super::super::AgentHttp;
use super::backups::{read_json, readable, refuse_agents, respond_with};
use super::download::{archive_response, write_archive};
use super::reading::BackupSource;
use crate::container::volumes::backups::BackupId;
use axum::Extension;
use axum::body::Body;
use axum::extract::State;
use axum::http::StatusCode;
use parking_lot::Mutex;
use ring::digest::{SHA256, digest};
use ring::rand::{SecureRandom, SystemRandom};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};
use tepui_process::access::Caller;
use tepui_process::http::hangup::Hangup;
use tepui_process::http::reply::{Answered, Parameters, json, text};

pub(in super::super) const EXPORT: &str = "/backups/export";
pub(in super::super) const TRANSFER: &str = "/backups/transfer";

const TICKET_LIFETIME: Duration = Duration::from_secs(60);
const TICKETS_MAX: usize = 64;

/// The registered exports by the digest of their ticket, so that timing reveals no ticket.
static EXPORTS: Mutex<BTreeMap<Vec<u8>, Export>> = Mutex::new(BTreeMap::new());

#[derive(Deserialize)]
struct Order {
    /// Whether tasks may use the volumes during the transfer.
    live: bool,
    command: Option<tepui_restic::api::Command>,
}

#[derive(Serialize, Deserialize)]
pub(super) struct Ticket {
    pub ticket: String,
}

struct Export {
    registered_at: Instant,
    content: Content,
}

enum Content {
    Volumes(Box<BackupSource>),
    Backup(BackupId),
}

fn key_of(ticket: &str) -> Vec<u8> {
    digest(&SHA256, ticket.as_bytes()).as_ref().to_vec()
}

pub(in super::super) async fn register(
    State(agent): State<AgentHttp>,
    caller: Caller,
    asked: Parameters,
    body: Body,
) -> Answered {
    refuse_agents(&caller)?;
    let content = if asked.get("id").is_some() {
        Content::Backup(readable(&agent, &caller, &asked).await?)
    } else {
        let order: Order = read_json(&agent, body).await?;
        let volumes =
            BackupSource::find(&agent, &caller, &asked, order.live, order.command).await?;
        Content::Volumes(Box::new(volumes))
    };
    let mut random = [0; 32];
    let drawn = SystemRandom::new().fill(&mut random);
    drawn.map_err(|_| {
        text(
            StatusCode::INTERNAL_SERVER_ERROR,
            "it has no random numbers",
        )
    })?;
    let ticket = tepui_security::bytes::hex(&random);
    let mut exports = EXPORTS.lock();
    exports.retain(|_, export| export.registered_at.elapsed() < TICKET_LIFETIME);
    if exports.len() >= TICKETS_MAX {
        let why = "too many backups are waiting: try again";
        return Err(text(StatusCode::SERVICE_UNAVAILABLE, why));
    }
    let export = Export {
        registered_at: Instant::now(),
        content,
    };
    exports.insert(key_of(&ticket), export);
    Ok(json(&Ticket { ticket }, None))
}

pub(in super::super) async fn transfer(
    State(agent): State<AgentHttp>,
    Extension(hangup): Extension<Hangup>,
    body: Body,
) -> Answered {
    let Ticket { ticket } = read_json(&agent, body).await?;
    let export = EXPORTS.lock().remove(&key_of(&ticket));
    let Some(export) = export.filter(|one| one.registered_at.elapsed() < TICKET_LIFETIME) else {
        let why = "the ticket is unknown, used or expired";
        return Err(text(StatusCode::FORBIDDEN, why));
    };
    let export = match export.content {
        Content::Backup(id) => return respond_with(&agent, hangup, id).await,
        Content::Volumes(volumes) => *volumes,
    };
    let mut reading = export.begin(&agent).await?;
    Ok(archive_response(
        hangup,
        reading.watch.take(),
        move |sink| {
            write_archive(&reading.volumes, sink, || reading.check());
        },
    ))
}
