//! Measures the steps of the service scheduler with many apps. No master is involved: the offers
//! are synthetic, and all tasks run immediately.

use super::Figures;
use serde::Serialize;
use std::hint::black_box;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tepui_apps::{App, AppChange, Change, Config, Intent, Mode, Output, PathId, Request, Services};
use tepui_core::ids::{AgentId, FrameworkId, MasterId, OfferId};
use tepui_core::message::scheduler::Call;
use tepui_core::model::{MasterInfo, Offer, OfferOperation, TaskInfo, TaskState};
use tepui_core::resources::{Attributes, Resources, Role};
use tepui_core::rng::Rng;
use tepui_core::scheduler::Event;
use tepui_core::scheduler::replicated::{Entries, Replicated, Step};
use tepui_core::time::{Now, Time, Wall};
use tepui_mesos::convert::status::plain;

const REPEATS: usize = 5;
const UPGRADES: usize = 100;
const TASKS_PER_AGENT: usize = 100;

/// The measured durations of the service scheduler's operations, and the size of its state.
#[derive(Debug, Serialize)]
pub struct Report {
    apps: usize,
    running: usize,
    stored_bytes: usize,
    /// The time to handle one request that creates an app.
    create: Figures,
    /// The time to handle one batch of offers from all agents, which launches up to 5,000 tasks.
    offers: Figures,
    /// The time to handle one status update.
    status: Figures,
    /// The time from the request that updates an app to its first launches, with offers from all
    /// agents.
    first_step: Figures,
    /// The time to take a snapshot of all apps with their tasks.
    snapshot: Figures,
    /// The time from reading the stored entries to the end of a new leader's first step.
    restore: Figures,
}

struct Bench {
    services: Services,
    entries: Entries,
    now: Now,
    offers: Event,
    launched: Vec<Arc<TaskInfo>>,
}

impl Bench {
    fn step(&mut self, act: impl FnOnce(&mut Services, Now, &mut Step<Output>)) -> Duration {
        let mut step = Step::default();
        let start = Instant::now();
        act(&mut self.services, self.now, &mut step);
        let took = start.elapsed();
        self.now.wall.0 += 1;
        self.now.mono = self.now.mono + Duration::from_micros(1);
        for (key, value) in step.writes {
            match value {
                Some(value) => self.entries.insert(key, value),
                None => self.entries.remove(&key),
            };
        }
        for call in step.calls {
            if let Call::Accept { operations, .. } = call {
                let tasks = operations.iter().flat_map(OfferOperation::tasks);
                self.launched.extend(tasks.cloned());
            }
        }
        took
    }

    fn event(&mut self, event: &Event) -> Duration {
        self.step(|services, now, step| services.on_event(now, event, step))
    }

    fn offer(&mut self) -> Duration {
        self.event(&self.offers.clone())
    }

    fn put(&mut self, number: usize, instances: u32, cmd: &str) -> Duration {
        let id = format!("/team-{}/app-{number}", number % 100);
        let id = PathId::parse(&id).expect("the ID is valid");
        let app = App {
            cmd: Some(cmd.into()),
            instances,
            ..App::new(id.clone())
        };
        let change = Change::Apps {
            apps: vec![(id, AppChange::Replace(Arc::new(app)))],
            mode: Mode::Put,
        };
        let request = Request::apply(Intent::of(change, false));
        self.step(|services, now, step| {
            let answer = services.on_request(now, request, step);
            assert!(answer.is_ok(), "{answer:?}");
        })
    }

    fn run(&mut self, task: &TaskInfo) -> Duration {
        let task_id = task.task_id.clone();
        let agent_id = task.agent_id.clone();
        let status = Arc::new(plain(task_id, agent_id, TaskState::Running, self.now.wall));
        self.event(&Event::Update { status })
    }

    fn restore(&mut self, config: &Config, term: u64) -> Duration {
        let start = Instant::now();
        let services = restored(config, self.now, term, &self.entries);
        black_box(services.tasks());
        let took = start.elapsed();
        self.services = services;
        let master = MasterInfo {
            id: MasterId(1),
            address: String::new(),
        };
        let subscribed = Event::Subscribed {
            framework_id: framework_id(),
            master,
        };
        took + self.event(&subscribed) + self.event(&Event::Reconciled)
    }
}

fn restored(config: &Config, now: Now, term: u64, entries: &Entries) -> Services {
    let services = Services::restore(config, now, term, Rng::from_seed(1, "measure"), entries);
    services.expect("the scheduler reads its own entries")
}

fn framework_id() -> FrameworkId {
    FrameworkId::new("services").expect("the ID is valid")
}

fn offer(number: usize) -> Arc<Offer> {
    let resources = format!("cpus:{TASKS_PER_AGENT};mem:1000000;ports:[31000-32000]");
    let resources: Resources = resources.parse().expect("the resources are valid");
    let name = format!("agent-{number}");
    Arc::new(Offer {
        id: OfferId::new(&name).expect("the ID is valid"),
        framework_id: framework_id(),
        agent_id: AgentId::new(&name).expect("the ID is valid"),
        hostname: name,
        port: 5051,
        role: Role::any(),
        resources: resources.allocated_to(&Role::any()),
        attributes: Attributes::default(),
        domain: None,
        executor_ids: Vec::new(),
        unavailability: None,
    })
}

/// Creates `apps` apps with `instances` tasks each, upgrades some, and restores the state.
#[must_use]
pub fn measure(apps: usize, instances: u32) -> Report {
    let config = Config {
        service_ports: 1..=u16::MAX,
        deployments_max: apps,
        ..Config::default()
    };
    let now = Now {
        mono: Time::ZERO,
        wall: Wall(1_767_225_600_000),
    };
    let agents = (apps * instances as usize).div_ceil(TASKS_PER_AGENT);
    let mut bench = Bench {
        services: restored(&config, now, 0, &Entries::new()),
        entries: Entries::new(),
        now,
        offers: Event::Offers((0..agents).map(offer).collect()),
        launched: Vec::new(),
    };
    bench.restore(&config, 1);
    let create = Figures::of((0..apps).map(|number| bench.put(number, instances, "one")));
    let mut offers = Vec::new();
    let mut statuses = Vec::new();
    while bench.services.statistics().waiting > 0 {
        offers.push(bench.offer());
        let launched = std::mem::take(&mut bench.launched);
        assert!(
            !launched.is_empty(),
            "the offers have capacity for all tasks"
        );
        statuses.extend(launched.iter().map(|task| bench.run(task)));
    }
    let upgrade = |number| bench.put(number, instances, "two") + bench.offer();
    let first_step = Figures::of((0..apps.min(UPGRADES)).map(upgrade));
    let snapshot = Figures::of((0..REPEATS).map(|_| {
        let start = Instant::now();
        black_box(bench.services.apps(&PathId::root()));
        start.elapsed()
    }));
    let restore = Figures::of((0..REPEATS).map(|term| bench.restore(&config, 2 + term as u64)));
    let sizes = bench
        .entries
        .iter()
        .map(|(key, value)| key.len() + value.len());
    Report {
        apps,
        running: bench.services.statistics().tasks.running,
        stored_bytes: sizes.sum(),
        create,
        offers: Figures::of(offers),
        status: Figures::of(statuses),
        first_step,
        snapshot,
        restore,
    }
}
