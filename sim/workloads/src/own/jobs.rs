//! The simulated users of the `jobs` workload.

use super::Agenda;
use super::bad_hosts::BadHosts;
use super::overlaps::Overlaps;
use super::requests::Requests;
use super::submissions::{GangExit, SubmissionScript, Submissions};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;
use tepui_core::frameworks::Script;
use tepui_core::ids::TaskId;
use tepui_core::model::FrameworkInfo;
use tepui_core::rng::Rng;
use tepui_core::scheduler::replicated::Failure;
use tepui_core::time::Wall;
use tepui_core::words::counted;
use tepui_jobs::{
    Answer, Config, Intent, Job, JobName, JobStatus, Jobs, Outcome, Output, Post, Request, Waiting,
    format_utc,
};
use tepui_queue::{self as queue, TaskKey};
use tepui_sim::replicated::{Cue, Finding, Process, ReplicatedLogic, Users};
use tepui_sim::scenario::Behaviour;
use tepui_sim::units::show_duration;
use tepui_workload::SecretVersions;

type Context<'a> = tepui_sim::replicated::Context<'a, Jobs>;

/// How long a post waits for the named volumes of its jobs, which the workload `apps` may be about
/// to define. After that, the scheduler refuses it.
const VOLUMES_TAKE: Duration = Duration::from_secs(60);
const LOOK_EVERY: Duration = Duration::from_millis(100);

/// A job's definition, and how its program behaves.
pub type JobVersion = (Arc<Job>, Behaviour);

/// The validated settings, steps and assertions of a scenario's jobs.
#[derive(Debug, Default)]
pub struct JobScript {
    /// The job definitions with which the scenario starts, before any step changes them.
    pub first: Vec<JobVersion>,
    /// The jobs that steps deploy, by the index of the step in the scenario.
    pub steps: BTreeMap<usize, Vec<JobVersion>>,
    /// The secrets that the definitions name.
    pub secrets: SecretVersions,
    /// The hints that the API would return about settings that have no effect.
    pub hints: Vec<String>,
    /// For each job, the maximum delay between a scheduled time and the start of its run.
    pub on_time: BTreeMap<JobName, Duration>,
    /// The jobs that must never have two processes running at the same time.
    pub no_overlap: BTreeSet<JobName>,
    /// The steps and assertions of the queue.
    pub submissions: SubmissionScript,
}

/// The settings of the scheduler that a scenario may change.
#[derive(Debug, Serialize, Deserialize)]
pub struct JobSettings {
    retry_delay: Duration,
    #[serde(skip)]
    script: Arc<JobScript>,
}

impl Default for JobSettings {
    fn default() -> JobSettings {
        JobSettings {
            retry_delay: Config::default().retry_delay,
            script: Arc::default(),
        }
    }
}

impl JobSettings {
    /// Builds the scheduler with these settings, together with simulated users who follow `script`.
    #[must_use]
    pub fn logic(mut self, script: JobScript) -> ReplicatedLogic {
        self.script = Arc::new(script);
        ReplicatedLogic::new::<JobUsers>(self)
    }
}

#[derive(Debug)]
enum Due {
    Start,
    /// The start window of the job's next scheduled time ([`Window::next`]) may have closed.
    Window(JobName),
    /// Check again whether the scheduler has the volumes of the first of [`JobUsers::unposted`].
    Post,
    GangExit(GangExit),
}

/// The state of one `on_time` assertion.
#[derive(Debug, Default)]
struct Window {
    /// The job's status when it was last posted. The scheduled times are computed from its
    /// calendar.
    posted: Option<Arc<JobStatus>>,
    /// The first scheduled time that was not checked.
    next: Option<Wall>,
    /// The scheduled times after `next`, as far as they were computed.
    later: VecDeque<Wall>,
    /// The unchecked scheduled times for which a process has started.
    started: BTreeSet<Wall>,
    kept: u64,
    missed: u64,
    first_miss: Option<(Duration, String)>,
}

#[derive(Debug)]
struct JobUsers {
    script: Arc<JobScript>,
    retry_delay: Duration,
    rng: Rng,
    agenda: Agenda<Due>,
    /// Pending requests, each labelled with the jobs that it posts.
    requests: Requests<Jobs, Vec<JobName>>,
    /// The posts that wait for named volumes or behind such a post, each with the end of its wait.
    unposted: VecDeque<(Vec<JobVersion>, Duration)>,
    jobs: BTreeMap<JobName, JobVersion>,
    windows: BTreeMap<JobName, Window>,
    overlaps: Overlaps,
    submissions: Submissions,
    bad_hosts: BadHosts,
    refused: Option<Finding>,
    counts: BTreeMap<&'static str, u64>,
}

/// Extracts the scheduled time and the job's name from a task id of the form
/// `ct:DUE:NUMBER:NAME:ARGUMENTS`.
fn run_of(task_id: &TaskId) -> Option<(Wall, &str)> {
    let mut parts = task_id.as_str().split(':');
    Some((Wall(parts.nth(1)?.parse().ok()?), parts.nth(1)?))
}

/// The scheduler's explanation of why the run for a scheduled time has not started.
fn why(cx: &Context<'_>, name: &str, due: Wall) -> String {
    let Some((leader, status)) = cx.leader().and_then(|all| Some((all, all.job(name)?))) else {
        return "the scheduler has no leader".into();
    };
    let mut history = status.history();
    match history.find(|record| (record.due..=record.last_due).contains(&due)) {
        Some(record) => record.outcome.to_string(),
        None => {
            let reasons = leader
                .why_waiting(name)
                .into_iter()
                .filter(|why| !matches!(why, Waiting::DueTime(_)));
            Vec::from_iter(reasons.take(2).map(|why| why.to_string())).join("; ")
        }
    }
}

/// Whether the jobs mount named volumes, and the scheduler would not accept them yet.
fn awaits_volumes(cx: &Context<'_>, jobs: &[JobVersion]) -> bool {
    if jobs.iter().all(|(job, _)| job.mounts().is_empty()) {
        return false;
    }
    let posts = jobs.iter().map(|(job, _)| Post::from(Job::clone(job)));
    let intent = Intent::Post(posts.collect());
    cx.leader()
        .is_none_or(|leader| leader.check(&intent).is_err())
}

impl JobUsers {
    fn post(&mut self, cx: &mut Context<'_>, jobs: &[JobVersion]) {
        self.unposted
            .push_back((jobs.to_vec(), cx.now() + VOLUMES_TAKE));
        if self.unposted.len() == 1 {
            self.send_posts(cx);
        }
    }

    fn send_posts(&mut self, cx: &mut Context<'_>) {
        while let Some((jobs, wait_ends)) = self.unposted.pop_front() {
            if cx.now() < wait_ends && awaits_volumes(cx, &jobs) {
                self.unposted.push_front((jobs, wait_ends));
                return cx.wake_after(LOOK_EVERY, self.agenda.add(Due::Post));
            }
            self.send_post(cx, &jobs);
        }
    }

    fn send_post(&mut self, cx: &mut Context<'_>, jobs: &[JobVersion]) {
        let mut posts = Vec::new();
        for (job, behaviour) in jobs {
            let version = (Arc::clone(job), behaviour.clone());
            self.jobs.insert(job.name.clone(), version);
            posts.push(Post::from(Job::clone(job)));
        }
        let names = posts.iter().map(|post| post.job.name.clone()).collect();
        self.requests.push(cx, names, Intent::Post(posts).into());
    }

    fn start_member(&mut self, cx: &mut Context<'_>, process: &Process) {
        let mut steps = self.script.submissions.steps.values();
        let work = steps.find(|work| work.submission.name == process.task.name);
        let work = work.expect("only steps submit to the queue");
        let (hosts, rng) = (&self.bad_hosts, &mut self.rng);
        if let Some(exit) = (self.submissions).on_process_start(cx, process, work, hosts, rng) {
            let wait = exit.at.saturating_sub(cx.now());
            cx.wake_after(wait, self.agenda.add(Due::GangExit(exit)));
        }
    }

    /// Starts watching the scheduled times of a job that was just posted.
    fn watch(&mut self, cx: &mut Context<'_>, status: &Arc<JobStatus>) {
        let name = &status.job().name;
        let Some(window) = self.windows.get_mut(name) else {
            return;
        };
        let open = status.runs().iter().filter(|run| run.cause.is_scheduled());
        let first = open.map(|run| run.due).chain(status.next_run()).next();
        // If a scheduled time of the previous definition has already passed, it must still be
        // checked.
        let earlier = window.next.filter(|due| *due <= cx.wall());
        let is_first = window.posted.replace(Arc::clone(status)).is_none();
        window.later.clear();
        window.next = earlier.or(if is_first { first } else { status.next_run() });
        self.check_window(cx, name);
    }

    fn check_window(&mut self, cx: &mut Context<'_>, name: &JobName) {
        let within = self.script.on_time[name];
        let window = self
            .windows
            .get_mut(name)
            .expect("the job has an `on_time` assertion");
        while let Some(due) = window.next {
            let left = due.0 + within.as_millis() as i64 - cx.wall().0;
            if left > 0 {
                let token = self.agenda.add(Due::Window(name.clone()));
                return cx.wake_after(Duration::from_millis(left.unsigned_abs()), token);
            }
            if window.started.remove(&due) {
                window.kept += 1;
            } else {
                window.missed += 1;
                let at = format_utc(due);
                let why = why(cx, name.as_str(), due);
                let found = format!("the run of {name} at {at} has not started in time: {why}");
                cx.note(|| found.clone());
                window.first_miss.get_or_insert((cx.now(), found));
            }
            if window.later.is_empty() {
                // The calendar can only be iterated from the time of the post. Double the batch
                // size each time, to avoid quadratic work.
                let all = window.posted.iter().flat_map(|status| status.next_runs());
                let batch = (window.kept + window.missed) as usize;
                window.later = all.filter(|next| *next > due).take(batch).collect();
            }
            window.next = window.later.pop_front();
        }
    }
}

impl Users for JobUsers {
    type Logic = Jobs;
    type Settings = JobSettings;

    fn new(settings: &JobSettings, rng: Rng) -> JobUsers {
        let names = settings.script.on_time.keys();
        JobUsers {
            script: Arc::clone(&settings.script),
            retry_delay: settings.retry_delay,
            rng,
            agenda: Agenda::new(Due::Start),
            requests: Requests::new(),
            unposted: VecDeque::new(),
            jobs: BTreeMap::new(),
            windows: (names.map(|name| (name.clone(), Window::default()))).collect(),
            overlaps: Overlaps::new(&settings.script.no_overlap),
            submissions: Submissions::new(),
            bad_hosts: BadHosts::default(),
            refused: None,
            counts: BTreeMap::new(),
        }
    }

    fn config(&self) -> Config {
        Config {
            retry_delay: self.retry_delay,
            ..Config::default()
        }
    }

    fn config_for(&self, info: &FrameworkInfo) -> Config {
        Config {
            framework: Some(info.clone()),
            ..self.config()
        }
    }

    fn describe(&self, info: &mut FrameworkInfo) {
        super::describe_jobs(info);
    }

    fn on_wake(&mut self, cx: &mut Context<'_>, token: u64) {
        match self.agenda.take(token) {
            Some(Due::Start) => self.post(cx, &Arc::clone(&self.script).first),
            Some(Due::Post) => self.send_posts(cx),
            Some(Due::Window(name)) => self.check_window(cx, &name),
            Some(Due::GangExit(exit)) => self.submissions.end_gang(cx, &exit),
            None => {
                self.requests.send(cx);
                self.submissions.requests.send(cx);
            }
        }
    }

    fn on_answer(&mut self, cx: &mut Context<'_>, id: u64, result: Result<Answer, Failure>) {
        if self.submissions.requests.awaits(id) {
            return self.submissions.on_answer(cx, id, result);
        }
        // The job's scheduled times are read from the leader. If there is no leader any more, treat
        // the outcome as unknown, so that the post is retried.
        let result = result.and_then(|one| cx.leader().map(|_| one).ok_or(Failure::UnknownOutcome));
        let Some(answered) = self.requests.on_answer(cx, id, result) else {
            return;
        };
        let answer = answered.answer;
        let answer = answer.and_then(|answer| answer.map_err(|error| error.to_string()));
        // Only a refused post is a failure. A request without a label reports the result of an
        // asynchronous job, and may be refused because the run has already ended.
        if let (Err(why), Some(name)) = (answer, answered.label.first()) {
            self.refused.get_or_insert(Finding {
                demand: format!("deploy {name}"),
                found: format!("refused: {why}"),
                broken_at: Some(cx.now()),
            });
        }
        for name in &answered.label {
            if let Some(status) = cx.leader().and_then(|leader| leader.job(name.as_str())) {
                self.watch(cx, status);
            }
        }
    }

    fn on_output(&mut self, cx: &mut Context<'_>, _: u64, output: Output) {
        if let Output::Queue(queue::Output::Finished { id, counts }) = output {
            self.submissions.on_finished(cx, id, counts);
        }
        if let Output::Ended { record, .. } = output {
            let names: &[&str] = match record.outcome {
                Outcome::Succeeded => &["job_runs"],
                Outcome::Failed => &["job_runs", "job_runs_failed"],
                Outcome::Missed(_) => &["job_runs_missed"],
                Outcome::Skipped(_) => &[],
            };
            for name in names {
                *self.counts.entry(name).or_default() += record.count;
            }
        }
    }

    fn on_leader(&mut self, cx: &mut Context<'_>, term: u64) {
        cx.request_in(term, Request::Secrets(self.script.secrets.clone()));
        self.requests.on_leader(cx);
        self.submissions.on_leader(cx);
    }

    fn on_process_start(&mut self, cx: &mut Context<'_>, process: &Process) {
        if TaskKey::of(&process.task.task_id).is_some() {
            return self.start_member(cx, process);
        }
        let (due, name) = run_of(&process.task.task_id).expect("the scheduler has made the id");
        let (job, behaviour) = &self.jobs[name];
        let script = Script::parse(&job.command).ok();
        let mut program = super::program(behaviour, script, process, &mut self.rng);
        program.watch.completion = job.time_limit;
        self.bad_hosts.apply(process, &mut program);
        cx.run_program(process, program);
        if let Some(overlap) = self.overlaps.on_start(name, process) {
            cx.note(|| overlap);
        }
        if let Some(window) = self.windows.get_mut(name) {
            window.started.insert(due);
        }
    }

    fn on_process_end(&mut self, cx: &mut Context<'_>, process: &Process, status: Option<i32>) {
        let task_id = process.task.task_id.clone();
        if let Some(key) = TaskKey::of(&task_id) {
            return self.submissions.on_process_end(key, status);
        }
        let (_, name) = run_of(&task_id).expect("the scheduler has made the id");
        self.overlaps.on_end(name, process);
        let is_async = self.jobs[name].0.is_async;
        if is_async && let Some(status) = status {
            let request = Intent::Complete { task_id, status }.into();
            self.requests.push(cx, Vec::new(), request);
        }
    }

    fn on_cue(&mut self, cx: &mut Context<'_>, cue: Cue<'_>) {
        if let Cue::FailTasks(hosts, until) = cue {
            self.bad_hosts.add(hosts, until);
        }
        if let Cue::Step(index) = cue
            && let Some(jobs) = Arc::clone(&self.script).steps.get(&index)
        {
            cx.note(|| format!("deploy {}", counted(&jobs.len(), "job")));
            self.post(cx, jobs);
        }
        if let Cue::Step(index) = cue
            && let Some(work) = self.script.submissions.steps.get(&index)
        {
            self.submissions.submit(cx, work);
        }
    }

    fn missing(&self, cx: &Context<'_>) -> Option<String> {
        if !self.requests.is_empty() || !self.unposted.is_empty() {
            return Some("a job has not been accepted yet".into());
        }
        if let Some(missing) = self.submissions.missing(cx, &self.script.submissions) {
            return Some(missing);
        }
        let leader = cx.leader()?;
        let is_late = |why: &Waiting| {
            matches!(
                why,
                Waiting::Offer(_) | Waiting::Volume(_) | Waiting::Master | Waiting::Start { .. }
            )
        };
        let mut active = leader.jobs().filter(|status| !status.runs().is_empty());
        active.find_map(|status| {
            let name = &status.job().name;
            let mut reasons = leader.why_waiting(name.as_str()).into_iter();
            let why = reasons.find(is_late)?;
            Some(format!("a run of {name} waits. {why}"))
        })
    }

    fn findings(&self, cx: &Context<'_>) -> Vec<Finding> {
        let finding = |(name, window): (&JobName, &Window)| {
            // A run that has started is on time, even if its window is still open.
            let is_open = |due: &&Wall| window.next.is_some_and(|next| **due >= next);
            let kept = window.kept + window.started.iter().filter(is_open).count() as u64;
            let (broken_at, found) = match &window.first_miss {
                Some((at, what)) => {
                    let all = kept + window.missed;
                    (
                        Some(*at),
                        format!("{what}; {} of {all} were late", window.missed),
                    )
                }
                None if kept == 0 => {
                    let found = "no run was due in time: a run begins at 2026-01-01T00:00:00Z";
                    (Some(cx.now()), found.into())
                }
                None => (None, format!("{} started in time", counted(&kept, "run"))),
            };
            let within = show_duration(self.script.on_time[name]);
            Finding {
                demand: format!("on_time: {name} {within}"),
                found,
                broken_at,
            }
        };
        let windows = self.windows.iter().map(finding);
        let all = super::hints(&self.script.hints).chain(self.refused.clone());
        let overlaps = self.overlaps.findings(cx.now());
        let submissions = self.submissions.findings(cx, &self.script.submissions);
        let all = all.chain(windows).chain(overlaps);
        all.chain(submissions).collect()
    }

    fn count(&self, name: &str) -> u64 {
        self.counts.get(name).copied().unwrap_or(0)
    }
}
