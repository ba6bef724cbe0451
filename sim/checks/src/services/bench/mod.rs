//! A test bench: one scheduler, with a master and agents that have no delays. This lets
//! [experiments](super::experiments) assert exact times, and skip days.
//!
//! In every experiment, the bench checks the scheduler's invariants, its restored state, its events
//! and its explanations, and that a rejected request changes nothing.

mod cluster;
mod expect;
mod master;
mod mounts;
mod orders;

pub(super) use cluster::{Cluster, NEVER, Program, READY, response};
pub(super) use expect::require;
pub(super) use orders::{put, unforced};

use super::continuity::{nothing_is_overlooked, subscribed};
use super::events::Subscriber;
use super::instances;
use crate::plans::{self, Stored};
use crate::successor;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;
use tepui_apps::{
    Answer, Config, Event, Output, PathId, Probe, ProbeResult, Request, Services, Task,
};
use tepui_core::ids::TaskId;
use tepui_core::invariant::{self, Cost};
use tepui_core::model::{Capabilities, FrameworkInfo, MountReport, TaskInfo, Wants};
use tepui_core::resources::Role;
use tepui_core::rng::Rng;
use tepui_core::scheduler::Event as MasterEvent;
use tepui_core::scheduler::replicated::{Entries, Replicated, Step};
use tepui_core::time::{Now, Time, Wall};
use tepui_workload::SecretVersions;

/// The result of a check. The error describes the violated rule.
pub(super) type Checked<T = ()> = Result<T, String>;

pub(super) const SECOND: Duration = Duration::from_secs(1);
pub(super) const MINUTE: Duration = Duration::from_secs(60);
pub(super) const HOUR: Duration = Duration::from_secs(3_600);
pub(super) const DAY: Duration = Duration::from_secs(86_400);

const START: Wall = Wall(1_767_225_600_000);
/// The maximum number of steps at one instant. More would indicate a busy loop.
const STEPS_MAX: usize = 2_000;
/// A short duration that is longer than the scheduler's delay between two requests for offers.
const MOMENT: Duration = Duration::from_millis(12);

enum Input {
    Event(Box<MasterEvent>),
    Probed(ProbeResult),
}

pub(super) struct Launch {
    pub at: Duration,
    pub task: Arc<Task>,
    /// The `TaskInfo` of the task or, for a pod, of each container.
    pub infos: Vec<Arc<TaskInfo>>,
}

/// A kill that the scheduler has sent.
pub(super) struct Signal {
    pub task_id: TaskId,
    pub grace: Option<Duration>,
}

/// The fewest ready tasks and the most tasks that one app has had in any step since
/// [`Bench::measure`].
#[derive(Clone, Copy, Debug)]
pub(super) struct Extremes {
    pub fewest_serving: usize,
    pub most_tasks: usize,
}

pub(super) struct Bench {
    pub rng: Rng,
    pub config: Config,
    pub services: Services,
    pub entries: Entries,
    /// The time since the start of the experiment.
    pub now: Duration,
    pub cluster: Cluster,
    pub secrets: SecretVersions,
    /// The versions of secrets with which processes crash.
    pub bad_secrets: BTreeSet<u64>,
    pub launches: Vec<Launch>,
    pub signals: Vec<Signal>,
    pub probes: Vec<(Duration, Probe)>,
    pub events: Vec<Event>,
    /// What has happened, for the timeline.
    pub log: Vec<String>,
    pub extremes: BTreeMap<PathId, Extremes>,
    /// The program of each build.
    programs: Vec<Program>,
    term: u64,
    is_connected: bool,
    is_reconciled: bool,
    inbox: VecDeque<Input>,
    /// The last report about named volumes that the leader has received.
    mount_report: Option<Arc<MountReport>>,
    /// A subscriber to the scheduler's events, or `None` once the scheduler was restored from a
    /// backup.
    subscriber: Option<Subscriber>,
    /// Whether the scheduler has done anything other than send probes since the last
    /// [`Bench::audit`].
    has_news: bool,
}

fn framework(role: &Role) -> FrameworkInfo {
    FrameworkInfo {
        id: None,
        user: "root".into(),
        name: "marathon".into(),
        roles: vec![role.clone()],
        failover_timeout: DAY,
        checkpoint: true,
        capabilities: Capabilities::default(),
        principal: None,
        hostname: String::new(),
        webui_url: None,
        wants: Wants::new(),
        verbatim: Arc::default(),
    }
}

impl Bench {
    /// Creates a bench with four hosts, in the racks `a`, `a`, `b` and `b`. Call
    /// [`Self::fail_over`] before using the bench.
    pub fn new(mut rng: Rng) -> Bench {
        let role = Role::new("services").expect("it is a role");
        let mut seconds = |low, high: u64| Duration::from_secs(low + rng.below(high - low + 1));
        let config = Config {
            service_ports: 10_000..=10_009,
            drain: seconds(1, 3),
            min_uptime: seconds(2, 4),
            launch_timeout: seconds(40, 70),
            reservation_timeout: seconds(10, 25),
            keep_volumes: seconds(2 * 3_600, 40 * 3_600),
            reclaim: tepui_apps::Reclaim::Always,
            framework: Some(framework(&role)),
            role,
            ..Config::default()
        };
        let start = Now {
            mono: Time::ZERO,
            wall: START,
        };
        Bench {
            services: successor::restore(&config, start, &Entries::new()).expect("it is empty"),
            rng,
            config,
            entries: Entries::new(),
            now: Duration::ZERO,
            cluster: Cluster::new(),
            secrets: SecretVersions::new(BTreeMap::new()),
            bad_secrets: BTreeSet::new(),
            launches: Vec::new(),
            signals: Vec::new(),
            probes: Vec::new(),
            events: Vec::new(),
            log: Vec::new(),
            extremes: BTreeMap::new(),
            programs: Vec::new(),
            term: 0,
            is_connected: false,
            is_reconciled: false,
            inbox: VecDeque::new(),
            mount_report: None,
            subscriber: Some(Subscriber::default()),
            has_news: false,
        }
    }

    /// The origin of the leader's monotonic clock, which differs for each leader.
    fn origin(&self) -> Time {
        Time::ZERO + HOUR * (self.term % 3) as u32
    }

    /// The leader's clocks.
    pub fn clock(&self) -> Now {
        Now {
            mono: self.origin() + self.now,
            wall: Wall(START.0 + self.now.as_millis() as i64),
        }
    }

    pub fn note(&mut self, text: &str) {
        self.log.push(format!("{:?}: {text}", self.now));
    }

    /// Replaces the leader with a new leader that has not subscribed yet.
    pub fn elect(&mut self) -> Checked {
        self.note("a new leader starts");
        self.term += 1;
        self.inbox.clear();
        self.mount_report = None;
        (self.is_connected, self.is_reconciled) = (false, false);
        let rng = self.rng.fork("leader");
        let restored = Services::restore(&self.config, self.clock(), self.term, rng, &self.entries);
        self.services = restored.map_err(|why| why.to_string())?;
        // A real leader may run its first step before the list of secrets arrives, so test both
        // orders.
        if self.rng.chance(1, 2) {
            self.step(Services::on_tick)?;
        }
        self.ask(Request::Secrets(self.secrets.clone())).map(drop)
    }

    pub fn subscribe(&mut self) -> Checked {
        (self.is_connected, self.is_reconciled) = (true, false);
        self.cluster.subscribe(&self.config.role);
        self.event(&subscribed(self.cluster.framework_id.clone()))
    }

    pub fn disconnect(&mut self) -> Checked {
        self.note("the leader is cut off");
        (self.is_connected, self.is_reconciled) = (false, false);
        self.event(&MasterEvent::Disconnected)
    }

    pub fn fail_over(&mut self) -> Checked {
        self.elect()?;
        self.subscribe()?;
        self.reconcile()
    }

    /// Fails over at random. Returns whether the leader has changed.
    pub fn maybe_fail_over(&mut self) -> Checked<bool> {
        let changes = self.rng.chance(1, 2);
        if changes {
            self.fail_over()?;
        }
        Ok(changes)
    }

    /// Changes the scheduler's settings, and fails over to a leader that uses them.
    pub fn configure(&mut self, change: impl FnOnce(&mut Config)) -> Checked {
        change(&mut self.config);
        self.fail_over()
    }

    fn step<T>(
        &mut self,
        act: impl FnOnce(&mut Services, Now, &mut Step<Output>) -> T,
    ) -> Checked<T> {
        let mut step = Step::default();
        let now = self.clock();
        let result = act(&mut self.services, now, &mut step);
        successor::store(&mut self.entries, &step);
        if !step.writes.is_empty() {
            self.has_news = true;
            let mut violations =
                invariant::check(Services::INVARIANTS, &self.services, Cost::Linear);
            if let Some(violation) = violations.pop() {
                return Err(format!("{}: {}", violation.invariant, violation.found));
            }
        }
        for output in step.outputs {
            match output {
                Output::Probe(probe) => self.answer_probe(probe),
                Output::Images(_) => {}
                Output::Event(_, event) => self.record(event),
            }
        }
        if self.is_connected {
            for call in step.calls {
                self.handle_call(call)?;
            }
        }
        for (id, extremes) in &mut self.extremes {
            let tasks = self
                .services
                .app(id)
                .map(|view| view.tasks)
                .unwrap_or_default();
            let serving = tasks.values().filter(|task| task.is_ready()).count();
            extremes.fewest_serving = extremes.fewest_serving.min(serving);
            extremes.most_tasks = extremes.most_tasks.max(tasks.len());
        }
        Ok(result)
    }

    fn record(&mut self, event: Event) {
        self.has_news = true;
        match &event {
            Event::Status { task, message } => {
                let build = &task.definition.app.env["BUILD"];
                let host = &task.agent.hostname;
                let id = &task.id;
                let state = task.state();
                self.note(&format!(
                    "{id} of build {build} on {host}: {state} {message}"
                ));
            }
            Event::DeploymentFailed(_, why) => self.note(why),
            Event::DeploymentSucceeded(_) => self.note("a deployment succeeds"),
            _ => {}
        }
        if let Some(subscriber) = &mut self.subscriber {
            subscriber.on_event(&event);
        }
        self.events.push(event);
    }

    pub fn event(&mut self, event: &MasterEvent) -> Checked {
        self.step(|services, now, step| services.on_event(now, event, step))
    }

    /// Sends a request without advancing time.
    pub fn ask(&mut self, request: Request) -> Checked<Answer> {
        let is_preview = matches!(request, Request::Plan { .. });
        let stored = Stored {
            config: &self.config,
            entries: &self.entries,
        };
        let checked = plans::check(&self.services, stored, self.clock(), &request);
        checked.map_err(|(invariant, found)| format!("{invariant}: {found}"))?;
        self.has_news |= !matches!(request, Request::Probed(_));
        let (answer, has_acted) = self.step(|services, now, step| {
            let answer = services.on_request(now, request, step);
            (answer, !step.writes.is_empty() || !step.outputs.is_empty())
        })?;
        let must_rest = is_preview || answer.is_err();
        require(
            !must_rest || !has_acted,
            "a refusal or a preview changes nothing",
        )?;
        Ok(answer)
    }

    /// Runs all steps that are due at this instant.
    fn settle(&mut self) -> Checked {
        for _ in 0..STEPS_MAX {
            if let Some(input) = self.inbox.pop_front() {
                match input {
                    Input::Event(event) => self.event(&event)?,
                    Input::Probed(result) => drop(self.ask(Request::Probed(result))?),
                }
            } else if self
                .services
                .deadline()
                .is_some_and(|at| at <= self.clock().mono)
            {
                self.step(Services::on_tick)?;
            } else if !self.advance_processes() && !self.report_mounts()? && !self.send_offers() {
                return self.audit();
            }
        }
        Err("the scheduler does not come to rest".into())
    }

    /// Runs the checks that apply when the scheduler is idle.
    fn audit(&mut self) -> Checked {
        if !std::mem::take(&mut self.has_news) && !self.rng.chance(1, 16) {
            return Ok(());
        }
        let now = self.clock();
        let next = successor::restore(&self.config, now, &self.entries)?;
        successor::compare_services(&self.services, &next, now)?;
        if self.is_reconciled {
            nothing_is_overlooked(&self.services, now)?;
        }
        let views = self.services.apps(&PathId::root());
        let describe = |(promise, found)| format!("{promise}: {found}");
        for view in &views {
            instances::check(&self.services, now, view, self.is_reconciled).map_err(describe)?;
        }
        match &mut self.subscriber {
            Some(subscriber) => subscriber.compare(&self.services, &views).map_err(describe),
            None => Ok(()),
        }
    }

    /// Advances time until `end`, or until `is_reached` is true. Returns whether it was reached.
    pub fn run_until(
        &mut self,
        end: Duration,
        is_reached: impl Fn(&Bench) -> bool,
    ) -> Checked<bool> {
        loop {
            self.settle()?;
            if is_reached(self) {
                return Ok(true);
            }
            if self.now >= end {
                return Ok(false);
            }
            let deadline = self.services.deadline().map(|at| at.since(self.origin()));
            let next = self
                .cluster
                .next_change(self.now)
                .min(deadline.unwrap_or(end));
            // During a long wait, skip ahead as if the whole cluster were paused, so that the wait
            // takes few steps.
            let left = end - self.now;
            let pause = if left > 5 * MINUTE {
                left / 2
            } else {
                Duration::ZERO
            };
            self.now = next.max(self.now + pause).min(end);
        }
    }

    pub fn wait(&mut self, duration: Duration) -> Checked {
        self.run_until(self.now + duration, |_| false).map(drop)
    }

    /// Waits for a random time of up to `most`.
    pub fn wait_up_to(&mut self, most: Duration) -> Checked {
        let millis = self.rng.below(most.as_millis() as u64 + 1);
        self.wait(Duration::from_millis(millis))
    }
}
