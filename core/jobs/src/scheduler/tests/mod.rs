//! Tests of the state machine alone. [`Bench`] plays the store, the master and the clock.

mod drains;
mod due_times;
mod failures;
mod mounts;
mod network;
mod parents;
mod placement;
mod plans;
mod releases;
mod requests;
mod restored;
mod sharing;
mod stored;
mod submissions;

use super::{Jobs, Step};
use crate::*;
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec::Vec;
use alloc::{format, vec};
use core::time::Duration;
use tepui_core::ids::{AgentId, FrameworkId, MasterId, OfferId, TaskId};
use tepui_core::invariant::{Cost, check};
use tepui_core::message::scheduler::Call;
use tepui_core::model::{
    Claim, MasterInfo, Offer, OfferOperation, Reason, Source, TaskInfo, TaskState, TaskStatus,
};
use tepui_core::resources::Role;
use tepui_core::rng::Rng;
use tepui_core::scheduler::Event;
use tepui_core::scheduler::replicated::{Entries, Replicated};
use tepui_core::time::{Now, Time, Wall};

/// 2026-01-01T00:00:00Z.
const START: i64 = 1_767_225_600_000;

fn name(text: &str) -> JobName {
    JobName::new(text).unwrap()
}

fn scheduled(text: &str, schedule: &str) -> Job {
    let schedule = Schedule::parse(schedule, "").unwrap();
    Job::new(name(text), Trigger::Schedule(schedule), "true")
}

fn manual(text: &str) -> Job {
    Job::new(name(text), Trigger::Manual, "true")
}

fn child(text: &str, parents: &[&str]) -> Job {
    let parents = parents.iter().map(|parent| name(parent)).collect();
    Job::new(name(text), Trigger::Parents(parents), "true")
}

fn seconds(count: u64) -> Duration {
    Duration::from_secs(count)
}

/// The id of a job's task that is scheduled `due` seconds after the start.
fn id(due: i64, number: u32, job: &str) -> TaskId {
    TaskId::new(&format!("ct:{}:{number}:{job}:", START + due * 1000)).unwrap()
}

struct Bench {
    jobs: Jobs,
    config: Config,
    now: Now,
    entries: Entries,
    launched: Vec<Arc<TaskInfo>>,
    killed: Vec<TaskId>,
    /// The claims that the master has last received.
    claims: Vec<Claim>,
    steps_with_writes: usize,
}

impl Bench {
    fn new() -> Bench {
        Bench::with(Config::default())
    }

    fn with(config: Config) -> Bench {
        let mono = Time::ZERO;
        let wall = Wall(START);
        let now = Now { mono, wall };
        let entries = Entries::new();
        let mut bench = Bench {
            jobs: restore(&config, now, &entries),
            config,
            now,
            entries,
            launched: Vec::new(),
            killed: Vec::new(),
            claims: Vec::new(),
            steps_with_writes: 0,
        };
        bench.fail_over(0);
        bench
    }

    /// Replaces the leader by one that starts `outage` seconds later.
    fn fail_over(&mut self, outage: u64) {
        self.move_clock(self.now.mono + seconds(outage));
        let old = self.jobs.table.clone();
        let old_bytes = self.jobs.history_bytes;
        self.jobs = restore(&self.config, self.now, &self.entries);
        assert_eq!(self.jobs.table.len(), old.len());
        assert_eq!(self.jobs.history_bytes, old_bytes);
        for (old, new) in old.values().zip(self.jobs.jobs()) {
            assert_eq!((&old.job, &old.state), (&new.job, &new.state));
            assert_eq!(old.history, new.history);
        }
        self.subscribe("F");
    }

    fn subscribe(&mut self, framework_id: &str) {
        let id = MasterId(1);
        let address = String::new();
        self.event(&Event::Subscribed {
            framework_id: FrameworkId::new(framework_id).unwrap(),
            master: MasterInfo { id, address },
        });
        self.wait(0);
    }

    fn step<T>(&mut self, run: impl FnOnce(&mut Jobs, Now, &mut Step) -> T) -> T {
        let mut step = Step::default();
        let value = run(&mut self.jobs, self.now, &mut step);
        assert_eq!(check(Jobs::INVARIANTS, &self.jobs, Cost::Linear), []);
        self.steps_with_writes += usize::from(!step.writes.is_empty());
        for (key, value) in step.writes {
            match value {
                Some(value) => self.entries.insert(key, value),
                None => self.entries.remove(&key),
            };
        }
        for call in step.calls {
            match call {
                Call::Kill { task_id, .. } => self.killed.push(task_id),
                Call::Claims(claims) => self.claims = claims,
                Call::Accept { operations, .. } => {
                    let tasks = operations.iter().flat_map(OfferOperation::tasks);
                    self.launched.extend(tasks.cloned());
                }
                _ => {}
            }
        }
        value
    }

    fn event(&mut self, event: &Event) {
        self.step(|jobs, now, step| jobs.on_event(now, event, step));
    }

    fn request(&mut self, request: impl Into<Request>) -> Answer {
        let request = request.into();
        let writes = self.steps_with_writes;
        let answer = self.step(|jobs, now, step| jobs.on_request(now, request, step));
        assert!(answer.is_ok() || writes == self.steps_with_writes);
        answer
    }

    fn post(&mut self, job: Job) {
        self.request(Request::post(job)).unwrap();
    }

    fn run_now(&mut self, job: &str) {
        let name = name(job);
        let arguments = String::new();
        self.request(Intent::Run { name, arguments }).unwrap();
    }

    fn move_clock(&mut self, mono: Time) {
        let wall = self.now.wall_at(mono);
        self.now = Now { mono, wall };
    }

    /// Advances the clock by `count` seconds, with a tick at each deadline.
    fn wait(&mut self, count: u64) {
        let end = self.now.mono + seconds(count);
        let mut ticks = 0;
        while let Some(at) = self.jobs.deadline().filter(|at| *at <= end) {
            self.move_clock(at.max(self.now.mono));
            self.step(Jobs::on_tick);
            ticks += 1;
            assert!(ticks <= 20 * (count + 1), "the scheduler spins");
        }
        self.move_clock(end);
    }

    /// Offers one agent for each string of resources. Returns the ids of the launched tasks.
    fn offer_agents(&mut self, resources: &[&str]) -> Vec<TaskId> {
        let before = self.launched.len();
        let offers = resources
            .iter()
            .enumerate()
            .map(|(number, resources)| offer(number, resources));
        self.event(&Event::Offers(offers.collect()));
        let new = self.launched[before..].iter();
        new.map(|task| task.task_id.clone()).collect()
    }

    fn offer(&mut self) -> Vec<TaskId> {
        self.offer_agents(&["cpus:100;mem:200000;disk:300000"])
    }

    /// Sends an offer, asserts that the scheduler launches exactly one task on it, and reports that
    /// task as running.
    #[track_caller]
    fn start(&mut self) -> TaskId {
        let launched = self.offer();
        assert_eq!(launched.len(), 1, "{launched:?}");
        self.update(&launched[0], TaskState::Running);
        launched[0].clone()
    }

    /// Starts the only waiting run, and reports its task in the terminal `state`.
    #[track_caller]
    fn complete(&mut self, state: TaskState) -> TaskId {
        let task_id = self.start();
        self.update(&task_id, state);
        task_id
    }

    fn update(&mut self, task_id: &TaskId, state: TaskState) {
        let status = Arc::new(self.task_status(task_id, state));
        self.event(&Event::Update { status });
    }

    fn task_status(&self, task_id: &TaskId, state: TaskState) -> TaskStatus {
        let message = match state {
            TaskState::Failed => "Command exited with status 3",
            TaskState::Gone => "Reconciliation: Task is unknown to the agent",
            _ => "",
        };
        TaskStatus {
            task_id: task_id.clone(),
            state,
            source: Source::Executor,
            reason: (state == TaskState::Gone).then_some(Reason::Reconciliation),
            message: message.to_string(),
            agent_id: None,
            executor_id: None,
            timestamp: self.now.wall,
            update_id: None,
            healthy: None,
            data: Arc::default(),
            unreachable_at: None,
            verbatim: Arc::default(),
            end_cause: None,
        }
    }

    fn status(&self, job: &str) -> &JobStatus {
        self.jobs.job(job).unwrap()
    }

    /// The job's results with their counts, oldest first.
    fn results(&self, job: &str) -> Vec<(Outcome, u64)> {
        let records = self.status(job).history().rev();
        let results = records.map(|record| (record.outcome.clone(), record.count));
        results.collect()
    }
}

fn restore(config: &Config, now: Now, entries: &Entries) -> Jobs {
    Jobs::restore(config, now, 1, Rng::from_seed(1, "jobs"), entries).unwrap()
}

fn offer(number: usize, resources: &str) -> Arc<Offer> {
    Arc::new(Offer {
        id: OfferId::new(&format!("O{number}")).unwrap(),
        framework_id: FrameworkId::new("F").unwrap(),
        agent_id: AgentId::new(&format!("S{number}")).unwrap(),
        hostname: format!("host{number}"),
        port: 5051,
        role: Role::new("*").unwrap(),
        resources: resources.parse().unwrap(),
        attributes: format!("rack:r{number}").parse().unwrap(),
        domain: None,
        executor_ids: vec![],
        unavailability: None,
    })
}
