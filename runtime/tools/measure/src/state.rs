//! Measures the cost of a large cluster's state: the duration of `GET /state` with many agents and
//! tasks, how much that delays other calls, and the master's memory.
//!
//! The master is a real process. The agents are only connections: each reregisters with its tasks,
//! as after an election, and answers pings.

use super::Figures;
use super::agents::{self, Agent};
use super::master::Master;
use super::pages::{self, Pages};
use serde::Serialize;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use tepui_core::ids::{FrameworkId, TaskId, UpdateId};
use tepui_core::message::agent::{TaskReport, ToAgent, ToMaster};
use tepui_core::model::{
    Capabilities, CommandInfo, FrameworkInfo, Reason, StatusUpdate, TaskInfo, TaskState,
    TaskStatus, Wants,
};
use tepui_core::resources::{Resources, Role};
use tepui_harness::framework::{Endpoint, Subscription};
use tepui_harness::http::{Connection, JSON};
use tepui_mesos::convert::status::plain;
use tepui_process::driver::Clock;
use tepui_process::net::FrameRoom;
use tepui_process::net::Wire;
use tepui_process::net::dial::halves;
use tepui_process::net::framing::{FrameError, encode_frame};
use tokio::sync::Notify;

/// How many frameworks the tasks belong to.
const FRAMEWORKS: usize = 100;

/// The interval between two task status updates, counted over all agents together.
const CHANGE_INTERVAL: Duration = Duration::from_millis(1);

/// The parameters of a state measurement.
#[derive(Clone, Debug, clap::Args)]
pub struct Plan {
    /// How many agents.
    #[arg(long, default_value_t = 10_000)]
    pub agents: usize,
    /// How many tasks the agents run in total.
    #[arg(long, default_value_t = 100_000)]
    pub tasks: usize,
    /// How many schedulers subscribe.
    #[arg(long, default_value_t = 500)]
    pub schedulers: usize,
    /// How often the state is read.
    #[arg(long, default_value_t = 30)]
    pub reads: usize,
}

/// The results of measuring how long the master takes to answer requests for `/state`.
#[derive(Clone, Debug, Serialize)]
pub struct Report {
    /// The number of agents in the measured cluster.
    pub agents: usize,
    /// How many tasks the measured cluster had.
    pub tasks: usize,
    /// How many schedulers subscribed.
    pub schedulers: usize,
    /// The size of the `/state` response, in bytes.
    pub state_bytes: usize,
    /// The time from the request for `/state` to the last byte of the answer.
    pub state: Figures,
    /// The duration of a small call that the master's state machine answers, without other load.
    pub calls_idle: Figures,
    /// The latency of the same small API call while one client reads `/state` repeatedly.
    pub calls_during_state: Figures,
    /// The response times of the web UI while tasks change.
    pub pages: Pages,
    /// The master's memory for each agent, in bytes.
    pub bytes_per_agent: u64,
    /// The master's memory for each task, in bytes.
    pub bytes_per_task: u64,
    /// The master's memory for each subscribed scheduler, in bytes.
    pub bytes_per_scheduler: u64,
    /// The master's memory with all agents, tasks and schedulers, after the reads, in bytes.
    pub master_bytes: u64,
}

/// Starts a master with the planned load, and measures it.
///
/// # Errors
/// When the master does not register everything in time.
pub(crate) async fn measure(plan: &Plan) -> Result<Report, String> {
    let master = Master::start().await?;
    let empty = master.memory();
    let report = Arc::new(Notify::new());
    let frameworks: Arc<[Arc<FrameworkInfo>]> = (0..FRAMEWORKS).map(framework).collect();
    let changing = Arc::new(AtomicBool::new(false));
    let pause = CHANGE_INTERVAL * u32::try_from(plan.agents).unwrap_or(u32::MAX);
    let run = |agent: Agent, stream| {
        let reporter = Reporter {
            changing: Arc::clone(&changing),
            pause,
            agent,
            tasks: tasks_of(plan, agent.index),
            frameworks: Arc::clone(&frameworks),
        };
        reporter.run(stream, Arc::clone(&report))
    };
    agents::start(plan.agents, master.address(), run).await?;
    let agents = plan.agents as f64;
    master.wait_for("master/slaves_active", agents).await?;
    let with_agents = master.memory();
    report.notify_waiters();
    let tasks = plan.tasks as f64;
    master.wait_for("master/tasks_running", tasks).await?;
    let with_tasks = master.memory();
    let subscriptions = subscribe(plan, master.address())?;
    let with_schedulers = master.memory();
    let at = master.address().to_owned();
    let reads = plan.reads;
    let read = tepui_spawn::spawn_blocking(move || read(&at, reads)).await;
    let read = read.map_err(|error| error.to_string())?;
    let (state_bytes, state, calls_idle, calls_during_state) =
        read.map_err(|error| error.to_string())?;
    drop(subscriptions);
    let at = master.address().to_owned();
    let reads = plan.reads;
    changing.store(true, Ordering::Release);
    let pages = tepui_spawn::spawn_blocking(move || pages::measure(&at, reads)).await;
    let pages = pages
        .map_err(|error| error.to_string())?
        .map_err(|error| error.to_string())?;
    let each = |more: u64, less: u64, count: usize| more.saturating_sub(less) / count.max(1) as u64;
    Ok(Report {
        agents: plan.agents,
        tasks: plan.tasks,
        schedulers: plan.schedulers,
        state_bytes,
        state,
        calls_idle,
        calls_during_state,
        pages,
        bytes_per_agent: each(with_agents, empty, plan.agents),
        bytes_per_task: each(with_tasks, with_agents, plan.tasks),
        bytes_per_scheduler: each(with_schedulers, with_tasks, plan.schedulers),
        master_bytes: master.memory(),
    })
}

/// The range of task numbers that the agent `index` runs. Tasks are distributed evenly over the
/// agents.
fn tasks_of(plan: &Plan, index: usize) -> std::ops::Range<usize> {
    let upto = |index: usize| plan.tasks * index / plan.agents;
    upto(index)..upto(index + 1)
}

fn framework(index: usize) -> Arc<FrameworkInfo> {
    let id = FrameworkId::new(&format!("framework-{index:03}"));
    Arc::new(FrameworkInfo {
        id: Some(id.expect("the ID contains only letters and digits")),
        user: "root".to_owned(),
        name: format!("framework {index}"),
        roles: vec![Role::any()],
        failover_timeout: Duration::from_secs(3600),
        checkpoint: true,
        capabilities: Capabilities::default(),
        principal: None,
        hostname: String::new(),
        webui_url: None,
        wants: Wants::new(),
        verbatim: Arc::default(),
    })
}

/// A simulated agent that reports its tasks to the master when the measurement tells it to.
struct Reporter {
    agent: Agent,
    tasks: std::ops::Range<usize>,
    frameworks: Arc<[Arc<FrameworkInfo>]>,
    /// Whether the agent currently sends periodic status updates for its tasks.
    changing: Arc<AtomicBool>,
    /// The time between two of the periodic status updates.
    pause: Duration,
}

impl Reporter {
    /// A new status update for one of the agent's tasks. The task keeps running.
    fn change(&self, count: u64) -> Option<ToMaster> {
        let length = self.tasks.len().max(1);
        let number = self
            .tasks
            .clone()
            .nth(usize::try_from(count).ok()? % length)?;
        let report = self.task(number);
        let task_id = report.info.task_id.clone();
        let now = Clock::start().now().wall;
        let mut update_id = [0; 16];
        update_id[..8].copy_from_slice(&(number as u64).to_be_bytes());
        update_id[8..].copy_from_slice(&count.to_be_bytes());
        let status = TaskStatus {
            reason: Some(Reason::TaskHealthCheckStatusUpdated),
            update_id: Some(UpdateId(update_id)),
            healthy: Some(count.is_multiple_of(2)),
            ..plain(task_id, self.agent.id(), TaskState::Running, now)
        };
        Some(ToMaster::Update(StatusUpdate {
            framework_id: report.framework_id,
            status: Arc::new(status),
            latest_state: TaskState::Running,
        }))
    }

    fn report(&self) -> ToMaster {
        let tasks: Vec<_> = self.tasks.clone().map(|number| self.task(number)).collect();
        let used = |f: &&Arc<FrameworkInfo>| {
            tasks
                .iter()
                .any(|task| Some(&task.framework_id) == f.id.as_ref())
        };
        let frameworks = self.frameworks.iter().filter(used).cloned().collect();
        self.agent.registration(frameworks, tasks)
    }

    fn task(&self, number: usize) -> TaskReport {
        let owner = &self.frameworks[number % self.frameworks.len()];
        let role = Role::any();
        let resources =
            Resources::parse("cpus:0.1;mem:32", &role).expect("the resources are valid");
        let info = TaskInfo {
            task_id: TaskId::new(&format!("task-{number:06}"))
                .expect("the ID contains only letters and digits"),
            name: format!("task {number}"),
            agent_id: self.agent.id(),
            resources: resources.allocated_to(&role),
            executor: None,
            command: Some(CommandInfo::shell("exec sleep 100000")),
            data: Arc::default(),
            labels: Vec::new(),
            kill_grace: None,
            verbatim: Arc::default(),
            mounts: Vec::new(),
        };
        TaskReport {
            framework_id: owner.id.clone().expect("each has one"),
            info: Arc::new(info),
            state: TaskState::Running,
            unacknowledged: None,
            latest_state: TaskState::Running,
            status: None,
        }
    }

    /// Runs one simulated agent. It first registers with the master without tasks, and registers
    /// again with its tasks once `report` is notified.
    async fn run(self, stream: Wire, report: Arc<Notify>) -> Result<(), String> {
        let text = |error: FrameError| error.to_string();
        let mut stream = halves(stream, FrameRoom::default());
        let mut frame = Vec::new();
        let asked = report.notified();
        tokio::pin!(asked);
        let mut reported = false;
        let mut changes = 0;
        // Stagger the agents, so that they do not all send their updates at the same moment.
        let first = tokio::time::Instant::now() + CHANGE_INTERVAL * self.agent.index as u32;
        let mut change = tokio::time::interval_at(first, self.pause);
        change.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        let empty = self.agent.registration(Vec::new(), Vec::new());
        encode_frame(&empty, &mut frame).map_err(text)?;
        loop {
            let written = tepui_process::net::connection::write(&mut stream.writer, &frame).await;
            written.map_err(|error| error.to_string())?;
            frame.clear();
            let message = tokio::select! {
                message = stream.reader.next::<ToAgent>() => message,
                _ = change.tick() => {
                    if self.changing.load(Ordering::Acquire)
                        && let Some(changed) = self.change(changes)
                    {
                        changes += 1;
                        encode_frame(&changed, &mut frame).map_err(text)?;
                    }
                    continue;
                }
                () = &mut asked, if !reported => {
                    reported = true;
                    encode_frame(&self.report(), &mut frame).map_err(text)?;
                    continue;
                }
            };
            match message.map_err(text)? {
                None => return Ok(()),
                Some(ToAgent::Ping { .. }) => {
                    encode_frame(&ToMaster::Pong, &mut frame).map_err(text)?;
                }
                Some(_) => {}
            }
        }
    }
}

fn subscribe(plan: &Plan, address: &str) -> Result<Vec<Subscription>, String> {
    let open = |index: usize| {
        let call = serde_json::json!({
            "type": "SUBSCRIBE",
            "subscribe": {
                "framework_info": {
                    "user": "root",
                    "name": format!("idle {index}"),
                    "roles": ["idle"],
                    "capabilities": [{ "type": "MULTI_ROLE" }],
                },
                "suppressed_roles": ["idle"],
            },
        });
        let mut stream = Subscription::open(
            Endpoint::scheduler(address, JSON),
            call.to_string().as_bytes(),
        )?;
        stream.read()?;
        Ok(stream)
    };
    let all: std::io::Result<Vec<_>> = (0..plan.schedulers).map(open).collect();
    all.map_err(|error| error.to_string())
}

/// The length of `/state`, and the durations of reads, of idle calls and of calls during the reads.
fn read(address: &str, reads: usize) -> std::io::Result<(usize, Figures, Figures, Figures)> {
    let idle = calls_idle(address, Duration::ZERO)?;
    let read = || timed_reads(address, "/state", reads);
    let ((bytes, state), during) = calls_during(address, Duration::ZERO, read)?;
    Ok((bytes, state, idle, during))
}

/// Reads a page repeatedly. Returns its length, and the duration of each read.
pub(super) fn timed_reads(
    address: &str,
    path: &str,
    reads: usize,
) -> std::io::Result<(usize, Figures)> {
    let mut bytes = 0;
    let mut times = Vec::new();
    for _ in 0..reads {
        let start = Instant::now();
        bytes = ask(address, "GET", path, "")?;
        times.push(start.elapsed());
    }
    Ok((bytes, Figures::of(times)))
}

/// Times small calls while the master has no other requests.
pub(super) fn calls_idle(address: &str, pause: Duration) -> std::io::Result<Figures> {
    const IDLE: Duration = Duration::from_secs(5);
    let start = Instant::now();
    calls_while(address, pause, || start.elapsed() < IDLE)
}

/// Measures the latency of small API calls to the master at `address`, on another thread, while
/// `work` runs.
pub(super) fn calls_during<T>(
    address: &str,
    pause: Duration,
    work: impl FnOnce() -> std::io::Result<T>,
) -> std::io::Result<(T, Figures)> {
    let done = Arc::new(AtomicBool::new(false));
    let at = address.to_owned();
    let until = Arc::clone(&done);
    let should_continue = move || !until.load(Ordering::Acquire);
    let calls = std::thread::spawn(move || calls_while(&at, pause, should_continue));
    let result = work()?;
    done.store(true, Ordering::Release);
    let during = calls
        .join()
        .map_err(|_| std::io::Error::other("a reader panicked"))??;
    Ok((result, during))
}

/// Repeatedly times a small API call that goes through the master's state machine.
fn calls_while(
    at: &str,
    pause: Duration,
    should_continue: impl Fn() -> bool,
) -> std::io::Result<Figures> {
    let mut times = Vec::new();
    while should_continue() {
        let start = Instant::now();
        ask(at, "POST", "/api/v1", r#"{"type":"GET_WEIGHTS"}"#)?;
        times.push(start.elapsed());
        std::thread::sleep(pause);
    }
    Ok(Figures::of(times))
}

/// Sends a request and reads the whole response. Returns the length of its body.
pub(super) fn ask(address: &str, method: &str, path: &str, body: &str) -> std::io::Result<usize> {
    let headers = [("Connection", "close"), ("Content-Type", JSON)];
    let mut connection = Connection::open_as(
        &crate::secure::identity(),
        address,
        tepui_harness::WAIT_TIMEOUT,
    )?;
    let response = connection.ask(method, path, &headers, body.as_bytes())?;
    match response.status {
        200 => Ok(response.body.len()),
        status => Err(std::io::Error::other(format!("{path} returned {status}"))),
    }
}
