//! `/volumes` lists the persistent volumes and their usage.
//!
//! `/volumes/archive?role=ROLE&ids=ID,ID`: `GET` saves the persistent volumes of one instance as a
//! tar archive, and `PUT` fills empty volumes from such an archive. `PUT /volumes/import` fills one
//! from any tar file. With `unsized=true`, only the disk limits the data.
//!
//! A complete archive ends with zeros. If the agent fails after the response has started, it
//! appends a zero byte and the reason instead.

pub(super) mod backups;
pub(super) mod exchange;
mod export;
mod fill;
mod loading;
mod place;
mod reading;

use super::AgentHttp;
use crate::container::volumes::backups::Promises;
use crate::container::volumes::transfer::{self, Format, Staged, VolumeLocation};
use crate::container::volumes::{Directories, app_of, named};
use crate::node::history::{ExecutorEntry, SharedHistory, TaskEntry};
use axum::Extension;
use axum::body::{Body, Bytes};
use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use http_body_util::BodyExt;
use std::collections::BTreeMap;
use std::io::{self, BufWriter, Read, Write};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tepui_core::access::{Action, Object};
use tepui_core::ids::ContainerId;
use tepui_core::model::ResourceOperation;
use tepui_core::resources::{Resource, Resources};
use tepui_process::access::Caller;
use tepui_process::http::ending;
use tepui_process::http::hangup::Hangup;
use tepui_process::http::records::Records;
use tepui_process::http::reply::{Answered, Parameters, json, text};
use tokio::sync::{Semaphore, SemaphorePermit, mpsc, oneshot};
use tokio::time::timeout;

pub(super) const LIST: &str = "/volumes";
pub(super) const PATH: &str = "/volumes/archive";
pub(super) const IMPORT: &str = "/volumes/import";

/// Limits concurrent transfers. Each uses a thread and a few chunks of memory.
static TRANSFERS: Semaphore = Semaphore::const_new(4);
const CHUNK_BYTES: usize = 256 << 10;
const CHUNKS_MAX: usize = 4;

/// The maximum number of volumes that one request may name.
const VOLUMES_MAX: usize = 100;

/// The timeout for a client that neither sends nor receives.
const STALL: Duration = Duration::from_secs(60);

/// How long to keep reading a rejected archive, so that its sender receives the response.
const LINGER: Duration = Duration::from_secs(5);

/// The interval at which the agent checks, while it saves volumes to an archive, whether a task has
/// started to use them.
const WATCH: Duration = Duration::from_secs(1);

impl AgentHttp {
    fn directories(&self) -> Arc<Directories> {
        Arc::clone(&self.executors.settings().volumes)
    }

    /// The space that the volumes may still fill, apart from those with the ids `except`. A volume
    /// that was not measured yet counts as empty.
    async fn promises(&self, except: &[String]) -> Promises {
        let all = self.node.inspect(|node| node.total().volumes()).await;
        let all = all.unwrap_or_default();
        let statuses = self.executors.volume_statuses(&all);
        let locations = all
            .iter()
            .filter_map(|item| VolumeLocation::of(self.work_dir.root(), item));
        let promise = |location: VolumeLocation| {
            let status = statuses.iter().find(|status| location.has_id(&status.id))?;
            let unused = status
                .size_bytes
                .saturating_sub(status.used_bytes.unwrap_or(0));
            (!except.contains(&status.id)).then(|| (location.disk().to_owned(), unused))
        };
        Promises(locations.filter_map(promise).collect())
    }
}

/// The volumes that a request names.
#[derive(Clone, Debug)]
struct Named {
    role: String,
    ids: Vec<String>,
}

impl Named {
    fn has(&self, item: &Resource) -> bool {
        let volume = item.kind.volume();
        let role = item.kind.reserved_role();
        role.is_some_and(|role| role.as_str() == self.role)
            && volume.is_some_and(|volume| self.ids.iter().any(|id| **id == *volume.id))
    }

    /// Whether a task has one of these volumes as a resource, or mounts it by reference.
    fn is_of(&self, task: &TaskEntry) -> bool {
        let is_mounted = |id: &String| {
            let mut mounts = task.mounts().iter();
            mounts.any(|mount| named::is_of(mount, &self.role, id))
        };
        task.info.resources.iter().any(|item| self.has(item)) || self.ids.iter().any(is_mounted)
    }

    /// The containers in the history that have one of these volumes, each with whether it is using
    /// the volume now.
    fn users(&self, history: &SharedHistory) -> BTreeMap<ContainerId, bool> {
        let are_in = |resources: &Resources| resources.iter().any(|item| self.has(item));
        let user = |executor: &ExecutorEntry, runs: bool| {
            let tasks = executor.tasks.values().chain(&executor.completed_tasks);
            let tasks = Vec::from_iter(tasks.filter(|task| self.is_of(task)));
            let is_own = are_in(&executor.info.resources);
            let is_live = |task: &&TaskEntry| executor.may_run(task);
            let uses = runs && (is_own || tasks.iter().any(is_live));
            (is_own || !tasks.is_empty()).then(|| (executor.container_id.clone(), uses))
        };
        let history = history.lock();
        let completed = history.completed().map(|(_, framework)| framework);
        let frameworks = history.frameworks.values().chain(completed);
        let each = frameworks.flat_map(|framework| {
            let ended = framework.completed_executors.iter().map(|one| (one, false));
            ended.chain(framework.executors.values().map(|one| (one, true)))
        });
        each.filter_map(|(one, runs)| user(one, runs)).collect()
    }

    /// Finds the volumes, and checks the caller's permission for each.
    async fn find(
        &self,
        agent: &AgentHttp,
        caller: &Caller,
    ) -> Result<Vec<VolumeLocation>, Response> {
        let named = self.clone();
        let found = agent.node.inspect(move |node| {
            let mut reports = node.checkpoint().operations.values();
            let is_new = reports.any(|report| match &*report.operation {
                ResourceOperation::Create { volumes } => volumes.iter().any(|one| named.has(one)),
                _ => false,
            });
            (node.total().filter(|item| named.has(item)), is_new)
        });
        let (found, is_new) = found.await.ok_or_else(ending)?;
        for item in &found {
            match app_of(item) {
                Some(app) => caller.require(Action::ManageData, &Object::app(&app))?,
                None => caller.require(Action::Administer, &Object::CLUSTER)?,
            }
            let id = item.kind.volume().map_or("", |volume| &volume.id);
            caller.specify(&format!("volume {id} of role {}", self.role));
        }
        let root = agent.work_dir.root();
        let stored = Vec::from_iter(
            found
                .iter()
                .filter_map(|item| VolumeLocation::of(root, item)),
        );
        if stored.len() != self.ids.len() {
            return Err(text(StatusCode::NOT_FOUND, "it has no such volume"));
        }
        // A new volume is wiped once, and that wipe is queued before the volume's creation is
        // reported. So these two checks together cover the whole time until the wipe has finished.
        if is_new || transfer::is_wiping() {
            let why = "it is creating or deleting a volume: try again";
            return Err(text(StatusCode::SERVICE_UNAVAILABLE, why));
        }
        Ok(stored)
    }
}

pub(super) async fn list(State(agent): State<AgentHttp>, caller: Caller) -> Answered {
    let all = agent.node.inspect(|node| node.total().volumes()).await;
    let visible = all.ok_or_else(ending)?.filter(|item| match app_of(item) {
        Some(app) => caller.may(Action::ViewContainers, &Object::app(&app)),
        None => caller.sees_all(),
    });
    Ok(json(&agent.executors.volume_statuses(&visible), None))
}

/// Fails if the data of one of the volumes is missing. Blocks.
fn check_present(directories: &Directories, stored: &[VolumeLocation]) -> io::Result<()> {
    let checked = stored
        .iter()
        .try_for_each(|one| directories.check(one.directory()));
    checked.map_err(io::Error::other)
}

/// Checks a request for volume data, with the checks that are the same for `GET` and `PUT`. Returns
/// the requested volumes, their locations, and a permit for the transfer.
async fn admit(
    agent: &AgentHttp,
    caller: &Caller,
    asked: &Parameters,
) -> Result<(Named, Vec<VolumeLocation>, SemaphorePermit<'static>), Response> {
    let given = asked
        .get("role")
        .zip(asked.get("ids"))
        .filter(|(_, ids)| ids.split(',').count() <= VOLUMES_MAX);
    let Some((role, ids)) = given else {
        let why = format!("name the volumes as ?role=ROLE&ids=ID,ID: at most {VOLUMES_MAX}");
        return Err(text(StatusCode::BAD_REQUEST, why));
    };
    let named = Named {
        role: role.to_owned(),
        ids: ids.split(',').map(str::to_owned).collect(),
    };
    let stored = named.find(agent, caller).await?;
    let busy = "it transfers too many volumes: try again";
    let permit = TRANSFERS
        .try_acquire()
        .map_err(|_| text(StatusCode::SERVICE_UNAVAILABLE, busy))?;
    let directories = agent.directories();
    let volumes = stored.clone();
    // The thread holds the permit, so that a hung disk cannot accumulate threads.
    let checked = on_thread(move || check_present(&directories, &volumes).map(|()| permit));
    let checked = checked.await.map_err(|_| ending())?;
    let permit = checked.map_err(|error| text(StatusCode::GONE, error.to_string()))?;
    Ok((named, stored, permit))
}

/// Detects whether any task uses the volumes while they are being transferred.
struct Watch {
    named: Named,
    history: SharedHistory,
    before: BTreeMap<ContainerId, bool>,
}

impl Watch {
    /// Starts watching the volumes. `None` if they are already in use.
    fn begin(named: Named, agent: &AgentHttp) -> Option<Watch> {
        let before = named.users(&agent.history);
        (!before.values().any(|uses| *uses)).then(|| Watch {
            named,
            history: agent.history.clone(),
            before,
        })
    }

    fn check(&self) -> io::Result<()> {
        let mut users = self.named.users(&self.history).into_iter();
        match users.any(|(id, uses)| uses || !self.before.contains_key(&id)) {
            true => Err(io::Error::other("a task has started on the volume")),
            false => Ok(()),
        }
    }
}

fn in_use() -> Response {
    text(StatusCode::CONFLICT, "a task uses the volume")
}

/// Passes an archive from the thread that writes it to the connection.
struct Sink {
    chunks: mpsc::Sender<Bytes>,
    watch: Option<Watch>,
    checked_at: Instant,
}

impl Sink {
    fn check(&mut self) -> io::Result<()> {
        self.checked_at = Instant::now();
        self.watch.as_ref().map_or(Ok(()), Watch::check)
    }
}

impl Write for Sink {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        // Check periodically whether a task has used the volumes. The agent forgets old containers,
        // so a single check at the end could miss one.
        if self.checked_at.elapsed() > WATCH {
            self.check()?;
        }
        let sent = self.chunks.blocking_send(Bytes::copy_from_slice(bytes));
        sent.map_err(|_| io::ErrorKind::BrokenPipe)?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Writes an archive of the volumes. After a failure, appends the error message to the partial
/// archive. `check_sources` must fail if a directory has disappeared meanwhile, because that would
/// have been archived as empty, without an error.
fn write_archive(
    stored: &[VolumeLocation],
    mut sink: Sink,
    check_sources: impl FnOnce() -> io::Result<()>,
) {
    let mut buffered = BufWriter::with_capacity(CHUNK_BYTES, &mut sink);
    let saved = transfer::save(stored, &mut buffered);
    // After a failure, the rest of the buffer is of no use.
    let _ = buffered.into_parts();
    let saved = saved.and_then(|()| check_sources());
    if let Err(error) = saved.and_then(|()| sink.check()) {
        send_failure(&sink, &error);
    }
}

fn send_failure(sink: &Sink, error: &io::Error) {
    let reason = error.to_string().replace('\0', "");
    let reason = format!("\0{}{reason}", tepui_images::volume::FAILURE_PREFIX);
    // Ignore errors, because the client may have disconnected.
    let _ = sink.chunks.blocking_send(reason.into());
}

pub(super) async fn save(
    State(agent): State<AgentHttp>,
    Extension(hangup): Extension<Hangup>,
    caller: Caller,
    asked: Parameters,
) -> Answered {
    let (named, stored, permit) = admit(&agent, &caller, &asked).await?;
    let watch = match asked.get("live") {
        Some("true") => None,
        _ => Some(Watch::begin(named, &agent).ok_or_else(in_use)?),
    };
    let directories = agent.directories();
    Ok(archive_response(hangup, watch, move |sink| {
        let _permit = permit;
        write_archive(&stored, sink, || check_present(&directories, &stored));
    }))
}

/// Responds with the archive that `write` produces on a thread of its own.
fn archive_response(
    hangup: Hangup,
    watch: Option<Watch>,
    write: impl FnOnce(Sink) + Send + 'static,
) -> Response {
    let ((chunks, mut written), (answer, body)) = (mpsc::channel(1), mpsc::channel(CHUNKS_MAX));
    let sink = Sink {
        chunks,
        watch,
        checked_at: Instant::now(),
    };
    let writer = on_thread(move || write(sink));
    tepui_spawn::spawn(async move {
        while let Some(chunk) = written.recv().await {
            if answer.send_timeout(chunk, STALL).await.is_err() {
                return hangup.now();
            }
        }
        // If the writer panicked, cut the connection, so that the response does not look like a
        // complete archive.
        if writer.await.is_err() {
            hangup.now();
            answer.closed().await;
        }
    });
    let kind = [(header::CONTENT_TYPE, "application/x-tar")];
    (kind, Body::new(Records::new(body))).into_response()
}

/// Runs `work` on a dedicated thread. Work in tokio's blocking pool would delay the agent's exit.
fn on_thread<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> oneshot::Receiver<T> {
    let (done, result) = oneshot::channel();
    // If the thread cannot be started, the sender is dropped, and the receiver returns an error.
    let _ = std::thread::Builder::new().spawn(move || drop(done.send(work())));
    result
}

/// Passes an archive from the connection to the thread that reads it.
struct Source {
    chunks: mpsc::Receiver<Bytes>,
    rest: Bytes,
}

impl Read for Source {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.rest.is_empty() {
            match self.chunks.blocking_recv() {
                Some(chunk) => self.rest = chunk,
                None => return Ok(0),
            }
        }
        let count = buffer.len().min(self.rest.len());
        buffer[..count].copy_from_slice(&self.rest.split_to(count));
        Ok(count)
    }
}

/// Forwards a body to the thread that reads the archive, for as long as that reads. Returns false
/// if the body is interrupted or stalls. The reader then rejects the archive as truncated.
async fn receive(body: &mut Body, chunks: mpsc::Sender<Bytes>) -> bool {
    loop {
        let frame = tokio::select! {
            () = chunks.closed() => return true,
            frame = timeout(STALL, body.frame()) => frame,
        };
        match frame {
            Ok(Some(Ok(frame))) => drop(chunks.send(frame.into_data().unwrap_or_default()).await),
            Ok(None) => return true,
            Ok(Some(Err(_))) | Err(_) => return false,
        }
    }
}

/// Reads the rest of a rejected archive. Closing with unread bytes resets the connection, and the
/// response could be lost.
async fn linger(mut body: Body) {
    let rest = async { while let Some(Ok(_)) = body.frame().await {} };
    let _ = timeout(LINGER, rest).await;
}

pub(super) async fn fill(
    State(agent): State<AgentHttp>,
    caller: Caller,
    asked: Parameters,
    body: Body,
) -> Answered {
    upload(&agent, &caller, &asked, body, Format::Saved).await
}

pub(super) async fn import(
    State(agent): State<AgentHttp>,
    caller: Caller,
    asked: Parameters,
    body: Body,
) -> Answered {
    upload(&agent, &caller, &asked, body, Format::Tar).await
}

async fn upload(
    agent: &AgentHttp,
    caller: &Caller,
    asked: &Parameters,
    mut body: Body,
    format: Format,
) -> Answered {
    let (sender, chunks) = mpsc::channel(CHUNKS_MAX);
    let filled = async move {
        let filling = Filling::begin(agent, caller, asked).await?;
        let is_trusted = caller.rights().is_admin();
        filling
            .complete(agent, unpacking(chunks, format, is_trusted))
            .await
    };
    let (_, filled) = tokio::join!(receive(&mut body, sender), filled);
    // Deleting a partial copy can take longer than `LINGER`, so that begins only now.
    if filled.is_err() {
        tepui_spawn::spawn(linger(body));
    }
    filled?;
    Ok(StatusCode::OK.into_response())
}

type Stage = Box<dyn FnOnce(&[VolumeLocation]) -> io::Result<Staged> + Send>;

/// Unpacks the archive in `chunks`.
///
/// Set `is_trusted` only for an administrator. It keeps setuid and setgid bits, and others must not
/// be able to place a root-owned setuid program on a host.
fn unpacking(chunks: mpsc::Receiver<Bytes>, format: Format, is_trusted: bool) -> Stage {
    Box::new(move |volumes| {
        let rest = Bytes::new();
        let source = Box::new(Source { chunks, rest });
        Staged::read(volumes, source, format, is_trusted)
    })
}

fn staging_failure(error: &io::Error) -> Response {
    match error.kind() {
        io::ErrorKind::InvalidData => text(StatusCode::UNPROCESSABLE_ENTITY, error.to_string()),
        _ => text(StatusCode::INTERNAL_SERVER_ERROR, error.to_string()),
    }
}

/// Empty, unused volumes that the caller may fill.
struct Filling {
    named: Named,
    stored: Vec<VolumeLocation>,
    permit: SemaphorePermit<'static>,
    watch: Watch,
}

impl Filling {
    async fn begin(
        agent: &AgentHttp,
        caller: &Caller,
        asked: &Parameters,
    ) -> Result<Filling, Response> {
        let (named, mut stored, permit) = admit(agent, caller, asked).await?;
        if asked.get("unsized") == Some("true") {
            stored.iter_mut().for_each(VolumeLocation::remove_size);
        }
        let watch = Watch::begin(named.clone(), agent).ok_or_else(in_use)?;
        if !stored.iter().all(VolumeLocation::is_empty) {
            return Err(text(StatusCode::CONFLICT, "the volume is not empty"));
        }
        Ok(Filling {
            named,
            stored,
            permit,
            watch,
        })
    }

    /// Runs `stage` on a thread of its own, and returns when the volumes durably have its data.
    async fn complete(self, agent: &AgentHttp, stage: Stage) -> Result<(), Response> {
        let Filling {
            named,
            stored,
            permit,
            watch,
        } = self;
        let failed = |error: io::Error| staging_failure(&error);
        let volumes = stored.clone();
        let staged = on_thread(move || {
            let _permit = permit;
            stage(&volumes)
        });
        let staged = staged.await.map_err(|_| ending())?.map_err(failed)?;
        let ids = named.ids.clone();
        // Check that the volumes still exist. Data that is restored into a volume that was
        // destroyed in the meantime would never be deleted.
        let count = move |node: &tepui_core::agent::AgentNode| {
            node.total().iter().filter(|item| named.has(item)).count()
        };
        if agent.node.inspect(count).await != Some(stored.len()) {
            return Err(text(StatusCode::GONE, "the volume was destroyed"));
        }
        let directories = agent.directories();
        let containers = agent.executors.clone();
        let committed = on_thread(move || {
            watch.check()?;
            staged.commit()?;
            for one in &stored {
                containers.forget_usage(one.directory());
            }
            // The check also records in the ledger that the volumes now have directories.
            check_present(&directories, &stored)
        });
        committed.await.map_err(|_| ending())?.map_err(failed)?;
        fill::remember(&ids);
        Ok(())
    }
}
