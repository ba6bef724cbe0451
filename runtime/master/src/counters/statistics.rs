//! A leader's counters by framework and by operation, and the durations that it measures.

use super::frameworks::Frameworks;
use super::timing::Timings;
use std::collections::{BTreeMap, HashMap};
use std::time::Instant;
use tepui_core::ids::{FrameworkId, Peer, TaskId};
use tepui_core::message::scheduler::Call;
use tepui_core::model::{OperationState, TaskState};
use tepui_core::time::{Now, Time};
use tepui_core_master::leading::{self, Probe};
use tepui_core_master::{MasterNode, Notice};
use tepui_process::histogram::{ALLOCATION, INPUT, REGISTRY_STORE, TASK_LAUNCH};

/// The maximum number of launches that are timed at once. Further ones are not measured.
const LAUNCHES_MAX: usize = 100_000;

/// An `ACCEPT` call of a framework that the leader is currently handling.
#[derive(Clone, Debug)]
pub(super) struct Accepting {
    framework_id: FrameworkId,
    offers: u64,
    operations: Vec<usize>,
}

/// A leader's counters and measured durations. The counters are cleared when this master loses the
/// leadership; the durations are kept.
#[derive(Clone, Debug, Default)]
pub struct LeaderStatistics {
    /// The counters of each framework.
    pub frameworks: Frameworks,
    /// The number of finished operations, by operation name and final state.
    pub operations_ended: BTreeMap<(String, OperationState), u64>,
    /// Handling time of the inputs that ran an allocation cycle. Almost all of it is the cycle.
    pub allocation_run: Timings,
    /// How late allocation cycles began.
    pub allocation_latency: Timings,
    /// How long it took to store something in the registry.
    pub state_store: Timings,
    /// How long a new leader took to read the registry.
    pub state_fetch: Timings,
    pub(super) accepting: Option<Accepting>,
    now: Now,
    /// When the handling of the current input began, if it can run an allocation cycle.
    begun: Option<Instant>,
    input_began: Option<Instant>,
    /// When each task that is not running yet was accepted.
    launched: HashMap<(FrameworkId, TaskId), Time>,
    elected_at: Option<Time>,
    allocation_due: Option<Time>,
    allocation_runs: u64,
    /// When the current write to the registry began.
    storing_since: Option<Time>,
    ended_max: usize,
}

fn milliseconds(from: Time, until: Time) -> f64 {
    until.since(from).as_secs_f64() * 1e3
}

impl LeaderStatistics {
    /// Starts to measure an input.
    pub(super) fn begin(&mut self, now: Now) {
        self.now = now;
        // Time this input as an allocation cycle only if a cycle is due, because no other input can
        // run one.
        let is_due = self.allocation_due.is_some_and(|due| due <= now.mono);
        let began = Instant::now();
        self.begun = is_due.then_some(began);
        self.input_began = Some(began);
    }

    pub(super) fn on_call(&mut self, peer: Peer, id: Option<&FrameworkId>, call: &Call) {
        self.frameworks.on_call(peer, id, call);
        if let (
            Some(id),
            Call::Accept {
                offer_ids,
                operations,
                ..
            },
        ) = (id, call)
        {
            self.accepting = Some(Accepting {
                framework_id: id.clone(),
                offers: offer_ids.len() as u64,
                operations: Frameworks::operation_indices(operations),
            });
        }
    }

    pub(super) fn noticed(&mut self, now: Now, notice: &Notice) {
        match notice {
            Notice::Elected { .. } => self.elected_at = Some(now.mono),
            Notice::Leading { .. } => {
                if let Some(elected_at) = self.elected_at.take() {
                    self.state_fetch.note(milliseconds(elected_at, now.mono));
                }
            }
            Notice::Demoted { .. } => self.forget(),
            Notice::Stored { .. } => {
                if let Some(since) = self.storing_since {
                    self.state_store.note(milliseconds(since, now.mono));
                    REGISTRY_STORE.observe(now.mono.since(since));
                }
            }
            Notice::Cluster(notice) => self.noticed_of_cluster(notice),
            _ => {}
        }
    }

    fn noticed_of_cluster(&mut self, notice: &leading::Notice) {
        use leading::Notice as N;
        match notice {
            N::TaskState {
                framework_id,
                task_id,
                from,
                to,
                ..
            } => {
                self.frameworks.task(framework_id, *from, *to);
                self.launch(framework_id, task_id, *from, *to);
            }
            N::FrameworkRecovered { framework_id } => self.frameworks.recovered(framework_id),
            N::FrameworkRemoved { framework_id, .. } => {
                self.frameworks.ended(framework_id, self.ended_max);
            }
            N::Operation { name, state, .. } if state.is_terminal() => {
                let key = (name.to_ascii_lowercase(), *state);
                *self.operations_ended.entry(key).or_default() += 1;
            }
            N::Probe(Probe::InvalidOffers) => self.accepting = None,
            _ => {}
        }
    }

    /// Clears the counts of a leadership that has ended.
    fn forget(&mut self) {
        self.frameworks = Frameworks::default();
        self.operations_ended.clear();
        self.accepting = None;
        self.allocation_due = None;
        self.allocation_runs = 0;
        self.storing_since = None;
        self.launched.clear();
    }

    /// Handles a task's change of state, in order to measure the time from the master's acceptance
    /// of the task until it is running.
    fn launch(
        &mut self,
        framework_id: &FrameworkId,
        task_id: &TaskId,
        from: Option<TaskState>,
        to: TaskState,
    ) {
        let key = || (framework_id.clone(), task_id.clone());
        match (from, to) {
            (None, TaskState::Staging) if self.launched.len() < LAUNCHES_MAX => {
                self.launched.insert(key(), self.now.mono);
            }
            (_, TaskState::Staging | TaskState::Starting) => {}
            _ if self.launched.is_empty() => {}
            (_, to) => {
                let accepted = self.launched.remove(&key());
                if let Some(at) = accepted
                    && to == TaskState::Running
                {
                    TASK_LAUNCH.observe(self.now.mono.since(at));
                }
            }
        }
    }

    pub(super) fn settle(&mut self, node: &MasterNode) {
        if let Some(began) = self.input_began.take() {
            INPUT.observe(began.elapsed());
        }
        if let Some(accepting) = self.accepting.take() {
            let Accepting {
                framework_id,
                offers,
                operations,
            } = accepting;
            self.frameworks.accepted(&framework_id, offers, &operations);
        }
        self.ended_max = node.config().leading.max_completed_frameworks;
        let store_timeout = node.config().registry.store_timeout;
        // Compute when the write began: the registrar only stores the time at which it gives up.
        let given_up_at = node
            .registrar()
            .and_then(tepui_core_master::registry::Registrar::deadline);
        self.storing_since =
            given_up_at.map(|at| Time::ZERO + at.since(Time::ZERO + store_timeout));
        let Some(leading) = node.leading() else {
            return;
        };
        let runs = leading.allocation_runs();
        if runs > self.allocation_runs {
            if let Some(begun) = self.begun {
                let took = begun.elapsed();
                self.allocation_run.note(took.as_secs_f64() * 1e3);
                ALLOCATION.observe(took);
            }
            if let Some(due) = self.allocation_due {
                let late = milliseconds(due, self.now.mono.max(due));
                self.allocation_latency.note(late);
            }
        }
        self.allocation_runs = runs;
        self.allocation_due = leading.allocation_due();
    }
}
