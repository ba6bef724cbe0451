//! One run of a scenario with one seed: builds the cluster, injects faults, heals them and computes
//! the verdict.

mod access;
mod borrowers;
mod build;
mod demands;
mod faults;
mod goals;
mod initial;
mod interventions;
mod lives;
mod maintenance;
mod masters;
mod misbehaviour;
mod network_faults;
mod omitted;
mod operators;
mod orphans;
mod outcome;
mod paced;
mod plan;
mod procedures;
mod program_faults;
mod random;
mod relay;
mod replicated;
mod requests;
mod rolling;
mod steady;
mod steps;
mod stranded;
mod targets;
mod wording;
mod workload;

pub use initial::{InitialAgent, InitialContainer, InitialScheduler, InitialState};
pub use outcome::{Judged, Outcome, Verdict};
pub use paced::Pacer;
pub use plan::Plan;

use crate::net::{Cut, RuleKey};
use crate::node::NodeIndex;
use crate::replicated::Cue;
use crate::scenario::{Core, OperatorStep};
use crate::time::SimTime;
use crate::world::World;
use std::collections::BTreeMap;
use std::time::Duration;
use tepui_core::ids::AgentId;
use tepui_core::model::ResourceOperation;

/// How often the goals are checked while the cluster converges.
const LOOK_EVERY: Duration = Duration::from_millis(100);

/// The delay between healing all faults and the first check of the goals.
const SETTLE: Duration = Duration::from_millis(1);

/// Selects what a run records besides its verdict.
#[derive(Clone, Copy, Debug, Default)]
pub struct Options {
    /// Whether to keep a readable timeline.
    pub timeline: bool,
    /// Whether the timeline also includes low-importance lines that are normally omitted.
    pub chatty: bool,
    /// Whether to record all inputs and effects.
    pub record: bool,
}

/// An action that ends a temporary fault.
#[derive(Debug)]
enum Undo {
    Heal(Vec<Cut>),
    Unclog(Vec<NodeIndex>),
    Start(Vec<NodeIndex>),
    Resume(Vec<NodeIndex>),
    EndRule(RuleKey),
    RepairDisk(Vec<NodeIndex>),
    Behave(Vec<NodeIndex>),
    Renew(NodeIndex),
    Drift(NodeIndex),
    Quiet,
}

/// An action that is scheduled for a later time. The world's event queue stores only the action's
/// index in [`Run::planned`].
#[derive(Debug)]
enum Planned {
    /// A step of the scenario, by its index in [`Run::steps`].
    Step(usize),
    /// The next random fault of a kind, by the index in
    /// [`Random::rates`](crate::scenario::Random::rates).
    Random(usize),
    /// The end of a temporary fault.
    Undo(Undo),
    /// Restarts the next process of a rolling restart.
    Roll(rolling::Rolling),
    /// Checks whether a new leader has been elected, in order to cut it off from the network.
    Relay(relay::Relay),
    /// The next check whether most agents are cut off from the leader.
    Stranded,
    /// Adds this latency to the next node of a swizzle-clog step.
    ClogOne(NodeIndex, Duration),
    /// A client of the log appends a value.
    Client(u32),
    /// Sends the next request to change the set of masters.
    Masters,
    /// The next attempt to send the pending operator request with this number.
    Operator(u64),
    /// An operator takes this node's machine down for maintenance. `Up` brings it back.
    Down(NodeIndex),
    Up(NodeIndex),
    /// An operator reactivates an agent.
    Reactivate(AgentId),
    /// An operator removes the quota of a role.
    NoQuota(String),
    /// An operator removes the mark of a preemptible role.
    NoMark(String),
    /// An operator revokes a host, or deletes a token.
    Revoke(Box<OperatorStep>),
    /// An operator destroys a volume, or removes a reservation.
    Unmake(AgentId, ResourceOperation),
    /// A simulated operator searches for orphaned frameworks: those that have no scheduler.
    Orphans,
    /// The simulator exchanges messages with a real scheduler that runs outside the simulation.
    Pace,
    /// This framework, which floods the leader with calls, sends its next calls.
    Flood(NodeIndex),
    /// Checks the bound with this index in `after_each_fault`, for the fault that started at this
    /// time.
    Bound(usize, SimTime),
    /// Checks again whether the schedulers in the scenario's initial state can be started.
    Schedulers,
    /// A free slot: its action was already executed, so the index can be reused.
    Spent,
}

/// A run that is being executed.
#[derive(Debug)]
pub struct Run<'a> {
    plan: &'a Plan,
    seed: u64,
    world: World,
    planned: Vec<Planned>,
    free: Vec<u32>,
    steps: Vec<steps::StepState<'a>>,
    healing: bool,
    /// Whether simulated users have suspended the random faults.
    are_faults_suspended: bool,
    /// When the liveness phase starts.
    healed_at: SimTime,
    bounds: demands::Bounds,
    clients: workload::Clients,
    operators: operators::Operators,
    masters: masters::Masters,
    stranded: stranded::Stranded,
    converged_at: Option<SimTime>,
    /// How many times each kind of fault happened.
    kinds: BTreeMap<&'static str, u64>,
    /// The nodes whose clocks currently have a drift fault, each with its normal drift.
    drifted: BTreeMap<NodeIndex, i32>,
    pacer: Option<Box<dyn Pacer>>,
}

impl<'a> Run<'a> {
    /// Prepares a run: builds the cluster and plans the steps of the scenario.
    ///
    /// # Panics
    /// If the plan lacks a logic, which [`Plan::new`] and [`Plan::load_to_run`] rule out.
    #[must_use]
    pub fn new(plan: &'a Plan, seed: u64, options: Options) -> Run<'a> {
        if let Some(refusal) = &plan.refusal {
            panic!("{refusal}");
        }
        let plan = plan.of_seed(seed);
        let world = build::world(plan, seed, options);
        let mut run = Run {
            plan,
            seed,
            world,
            planned: Vec::new(),
            free: Vec::new(),
            steps: steps::StepState::all(&plan.scenario),
            healing: false,
            are_faults_suspended: false,
            healed_at: SimTime::ZERO + plan.scenario.heals_at(),
            bounds: demands::Bounds::default(),
            clients: workload::Clients::default(),
            operators: operators::Operators::default(),
            masters: masters::Masters::default(),
            stranded: stranded::Stranded::default(),
            converged_at: None,
            kinds: BTreeMap::new(),
            drifted: BTreeMap::new(),
            pacer: None,
        };
        for name in &plan.active {
            run.announce(&format!("in this run: {name}"));
        }
        if plan.initial.is_some() {
            run.start_schedulers();
        }
        run.plan_steps();
        run.plan_random();
        run.start_clients();
        run
    }

    /// Executes the whole run. Returns its result, and the cluster at the end.
    #[must_use]
    pub fn finish(mut self) -> (Outcome, World) {
        let heals = self.plan.scenario.liveness.heal;
        if heals {
            self.advance(self.healed_at);
        } else {
            self.await_steps(self.healed_at);
            self.await_notice();
            self.healed_at = self.world.now;
        }
        if self.world.observer.violations().is_empty() {
            if heals {
                self.heal();
            }
            self.world.heal_groups();
            self.converge(self.healed_at);
            if self.converged_at.is_some() {
                self.await_bounds();
                self.hold_steady();
            }
        }
        self.check_all();
        let outcome = outcome::evaluate(&mut self);
        (outcome, self.world)
    }

    /// Advances time up to `until`, and executes the planned steps.
    fn advance(&mut self, until: SimTime) {
        while self.world.now < until && self.world.observer.violations().is_empty() {
            if let Some(index) = self.world.run_until(until) {
                self.on_planned(index);
            }
            for (id, answer) in self.world.observer.take_answers() {
                self.on_operator_answer(id, &answer);
            }
            for (token, state) in self.world.observer.take_changes() {
                self.on_masters_answer(token, &state);
            }
            for occurrence in self.world.observer.take_occurrences() {
                self.on_occurrence(&occurrence);
            }
            for intervention in std::mem::take(&mut self.world.interventions) {
                self.intervene(intervention);
            }
        }
    }

    fn plan(&mut self, at: SimTime, what: Planned) {
        let index = match self.free.pop() {
            Some(index) => {
                self.planned[index as usize] = what;
                index
            }
            None => {
                self.planned.push(what);
                (self.planned.len() - 1) as u32
            }
        };
        self.world.plan_step(at, index);
    }

    fn on_planned(&mut self, index: u32) {
        let what = std::mem::replace(&mut self.planned[index as usize], Planned::Spent);
        self.free.push(index);
        let faults = self.world.counts.faults;
        match what {
            Planned::Step(index) => self.on_step(index),
            Planned::Random(kind) => self.on_random(kind),
            Planned::Undo(undo) => self.undo(undo),
            Planned::Roll(rolling) => self.roll(rolling),
            Planned::Relay(relay) => self.on_relay(relay),
            Planned::Stranded => self.check_stranded(),
            Planned::ClogOne(node, delay) => {
                if !self.healing {
                    self.world.net.clog(node, delay);
                }
            }
            Planned::Client(client) => self.on_client(client),
            Planned::Operator(order) => self.ask(order),
            Planned::Masters => self.ask_for_masters(),
            Planned::Orphans => self.end_orphans(),
            Planned::Schedulers => self.start_schedulers(),
            Planned::Pace => self.on_pace(),
            what @ (Planned::Down(_)
            | Planned::Up(_)
            | Planned::Reactivate(_)
            | Planned::Unmake(..)
            | Planned::Revoke(_)
            | Planned::NoMark(_)
            | Planned::NoQuota(_)) => self.undo_request(what),
            Planned::Flood(node) => self.flood(node),
            Planned::Bound(place, fault) => self.check_bound(place, fault),
            Planned::Spent => unreachable!("a step is planned once"),
        }
        if self.world.counts.faults > faults {
            self.world.observer.timeline.on_trouble(self.world.now);
            self.plan_bounds();
        }
        self.world.cue(Cue::Network);
    }

    /// Heals all faults: removes partitions, resumes stopped processes, and restarts dead
    /// processes, except for nodes that must stay dead.
    fn heal(&mut self) {
        self.healing = true;
        self.world.observer.watched = self.clients.any();
        let now = self.world.now;
        self.world
            .observer
            .announce(now, "all faults are healed; the cluster must now converge");
        self.heal_network();
        let lost = self.written_off();
        for node in self.world.indices() {
            if lost.contains(&node) {
                self.world.nodes[node.slot()].written_off = true;
                continue;
            }
            if let Some(faults) = self.world.disk_faults(node) {
                *faults = crate::disk::DiskFaults::default();
            }
            self.world.resume(node);
            if self.world.node(node).role != crate::node::Role::Executor {
                self.world.start(node);
            }
        }
        self.undo_operator_changes();
        self.restore_lives();
        self.behave(self.world.misbehaving.keys().copied().collect());
        self.world.cue(Cue::Network);
    }

    /// The nodes that stay dead when all faults are healed. With `core: majority`, these are the
    /// dead masters that are not needed for a majority.
    fn written_off(&self) -> Vec<NodeIndex> {
        if self.plan.scenario.liveness.core == Core::All {
            return Vec::new();
        }
        let masters = self.members();
        let spare = masters.len() - tepui_core::ballot::quorum(masters.len());
        let dead = masters
            .iter()
            .filter(|node| self.world.node(**node).machine.is_none());
        dead.take(spare).copied().collect()
    }

    fn converge(&mut self, healed_at: SimTime) {
        let phase = self.plan.scenario.liveness.within.0;
        let end = healed_at + phase;
        let mut open = self.goals();
        // Healing has sent operator requests. Let the nodes receive them before the first check of
        // the goals.
        self.advance(self.world.now + SETTLE);
        loop {
            self.check_goals(&mut open, healed_at);
            if open.iter().all(|goal| goal.reached.is_some()) {
                self.converged_at = Some(self.world.now);
                break;
            }
            if self.world.now >= end || !self.world.observer.violations().is_empty() {
                break;
            }
            let next = (self.world.now + LOOK_EVERY).min(end);
            self.advance(next);
        }
        self.clients.goals = open;
    }

    /// Checks all invariants of every node once more, at the end of the run.
    fn check_all(&mut self) {
        for node in self.world.indices() {
            self.world.check_node(node);
        }
    }
}
