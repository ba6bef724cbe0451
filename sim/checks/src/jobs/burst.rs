//! A workload of many jobs, a large number of which are due in the same second.

use super::model::read_id;
use super::series::{HOUR, KOLKATA, Period, Series};
use super::{Context, draw, millis};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::time::Duration;
use tepui_core::rng::Rng;
use tepui_core::scheduler::replicated::Failure;
use tepui_jobs::{Answer, Config, Intent, Job, JobName, Jobs, Post};
use tepui_sim::replicated::{Process, Users};
use tepui_workload::Constraint;

const BATCH: usize = 10_000;
const RETRY: Duration = Duration::from_millis(200);

/// The settings that a scenario can change.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Settings {
    /// How many jobs exist.
    jobs: usize,
    /// How many jobs are due at once. The others are due hours later.
    due: usize,
    /// When the burst is due, counted from the start of the run.
    at: Duration,
    /// The time after `at` within which all due jobs of the burst must start.
    within: Duration,
    /// How many of the jobs have a constraint with a unique regular expression. All agents match
    /// these constraints.
    patterns: usize,
}

impl Default for Settings {
    fn default() -> Settings {
        Settings {
            jobs: 1_000,
            due: 200,
            at: Duration::from_secs(10),
            within: Duration::from_secs(5),
            patterns: 0,
        }
    }
}

#[derive(Debug)]
pub(crate) struct Burst {
    settings: Settings,
    posted: usize,
    started: BTreeSet<String>,
}

impl Burst {
    fn job(&self, number: usize, due: i64) -> Post {
        let later = (number >= self.settings.due).then(|| HOUR + (number as i64) * 500);
        let series = Series {
            start: due + later.unwrap_or(0),
            period: Period::Real(24 * HOUR),
            zone: KOLKATA,
            count: None,
        };
        let name = JobName::new(&format!("job-{number}")).expect("it is a name");
        let mut job = Job::new(name, draw::trigger(series), "sleep 8");
        if number < self.settings.patterns {
            let pattern = format!("agent-[0-9]+|host-{number}");
            let constraint = Constraint::parse(&["hostname", "LIKE", &pattern]);
            job.constraints = vec![constraint.expect("this is a constraint")];
        }
        job.into()
    }
}

impl Users for Burst {
    type Logic = Jobs;
    type Settings = Settings;

    fn new(settings: &Settings, _: Rng) -> Burst {
        Burst {
            settings: settings.clone(),
            posted: 0,
            started: BTreeSet::new(),
        }
    }

    fn config(&self) -> Config {
        Config::default()
    }

    fn on_wake(&mut self, cx: &mut Context<'_>, _: u64) {
        let due = cx.wall().0 - millis(cx.now()) + millis(self.settings.at);
        let numbers = (self.posted..self.settings.jobs).take(BATCH);
        cx.request(Intent::Post(numbers.map(|one| self.job(one, due)).collect()).into());
    }

    fn on_answer(&mut self, cx: &mut Context<'_>, _: u64, result: Result<Answer, Failure>) {
        match result {
            Ok(Ok(_)) => self.posted += BATCH,
            Ok(Err(error)) => return cx.violate("jobs.no-job-is-lost", error.to_string()),
            Err(_) => {}
        }
        if self.posted < self.settings.jobs {
            cx.wake_after(RETRY, 0);
        }
    }

    fn on_process_start(&mut self, cx: &mut Context<'_>, process: &Process) {
        let id = &process.task.task_id;
        let (_, name) = read_id(id).expect("ids have Chronos' form");
        if !self.started.insert(name.to_owned()) {
            cx.violate("jobs.no-run-is-doubled", format!("{id} starts again"));
        }
        let late = cx.now().checked_sub(self.settings.at);
        if late.is_none_or(|late| late > self.settings.within) {
            let how = late.map_or("early".into(), |late| format!("{late:?} late"));
            cx.violate("jobs.burst-starts-in-time", format!("{id} starts {how}"));
        }
        if self.started.len() == self.settings.due {
            let late = late.unwrap_or_default();
            cx.note(|| format!("the last job of the burst starts {late:?} late"));
            // Report the delay by firing a probe once per millisecond. Probes are the only metrics
            // that simulated users can add to the JSON output, and a probe can only be incremented
            // by one.
            for _ in 0..late.as_millis() {
                cx.probe("jobs.burst-late-ms");
            }
        }
    }

    fn missing(&self, cx: &Context<'_>) -> Option<String> {
        let metrics = cx.leader()?.metrics();
        let started = self.started.len();
        let is_done =
            (metrics.jobs, started, metrics.running) == (self.settings.jobs, self.settings.due, 0);
        let jobs = metrics.jobs;
        let running = metrics.running;
        (!is_done).then(|| format!("{started} of {jobs} jobs have started, and {running} run"))
    }
}
