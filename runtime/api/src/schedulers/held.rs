//! The runs and submissions that wait for a decision after a restore of the masters.

use super::survey::listed;
use super::{Api, Scheduler, with_query};
use crate::link;
use crate::problems::{Fault, JOB_FAILED};
use crate::query::start;
use serde::{Deserialize, Serialize};

const WHY: &str = "is held after a restore, because it may have run since the backup";

/// The work that a restore of the masters holds until a user releases or cancels it.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct HeldWork {
    /// The names of the jobs that have a held run.
    pub jobs: Vec<String>,
    /// The ids of the held submissions.
    pub submissions: Vec<u64>,
}

impl HeldWork {
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.jobs.is_empty() && self.submissions.is_empty()
    }

    pub(super) fn faults(&self, scheduler: &Scheduler) -> Vec<Fault> {
        let of_job = |name: &String| {
            let text = format!(
                "A run of job {} {WHY}: use `tepui release` or `tepui abort`",
                start(name, 100)
            );
            Fault::warning(JOB_FAILED, &text, &["jobs"]).about(Api::Chronos, &scheduler.name, name)
        };
        let jobs = self.jobs.iter().map(of_job);
        let submissions = self.submissions.iter();
        let submissions = submissions.map(|id| of_submission(&id.to_string(), scheduler));
        let which = "held after a restore";
        let mut faults = listed(jobs.collect(), 0, JOB_FAILED, "jobs", which);
        let mut queued = listed(submissions.collect(), 0, JOB_FAILED, "submissions", which);
        if let Some(rest) = queued.last_mut().filter(|last| last.counts_others()) {
            rest.page = link::to(&["queue"]);
            rest.command = vec![String::from("queue")];
        }
        faults.append(&mut queued);
        faults
    }
}

fn of_submission(id: &str, scheduler: &Scheduler) -> Fault {
    let text = format!("Submission {id} {WHY}: use `tepui queue release` or `tepui queue cancel`");
    let mut fault = Fault::warning(JOB_FAILED, &text, &["queue", "show", id]);
    fault.page = link::to(&["queue", id]);
    if scheduler.name != Api::Chronos.name() {
        fault.page = with_query(&fault.page, &[("framework", &scheduler.name)]);
        fault
            .command
            .push(format!("--framework={}", scheduler.name));
    }
    fault
}
