//! Checks the scheduler's kills, reconciliations and requests for offers.

use super::{Lockstep, RULES};
use crate::jobs::{Broken, require};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tepui_core::ids::TaskId;
use tepui_core::message::scheduler::Call;
use tepui_core::resources::Scalar;
use tepui_core::scheduler::replicated::Replicated;
use tepui_core::time::Time;
use tepui_jobs::{JobName, Phase};
use tepui_workload::Constraint;

const EARLY: &str = "jobs.nothing-is-early";
const LATE: &str = "jobs.nothing-is-late";

const KILL_REPEATED_WITHIN: Duration = Duration::from_secs(60);
/// An upper bound on the delay that the scheduler inserts between two `REVIVE` calls.
const REVIVED_WITHIN: Duration = Duration::from_millis(10);

/// A run that is waiting for an offer, with all properties that decide whether it fits an offer.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Wish {
    name: JobName,
    run: u64,
    amounts: [Scalar; 3],
    constraints: Vec<Constraint>,
    counted_tasks: usize,
}

/// The master's state, as derived from the scheduler's calls in the current subscription.
#[derive(Debug, Default)]
pub(super) struct Master {
    /// For each task that must stop, when the scheduler last sent a kill.
    killed_at: BTreeMap<TaskId, Time>,
    is_suppressed: bool,
    /// Whether the scheduler has revived offers, so that the master would offer declined resources
    /// again.
    is_revived: bool,
    /// The runs that did not fit the latest offers.
    unmet: BTreeSet<Wish>,
}

impl Lockstep {
    fn wishes(&self) -> BTreeSet<Wish> {
        let reference = &self.reference;
        let mut wishes = BTreeSet::new();
        for (model, run) in reference.runs() {
            let job = &model.job;
            if model.is_ready(run, &reference.shared) && reference.has_secrets(job) {
                let launches = model.runs.iter().filter_map(|run| run.launch.as_ref());
                wishes.insert(Wish {
                    name: job.name.clone(),
                    run: run.id,
                    amounts: [job.cpus, job.mem, job.disk],
                    constraints: job.constraints.clone(),
                    counted_tasks: launches.filter(|launch| launch.is_counted).count(),
                });
            }
        }
        wishes
    }

    /// Records that the scheduler has answered the offers. Call this after the resulting launches,
    /// and before [`Self::check_calls`].
    pub(super) fn on_offers_answered(&mut self) {
        self.master.is_revived = false;
        self.master.unmet = self.wishes();
    }

    /// Whether the scheduler can expect new offers of the resources that it declined: it has
    /// revived offers, or it has a deadline within `REVIVED_WITHIN` at which it can do so.
    pub(super) fn asks_for_offers(&self) -> bool {
        let soon = self.now().mono + REVIVED_WITHIN;
        self.master.is_revived || self.jobs.deadline().is_some_and(|at| at <= soon)
    }

    /// Checks the calls of one step. Call this after the reference has handled the step's input.
    pub(super) fn check_calls(&mut self, calls: &[Call]) -> Result<(), Broken> {
        let tasks = self.reference.tasks();
        let master = &mut self.master;
        let must_end = |task_id: &TaskId| tasks.get(task_id).is_some_and(|(_, must)| *must);
        master.killed_at.retain(|task_id, _| must_end(task_id));
        for call in calls {
            match call {
                Call::Kill { task_id, .. } => {
                    require(must_end(task_id), EARLY, || {
                        format!("{task_id} is killed without a reason")
                    })?;
                    let now = self.reference.shared.now.mono;
                    master.killed_at.insert(task_id.clone(), now);
                }
                Call::Revive { .. } => (master.is_suppressed, master.is_revived) = (false, true),
                Call::Suppress { .. } => (master.is_suppressed, master.is_revived) = (true, false),
                _ => {}
            }
        }
        Ok(())
    }

    /// Checks that the scheduler has sent all required calls. Call this when it has nothing left to
    /// do at the current time.
    pub(super) fn check_that_no_call_is_missing(&mut self) -> Result<(), Broken> {
        if self.reference.shared.subscribed_at.is_none() {
            return Ok(());
        }
        let now = self.now().mono;
        for (task_id, (_, must_end)) in self.reference.tasks() {
            let killed_at = self.master.killed_at.get(task_id);
            let is_killed = killed_at.is_some_and(|at| now <= *at + KILL_REPEATED_WITHIN);
            require(is_killed || !must_end, LATE, || {
                format!("{task_id} must end, and is not killed")
            })?;
        }
        if self.was_set_back {
            return Ok(());
        }
        let wishes = self.wishes();
        let master = &mut self.master;
        require(master.is_suppressed || !wishes.is_empty(), RULES, || {
            "no run waits, but offers are not suppressed".into()
        })?;
        master.unmet.retain(|wish| wishes.contains(wish));
        let is_new = |wish: &&Wish| master.is_suppressed || !master.unmet.contains(wish);
        let forgotten = wishes.iter().find(is_new);
        require(forgotten.is_none() || self.asks_for_offers(), LATE, || {
            format!("no offers are requested for {forgotten:?}")
        })
    }

    /// Checks that the scheduler reconciles its launches, because the master reports a lost launch
    /// only on request.
    pub(super) fn check_first_question(&self, calls: &[Call]) -> Result<(), Broken> {
        let mut asked = BTreeSet::new();
        for call in calls {
            if let Call::Reconcile { tasks } = call {
                require(!tasks.is_empty(), RULES, || {
                    "a reconciliation is empty".into()
                })?;
                asked.extend(tasks.iter().map(|(task_id, _)| task_id));
            }
        }
        for (_, run) in self.reference.runs() {
            if let Some(launch) = &run.launch
                && run.phase == Phase::Launched
            {
                require(asked.contains(&launch.task_id), LATE, || {
                    format!("the master is not asked about {}", launch.task_id)
                })?;
            }
        }
        Ok(())
    }
}
