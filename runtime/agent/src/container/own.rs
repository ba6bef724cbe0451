//! The containers of tasks whose executor is built into the agent: command tasks and task groups.
//!
//! A command task shares its executor's container. Each task in a group has its own container,
//! nested in the executor's.

use super::docker;
use super::end::{Ended, Watched, kill};
use super::kind::{Kind, Program, nested_id};
use super::launch::{Containers, Report};
use super::nested::{Entry, Name, Nested, NestedError, Started};
use super::networks::requested;
use super::prepare::Prepared;
use super::recover::RecoveredContainer;
use super::sandbox::open_output;
use super::share::Share;
use super::start::{Begun, Order, Outer, Streams};
use super::stop::Stop;
use super::table::Run;
use super::tree::Tree;
use super::volumes::named;
use rustix::process::Signal;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tepui_core::agent::ContainerLaunch;
use tepui_core::executor::{CommandExecutor, Config};
use tepui_core::ids::{ContainerId, TaskId};
use tepui_core::model::TaskInfo;
use tepui_docker::Running;
use tepui_isolation::cgroup::Group;
use tepui_isolation::launch::first_pid;
use tepui_mesos::v1;
use tepui_process::driver::Handle;
use tokio::sync::watch;

/// A task's container that was started.
#[derive(Clone, Debug)]
pub struct TaskContainer {
    /// The host-wide ID that names the container's files in the run directory.
    pub id: String,
    /// The container's processes.
    pub tree: Tree,
    /// The container's sandbox.
    pub sandbox: PathBuf,
    /// The handle of the running container if Docker Engine runs it, and otherwise `None`.
    pub docker: Option<Running>,
    /// Receives the container's result once all its processes have exited.
    pub ended: watch::Receiver<Option<Ended>>,
    /// The image's `VOLUME` paths at which nothing is mounted. Empty after the agent's restart.
    pub uncovered_volumes: Vec<String>,
}

impl From<Entry> for TaskContainer {
    fn from(entry: Entry) -> TaskContainer {
        TaskContainer {
            id: entry.id,
            tree: entry.tree,
            sandbox: entry.sandbox,
            docker: None,
            ended: entry.ended,
            uncovered_volumes: Vec::new(),
        }
    }
}

impl TaskContainer {
    /// Asks the container's program to exit.
    pub fn terminate(&self) {
        match self.docker.clone() {
            Some(running) => drop(tepui_spawn::spawn(docker::terminate(
                running,
                self.tree.clone(),
            ))),
            None => self.tree.signal(Signal::TERM),
        }
    }

    /// Kills all processes of the task's container, in the background.
    pub fn kill(&self) {
        tepui_spawn::spawn(kill(self.tree.clone()));
    }
}

/// Whether the launch is for the built-in task group executor, as opposed to the command executor.
/// `None` for a custom executor.
#[must_use]
pub fn is_for_groups(launch: &ContainerLaunch) -> Option<bool> {
    match Kind::of(launch).program {
        Program::Command => Some(false),
        Program::Groups => Some(true),
        Program::Custom(_) => None,
    }
}

/// The name of a task's container in the agent's API.
#[must_use]
pub fn name_of(launch: &ContainerLaunch, task_id: &TaskId, in_group: bool) -> Name {
    let own = launch.container_id.to_string();
    match in_group {
        false => vec![own],
        true => vec![own, nested_id(&launch.container_id, task_id)],
    }
}

/// The time between a task's stop signal and SIGKILL.
pub(super) fn grace_of(task: &TaskInfo) -> Duration {
    task.kill_grace.unwrap_or(Config::default().kill_grace)
}

/// The resources and limits of a task in a group, if it has its own limits.
fn own_share(task: &TaskInfo, kind: &Kind) -> Option<Share> {
    let linux = kind.container.as_ref()?.linux_info.as_ref()?;
    let has_limits = linux.share_cgroups == Some(false);
    has_limits.then(|| kind.share(&task.resources))
}

impl Containers {
    /// Adds the container of an executor that is part of this process. `in_groups` is true for the
    /// executor of task groups.
    pub fn open_own(
        &self,
        launch: &ContainerLaunch,
        executor: Handle<CommandExecutor>,
        in_groups: bool,
    ) {
        if in_groups {
            // API clients expect every container to have a PID, so record the agent's own PID for a
            // task group's executor. A command task needs none here, because its executor reports
            // the task's PID.
            let mut history = self.settings().history.lock();
            history.set_pid(&launch.container_id, std::process::id());
        }
        let run = Run::Own {
            executor,
            processes: None,
            group: None,
        };
        let sandbox = self.settings().work_dir.sandbox(launch);
        let granted = launch.resources.clone().into();
        self.table()
            .open(&launch.container_id, sandbox, run, granted);
    }

    /// Creates the sandbox of a task group executor.
    ///
    /// # Errors
    /// The error explains why it cannot be created.
    pub(crate) async fn prepare_own(&self, launch: &Arc<ContainerLaunch>) -> Result<(), String> {
        let containers = self.clone();
        let launch = Arc::clone(launch);
        let kind = self.kind_with_secrets(&launch, &Stop::default()).await?;
        let make = move || containers.make(&launch, &kind, &Stop::default()).map(drop);
        self.in_turn(false, &Stop::default(), make).await
    }

    /// Starts the container of a task. `stop` cancels the start.
    ///
    /// # Errors
    /// The error explains why it cannot be started.
    pub(crate) async fn start_task(
        &self,
        launch: &Arc<ContainerLaunch>,
        task: &Arc<TaskInfo>,
        described: &v1::TaskInfo,
        stop: &Stop,
        in_group: bool,
    ) -> Result<TaskContainer, String> {
        let mut kind = Kind::of_task(described);
        kind.share(&task.resources).gpus()?;
        named::check(&kind.named_volumes, &task.mounts)?;
        if !in_group {
            // A command task shares its executor's container, so record the task's limits for that
            // container.
            let share = kind.share(&launch.resources);
            self.table().grant(&launch.container_id, share);
        }
        if docker::is_asked(kind.container.as_ref()) {
            let containers = self.clone();
            let id = launch.container_id.clone();
            let of_docker = kind.clone();
            let other = move || containers.without_engine(id.as_str(), &of_docker);
            match self.in_turn(false, stop, other).await? {
                None => return self.start_docker(launch, task, kind, stop).await,
                Some(other) => kind = other,
            }
        }
        let fetches = self.must_fetch(&kind);
        let containers = self.clone();
        let launch = Arc::clone(launch);
        let task = Arc::clone(task);
        let own_stop = stop.clone();
        let start = move || match in_group {
            false => containers.start_single(&launch, &task, &kind, &own_stop),
            true => containers.start_inner(&launch, &task, &kind, &own_stop),
        };
        self.in_turn(fetches, stop, start).await
    }

    fn start_single(
        &self,
        launch: &ContainerLaunch,
        task: &TaskInfo,
        kind: &Kind,
        stop: &Stop,
    ) -> Result<TaskContainer, String> {
        let prepared = self.make(launch, kind, stop)?;
        let id = &launch.container_id;
        let share = kind.share(&launch.resources);
        let order = Order {
            share: Some(&share),
            ..self.order(launch, task, kind, &prepared, stop)?
        };
        let Begun {
            child,
            tree,
            uncovered_volumes,
            ..
        } = self.start(&order, self.files(&prepared)?)?;
        // Store the pid directly. `store_pid` would check that the supervisor's pid has not been
        // reused, which is unnecessary right after its start.
        let pid = first_pid(tree.root).unwrap_or(tree.root);
        self.settings().history.lock().set_pid(id, pid);
        let is_wanted = self.table().set_processes(id, &tree);
        let running = self.follow(id, &tree, prepared.sandbox, Watched::Child(child));
        if !is_wanted {
            tepui_spawn::spawn(kill(tree));
            return Err(String::from("the container was destroyed meanwhile"));
        }
        let containers = self.clone();
        let container_id = id.clone();
        let started = Report::Started { container_id, pid };
        tepui_spawn::spawn(async move { containers.report(started).await });
        Ok(TaskContainer {
            uncovered_volumes,
            ..running
        })
    }

    fn start_inner(
        &self,
        launch: &ContainerLaunch,
        task: &TaskInfo,
        kind: &Kind,
        stop: &Stop,
    ) -> Result<TaskContainer, String> {
        let name = name_of(launch, &task.task_id, true);
        let nested = Nested::new(self.clone());
        nested.forget_ended(&name);
        let mut uncovered_volumes = Vec::new();
        let entered = nested.enter(&name, stop, Arc::default(), || {
            let prepared = self.make_inner(launch, task, kind, stop)?;
            let (outer, network) = self.shared_group_and_network(launch, stop)?;
            let around = self.settings().work_dir.sandbox(launch);
            let share = own_share(task, kind);
            let order = Order {
                id: &name[1],
                name: name.clone(),
                outer: Outer {
                    group: outer.as_ref(),
                    network: network.as_deref(),
                    sandbox: Some(&around),
                    volumes: Some(&launch.executor.resources),
                    // The name of a pod's task continues with the pod's ID, which differs after a
                    // restore into another pod.
                    member: task.name.split('.').next(),
                },
                share: share.as_ref(),
                ..self.order(launch, task, kind, &prepared, stop)?
            };
            let begun = self.start(&order, self.files(&prepared)?)?;
            uncovered_volumes = begun.uncovered_volumes;
            Ok(Started {
                id: name[1].clone(),
                sandbox: prepared.sandbox,
                tree: begun.tree,
                outer,
                session: None,
                share,
                is_task: true,
                watched: Watched::Child(begun.child),
            })
        });
        entered
            .map(|entry| TaskContainer {
                uncovered_volumes,
                ..TaskContainer::from(entry)
            })
            .map_err(|error| match error {
                NestedError::Failed(message) => message,
                _ => String::from("a container of this task runs already"),
            })
    }

    /// Adopts the parent cgroup of a task that a previous agent started. Call this before starting
    /// any other task of the executor, which would replace the cgroup.
    pub fn resume_outer_cgroup(&self, launch: &ContainerLaunch, previous: &RecoveredContainer) {
        if let Some(outer) = &previous.file.fields.outer {
            self.table().set_group(&launch.container_id, outer.clone());
        }
    }

    /// Resumes monitoring the container of a task that a previous agent started.
    ///
    /// # Errors
    /// If a container with this name is already running.
    pub async fn resume_task(
        &self,
        launch: &ContainerLaunch,
        task: &TaskInfo,
        described: &v1::TaskInfo,
        RecoveredContainer { id, file }: &RecoveredContainer,
    ) -> Result<TaskContainer, String> {
        let kind = Kind::of_task(described);
        let watched = file.process().map_or(Watched::Gone, Watched::Recovered);
        self.resume_terminal(id, file);
        let tree = file.tree(id);
        let fields = &file.fields;
        let sandbox = fields.sandbox.clone();
        let [outermost, rest @ ..] = fields.name.as_slice() else {
            return Err(String::from("its file has no name"));
        };
        let outermost = ContainerId::new(outermost).map_err(|error| error.to_string())?;
        if rest.is_empty() {
            let share = kind.share(&launch.resources);
            self.table().grant(&outermost, share);
            self.store_pid(&outermost, &tree);
            if fields.common.is_docker {
                let _ = self.table().set_processes(&outermost, &tree);
                return self.resume_docker(id, file).await;
            }
            return match self.table().set_processes(&outermost, &tree) {
                true => Ok(self.follow(&outermost, &tree, sandbox, watched)),
                false => Err(String::from("its executor has ended")),
            };
        }
        self.restore_limits(&outermost);
        let started = Started {
            id: id.to_owned(),
            sandbox,
            tree,
            outer: fields.outer.clone(),
            session: None,
            share: own_share(task, &kind),
            is_task: true,
            watched,
        };
        let nested = Nested::new(self.clone());
        let entered = nested
            .enter(&fields.name, &Stop::default(), Arc::default(), || {
                Ok(started)
            })
            .map(TaskContainer::from);
        entered.map_err(|error| format!("{error:?}"))
    }

    /// Builds the launch parameters of a task's container, without its limits.
    fn order<'a>(
        &self,
        launch: &'a ContainerLaunch,
        task: &'a TaskInfo,
        kind: &'a Kind,
        prepared: &'a Prepared,
        stop: &'a Stop,
    ) -> Result<Order<'a>, String> {
        let sandbox = &prepared.sandbox;
        Ok(Order {
            id: launch.container_id.as_str(),
            name: name_of(launch, &task.task_id, false),
            outer: Outer::default(),
            share: None,
            volumes: Some(&task.resources),
            named_volumes: &kind.named_volumes,
            outlives_agent: launch.checkpoint,
            grace: Some(grace_of(task)),
            container: kind.container.as_ref(),
            command: kind
                .run
                .as_ref()
                .or(task.command.as_ref())
                .ok_or("the task has no command")?,
            as_docker: kind.as_docker,
            user: &prepared.user,
            variables: self.variables(launch, sandbox),
            fixed: vec![("MESOS_TASK_ID", task.task_id.to_string())],
            sandbox,
            inside: sandbox,
            visits: None,
            stop,
        })
    }

    /// The cgroup and the network namespace that the tasks of a task group executor share. They are
    /// created for the first task.
    fn shared_group_and_network(
        &self,
        launch: &ContainerLaunch,
        stop: &Stop,
    ) -> Result<(Option<Group>, Option<PathBuf>), String> {
        let id = &launch.container_id;
        let settings = self.settings();
        // Take this container's lock so that its cgroup is created only once, because several of
        // its tasks may start at the same time.
        let _only = self.group_turn(id);
        let group = match self.table().group(id) {
            Some(group) => Some(group),
            None => {
                let share = self
                    .needed(&launch.executor)
                    .unwrap_or_else(|| launch.resources.clone().into());
                self.reclaim_gpus(&share);
                let cgroups_root = settings.isolation.cgroups_root();
                settings.run_dir.announce(id.as_str(), cgroups_root)?;
                let created = settings.isolation.group(id.as_str(), None, Some(&share))?;
                self.table().grant(id, share);
                created.map(|group| self.table().set_group(id, group))
            }
        };
        let kind = Kind::of(launch);
        let joins = requested(kind.container.as_ref(), Some(&launch.resources))?;
        let network = match self.network_of(id.as_str()) {
            None if !joins.is_empty() => {
                let attached = self.attach(id.as_str(), &joins, stop)?;
                self.show_networks(id.as_str(), kind.container.as_ref(), &attached);
                Some(attached.namespace)
            }
            network => network,
        };
        Ok((group, network))
    }

    /// Starts a background task that waits until the container of a command task exits.
    fn follow(
        &self,
        id: &ContainerId,
        tree: &Tree,
        sandbox: PathBuf,
        watched: Watched,
    ) -> TaskContainer {
        let (end, ended) = watch::channel(None);
        let containers = self.clone();
        let own_id = id.clone();
        let own = tree.clone();
        tepui_spawn::spawn(async move {
            let id = own_id;
            let ended = containers
                .ended(id.as_str(), &own, None, watched, Vec::new)
                .await;
            containers.dismantle(id.as_str()).await;
            // Ignore errors: the executor, which receives this result, may have exited.
            let _ = end.send(Some(ended));
        });
        TaskContainer {
            id: id.to_string(),
            tree: tree.clone(),
            sandbox,
            docker: None,
            ended,
            uncovered_volumes: Vec::new(),
        }
    }

    /// Cleans up after a built-in executor, and reports its exit. `status` is `None` if the agent
    /// stopped it.
    pub async fn close_own(&self, id: &ContainerId, status: Option<i32>) {
        // Kill any processes that remain in the executor's cgroup. Usually there are none, because
        // its task has already exited.
        let is_left = |tree: &Tree| tree.is_populated() != Some(false);
        if let Some(tree) = self.tree(id).filter(is_left) {
            kill(tree).await;
        }
        let message = match status {
            Some(status) => format!("exited with status {status}"),
            None => String::from("the agent has stopped it"),
        };
        let ended = Ended {
            status,
            ..Ended::default()
        };
        self.over(id, Some(ended), &message).await;
        self.remove_docker(id.as_str());
    }

    /// Opens the sandbox's `stdout` and `stderr`, for a container whose output does not go to an
    /// API client.
    pub(super) fn files(&self, prepared: &Prepared) -> Result<Streams, String> {
        let output = |name| open_output(&prepared.sandbox.join(name), &prepared.user);
        Ok(Streams::to_files(output("stdout")?, output("stderr")?))
    }
}
