//! Builds exports for tests, from the real app scheduler and simulated agents that offer everything
//! free and start each task instantly. Invalid arguments panic.

mod definitions;

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;
use tepui_apps::{App, Change, Command, Config, Intent, Output, PathId, Request, Services};
use tepui_core::ids::{AgentId, FrameworkId, MasterId, OfferId, TaskId};
use tepui_core::message::directives::Directives;
use tepui_core::message::scheduler::Call;
use tepui_core::model::{
    AgentInfo, FrameworkInfo, MasterInfo, MountReport, Offer, OfferOperation, Source, TaskState,
    TaskStatus, VolumeDirectory,
};
use tepui_core::resources::{Attributes, Conversion, Resources, Role};
use tepui_core::rng::Rng;
use tepui_core::scheduler::Event;
use tepui_core::scheduler::replicated::{Entries, Replicated, Step};
use tepui_core::time::{Now, Time, Wall};
use tepui_export::{Agent, AgentState, Apps, Daemon, Export, Framework, Scheduler, Task};
use tepui_workload::SecretVersions;

pub use definitions::{
    app, constrained, group, path, published, put, scale, with_mount, with_port, with_volume,
};
pub use tepui_apps::Access;

/// A number of seconds that exceeds the longest time for which the scheduler waits for better
/// offers.
const QUIET_SECONDS: usize = 5;

/// A cluster with one scheduler, named `marathon`.
#[derive(Debug)]
pub struct Cluster {
    /// The scheduler of apps in the sample cluster.
    pub services: Services,
    config: Config,
    entries: Entries,
    now: Now,
    /// Each agent, with its total resources.
    agents: BTreeMap<AgentId, (Arc<AgentInfo>, Resources)>,
    tasks: BTreeMap<TaskId, Task>,
    calls: Vec<Call>,
    /// If set, only this agent's resources are offered.
    offering: Option<AgentId>,
}

/// The id of the scheduler.
#[must_use]
pub fn framework_id() -> FrameworkId {
    FrameworkId::new("framework").expect("valid")
}

/// Returns `host0`, `host1` and so on, which are also the host names.
#[must_use]
pub fn agent_id(number: usize) -> AgentId {
    AgentId::new(&format!("host{number}")).expect("valid")
}

/// A master or a load balancer that answers, on the host of the agent with this number.
#[must_use]
pub fn daemon_on(number: usize) -> Daemon {
    Daemon {
        host: format!("host{number}"),
        agents: Vec::from([agent_id(number)]),
        answers: true,
    }
}

/// The role of the scheduler.
#[must_use]
pub fn role() -> Role {
    Role::new("services").expect("valid")
}

/// The role of the tasks that [`add_batch`] adds.
#[must_use]
pub fn batch_role() -> Role {
    Role::new("batch").expect("valid")
}

/// Adds the framework `spark` to the export of a [`Cluster`], with a task of 1 CPU on each of these
/// agents. The tasks are called `spark-0` and so on, and the later ones are younger.
pub fn add_batch(export: &mut Export, agents: &[usize]) {
    let resources: Resources = "cpus:1;mem:32".parse().expect("valid");
    let task = |(number, agent): (i64, &usize)| Task {
        id: TaskId::new(&format!("spark-{number}")).expect("valid"),
        name: "executor".into(),
        agent_id: agent_id(*agent),
        resources: resources.allocated_to(&batch_role()),
        executor_id: None,
        state: TaskState::Running,
        is_healthy: None,
        started_at: Wall(export.taken_at.0 - 60_000 + number),
        is_preempted: false,
        group: None,
        mounts: Vec::new(),
        grace: Duration::ZERO,
    };
    let framework = Framework {
        info: Arc::new(FrameworkInfo {
            id: FrameworkId::new("spark").ok(),
            name: "spark".into(),
            roles: Vec::from([batch_role()]),
            ..FrameworkInfo::clone(&export.frameworks[0].info)
        }),
        is_connected: true,
        tasks: (0..).zip(agents).map(task).collect(),
        executors: Vec::new(),
        scheduler: None,
    };
    export.frameworks.push(framework);
}

impl Cluster {
    /// Agents with these CPUs, in the racks 0, 1, 0 and so on.
    #[must_use]
    pub fn new(cpus: &[u32]) -> Cluster {
        let racks = ["r0", "r1"].into_iter().cycle();
        Cluster::with_racks(&Vec::from_iter(cpus.iter().copied().zip(racks)))
    }

    /// Creates agents with these CPUs and racks. An empty name means no rack.
    #[must_use]
    pub fn with_racks(agents: &[(u32, &str)]) -> Cluster {
        let config = Config {
            role: role(),
            min_uptime: Duration::ZERO,
            ..Config::default()
        };
        let now = Now {
            mono: Time::ZERO,
            wall: Wall(1_767_225_600_000),
        };
        let rng = Rng::from_seed(1, "test");
        let mut cluster = Cluster {
            services: Services::restore(&config, now, 1, rng, &Entries::new()).expect("empty"),
            config,
            entries: Entries::new(),
            now,
            agents: BTreeMap::new(),
            tasks: BTreeMap::new(),
            calls: Vec::new(),
            offering: None,
        };
        for (number, (cpus, rack)) in agents.iter().enumerate() {
            let attributes = match *rack {
                "" => Attributes::default(),
                name => Attributes::parse(&format!("rack:{name}")).expect("valid"),
            };
            let resources = format!("cpus:{cpus};mem:2048;disk:1000;ports:[20000-40000]");
            let info = AgentInfo {
                id: Some(agent_id(number)),
                hostname: format!("host{number}"),
                ip: String::new(),
                port: 5051,
                resources: resources.parse().expect("valid"),
                attributes,
                domain: None,
                host: None,
            };
            let total = info.resources.clone();
            cluster
                .agents
                .insert(agent_id(number), (Arc::new(info), total));
        }
        cluster.event(&Event::Subscribed {
            framework_id: framework_id(),
            master: MasterInfo {
                id: MasterId(1),
                address: "master:5050".into(),
            },
        });
        cluster.event(&Event::Reconciled);
        cluster
    }

    fn step<T>(&mut self, act: impl FnOnce(&mut Services, Now, &mut Step<Output>) -> T) -> T {
        let mut step = Step::default();
        let result = act(&mut self.services, self.now, &mut step);
        for (key, value) in step.writes {
            match value {
                Some(value) => self.entries.insert(key, value),
                None => self.entries.remove(&key),
            };
        }
        self.calls.extend(step.calls);
        result
    }

    fn event(&mut self, event: &Event) {
        self.step(|services, now, step| services.on_event(now, event, step));
    }

    fn report(&mut self, task: &Task, state: TaskState) {
        let status = Arc::new(TaskStatus {
            task_id: task.id.clone(),
            state,
            source: Source::Executor,
            reason: None,
            message: String::new(),
            agent_id: Some(task.agent_id.clone()),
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

    /// Confirms, as the master does, that the stored directory of named volumes is enforced.
    fn enforce_volumes(&mut self) {
        let Some(bytes) = self.entries.get(VolumeDirectory::KEY) else {
            return;
        };
        let directory: VolumeDirectory = tepui_core::wire::decode(bytes).expect("valid");
        let report = MountReport {
            revision: directory.revision,
            volumes: Vec::new(),
        };
        let directives = Directives {
            mounts: Some(Arc::new(report)),
            ..Directives::default()
        };
        self.step(|services, now, step| services.on_directives(now, &directives, step));
    }

    fn offer(&mut self) {
        let mut offers = Vec::new();
        for (id, (info, total)) in &self.agents {
            if self.offering.as_ref().is_some_and(|only| only != id) {
                continue;
            }
            let mut free = total.clone();
            for task in self.tasks.values().filter(|task| task.agent_id == *id) {
                free = free
                    .checked_sub(&task.resources.unallocated())
                    .expect("it has them");
            }
            offers.push(Arc::new(Offer {
                id: OfferId::new(id.as_str()).expect("valid"),
                framework_id: framework_id(),
                agent_id: id.clone(),
                hostname: info.hostname.clone(),
                port: info.port,
                role: role(),
                resources: free.allocated_to(&role()),
                attributes: info.attributes.clone(),
                domain: None,
                executor_ids: Vec::new(),
                unavailability: None,
            }));
        }
        self.event(&Event::Offers(offers));
    }

    fn apply(&mut self, agent_id: &AgentId, operation: &OfferOperation) {
        if let OfferOperation::Resources { operation, .. } = operation {
            let (_, total) = self.agents.get_mut(agent_id).expect("it was offered");
            for one in operation.conversions().expect("valid") {
                let step = Conversion::new(one.consumed.unallocated(), one.converted.unallocated());
                *total = total.apply(&[step]).expect("it was offered");
            }
        }
        for info in operation.tasks() {
            let task = Task {
                id: info.task_id.clone(),
                name: info.name.clone(),
                agent_id: agent_id.clone(),
                resources: info.resources.clone(),
                executor_id: None,
                state: TaskState::Running,
                is_healthy: None,
                started_at: self.now.wall,
                is_preempted: false,
                group: None,
                mounts: info.mounts.iter().map(|one| one.name.clone()).collect(),
                grace: info.kill_grace.unwrap_or_default(),
            };
            self.report(&task, TaskState::Running);
            self.tasks.insert(task.id.clone(), task);
        }
    }

    /// Runs the cluster until nothing changes any more.
    fn settle(&mut self) {
        let mut quiet = 0;
        while quiet < QUIET_SECONDS {
            quiet += 1;
            self.now.mono = self.now.mono + Duration::from_secs(1);
            self.now.wall.0 += 1000;
            self.step(Services::on_tick);
            self.enforce_volumes();
            self.offer();
            for call in core::mem::take(&mut self.calls) {
                match call {
                    Call::Accept {
                        offer_ids,
                        operations,
                        ..
                    } => {
                        let agent_id = AgentId::new(offer_ids[0].as_str()).expect("valid");
                        operations.iter().for_each(|one| self.apply(&agent_id, one));
                        quiet = 0;
                    }
                    Call::Kill { task_id, .. } => {
                        if let Some(task) = self.tasks.remove(&task_id) {
                            self.report(&task, TaskState::Killed);
                            quiet = 0;
                        }
                    }
                    _ => {}
                }
            }
        }
    }

    /// Sends a request that the scheduler must accept.
    pub fn request(&mut self, request: Request) {
        let answer = self.step(|services, now, step| services.on_request(now, request, step));
        answer.expect("it is valid");
    }

    /// Submits a change and runs the cluster. Returns whether the deployment has finished, or
    /// `None` if the change is rejected.
    pub fn carry_out(&mut self, change: &Change) -> Option<bool> {
        let before = self.services.deployments().len();
        let request = Request::apply(Intent::of(change.clone(), false));
        self.step(|services, now, step| services.on_request(now, request, step))
            .ok()?;
        self.settle();
        Some(self.services.deployments().len() <= before)
    }

    /// Creates an app with one instance on each of these agents, in this order.
    pub fn start_on(&mut self, app: &App, agents: &[usize]) {
        for (instances, agent) in (1..).zip(agents) {
            self.offering = Some(agent_id(*agent));
            self.deploy(&put(&[App {
                instances,
                ..app.clone()
            }]));
        }
        self.offering = None;
    }

    /// Like [`Self::deploy`], while only this agent is offered.
    pub fn deploy_on(&mut self, change: &Change, agent: usize) {
        self.offering = Some(agent_id(agent));
        self.deploy(change);
        self.offering = None;
    }

    /// Applies `change` to the sample cluster, and asserts that its deployment completes.
    pub fn deploy(&mut self, change: &Change) {
        assert_eq!(self.carry_out(change), Some(true));
    }

    fn running(&self) -> Vec<usize> {
        let apps = self.services.apps(&PathId::root()).into_iter();
        let movable = apps.filter(|app| !app.definition.app.every_agent);
        movable.map(|app| app.counts.running).collect()
    }

    /// Runs the simulated cluster for at least `time` of simulated time.
    pub fn wait(&mut self, time: Duration) {
        let end = self.now.mono + time;
        while self.now.mono < end {
            self.settle();
        }
    }

    /// Cancels all deployments, without a rollback.
    pub fn cancel_deployments(&mut self) {
        for view in self.services.deployments() {
            let request = Request::command(Command::Cancel(view.deployment.id.clone()));
            let answer = self.step(|services, now, step| services.on_request(now, request, step));
            answer.expect("it is open");
        }
        self.settle();
    }

    /// Removes all tasks from the cluster, and reports each of them to the scheduler as finished.
    pub fn finish_tasks(&mut self) {
        for task in core::mem::take(&mut self.tasks).into_values() {
            self.report(&task, TaskState::Finished);
        }
    }

    /// Ends all tasks repeatedly, and then offers nothing until these exits are no longer
    /// recent. The claims of the apps are still paused afterwards.
    pub fn crash_in_a_loop(&mut self) {
        self.finish_tasks();
        for _ in 0..10 {
            self.wait(Duration::from_secs(20));
            self.finish_tasks();
        }
        self.offering = Some(agent_id(self.agents.len()));
        self.wait(Duration::from_secs(90));
        self.offering = None;
    }

    /// Makes an agent unreachable. Returns whether each app gets back as many instances as it had.
    pub fn lose(&mut self, agent: usize) -> bool {
        let before = self.running();
        self.agents.remove(&agent_id(agent));
        let tasks = self
            .tasks
            .values()
            .filter(|task| task.agent_id == agent_id(agent));
        for task in tasks.cloned().collect::<Vec<_>>() {
            self.tasks.remove(&task.id);
            self.report(&task, TaskState::Unreachable);
        }
        self.settle();
        self.running()
            .iter()
            .zip(&before)
            .all(|(after, before)| after >= before)
    }

    /// The number of an agent with a task of the app.
    #[must_use]
    pub fn agent_of(&self, id: &str) -> usize {
        let view = self.services.app(&path(id)).expect("exists");
        let task = view.tasks.values().next().expect("it runs");
        task.agent.hostname["host".len()..].parse().expect("valid")
    }

    /// Exports the current state.
    #[must_use]
    pub fn export(&self) -> Export {
        let agent = |(id, (info, total)): (&AgentId, &(Arc<AgentInfo>, Resources))| {
            let agent = Agent {
                info: Arc::clone(info),
                kept: total.kept(),
                state: AgentState::Connected,
                load: Resources::EMPTY,
            };
            (id.clone(), agent)
        };
        let mut entries = self.entries.clone();
        tepui_apps::export::redact(&mut entries, &self.config).expect("valid");
        let apps = Apps::new(self.config.clone(), entries);
        let framework = Framework {
            info: Arc::new(FrameworkInfo {
                id: Some(framework_id()),
                name: "marathon".into(),
                roles: Vec::from([role()]),
                user: "root".into(),
                failover_timeout: Duration::ZERO,
                checkpoint: true,
                capabilities: Default::default(),
                principal: None,
                hostname: String::new(),
                webui_url: None,
                wants: Default::default(),
                verbatim: Arc::default(),
            }),
            is_connected: true,
            tasks: self.tasks.values().cloned().collect(),
            executors: Vec::new(),
            scheduler: Some(Scheduler::Apps(Arc::new(apps))),
        };
        Export {
            taken_at: self.now.wall,
            agents: self.agents.iter().map(agent).collect(),
            frameworks: Vec::from([framework]),
            secrets: SecretVersions::new(BTreeMap::new()),
            ..Export::default()
        }
    }
}
