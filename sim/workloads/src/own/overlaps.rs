//! Checks the `no_overlap` assertion. It counts real processes, regardless of the scheduler's view.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tepui_core::ids::TaskId;
use tepui_core::words::counted;
use tepui_jobs::JobName;
use tepui_sim::replicated::{Finding, Process};

#[derive(Debug, Default)]
struct Watched {
    /// For each running process, its host.
    running: BTreeMap<TaskId, String>,
    starts: u64,
    first_overlap: Option<(Duration, String)>,
}

#[derive(Debug)]
pub(super) struct Overlaps(BTreeMap<JobName, Watched>);

impl Overlaps {
    pub fn new(jobs: &BTreeSet<JobName>) -> Overlaps {
        let entry = |name: &JobName| (name.clone(), Watched::default());
        Overlaps(jobs.iter().map(entry).collect())
    }

    /// Records that a process of `job` has started. If another process of the job is still running,
    /// and this has not happened to the job before, returns a description of the overlap.
    pub fn on_start(&mut self, job: &str, process: &Process) -> Option<String> {
        let watched = self.0.get_mut(job)?;
        let task_id = &process.task.task_id;
        let host = &process.hostname;
        let mut found = None;
        if watched.first_overlap.is_none()
            && let Some((other, there)) = watched.running.first_key_value()
        {
            let text = format!("{task_id} starts on {host} while {other} still runs on {there}");
            watched.first_overlap = Some((process.started, text.clone()));
            found = Some(text);
        }
        watched.starts += 1;
        watched.running.insert(task_id.clone(), host.clone());
        found
    }

    pub fn on_end(&mut self, job: &str, process: &Process) {
        if let Some(watched) = self.0.get_mut(job) {
            watched.running.remove(&process.task.task_id);
        }
    }

    pub fn findings(&self, now: Duration) -> impl Iterator<Item = Finding> {
        self.0.iter().map(move |(name, watched)| {
            let starts = counted(&watched.starts, "start");
            let (broken_at, found) = match &watched.first_overlap {
                Some((at, found)) => (Some(*at), found.clone()),
                None if watched.starts == 0 => {
                    let found = "no run started: set a later `liveness: { after: 1h }`";
                    (Some(now), found.into())
                }
                None => (None, format!("no overlap in {starts}")),
            };
            Finding {
                demand: format!("no_overlap: {name}"),
                found,
                broken_at,
            }
        })
    }
}
