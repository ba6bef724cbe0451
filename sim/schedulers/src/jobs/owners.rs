//! The owners of jobs: they post, change, run, kill and delete them at random.

use super::audit::Moment;
use super::calm::Sample;
use super::model::{BY_HAND, Change, Model, read_id};
use super::processes::CLOCK_ERROR;
use super::{Context, draw, millis, report, rounds};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;
use tepui_core::message::scheduler::Call;
use tepui_core::model::OfferOperation;
use tepui_core::rng::Rng;
use tepui_core::scheduler::replicated::Failure;
use tepui_jobs::{
    Answer, Config, Error, Job, JobName, Jobs, Orphans, Outcome, Output, Request, Schedule, Trigger,
};
use tepui_sim::replicated::{Process, Users};

/// How often the cluster is examined, and unacknowledged changes are sent again.
const SAMPLE_EVERY: Duration = Duration::from_millis(500);
const AUDIT_EVERY: Duration = Duration::from_secs(30);
/// Simulated executors ignore time limits. So the users end a process this long after its limit,
/// in place of its agent. The scheduler's own kill comes earlier.
const LIMIT_MARGIN: i64 = 4_000;

/// What a scenario may set.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Settings {
    /// Whether the jobs are those of Jepsen's test of Chronos. They are never changed then.
    jepsen: bool,
    /// The mean time between two actions.
    every: Duration,
    /// When the last action happens at the latest; at the healing if absent.
    until: Option<Duration>,
    /// How many jobs are created at most.
    jobs: usize,
    /// How long after the healing the last audit takes place. All jobs are deleted after it.
    quiet: Duration,
    /// Whether every due time must start in its window, calm or not, and run once and to its end.
    flawless: bool,
}

impl Default for Settings {
    fn default() -> Settings {
        Settings {
            jepsen: false,
            every: Duration::from_secs(2),
            until: None,
            jobs: 16,
            quiet: Duration::from_secs(40),
            flawless: false,
        }
    }
}

/// A request that is not answered yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Asked {
    Change,
    Run,
    Kill,
}

#[derive(Debug)]
pub(crate) struct Owners {
    settings: Settings,
    rng: Rng,
    models: BTreeMap<JobName, Model>,
    open: BTreeMap<u64, (JobName, Asked)>,
    next_action: Duration,
    next_audit: Duration,
    healed: Option<Duration>,
    is_closing: bool,
    /// The latest time that the clock of any leader has shown.
    latest_clock: i64,
    /// Due times up to this one were affected by a wrong clock; 0 if there was none.
    wrong_clock_until: i64,
}

impl Owners {
    fn act(&mut self, cx: &mut Context<'_>) {
        let idle = self
            .models
            .values()
            .filter(|one| one.exists() && one.pending.is_none());
        let idle: Vec<JobName> = idle.map(|model| model.job.name.clone()).collect();
        let may_create = self.models.len() < self.settings.jobs;
        if may_create && (self.settings.jepsen || idle.is_empty() || self.rng.chance(2, 3)) {
            let name = JobName::new(&format!("job-{}", self.models.len())).expect("it is a name");
            let (rng, now) = (&mut self.rng, cx.wall().0);
            let hosts: Vec<&str> = cx.usable_agents().into_values().collect();
            let model = match self.settings.jepsen {
                true => draw::jepsen(rng, name.clone(), now),
                false => draw::any(rng, name.clone(), now, &idle, &hosts),
            };
            cx.note(|| format!("create {:?}", model.job));
            self.models.insert(name, model);
        } else if !self.settings.jepsen && !idle.is_empty() {
            let name = &idle[self.rng.below(idle.len() as u64) as usize];
            self.change(cx, name);
        }
    }

    fn change(&mut self, cx: &mut Context<'_>, name: &JobName) {
        let is_child = |model: &Model| model.job.trigger.parents().any(|one| one == name);
        let is_parent = self.models.values().any(is_child);
        let model = self.models.get_mut(name).expect("the job was created");
        match self.rng.below(10) {
            choice if model.job.disabled || choice == 0 => {
                cx.note(|| format!("set disabled of {name} to {}", !model.job.disabled));
                model.job.disabled = !model.job.disabled;
                model.was_disabled = true;
                model.pending = Some(Change::Post(None));
            }
            1 if !is_parent => {
                cx.note(|| format!("delete {name}"));
                model.pending = Some(Change::Delete);
            }
            2 => {
                cx.note(|| format!("kill {name}"));
                model.kills = (model.kills.0 + 1, model.kills.1 + 1);
                let id = cx.request(Request::Kill { name: name.clone() });
                self.open.insert(id, (name.clone(), Asked::Kill));
            }
            3..=5 => {
                cx.note(|| format!("run {name} by hand"));
                model.manual.0 += 1;
                let (job, arguments) = (name.clone(), BY_HAND.to_owned());
                let id = cx.request(Request::Run {
                    name: job,
                    arguments,
                });
                self.open.insert(id, (name.clone(), Asked::Run));
            }
            _ => {
                // Clients read a job and post it back.
                let status = cx.leader().filter(|_| cx.is_stored());
                let status = status.and_then(|jobs| jobs.job(name.as_str()));
                let shown = status.and_then(|status| status.schedule_text());
                let zone = model.job.trigger.schedule().map_or("", Schedule::zone);
                let shown = shown.map(|text| Schedule::parse(&text, zone).expect("it was shown"));
                model.pending = Some(Change::Post(shown));
            }
        }
    }

    /// Sends the changes that are neither acknowledged nor on their way.
    fn send_changes(&mut self, cx: &mut Context<'_>) {
        for (name, model) in &self.models {
            let is_open = |(job, asked): &(JobName, Asked)| job == name && *asked == Asked::Change;
            let request = match &model.pending {
                None => continue,
                Some(_) if self.open.values().any(is_open) => continue,
                Some(Change::Post(shown)) => {
                    let job = model.job.clone();
                    let trigger = shown.clone().map_or(job.trigger.clone(), Trigger::Schedule);
                    Request::post(Job { trigger, ..job })
                }
                Some(Change::Delete) => Request::Delete {
                    name: name.clone(),
                    orphans: Orphans::Refuse,
                },
            };
            self.open
                .insert(cx.request(request), (name.clone(), Asked::Change));
        }
    }

    fn sample(&mut self, cx: &mut Context<'_>) {
        let sample = Sample {
            now: cx.wall().0,
            agents: cx.usable_agents(),
            wrong_clock_until: self.wrong_clock_until,
        };
        for model in self.models.values_mut() {
            let result = model.sample(cx, &sample);
            report(cx, result);
        }
        for (task_id, process) in cx.processes() {
            let model = read_id(task_id).and_then(|(_, name)| self.models.get(name));
            let limit = model.and_then(|model| model.job.time_limit);
            let age = millis(cx.now() - process.started);
            if limit.is_some_and(|limit| age > millis(limit) + LIMIT_MARGIN) {
                cx.end_process(task_id, 137);
            }
        }
    }

    /// Call this only while the leader shows nothing that is not stored.
    fn audit(&self, cx: &mut Context<'_>, is_quiet: bool) {
        let Some(jobs) = cx.leader() else {
            return;
        };
        let at = Moment {
            now: cx.wall().0,
            are_clocks_right: self.wrong_clock_until == 0,
            is_quiet,
        };
        for (name, model) in &self.models {
            let status = jobs.job(name.as_str()).map(|status| &**status);
            report(cx, model.audit(status, at));
            if at.are_clocks_right && !self.is_closing {
                report(cx, rounds::audit(model, jobs));
            }
            if self.settings.flawless {
                report(cx, model.check_flawless());
            }
        }
    }

    fn model_of(&mut self, process: &Process) -> (&mut Model, i64) {
        let (due, name) = read_id(&process.task.task_id).expect("ids have Chronos' form");
        (self.models.get_mut(name).expect("the job was created"), due)
    }
}

impl Users for Owners {
    type Logic = Jobs;
    type Settings = Settings;

    fn new(settings: &Settings, rng: Rng) -> Owners {
        Owners {
            settings: settings.clone(),
            rng,
            models: BTreeMap::new(),
            open: BTreeMap::new(),
            next_action: Duration::from_secs(1),
            next_audit: AUDIT_EVERY,
            healed: None,
            is_closing: false,
            latest_clock: 0,
            wrong_clock_until: 0,
        }
    }

    /// The audits read the whole history.
    fn config(&self) -> Config {
        Config {
            history: 10_000,
            ..Config::default()
        }
    }

    fn on_wake(&mut self, cx: &mut Context<'_>, _: u64) {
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
        self.send_changes(cx);
        cx.wake_after(SAMPLE_EVERY, 0);
    }

    fn on_answer(&mut self, cx: &mut Context<'_>, id: u64, result: Result<Answer, Failure>) {
        let (name, asked) = self.open.remove(&id).expect("each request is open");
        let model = self.models.get_mut(&name).expect("the job was created");
        let is_delete = matches!(model.pending, Some(Change::Delete));
        match (asked, result) {
            (Asked::Run, answer) => model.manual.1 += usize::from(matches!(answer, Ok(Ok(_)))),
            (Asked::Kill, _) => {
                model.kills.1 -= 1;
                model.excused_until = model.excused_until.max(cx.wall().0);
            }
            // The children are deleted in the same round.
            (Asked::Change, Err(_) | Ok(Err(Error::HasChildren { .. }))) => {}
            (Asked::Change, Ok(Ok(_) | Err(Error::UnknownJob(_)))) => {
                model.pending = None;
                model.is_deleted = is_delete;
                model.created.get_or_insert(cx.wall().0);
                model.excused_until = model.excused_until.max(cx.wall().0);
            }
            (Asked::Change, Ok(Err(error))) => {
                cx.violate(
                    "jobs.no-job-is-lost",
                    format!("{name} is rejected: {error}"),
                );
            }
        }
    }

    fn on_output(&mut self, cx: &mut Context<'_>, _: u64, output: Output) {
        let Output::Ended { job, record } = output else {
            return;
        };
        cx.note(|| {
            format!(
                "{} x{} at {}: {}",
                job.name, record.count, record.due.0, record.outcome
            )
        });
        cx.probe(match (&record.outcome, record.cause.is_scheduled()) {
            (Outcome::Missed(_), _) => "jobs.missed",
            (Outcome::Skipped(_), _) => "jobs.skipped",
            (Outcome::Failed, _) => "jobs.failed",
            (Outcome::Succeeded, true) => "jobs.succeeded",
            (Outcome::Succeeded, false) => "jobs.succeeded-without-schedule",
        });
        let model = self.models.get_mut(&job.name).expect("the job was created");
        let first = model
            .index_of(record.due.0)
            .filter(|_| record.cause.is_scheduled());
        for index in first
            .into_iter()
            .flat_map(|first| first..first + record.count)
        {
            if let Some(earlier) = model.announced.insert(index, record.outcome.clone()) {
                let found = format!("{} had {earlier:?} before {record:?}", job.name);
                cx.violate("jobs.one-result-each", found);
            }
        }
    }

    fn on_call(&mut self, cx: &mut Context<'_>, term: u64, call: &Call) {
        let Call::Accept { operations, .. } = call else {
            return;
        };
        // The masters reject the calls of earlier terms.
        if cx.term() != Some(term) {
            return;
        }
        self.on_handled(cx);
        for task in operations.iter().flat_map(OfferOperation::tasks) {
            let (due, name) = read_id(&task.task_id).expect("ids have Chronos' form");
            report(
                cx,
                self.models[name].on_launch(task, due, self.latest_clock),
            );
        }
    }

    fn on_leader(&mut self, cx: &mut Context<'_>, _: u64) {
        self.on_handled(cx);
        self.audit(cx, false);
    }

    fn on_handled(&mut self, cx: &mut Context<'_>) {
        let (Some(shown), now) = (cx.leader_wall(), cx.wall().0) else {
            return;
        };
        self.latest_clock = self.latest_clock.max(shown.0);
        if (shown.0 - now).abs() > CLOCK_ERROR {
            self.wrong_clock_until = self.latest_clock.max(now);
        }
    }

    fn on_process_start(&mut self, cx: &mut Context<'_>, process: &Process) {
        let (model, due) = self.model_of(process);
        let result = model.on_start(process, due, cx.wall().0);
        report(cx, result);
    }

    fn on_process_end(&mut self, cx: &mut Context<'_>, process: &Process, status: Option<i32>) {
        let (model, due) = self.model_of(process);
        model.on_end(&process.task.task_id, due, cx.wall().0, status);
    }

    fn on_healed(&mut self, cx: &mut Context<'_>) {
        self.healed = Some(cx.now());
    }

    fn missing(&self, cx: &Context<'_>) -> Option<String> {
        if !self.is_closing {
            return Some("the last audit has not taken place".into());
        }
        let (jobs, processes) = (cx.leader()?.jobs().len(), cx.processes().len());
        (jobs + processes > 0).then(|| format!("{jobs} jobs and {processes} processes are left"))
    }
}
