//! Measures the app scheduler's work for a drain of 100 and of 1,000 instances, and prints the
//! ratio, which must be at most 13. The master's work for a drain does not depend on its tasks.

use criterion::{BatchSize, BenchmarkId, Criterion};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tepui_apps::{App, AppChange, Change, Config, Intent, Mode, Output, PathId, Request, Services};
use tepui_core::ids::{AgentId, FrameworkId, MasterId, OfferId, TaskId};
use tepui_core::message::directives::{Directives, Evacuation, EvacuationAction};
use tepui_core::message::scheduler::Call;
use tepui_core::model::{MasterInfo, Offer, OfferOperation, Source, TaskState, TaskStatus};
use tepui_core::procedure::ProcedureId;
use tepui_core::resources::{Attributes, Resources};
use tepui_core::rng::Rng;
use tepui_core::scheduler::Event;
use tepui_core::scheduler::replicated::{Entries, Replicated, Step};
use tepui_core::time::Now;

/// How many instances run on each agent.
const PER_AGENT: u32 = 10;

/// A scheduler, and the tasks that it has launched or killed but that have not reported yet.
#[derive(Clone)]
struct Driver {
    services: Services,
    now: Now,
    changes: Vec<(TaskId, TaskState)>,
    agents: u32,
}

fn agent(number: u32) -> AgentId {
    AgentId::new(&format!("agent-{number}")).expect("a valid id")
}

fn framework_id() -> FrameworkId {
    FrameworkId::new("apps").expect("a valid id")
}

impl Driver {
    /// Deploys one app on the first agents.
    fn deployed(instances: u32) -> Driver {
        let config = Config {
            min_uptime: Duration::ZERO,
            ..Config::default()
        };
        let now = Now::default();
        let rng = Rng::from_seed(1, "bench");
        let services = Services::restore(&config, now, 1, rng, &Entries::new());
        let mut driver = Driver {
            services: services.expect("there are no entries"),
            now,
            changes: Vec::new(),
            agents: instances / PER_AGENT,
        };
        let master = MasterInfo {
            id: MasterId(1),
            address: "master:5050".into(),
        };
        let framework_id = framework_id();
        driver.event(&Event::Subscribed {
            framework_id,
            master,
        });
        driver.event(&Event::Reconciled);
        let id = PathId::parse("/web").expect("a valid id");
        let app = App {
            cmd: Some("./web".into()),
            instances,
            ..App::new(id.clone())
        };
        let request = Request::apply(Intent::of(
            Change::Apps {
                apps: vec![(id, AppChange::Replace(Arc::new(app)))],
                mode: Mode::Put,
            },
            false,
        ));
        driver.step(|services, now, step| {
            services.on_request(now, request, step).expect("valid");
        });
        driver.round(0);
        driver
    }

    fn step(&mut self, act: impl FnOnce(&mut Services, Now, &mut Step<Output>)) {
        let mut step = Step::default();
        act(&mut self.services, self.now, &mut step);
        for call in step.calls {
            match call {
                Call::Accept { operations, .. } => {
                    let tasks = operations.iter().flat_map(OfferOperation::tasks);
                    let started = tasks.map(|task| (task.task_id.clone(), TaskState::Running));
                    self.changes.extend(started);
                }
                Call::Kill { task_id, .. } => self.changes.push((task_id, TaskState::Killed)),
                _ => {}
            }
        }
    }

    fn event(&mut self, event: &Event) {
        self.step(|services, now, step| services.on_event(now, event, step));
    }

    /// Offers the agents from `first` on, reports each change in its own step, and lets a second
    /// pass.
    fn round(&mut self, first: u32) {
        let role = self.services.config().role.clone();
        let text = format!("cpus:{PER_AGENT};mem:100000;ports:[31000-32000]");
        let resources: Resources = text.parse().expect("valid resources");
        for number in first..first + self.agents {
            let id = format!("offer-{number}-{}", self.now.mono.as_nanos());
            let offer = Offer {
                id: OfferId::new(&id).expect("a valid id"),
                framework_id: framework_id(),
                hostname: agent(number).to_string(),
                agent_id: agent(number),
                port: 5051,
                role: role.clone(),
                resources: resources.allocated_to(&role),
                attributes: Attributes::default(),
                domain: None,
                executor_ids: Vec::new(),
                unavailability: None,
            };
            self.event(&Event::Offers(vec![Arc::new(offer)]));
        }
        for (task_id, state) in std::mem::take(&mut self.changes) {
            let status = Arc::new(TaskStatus {
                task_id,
                state,
                source: Source::Executor,
                reason: None,
                message: String::new(),
                agent_id: None,
                executor_id: None,
                timestamp: self.now.wall,
                update_id: None,
                healthy: None,
                data: Arc::default(),
                unreachable_at: None,
                verbatim: Arc::default(),
                end_cause: None,
            });
            self.event(&Event::Update { status });
        }
        self.now.mono = self.now.mono + Duration::from_secs(1);
        self.step(Services::on_tick);
    }

    fn drain(mut self) -> Driver {
        let directives = Directives {
            evacuations: vec![Evacuation {
                id: ProcedureId::parse("drain").expect("a valid id"),
                step: 1,
                agents: (0..self.agents).map(agent).collect(),
                action: EvacuationAction::ReplaceAll,
            }],
            ..Directives::default()
        };
        self.step(|services, now, step| services.on_directives(now, &directives, step));
        for _ in 0..100 {
            self.round(self.agents);
            let progress = &self.services.report_progress(self.now, &directives);
            if progress.evacuations[0].left == 0 {
                assert_eq!(progress.evacuations[0].total, self.agents * PER_AGENT);
                return self;
            }
        }
        panic!("the drain does not end");
    }
}

/// The shortest time of several drains.
fn fastest(driver: &Driver) -> Duration {
    let time = |_| {
        let driver = driver.clone();
        let start = Instant::now();
        let _drained = driver.drain();
        start.elapsed()
    };
    (0..20).map(time).min().unwrap_or_default()
}

fn main() {
    let mut criterion = Criterion::default()
        .sample_size(20)
        .without_plots()
        .configure_from_args();
    let mut group = criterion.benchmark_group("drain_cost");
    let [small, large] = [100, 1_000].map(|instances| {
        let driver = Driver::deployed(instances);
        group.bench_function(BenchmarkId::from_parameter(instances), |bencher| {
            bencher.iter_batched(|| driver.clone(), Driver::drain, BatchSize::LargeInput);
        });
        fastest(&driver)
    });
    group.finish();
    let ratio = large.div_duration_f64(small);
    println!("drain_cost: 1,000 instances cost {ratio:.1} times as much as 100 (limit: 13)");
    criterion.final_summary();
}
