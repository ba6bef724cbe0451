//! The invariants that hold after every step.

use super::graph::{Children, find_cycle};
use super::{Jobs, edit};
use crate::{CatchUp, Cause, Error, JobName, JobStatus, Run};
use alloc::format;
use alloc::string::{String, ToString};
use tepui_core::invariant::{Cost, Invariant};

pub(super) const INVARIANTS: &[Invariant<Jobs>] = &[
    Invariant {
        id: "jobs.never-early",
        why: "No task is launched before its scheduled time.",
        cost: Cost::Linear,
        holds: |jobs| each_run(jobs, "was launched early", |_, run| !is_early(run)),
    },
    Invariant {
        id: "jobs.one-attempt-at-a-time",
        why: "A run gets another attempt only after the one before has ended.",
        cost: Cost::Linear,
        holds: |jobs| {
            each_run(
                jobs,
                "has an attempt that is not its current one",
                |_, run| {
                    let going = run.attempts.iter().filter(|one| one.end.is_none());
                    going.eq(run.current())
                },
            )
        },
    },
    Invariant {
        id: "jobs.never-silent",
        why: "Each scheduled time that is spent has exactly one result or one open run.",
        cost: Cost::Linear,
        holds: |jobs| {
            each_job(jobs, "has lost or doubled a scheduled time", |status| {
                let open = status.runs().iter().filter(|run| run.cause.is_scheduled());
                status.state.resolved.saturating_add(open.count() as u64) == status.state.spent
            })
        },
    },
    Invariant {
        id: "jobs.never-asleep",
        why: "A job with a scheduled time ahead has a timer, or waits for a task to end.",
        cost: Cost::Linear,
        holds: |jobs| each_job(jobs, "would never wake", |status| is_awake(jobs, status)),
    },
    Invariant {
        id: "jobs.never-overlapping",
        why: "Unless a job is concurrent, no run of it is offered while another one is going.",
        cost: Cost::Linear,
        holds: |jobs| {
            each_run(jobs, "is queued beside a task", |status, run| {
                let name = &status.job.name;
                let is_alone = status.runs().iter().all(Run::is_queued)
                    && status.runs().first() == Some(run)
                    && !jobs.leftovers.blocks(name);
                status.job.concurrent || is_alone || !jobs.queue.contains(name, run.id)
            })
        },
    },
    Invariant {
        id: "jobs.never-stuck",
        why: "A run that could be launched is in the queue, or has a timer.",
        cost: Cost::Linear,
        holds: |jobs| {
            each_job(jobs, "has a run that is in no queue", |status| {
                let name = &status.job.name;
                let mut ready =
                    edit::ready_runs(status, jobs.now.wall, jobs.leftovers.blocks(name));
                jobs.agenda.contains(name) || ready.all(|run| jobs.queue.contains(name, run.id))
            })
        },
    },
    Invariant {
        id: "jobs.never-forgotten",
        why: "A job whose parents have all ended as required has an open run.",
        cost: Cost::Linear,
        holds: |jobs| {
            each_job(jobs, "was not started by its parents", |status| {
                let is_complete = status.missing_parents().next().is_none();
                status.state.marks.is_empty() || !is_complete || is_busy(jobs, status)
            })
        },
    },
    Invariant {
        id: "jobs.graph",
        why: "Every parent exists, and no job is its own ancestor.",
        cost: Cost::Linear,
        holds: graph,
    },
    Invariant {
        id: "jobs.tasks-have-runs",
        why: "The table of tasks contains exactly the current attempts.",
        cost: Cost::Linear,
        holds: tasks_have_runs,
    },
    Invariant {
        id: "queue.one-state",
        why: "Each member of a submission is in one state, and fails when its retries are used up.",
        cost: Cost::Linear,
        holds: |jobs| jobs.submissions.member_violation().map_or(Ok(()), Err),
    },
    Invariant {
        id: "queue.all-or-none",
        why: "Each running member has tasks. If its attempt has an outcome, all are being killed.",
        cost: Cost::Linear,
        holds: |jobs| jobs.submissions.task_violation().map_or(Ok(()), Err),
    },
    Invariant {
        id: "queue.never-stuck",
        why: "Each submission that may start is in the order, and the queue's totals are right.",
        cost: Cost::Linear,
        holds: |jobs| jobs.submissions.index_violation().map_or(Ok(()), Err),
    },
];

fn each_job(jobs: &Jobs, what: &str, holds: impl Fn(&JobStatus) -> bool) -> Result<(), String> {
    match jobs.table.values().find(|status| !holds(status)) {
        Some(status) => Err(format!("{} {what}", status.job.name)),
        None => Ok(()),
    }
}

fn each_run(
    jobs: &Jobs,
    what: &str,
    holds: impl Fn(&JobStatus, &Run) -> bool,
) -> Result<(), String> {
    let all_hold = |status: &JobStatus| status.runs().iter().all(|run| holds(status, run));
    each_job(jobs, what, all_hold)
}

fn is_early(run: &Run) -> bool {
    let is_scheduled = matches!(run.cause, Cause::Schedule | Cause::CatchUp);
    is_scheduled && run.attempts.iter().any(|one| one.launched < run.due)
}

fn is_busy(jobs: &Jobs, status: &JobStatus) -> bool {
    !status.runs().is_empty() || jobs.leftovers.blocks(&status.job.name)
}

fn is_awake(jobs: &Jobs, status: &JobStatus) -> bool {
    let can_wait = status.job.catch_up != CatchUp::Never && is_busy(jobs, status);
    status.next_run().is_none() || jobs.agenda.contains(&status.job.name) || can_wait
}

fn graph(jobs: &Jobs) -> Result<(), String> {
    let find = |name: &JobName| jobs.table.get(name).map(|status| &*status.job);
    each_job(jobs, "has a parent that does not exist", |status| {
        status.job.trigger.parents().all(|one| find(one).is_some())
    })?;
    let all = || jobs.table.values().map(|status| &*status.job);
    let mut children = Children::default();
    all().for_each(|job| children.link(job));
    if children != jobs.children {
        return Err(String::from("the children differ from the parents"));
    }
    match find_cycle(all(), find) {
        Some(cycle) => Err(Error::Cycle(cycle).to_string()),
        None => Ok(()),
    }
}

fn tasks_have_runs(jobs: &Jobs) -> Result<(), String> {
    each_run(jobs, "has a task that is not listed", |status, run| {
        run.current().is_none_or(|attempt| {
            let task = jobs.tasks.get(&attempt.task_id);
            task.is_some_and(|task| task.name == status.job.name && task.phase == run.phase)
        })
    })?;
    let runs = jobs.table.values().flat_map(|status| status.runs());
    let attempts = runs.filter_map(Run::current).count();
    let tasks = jobs.tasks.len();
    if attempts == tasks {
        Ok(())
    } else {
        Err(format!("{tasks} tasks are listed for {attempts} attempts"))
    }
}
