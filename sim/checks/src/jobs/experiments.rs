//! Tests requests whose effects the job models do not track. They are sent to a throwaway scheduler
//! that is restored from the stored entries, so they can be tried in every state of a run without
//! changing it.

use super::draw::{pick, trigger};
use super::series::{Period, Series, UTC};
use super::{Broken, plans, require};
use crate::successor;
use std::sync::Arc;
use tepui_core::ids::TaskId;
use tepui_core::model::{Source, TaskState, TaskStatus};
use tepui_core::rng::Rng;
use tepui_core::scheduler::Event;
use tepui_core::scheduler::replicated::{Entries, Replicated, Step};
use tepui_core::time::{Now, Wall};
use tepui_jobs::{
    After, Answer, Cause, Config, Error, Intent, Job, JobName, JobStatus, Jobs, Orphans, Outcome,
    Output, Phase, Trigger,
};
use tepui_queue::{self as queue, Submission};

const PURPOSE: &str = "jobs.requests-achieve-their-purpose";
const CONTINUES: &str = "jobs.a-new-leader-continues";

const HISTORY: usize = 3;
const DISABLED_AFTER: u64 = 2;

struct Experiment {
    jobs: Jobs,
    entries: Entries,
    now: Now,
}

fn config() -> Config {
    Config {
        history: HISTORY,
        disable_after_failures: DISABLED_AFTER,
        ..Config::default()
    }
}

fn post(job: Job) -> Intent {
    Intent::Post(vec![job.into()])
}

/// Compares `live` with a scheduler restored from `entries`, and runs one experiment on the
/// restored scheduler. `entries` must contain all writes of `live`.
pub(super) fn run(live: &Jobs, entries: Entries, now: Now, rng: &mut Rng) -> Result<(), Broken> {
    let config = config();
    let successor_of = |jobs: &Jobs, entries: &Entries| {
        let next = successor::restore(&config, now, entries).map_err(|why| (CONTINUES, why))?;
        successor::compare_jobs(jobs, &next).map_err(|found| (CONTINUES, found))?;
        Ok(next)
    };
    let mut experiment = Experiment {
        jobs: successor_of(live, &entries)?,
        entries,
        now,
    };
    experiment.step(|jobs, step| jobs.on_tick(now, step));
    let all: Vec<Arc<JobStatus>> = experiment.jobs.jobs().cloned().collect();
    if all.is_empty() {
        return Ok(());
    }
    let status = pick(rng, &all);
    let is_running = |one: &&Arc<JobStatus>| running_task(one).is_some();
    let busy = all.iter().find(is_running).unwrap_or(status);
    match rng.below(8) {
        0 => experiment.mark_success(status)?,
        1 => experiment.kill_all(&all)?,
        2 => experiment.delete(status)?,
        3 => experiment.reschedule(status)?,
        4 => experiment.report(busy, *pick(rng, &[0, 7]), rng.chance(1, 2))?,
        5 => experiment.fail(busy)?,
        6 => experiment.submit(status)?,
        _ => experiment.ask_for_the_impossible(status)?,
    }
    successor_of(&experiment.jobs, &experiment.entries).map(drop)
}

/// The first run and its task, if that task is running normally.
fn running_task(status: &JobStatus) -> Option<(u64, TaskId)> {
    let run = status.runs().first()?;
    if run.phase != Phase::Running || run.is_killed {
        return None;
    }
    Some((run.id, run.current()?.task_id.clone()))
}

impl Experiment {
    fn step<T>(&mut self, act: impl FnOnce(&mut Jobs, &mut Step<Output>) -> T) -> T {
        let mut step = Step::default();
        let result = act(&mut self.jobs, &mut step);
        successor::store(&mut self.entries, &step);
        result
    }

    fn answer(&mut self, intent: Intent) -> Answer {
        let now = self.now;
        self.step(|jobs, step| jobs.on_request(now, intent.into(), step))
    }

    fn request(&mut self, intent: Intent) -> Result<(), Broken> {
        plans::check(&self.jobs, self.now, &intent)?;
        plans::check_next_leader(&self.jobs, &config(), &self.entries, self.now, &intent)?;
        match self.answer(intent) {
            Ok(_) => Ok(()),
            Err(error) => Err((PURPOSE, format!("a valid request is rejected: {error}"))),
        }
    }

    fn end_task(&mut self, task_id: &TaskId, state: TaskState) {
        let now = self.now;
        let status = Arc::new(TaskStatus {
            task_id: task_id.clone(),
            state,
            source: Source::Executor,
            reason: None,
            message: String::new(),
            agent_id: None,
            executor_id: None,
            timestamp: now.wall,
            update_id: None,
            healthy: None,
            data: Arc::default(),
            unreachable_at: None,
            verbatim: Arc::default(),
            end_cause: None,
        });
        self.step(|jobs, step| jobs.on_event(now, &Event::Update { status }, step));
    }

    /// Checks the job's status. `what` describes the expected behaviour, for the error message.
    fn expect(
        &self,
        name: &JobName,
        what: &str,
        holds: impl FnOnce(&JobStatus) -> bool,
    ) -> Result<(), Broken> {
        let status = self.jobs.job(name.as_str());
        require(status.is_some_and(|one| holds(one)), PURPOSE, || {
            format!("on a copy of the scheduler, {name} should {what}: {status:?}")
        })
    }

    fn children(&self, name: &JobName) -> Vec<Arc<JobStatus>> {
        let is_child = |one: &&Arc<JobStatus>| one.job().trigger.parents().any(|it| it == name);
        self.jobs.jobs().filter(is_child).cloned().collect()
    }

    fn mark_success(&mut self, before: &JobStatus) -> Result<(), Broken> {
        let name = &before.job().name;
        let children = self.children(name);
        let tasks = self.jobs.tasks();
        self.request(Intent::MarkSuccess { name: name.clone() })?;
        self.expect(name, "count a success", |after| {
            let counters = after.counters();
            counters.success_count == before.counters().success_count + 1
                && counters.errors_since_last_success == 0
        })?;
        self.expect(name, "keep its newest results", |after| {
            after.history().len() == HISTORY.min(before.history().len() + 1)
        })?;
        for child in children {
            let job = child.job();
            let suffix = format!(":{}:", job.name);
            let is_busy = tasks.iter().any(|(id, _)| id.as_str().contains(&suffix));
            let is_free = child.runs().is_empty() && !is_busy && !job.disabled;
            if is_free && job.trigger.parents().count() == 1 {
                self.expect(&job.name, "follow a marked success", |after| {
                    let has_round = after.runs().iter().any(|run| run.cause == Cause::Parents);
                    has_round == (job.after != After::Failure)
                })?;
            }
        }
        Ok(())
    }

    fn kill_all(&mut self, all: &[Arc<JobStatus>]) -> Result<(), Broken> {
        self.request(Intent::KillAll)?;
        for before in all {
            self.expect(&before.job().name, "stop its runs", |after| {
                let was_open = |id| before.runs().iter().any(|run| run.id == id);
                let mut left = after.runs().iter().filter(|run| was_open(run.id));
                left.all(|run| run.is_killed && !run.is_queued())
            })?;
        }
        Ok(())
    }

    fn delete(&mut self, before: &JobStatus) -> Result<(), Broken> {
        let name = &before.job().name;
        let children = self.children(name);
        let tasks = self.jobs.tasks();
        self.request(Intent::Delete {
            name: name.clone(),
            orphans: Orphans::Inherit,
        })?;
        let left = self.jobs.tasks();
        let is_tracked = tasks.iter().all(|task| left.contains(task));
        let is_gone = self.jobs.job(name.as_str()).is_none();
        require(is_gone && is_tracked, PURPOSE, || {
            format!("on a copy of the scheduler, {name} stays or its tasks are forgotten")
        })?;
        for child in children {
            let others = child.job().trigger.parents().filter(|one| *one != name);
            let others = Trigger::Parents(others.cloned().collect());
            self.expect(&child.job().name, "outlive its parent", |after| {
                if others.parents().next().is_some() {
                    return after.job().trigger == others;
                }
                let is_behind = before.next_run().is_some_and(|due| due <= self.now.wall);
                after.job().trigger == before.job().trigger
                    && (is_behind || after.next_run() == before.next_run())
            })?;
        }
        Ok(())
    }

    fn reschedule(&mut self, before: &JobStatus) -> Result<(), Broken> {
        // Use a period that no existing job has, so that the schedule really changes. The new
        // schedule starts only 3 s in the past, which is within every job's epsilon (the delay
        // allowed for a run).
        let series = Series {
            zone: UTC,
            start: self.now.wall.0 - 3_001,
            period: Period::Real(1_000_001),
            count: Some(5),
        };
        self.request(post(Job {
            trigger: trigger(series),
            ..Job::clone(before.job())
        }))?;
        self.expect(&before.job().name, "wait for its new schedule", |after| {
            let is_old = |id| before.runs().iter().any(|run| run.id == id);
            after.runs().iter().all(|run| is_old(run.id))
                && after.next_run() == series.nth(1).map(Wall)
                && after.runs_left() == Some(4)
                && after.counters().success_count == before.counters().success_count
        })
    }

    /// Checks that an asynchronous attempt finishes only when its task has exited and its result
    /// was reported.
    fn report(&mut self, before: &JobStatus, status: i32, is_early: bool) -> Result<(), Broken> {
        let Some((id, task_id)) = running_task(before) else {
            return Ok(());
        };
        let name = &before.job().name;
        self.request(post(Job {
            is_async: true,
            data_processing: true,
            retries: 0,
            ..Job::clone(before.job())
        }))?;
        for elements in [2, 3] {
            let task_id = task_id.clone();
            self.request(Intent::Progress { task_id, elements })?;
        }
        for is_report in [is_early, !is_early] {
            self.expect(name, "wait for its task and its report", |after| {
                after.runs().iter().any(|run| run.id == id)
            })?;
            if is_report {
                let task_id = task_id.clone();
                self.request(Intent::Complete { task_id, status })?;
            } else {
                self.end_task(&task_id, TaskState::Finished);
            }
        }
        let outcome = match status {
            0 => Outcome::Succeeded,
            _ => Outcome::Failed,
        };
        self.expect(name, "end as it has reported", |after| {
            let record = after.history().find(|record| record.id == id);
            let elements = record.and_then(|one| Some(one.attempts.last()?.elements));
            let is_closed = after.runs().iter().all(|run| run.id != id);
            // The record may be missing, because later results may have pushed it out of the short
            // history.
            is_closed && record.is_none_or(|one| one.outcome == outcome && elements == Some(5))
        })
    }

    fn fail(&mut self, before: &JobStatus) -> Result<(), Broken> {
        let Some((_, task_id)) = running_task(before) else {
            return Ok(());
        };
        self.request(post(Job {
            retries: 0,
            ..Job::clone(before.job())
        }))?;
        self.end_task(&task_id, TaskState::Failed);
        self.expect(&before.job().name, "count a failure", |after| {
            let errors = after.counters().errors_since_last_success;
            errors > before.counters().errors_since_last_success
                && after.job().disabled == (before.job().disabled || errors >= DISABLED_AFTER)
        })
    }

    /// Takes a submission through each request of the queue, so that their plans are checked.
    fn submit(&mut self, like: &JobStatus) -> Result<(), Broken> {
        let mut template = like.job().template();
        // The queue refuses some constraints of jobs.
        template.constraints.clear();
        let submit = queue::Request::Submit(Arc::new(Submission {
            key: Some("experiment".into()),
            array: "1-3".parse().ok(),
            ..Submission::new("work", "ann", template)
        }));
        for _ in 0..2 {
            self.request(Intent::Queue(submit.clone()))?;
        }
        let id = self
            .jobs
            .queue()
            .summaries()
            .next_back()
            .map_or(0, |it| it.id);
        for request in [
            queue::Request::Cancel(id),
            queue::Request::Retry(id),
            queue::Request::Cancel(id),
            queue::Request::Forget(id),
        ] {
            self.request(Intent::Queue(request))?;
        }
        Ok(())
    }

    fn ask_for_the_impossible(&mut self, before: &JobStatus) -> Result<(), Broken> {
        let name = &before.job().name;
        let refused = |what: &str, is_refused: bool| {
            require(is_refused, PURPOSE, || format!("{what} {name} is accepted"))
        };
        for child in self.children(name) {
            let answer = self.answer(post(Job {
                trigger: Trigger::Parents([child.job().name.clone()].into()),
                ..Job::clone(before.job())
            }));
            refused("a cycle through", matches!(answer, Err(Error::Cycle(_))))?;
            if child.job().trigger.parents().count() == 1 {
                let name = name.clone();
                let orphans = Orphans::Refuse;
                let answer = self.answer(Intent::Delete { name, orphans });
                refused("the deletion of the only parent", answer.is_err())?;
            }
        }
        self.request(post(Job {
            disabled: true,
            ..Job::clone(before.job())
        }))?;
        let answer = self.answer(Intent::Run {
            name: name.clone(),
            arguments: String::new(),
        });
        refused("a run of the disabled job", answer.is_err())
    }
}
