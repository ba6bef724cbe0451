//! Observes a run: keeps the timeline, counts events, runs the checkers, and collects the
//! occurrences that a scenario waits for.

mod agent_events;
mod cluster_events;
mod gauges;
mod log_events;
mod outages;
mod procedures;
mod promises;
mod scheduler_events;
mod timeline;
mod tracer;
mod witnesses;

pub use gauges::Gauge;
pub use outages::{Outage, Outages, Subject};
pub use tepui_scenario::OCCURRENCES;
pub use timeline::{Line, Timeline};
pub(crate) use tracer::{Trace, Tracer};
pub use witnesses::{Witness, Witnesses};

use crate::checker::{
    AccessChecker, ClaimChecker, EndsChecker, ExitChecker, LogChecker, MembershipChecker,
    OfferChecker, OperatorChecker, OutcomeChecker, ProcedureChecker, QuotaChecker, ReceiptChecker,
    RegistryChecker, TaskChecker, TermChecker, Violation, VolumeChecker,
};
use crate::framework::CustomChecks;
use crate::node::{NodeIndex, Role};
use crate::time::SimTime;
use std::collections::{BTreeMap, BTreeSet};
use tepui_core::ballot::Ballot;
use tepui_core::ids::{FrameworkId, MasterId};
use tepui_core::message::operator::{Answer, Refusal, RequestId};
use tepui_core::model::TaskState;
use tepui_core_master::log::ChangeState;

/// Something that happened, and that a step of a scenario may wait for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Occurrence {
    /// A master was elected as the leader.
    LeaderElected {
        /// The master that was elected.
        node: NodeIndex,
    },
    /// A leader has stored its election in the registry, and now serves agents and frameworks.
    LeaderServes {
        /// The master.
        node: NodeIndex,
    },
    /// Any other event in the cluster. Scenarios refer to it by its name.
    Cluster {
        /// The name of the event.
        name: &'static str,
        /// The node at which the event happened.
        node: NodeIndex,
    },
    /// A scheduler received the state of a task.
    Task {
        /// The node of the scheduler that received the state.
        node: NodeIndex,
        /// The task state that the scheduler received.
        state: TaskState,
    },
    /// A leader stopped leading.
    LeaderDemoted {
        /// The master that is no longer the leader.
        node: NodeIndex,
    },
    /// A node halted because of an error.
    Halted {
        /// The node that halted.
        node: NodeIndex,
    },
    /// A client's append was acknowledged.
    Appended {
        /// The master that acknowledged the append.
        node: NodeIndex,
        /// The token that the client chose to identify the appended value.
        token: u64,
    },
}

impl Occurrence {
    /// The name that scenarios use for this occurrence.
    #[must_use]
    pub const fn name(&self) -> &'static str {
        match self {
            Occurrence::LeaderElected { .. } => "leader-elected",
            Occurrence::LeaderServes { .. } => "leader-serves",
            Occurrence::Cluster { name, .. } => name,
            Occurrence::Task { state, .. } => task_occurrence(*state),
            Occurrence::LeaderDemoted { .. } => "leader-demoted",
            Occurrence::Halted { .. } => "halted",
            Occurrence::Appended { .. } => "appended",
        }
    }

    /// The node to which this occurrence happened.
    #[must_use]
    pub const fn node(&self) -> NodeIndex {
        match self {
            Occurrence::LeaderElected { node }
            | Occurrence::LeaderServes { node }
            | Occurrence::Cluster { node, .. }
            | Occurrence::Task { node, .. }
            | Occurrence::LeaderDemoted { node }
            | Occurrence::Halted { node }
            | Occurrence::Appended { node, .. } => *node,
        }
    }
}

const fn task_occurrence(state: TaskState) -> &'static str {
    match state {
        TaskState::Staging => "task-staging",
        TaskState::Starting => "task-starting",
        TaskState::Running => "task-running",
        TaskState::Killing => "task-killing",
        TaskState::Finished => "task-finished",
        TaskState::Failed => "task-failed",
        TaskState::Killed => "task-killed",
        TaskState::Error => "task-error",
        TaskState::Lost => "task-lost",
        TaskState::Dropped => "task-dropped",
        TaskState::Unreachable => "task-unreachable",
        TaskState::Gone => "task-gone",
        TaskState::GoneByOperator => "task-gone-by-operator",
        TaskState::Unknown => "task-unknown",
    }
}

/// The counters of a run. A scenario can set bounds for them, and reports show them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tallies {
    /// How many leader elections were won during the run.
    pub elections: u64,
    /// Elections that were won by a master other than the previous leader.
    pub leader_changes: u64,
    /// Appends acknowledged to clients of a `log` cluster.
    pub appends: u64,
    /// Processes that halted because of an error.
    pub halts: u64,
    /// The number of agents that the masters admitted.
    pub agents_admitted: u64,
    /// Agents marked unreachable.
    pub agents_unreachable: u64,
    /// Agents that were removed permanently.
    pub agents_removed: u64,
    /// Registrations that a leader accepted from a copy of another agent's disk.
    pub clones_accepted: u64,
    /// Frameworks that were removed permanently.
    pub frameworks_removed: u64,
    /// How many offers the masters sent to schedulers.
    pub offers: u64,
    /// How many calls schedulers have made.
    pub calls: u64,
    /// How many task processes were started.
    pub task_starts: u64,
    /// LOST, GONE and DROPPED updates that schedulers received.
    pub tasks_lost: u64,
    /// UNREACHABLE updates that schedulers received.
    pub tasks_unreachable: u64,
    /// FAILED and ERROR updates that schedulers received.
    pub tasks_failed: u64,
    /// KILLED updates that schedulers received.
    pub tasks_killed: u64,
    /// Tasks that a leader has preempted.
    pub tasks_preempted: u64,
    /// FINISHED updates that schedulers received.
    pub tasks_finished: u64,
    /// Jobs that have ended and will not be retried.
    pub jobs_over: u64,
    /// Completed failovers: a leader failed or was cut off, and its successor has made an offer
    /// since.
    pub failovers: u64,
    /// The longest time from a leader's failure to the first offer of its successor, in
    /// milliseconds.
    pub failover_ms: u64,
}

/// Watches one simulation run, and records its timeline, its counts and any violated invariants.
#[derive(Debug)]
pub struct Observer {
    /// The readable log of the run, if enabled.
    pub timeline: Timeline,
    /// Counts of the events in this run, such as offers, calls and task starts.
    pub tallies: Tallies,
    /// The events that contributed to the counts for which the scenario sets bounds.
    pub witnesses: Witnesses,
    /// Values that change during the run, by name.
    pub gauges: BTreeMap<String, Gauge>,
    /// When domains did not answer, and when apps had too few ready instances.
    pub outages: Outages,
    /// Rare code paths that were taken, and how often.
    pub probes: BTreeMap<&'static str, u64>,
    /// Checks the invariants of the log.
    pub log: LogChecker,
    /// Checks the invariants of the registry.
    pub registry: RegistryChecker,
    /// Checks the invariants about tasks.
    pub tasks: TaskChecker,
    /// Checks the invariants about operator requests.
    pub operators: OperatorChecker,
    access: AccessChecker,
    /// Checks the invariants about drains, rebalances and removals, and keeps their results.
    pub procedures: ProcedureChecker,
    /// Checks the invariants about the leadership terms of replicated schedulers.
    pub terms: TermChecker,
    ends: EndsChecker,
    quota: QuotaChecker,
    /// Checks preemptions and held capacity.
    pub claims: ClaimChecker,
    outcomes: OutcomeChecker,
    /// Checks that schedulers store updates before they acknowledge them.
    pub receipts: ReceiptChecker,
    /// Checks that tasks are not reported as failed if their process succeeded.
    pub exits: ExitChecker,
    volumes: VolumeChecker,
    offers: OfferChecker,
    /// Checks what leaders report about agents and frameworks.
    pub membership: MembershipChecker,
    promises: promises::Promises,
    /// The invariant checks that custom schedulers define for their tasks.
    pub custom_checks: BTreeMap<NodeIndex, CustomChecks>,
    answers: Vec<OperatorAnswer>,
    changes: Vec<(u64, ChangeState)>,
    /// The set of masters after the latest membership change that any replica has learned. Empty
    /// before the first change.
    pub members: Vec<MasterId>,
    members_epoch: u64,
    /// The framework id of each scheduler.
    pub frameworks: BTreeMap<NodeIndex, FrameworkId>,
    /// The leader with the highest ballot, unless it has died or was demoted.
    pub leading: Option<(NodeIndex, Ballot)>,
    /// The ballot of the leader that failed or was cut off, and the time. Cleared when its
    /// successor makes an offer.
    lost: Option<(Ballot, SimTime)>,
    violations: Vec<Violation>,
    occurrences: Vec<Occurrence>,
    /// Whether occurrences are collected. That is only necessary if a step of the scenario or a
    /// client waits for them.
    pub watched: bool,
    names: Vec<(String, Role)>,
    /// The nodes by name. Executors are left out, because their slots and names change.
    by_name: BTreeMap<String, NodeIndex>,
    last_leader: Option<NodeIndex>,
    /// The masters that act as the leader now, according to their own state.
    acting: Vec<(NodeIndex, Ballot)>,
    /// Whether the scenario forbids that two masters act as the leader at the same time.
    pub one_acting_leader: bool,
    /// Whether the run started from an existing cluster. The cluster-wide checkers need the full
    /// history of events, so they do not apply then. The invariants of each node are still checked.
    pub lacks_history: bool,
    /// The masters whose journal the simulator has damaged. A master stays in this set until a
    /// checkpoint replaces the damaged records.
    rotten: BTreeSet<NodeIndex>,
}

/// The answer to an operator's request.
pub type OperatorAnswer = (RequestId, Result<Answer, Refusal>);

/// The maximum number of violations that are kept. More would not help to find the cause.
const VIOLATIONS_MAX: usize = 16;

impl Observer {
    /// An observer that adds lines to `timeline`.
    #[must_use]
    pub fn new(timeline: Timeline) -> Observer {
        Observer {
            timeline,
            tallies: Tallies::default(),
            witnesses: Witnesses::default(),
            gauges: BTreeMap::new(),
            outages: Outages::default(),
            probes: BTreeMap::new(),
            log: LogChecker::default(),
            registry: RegistryChecker::default(),
            tasks: TaskChecker::default(),
            operators: OperatorChecker::default(),
            access: AccessChecker::default(),
            procedures: ProcedureChecker::default(),
            terms: TermChecker::default(),
            ends: EndsChecker::default(),
            quota: QuotaChecker::default(),
            claims: ClaimChecker::default(),
            outcomes: OutcomeChecker::default(),
            exits: ExitChecker::default(),
            receipts: ReceiptChecker::default(),
            volumes: VolumeChecker::default(),
            offers: OfferChecker::default(),
            membership: MembershipChecker::default(),
            promises: promises::Promises::default(),
            custom_checks: BTreeMap::new(),
            answers: Vec::new(),
            changes: Vec::new(),
            members: Vec::new(),
            members_epoch: 0,
            frameworks: BTreeMap::new(),
            leading: None,
            lost: None,
            violations: Vec::new(),
            occurrences: Vec::new(),
            watched: false,
            names: Vec::new(),
            by_name: BTreeMap::new(),
            last_leader: None,
            acting: Vec::new(),
            one_acting_leader: false,
            lacks_history: false,
            rotten: BTreeSet::new(),
        }
    }

    /// Called when a node is added to the cluster.
    pub fn add_node(&mut self, name: &str, role: Role) {
        if role != Role::Executor {
            let index = NodeIndex(self.names.len() as u32);
            self.by_name.insert(name.to_owned(), index);
        }
        self.names.push((name.to_owned(), role));
        self.trace_node(NodeIndex(self.names.len() as u32 - 1));
        if role == Role::Master {
            self.log.add_replica();
        }
    }

    /// Renames a node. This happens when an executor reuses the slot of an executor that has
    /// exited.
    pub fn rename(&mut self, node: NodeIndex, name: &str) {
        name.clone_into(&mut self.names[node.slot()].0);
        self.trace_node(node);
    }

    /// A node's name.
    #[must_use]
    pub fn name(&self, node: NodeIndex) -> &str {
        &self.names[node.slot()].0
    }

    /// Finds the node with this name, such as the agent for a machine's host name. Executors cannot
    /// be found by name.
    pub(crate) fn find(&self, name: &str) -> Option<NodeIndex> {
        self.by_name.get(name).copied()
    }

    /// Adds a line about a node to the timeline.
    pub fn note(&mut self, at: SimTime, node: NodeIndex, text: &str) {
        self.report(at, node, true, &text);
    }

    /// Adds a line about the whole cluster to the timeline, such as a fault.
    pub fn announce(&mut self, at: SimTime, text: &str) {
        self.timeline.push(at, String::new(), text.to_owned());
    }

    /// Counts how often a rare code path is taken.
    pub fn probe(&mut self, name: &'static str) {
        *self.probes.entry(name).or_default() += 1;
    }

    /// Called when a leader has failed or was cut off.
    pub fn on_leader_lost(&mut self, at: SimTime, ballot: Ballot) {
        self.lost = Some((ballot, at));
    }

    /// Called when a master makes offers.
    fn on_offers(&mut self, at: SimTime, node: NodeIndex) {
        let Some((lost, since)) = self.lost else {
            return;
        };
        let leads = |(leader, ballot)| leader == node && ballot > lost;
        if self.leading.is_some_and(leads) {
            self.lost = None;
            self.tallies.failovers += 1;
            let took = u64::try_from(at.since(since).as_millis()).unwrap_or(u64::MAX);
            self.tallies.failover_ms = self.tallies.failover_ms.max(took);
            let text =
                || format!("first offer {took} ms after the last leader's last sign of life");
            let tracer = &self.timeline.tracer;
            let name = "failover, to the next offer";
            tracer.with(|trace| trace.story.latency(name, at.0 - since.0));
            self.witness("failover_ms", at, node, text);
            self.witness("failovers", at, node, text);
        }
    }

    /// Called when a process has halted because of an error.
    pub fn on_halted(&mut self, at: SimTime, node: NodeIndex, why: &str) {
        self.tallies.halts += 1;
        self.witness("halts", at, node, || format!("ended itself: {why}"));
        self.occur(Occurrence::Halted { node });
    }

    /// Records an occurrence, if a step or a client may wait for it.
    pub fn occur(&mut self, occurrence: Occurrence) {
        if self.watched {
            self.occurrences.push(occurrence);
        }
    }

    /// Whether the event loop must return to its caller, to handle occurrences, violations or
    /// answers.
    #[inline]
    #[must_use]
    pub fn wants_attention(&self) -> bool {
        !self.occurrences.is_empty()
            || !self.violations.is_empty()
            || !self.answers.is_empty()
            || !self.changes.is_empty()
    }

    /// Returns and removes the occurrences since the last call.
    pub fn take_occurrences(&mut self) -> Vec<Occurrence> {
        std::mem::take(&mut self.occurrences)
    }

    /// Returns and removes the responses that operators have received since the last call of this
    /// method.
    pub fn take_answers(&mut self) -> Vec<OperatorAnswer> {
        std::mem::take(&mut self.answers)
    }

    /// Returns and removes the progress reports on changes of the masters since the last call.
    pub fn take_changes(&mut self) -> Vec<(u64, ChangeState)> {
        std::mem::take(&mut self.changes)
    }

    /// Records the violation of an invariant in the timeline and in the result of the run.
    pub fn violate(
        &mut self,
        at: SimTime,
        node: NodeIndex,
        invariant: &'static str,
        found: String,
    ) {
        let name = self.name(node).to_owned();
        (self.timeline.tracer).with(|trace| trace.story.mark(at.0, &found));
        self.timeline
            .keep(at, name.clone(), format!("VIOLATION {invariant}: {found}"));
        if self.violations.len() < VIOLATIONS_MAX {
            self.violations.push(Violation {
                at,
                node: name,
                invariant: invariant.to_owned(),
                found,
            });
        }
    }

    /// The violations so far.
    #[must_use]
    pub fn violations(&self) -> &[Violation] {
        &self.violations
    }
}
