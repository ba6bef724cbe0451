//! The users of the queue. They submit single members, arrays and gangs, repeat submissions, cancel
//! and retry them, and run a few jobs beside them. In the end, each member must have its result.

mod attempts;
mod deadlines;
mod draw;
mod jobs;
mod order;
mod promises;
mod results;

use super::{Verdict, pick, require, seconds};
use crate::own::requests::{RETRY, Requests};
use attempts::Attempts;
use deadlines::Deadlines;
use draw::Work;
use jobs::OneOffJobs;
use order::Launch;
use promises::Promise;
use results::MemberResult;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tepui_core::message::scheduler::Call;
use tepui_core::model::{FrameworkInfo, OfferOperation};
use tepui_core::rng::Rng;
use tepui_core::scheduler::replicated::Failure;
use tepui_core::time::Wall;
use tepui_jobs::{Answer, Config, Done, Error, Intent, Jobs, Output};
use tepui_queue::{self as queue, Order, Queue, SubmissionId, TaskKey};
use tepui_sim::replicated::{Process, Users};

type Context<'a> = tepui_sim::replicated::Context<'a, Jobs>;

const LOOK_EVERY: Duration = Duration::from_millis(500);

/// The settings that a scenario can change. Plain numbers other than `requests` are percentages.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Settings {
    /// How many requests the users send at most.
    requests: u64,
    /// The mean time between two requests.
    every: Duration,
    /// The longest time that a member runs.
    longest: Duration,
    /// Submissions with an array.
    arrays: u64,
    /// Submissions for several hosts.
    gangs: u64,
    /// Submissions with a time limit.
    limits: u64,
    /// Submissions that accept revocable resources.
    revocable: u64,
    /// Requests that cancel a submission.
    cancels: u64,
    /// Requests that retry the failed and cancelled members of a submission.
    retries: u64,
    /// Requests that repeat a submission.
    repeats: u64,
    /// Requests that run a job instead.
    jobs: u64,
    /// Runs in which the users only compete with one large array each.
    shares: u64,
    /// How much later than promised a member may be launched. A promise excludes the time to stop
    /// the tasks before it: 3 s of grace at a time limit, 3 s more for an eviction or for the rest
    /// of a gang, 1 s until an eviction, and one cycle.
    after_promise: Duration,
    /// The same for the time at which time limits make room. The queue may also need 6 s to correct
    /// its picture of the cluster.
    after_limits: Duration,
}

impl Default for Settings {
    fn default() -> Settings {
        Settings {
            requests: 12,
            every: Duration::from_millis(1_500),
            longest: Duration::from_secs(14),
            arrays: 30,
            gangs: 25,
            limits: 70,
            revocable: 15,
            cancels: 8,
            retries: 10,
            repeats: 8,
            jobs: 10,
            shares: 12,
            after_promise: Duration::from_secs(8),
            after_limits: Duration::from_secs(14),
        }
    }
}

/// What a user knows about one submission.
#[derive(Debug)]
struct Submitted {
    work: Work,
    /// The id, once a response or a stored state has shown it.
    id: Option<SubmissionId>,
    results: BTreeMap<u32, MemberResult>,
    /// Whether a user has ever asked to cancel it.
    has_cancel: bool,
    /// Whether it is known to be cancelled.
    is_cancelled: bool,
    /// How many requests to retry it have no response yet.
    open_retries: u32,
    accepted_at: Option<Wall>,
    /// Whether some agents had not registered then, so that it could seem never to fit.
    lacked_agents: bool,
    has_launched: bool,
    is_finished: bool,
}

/// What a request is for. The strings are names of submissions.
#[derive(Debug)]
enum Purpose {
    Submit(String),
    Cancel(String),
    Retry(String),
    Job,
}

#[derive(Debug)]
pub(crate) struct Submitters {
    settings: Settings,
    config: queue::Config,
    rng: Rng,
    requests: Requests<Jobs, Purpose>,
    requests_left: u64,
    next_request_at: Duration,
    compares_shares: bool,
    /// The arrays that are not submitted yet, if shares are compared.
    arrays: Vec<Work>,
    /// By name.
    submitted: BTreeMap<String, Submitted>,
    attempts: Attempts,
    deadlines: Deadlines,
    jobs: OneOffJobs,
    promise: Option<Promise>,
    /// The time of the last arrival, launch or end. The queue computes its order for that time.
    last_event_at: Wall,
    /// The submissions that were first when the queue evicted a member, with the latest such time.
    evicted_for: BTreeMap<SubmissionId, Duration>,
    /// The submissions with an attempt that has failed.
    have_failed: BTreeSet<SubmissionId>,
    has_had_quota: bool,
    /// How many processes other than the queue's had started at the last look.
    foreign_starts: u64,
    /// When something outside the queue last may have delayed its first submission.
    disturbed_at: Wall,
}

fn enforce(cx: &mut Context<'_>, verdict: Verdict) {
    if let Err((invariant, found)) = verdict {
        cx.violate(invariant, found);
    }
}

impl Submitted {
    fn set_id(&mut self, id: SubmissionId) -> Verdict {
        let known = *self.id.get_or_insert(id);
        require(known == id, "queue.submissions-are-stored-once", || {
            format!("{} has the ids {known} and {id}", self.work.submission.name)
        })
    }
}

impl Submitters {
    fn submit(&mut self, cx: &mut Context<'_>, work: Work) {
        let name = work.submission.name.clone();
        cx.note(|| {
            let one = &work.submission;
            format!(
                "{} submits {name}: members {}, hosts {}, {:?}, limit {:?}",
                one.owner,
                one.indices(),
                one.hosts,
                work.size,
                one.time_limit()
            )
        });
        let request = Intent::Queue(queue::Request::Submit(Arc::clone(&work.submission))).into();
        self.submitted.entry(name.clone()).or_insert(Submitted {
            work,
            id: None,
            results: BTreeMap::new(),
            has_cancel: false,
            is_cancelled: false,
            open_retries: 0,
            accepted_at: None,
            lacked_agents: false,
            has_launched: false,
            is_finished: false,
        });
        self.requests.push(cx, Purpose::Submit(name), request);
    }

    fn cancel(&mut self, cx: &mut Context<'_>, name: String) {
        let submitted = self.submitted.get_mut(&name).expect("it was submitted");
        if let Some(id) = submitted.id {
            cx.note(|| format!("cancel {name}"));
            submitted.has_cancel = true;
            let request = Intent::Queue(queue::Request::Cancel(id)).into();
            self.requests.push(cx, Purpose::Cancel(name), request);
        }
    }

    fn retry(&mut self, cx: &mut Context<'_>, name: String) {
        let submitted = self.submitted.get_mut(&name).expect("it was submitted");
        if let Some(id) = submitted.id {
            cx.note(|| format!("retry {name}"));
            submitted.open_retries += 1;
            submitted.reopen();
            let request = Intent::Queue(queue::Request::Retry(id)).into();
            self.requests.push(cx, Purpose::Retry(name), request);
        }
    }

    fn send_next(&mut self, cx: &mut Context<'_>) {
        if self.compares_shares {
            if self.submitted.is_empty() {
                self.arrays = draw::shares(cx, &mut self.rng);
            }
            let work = self.arrays.pop().expect("a request is left");
            self.requests_left = self.arrays.len() as u64;
            return self.submit(cx, work);
        }
        self.requests_left -= 1;
        let names: Vec<String> = self.submitted.keys().cloned().collect();
        let mut drawn = self.rng.below(100);
        let mut is_drawn = |share: u64| {
            let is_within = drawn < share;
            drawn = drawn.saturating_sub(share);
            is_within && !names.is_empty()
        };
        if is_drawn(self.settings.cancels) {
            let name = pick(&mut self.rng, &names);
            self.cancel(cx, name);
        } else if is_drawn(self.settings.retries) {
            let has_failures = |name: &&String| {
                let mut results = self.submitted[*name].results.values();
                results.any(|(state, _)| *state != queue::MemberState::Succeeded)
            };
            let name = names.iter().find(has_failures).unwrap_or(&names[0]);
            self.retry(cx, name.clone());
        } else if is_drawn(self.settings.repeats) {
            let name = pick(&mut self.rng, &names);
            self.submit(cx, self.submitted[&name].work.clone());
        } else if is_drawn(self.settings.jobs) {
            for request in self.jobs.draw(cx, &mut self.rng) {
                self.requests.push(cx, Purpose::Job, request);
            }
        } else {
            let name = format!("s{}", names.len() + 1);
            let work = draw::any(cx, &mut self.rng, &self.settings, &name);
            self.submit(cx, work);
        }
    }

    /// Checks a state of the queue that is stored, and so outlasts this leader.
    fn check_stored(&mut self, cx: &mut Context<'_>, queue: &Queue) -> Verdict {
        let mut hopeless = Vec::new();
        let mut waiting_gangs = 0;
        let mut stored = 0;
        let mut largest_gang = 1;
        for summary in queue.summaries() {
            let name = &summary.submission.name;
            let submitted = self
                .submitted
                .get_mut(name)
                .expect("only these users submit");
            stored += 1;
            if summary.counts.running > 0 {
                largest_gang = largest_gang.max(summary.submission.hosts as usize);
            }
            submitted.set_id(summary.id)?;
            if !submitted.is_finished || !summary.counts.is_finished() {
                submitted.check_members(cx, queue, &summary, &mut self.attempts)?;
            }
            if summary.counts.waiting > 0 && summary.never_fits && !submitted.work.fits {
                hopeless.push(name.clone());
            }
            if summary.counts.waiting > 0 && summary.submission.hosts > 1 && submitted.work.fits {
                waiting_gangs += 1;
            }
        }
        // A gang that starts below the limit starts with all its tasks.
        let most = self.config.tasks_max - 1 + largest_gang;
        let tasks = queue.tasks().count();
        require(tasks <= most, "queue.tasks-are-limited", || {
            format!("{tasks} tasks run, and {most} are allowed")
        })?;
        if waiting_gangs > 1 {
            cx.probe("queue.gangs-compete");
        }
        let known = self
            .submitted
            .values()
            .filter(|one| one.id.is_some())
            .count();
        require(stored == known, "queue.submissions-are-stored-once", || {
            format!("{known} submissions were accepted, but {stored} are stored")
        })?;
        if cx.is_healed() && self.requests.is_empty() {
            for name in hopeless {
                cx.probe("queue.never-fits");
                self.cancel(cx, name);
            }
        }
        Ok(())
    }

    fn look(&mut self, cx: &mut Context<'_>) -> Verdict {
        self.attempts.run_gangs(cx, &mut self.rng)?;
        let quotas = cx.leading().map(|leading| &leading.operator_state().quotas);
        self.has_had_quota |= quotas.is_some_and(|quotas| !quotas.is_empty());
        let Some(queue) = cx.leader().map(Jobs::queue) else {
            return Ok(());
        };
        if cx.is_stored() {
            self.check_stored(cx, queue)?;
        }
        self.check_deadlines(cx, queue)?;
        self.check_promise(cx, queue)
    }

    fn on_done(&mut self, cx: &mut Context<'_>, purpose: &Purpose, answer: Answer) -> Verdict {
        let submitted = match purpose {
            Purpose::Submit(name) | Purpose::Cancel(name) | Purpose::Retry(name) => {
                self.submitted.get_mut(name).expect("it was submitted")
            }
            Purpose::Job => {
                let refusal = |error: Error| ("queue.requests-are-accepted", error.to_string());
                return answer.map(drop).map_err(refusal);
            }
        };
        if matches!(purpose, Purpose::Retry(_)) {
            submitted.open_retries -= 1;
            submitted.reopen();
        }
        match answer {
            Ok(Done::Queue(queue::Done::Submitted { id, is_repeat })) => {
                if is_repeat {
                    cx.probe("queue.submission-repeated");
                }
                return submitted.set_id(id);
            }
            Ok(Done::Queue(queue::Done::Cancelled { members })) => {
                submitted.is_cancelled = members > 0 && submitted.open_retries == 0;
            }
            Ok(Done::Queue(queue::Done::Retried { members: 1.. })) => cx.probe("queue.retried"),
            Ok(_) | Err(Error::Queue(queue::Error::Cancelling(_))) => {}
            Err(error) => return Err(("queue.requests-are-accepted", error.to_string())),
        }
        Ok(())
    }

    fn on_event(&mut self, cx: &mut Context<'_>, queue: &Queue, event: &queue::Output) -> Verdict {
        let name_of = |id| {
            queue
                .summary(id)
                .map(|summary| summary.submission.name.clone())
        };
        match *event {
            queue::Output::Launched { id, at, passed, .. } => {
                let name = name_of(id).expect("no submission is deleted");
                let submitted = self.submitted.get_mut(&name).expect("it was submitted");
                submitted.has_launched = true;
                require(!submitted.is_cancelled, "queue.results-are-true", || {
                    format!("{name} is cancelled, but launches a member")
                })?;
                self.check_order(cx, queue, &Launch { id, at, passed })
            }
            queue::Output::Ended {
                id,
                index,
                attempt,
                how,
                state,
            } => {
                let real = self.attempts.get((id, index, attempt));
                let is_preempted =
                    real.is_some_and(|real| real.is_preempted || real.is_drained(cx));
                results::check_ending(cx, how, is_preempted)?;
                self.attempts.on_ending((id, index, attempt), how)?;
                if how == queue::Ending::Failed {
                    self.have_failed.insert(id);
                }
                let name = name_of(id).expect("no submission is deleted");
                let submitted = self.submitted.get_mut(&name).expect("it was submitted");
                submitted.on_state(index, (state, attempt))
            }
            queue::Output::Submitted { id } => {
                let name = name_of(id).expect("no submission is deleted");
                let submitted = self.submitted.get_mut(&name).expect("it was submitted");
                let registered = cx.leading().map_or(0, |one| one.known_agents().count());
                submitted.lacked_agents = registered < cx.agents().count();
                submitted.accepted_at = Some(cx.wall());
                submitted.set_id(id)
            }
            queue::Output::Finished { .. } => Ok(()),
        }
    }
}

impl Users for Submitters {
    type Logic = Jobs;
    type Settings = Settings;

    fn new(settings: &Settings, mut rng: Rng) -> Submitters {
        let compares_shares = rng.chance(settings.shares.min(100), 100);
        let mut config = queue::Config::default();
        if !compares_shares {
            config.order = pick(&mut rng, &[Order::Fair, Order::Fair, Order::Arrival]);
            config.ageing = pick(&mut rng, &[config.ageing, settings.longest / 2]);
            let mut limits = rng.fork("limits");
            config.half_life = pick(&mut limits, &[config.half_life, settings.longest]);
            if limits.chance(1, 10) {
                // The largest gang has three tasks.
                config.tasks_max = pick(&mut limits, &[3, 4]);
            }
        }
        Submitters {
            settings: settings.clone(),
            config,
            requests: Requests::new(),
            requests_left: settings.requests - rng.below(settings.requests / 2 + 1),
            next_request_at: seconds(&mut rng, 0, 2),
            compares_shares,
            arrays: Vec::new(),
            submitted: BTreeMap::new(),
            attempts: Attempts::default(),
            deadlines: Deadlines::default(),
            jobs: OneOffJobs::default(),
            promise: None,
            last_event_at: Wall(0),
            evicted_for: BTreeMap::new(),
            have_failed: BTreeSet::new(),
            has_had_quota: false,
            foreign_starts: 0,
            disturbed_at: Wall(0),
            rng,
        }
    }

    fn config(&self) -> Config {
        Config {
            queue: self.config.clone(),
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
        crate::own::describe_jobs(info);
    }

    fn on_wake(&mut self, cx: &mut Context<'_>, token: u64) {
        if token == RETRY {
            return self.requests.send(cx);
        }
        cx.wake_after(LOOK_EVERY, 0);
        while self.requests_left > 0 && cx.now() >= self.next_request_at {
            self.next_request_at += self.rng.between(Duration::ZERO, 2 * self.settings.every);
            self.send_next(cx);
        }
        let verdict = self.look(cx);
        enforce(cx, verdict);
    }

    fn on_answer(&mut self, cx: &mut Context<'_>, id: u64, result: Result<Answer, Failure>) {
        let Some(answered) = self.requests.on_answer(cx, id, result) else {
            return;
        };
        if answered.was_repeated && matches!(answered.label, Purpose::Submit(_)) {
            cx.probe("queue.response-lost");
        }
        let verdict = match answered.answer {
            Ok(answer) => self.on_done(cx, &answered.label, answer),
            Err(full) => Err(("queue.requests-are-accepted", full)),
        };
        enforce(cx, verdict);
    }

    fn on_output(&mut self, cx: &mut Context<'_>, term: u64, output: Output) {
        // A deposed leader may publish its events after those of its successor.
        let Some(leader) = cx.leader().filter(|_| cx.term() == Some(term)) else {
            return;
        };
        let verdict = match &output {
            Output::Queue(event) => {
                let verdict = self.on_event(cx, leader.queue(), event);
                if !matches!(event, queue::Output::Finished { .. }) {
                    self.last_event_at = cx.wall();
                }
                verdict
            }
            Output::Ended { job, record } => OneOffJobs::on_result(cx, job, record),
            _ => Ok(()),
        };
        enforce(cx, verdict);
    }

    fn on_call(&mut self, cx: &mut Context<'_>, _term: u64, call: &Call) {
        match call {
            Call::Accept { operations, .. } => {
                for task in operations.iter().flat_map(OfferOperation::tasks) {
                    if let Some(key) = TaskKey::of(&task.task_id) {
                        let work = &self.submitted[&task.name].work;
                        let verdict = self.attempts.on_launch(cx.now(), key, task, work);
                        enforce(cx, verdict);
                    }
                }
            }
            Call::Kill { task_id, .. } => {
                if let Some(key) = TaskKey::of(task_id) {
                    self.attempts.on_kill(key);
                    if let Some(leader) = cx.leader() {
                        self.note_kill(cx, leader.queue(), key);
                    }
                }
            }
            _ => {}
        }
    }

    fn on_leader(&mut self, cx: &mut Context<'_>, _term: u64) {
        if !cx.processes().is_empty() {
            cx.probe("queue.failover-while-members-run");
        }
        self.requests.on_leader(cx);
    }

    fn on_handled(&mut self, cx: &mut Context<'_>) {
        if let Some(leader) = cx.leader()
            && cx.is_calm()
            // An expected start does not count the wait for the limit on tasks.
            && self.config.tasks_max == queue::Config::default().tasks_max
        {
            self.note_promise(cx, leader.queue());
        }
    }

    fn on_process_start(&mut self, cx: &mut Context<'_>, process: &Process) {
        let task = &process.task;
        let verdict = if TaskKey::of(&task.task_id).is_some() {
            let work = &self.submitted[&task.name].work;
            self.attempts.on_start(cx, &mut self.rng, process, work);
            let accepts_revocable = work.submission.template.needs.accepts_revocable;
            jobs::check_resources(cx, task, work.size, accepts_revocable)
        } else {
            self.jobs.on_start(cx, task)
        };
        enforce(cx, verdict);
    }

    fn on_process_end(&mut self, cx: &mut Context<'_>, process: &Process, status: Option<i32>) {
        if TaskKey::of(&process.task.task_id).is_some() {
            self.attempts.on_end(cx, process, status);
        }
    }

    fn missing(&self, cx: &Context<'_>) -> Option<String> {
        if self.requests_left > 0 || !self.requests.is_empty() {
            return Some("a request has no response yet".into());
        }
        let leader = cx.leader()?;
        if let Some((name, open)) = self.submitted.iter().find(|(_, one)| !one.is_finished) {
            // Only explain the wait if nothing runs, because this is called often.
            let id = open.id.filter(|_| cx.processes().is_empty());
            let why = id.and_then(|id| leader.why_submission_waits(id));
            let why = why.map_or_else(|| "members run".into(), |why| why.to_string());
            return Some(format!("{name} has not finished: {why}"));
        }
        if let Some(status) = leader.jobs().find(|status| !status.runs().is_empty()) {
            return Some(format!("{} has not finished", status.job().name));
        }
        let task_id = cx.processes().keys().next()?;
        Some(format!("{task_id} outlives its submission"))
    }
}
