use super::{Batch, Timer};
use alloc::format;
use alloc::string::String;
use tepui_core::invariant::{Cost, Invariant};

/// The invariants of a batch scheduler.
pub(super) const INVARIANTS: &[Invariant<Batch>] = &[
    Invariant {
        id: "batch.job-ends-once",
        why: "every job that arrived is in exactly one of the states outstanding, done and failed",
        cost: Cost::Constant,
        holds: |batch| {
            let totals = batch.totals;
            let outstanding = batch.outstanding.len() as u64;
            if totals.arrived == outstanding + totals.done + totals.failed {
                return Ok(());
            }
            Err(format!("{outstanding} outstanding of {totals:?}"))
        },
    },
    Invariant {
        id: "batch.outstanding-bounded",
        why: "the number of outstanding jobs is bounded; further ones are not accepted yet",
        cost: Cost::Constant,
        holds: |batch| {
            let have = batch.outstanding.len();
            let most = batch.config.outstanding_max;
            if have <= most {
                return Ok(());
            }
            Err(format!("{have} outstanding, at most {most} may be"))
        },
    },
    Invariant {
        id: "batch.task-id-never-reused",
        why: "every start of a job has its own number",
        cost: Cost::Linear,
        holds: |batch| {
            for (job, outstanding) in &batch.outstanding {
                let Some(run) = &outstanding.run else {
                    continue;
                };
                if run.attempt == 0 || run.attempt > outstanding.attempts {
                    return Err(format!("job {job} never had start {}", run.attempt));
                }
                if !batch.unwanted.is_empty()
                    && batch.unwanted.contains(&batch.task_id(*job, run.attempt))
                {
                    return Err(format!("the start of job {job} is being killed"));
                }
            }
            Ok(())
        },
    },
    Invariant {
        id: "batch.no-job-forgotten",
        why: "a job that has not ended runs, waits for an offer, or waits for its backoff",
        cost: Cost::Linear,
        holds: nobody_is_forgotten,
    },
    Invariant {
        id: "batch.unwanted-tasks-are-killed",
        why: "kills of unwanted tasks are repeated until the tasks end",
        cost: Cost::Linear,
        holds: |batch| batch.unwanted.check(),
    },
];

fn nobody_is_forgotten(batch: &Batch) -> Result<(), String> {
    for (job, outstanding) in &batch.outstanding {
        let waits = batch.waiting.contains(job);
        let delayed = batch.timers.at(&Timer::Retry(*job)).is_some();
        let ways = u32::from(outstanding.run.is_some()) + u32::from(waits) + u32::from(delayed);
        if ways != 1 {
            return Err(format!("job {job} is in {ways} places"));
        }
    }
    if batch.waiting.len() > batch.outstanding.len() {
        return Err(String::from("a job that is over waits"));
    }
    Ok(())
}
