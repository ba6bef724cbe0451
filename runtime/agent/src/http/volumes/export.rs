//! Sends volumes or a backup to the agent that stores them as a backup, or fills volumes with them.
//!
//! Agents have no permissions at each other. So the scheduler first registers the export with
//! `POST /backups/export?role=ROLE&ids=ID,ID`, or with `?id=ID` for a backup, and passes the
//! returned ticket to the other agent. That agent redeems it once, with `POST /backups/transfer`.
//! The backup's command runs only then, so that it ends with that connection.

use super::super::AgentHttp;
use super::super::containers::TaskCommand;
use super::backups::{read_json, readable, refuse_agents, respond_with};
use super::{Named, TRANSFERS, Watch, admit, archive_response, in_use, on_thread, write_archive};
use crate::container::volumes::backups::BackupId;
use crate::container::volumes::dump::{DUMP_DIRECTORY, Dump};
use crate::container::volumes::transfer::VolumeLocation;
use axum::Extension;
use axum::body::Body;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::Response;
use parking_lot::Mutex;
use ring::digest::{SHA256, digest};
use ring::rand::{SecureRandom, SystemRandom};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};
use tepui_core::ids::TaskId;
use tepui_process::access::Caller;
use tepui_process::http::ending;
use tepui_process::http::hangup::Hangup;
use tepui_process::http::reply::{Answered, Parameters, json, text};
use tokio::sync::oneshot;
use tokio::time::sleep;

pub(in super::super) const EXPORT: &str = "/backups/export";
pub(in super::super) const TRANSFER: &str = "/backups/transfer";

const TICKET_LIFETIME: Duration = Duration::from_secs(60);
const TICKETS_MAX: usize = 64;
/// How often the free disk space is checked while a command runs.
const SPACE_INTERVAL: Duration = Duration::from_secs(1);

/// The registered exports by the digest of their ticket, so that timing reveals no ticket.
static EXPORTS: Mutex<BTreeMap<Vec<u8>, Export>> = Mutex::new(BTreeMap::new());

#[derive(Deserialize)]
struct Order {
    /// Whether tasks may use the volumes during the transfer.
    live: bool,
    command: Option<OrderedCommand>,
}

#[derive(Deserialize)]
struct OrderedCommand {
    task_id: String,
    text: String,
    timeout_seconds: u32,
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
    Volumes(Box<ExportedVolumes>),
    Backup(BackupId),
}

struct ExportedVolumes {
    named: Named,
    stored: Vec<VolumeLocation>,
    is_live: bool,
    command: Option<(TaskCommand, Duration)>,
}

fn key_of(ticket: &str) -> Vec<u8> {
    digest(&SHA256, ticket.as_bytes()).as_ref().to_vec()
}

/// Wraps a backup's command. With `-e`, a failure in the middle of it fails the backup.
fn script(command: &str) -> String {
    format!(
        "set -e\nexport TEPUI_BACKUP_DIR=\"${{MESOS_SANDBOX:?}}/{DUMP_DIRECTORY}\"\n\
         mkdir -m 700 \"$TEPUI_BACKUP_DIR\"\n{command}"
    )
}

async fn requested_volumes(
    agent: &AgentHttp,
    caller: &Caller,
    asked: &Parameters,
    body: Body,
) -> Result<ExportedVolumes, Response> {
    let (named, stored, _) = admit(agent, caller, asked).await?;
    let order: Order = read_json(agent, body).await?;
    let mut command = None;
    if let Some(ordered) = order.command {
        let task_id = TaskId::new(&ordered.task_id)
            .map_err(|why| text(StatusCode::BAD_REQUEST, why.to_string()))?;
        let allowed = TaskCommand::authorize(agent, caller, &task_id, script(&ordered.text))
            .map_err(|refusal| text(StatusCode::CONFLICT, refusal.text))?;
        command = Some((allowed, Duration::from_secs(ordered.timeout_seconds.into())));
    }
    Ok(ExportedVolumes {
        named,
        stored,
        is_live: order.live,
        command,
    })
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
        let volumes = requested_volumes(&agent, &caller, &asked, body).await?;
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
    let ticket: String = random.iter().map(|byte| format!("{byte:02x}")).collect();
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
    let busy = "it transfers too many volumes: try again";
    let permit = TRANSFERS
        .try_acquire()
        .map_err(|_| text(StatusCode::SERVICE_UNAVAILABLE, busy))?;
    let first = export.named.ids[0].clone();
    let watch = match export.is_live {
        true => None,
        false => Some(Watch::begin(export.named, &agent).ok_or_else(in_use)?),
    };
    let stored = export.stored;
    let mut packed = stored.clone();
    let mut dump = None;
    if let Some((command, limit)) = export.command {
        // If the connection closes, this future is dropped, and `_connected` with it.
        let (_connected, closed) = oneshot::channel::<()>();
        let running = tepui_spawn::spawn(run(agent.clone(), command, limit, closed));
        let (written, path) = (running.await.map_err(|_| ending())?)
            .map_err(|why| text(StatusCode::UNPROCESSABLE_ENTITY, why))?;
        for volume in packed.iter_mut().filter(|volume| volume.has_id(&first)) {
            volume.read_from(path.clone());
        }
        dump = Some(written);
    }
    let directories = agent.directories();
    Ok(archive_response(hangup, watch, move |sink| {
        let _permit = permit;
        write_archive(&packed, sink, || {
            super::check_present(&directories, &stored)?;
            dump.as_ref()
                .map_or(Ok(()), |dump| dump.get().check_present())
        });
    }))
}

/// A [`Dump`] that is deleted on another thread, because that blocks.
struct DumpGuard(Option<Dump>);

impl DumpGuard {
    fn get(&self) -> &Dump {
        self.0.as_ref().expect("only `drop` takes the dump")
    }
}

impl Drop for DumpGuard {
    fn drop(&mut self) {
        let dump = self.0.take();
        drop(on_thread(move || drop(dump)));
    }
}

/// Runs a backup's command, and returns its files with the path at which they can be read.
async fn run(
    agent: AgentHttp,
    command: TaskCommand,
    limit: Duration,
    closed: oneshot::Receiver<()>,
) -> Result<(DumpGuard, std::path::PathBuf), String> {
    let stopping = |_| String::from("the agent is stopping");
    let work_dir = agent.work_dir.clone();
    let sandbox = command.sandbox.clone();
    let prepared =
        on_thread(move || Dump::prepare(&work_dir, &sandbox).map(|dump| DumpGuard(Some(dump))));
    let mut guard = (prepared.await.map_err(stopping)?).map_err(|why| why.to_string())?;
    let abort = async {
        tokio::select! {
            _ = closed => String::from("the connection has closed"),
            () = sleep(limit) => format!("it ran for more than {} s", limit.as_secs()),
            why = until_disk_is_full(&agent) => why,
        }
    };
    command.run(&agent, abort).await?;
    let opened = on_thread(move || {
        let path = guard.0.as_mut().expect("only `drop` takes the dump").open();
        path.map(|path| (guard, path))
    });
    (opened.await.map_err(stopping)?).map_err(|why| why.to_string())
}

async fn until_disk_is_full(agent: &AgentHttp) -> String {
    loop {
        sleep(SPACE_INTERVAL).await;
        let work_dir = agent.work_dir.clone();
        if let Ok(Err(why)) = on_thread(move || Dump::check_space(&work_dir)).await {
            return why.to_string();
        }
    }
}
