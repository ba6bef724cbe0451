//! `/volumes` lists the persistent volumes and their usage.
//!
//! `/volumes/archive?role=ROLE&ids=ID,ID`: `GET` saves the persistent volumes of one instance as a
//! tar archive, and `PUT` fills empty volumes from such an archive. `PUT /volumes/import` fills one
//! from any tar file. With `unsized=true`, only the disk limits the data.
//!
//! A complete archive ends with zeros. If the agent fails after the response has started, it
//! appends a zero byte and the reason instead.

pub(super) mod backups;
mod download;
pub(super) mod exchange;
mod export;
mod fill;
mod loading;
pub(super) mod place;
mod reading;
mod upload;

pub(super) use download::save;
pub(super) use upload::{fill, import};

use super::AgentHttp;
use crate::container::volumes::backups::Promises;
use crate::container::volumes::transfer::{self, VolumeLocation};
use crate::container::volumes::{Directories, app_of, named};
use crate::node::history::{ExecutorEntry, SharedHistory, TaskEntry};
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::Response;
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tepui_core::access::{Action, Object};
use tepui_core::ids::ContainerId;
use tepui_core::model::ResourceOperation;
use tepui_core::resources::{Resource, Resources};
use tepui_process::access::Caller;
use tepui_process::http::ending;
use tepui_process::http::reply::{Answered, Parameters, json, text};
use tokio::sync::{Semaphore, SemaphorePermit, oneshot};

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

/// Runs `work` on a dedicated thread. Work in tokio's blocking pool would delay the agent's exit.
fn on_thread<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> oneshot::Receiver<T> {
    let (done, result) = oneshot::channel();
    // If the thread cannot be started, the sender is dropped, and the receiver returns an error.
    let _ = std::thread::Builder::new().spawn(move || drop(done.send(work())));
    result
}
