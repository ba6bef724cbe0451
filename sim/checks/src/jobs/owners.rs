//! Simulated job owners, who post, change, run, kill and delete jobs at random.

mod actions;

use super::audit::Moment;
use super::calm::Demand;
use super::cluster::Cluster;
use super::launches::{Launch, check_blind};
use super::model::{
    Change, Model, RETRY_DELAY, generation_of, generation_of_job, read_id, time_limit_of,
};
use super::processes::{self, CLOCK_ERROR};
use super::timeouts::Timeouts;
use super::{
    Broken, Context, calendars, experiments, lockstep, millis, report, require, rounds, words,
};
use crate::successor;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;
use tepui_core::message::scheduler::Call;
use tepui_core::model::{OfferOperation, TaskInfo};
use tepui_core::rng::Rng;
use tepui_core::scheduler::replicated::Failure;
use tepui_jobs::{Answer, Config, Error, JobName, Jobs, Outcome, Output};
use tepui_sim::replicated::{Process, Users};

/// How often the simulated users examine the cluster, and resend their unacknowledged changes.
const SAMPLE_EVERY: Duration = Duration::from_millis(500);
const AUDIT_EVERY: Duration = Duration::from_secs(30);
/// Simulated executors ignore time limits, so the users kill a process this long after its limit,
/// on behalf of its agent. The scheduler's own kill comes earlier.
const LIMIT_MARGIN: i64 = 4_000;

/// The settings of the simulated job owners, which a scenario can change.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Settings {
    /// Whether to use the jobs of Jepsen's Chronos test. They are never changed, and slow elections
    /// and registrations do not excuse a missed run.
    jepsen: bool,
    /// Whether the jobs are scheduled in time zones. All such jobs are created by the first action,
    /// so that the scenario can then make the clocks jump through the year.
    zoned: bool,
    /// The mean time between two random actions of the simulated job owners.
    every: Duration,
    /// The time after which the owners take no more actions. The default is when all faults are
    /// healed.
    until: Option<Duration>,
    /// How many jobs are created at most.
    jobs: usize,
    /// The time from healing all faults until the last audit. All jobs are deleted after that
    /// audit.
    quiet: Duration,
    /// Whether every scheduled time must start in its window, even during faults, and run exactly
    /// once to completion.
    flawless: bool,
    /// The minimum time that an agent must be away before the masters mark it as unreachable.
    agent_timeout: Duration,
    /// How many sequences of inputs are compared with the reference model, at the start of the run.
    sequences: u32,
    /// Whether those sequences contain drains.
    drains: bool,
    /// How many schedules are checked at the start of the simulation, by comparing each with a list
    /// of its expected run times.
    calendars: u32,
}

impl Default for Settings {
    fn default() -> Settings {
        Settings {
            jepsen: false,
            zoned: false,
            every: Duration::from_secs(2),
            until: None,
            jobs: 16,
            quiet: Duration::from_secs(40),
            flawless: false,
            agent_timeout: Duration::from_secs(3),
            sequences: 0,
            drains: false,
            calendars: 0,
        }
    }
}

/// A request that is not answered yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RequestKind {
    Change,
    Run,
    /// A kill request, with the id of the newest run that was open when the request was sent.
    Kill(Option<u64>),
}

#[derive(Debug)]
pub(crate) struct Owners {
    settings: Settings,
    rng: Rng,
    models: BTreeMap<JobName, Model>,
    cluster: Cluster,
    timeouts: Timeouts,
    open: BTreeMap<u64, (JobName, RequestKind)>,
    next_action: Duration,
    next_audit: Duration,
    healed: Option<Duration>,
    is_closing: bool,
    /// The latest time that the clock of any leader has shown.
    latest_clock: i64,
    /// Scheduled times up to this time were affected by a wrong clock. Zero if no clock has been
    /// wrong.
    wrong_clock_until: i64,
}

impl Owners {
    fn sample(&mut self, cx: &mut Context<'_>) {
        self.cluster.sample(cx, millis(self.settings.agent_timeout));
        let demand = Demand {
            is_strict: self.settings.jepsen,
            wrong_clock_until: self.wrong_clock_until,
        };
        for model in self.models.values_mut() {
            let result = model.sample(cx, &self.cluster, demand);
            report(cx, result);
        }
        for (task_id, process) in cx.processes() {
            let age = millis(cx.now() - process.started);
            if time_limit_of(&process.task).is_some_and(|limit| age > limit + LIMIT_MARGIN) {
                cx.end_process(task_id, 137);
            }
        }
    }

    /// Audits all jobs. Call this only while all of the leader's writes are stored.
    fn audit(&self, cx: &mut Context<'_>, is_quiet: bool) {
        let (Some(jobs), Some(now)) = (cx.leader(), cx.leader_wall()) else {
            return;
        };
        let at = Moment {
            now: now.0,
            are_clocks_right: self.wrong_clock_until == 0,
            is_quiet,
        };
        for (name, model) in &self.models {
            let status = jobs.job(name.as_str()).map(|status| &**status);
            report(cx, model.audit(status, at));
            if at.are_clocks_right && !self.is_closing {
                report(cx, rounds::audit(model, jobs));
            }
            if at.are_clocks_right && is_quiet {
                let result = model.check_progress(cx);
                report(cx, result);
            }
            if self.settings.jepsen || self.settings.flawless {
                report(cx, model.check_once(self.settings.flawless));
            }
        }
    }

    fn experiment(&mut self, cx: &mut Context<'_>) {
        // Run the experiments less often for Jepsen's workload, because it has many identical jobs.
        let one_in = if self.settings.jepsen { 120 } else { 12 };
        if self.rng.chance(1, one_in)
            && let Some((jobs, now)) = cx.leader().zip(cx.leader_now())
            && let Some(entries) = successor::entries(cx)
        {
            cx.probe("jobs.successor-compared");
            report(cx, experiments::run(jobs, entries, now, &mut self.rng));
        }
    }

    /// Runs the configured number of random calendar checks, and of input sequences that are
    /// compared with the reference model. Only the first call has an effect.
    fn compare_with_references(&mut self, cx: &mut Context<'_>) {
        for _ in 0..std::mem::take(&mut self.settings.calendars) {
            report(cx, calendars::check(&mut self.rng));
        }
        for _ in 0..std::mem::take(&mut self.settings.sequences) {
            lockstep::run(cx, &mut self.rng, self.settings.drains);
        }
    }

    fn read_clock(&mut self, cx: &Context<'_>) {
        let (Some(shown), now) = (cx.leader_wall(), cx.wall().0) else {
            return;
        };
        self.latest_clock = self.latest_clock.max(shown.0);
        if (shown.0 - now).abs() > CLOCK_ERROR {
            self.wrong_clock_until = self.latest_clock.max(now);
        }
    }

    fn on_launch(&mut self, cx: &mut Context<'_>, term: u64, task: &TaskInfo) {
        let now = cx.wall().0;
        let launch = Launch {
            agent_id: task.agent_id.clone(),
            at: now,
            term,
            generation: generation_of(task),
            is_blind: self.cluster.is_cut_off(cx, &task.agent_id),
            open_until: now,
        };
        if launch.is_blind && self.settings.jepsen {
            let earlier = self.models.values().flat_map(|one| one.launches.values());
            report(cx, check_blind(&launch, earlier, &self.cluster));
        }
        let (model, due) = model_of(&mut self.models, task);
        // Check only launches of the current term, because the masters reject the calls of earlier
        // terms.
        if cx.term() == Some(term) && launch.generation == model.generation {
            report(cx, model.on_launch(task, due, self.latest_clock, cx.now()));
        }
        model.last_activity = now;
        model.launches.insert(task.task_id.clone(), launch);
    }
}

/// Checks that a request to kill the job's runs took effect: each run with an id up to `newest` has
/// stopped, or is being killed.
fn check_killed(cx: &Context<'_>, name: &JobName, newest: Option<u64>) -> Result<(), Broken> {
    let status = cx.leader().and_then(|jobs| jobs.job(name.as_str()));
    let mut runs = status.into_iter().flat_map(|status| status.runs());
    let is_spared = runs.any(|run| Some(run.id) <= newest && !run.is_killed);
    require(!is_spared, "jobs.requests-achieve-their-purpose", || {
        format!("a run of {name} continues after its kill")
    })
}

/// Returns the model of the job that the task id names, and the scheduled time in the id. If a name
/// was reused, this is the latest job with that name.
fn model_of<'a>(models: &'a mut BTreeMap<JobName, Model>, task: &TaskInfo) -> (&'a mut Model, i64) {
    let (due, name) = read_id(&task.task_id).expect("ids have Chronos' form");
    (models.get_mut(name).expect("the job was created"), due)
}

impl Users for Owners {
    type Logic = Jobs;
    type Settings = Settings;

    fn new(settings: &Settings, rng: Rng) -> Owners {
        Owners {
            settings: settings.clone(),
            rng,
            models: BTreeMap::new(),
            cluster: Cluster::default(),
            timeouts: Timeouts::default(),
            open: BTreeMap::new(),
            next_action: Duration::from_secs(1),
            next_audit: AUDIT_EVERY,
            healed: None,
            is_closing: false,
            latest_clock: 0,
            wrong_clock_until: 0,
        }
    }

    /// The scheduler's configuration. It keeps a long history, because the audits read all of it.
    fn config(&self) -> Config {
        Config {
            history: 10_000,
            retry_delay: RETRY_DELAY,
            ..Config::default()
        }
    }

    fn on_wake(&mut self, cx: &mut Context<'_>, _: u64) {
        self.compare_with_references(cx);
        let now = cx.now();
        let is_active = self.healed.is_none() && self.settings.until.is_none_or(|end| now < end);
        while is_active && self.next_action <= now {
            self.act(cx);
            let every = self.settings.every;
            self.next_action += self.rng.between(every / 4, every * 7 / 4);
        }
        self.sample(cx);
        let is_quiet = self
            .healed
            .is_some_and(|at| now >= at + self.settings.quiet);
        let is_last = is_quiet && !self.is_closing && self.open.is_empty();
        if cx.is_stored() && cx.is_subscribed() && (is_last || now >= self.next_audit) {
            self.next_audit = now + AUDIT_EVERY;
            self.audit(cx, is_last);
            if is_last {
                self.is_closing = true;
                let left = self.models.values_mut().filter(|model| !model.is_deleted);
                left.for_each(|model| model.pending = Some(Change::Delete));
            }
        }
        self.experiment(cx);
        self.send_changes(cx);
        cx.wake_after(SAMPLE_EVERY, 0);
    }

    fn on_answer(&mut self, cx: &mut Context<'_>, id: u64, result: Result<Answer, Failure>) {
        let (name, asked) = self.open.remove(&id).expect("each request is open");
        let model = self.models.get_mut(&name).expect("the job was created");
        let is_delete = matches!(model.pending, Some(Change::Delete));
        match (asked, result) {
            (RequestKind::Run, answer) => {
                if matches!(answer, Ok(Ok(_))) {
                    model.manual.1 += 1;
                }
            }
            (RequestKind::Kill(newest), answer) => {
                if matches!(answer, Ok(Ok(_))) {
                    report(cx, check_killed(cx, &name, newest));
                }
                model.kills.1 -= 1;
                model.excused_until = model.excused_until.max(cx.wall().0);
            }
            // The change stays pending and is sent again. If a deletion was refused because the job
            // has children, these are being deleted at the same time.
            (RequestKind::Change, Err(_) | Ok(Err(Error::HasChildren { .. }))) => {}
            (RequestKind::Change, Ok(Ok(_) | Err(Error::UnknownJob(_)))) => {
                if !matches!(model.pending.take(), Some(Change::Post(_))) {
                    model.excused_until = model.excused_until.max(cx.wall().0);
                }
                model.is_deleted = is_delete;
                model.changed_at = Some(cx.now());
                model.created.get_or_insert(cx.wall().0);
                // Sometimes force a failover right after a change, to check that the next leader
                // completes any work that the change has left.
                if !self.settings.jepsen && self.healed.is_none() && self.rng.chance(1, 8) {
                    cx.abdicate();
                }
            }
            (RequestKind::Change, Ok(Err(error))) => {
                cx.violate(
                    "jobs.no-job-is-lost",
                    format!("{name} is rejected: {error}"),
                );
            }
        }
    }

    fn on_output(&mut self, cx: &mut Context<'_>, _: u64, output: Output) {
        let result = processes::check_ended(cx, &output);
        report(cx, result);
        if let Output::Retrying { job, attempt, at } = &output
            && generation_of_job(job) == self.models[&job.name].generation
        {
            self.read_clock(cx);
            report(
                cx,
                self.models[&job.name].on_retry(attempt, at.0, self.latest_clock),
            );
        }
        let Output::Ended { job, record } = output else {
            return;
        };
        cx.note(|| format!("{}, {}", job.name, words::record(&record)));
        cx.probe(match (&record.outcome, record.cause.is_scheduled()) {
            (Outcome::Missed(_), _) => "jobs.missed",
            (Outcome::Skipped(_), _) => "jobs.skipped",
            (Outcome::Failed, _) => "jobs.failed",
            (Outcome::Succeeded, true) => "jobs.succeeded",
            (Outcome::Succeeded, false) => "jobs.succeeded-without-schedule",
        });
        let model = self.models.get_mut(&job.name).expect("the job was created");
        if generation_of_job(&job) != model.generation {
            return;
        }
        let first = if record.cause.is_scheduled() {
            model.index_of(record.due.0)
        } else {
            None
        };
        for index in first
            .into_iter()
            .flat_map(|first| first..first + record.count)
        {
            if let Some(earlier) = model.announced.insert(index, record.outcome.clone()) {
                let record = words::record(&record);
                let found = format!("{}, {record}; an earlier result was: {earlier}", job.name);
                cx.violate("jobs.one-result-each", found);
            }
        }
    }

    fn on_call(&mut self, cx: &mut Context<'_>, term: u64, call: &Call) {
        if let Call::Kill { task_id, .. } = call
            && cx.term() == Some(term)
        {
            let (_, name) = read_id(task_id).expect("ids have Chronos' form");
            report(cx, self.timeouts.on_kill(cx, task_id, &self.models[name]));
        }
        let Call::Accept { operations, .. } = call else {
            return;
        };
        self.read_clock(cx);
        for task in operations.iter().flat_map(OfferOperation::tasks) {
            self.on_launch(cx, term, task);
        }
    }

    fn on_leader(&mut self, cx: &mut Context<'_>, _: u64) {
        self.timeouts = Timeouts::default();
        self.read_clock(cx);
        self.audit(cx, false);
    }

    fn on_handled(&mut self, cx: &mut Context<'_>) {
        self.read_clock(cx);
        if let Some((jobs, now)) = cx.leader().zip(cx.leader_now())
            && self.timeouts.tenure.on_step(cx, jobs, now)
        {
            cx.probe("jobs.timeouts-examined");
            report(cx, self.timeouts.none_is_late(cx, jobs, now));
        }
    }

    fn on_process_start(&mut self, cx: &mut Context<'_>, process: &Process) {
        let (model, due) = model_of(&mut self.models, &process.task);
        if generation_of(&process.task) == model.generation {
            let result = model.on_start(process, due, cx.wall().0);
            let result = result.and(model.check_previous(cx, &self.cluster));
            report(cx, result);
        }
    }

    fn on_process_end(&mut self, cx: &mut Context<'_>, process: &Process, status: Option<i32>) {
        let (model, due) = model_of(&mut self.models, &process.task);
        model.last_activity = cx.wall().0;
        let is_drained = cx.is_draining(process.host);
        if is_drained {
            cx.probe(match model.job.retries {
                0 => "jobs.drained-without-retries",
                _ => "jobs.drained-with-retries",
            });
        }
        model.on_end(&process.task.task_id, due, cx.wall().0, status, is_drained);
    }

    fn on_healed(&mut self, cx: &mut Context<'_>) {
        self.healed = Some(cx.now());
    }

    fn missing(&self, cx: &Context<'_>) -> Option<String> {
        if !self.is_closing {
            return Some("the last audit has not taken place".into());
        }
        let jobs = cx.leader()?.jobs().len();
        let processes = cx.processes().len();
        (jobs + processes > 0).then(|| format!("{jobs} jobs and {processes} processes are left"))
    }
}
