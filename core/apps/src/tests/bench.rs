//! The test bench: a scheduler with its store, its clock and some agents.

use super::*;
use alloc::collections::{BTreeMap, BTreeSet};
use core::net::Ipv4Addr;
use tepui_core::ids::{AgentId, FrameworkId, MasterId, OfferId, OperationId, TaskId};
use tepui_core::invariant::{Cost, check};
use tepui_core::message::scheduler::Call;
use tepui_core::model::{
    ExecutorInfo, MasterInfo, Offer, OfferOperation, Reason, ResourceOperation, Source, TaskInfo,
    TaskStatus,
};
use tepui_core::resources::{Attributes, Resources, Role};
use tepui_core::rng::Rng;
use tepui_core::scheduler::Event as MasterEvent;
use tepui_core::scheduler::replicated::{Entries, Replicated};
use tepui_core::time::{Now, Time, Wall};
use tepui_mesos_v1::{protobuf, v1};

pub struct Bench {
    pub services: Services,
    pub entries: Entries,
    /// The regenerated and the stored entries that [`Self::check_export`] compared last.
    last_exported: [Entries; 2],
    pub now: Now,
    /// The wall clock's time when the monotonic clock was zero.
    epoch: Wall,
    pub agents: usize,
    /// The index of the first agent whose resources the test offers to the scheduler.
    pub first_agent: usize,
    /// The reserved resources that are added to the next offer of each agent.
    pub reserved: BTreeMap<AgentId, Resources>,
    pub launched: Vec<Arc<TaskInfo>>,
    pub operations: Vec<ResourceOperation>,
    pub executors: Vec<Arc<ExecutorInfo>>,
    /// The scheduler's calls to the master, apart from those for offers and kills.
    pub calls: Vec<Call>,
    /// The role of the next offers, if it is not the scheduler's.
    pub role: Option<Role>,
    pub signalled: BTreeSet<TaskId>,
    /// The message text that the bench puts into the task statuses that it sends from now on.
    pub message: &'static str,
    pub probes: Vec<Probe>,
    pub image_calls: Vec<ImageCall>,
    pub events: Vec<Event>,
    /// The ids that the scheduler gave to its operations. Operations without an id are left out.
    pub operation_ids: Vec<OperationId>,
    /// The tasks that were reported in a terminal state.
    pub ended: BTreeSet<TaskId>,
    /// The IP address in the statuses of each task.
    pub addresses: BTreeMap<TaskId, Ipv4Addr>,
    pub config: Config,
    pub term: u64,
}

fn restore(config: &Config, now: Now, term: u64, entries: &Entries) -> Services {
    Services::restore(config, now, term, Rng::from_seed(1, "test"), entries).expect("stored")
}

fn framework_id() -> FrameworkId {
    FrameworkId::new("framework").expect("valid")
}

fn status_with_address(address: Ipv4Addr) -> Arc<[u8]> {
    let network = v1::NetworkInfo {
        ip_addresses: vec![v1::network_info::IpAddress {
            ip_address: Some(address.to_string()),
            ..Default::default()
        }],
        ..Default::default()
    };
    let container = v1::ContainerStatus {
        network_infos: vec![network],
        ..Default::default()
    };
    let status = v1::TaskStatus {
        task_id: Some(v1::TaskId {
            value: Some("unused".into()),
        }),
        state: Some(v1::TaskState::Running),
        container_status: Some(container.into()),
        ..Default::default()
    };
    protobuf::encode(&status).into()
}

impl Bench {
    /// Creates a bench without a minimum uptime, so that a replacement is ready as soon as it runs.
    pub fn new() -> Bench {
        Bench::with(Config {
            min_uptime: Duration::ZERO,
            service_ports: 10_000..=10_009,
            ..Config::default()
        })
    }

    pub fn with(config: Config) -> Bench {
        let config = Config {
            role: Role::new("services").expect("valid"),
            ..config
        };
        let now = Now {
            mono: Time::ZERO,
            wall: Wall(1_767_225_600_000),
        };
        let mut bench = Bench {
            services: restore(&config, now, 0, &Entries::new()),
            entries: Entries::new(),
            last_exported: Default::default(),
            now,
            epoch: now.wall,
            agents: 3,
            first_agent: 0,
            reserved: BTreeMap::new(),
            launched: Vec::new(),
            operations: Vec::new(),
            executors: Vec::new(),
            calls: Vec::new(),
            role: None,
            signalled: BTreeSet::new(),
            message: "the message",
            probes: Vec::new(),
            image_calls: Vec::new(),
            events: Vec::new(),
            operation_ids: Vec::new(),
            ended: BTreeSet::new(),
            addresses: BTreeMap::new(),
            config,
            term: 0,
        };
        bench.fail_over();
        bench
    }

    /// Simulates a failover: a new leader starts from the stored entries.
    pub fn fail_over(&mut self) {
        self.elect();
        self.event(&MasterEvent::Reconciled);
    }

    /// Replaces the scheduler with a new leader, restored from the stored entries. Afterwards the
    /// new leader is subscribed, but has not received the states of its tasks yet.
    pub fn elect(&mut self) {
        self.term += 1;
        self.services = restore(&self.config, self.now, self.term, &self.entries);
        let master = MasterInfo {
            id: MasterId(1),
            address: "master:5050".into(),
        };
        self.event(&MasterEvent::Subscribed {
            framework_id: framework_id(),
            master,
        });
    }

    /// The scheduler that a failover would restore now, before its first step.
    pub fn successor(&self) -> Services {
        restore(&self.config, self.now, self.term + 1, &self.entries)
    }

    pub fn step<T>(&mut self, act: impl FnOnce(&mut Services, Now, &mut Writes) -> T) -> T {
        let mut step = Writes::default();
        let result = act(&mut self.services, self.now, &mut step);
        assert_eq!(
            check(Services::INVARIANTS, &self.services, Cost::Linear),
            []
        );
        for (key, value) in step.writes {
            match value {
                Some(value) => self.entries.insert(key, value),
                None => self.entries.remove(&key),
            };
        }
        self.check_export();
        for call in step.calls {
            match call {
                Call::Accept { operations, .. } => {
                    operations.into_iter().for_each(|o| self.apply(o));
                }
                Call::Kill { task_id, .. } => self.signalled.extend([task_id]),
                Call::Decline { .. } => {}
                other => self.calls.push(other),
            }
        }
        for output in step.outputs {
            match output {
                Output::Event(_, event) => self.events.push(event),
                Output::Probe(probe) => self.probes.push(probe),
                Output::Images(call) => self.image_calls.push(call),
            }
        }
        result
    }

    /// Checks that regenerating the entries from the state gives the same export as the stored
    /// entries.
    fn check_export(&mut self) {
        // Skip the check in tests with many tasks, where it is slow, and in the test that deletes
        // the stored definitions.
        let is_definition = |key: &String| key.starts_with(keys::DEFINITION);
        if self.entries.len() > 200 || !self.entries.keys().any(is_definition) {
            return;
        }
        let exported = |entries: &Entries| {
            let mut entries = entries.clone();
            export::redact(&mut entries, &self.config).unwrap();
            entries.retain(|key, _| {
                key != "group:/"
                    && key != keys::ROLES
                    && key != tepui_core::scheduler::replicated::RESCUED
            });
            Vec::from_iter(entries.into_keys())
        };
        // Waiting for days takes thousands of steps, and the same entries give the same exports.
        let both = [self.services.entries(), self.entries.clone()];
        if both != self.last_exported {
            let select = |entries| export::select(entries, &|_| true).unwrap().entries;
            let [regenerated, stored] = both.each_ref().map(select);
            let expected = exported(&stored);
            // Redacting is slow, and gives the same result for the same entries.
            if regenerated != stored {
                assert_eq!(exported(&regenerated), expected);
            }
            self.last_exported = both;
        }
    }

    fn apply(&mut self, operation: OfferOperation) {
        for task in operation.tasks() {
            let instance = Task::instance_of(&task.task_id);
            let is_stored = self.entries.contains_key(&format!("task:{instance}"));
            // A new leader kills a scratch task, so it needs no record.
            assert_ne!(is_stored, service::is_scratch(&task.task_id));
            self.launched.push(Arc::clone(task));
        }
        match operation {
            OfferOperation::Resources { id, operation } => {
                self.operation_ids.extend(id);
                self.operations.push(operation);
            }
            OfferOperation::LaunchGroup { executor, .. } => self.executors.push(executor),
            _ => {}
        }
    }

    pub fn event(&mut self, event: &MasterEvent) {
        self.step(|services, now, step| services.on_event(now, event, step));
    }

    /// Sends a request, and checks that it changes nothing if it is rejected.
    pub fn request(&mut self, request: Request) -> Answer {
        let before = (self.entries.clone(), self.events.len());
        let answer = self.step(|services, now, step| services.on_request(now, request, step));
        assert!(answer.is_ok() || before == (self.entries.clone(), self.events.len()));
        answer
    }

    /// Sends a request about routing that must be accepted.
    #[track_caller]
    pub fn route(&mut self, request: RoutingRequest) {
        assert_eq!(self.request(Request::Routing(request)), Ok(Reply::Done));
    }

    /// The message of each routing alert.
    pub fn alerts(&self) -> Vec<String> {
        let alerts = self.services.routing_alerts(self.now);
        alerts.into_iter().map(|alert| alert.text).collect()
    }

    /// The scheduler's reasons for rejecting a change.
    #[track_caller]
    pub fn refusal(&mut self, change: Change) -> Vec<Problem> {
        match self.try_change(change, false) {
            Err(Error::Invalid(problems)) => problems,
            other => panic!("{other:?}"),
        }
    }

    pub fn try_change(&mut self, change: Change, force: bool) -> Result<Changed, Error> {
        let request = Request::apply(Intent::of(change, force));
        Ok(self.request(request)?.into_changed().expect("a change"))
    }

    pub fn change(&mut self, change: Change) -> Arc<Deployment> {
        self.try_change(change, false).expect("accepted").deployment
    }

    pub fn deploy(&mut self, app: &App) {
        self.change(put(app));
        self.settle();
        assert_eq!(self.services.deployments(), []);
    }

    /// Sets the wall clock back. The monotonic clock is not affected.
    pub fn set_clock_back(&mut self, by: Duration) {
        self.epoch.0 -= by.as_millis() as i64;
        self.now.wall.0 -= by.as_millis() as i64;
    }

    pub fn set_clock_forward(&mut self, by: Duration) {
        self.epoch.0 += by.as_millis() as i64;
        self.now.wall.0 += by.as_millis() as i64;
    }

    /// Advances the time without a step, as if the leader's process were stopped.
    pub fn pause(&mut self, duration: Duration) {
        self.now.mono = self.now.mono + duration;
        self.now.wall.0 += duration.as_millis() as i64;
    }

    pub fn wait(&mut self, duration: Duration) {
        let end = self.now.mono + duration;
        for _ in 0..10_000 {
            let due = self.services.deadline().filter(|at| *at <= end);
            let mono = due.unwrap_or(end).max(self.now.mono);
            let wall = Wall(self.epoch.0 + (mono.as_nanos() / 1_000_000) as i64);
            self.now = Now { mono, wall };
            if due.is_none() {
                return;
            }
            self.step(Services::on_tick);
        }
        panic!("the deadline does not advance");
    }

    /// Sends the scheduler an offer from every agent, with capacity for many tasks, and returns the
    /// tasks that it launches. The agents are in the racks 0, 1, 2, 0 and so on.
    pub fn offer(&mut self) -> Vec<Arc<TaskInfo>> {
        let role = self.role.clone().unwrap_or(self.config.role.clone());
        let free = "cpus:100;mem:100000;disk:1000;ports:[31000-32000]"
            .parse::<Resources>()
            .expect("valid")
            .allocated_to(&role);
        let offer = |number: usize| {
            let agent_id = AgentId::new(&format!("agent-{number}")).expect("valid");
            let reserved = self.reserved.remove(&agent_id).unwrap_or_default();
            Arc::new(Offer {
                id: OfferId::new(&format!("offer-{number}")).expect("valid"),
                framework_id: framework_id(),
                hostname: agent_id.to_string(),
                agent_id,
                port: 5051,
                role: role.clone(),
                resources: free.checked_add(&reserved).expect("fits"),
                attributes: Attributes::parse(&format!("rack:r{}", number % 3)).expect("valid"),
                domain: None,
                executor_ids: Vec::new(),
                unavailability: None,
            })
        };
        let offers = (self.first_agent..self.agents).map(offer).collect();
        let before = self.launched.len();
        self.event(&MasterEvent::Offers(offers));
        self.launched[before..].to_vec()
    }

    pub fn report(&mut self, task_id: &TaskId, state: TaskState) {
        self.report_health(task_id, state, None);
    }

    pub fn report_health(&mut self, task_id: &TaskId, state: TaskState, healthy: Option<bool>) {
        self.report_fully(task_id, state, healthy, None);
    }

    pub fn report_fully(
        &mut self,
        task_id: &TaskId,
        state: TaskState,
        healthy: Option<bool>,
        reason: Option<Reason>,
    ) {
        let launched = self.launched.iter().find(|task| task.task_id == *task_id);
        let agent_id = launched.map(|task| task.agent_id.clone());
        if state.is_terminal()
            && let Some(task) = launched
        {
            self.ended.insert(task_id.clone());
            let reserved = self.reserved.entry(task.agent_id.clone()).or_default();
            *reserved = reserved
                .checked_add(&task.resources.reserved())
                .expect("fits");
        }
        let address = self.addresses.get(task_id).copied();
        let status = Arc::new(TaskStatus {
            task_id: task_id.clone(),
            state,
            source: Source::Executor,
            reason,
            message: self.message.into(),
            agent_id,
            executor_id: None,
            timestamp: self.now.wall,
            update_id: None,
            healthy,
            data: Arc::default(),
            unreachable_at: None,
            verbatim: address.map(status_with_address).unwrap_or_default(),
            end_cause: None,
        });
        self.event(&MasterEvent::Update { status });
    }

    /// Answers the scheduler's probes for the states of agents. A probe gets no answer if
    /// `state_of` returns `None`.
    pub fn answer_agent_probes(&mut self, state_of: impl Fn(&AgentId) -> Option<TaskState>) {
        let is_question = |call: &mut Call| matches!(call, Call::Reconcile { .. });
        let questions: Vec<Call> = self.calls.extract_if(.., is_question).collect();
        for call in questions {
            let Call::Reconcile { tasks } = call else {
                continue;
            };
            for (task_id, agent_id) in tasks {
                let Some(state) = state_of(agent_id.as_ref().expect("it is named")) else {
                    continue;
                };
                let status = Arc::new(TaskStatus {
                    task_id,
                    state,
                    source: Source::Master,
                    reason: Some(Reason::Reconciliation),
                    message: String::new(),
                    agent_id,
                    executor_id: None,
                    timestamp: self.now.wall,
                    update_id: None,
                    healthy: None,
                    data: Arc::default(),
                    unreachable_at: None,
                    verbatim: Arc::default(),
                    end_cause: None,
                });
                self.event(&MasterEvent::Update { status });
            }
        }
    }

    /// Sends an offer so that the scheduler launches its missing tasks, and reports these tasks as
    /// running. Returns their ids.
    pub fn start(&mut self) -> Vec<TaskId> {
        let ids: Vec<_> = self.offer().iter().map(|t| t.task_id.clone()).collect();
        ids.iter()
            .for_each(|id| self.report(id, TaskState::Running));
        ids
    }

    /// Advances the time by a second so that draining can finish, and then reports each task that
    /// was signalled as killed. Returns the number of those tasks.
    pub fn reap(&mut self) -> usize {
        self.wait(SECOND);
        let ids = core::mem::take(&mut self.signalled);
        ids.iter().for_each(|id| self.report(id, TaskState::Killed));
        ids.len()
    }

    pub fn answer_probes(&mut self, status: u16) {
        for probe in core::mem::take(&mut self.probes) {
            let outcome = ProbeOutcome::Response(Response {
                status,
                ..Response::default()
            });
            let id = probe.id;
            let answer = self.request(Request::Probed(ProbeResult { id, outcome }));
            assert_eq!(answer, Ok(Reply::Done));
        }
    }

    /// Starts and stops tasks as the scheduler requests, until it requests nothing more. Meanwhile,
    /// answers all of its health and readiness probes with status 200.
    pub fn settle(&mut self) {
        for _ in 0..100 {
            let started = self.start().len();
            self.answer_probes(200);
            if started + self.reap() == 0 {
                return;
            }
        }
        panic!("the scheduler does not come to rest");
    }

    pub fn view(&self, id: &str) -> AppView {
        self.services.app(&path(id)).expect("exists")
    }

    pub fn task_ids(&self, id: &str) -> Vec<TaskId> {
        self.view(id).tasks.keys().cloned().collect()
    }

    pub fn count(&self, id: &str, wanted: impl Fn(&Task) -> bool) -> usize {
        self.view(id).tasks.values().filter(|t| wanted(t)).count()
    }

    pub fn why(&self, id: &str) -> String {
        self.services.why(self.now, &path(id)).unwrap_or_default()
    }
}
