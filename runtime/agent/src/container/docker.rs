//! Runs command tasks with `type: DOCKER` in Docker Engine.
//!
//! The engine's containers survive agent restarts. The rest of the agent treats such a container as
//! a process tree whose root was started by another process.

mod grace;
mod named;
mod removal;
mod request;
mod seed;
mod substitute;
mod visit;

pub(super) use grace::terminate;

use super::end::Ended;
use super::kind::Kind;
use super::launch::{Containers, Report};
use super::networks::address;
use super::own::{TaskContainer, grace_of, name_of};
use super::pid_file::{Fields, PidFile};
use super::proc_fs::{self, Process};
use super::share::Share;
use super::stop::Stop;
use super::{output, tombstone};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tepui_core::agent::ContainerLaunch;
use tepui_core::model::{EndCause, Reason, TaskInfo, Termination};
use tepui_docker::{End, Engine, Error, Logins, Running, Sandbox, remove_pins};
use tepui_images::Reference;
use tepui_mesos::v1::{self, container_info};
use tokio::sync::{Notify, watch};
use tokio::task::JoinSet;

/// How many times, and at what interval, a restarted agent tries to reach the engine for each
/// container.
const RESUME_TRIES: u32 = 60;
const RESUME_PAUSE: Duration = Duration::from_secs(1);

/// How long to wait for the exit status and last output of a task that was stopped while the engine
/// was unresponsive.
const STOP_TIMEOUT: Duration = Duration::from_secs(1);

/// The agent's connection to Docker Engine, and its containers there.
#[derive(Debug)]
pub struct Docker {
    engine: Engine,
    socket: PathBuf,
    logins: Logins,
    /// The named volumes that tasks may mount.
    volumes: Vec<String>,
    /// The directory with the records of containers' output.
    records: PathBuf,
    /// Whether new tasks start in the engine. Otherwise it only has those of a previous agent.
    takes_tasks: bool,
    /// The containers that are still in the engine.
    running: Mutex<BTreeMap<String, Running>>,
    /// The containers that this agent has asked the engine to create. A container may exist even if
    /// the request failed.
    requested: Mutex<BTreeSet<String>>,
    /// The tokio tasks that remove containers. Finished ones stay in the set until they are
    /// collected.
    removals: Mutex<JoinSet<()>>,
    /// Triggers a search for orphaned containers, which belong to no task.
    search: Notify,
}

/// Whether `info` requests a Docker container, which Docker Engine runs.
pub(super) fn is_asked(info: Option<&v1::ContainerInfo>) -> bool {
    info.is_some_and(|info| info.r#type == Some(container_info::Type::Docker))
}

impl Docker {
    /// Creates a client for the engine at `socket`, which does not have to be running yet. `owner`
    /// distinguishes this agent from other agents on the host. Call this inside a tokio runtime.
    #[must_use]
    pub fn connect(
        socket: &Path,
        owner: &str,
        logins: Logins,
        volumes: Vec<String>,
        records: PathBuf,
        takes_tasks: bool,
    ) -> Docker {
        remove_pins(&records);
        Docker {
            engine: Engine::connect(socket, owner),
            socket: socket.to_owned(),
            logins,
            volumes,
            records,
            takes_tasks,
            running: Mutex::default(),
            requested: Mutex::default(),
            removals: Mutex::default(),
            search: Notify::new(),
        }
    }

    /// Checks that the engine accepts connections. It may still be unresponsive.
    fn reach(&self) -> Result<(), String> {
        if self.engine.is_healthy() {
            return Ok(());
        }
        let connected = UnixStream::connect(&self.socket);
        let socket = self.socket.display();
        connected
            .map(drop)
            .map_err(|error| format!("{socket}: {error}"))
    }

    /// Whether the container's output record exists, which means that the container may have been
    /// started.
    fn may_have_started(&self, id: &str) -> bool {
        self.records.join(id).exists()
    }

    fn sandbox(&self, id: &str, directory: &Path) -> Sandbox {
        Sandbox {
            directory: directory.to_owned(),
            record: self.records.join(id),
            rotated: Some(output::end_of),
        }
    }
}

impl Containers {
    /// Checks that a task of the type `DOCKER` would now run in Docker Engine.
    ///
    /// # Errors
    /// The reason why it would not.
    pub(crate) fn engine_takes_tasks(&self) -> Result<(), String> {
        match &self.settings().docker {
            Some(docker) if docker.takes_tasks => docker.reach(),
            _ => Err(String::from(
                "the agent lacks --containerizers=docker,mesos",
            )),
        }
    }

    /// The fallback when there is no Docker Engine: the same image in one of the agent's own
    /// containers. `None` if the engine is available.
    ///
    /// # Errors
    /// If the description requires a feature that only the engine has.
    pub(super) fn without_engine(&self, id: &str, kind: &Kind) -> Result<Option<Kind>, String> {
        let docker = self.settings().docker.as_ref();
        // Do not fall back if the engine may already have started the container. A container keeps
        // running while the engine is down, and the task must not run twice.
        if docker.is_some_and(|docker| docker.may_have_started(id)) {
            return Ok(None);
        }
        let Err(why) = self.engine_takes_tasks() else {
            return Ok(None);
        };
        substitute::is_possible(&self.settings().missing, &why)?;
        if self.settings().has_unused_engine {
            substitute::refuse_hidden_mount(kind)?;
        }
        substitute::with_own_image(kind).map(Some)
    }

    /// Starts a command task through Docker Engine.
    ///
    /// # Errors
    /// The error explains why it cannot be started.
    pub(super) async fn start_docker(
        &self,
        launch: &Arc<ContainerLaunch>,
        task: &Arc<TaskInfo>,
        mut kind: Kind,
        stop: &Stop,
    ) -> Result<TaskContainer, String> {
        let docker = self
            .settings()
            .docker
            .clone()
            .ok_or("this agent does not use Docker Engine")?;
        let id = launch.container_id.as_str();
        let is_resumed = docker.may_have_started(id);
        if is_resumed {
            // A previous agent has fetched the files, and the program may be using them.
            kind.uris.clear();
        }
        let containers = self.clone();
        let own = Arc::clone(launch);
        let own_task = Arc::clone(task);
        let starting = stop.clone();
        let describe = move || containers.describe_docker(&own, &own_task, &kind, &starting);
        let (request, directory, limits) = self.in_turn(true, stop, describe).await?;
        let (container, fetched, new_volumes) = request;
        docker.requested.lock().insert(id.to_owned());
        let may_run = AtomicBool::new(is_resumed);
        let leave_tombstone = || {
            if launch.checkpoint && may_run.load(Ordering::Relaxed) {
                tombstone::leave(&self.settings().work_dir, &directory);
            }
        };
        let start = async {
            if is_resumed {
                // A previous agent has pulled the image, and the container may be running. So skip
                // the pull and wait for the engine: neither a registry error nor an engine that is
                // still starting may fail the task.
                let mut health = docker.engine.health();
                let is_back = async { health.wait_for(Result::is_ok).await.is_ok() };
                let _ = tokio::time::timeout(RESUME_PAUSE * RESUME_TRIES, is_back).await;
            } else {
                if let Ok(image) = container.image().parse::<Reference>() {
                    if image.is_pushed() {
                        return Err(format!(
                            "Docker Engine cannot run {image}, because only the cluster has this \
                             image: use a container of the type MESOS, or push it to a registry"
                        ));
                    }
                    let checked = self.settings().fetcher.check_server(image.host()).await;
                    checked.map_err(|reason| format!("cannot pull {image}: {reason}"))?;
                }
                let pull = docker
                    .engine
                    .pull(&container, &docker.logins.with_task(fetched));
                let progress = pull.progress();
                pull.done().await.map_err(|error| {
                    let received = progress.borrow().received();
                    format!("{error} ({} MB were received)", received >> 20)
                })?;
            }
            for volume in new_volumes {
                volume.fill(&docker.engine, &container).await?;
            }
            let sandbox = docker.sandbox(id, &directory);
            may_run.store(true, Ordering::Relaxed);
            let started = docker.engine.start(container, sandbox).await;
            started
                .inspect_err(|_| leave_tombstone())
                .map_err(|error| error.to_string())
        };
        let cancelled = async {
            stop.requested().await;
            // This must happen before `start` is dropped, which removes the container.
            leave_tombstone();
        };
        let running = tokio::select! {
            running = start => running?,
            () = cancelled => {
                return Err(String::from("the container was destroyed meanwhile"));
            }
        };
        self.block_metadata_in_engine(id, &running);
        let started = self.enter_docker(&docker, launch, task, running, directory.clone());
        let container = started.inspect_err(|_| {
            leave_tombstone();
            self.remove_docker(id);
        })?;
        let directory = container.sandbox.as_path();
        self.rotate_output(id, directory, limits);
        let pid = self.store_pid(&launch.container_id, &container.tree);
        let container_id = launch.container_id.clone();
        self.report(Report::Started { container_id, pid }).await;
        Ok(container)
    }

    /// Writes the PID file of a running container, so that a restarted agent and the watchdog can
    /// find the container.
    fn enter_docker(
        &self,
        docker: &Arc<Docker>,
        launch: &ContainerLaunch,
        task: &TaskInfo,
        running: Running,
        sandbox: PathBuf,
    ) -> Result<TaskContainer, String> {
        let id = launch.container_id.as_str();
        docker.running.lock().insert(id.to_owned(), running.clone());
        let process = running.pid().and_then(Process::read);
        let mut fields = Fields {
            name: name_of(launch, &task.task_id, false),
            outlives_agent: launch.checkpoint,
            grace: Some(grace_of(task)),
            sandbox,
            ..Fields::default()
        };
        fields.common.has_root = true;
        fields.common.is_docker = true;
        if !running.addresses().is_empty() {
            let pid = running.pid().unwrap_or_default();
            fields.common.network = Some(PathBuf::from(format!("/proc/{pid}/ns/net")));
            let addresses = running.addresses().iter().copied().map(address).collect();
            let shown = v1::NetworkInfo {
                ip_addresses: addresses,
                ..v1::NetworkInfo::default()
            };
            let mut history = self.settings().history.lock();
            history.set_networks(&launch.container_id, vec![shown]);
        }
        let file = PidFile {
            // Record 0 as the pid and the start time if the container has already exited, and so
            // has no process.
            pid: process.as_ref().map_or(0, |process| process.pid),
            start_ticks: process.as_ref().map_or(0, |process| process.start_ticks),
            boot_id: proc_fs::boot_id().map_err(|error| error.to_string())?,
            fields,
        };
        file.write(&self.settings().run_dir.pid_file(id))?;
        let container = follow(id, &file, running);
        match self
            .table()
            .set_processes(&launch.container_id, &container.tree)
        {
            true => Ok(container),
            false => Err(String::from("the container was destroyed meanwhile")),
        }
    }

    /// Resumes monitoring a container that a previous agent started.
    pub(super) async fn resume_docker(
        &self,
        id: &str,
        file: &PidFile,
    ) -> Result<TaskContainer, String> {
        let docker = self
            .settings()
            .docker
            .clone()
            .ok_or("this agent does not use Docker Engine any more")?;
        let mut tries = 0;
        let running = loop {
            tries += 1;
            let sandbox = docker.sandbox(id, &file.fields.sandbox);
            match docker.engine.resume(id, sandbox).await {
                Ok(running) => break running,
                // Retry, because the engine may be restarting too. Its containers can keep running
                // while it is down.
                Err(error)
                    if is_temporary(&error)
                        && (tries < RESUME_TRIES || file.process().is_some()) =>
                {
                    tracing::warn!("container {id}: {error}");
                    tokio::time::sleep(RESUME_PAUSE).await;
                }
                Err(error) => return Err(error.to_string()),
            }
        };
        docker.running.lock().insert(id.to_owned(), running.clone());
        Ok(follow(id, file, running))
    }
}

fn resources(containers: &Containers, share: &Share) -> tepui_docker::Resources {
    let limits = containers.settings().isolation.limits(share);
    let host = rustix::system::sysinfo();
    tepui_docker::Resources {
        cpus: limits.cpus,
        cpus_max: limits.cpus_max,
        memory_bytes: limits.memory_bytes,
        memory_max_bytes: limits.memory_max_bytes,
        host_memory_bytes: host.totalram * u64::from(host.mem_unit),
        processes_max: limits.processes_max.and_then(|most| most.try_into().ok()),
        ports: share.ports(),
        is_revocable: share.is_revocable(),
        has_revocable_cpus: limits.revocable,
    }
}

/// Whether this error of Docker Engine is temporary, so that a later attempt may succeed.
fn is_temporary(error: &Error) -> bool {
    match error {
        Error::Unavailable { .. } | Error::Timeout { .. } => true,
        Error::Refused { status, .. } => *status >= 500,
        _ => false,
    }
}

/// Waits for a container to exit in the background.
fn follow(id: &str, file: &PidFile, running: Running) -> TaskContainer {
    let (end, ended) = watch::channel(None);
    let container = TaskContainer {
        id: id.to_owned(),
        tree: file.tree(id),
        sandbox: file.fields.sandbox.clone(),
        docker: Some(running.clone()),
        ended,
        uncovered_volumes: running.anonymous_volumes().to_vec(),
    };
    let id = id.to_owned();
    tepui_spawn::spawn(async move {
        let unreported = async {
            running.stopped_without_engine().await;
            tokio::time::sleep(STOP_TIMEOUT).await;
        };
        let over = tokio::select! {
            over = running.wait() => over,
            () = unreported => End::unknown("Docker Engine does not answer"),
        };
        if over.status.is_none() {
            tracing::warn!(container_id = id, "{}", over.message);
        }
        let exit = over.status.map(|status| EndCause::of_process(status, None));
        let limit = over.out_of_memory.then(|| Termination {
            end_cause: exit.unwrap_or(EndCause::Other),
            ..Termination::new(Reason::ContainerLimitationMemory, over.message)
        });
        // Ignore a failed send, because the executor that waits for the result may have exited.
        let _ = end.send(Some(Ended {
            status: over.status,
            is_signal: None,
            limit,
        }));
    });
    container
}
