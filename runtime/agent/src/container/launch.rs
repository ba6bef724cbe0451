//! The containers of the agent's executors: starts, watches and kills them.

use super::cluster_secrets::interruption;
use super::disk::usage::DiskUsage;
use super::end::{Ended, Watched, kill, remove_for_certain};
use super::environment::token_of;
use super::kind::{Kind, Program};
use super::nested::NestedTable;
use super::output::Registry;
use super::pressure::Pressures;
use super::reaper::Reaper;
use super::sandbox::touch;
use super::settings::Settings;
use super::start::{Begun, Order, Outer};
use super::stop::{DESTROYED, Stop};
use super::table::{Run, Table};
use super::terminals::Terminals;
use super::tombstone;
use super::tree::Tree;
use super::volumes::directory_of;
use parking_lot::{Mutex, MutexGuard};
use rustix::process::Signal;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tepui_core::agent::ContainerLaunch;
use tepui_core::ids::ContainerId;
use tepui_core::model::Termination;
use tepui_core::resources::Resources;
use tokio::sync::{Semaphore, mpsc};

/// How many reports may wait for the agent's state machine before their senders have to wait.
const REPORTS_MAX: usize = 1_024;

/// The maximum number of containers that are started at the same time. Others wait.
const STARTS_MAX: usize = 4;

/// The maximum number of containers that fetch files at the same time. Others wait.
const FETCHES_MAX: usize = 128;

/// A report of an event in a container's lifecycle, such as its start or its exit.
#[derive(Clone, Debug, PartialEq)]
pub enum Report {
    /// The container's first process was started.
    Started {
        /// The container's id.
        container_id: ContainerId,
        /// The pid of the container's first process.
        pid: u32,
    },
    /// The container ended with all its processes, or could not be started.
    Exited {
        /// The container's id.
        container_id: ContainerId,
        /// Exit code or 128 + signal, if it could be read.
        status: Option<i32>,
        /// Describes the exit to operators.
        message: String,
        /// Set if the container exceeded a limit.
        limit: Option<Termination>,
    },
}

/// The agent's containers.
#[derive(Clone, Debug)]
pub struct Containers {
    shared: Arc<Shared>,
}

/// The number of locks that serialize the creation of executors' shared cgroups and networks.
const GROUP_TURNS: usize = 61;

#[derive(Debug)]
struct Shared {
    settings: Settings,
    reaper: Reaper,
    table: Table,
    nested: NestedTable,
    terminals: Terminals,
    pressures: Pressures,
    disk_usage: DiskUsage,
    reports: mpsc::Sender<Report>,
    start_turns: Semaphore,
    fetch_turns: Semaphore,
    /// The locks that serialize the creation of executors' shared cgroups and networks. See
    /// [`Containers::group_turn`].
    group_turns: [Mutex<()>; GROUP_TURNS],
    limits_turn: Mutex<()>,
}

impl Containers {
    /// Creates an empty container manager. Also returns the receiver for the reports about its
    /// containers.
    #[must_use]
    pub fn new(settings: Settings, reaper: Reaper) -> (Containers, mpsc::Receiver<Report>) {
        let (reports, received) = mpsc::channel(REPORTS_MAX);
        let output = Registry::of(&settings.run_dir);
        let shared = Shared {
            disk_usage: DiskUsage::new(settings.disk_watch_interval, output),
            settings,
            reaper,
            table: Table::default(),
            nested: NestedTable::default(),
            terminals: Terminals::default(),
            pressures: Pressures::default(),
            reports,
            start_turns: Semaphore::new(STARTS_MAX),
            fetch_turns: Semaphore::new(FETCHES_MAX),
            group_turns: [const { Mutex::new(()) }; GROUP_TURNS],
            limits_turn: Mutex::default(),
        };
        let containers = Containers {
            shared: Arc::new(shared),
        };
        (containers, received)
    }

    /// Starts the container of a custom executor in the background. Whether the start succeeded is
    /// reported to the agent later.
    pub fn launch(&self, launch: Arc<ContainerLaunch>) {
        let sandbox = self.settings().work_dir.sandbox(&launch);
        let stop = Stop::default();
        let id = launch.container_id.clone();
        let run = Run::Starting(stop.clone());
        let granted = launch.resources.clone().into();
        self.table().open(&id, sandbox, run, granted);
        let containers = self.clone();
        tepui_spawn::spawn(async move {
            let kind = match containers.kind_with_secrets(&launch, &stop).await {
                Ok(kind) => kind,
                Err(message) => return containers.failed(&id, &message).await,
            };
            let fetches = containers.must_fetch(&kind);
            let starting = containers.clone();
            let own_stop = stop.clone();
            let start = move || starting.start_executor(&launch, &kind, &own_stop);
            match containers.in_turn(fetches, &stop, start).await {
                Ok((watched, tree)) => containers.started(id, watched, tree).await,
                Err(message) => containers.failed(&id, &message).await,
            }
        });
    }

    /// Starts a custom executor.
    fn start_executor(
        &self,
        launch: &ContainerLaunch,
        kind: &Kind,
        stop: &Stop,
    ) -> Result<(Watched, Tree), String> {
        let Program::Custom(command) = &kind.program else {
            return Err(String::from("this executor is part of the agent"));
        };
        let prepared = self.make(launch, kind, stop)?;
        if stop.is_requested() {
            return Err(String::from("it was destroyed before"));
        }
        let id = &launch.container_id;
        let sandbox = &prepared.sandbox;
        let share = launch.resources.clone().into();
        let order = Order {
            id: id.as_str(),
            name: vec![id.to_string()],
            outer: Outer::default(),
            share: Some(&share),
            volumes: Some(&launch.resources),
            named_volumes: &[],
            outlives_agent: launch.checkpoint,
            grace: None,
            container: kind.container.as_ref(),
            command,
            as_docker: false,
            user: &prepared.user,
            variables: self.variables(launch, sandbox),
            fixed: Vec::from_iter(token_of(launch, self.settings())),
            sandbox,
            inside: sandbox,
            visits: None,
            stop,
        };
        let Begun { child, tree, .. } = self.start(&order, self.files(&prepared)?)?;
        Ok((Watched::Child(child), tree))
    }

    /// Runs `work` on a blocking thread, with limited concurrency because more threads would slow
    /// each other down. Containers that fetch files have a separate limit, so that they cannot
    /// delay the others.
    pub(super) async fn in_turn<T: Send + 'static>(
        &self,
        fetches: bool,
        stop: &Stop,
        work: impl FnOnce() -> Result<T, String> + Send + 'static,
    ) -> Result<T, String> {
        let turns = match fetches {
            true => &self.shared.fetch_turns,
            false => &self.shared.start_turns,
        };
        let turn = tokio::select! {
            turn = turns.acquire() => turn.ok(),
            () = stop.requested() => return Err(String::from(DESTROYED)),
        };
        let done = tepui_spawn::spawn_blocking(work).await;
        drop(turn);
        done.unwrap_or_else(|panic| Err(panic.to_string()))
    }

    /// Signals a container's program. SIGKILL kills the whole container. So does any other signal
    /// while the container is still starting, or if its executor runs inside the agent. Returns
    /// false if there is no such container.
    #[must_use]
    pub fn signal(&self, container_id: &ContainerId, signal: Signal) -> bool {
        match self.table().get(container_id) {
            None => return false,
            Some(Run::Running(tree)) if signal != Signal::KILL => tree.signal(signal),
            Some(_) => self.destroy(container_id),
        }
        true
    }

    /// Deletes the contents of the volumes that an operation has created or destroyed. This call
    /// blocks the thread.
    pub fn wipe(&self, volumes: &Resources) {
        self.settings().volumes.apply(volumes);
        let root = self.settings().work_dir.root();
        let directories = volumes.iter().filter_map(|item| directory_of(root, item));
        directories.for_each(|directory| self.forget_usage(&directory));
    }

    /// Discards the measured usage of a volume whose files were replaced.
    pub(crate) fn forget_usage(&self, volume_dir: &Path) {
        self.disk_usage().forget(volume_dir);
    }

    /// Kills all processes of a container. Its exit is reported as a [`Report`].
    pub fn destroy(&self, container_id: &ContainerId) {
        let run = self.table().stop(container_id);
        let containers = self.clone();
        let container_id = container_id.clone();
        tepui_spawn::spawn(async move {
            match run {
                // There is nothing to kill yet: the function that starts the container checks
                // whether it was stopped.
                Some(Run::Starting(_)) => {}
                Some(Run::Running(tree)) => kill(tree).await,
                Some(Run::Own { executor, .. }) => executor.stop().await,
                None => containers.over(&container_id, None, NO_CONTAINER).await,
            }
        });
    }

    /// Kills all containers and returns when they are gone.
    pub async fn destroy_all(&self) {
        /// The maximum number of polling rounds. They add up to ten seconds, about a thousand times
        /// as long as one container takes to exit.
        const ROUNDS_MAX: usize = 2_000;
        let mut ending = BTreeSet::new();
        for _ in 0..ROUNDS_MAX {
            let ids = self.table().ids();
            if ids.is_empty() {
                return;
            }
            let new = ids.into_iter().filter(|id| ending.insert(id.clone()));
            new.for_each(|id| self.destroy(&id));
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        tracing::error!("some containers did not exit");
    }

    /// Returns the reaper, which waits for the children of this process.
    #[must_use]
    pub fn reaper(&self) -> Reaper {
        self.shared.reaper.clone()
    }

    /// The number of containers.
    #[must_use]
    pub fn count(&self) -> usize {
        self.table().ids().len()
    }

    /// The settings that all containers share.
    #[must_use]
    pub fn settings(&self) -> &Settings {
        &self.shared.settings
    }

    /// Whether `name` is the id of a container that has not exited.
    #[must_use]
    pub fn is_in_use(&self, name: &str) -> bool {
        let id = ContainerId::new(name);
        id.is_ok_and(|id| self.table().get(&id).is_some())
    }

    /// The processes of a container.
    #[must_use]
    pub fn tree(&self, container_id: &ContainerId) -> Option<Tree> {
        self.table().tree(container_id)
    }

    pub(super) fn table(&self) -> &Table {
        &self.shared.table
    }

    /// The nested and standalone containers.
    pub(super) fn nested(&self) -> &NestedTable {
        &self.shared.nested
    }

    /// The terminals of the containers that were not started by an API client.
    pub(super) fn terminals(&self) -> &Terminals {
        &self.shared.terminals
    }

    /// Counts the memory pressure events of containers.
    pub(super) fn pressures(&self) -> &Pressures {
        &self.shared.pressures
    }

    /// The component that measures the disk usage of containers' directories.
    pub(super) fn disk_usage(&self) -> &DiskUsage {
        &self.shared.disk_usage
    }

    /// The lock to hold while creating the cgroup and networks that an executor's tasks share.
    /// Executors are spread over a fixed number of locks.
    pub(super) fn group_turn(&self, id: &ContainerId) -> MutexGuard<'_, ()> {
        let sum: usize = id.as_str().bytes().map(usize::from).sum();
        self.shared.group_turns[sum % GROUP_TURNS].lock()
    }

    /// The lock to hold while changing the limits of a running container.
    pub(super) fn limits_turn(&self) -> MutexGuard<'_, ()> {
        self.shared.limits_turn.lock()
    }

    async fn started(&self, id: ContainerId, watched: Watched, tree: Tree) {
        let pid = self.store_pid(&id, &tree);
        let is_wanted = self.table().set_running(&id, tree.clone());
        let container_id = id.clone();
        self.report(Report::Started { container_id, pid }).await;
        if !is_wanted {
            kill(tree.clone()).await;
        }
        self.watch(id, watched, tree).await;
    }

    /// Stores the pid of a container's first process, which the agent's API shows. Returns the pid.
    pub(super) fn store_pid(&self, id: &ContainerId, tree: &Tree) -> u32 {
        // If the container has already exited, it has no first process, so use the pid of the
        // tree's root.
        let pid = tree
            .first_process()
            .map_or(tree.root, |process| process.pid);
        self.settings().history.lock().set_pid(id, pid);
        pid
    }

    /// Waits for a custom executor to exit, and reports it.
    pub(super) async fn watch(&self, id: ContainerId, watched: Watched, tree: Tree) {
        let ended = self
            .ended(id.as_str(), &tree, None, watched, Vec::new)
            .await;
        let message = match ended.status {
            Some(status) if ended.is_signal == Some(true) => {
                format!("ended by signal {}", status - 128)
            }
            Some(status) => format!("exited with status {status}"),
            None => String::from("ended; its status is not known"),
        };
        self.over(&id, Some(ended), &message).await;
    }

    /// Reports that a container could not be started.
    pub async fn failed(&self, id: &ContainerId, why: &str) {
        let message = format!("Failed to launch container: {why}");
        let ended = Ended {
            limit: interruption(why),
            ..Ended::default()
        };
        self.over(id, Some(ended), &message).await;
    }

    /// Cleans up after a container whose processes have all exited, and reports the container's
    /// exit to the agent.
    pub(super) async fn over(&self, id: &ContainerId, ended: Option<Ended>, message: &str) {
        let group = self.table().group(id);
        let sandbox = self.table().close(id);
        let (status, limit) = ended.map_or((None, None), |ended| (ended.status, ended.limit));
        let settings = self.settings();
        let forget = |id: &str| match status {
            Some(_) => settings.run_dir.forget(id),
            // An executor that was stopped has not reported the end of its tasks.
            None => tombstone::replace_run_files(&settings.work_dir, &settings.run_dir, id),
        };
        // Kill any nested containers that have started since the first round of kills.
        for nested in self.nested().close(id) {
            if !nested.has_ended() {
                kill(nested.tree).await;
            }
            forget(&nested.id);
        }
        if let Some(group) = group {
            remove_for_certain(group).await;
        }
        self.dismantle(id.as_str()).await;
        // Delete the container's files last: if the agent stops before that, it needs them to find
        // the cgroup after a restart. A container that never started has none.
        forget(id.as_str());
        if let Some(sandbox) = sandbox {
            self.release(sandbox);
        }
        self.report(Report::Exited {
            container_id: id.clone(),
            status,
            message: message.to_owned(),
            limit,
        })
        .await;
    }

    /// Runs [`Containers::dismantle_now`] on a blocking thread, if the container has GPUs, a root
    /// file system or a network to release.
    pub(super) async fn dismantle(&self, id: &str) {
        let settings = self.settings();
        let has_gpus = settings.isolation.gpus().count(id) > 0;
        if has_gpus || settings.roots.has(id) || self.network_of(id).is_some() {
            let containers = self.clone();
            let id = id.to_owned();
            // Ignore the result: `dismantle_now` does not panic, and if it did, the next agent
            // process would repeat its work.
            let _ = tepui_spawn::spawn_blocking(move || containers.dismantle_now(&id)).await;
        }
    }

    /// Hands the sandbox of an exited container to the disk thread for later deletion. Its age
    /// counts from now.
    pub(super) fn release(&self, sandbox: PathBuf) {
        // Hand over the sandbox only if it exists. A container that failed early has none.
        if touch(&sandbox) {
            // Sending fails only while the agent stops.
            let _ = self.settings().ended.send(sandbox);
        }
    }

    pub(super) async fn report(&self, report: Report) {
        // Ignore a failed send: the receiver is gone only while the agent is stopping.
        let _ = self.shared.reports.send(report).await;
    }
}

const NO_CONTAINER: &str = "there is no such container";
