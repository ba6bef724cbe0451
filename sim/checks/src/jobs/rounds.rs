//! Checks that no round is lost. A round is one run of a child job, triggered by one completion of
//! each of its parents. The check compares the child's runs with the parents' results.

use super::model::Model;
use super::{Broken, require, words};
use tepui_jobs::{After, Cause, JobStatus, Jobs, Outcome};

const ROUNDS: &str = "jobs.no-round-is-lost";

/// The maximum number of milliseconds by which a run's scheduled time is shifted to make it unique.
const SHIFT_MAX: i64 = 5;

/// The times at which the parent finished with the result that the child requires, oldest first.
fn ends(parent: &JobStatus, after: After) -> Vec<i64> {
    let counts = |outcome: &Outcome| match (after, outcome) {
        (After::Success | After::Any, Outcome::Succeeded) => true,
        (After::Failure | After::Any, Outcome::Failed) => true,
        (After::Success, Outcome::Failed) => parent.job().soft_error,
        _ => false,
    };
    let records = parent.history().rev().filter(|one| counts(&one.outcome));
    records.map(|record| record.at.0).collect()
}

/// Audits the rounds of a child job. It compares timestamps from different leaders, so their clocks
/// must be correct.
pub(super) fn audit(model: &Model, jobs: &Jobs) -> Result<(), Broken> {
    let name = &model.job.name;
    let (Some(status), Some(created)) = (jobs.job(name.as_str()), model.created) else {
        return Ok(());
    };
    let open = status.runs().iter().map(|run| (run.cause, run.due.0));
    let all = open.chain(status.history().map(|record| (record.cause, record.due.0)));
    let mut rounds: Vec<i64> = all
        .filter(|(cause, _)| *cause == Cause::Parents)
        .map(|(_, due)| due)
        .collect();
    rounds.sort_unstable();

    let parents: Vec<_> = model
        .job
        .trigger
        .parents()
        .filter_map(|one| jobs.job(one.as_str()))
        .collect();
    let ends: Vec<Vec<i64>> = parents
        .iter()
        .map(|one| ends(one, model.job.after))
        .collect();
    for times in &ends {
        // Each round consumes one completion of each parent, which must be later than the previous
        // round.
        let mut unused = times.iter();
        let mut before = 0;
        let mut latest = 0;
        for round in &rounds {
            let used = unused.find(|at| **at >= before - SHIFT_MAX);
            require(used.is_some_and(|at| at <= round), ROUNDS, || {
                let rounds = words::times(&rounds);
                let times = words::times(times);
                format!("{name} ran at {rounds}, but a parent ended at {times}")
            })?;
            // Rounds that are triggered simultaneously get scheduled times 1 ms apart. Only the
            // first of these times is the real trigger time.
            if *round != latest + 1 {
                before = *round;
            }
            latest = *round;
        }
    }
    // Parents with a common ancestor may legitimately wait for each other's next round.
    let has_parents = |parent: &&_| JobStatus::job(parent).trigger.parents().next().is_some();
    let parents: Vec<&JobStatus> = parents.into_iter().map(|parent| &**parent).collect();
    let may_wait = parents.len() > 1 && parents.iter().any(has_parents);
    let since = rounds.last().copied().unwrap_or(created);
    let is_complete = ends
        .iter()
        .all(|times| times.last().is_some_and(|at| *at > since));
    let is_idle = status.runs().is_empty() && model.running == 0;
    let is_forgotten = !ends.is_empty() && is_complete && is_idle && !may_wait;
    // The job may have a valid reason not to run. If the scheduler gave up on one of its tasks and
    // that task's agent later returns, the task blocks the job until the task is killed.
    let is_held_up = || {
        let suffix = format!(":{name}:");
        let tasks = tepui_core::scheduler::replicated::Replicated::tasks(jobs);
        tasks.iter().any(|(id, _)| id.as_str().contains(&suffix))
    };
    require(!is_forgotten || is_held_up(), ROUNDS, || {
        let ends = words::list(
            ends.iter()
                .map(|times| format!("[{}]", words::times(times))),
        );
        format!(
            "{name} ran at {}, but its parents ended at {ends}",
            words::times(&rounds)
        )
    })
}
