//! The built-in executors for command tasks and task groups, which run inside the agent's process.
//! Their tasks' containers outlive the agent if the framework has checkpointing enabled. A
//! restarted agent recreates the executors, which then resume monitoring their tasks.

pub mod checks;
mod notices;
mod previous;

use crate::container::Ended as ContainerEnd;
use crate::container::cluster_secrets::interruption;
use crate::container::launch::Containers;
use crate::container::nested::Name;
use crate::container::own::{TaskContainer, is_for_groups};
use crate::container::recover::RecoveredContainer;
use crate::container::stop::Stop;
use crate::http::executor::ExecutorApi;
use checks::Checks;
use notices::Notices;
use parking_lot::Mutex;
use previous::{Previous, Search};
use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;
use tepui_core::agent::{AgentNode, ContainerLaunch, FormerExecutor, Input as AgentInput};
use tepui_core::executor::{CommandExecutor, Config, Effect, Identity, Input, Mode, ResumedTask};
use tepui_core::ids::{Peer, TaskId};
use tepui_core::model::{TaskInfo, TaskState};
use tepui_core::rng::Rng;
use tepui_core::time::Now;
use tepui_mesos::v1;
use tepui_process::driver::{Clock, Ended, Event, Handle, NodeLoop, Ports};
use tepui_process::node::fresh_rng;
use tokio::sync::{Notify, OnceCell, mpsc};
use tokio::task::JoinHandle;

/// The exit status of a process that SIGKILL has ended.
const KILLED: i32 = 128 + 9;

/// The message for a command without an exit status. The executor words the others itself.
const UNKNOWN_EXIT: &str = "Command ended, but its exit status is not known";

/// Launches a built-in executor, or a custom executor in its own container.
pub fn launch(launch: Arc<ContainerLaunch>, containers: Containers, agent: ExecutorApi) {
    let Some(in_groups) = is_for_groups(&launch) else {
        containers.launch(launch);
        return;
    };
    let (node, inputs) = Handle::queue();
    containers.open_own(&launch, node.clone(), in_groups);
    let own = OwnExecutor::new(launch, in_groups, containers, agent, node);
    tepui_spawn::spawn(async move {
        match own.prepare().await {
            Ok(()) => own.run(inputs, Vec::new()).await,
            Err(message) => {
                let id = &own.launch.container_id;
                own.containers.failed(id, &message).await;
            }
        }
    });
}

/// An executor of the agent's previous process, which continues when [`Resumed::run`] is called.
#[derive(Debug)]
pub struct Resumed {
    own: OwnExecutor,
    inputs: mpsc::Receiver<Event<CommandExecutor>>,
    tasks: Vec<(ResumedTask, Previous)>,
}

impl Resumed {
    /// Recreates the built-in executors that must survive a restart, and removes their containers
    /// from `found`. Call this before the agent's state machine receives its first input.
    #[must_use]
    pub fn all(
        machine: &mut AgentNode,
        found: &mut BTreeMap<Name, RecoveredContainer>,
        containers: &Containers,
        agent: &ExecutorApi,
    ) -> Vec<Resumed> {
        let mut resumed = Vec::new();
        for previous in machine.former_executors() {
            let FormerExecutor { launch, tasks } = previous;
            if !launch.checkpoint {
                continue;
            }
            let Some(in_groups) = is_for_groups(&launch) else {
                continue;
            };
            let launch = Arc::new(launch);
            let mut search = Search {
                found,
                settings: containers.settings(),
                journal: machine.checkpoint(),
            };
            let with_containers = tasks.into_iter().map(|mut task| {
                let previous = search.claim(&launch, &mut task, in_groups);
                (task, previous)
            });
            // Leave out tasks that were never started. The agent launches every task again that the
            // executor does not report.
            let known = with_containers.filter(|(task, previous)| {
                !matches!(previous, Previous::NotStarted) || task.reported != TaskState::Staging
            });
            let tasks: Vec<_> = known.collect();
            machine.add_live_container(launch.container_id.clone());
            let (node, inputs) = Handle::queue();
            containers.open_own(&launch, node.clone(), in_groups);
            let own = OwnExecutor::new(launch, in_groups, containers.clone(), agent.clone(), node);
            for (_, previous) in &tasks {
                let Previous::Container(previous) = previous else {
                    continue;
                };
                containers.resume_outer_cgroup(&own.launch, previous);
                // Only an existing container proves that the previous agent finished creating the
                // executor's sandbox. `set` fails harmlessly if an earlier task has called it.
                let _ = own.prepared.set(Ok(()));
            }
            resumed.push(Resumed { own, inputs, tasks });
        }
        resumed
    }

    /// Resumes the executor's tasks in the background.
    pub fn run(self) {
        tepui_spawn::spawn(self.own.run(self.inputs, self.tasks));
    }
}

/// The container of a task, and the task's decoded description.
type Running = (TaskContainer, v1::TaskInfo);

/// The host-side state of one of an executor's tasks: its container, and a handle that cancels its
/// start.
#[derive(Clone, Debug)]
struct TaskEntry {
    /// Cancels the start of the task's container.
    stop: Stop,
    /// The task's container, once it has started.
    container: Option<TaskContainer>,
    /// Whether the task's container was sent SIGKILL.
    is_forced: bool,
    /// Whether the task's container was sent its stop signal.
    is_asked: bool,
}

/// An executor in the agent's process. A queue replaces its connection to the agent.
#[derive(Clone, Debug)]
struct OwnExecutor {
    launch: Arc<ContainerLaunch>,
    in_groups: bool,
    containers: Containers,
    agent: ExecutorApi,
    node: Handle<CommandExecutor>,
    checks: Checks,
    tasks: Arc<Mutex<BTreeMap<TaskId, TaskEntry>>>,
    notices: Notices,
    /// The cached result of [`OwnExecutor::prepare`], so that the preparation runs only once. Empty
    /// until it has finished.
    prepared: Arc<OnceCell<Result<(), String>>>,
}

impl OwnExecutor {
    fn new(
        launch: Arc<ContainerLaunch>,
        in_groups: bool,
        containers: Containers,
        agent: ExecutorApi,
        node: Handle<CommandExecutor>,
    ) -> OwnExecutor {
        OwnExecutor {
            checks: Checks::new(containers.clone(), node.clone()),
            launch,
            in_groups,
            containers,
            agent,
            node,
            tasks: Arc::default(),
            notices: Notices::default(),
            prepared: Arc::default(),
        }
    }

    /// Creates the sandbox of a task group executor, unless that was done.
    async fn prepare(&self) -> Result<(), String> {
        if !self.in_groups {
            return Ok(());
        }
        let prepare = || self.containers.prepare_own(&self.launch);
        self.prepared.get_or_init(prepare).await.clone()
    }

    /// Runs the executor until all its tasks have exited and their updates were acknowledged, or
    /// until it is stopped. Then removes its container.
    async fn run(
        self,
        inputs: mpsc::Receiver<Event<CommandExecutor>>,
        tasks: Vec<(ResumedTask, Previous)>,
    ) {
        let id = self.launch.container_id.clone();
        let containers = self.containers.clone();
        let status = match fresh_rng("executor") {
            Ok(rng) => self.run_machine(inputs, tasks, &rng).await,
            Err(error) => {
                tracing::error!(container_id = %id, "an executor cannot start: {error}");
                None
            }
        };
        containers.close_own(&id, status).await;
    }

    async fn run_machine(
        self,
        inputs: mpsc::Receiver<Event<CommandExecutor>>,
        tasks: Vec<(ResumedTask, Previous)>,
        rng: &Rng,
    ) -> Option<i32> {
        let clock = Clock::start();
        let identity = Identity {
            framework_id: self.launch.framework_id.clone(),
            executor_id: self.launch.executor_id.clone(),
            container_id: self.launch.container_id.clone(),
        };
        let mode = match self.in_groups {
            true => Mode::Groups,
            false => Mode::Single,
        };
        let mut machine = CommandExecutor::new(self.config(), identity, mode, rng, clock.now());
        machine.resume(clock.now(), tasks.iter().map(|(task, _)| task.clone()));
        for (task, previous) in tasks {
            self.resume(task, previous);
        }
        let (said, to_say) = mpsc::unbounded_channel();
        let speaking = tepui_spawn::spawn(speak(to_say, self.agent.clone()));
        let ports = OwnPorts {
            own: self,
            said,
            peers: BTreeMap::new(),
        };
        let mut node_loop = NodeLoop::new(machine, ports);
        let ended = node_loop.run(clock, inputs, Arc::new(Notify::new())).await;
        let (_, ports) = node_loop.into_parts();
        ports.close(speaking).await;
        (ended == Ended::Done).then_some(0)
    }

    fn config(&self) -> Config {
        let settings = self.containers.settings();
        Config {
            shutdown_grace: settings.shutdown_grace,
            recovery_timeout: settings.recovery_timeout,
            ..Config::default()
        }
    }

    fn insert(&self, task_id: &TaskId) -> Stop {
        let stop = Stop::default();
        let entry = TaskEntry {
            stop: stop.clone(),
            container: None,
            is_forced: false,
            is_asked: false,
        };
        self.tasks.lock().insert(task_id.clone(), entry);
        stop
    }

    /// Starts a task, and reports its end.
    fn start(&self, task: Arc<TaskInfo>) {
        let own = self.clone();
        let stop = self.insert(&task.task_id);
        tepui_spawn::spawn(async move {
            let starting = async {
                let containers = &own.containers;
                let launch = &own.launch;
                let described = containers.with_secrets(launch, &task, &stop).await?;
                own.prepare().await?;
                let start = containers.start_task(launch, &task, &described, &stop, own.in_groups);
                Ok((start.await?, described))
            };
            let started = starting.await;
            own.follow(&task, started, Duration::ZERO).await;
        });
    }

    /// Resumes a task that a previous agent launched.
    fn resume(&self, task: ResumedTask, previous: Previous) {
        let previous = match previous {
            Previous::Container(previous) => previous,
            Previous::NotStarted => return self.start(task.info),
            Previous::Gone(why) => {
                let own = self.clone();
                let gone = Err(String::from(why));
                tepui_spawn::spawn(
                    async move { own.follow(&task.info, gone, Duration::ZERO).await },
                );
                return;
            }
        };
        let stop = self.insert(&task.info.task_id);
        let own = self.clone();
        tepui_spawn::spawn(async move {
            let resuming = async {
                let described =
                    (own.containers).with_secrets_of_checks(&own.launch, &task.info, &stop);
                let described = described.await?;

                let resume =
                    own.containers
                        .resume_task(&own.launch, &task.info, &described, &previous);
                Ok((resume.await?, described))
            };
            let container = resuming.await;
            // Monitor the container even if the task exited while the agent was down. Its stored
            // exit status then determines the task's state.
            let age = previous.file.process().and_then(|process| process.age());
            own.follow(&task.info, container, age.unwrap_or_default())
                .await;
        });
    }

    /// Monitors a task's container, and reports its start and its exit. `age` is how long the
    /// container has already been running.
    async fn follow(&self, task: &TaskInfo, started: Result<Running, String>, age: Duration) {
        let task_id = task.task_id.clone();
        let (mut ended, message) = match started {
            Err(message) => {
                let ended = ContainerEnd {
                    limit: interruption(&message),
                    ..ContainerEnd::default()
                };
                (ended, message)
            }
            Ok(running) => {
                let mut ended = self.until_end(task, running, age).await;
                // A supervisor that is killed writes no status file, and only its parent process
                // gets its exit status. So if the status is unknown and this executor sent SIGKILL,
                // report the task as killed.
                let is_forced = self
                    .tasks
                    .lock()
                    .get(&task_id)
                    .is_some_and(|own| own.is_forced);
                if ended.status.is_none() && is_forced {
                    ended.status = Some(KILLED);
                    ended.is_signal = Some(true);
                }
                (ended, String::from(UNKNOWN_EXIT))
            }
        };
        if let Some(termination) = ended.limit.take() {
            let task_id = task_id.clone();
            let limited = Input::Limited {
                task_id,
                termination,
            };
            self.node.input(limited).await;
        }
        let entry = self.tasks.lock().remove(&task_id);
        // A task without a grace period gets only SIGKILL, which says nothing about its program.
        if entry.is_some_and(|entry| entry.is_asked && entry.is_forced) {
            self.notices.set_needed_sigkill(&task_id);
        }
        let exited = Input::ProcessExited {
            task_id,
            status: ended.status,
            message,
            is_signal: ended.is_signal,
        };
        self.node.input(exited).await;
    }

    async fn until_end(
        &self,
        task: &TaskInfo,
        (mut container, described): Running,
        age: Duration,
    ) -> ContainerEnd {
        let task_id = task.task_id.clone();
        let watch = self.checks.enter(&task_id, &described, &container);
        // Free the description, because the task may run for months.
        drop(described);
        if let Some(mut watch) = watch {
            watch.completion = watch.completion.map(|most| most.saturating_sub(age));
            let task_id = task_id.clone();
            self.node.input(Input::Watch { task_id, watch }).await;
        }
        if let Some(entry) = self.tasks.lock().get_mut(&task_id) {
            entry.container = Some(container.clone());
        }
        let uncovered = std::mem::take(&mut container.uncovered_volumes);
        self.notices.set_uncovered_volumes(&task_id, uncovered);
        let pid = container.tree.root;
        let started = Input::ProcessStarted {
            task_id: task_id.clone(),
            pid,
        };
        self.node.input(started).await;
        let ended = container.ended.wait_for(Option::is_some).await;
        self.checks.forget(&task_id);
        let ended = ended.ok().and_then(|ended| ended.clone());
        // Report an unknown exit status if the channel closed without a result, which only happens
        // while the agent is stopping.
        ended.unwrap_or_default()
    }

    fn signal(&self, task_id: &TaskId, force: bool) {
        let container = self.tasks.lock().get_mut(task_id).and_then(|entry| {
            entry.is_forced |= force;
            entry.is_asked |= !force;
            entry.container.clone()
        });
        let Some(container) = container else {
            return;
        };
        if self.launch.checkpoint {
            self.containers
                .settings()
                .run_dir
                .mark_killed(&container.id);
        }
        match force {
            true => container.kill(),
            false => container.terminate(),
        }
    }
}

/// Forwards an executor's messages to the agent, in order.
async fn speak(mut to_say: mpsc::UnboundedReceiver<AgentInput>, agent: ExecutorApi) {
    while let Some(input) = to_say.recv().await {
        if !agent.node.input(input).await {
            return;
        }
    }
}

#[derive(Debug)]
struct OwnPorts {
    own: OwnExecutor,
    said: mpsc::UnboundedSender<AgentInput>,
    /// The executor and the agent each have their own `Peer` for a connection between them. This
    /// maps the executor's to the agent's.
    peers: BTreeMap<Peer, Peer>,
}

impl Ports<CommandExecutor> for OwnPorts {
    fn perform(&mut self, _now: Now, effect: Effect) -> ControlFlow<Ended> {
        match effect {
            Effect::Connect { peer } => self.connect(peer),
            Effect::Close { peer } => {
                if let Some(theirs) = self.peers.remove(&peer) {
                    self.disconnect(theirs);
                }
            }
            Effect::ToAgent { peer, message } => {
                if let Some(peer) = self.peers.get(&peer).copied() {
                    let message = self.own.agent.located(message);
                    let message = self.own.notices.added_to(message);
                    self.say(AgentInput::FromExecutor { peer, message });
                }
            }
            Effect::Start { task } => self.own.start(task),
            Effect::Cancel { task_id } => {
                if let Some(entry) = self.own.tasks.lock().get(&task_id) {
                    entry.stop.request();
                }
            }
            Effect::Signal { task_id, force } => self.own.signal(&task_id, force),
            Effect::Check { task_id, kind } => self.own.checks.run_check(&task_id, kind),
            Effect::Exit => return ControlFlow::Break(Ended::Done),
        }
        ControlFlow::Continue(())
    }
}

impl OwnPorts {
    fn say(&self, input: AgentInput) {
        // Ignore errors: sending fails only while the agent is stopping.
        let _ = self.said.send(input);
    }

    fn connect(&mut self, peer: Peer) {
        let theirs = self.own.agent.names.next();
        self.peers.insert(peer, theirs);
        let mut requests = self.own.agent.links.open(theirs);
        let node = self.own.node.clone();
        tepui_spawn::spawn(async move {
            node.input(Input::Connected { peer }).await;
            while let Some(event) = requests.queue.recv().await {
                if !node.input(Input::FromAgent { peer, event }).await {
                    return;
                }
            }
            node.input(Input::Disconnected { peer }).await;
        });
    }

    fn disconnect(&self, theirs: Peer) {
        self.own.agent.links.close(theirs);
        self.say(AgentInput::Disconnected { peer: theirs });
    }

    /// Cancels the tasks that are still starting, closes all connections, and returns once the last
    /// messages have been sent.
    async fn close(self, speaking: JoinHandle<()>) {
        let starting = self.own.tasks.lock().clone();
        starting.values().for_each(|task| task.stop.request());
        for peer in self.peers.values() {
            self.disconnect(*peer);
        }
        // Drop `self` to close the queue of messages to the agent. The tokio task `speaking`, which
        // sends these messages, then exits.
        drop(self);
        // Wait until the tokio task that sends to the agent has finished. Ignore a join error: that
        // task never panics, and if it did, there would be nothing left to send.
        let _ = speaking.await;
    }
}

/// Resumes the executors of the previous agent process, unless the agent's state machine has
/// decided at startup that the agent must exit.
pub async fn resume_all(resumed: Vec<Resumed>, node: Handle<AgentNode>) {
    // Send a tick first. The agent's state machine decides on its first input whether it can
    // continue.
    node.input(AgentInput::Tick).await;
    if node.inspect(AgentNode::is_over).await == Some(false) {
        resumed.into_iter().for_each(Resumed::run);
    }
}
