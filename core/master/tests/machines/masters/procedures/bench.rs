//! Masters with agents and one app scheduler, which reconnect to each new leader.

use crate::masters::cluster::{Cluster, shared};
use crate::masters::script::{given_id, info, reregister};
use std::time::Duration;
use tepui_core::access::{Bytes, Change, Host, HostId};
use tepui_core::ids::{AgentId, FrameworkId, MasterId, Peer, TaskId};
use tepui_core::message::agent::{self, ToAgent};
use tepui_core::message::directives::{
    AppMove, Directives, Evacuation, EvacuationAction, EvacuationProgress, MoveProgress,
    SchedulerReport,
};
use tepui_core::message::hosts::{DrainMethod, DrainOrder, HostOrder};
use tepui_core::message::operator::{Answer, Refusal, Request, RequestId};
use tepui_core::message::replicated::{ToInstance, ToMaster};
use tepui_core::message::scheduler::{self, Call, CallId, ToScheduler};
use tepui_core::model::{AgentMark, DrainConfig};
use tepui_core::procedure::{End, Phase, Procedure, ProcedureId, Start};
use tepui_core::time::Wall;
use tepui_core_master::registry::Registry;
use tepui_core_master::{Effect, Input, Notice, leading};

pub const SCHEDULER: &str = "service/apps";
pub const MINUTE: Duration = Duration::from_secs(60);
const STEP: Duration = Duration::from_millis(50);

pub fn id(text: &str) -> ProcedureId {
    ProcedureId::parse(text).unwrap()
}

pub struct Bench {
    pub cluster: Cluster,
    pub leader: MasterId,
    /// The agent with index `n` runs on the host with the id `n`, which is called `host-n`.
    pub agents: Vec<AgentId>,
    peers: Vec<Peer>,
    /// Whether the agents report that they are empty when they are drained.
    pub agents_finish: bool,
    /// The scheduler's connection, if it runs.
    pub instance: Option<Peer>,
    /// Whether the scheduler has a task left for an action.
    pub is_pending: fn(&EvacuationAction) -> bool,
    /// The step that the scheduler reports as running on each agent.
    pub running_step: Option<String>,
    pub busy_agents: Vec<(AgentId, ProcedureId)>,
    pub directives: Directives,
    /// The moves that the scheduler has carried out.
    pub moved: Vec<AppMove>,
    /// The hosts whose revocation a leader has announced.
    pub revoked: Vec<HostId>,
    sent: SchedulerReport,
    term: Option<u64>,
    is_leading: bool,
    draining: Vec<Peer>,
    requests: u64,
    answer: Option<Result<Answer, Refusal>>,
}

impl Bench {
    /// Starts three masters, three agents and the scheduler.
    pub fn start() -> Bench {
        let mut cluster = Cluster::start(3, 1);
        let leader = cluster.elect();
        let mut bench = Bench {
            cluster,
            leader,
            agents: Vec::new(),
            peers: Vec::new(),
            agents_finish: true,
            instance: None,
            is_pending: |_| false,
            running_step: None,
            busy_agents: Vec::new(),
            directives: Directives::default(),
            moved: Vec::new(),
            revoked: Vec::new(),
            sent: SchedulerReport::default(),
            term: None,
            is_leading: false,
            draining: Vec::new(),
            requests: 0,
            answer: None,
        };
        (0..3).for_each(|number| bench.add_agent(number, number));
        bench.join();
        bench.run_for(STEP * 2);
        bench
    }

    pub fn add_agent(&mut self, number: u64, host: u64) {
        let peer = self.cluster.connect();
        let mut message = crate::masters::script::register(number);
        if let agent::ToMaster::Register { info: own, .. } = &mut message {
            let mut described = info(number);
            described.host = Some(host);
            *own = shared(described);
        }
        self.cluster.agent_says(self.leader, peer, message);
        self.cluster
            .run_until(MINUTE, |cluster| given_id(cluster, peer).is_some());
        self.agents.push(given_id(&self.cluster, peer).unwrap());
        self.peers.push(peer);
    }

    /// Records the first agent's host, with a master.
    pub fn join_host(&mut self, master: MasterId) {
        let host = Host {
            names: vec!["10.0.0.1".into(), "host-0".into()],
            master: Some(master),
            key: Bytes::default(),
            authority: 1,
            joined: Wall(0),
            revoked: None,
        };
        let change = Change::Join {
            token: None,
            id: HostId(0),
            host,
        };
        self.ask(Request::ChangeAccess(vec![change])).unwrap();
    }

    /// Connects the scheduler to the leader.
    pub fn join(&mut self) {
        self.instance = Some(self.cluster.connect());
        self.is_leading = false;
        self.send(ToMaster::Join {
            name: SCHEDULER.into(),
            instance: 1,
            address: "instance".into(),
            term: self.term,
            version: tepui_core::wire::VERSION,
            directives: Some(self.directives.clone()),
        });
    }

    /// Connects a new process of the scheduler, which has neither a term nor directives.
    pub fn restart_scheduler(&mut self) -> Peer {
        self.term = None;
        self.directives = Directives::default();
        self.join();
        self.instance.unwrap()
    }

    /// Connects the only instance of another scheduler.
    pub fn join_other(&mut self, name: &str) -> Peer {
        let peer = self.cluster.connect();
        let own = self.instance.replace(peer);
        self.send(ToMaster::Join {
            name: name.into(),
            instance: 2,
            address: name.into(),
            term: None,
            version: tepui_core::wire::VERSION,
            directives: Some(Directives::default()),
        });
        self.instance = own;
        self.run_for(STEP * 2);
        peer
    }

    /// The directives for `peer` that no step has handled yet.
    pub fn unread_directives(&self, peer: Peer) -> Vec<&Directives> {
        let mut all = Vec::new();
        for message in self.cluster.to_scheduler(peer) {
            if let ToScheduler::Replicated(message) = message
                && let ToInstance::Directives(directives) = &**message
            {
                all.push(directives);
            }
        }
        all
    }

    pub fn send(&mut self, message: ToMaster) {
        if let Some(peer) = self.instance {
            let message = scheduler::ToMaster {
                id: CallId(1),
                framework_id: None,
                call: Call::Replicated(Box::new(message)),
            };
            self.cluster.scheduler_says(self.leader, peer, message);
        }
    }

    pub fn registry(&self) -> &Registry {
        self.cluster.node(self.leader).registry()
    }

    pub fn framework_id(&self) -> FrameworkId {
        let record = &self.registry().schedulers()[SCHEDULER];
        record.term().framework_id.clone()
    }

    pub fn mark(&self, agent: usize) -> Option<AgentMark> {
        let marks = &self.registry().operator().marks;
        marks.get(&self.agents[agent]).copied()
    }

    /// Kills the leader, waits for the next one, and restarts the old one.
    pub fn fail_over(&mut self) {
        let old = self.leader;
        self.cluster.kill(old);
        self.follow_leader();
        self.cluster.restart(old);
    }

    fn follow_leader(&mut self) {
        self.leader = self.cluster.elect();
        self.draining.clear();
        for number in 0..self.agents.len() {
            self.peers[number] = self.cluster.connect();
            let message = reregister(number as u64, &self.agents[number]);
            self.cluster
                .agent_says(self.leader, self.peers[number], message);
        }
        if self.instance.is_some() {
            self.join();
        }
    }

    fn progress(&mut self, evacuation: &Evacuation) -> EvacuationProgress {
        let mut progress = EvacuationProgress::idle(evacuation);
        progress.running_step.clone_from(&self.running_step);
        if (self.is_pending)(&evacuation.action) {
            progress.total = 1;
            progress.left = 1;
            progress.why = Some("/web: No offer fits.".into());
        } else if let EvacuationAction::Move(moves) = &evacuation.action {
            for (index, one) in moves.iter().enumerate() {
                if one.task_id.is_some() && !self.moved.contains(one) {
                    self.moved.push(one.clone());
                }
                let proposed = TaskId::new(&format!("web.{}", self.moved.len() + index));
                let task_id = one.task_id.is_none().then(|| proposed.unwrap());
                let on_target = 0;
                progress.moves.push(MoveProgress { task_id, on_target });
            }
            for (one, state) in moves.iter().zip(&mut progress.moves) {
                let arrived = self.moved.iter().filter(|done| done.to == one.to);
                state.on_target = arrived.count() as u32;
            }
        }
        progress
    }

    fn on_effect(&mut self, effect: Effect) {
        match effect {
            Effect::Notice(Notice::Cluster(leading::Notice::HostRevoked { host, .. })) => {
                self.revoked.push(host);
            }
            Effect::ToOperator { answer, .. } => self.answer = Some(answer),
            Effect::ToAgent { peer, message } if self.peers.contains(&peer) => match message {
                ToAgent::Ping { .. } => {
                    let pong = agent::ToMaster::Pong;
                    self.cluster.agent_says(self.leader, peer, pong);
                }
                ToAgent::Drain { .. } => self.draining.push(peer),
                _ => {}
            },
            Effect::ToScheduler {
                peer,
                message: ToScheduler::Replicated(message),
            } if Some(peer) == self.instance => match *message {
                ToInstance::Lead { term, .. } => {
                    self.term = Some(term);
                    self.is_leading = true;
                    self.sent = SchedulerReport::default();
                }
                ToInstance::Directives(directives) => self.directives = directives,
                _ => {}
            },
            _ => {}
        }
    }

    fn step(&mut self) {
        self.cluster.run_for(STEP);
        if self.cluster.serving() != [self.leader] {
            self.follow_leader();
        }
        for said in std::mem::take(&mut self.cluster.said) {
            self.on_effect(said.effect);
        }
        if self.agents_finish {
            for peer in std::mem::take(&mut self.draining) {
                let empty = agent::ToMaster::Empty;
                self.cluster.agent_says(self.leader, peer, empty);
            }
        }
        self.send(ToMaster::Ping { number: 1 });
        let evacuations = self.directives.evacuations.clone();
        let report = SchedulerReport {
            evacuations: evacuations.iter().map(|one| self.progress(one)).collect(),
            busy_agents: self.busy_agents.clone(),
        };
        if self.is_leading && report != self.sent {
            self.sent = report.clone();
            self.send(ToMaster::Report(report));
        }
    }

    pub fn run_for(&mut self, duration: Duration) {
        (0..duration.as_millis() / STEP.as_millis()).for_each(|_| self.step());
    }

    /// Runs until `reached`, and returns how long that took.
    #[track_caller]
    pub fn run_until(&mut self, reached: impl Fn(&Bench) -> bool) -> Duration {
        let mut took = Duration::ZERO;
        while !reached(self) {
            let views = || self.cluster.node(self.leader).procedures();
            assert!(took < MINUTE * 5, "{:?}", views());
            self.step();
            took += STEP;
        }
        took
    }

    pub fn ask(&mut self, request: Request) -> Result<(), Refusal> {
        self.requests += 1;
        let id = RequestId(self.requests);
        self.cluster
            .input(self.leader, Input::Operator { id, request });
        self.run_until(|bench| bench.answer.is_some());
        self.answer.take().unwrap().map(drop)
    }

    pub fn begin(
        &mut self,
        name: &str,
        timeout: Duration,
        order: HostOrder,
    ) -> Result<(), Refusal> {
        let start = Start {
            id: id(name),
            author: Some("ann".into()),
            timeout,
        };
        let order = Box::new(order);
        self.ask(Request::StartProcedure { start, order })
    }

    pub fn cancel(&mut self, name: &str, reactivate: bool) -> Result<(), Refusal> {
        let id = id(name);
        self.ask(Request::CancelProcedure { id, reactivate })
    }

    pub fn drain_of(&self, agent: usize, method: DrainMethod) -> DrainOrder {
        DrainOrder {
            agents: vec![self.agents[agent].clone()],
            method,
            config: DrainConfig::default(),
        }
    }

    pub fn record(&self, name: &str) -> Procedure {
        let views = self.cluster.node(self.leader).procedures().unwrap();
        let mut all = views.into_iter().map(|view| view.procedure);
        all.find(|one| one.id == id(name)).unwrap()
    }

    #[track_caller]
    pub fn reach(&mut self, name: &str, phase: Phase) -> Duration {
        self.run_until(|bench| bench.record(name).phase == phase)
    }

    #[track_caller]
    pub fn end(&mut self, name: &str) -> End {
        self.run_until(|bench| !bench.record(name).is_running());
        self.record(name).end.unwrap()
    }

    /// Whether the scheduler has exactly one directive, with this action.
    pub fn is_told(&self, action: &EvacuationAction) -> bool {
        matches!(&self.directives.evacuations[..], [only] if only.action == *action)
    }
}
