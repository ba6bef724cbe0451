//! Runs command tasks with `type: DOCKER` in Docker Engine.
//!
//! The engine's containers survive agent restarts. The rest of the agent treats such a container as
//! a process tree whose root was started by another process.

mod grace;
mod named;
mod removal;
mod seed;
mod substitute;
mod visit;

pub(super) use grace::terminate;

use super::end::Ended;
use super::host_paths::allow;
use super::kind::Kind;
use super::launch::{Containers, Report};
use super::libmesos::INSTALLED;
use super::networks::address;
use super::output::{self, Limit};
use super::own::{TaskContainer, grace_of, name_of};
use super::pid_file::{Fields, PidFile};
use super::prepare::Prepared;
use super::proc_fs::{self, Process};
use super::registry::fetched_logins;
use super::sandbox::{open_output, seclude};
use super::settings::Settings;
use super::share::Share;
use super::stop::Stop;
use super::tombstone;
use super::volumes;
use parking_lot::Mutex;
use seed::NewVolume;
use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tepui_core::agent::ContainerLaunch;
use tepui_core::model::{EndCause, Reason, TaskInfo, Termination};
use tepui_docker::{
    Container, End, Engine, Error, Logins, Rules, Running, Sandbox, Task, remove_pins,
};
use tepui_images::{Credentials, Reference};
use tepui_mesos::v1::{self, container_info, volume};
use tokio::sync::{Notify, watch};
use tokio::task::JoinSet;

/// How many times, and at what interval, a restarted agent tries to reach the engine for each
/// container.
const RESUME_TRIES: u32 = 60;
const RESUME_PAUSE: Duration = Duration::from_secs(1);

/// How long to wait for the exit status and last output of a task that was stopped while the engine
/// was unresponsive.
const STOP_TIMEOUT: Duration = Duration::from_secs(1);

/// The container to create, the registry credentials that the task has fetched for its image, and
/// the volumes to fill from that image.
type Request = (Container, Option<Credentials>, Vec<NewVolume>);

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
        let reached = match docker {
            Some(docker) if docker.takes_tasks => docker.reach(),
            _ => Err(String::from(
                "the agent lacks --containerizers=docker,mesos",
            )),
        };
        let Err(why) = reached else {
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

    /// Creates the sandbox, and builds the engine request and the output limits.
    fn describe_docker(
        &self,
        launch: &ContainerLaunch,
        task: &TaskInfo,
        kind: &Kind,
        stop: &Stop,
    ) -> Result<(Request, PathBuf, [Limit; 2]), String> {
        let settings = self.settings();
        let mut info = kind.container.clone().unwrap_or_default();
        check(&info)?;
        settings.name_servers.add_to(&mut info);
        let mut host_paths = allowed_directories(&info, settings)?;
        let prepared = self.make(launch, kind, stop)?;
        seclude(&prepared.sandbox)
            .map_err(|error| format!("cannot close the sandbox to other users: {error}"))?;
        let mut new_volumes = Vec::new();
        // Other containers may be using a shared volume.
        let is_alone = !task.resources.iter().any(|item| item.kind.shared);
        for found in volumes::find(&settings.volumes, &task.resources, &prepared.user)? {
            if is_alone && !found.read_only {
                // The data may come from a named volume, or from a container with an id map.
                let made = settings.isolation.numbering().make_plain(&found.directory);
                made.map_err(|error| format!("cannot convert the owners in a volume: {error}"))?;
            }
            lead_into(&found, &mut info);
            let volume = host_volume(&found.directory, found.path, found.read_only);
            info.volumes.push(volume);
            new_volumes.extend(NewVolume::of(&found, &info));
            host_paths.push(found.directory);
        }
        let named = self.open_for_docker(kind, &prepared.user)?;
        for found in &named {
            let volume = host_volume(&found.directory, found.path, found.read_only);
            info.volumes.push(volume);
            new_volumes.extend(NewVolume::of_named(found, settings.isolation.numbering()));
            host_paths.push(found.directory.clone());
        }
        let run = kind.run.as_ref();
        if let Some(file) = run.and_then(|run| settings.libmesos.for_image(run, Some(&info))) {
            info.volumes.push(host_volume(&file, INSTALLED, true));
            host_paths.push(file);
        }
        let rules = Rules {
            privileged: settings.isolation.trusts_tasks(),
            host_paths,
            volumes: settings
                .docker
                .iter()
                .flat_map(|docker| docker.volumes.clone())
                .collect(),
        };
        let share = kind.share(&launch.resources);
        if share.gpus()? > 0 {
            return Err(String::from(
                "gpus: tasks in Docker Engine get no GPUs on this agent: use an image with a \
                 container of type MESOS",
            ));
        }
        let resources = resources(self, &share);
        let task_id = (String::from("MESOS_TASK_ID"), task.task_id.to_string());
        let mut items = task.resources.iter();
        let role = items
            .find_map(|item| item.kind.allocation.as_ref())
            .map(ToString::to_string);
        let described = Task {
            container_id: launch.container_id.as_str(),
            framework_id: launch.framework_id.as_str(),
            task_id: task.task_id.as_str(),
            container: &info,
            command: &kind.command.clone().unwrap_or_default(),
            environment: &BTreeMap::from([task_id]),
            role: role.as_deref().unwrap_or("*"),
            resources: &resources,
            sandbox: &prepared.sandbox,
        };
        let mut container =
            Container::new(&described, &rules).map_err(|error| error.to_string())?;
        for found in &named {
            if let Some(namespace) = settings.isolation.unshifting_path()? {
                container.unshift(&found.directory, &namespace);
            }
        }
        let variables = kind.run.as_ref().map_or(&[][..], |run| &run.environment);
        let limits = self.output_limits(variables, &prepared.sandbox, &prepared.user);
        let request = (container, logins_in(&prepared, kind)?, new_volumes);
        Ok((request, prepared.sandbox, limits))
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

/// Redirects volumes that refer to a persistent volume by its sandbox path to the volume's real
/// directory. The engine would otherwise mount the empty mount point in the sandbox.
fn lead_into(found: &volumes::VolumeMount<'_>, info: &mut v1::ContainerInfo) {
    // If the task specifies a volume driver, a relative path is the name of one of that driver's
    // volumes, not a path in the sandbox.
    let has_driver = (info.docker.iter()).any(|docker| docker.volume_driver.is_some());
    for volume in &mut info.volumes {
        let own = volume
            .source
            .as_ref()
            .and_then(|of| of.sandbox_path.as_ref());
        let own = own.filter(|own| own.r#type != Some(volume::source::sandbox_path::Type::Parent));
        let from = match own.and_then(|own| own.path.as_deref()) {
            None if !has_driver => volume.host_path.as_deref(),
            path => path,
        };
        let target = volume.container_path.as_deref().unwrap_or_default();
        if let Some(rest) = from.and_then(|from| found.rest_of(from))
            && target.starts_with('/')
        {
            let read_only = found.read_only || volume.mode == Some(volume::Mode::Ro);
            *volume = host_volume(&found.directory.join(rest), target, read_only);
        }
    }
}

fn host_volume(source: &Path, target: &str, read_only: bool) -> v1::Volume {
    v1::Volume {
        container_path: Some(target.to_owned()),
        host_path: Some(source.display().to_string()),
        mode: Some(match read_only {
            true => volume::Mode::Ro,
            false => volume::Mode::Rw,
        }),
        ..v1::Volume::default()
    }
}

fn logins_in(prepared: &Prepared, kind: &Kind) -> Result<Option<Credentials>, String> {
    if kind.uris.is_empty() {
        return Ok(None);
    }
    let output = open_output(&prepared.sandbox.join("stderr"), &prepared.user)?;
    Ok(fetched_logins(&prepared.sandbox, &output))
}

/// Rejects the fields that Docker Engine cannot apply. Mesos ignores these fields.
fn check(info: &v1::ContainerInfo) -> Result<(), String> {
    // The engine starts a program in `/` by itself, and `Container` applies the variables.
    let is_unsupported = |options: &v1::ContainerOptions| {
        *options
            != v1::ContainerOptions {
                default_working_dir: options.default_working_dir.clone(),
                default_variables: options.default_variables.clone(),
                follows_docker: options.follows_docker,
                ..v1::ContainerOptions::default()
            }
    };
    let unsupported = [
        ("linux_info", info.linux_info.is_some()),
        ("rlimit_info", info.rlimit_info.is_some()),
        ("tty_info", info.tty_info.is_some()),
        (
            "options",
            info.options.as_deref().is_some_and(is_unsupported),
        ),
    ];
    if let Some((field, _)) = unsupported.iter().find(|(_, is_set)| *is_set) {
        return Err(format!(
            "container.{field}: Docker Engine does not support it, use the parameters of 'docker'"
        ));
    }
    Ok(())
}

/// The allowed directories that contain the host paths of a container's volumes.
fn allowed_directories(
    info: &v1::ContainerInfo,
    settings: &Settings,
) -> Result<Vec<PathBuf>, String> {
    let directories = info.volumes.iter().filter_map(|volume| {
        let source = volume.source.as_ref();
        let of_source = source.and_then(|source| source.host_path.as_ref()?.path.as_deref());
        let path = volume.host_path.as_deref().or(of_source);
        let path = path.filter(|path| path.starts_with('/'))?;
        let is_written = volume.mode != Some(volume::Mode::Ro);
        Some(
            allow(&settings.host_paths, path, is_written).and_then(|allowed| {
                settings.isolation.allow_path(&allowed.real())?;
                Ok(allowed.within)
            }),
        )
    });
    directories.collect()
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
