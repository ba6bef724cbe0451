//! Jobs that run beside the queue. Some need GPUs, and some accept revocable resources.

use super::Context;
use crate::sharing::{Size, Verdict, pick, require};
use std::collections::BTreeMap;
use tepui_core::model::TaskInfo;
use tepui_core::resources::Scalar;
use tepui_core::rng::Rng;
use tepui_jobs::{
    Ending, Intent, Job, JobName, OnLost, OnPreempted, Outcome, Record, Request, Trigger,
};

#[derive(Debug, Default)]
pub(super) struct OneOffJobs {
    posted: BTreeMap<String, (Size, bool)>,
}

/// Checks that a task has the resources that its owner has asked for.
pub(super) fn check_resources(
    cx: &mut Context<'_>,
    task: &TaskInfo,
    size: Size,
    accepts_revocable: bool,
) -> Verdict {
    let is_revocable = task.resources.iter().any(|item| item.kind.revocable);
    if is_revocable {
        cx.probe("queue.revocable-resources-used");
    }
    if size.gpus > 0 {
        cx.probe("queue.gpu-used");
    }
    let is_right = task.resources.quantities() == size.amounts();
    require(
        is_right && (accepts_revocable || !is_revocable),
        "queue.tasks-get-their-resources",
        || {
            format!(
                "{} asked for {size:?}, and has {}",
                task.task_id, task.resources
            )
        },
    )
}

impl OneOffJobs {
    /// Draws a job that fits on some agent, and returns the requests that run it once.
    pub(super) fn draw(&mut self, cx: &mut Context<'_>, rng: &mut Rng) -> Vec<Request> {
        let size = Size::largest(cx.agents()).draw(rng);
        if !cx.agents().any(|agent| size.fits(agent)) {
            return Vec::new();
        }
        let text = format!("job{}", self.posted.len() + 1);
        let name = JobName::new(&text).expect("the name is valid");
        let command = format!("sleep {}", 1 + rng.below(8));
        let choices = [OnPreempted::Requeue, OnPreempted::Fail];
        let job = Job {
            on_preempted: pick(&mut rng.fork(&text), &choices),
            cpus: Scalar::from_units(size.cpus),
            mem: Scalar::from_units(size.mem),
            disk: Scalar::from_units(0),
            gpus: size.gpus,
            revocable: rng.chance(1, 3),
            high_priority: rng.chance(1, 3),
            retries: 0,
            // By default, the run would wait forever for a host that was replaced.
            on_lost: OnLost::Retry,
            ..Job::new(name.clone(), Trigger::Manual, &command)
        };
        cx.note(|| format!("run {text}: {size:?}, {command}"));
        self.posted.insert(text, (size, job.revocable));
        let arguments = String::new();
        vec![Request::post(job), Intent::Run { name, arguments }.into()]
    }

    pub(super) fn on_start(&self, cx: &mut Context<'_>, task: &TaskInfo) -> Verdict {
        let name = task.task_id.as_str().split(':').nth(3);
        let (size, accepts_revocable) = self.posted[name.expect("the id names its job")];
        check_resources(cx, task, size, accepts_revocable)
    }

    /// These jobs never fail by themselves, and have no retries.
    pub(super) fn on_result(cx: &mut Context<'_>, job: &Job, record: &Record) -> Verdict {
        let mut ends = record.attempts.iter().filter_map(|one| one.end.as_ref());
        let was_preempted = ends.any(|end| end.how == Ending::Preempted);
        if was_preempted {
            cx.probe("jobs.preempted-run-ended");
        }
        // A drain also counts as a preemption, and may repeat a task that has not started.
        if was_preempted && job.on_preempted == OnPreempted::Fail && cx.is_calm() {
            let is_final = record.outcome == Outcome::Failed && record.attempts.len() == 1;
            return require(is_final, "jobs.definition-is-obeyed", || {
                format!("{} must fail when it is preempted: {record:?}", job.name)
            });
        }
        let is_right = record.outcome == Outcome::Succeeded || !cx.is_calm();
        require(is_right, "jobs.preemption-uses-no-retry", || {
            format!("{} ends without any fault: {}", job.name, record.outcome)
        })
    }
}
