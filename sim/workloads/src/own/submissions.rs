//! The simulated users of the queue: they execute the `submit` steps, simulate the commands, and
//! check `expect.submissions`.

use super::bad_hosts::BadHosts;
use super::requests::Requests;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tepui_core::ids::TaskId;
use tepui_core::rng::Rng;
use tepui_core::scheduler::replicated::Failure;
use tepui_jobs::{Answer, Done, Intent, Jobs};
use tepui_queue::{self as queue, Counts, Submission, SubmissionId, TaskKey};
use tepui_sim::replicated::{Finding, Process};
use tepui_sim::scenario::{Behaviour, ExpectedSubmission};
use tepui_sim::units::show_duration;

type Context<'a> = tepui_sim::replicated::Context<'a, Jobs>;

/// A submission, and how its command behaves.
#[derive(Clone, Debug)]
pub struct Work {
    /// What is sent to the queue.
    pub submission: Submission,
    /// It has `runs_for`.
    pub behaviour: Behaviour,
}

/// The validated `submit` steps of a scenario, and their assertions.
#[derive(Debug, Default)]
pub struct SubmissionScript {
    /// By the index of the step in the scenario. All names differ.
    pub steps: BTreeMap<usize, Work>,
    /// By the name of the submission.
    pub expected: BTreeMap<String, ExpectedSubmission>,
}

/// One execution of a `submit` step.
#[derive(Debug)]
struct Submitted {
    name: String,
    at: Duration,
    id: Option<SubmissionId>,
    refusal: Option<String>,
}

/// What has happened to a submission.
#[derive(Clone, Copy, Debug, Default)]
struct Progress {
    started: Option<Duration>,
    finished: Option<(Duration, Counts)>,
    interruptions: u64,
}

/// The submission, the member and the number of an attempt.
pub(super) type Attempt = (SubmissionId, u32, u32);

/// The end of the command of a gang.
#[derive(Debug)]
pub(super) struct GangExit {
    attempt: Attempt,
    pub at: Duration,
    status: i32,
}

#[derive(Debug)]
pub(super) struct Submissions {
    /// Each request is labelled with its index in `submitted`.
    pub requests: Requests<Jobs, usize>,
    submitted: Vec<Submitted>,
    progress: BTreeMap<SubmissionId, Progress>,
    /// The running tasks of each attempt, by rank.
    running: BTreeMap<Attempt, BTreeMap<u32, TaskId>>,
}

impl Submissions {
    pub fn new() -> Submissions {
        Submissions {
            requests: Requests::new(),
            submitted: Vec::new(),
            progress: BTreeMap::new(),
            running: BTreeMap::new(),
        }
    }

    pub fn submit(&mut self, cx: &mut Context<'_>, work: &Work) {
        let number = self.submitted.len();
        let mut submission = work.submission.clone();
        // The key makes it harmless to repeat the request after a failover.
        submission.key = Some(number.to_string());
        cx.note(|| format!("submit {}", submission.name));
        self.submitted.push(Submitted {
            name: submission.name.clone(),
            at: cx.now(),
            id: None,
            refusal: None,
        });
        let request = Intent::Queue(queue::Request::Submit(Arc::new(submission))).into();
        self.requests.push(cx, number, request);
    }

    pub fn on_answer(&mut self, cx: &mut Context<'_>, id: u64, result: Result<Answer, Failure>) {
        let Some(answered) = self.requests.on_answer(cx, id, result) else {
            return;
        };
        let submitted = &mut self.submitted[answered.label];
        match answered.answer {
            Ok(Ok(Done::Queue(queue::Done::Submitted { id, .. }))) => submitted.id = Some(id),
            Ok(Ok(other)) => unreachable!("{other:?} does not answer a submission"),
            Ok(Err(error)) => submitted.refusal = Some(error.to_string()),
            Err(full) => submitted.refusal = Some(full),
        }
    }

    pub fn on_finished(&mut self, cx: &mut Context<'_>, id: SubmissionId, counts: Counts) {
        let progress = self.progress.entry(id).or_default();
        if progress.finished.is_none() {
            progress.finished = Some((cx.now(), counts));
            cx.note(|| format!("submission {id} has finished: {}", successes(counts)));
        }
    }

    pub fn on_leader(&mut self, cx: &mut Context<'_>) {
        self.requests.on_leader(cx);
        // The previous leader may have stored an end without reporting it.
        for summary in cx.leader().iter().flat_map(|one| one.queue().summaries()) {
            if summary.counts.is_finished() {
                self.on_finished(cx, summary.id, summary.counts);
            }
        }
    }

    /// Simulates the command of a task. If that completes a gang, the caller must pass the result
    /// to [`Self::end_gang`] at its time.
    pub fn on_process_start(
        &mut self,
        cx: &mut Context<'_>,
        process: &Process,
        work: &Work,
        bad_hosts: &BadHosts,
        rng: &mut Rng,
    ) -> Option<GangExit> {
        let task_id = &process.task.task_id;
        let key = TaskKey::of(task_id)?;
        let attempt = (key.id, key.index, key.attempt);
        let ranks = self.running.entry(attempt).or_default();
        ranks.insert(key.rank, task_id.clone());
        let hosts = work.submission.hosts as usize;
        let is_whole = ranks.len() == hosts;
        if is_whole {
            let progress = self.progress.entry(key.id).or_default();
            progress.started.get_or_insert(cx.now());
        }
        let mut program = super::program(&work.behaviour, None, process, rng);
        program.watch.completion = work.submission.time_limit();
        // The command of a gang starts only when all of its tasks run.
        let exit_of_gang = program.exit.take_if(|_| hosts > 1);
        bad_hosts.apply(process, &mut program);
        cx.run_program(process, program);
        let (at, status) = exit_of_gang?;
        is_whole.then_some(GangExit {
            attempt,
            at,
            status,
        })
    }

    pub fn end_gang(&self, cx: &mut Context<'_>, exit: &GangExit) {
        for (rank, task_id) in self.running.get(&exit.attempt).into_iter().flatten() {
            cx.end_process(task_id, if *rank == 0 { exit.status } else { 0 });
        }
    }

    pub fn on_process_end(&mut self, key: TaskKey, status: Option<i32>) {
        // The first task that ends decides the attempt, because the queue then kills the others.
        let is_first = self
            .running
            .remove(&(key.id, key.index, key.attempt))
            .is_some();
        if is_first && !matches!(status, Some(0 | 1)) {
            self.progress.entry(key.id).or_default().interruptions += 1;
        }
    }

    fn progress_of(&self, submitted: &Submitted) -> Progress {
        let progress = submitted.id.and_then(|id| self.progress.get(&id));
        progress.copied().unwrap_or_default()
    }

    /// Describes a submission that is stuck, or whose deadline may still be met.
    pub fn missing(&self, cx: &Context<'_>, script: &SubmissionScript) -> Option<String> {
        if !self.requests.is_empty() {
            return Some("a submission has not been accepted yet".into());
        }
        let mut accepted = self.submitted.iter().filter(|one| one.id.is_some());
        let open = accepted.find(|submitted| {
            let progress = self.progress_of(submitted);
            let expected = script.expected.get(&submitted.name);
            let expected = expected.copied().unwrap_or_default();
            let mut deadline = expected.succeeds_within;
            if progress.started.is_none() {
                deadline = deadline.max(expected.starts_within);
            }
            let is_undecided = deadline.is_some_and(|it| cx.now() <= submitted.at + it.0);
            progress.finished.is_none() && (is_undecided || self.running.is_empty())
        })?;
        Some(format!("{} has not finished{}", open.name, why(cx, open)))
    }

    pub fn findings(&self, cx: &Context<'_>, script: &SubmissionScript) -> Vec<Finding> {
        let mut findings = Vec::new();
        let mut all = self.submitted.iter();
        if let Some((refused, why)) = all.find_map(|one| Some((one, one.refusal.as_ref()?))) {
            findings.push(Finding {
                demand: format!("submit {}", refused.name),
                found: format!("refused: {why}"),
                broken_at: Some(refused.at),
            });
        }
        for (name, expected) in &script.expected {
            let checks = [
                expected.starts_within.map(|it| Check::Starts(it.0)),
                expected.succeeds_within.map(|it| Check::Succeeds(it.0)),
                expected.interruptions.map(Check::Interruptions),
            ];
            let checks = checks.into_iter().flatten();
            findings.extend(checks.map(|check| self.finding(cx, name, check)));
        }
        findings
    }

    /// If the step was repeated, the result is that of the first submission that fails the check,
    /// or else that of the last one.
    fn finding(&self, cx: &Context<'_>, name: &str, check: Check) -> Finding {
        let mut finding = Finding {
            demand: format!("submissions: {name} {}", check.name()),
            found: "it was never submitted".into(),
            broken_at: Some(cx.now()),
        };
        for submitted in self.submitted.iter().filter(|one| one.name == name) {
            (finding.broken_at, finding.found) =
                check.judge(cx, submitted, self.progress_of(submitted));
            if finding.broken_at.is_some() {
                break;
            }
        }
        finding
    }
}

fn successes(counts: Counts) -> String {
    format!("{} of {} succeeded", counts.succeeded, counts.total())
}

/// The queue's explanation of why a submission waits, prefixed with a colon.
fn why(cx: &Context<'_>, submitted: &Submitted) -> String {
    let wait = cx.leader().zip(submitted.id);
    let wait = wait.and_then(|(leader, id)| leader.why_submission_waits(id));
    wait.map_or(String::new(), |wait| format!(": {wait}"))
}

/// One key of an [`ExpectedSubmission`].
#[derive(Clone, Copy)]
enum Check {
    Starts(Duration),
    Succeeds(Duration),
    Interruptions(u64),
}

impl Check {
    fn name(self) -> String {
        match self {
            Check::Starts(within) => format!("starts_within {}", show_duration(within)),
            Check::Succeeds(within) => format!("succeeds_within {}", show_duration(within)),
            Check::Interruptions(most) => format!("interruptions {most}"),
        }
    }

    /// When the check first failed, and what was observed.
    fn judge(
        self,
        cx: &Context<'_>,
        submitted: &Submitted,
        progress: Progress,
    ) -> (Option<Duration>, String) {
        let timed = |at: Duration, within: Duration| {
            let deadline = submitted.at + within;
            let found = format!("after {}", show_duration(at - submitted.at));
            ((at > deadline).then_some(deadline), found)
        };
        let never = |verb: &str| {
            let found = format!("it has not {verb}{}", why(cx, submitted));
            (Some(cx.now()), found)
        };
        match (self, progress.started, progress.finished) {
            (Check::Succeeds(_), _, None) => never("finished"),
            (Check::Succeeds(_), _, Some((at, counts))) if counts.succeeded < counts.total() => {
                (Some(at), successes(counts))
            }
            (Check::Succeeds(within), _, Some((at, _))) => timed(at, within),
            (_, None, _) => never("started"),
            (Check::Starts(within), Some(at), _) => timed(at, within),
            (Check::Interruptions(most), Some(_), _) => {
                let count = progress.interruptions;
                ((count > most).then(|| cx.now()), count.to_string())
            }
        }
    }
}
