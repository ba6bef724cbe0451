//! A leader with a simulated registry, and short functions to send it inputs.

mod made;
mod shown;
mod told;

pub(super) use made::*;
pub(super) use told::*;

use crate::leading::operations::OperateError;
use crate::leading::out::Out;
use crate::leading::{Config, Effect, Input, Leading, Notice};
use crate::log::Ballot;
use crate::registry::{Operation, Refused, Registry};
use alloc::string::ToString;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;
use std::collections::VecDeque;
use tepui_core::ids::{AgentId, FrameworkId, MasterId, OfferId};
use tepui_core::invariant::Cost;
use tepui_core::machine::Machine;
use tepui_core::message::agent::{AgentRun, ToAgent, ToMaster};
use tepui_core::message::operator::{Answer, Refusal, Request, RequestId};
use tepui_core::message::scheduler::{self, Call, CallId, Event, ToScheduler};
use tepui_core::model::{
    Filters, FrameworkInfo, MasterInfo, Offer, OfferOperation, ResourceOperation, StatusUpdate,
    TaskInfo, TaskState, TaskStatus,
};
use tepui_core::outbox::Outbox;
use tepui_core::resources::Resources;
use tepui_core::rng::Rng;
use tepui_core::time::{Now, Time, Wall};

pub(super) struct Harness {
    pub(super) leading: Leading,
    pub(super) registry: Registry,
    pub(super) now: Duration,
    pub(super) stores: VecDeque<Operation>,
    /// Whether a registry operation is stored as soon as the leader requests it. If false, the test
    /// stores each operation explicitly by calling `store`.
    pub(super) prompt: bool,
    /// The effects since the last `take`, except for notices, operations on the registry and
    /// answers to operators.
    pub(super) said: Vec<Effect>,
    pub(super) notices: Vec<Notice>,
    /// The answers to operators.
    pub(super) answers: Vec<(RequestId, Result<Answer, Refusal>)>,
    requests: u64,
}

impl Harness {
    pub(super) fn new(config: &Config) -> Harness {
        Harness::over(config, Registry::default(), 1)
    }

    /// Creates a new leader with this registry, elected with a ballot of this `round`.
    pub(super) fn over(config: &Config, registry: Registry, round: u64) -> Harness {
        let proposer = MasterId(1);
        let me = MasterInfo {
            id: proposer,
            address: "m1:5050".to_string(),
        };
        let ballot = Ballot { round, proposer };
        let rng = Rng::from_seed(round, "test");
        let now = Now::default();
        Harness {
            leading: Leading::new(config, &rng, ballot, me, &registry, now),
            registry,
            now: Duration::ZERO,
            stores: VecDeque::new(),
            prompt: true,
            said: Vec::new(),
            notices: Vec::new(),
            answers: Vec::new(),
            requests: 0,
        }
    }

    /// Replaces the leader by a newly elected one, which has only the contents of the registry.
    pub(super) fn fail_over(self) -> Harness {
        let round = self.leading.ballot().round + 1;
        Harness::over(self.leading.config(), self.registry, round)
    }

    pub(super) fn at(&self) -> Now {
        Now {
            mono: Time::ZERO + self.now,
            wall: Wall(i64::try_from(self.now.as_millis()).unwrap()),
        }
    }

    fn with(&mut self, input: impl FnOnce(&mut Leading, Now, &mut Outbox<Effect>)) {
        let mut fx = Outbox::new(100_000);
        let now = self.at();
        input(&mut self.leading, now, &mut fx);
        for effect in fx.drain() {
            match effect {
                Effect::Store { operation } => self.stores.push_back(operation),
                Effect::Notice(notice) => {
                    assert!(!notice.to_string().is_empty());
                    self.notices.push(notice);
                }
                Effect::ToOperator { id, answer } => self.answers.push((id, answer)),
                effect => self.said.push(effect),
            }
        }
        self.check();
        if self.prompt {
            self.store_all();
        }
    }

    pub(super) fn handle(&mut self, input: Input) {
        self.with(|leading, now, fx| leading.handle(now, input, fx));
    }

    pub(super) fn check(&self) {
        let broken = self.leading.check(Cost::Linear);
        assert_eq!(broken, [], "after {:?}", self.said.last());
        assert_eq!(self.leading.matches(&self.registry), Ok(()));
    }

    /// Stores the oldest waiting operation in the registry, and passes the result to the leader.
    /// Returns false if no operation waits.
    pub(super) fn store(&mut self) -> bool {
        let Some(operation) = self.stores.pop_front() else {
            return false;
        };
        let result = operation.apply(&mut self.registry);
        self.leading.follow_access(&self.registry);
        self.handle(Input::Stored { operation, result });
        true
    }

    pub(super) fn store_all(&mut self) {
        while self.store() {}
    }

    /// Rejects the oldest waiting operation, as if the registrar's queue were full.
    pub(super) fn refuse_store(&mut self) {
        self.refuse_store_as(Refused::Busy(1));
    }

    pub(super) fn refuse_store_as(&mut self, why: Refused) {
        let operation = self.stores.pop_front().unwrap();
        self.handle(Input::StoreRefused { operation, why });
    }

    /// Returns the effects since the last `take`.
    pub(super) fn take(&mut self) -> Vec<Effect> {
        core::mem::take(&mut self.said)
    }

    pub(super) fn agent(&mut self, from: u64, message: ToMaster) {
        let peer = peer(from);
        self.handle(Input::FromAgent { peer, message });
    }

    pub(super) fn call_as(&mut self, from: u64, framework: Option<&FrameworkId>, call: Call) {
        let message = scheduler::ToMaster {
            id: CallId(0),
            framework_id: framework.cloned(),
            call,
        };
        let peer = peer(from);
        self.handle(Input::FromScheduler { peer, message });
    }

    pub(super) fn call(&mut self, from: u64, call: Call) {
        self.call_as(from, None, call);
    }

    /// Sends a scheduler's call. The leader's answer contains `id`.
    pub(super) fn send(&mut self, from: u64, id: CallId, call: Call) {
        let message = scheduler::ToMaster {
            id,
            framework_id: None,
            call,
        };
        let peer = peer(from);
        self.handle(Input::FromScheduler { peer, message });
    }

    /// Sends a scheduler's call and returns the leader's answer.
    pub(super) fn ask(&mut self, from: u64, call: Call) -> Result<(), tepui_core::message::Reject> {
        self.send(from, CallId(7), call);
        let answer = self.said.iter().rev().find_map(|effect| match effect {
            Effect::ToScheduler {
                message: ToScheduler::Reply { id, result },
                ..
            } if id.0 == 7 => Some(result.clone()),
            _ => None,
        });
        answer.expect("a call with an id is answered")
    }

    pub(super) fn disconnect(&mut self, from: u64) {
        self.handle(Input::Disconnected { peer: peer(from) });
    }

    /// Sends an operator's request. Returns the answer if it was sent at once.
    pub(super) fn operator(&mut self, request: Request) -> Option<Result<Answer, Refusal>> {
        self.requests += 1;
        let id = RequestId(self.requests);
        self.handle(Input::Operator { id, request });
        let answer = self.answers.iter().find(|(other, _)| *other == id);
        answer.map(|(_, answer)| answer.clone())
    }

    pub(super) fn mark_gone(&mut self, id: &AgentId) -> Result<Answer, Refusal> {
        let agent_id = id.clone();
        let answer = self.operator(Request::MarkAgentGone { agent_id });
        answer.unwrap_or(Ok(Answer::Done))
    }

    pub(super) fn operate(
        &mut self,
        id: &AgentId,
        operation: &ResourceOperation,
        principal: Option<&str>,
    ) -> Result<(), OperateError> {
        let mut result = None;
        self.with(|leading, now, fx| {
            result = Some(leading.operate(id, operation, principal, &mut Out { now, fx }));
        });
        result.expect("it was asked").map(|_| ())
    }

    /// Advances the clock by `duration`. On the way, the leader receives a tick at each of its
    /// deadlines.
    pub(super) fn wait(&mut self, duration: Duration) {
        let until = self.now + duration;
        loop {
            let due = self.leading.deadline();
            let due = due
                .map(|due| due.since(Time::ZERO))
                .filter(|due| *due <= until);
            let Some(due) = due else { break };
            self.now = self.now.max(due);
            self.handle(Input::Tick);
        }
        self.now = until;
    }

    /// Registers a new agent through this connection. Returns its id.
    pub(super) fn register(&mut self, from: u64) -> AgentId {
        self.agent(
            from,
            ToMaster::Register {
                info: Arc::new(agent_info(None)),
                run: AgentRun(1),
                nonce: from,
                kept: Resources::EMPTY,
                work_dir: None,
                version: tepui_core::wire::VERSION,
            },
        );
        self.store_all();
        let told = self.said.iter().rev().find_map(|effect| match effect {
            Effect::ToAgent {
                message: ToAgent::Registered { agent_id, .. },
                ..
            } => Some(agent_id.clone()),
            _ => None,
        });
        self.said.clear();
        told.expect("a stored agent is told its id")
    }

    /// Subscribes a framework through this connection. Returns its id.
    pub(super) fn subscribe(&mut self, from: u64, info: FrameworkInfo) -> FrameworkId {
        let framework = Arc::new(info);
        let suppressed_roles = Vec::new();
        self.call(
            from,
            Call::Subscribe {
                framework,
                suppressed_roles,
            },
        );
        let told = self.said.iter().rev().find_map(|effect| match effect {
            Effect::ToScheduler {
                message: ToScheduler::Event(Event::Subscribed { framework_id, .. }),
                ..
            } => Some(framework_id.clone()),
            _ => None,
        });
        self.said.clear();
        told.expect("who subscribes is told so first")
    }

    /// Advances the clock by one second. Returns all offers that were sent since the last `take`.
    pub(super) fn offers(&mut self) -> Vec<Arc<Offer>> {
        self.wait(Duration::from_secs(1));
        let mut all = Vec::new();
        for effect in self.take() {
            if let Effect::ToScheduler {
                message: ToScheduler::Event(Event::Offers(offers)),
                ..
            } = effect
            {
                all.extend(offers);
            }
        }
        all
    }

    pub(super) fn accept(&mut self, from: u64, offer: &OfferId, tasks: &[TaskInfo]) {
        let tasks = tasks.iter().cloned().map(Arc::new).collect();
        self.call(
            from,
            Call::Accept {
                offer_ids: [offer.clone()].into(),
                operations: [OfferOperation::Launch(tasks)].into(),
                filters: Filters::DEFAULT,
            },
        );
    }

    /// Sends a task's status update from an agent. The agent has no newer state of this task.
    pub(super) fn update(&mut self, from: u64, framework: &FrameworkId, status: TaskStatus) {
        let latest = status.state;
        self.update_with(from, framework, status, latest);
    }

    pub(super) fn update_with(
        &mut self,
        from: u64,
        framework: &FrameworkId,
        status: TaskStatus,
        latest_state: TaskState,
    ) {
        self.agent(
            from,
            ToMaster::Update(StatusUpdate {
                framework_id: framework.clone(),
                status: Arc::new(status),
                latest_state,
            }),
        );
    }

    pub(super) fn acknowledge(&mut self, from: u64, agent: &AgentId, task: &str, update: u8) {
        self.call(
            from,
            Call::Acknowledge {
                agent_id: agent.clone(),
                task_id: task_id(task),
                update_id: update_id(update),
            },
        );
    }

    /// An agent at connection 1, a framework at connection 2, and an offer.
    pub(super) fn with_offer() -> (Harness, OfferId) {
        let mut harness = Harness::new(&Config::of_mesos());
        harness.register(1);
        harness.subscribe(2, framework_info(None));
        let offer = harness.offers()[0].id.clone();
        (harness, offer)
    }

    /// An agent at connection 1, a framework at connection 2, and a running task.
    pub(super) fn with_running_task(config: &Config) -> (Harness, AgentId, FrameworkId) {
        let mut harness = Harness::new(config);
        let agent = harness.register(1);
        let framework = harness.subscribe(2, framework_info(None));
        let offers = harness.offers();
        harness.accept(2, &offers[0].id, &[task("t", &agent)]);
        harness.update(
            1,
            &framework,
            status("t", &agent, TaskState::Running, Some(1)),
        );
        harness.acknowledge(2, &agent, "t", 1);
        harness.take();
        (harness, agent, framework)
    }
}
