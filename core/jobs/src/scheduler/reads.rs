//! Read-only queries of the scheduler's state.

use super::Jobs;
use crate::{JobName, JobStatus, Phase, Run, Totals, Trigger, Waiting};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;
use serde::{Deserialize, Serialize};
use tepui_core::ids::TaskId;
use tepui_core::time::Wall;
use tepui_queue::{Queue, SubmissionId, Wait};
use tepui_workload::{KnownVolumes, SecretVersions};

/// Metrics for all jobs. The event counters restart at zero with each leader.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Metrics {
    /// How many jobs exist.
    pub jobs: usize,
    /// How many runs wait for an offer.
    pub queued: usize,
    /// How many attempts are in progress.
    pub running: usize,
    /// How many results of each kind were recorded.
    pub results: Totals,
    /// How many tasks were launched.
    pub launches: u64,
    /// How many launched tasks never reached an agent.
    pub dropped_launches: u64,
    /// How many failed attempts were followed by another one.
    pub retries: u64,
    /// How many runs have started their first attempt.
    pub starts: u64,
    /// The total delay between the scheduled times of first attempts and their reported starts.
    pub lateness_sum: Duration,
    /// The longest delay between a scheduled time and the reported start.
    pub lateness_max: Duration,
}

impl Metrics {
    pub(super) fn add_start(&mut self, due: Wall, now: Wall) {
        let lateness = Duration::from_millis(now.0.saturating_sub(due.0).max(0).unsigned_abs());
        self.starts += 1;
        self.lateness_sum = self.lateness_sum.saturating_add(lateness);
        self.lateness_max = self.lateness_max.max(lateness);
    }
}

impl Jobs {
    /// The job with this name, if it exists.
    #[must_use]
    pub fn job(&self, name: &str) -> Option<&Arc<JobStatus>> {
        self.table.get(name)
    }

    /// All jobs, in the order of their names.
    pub fn jobs(&self) -> impl ExactSizeIterator<Item = &Arc<JobStatus>> {
        self.table.values()
    }

    /// The children of a job, in the order of their names. The parents are in its definition.
    pub fn children(&self, parent: &JobName) -> impl Iterator<Item = &JobName> {
        self.children.of(parent)
    }

    /// The job whose open run has this task.
    #[must_use]
    pub fn job_of_task(&self, task_id: &TaskId) -> Option<&Arc<JobStatus>> {
        self.table.get(&self.tasks.get(task_id)?.name)
    }

    /// The queue of submitted work.
    #[must_use]
    pub fn queue(&self) -> &Queue {
        &self.submissions
    }

    /// Why the waiting members of a submission do not start. `None` if it has none.
    #[must_use]
    pub fn why_submission_waits(&self, id: SubmissionId) -> Option<Wait> {
        self.submissions.why(id, &self.pool)
    }

    /// The masters' secrets, as of the last [`crate::Request::Secrets`].
    #[must_use]
    pub fn secrets(&self) -> &SecretVersions {
        &self.queue.secrets
    }

    /// The named volumes, as the master has last reported them.
    #[must_use]
    pub fn volumes(&self) -> &KnownVolumes {
        self.queue.volumes()
    }

    /// The size of all jobs' results, as counted against [`crate::Config::history_bytes_max`].
    #[must_use]
    pub fn history_bytes(&self) -> u64 {
        self.history_bytes
    }

    /// Returns the metrics for all jobs, in constant time.
    #[must_use]
    pub fn metrics(&self) -> Metrics {
        Metrics {
            jobs: self.table.len(),
            queued: self.queue.len(),
            running: self.tasks.len(),
            ..self.metrics
        }
    }

    /// What the job's open runs wait for, and then what its next run waits for. A run whose command
    /// is running has no entry. Empty if the job does not exist.
    #[must_use]
    pub fn why_waiting(&self, name: &str) -> Vec<Waiting> {
        let Some(status) = self.table.get(name) else {
            return Vec::new();
        };
        if self.config.is_trial {
            return Vec::from([Waiting::Trial]);
        }
        let runs = status
            .runs()
            .iter()
            .filter_map(|run| self.why_run_waits(&status.job.name, run));
        let mut reasons: Vec<Waiting> = runs.chain(self.why_next_waits(status)).collect();
        reasons.dedup();
        reasons
    }

    fn why_run_waits(&self, name: &JobName, run: &Run) -> Option<Waiting> {
        let task = run
            .current()
            .map(|attempt| (attempt.task_id.clone(), attempt.hostname.clone()));
        Some(match (run.phase, task) {
            _ if self.table[name].holds(run) => Waiting::Held,
            (Phase::Queued { not_before }, _) if not_before > self.now.wall => {
                let end = run.attempts.last().and_then(|last| last.end.as_ref());
                let failure = end.map(|end| end.message.clone());
                Waiting::Retry {
                    at: not_before,
                    failure: failure.filter(|message| !message.is_empty()),
                }
            }
            (Phase::Queued { .. }, _) if !self.queue.contains(name, run.id) => {
                Waiting::EarlierRun(run.due)
            }
            (Phase::Queued { .. }, _) if self.subscribed.is_none() => Waiting::Master,
            (Phase::Queued { .. }, _) => match self.queue.why_no_secret(name) {
                Some(why) => Waiting::Secret(why),
                None => match self.queue.why_no_volume(name) {
                    Some(why) => Waiting::Volume(why),
                    None => Waiting::Offer(self.queue.explain(name, &self.pool, self.now)),
                },
            },
            (Phase::Launched, Some((task_id, hostname))) => Waiting::Start { task_id, hostname },
            (Phase::Unreachable, Some((task_id, hostname))) => Waiting::Agent { task_id, hostname },
            (Phase::AwaitingReport, Some((task_id, _))) => Waiting::Report { task_id },
            (Phase::Running, _) | (_, None) => return None,
        })
    }

    fn why_next_waits(&self, status: &JobStatus) -> Option<Waiting> {
        match (&status.job.trigger, status.next_run()) {
            _ if status.job.disabled => Some(Waiting::Disabled),
            (_, Some(next)) if next > self.now.wall => Some(Waiting::DueTime(next)),
            (_, Some(next)) => Some(Waiting::EarlierRun(next)),
            (Trigger::Schedule(_), None) => status.is_used_up().then_some(Waiting::UsedUp),
            (Trigger::Manual, None) => status.runs().is_empty().then_some(Waiting::Request),
            (Trigger::Parents(_), None) => {
                let missing: Vec<JobName> = status.missing_parents().cloned().collect();
                (!missing.is_empty()).then_some(Waiting::Parents(missing))
            }
        }
    }
}
