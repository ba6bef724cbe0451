//! A framework that launches as many tasks as requested, and reports everything that it observes.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tepui_core::frameworks::{Room, answer};
use tepui_core::ids::{AgentId, FrameworkId, TaskId};
use tepui_core::invariant::Invariant;
use tepui_core::message::scheduler::Call;
use tepui_core::model::{
    Capabilities, CommandInfo, Filters, FrameworkInfo, Offer, TaskInfo, TaskState, Wants,
};
use tepui_core::outbox::Outbox;
use tepui_core::resources::{Resources, Role};
use tepui_core::scheduler::{Action, Config, Event, FrameworkNode, Input, Logic};
use tepui_core::time::{Now, Time};
use tepui_core::wire::{self, DecodeError};
use tepui_harness::ledger::{self, Entry, Ledger};
use tepui_process::driver::{Clock, Handle, NodeLoop};
use tepui_process::net::find::Masters;
use tepui_process::node::framework::FrameworkPorts;
use tepui_process::node::fresh_rng;
use tokio::sync::{Notify, mpsc};

/// The capacity of the queue of observations. When it is full, new observations are dropped.
const SEEN_MAX: usize = 1 << 16;

/// An event that the measuring framework observed, such as a subscription or a disconnection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum What {
    /// The framework subscribed with the leader at this address.
    Subscribed(String),
    /// The connection to the leader is gone.
    Disconnected,
    /// This many offers arrived.
    Offers(usize),
    /// A status of a task arrived, with this state and message.
    Task(TaskId, TaskState, String),
}

/// An observation and its time.
#[derive(Clone, Debug)]
pub struct Seen {
    /// The time of the observation, on the host's clock.
    pub at: Instant,
    /// What was observed.
    pub what: What,
}

/// What all tasks have in common.
#[derive(Clone, Debug)]
pub struct Template {
    /// The resources of each task.
    pub resources: Resources,
    /// The command of each task, which finds its id in `MESOS_TASK_ID`.
    pub command: CommandInfo,
}

/// The scheduling logic of the probe framework, which launches tasks for measurements and reports
/// what it observes.
#[derive(Debug)]
pub struct Probe {
    template: Template,
    wanted: u64,
    launched: u64,
    tasks: BTreeMap<TaskId, (AgentId, TaskState)>,
    seen: mpsc::Sender<Seen>,
    ledger: Option<Ledger>,
}

impl Probe {
    fn report(&self, what: What) {
        let at = Instant::now();
        // Drop the observation if the queue of observations is full, or if its receiver is gone.
        let _ = self.seen.try_send(Seen { at, what });
    }

    /// Writes an event to the ledger before any action that depends on it.
    fn write(&mut self, event: impl FnOnce() -> ledger::Event) {
        if let Some(ledger) = &mut self.ledger {
            let written = ledger.write(event());
            written.expect("a scheduler cannot continue without its ledger");
        }
    }

    /// Restores the state from the ledger of an earlier process. Returns the framework's id.
    fn read(&mut self, entries: Vec<Entry>) -> Option<FrameworkId> {
        let mut framework_id = None;
        for entry in entries {
            match entry.event {
                ledger::Event::Subscribed { framework, .. } => {
                    framework_id = FrameworkId::new(&framework).ok();
                }
                ledger::Event::Launch { task, agent } => {
                    self.launched += 1;
                    if let (Ok(task), Ok(agent)) = (TaskId::new(&task), AgentId::new(&agent)) {
                        self.tasks.insert(task, (agent, TaskState::Staging));
                    }
                }
                ledger::Event::Dropped { task }
                | ledger::Event::Update {
                    task,
                    terminal: true,
                    ..
                } => {
                    self.tasks.retain(|id, _| id.as_str() != task);
                }
                ledger::Event::Started
                | ledger::Event::Disconnected
                | ledger::Event::Offers { .. }
                | ledger::Event::Update { .. } => {}
            }
        }
        framework_id
    }

    fn on_offers(&mut self, offers: &[Arc<Offer>], out: &mut Outbox<Action>) {
        let count = offers.len();
        self.write(|| ledger::Event::Offers { count });
        self.report(What::Offers(count));
        let tasks = offers.iter().map(|offer| self.start_on(offer)).collect();
        answer(offers, tasks, Filters::NONE, out);
    }

    /// As many of the wanted tasks as fit on an offer.
    fn start_on(&mut self, offer: &Offer) -> Vec<Arc<TaskInfo>> {
        let mut room = Room::new(&offer.resources);
        let mut tasks = Vec::new();
        while self.wanted > 0
            && let Some(resources) = room.take(&self.template.resources)
        {
            self.wanted -= 1;
            tasks.push(self.task(offer, resources));
        }
        tasks
    }

    fn task(&mut self, offer: &Offer, resources: Resources) -> Arc<TaskInfo> {
        self.launched += 1;
        let name = format!("probe-{:06}", self.launched);
        let task_id = TaskId::new(&name).expect("the ID contains only letters and digits");
        self.write(|| ledger::Event::Launch {
            task: name.clone(),
            agent: offer.agent_id.to_string(),
        });
        let place = (offer.agent_id.clone(), TaskState::Staging);
        self.tasks.insert(task_id.clone(), place);
        Arc::new(TaskInfo {
            task_id,
            name,
            agent_id: offer.agent_id.clone(),
            resources,
            executor: None,
            command: Some(self.template.command.clone()),
            data: Arc::default(),
            labels: Vec::new(),
            kill_grace: None,
            verbatim: Arc::default(),
            mounts: Vec::new(),
        })
    }
}

impl Logic for Probe {
    fn on_event(&mut self, _now: Now, event: &Event, out: &mut Outbox<Action>) {
        match event {
            Event::Subscribed {
                framework_id,
                master,
            } => {
                self.write(|| ledger::Event::Subscribed {
                    framework: framework_id.to_string(),
                    master: master.address.clone(),
                });
                self.report(What::Subscribed(master.address.clone()));
            }
            Event::Disconnected => {
                self.write(|| ledger::Event::Disconnected);
                self.report(What::Disconnected);
            }
            Event::Offers(offers) => self.on_offers(offers, out),
            Event::Update { status } => {
                self.write(|| ledger::Event::Update {
                    task: status.task_id.to_string(),
                    state: status.state.to_string(),
                    terminal: status.state.is_terminal(),
                    message: status.message.clone(),
                });
                if let Some((_, state)) = self.tasks.get_mut(&status.task_id) {
                    *state = status.state;
                }
                let task_id = status.task_id.clone();
                self.report(What::Task(task_id, status.state, status.message.clone()));
            }
            Event::LaunchDropped { task_ids } => {
                for task_id in task_ids {
                    self.write(|| ledger::Event::Dropped {
                        task: task_id.to_string(),
                    });
                    self.tasks.remove(task_id);
                    self.wanted += 1;
                }
            }
            Event::Rescind { .. }
            | Event::Message { .. }
            | Event::Failure { .. }
            | Event::InverseOffers(_)
            | Event::RescindInverseOffer { .. }
            | Event::Operation { .. }
            | Event::Reconciled => {}
        }
    }

    fn on_tick(&mut self, _now: Now, _out: &mut Outbox<Action>) {}

    fn deadline(&self) -> Option<Time> {
        None
    }

    /// Handles a request whose body is the number of additional tasks to launch.
    fn on_request(&mut self, _now: Now, body: &[u8], out: &mut Outbox<Action>) {
        if let Ok(more) = wire::decode::<u64>(body) {
            self.wanted += more;
            out.push(Action::Call(Call::Revive { roles: Vec::new() }));
        }
    }

    fn tasks(&self) -> Vec<(TaskId, Option<AgentId>)> {
        let live = self.tasks.iter().filter(|(_, (_, s))| !s.is_terminal());
        live.map(|(id, (agent, _))| (id.clone(), Some(agent.clone())))
            .collect()
    }

    /// Returns an empty snapshot, because a restarted probe restores its state from its ledger
    /// instead.
    fn snapshot(&self) -> Vec<u8> {
        Vec::new()
    }

    fn restore(&mut self, _now: Now, _snapshot: &[u8]) -> Result<(), DecodeError> {
        Ok(())
    }

    fn replay(&mut self, _now: Now, _record: &[u8]) -> Result<(), DecodeError> {
        Ok(())
    }

    const INVARIANTS: &'static [Invariant<Self>] = &[];
}

/// Why waiting for an observation failed.
#[derive(Debug, thiserror::Error)]
pub enum WaitError {
    /// The framework stopped before a matching observation arrived.
    #[error("the framework stopped")]
    Stopped,
    /// No matching observation arrived within this time.
    #[error("timed out after {} s", .0.as_secs())]
    TimedOut(Duration),
}

/// A handle to a running `Probe`, the framework that the measurements use.
#[derive(Debug)]
pub struct Running {
    node: Handle<FrameworkNode<Probe>>,
    seen: mpsc::Receiver<Seen>,
    /// The newest state of every task.
    pub tasks: BTreeMap<TaskId, TaskState>,
}

impl Running {
    /// Starts a probe in this process.
    ///
    /// # Errors
    /// When the host has no entropy.
    pub fn start(masters: Vec<String>, template: Template) -> std::io::Result<Running> {
        Running::recover(Masters::known(masters), template, None)
    }

    /// Starts a probe that writes a ledger, and continues from what the ledger already contains.
    ///
    /// # Errors
    /// When the ledger cannot be used, or the host has no entropy.
    pub fn recover(
        found: Masters,
        template: Template,
        ledger: Option<&Path>,
    ) -> std::io::Result<Running> {
        let (seen_by, seen) = mpsc::channel(SEEN_MAX);
        let (ledger, entries) = ledger.map(Ledger::open).transpose()?.unzip();
        let mut logic = Probe {
            template,
            wanted: 0,
            launched: 0,
            tasks: BTreeMap::new(),
            seen: seen_by,
            ledger,
        };
        let id = logic.read(entries.unwrap_or_default());
        logic.write(|| ledger::Event::Started);
        let info = FrameworkInfo {
            id,
            user: String::new(),
            name: String::from("tepui-probe"),
            roles: vec![Role::any()],
            failover_timeout: Duration::from_secs(3_600),
            checkpoint: true,
            capabilities: Capabilities {
                partition_aware: true,
                multi_role: true,
                ..Capabilities::default()
            },
            principal: None,
            hostname: String::new(),
            webui_url: None,
            wants: Wants::new(),
            verbatim: Arc::default(),
        };
        let clock = Clock::start();
        let rng = fresh_rng("probe")?;
        let masters = found.addresses().to_vec();
        let machine =
            FrameworkNode::new(Config::default(), info, logic, &rng, masters, clock.now());
        let (node, inputs) = Handle::queue();
        // Drop the receiver of the driver's notices. They are not needed, because the probe reports
        // its observations itself.
        let (notices, _) = mpsc::channel(1);
        let ports = FrameworkPorts::new(found, node.clone(), notices);
        tepui_spawn::spawn(async move {
            let mut node_loop = NodeLoop::new(machine, ports);
            node_loop.run(clock, inputs, Arc::new(Notify::new())).await;
        });
        Ok(Running {
            node,
            seen,
            tasks: BTreeMap::new(),
        })
    }

    /// Requests this many more tasks.
    pub async fn launch(&self, more: u64) {
        let body = Arc::from(wire::encode(&more));
        self.node.input(Input::Request { body }).await;
    }

    /// Waits for the next observation that `wanted` accepts, and updates the states of tasks
    /// meanwhile.
    ///
    /// # Errors
    /// When there is no such observation in time.
    pub async fn until(
        &mut self,
        timeout: Duration,
        mut wanted: impl FnMut(&What, &BTreeMap<TaskId, TaskState>) -> bool,
    ) -> Result<Instant, WaitError> {
        let waiting = async {
            while let Some(seen) = self.seen.recv().await {
                if let What::Task(task_id, state, _) = &seen.what {
                    self.tasks.insert(task_id.clone(), *state);
                }
                if wanted(&seen.what, &self.tasks) {
                    return Ok(seen.at);
                }
            }
            Err(WaitError::Stopped)
        };
        tokio::time::timeout(timeout, waiting)
            .await
            .unwrap_or(Err(WaitError::TimedOut(timeout)))
    }

    /// Discards all queued observations, after applying them to the recorded task states.
    pub fn catch_up(&mut self) {
        while let Ok(seen) = self.seen.try_recv() {
            if let What::Task(task_id, state, _) = seen.what {
                self.tasks.insert(task_id, state);
            }
        }
    }

    /// How many tasks are in this state.
    #[must_use]
    pub fn count(&self, state: TaskState) -> usize {
        self.tasks.values().filter(|s| **s == state).count()
    }

    /// Tears down the framework, which kills all its tasks.
    pub async fn teardown(&self) {
        self.node.input(Input::Stop { teardown: true }).await;
    }
}
