//! Simulated users of the job scheduler, and the checks of its invariants.
//!
//! The checks compute scheduled times independently, and compare the scheduler's results with the
//! processes that really ran. `lockstep` and `calendars` cover the features, settings and inputs
//! that the simulated cluster does not reach. They compare a separate scheduler with a reference
//! model.
//!
//! | invariant | meaning |
//! |---|---|
//! | `jobs.starts-when-due` | tasks are launched in order, for scheduled times that have come |
//! | `jobs.launches-in-window` | a first attempt is late only as the rule for catching up allows |
//! | `jobs.no-run-is-missed` | a run starts in its window if that has 10 s without faults |
//! | `jobs.no-run-is-stuck` | without faults, a run that has no window is launched and finishes |
//! | `jobs.silent-agent-is-avoided` | after one unanswered launch, other agents are preferred |
//! | `jobs.no-run-is-doubled` | a run starts again only after it ended, `retries` times at most |
//! | `jobs.no-runs-overlap` | unless a job is concurrent, one of its processes runs at a time |
//! | `jobs.one-result-each` | each scheduled time has exactly one stored, unchanging result |
//! | `jobs.results-are-true` | results and counters agree with how the processes exited |
//! | `jobs.no-job-is-lost` | an acknowledged job exists until it is deleted, with its runs left |
//! | `jobs.no-round-is-lost` | a child runs exactly once for each round of its parents |
//! | `jobs.definition-is-obeyed` | constraints, retry delays, time limits and `disabled` hold |
//! | `jobs.a-new-leader-continues` | a scheduler restored at a random moment has the same state |
//! | `jobs.nothing-is-early` | no kill, timeout or missed result comes before its time |
//! | `jobs.nothing-is-late` | an idle leader has no overdue run, retry, time limit or kill |
//! | `jobs.requests-achieve-their-purpose` | each request has its documented effect |
//! | `jobs.plan-has-its-effects` | applying a fresh plan changes exactly what the plan lists |
//! | `jobs.stale-plan-changes-nothing` | a plan from before another change is refused |
//! | `jobs.key-has-one-effect` | a repeated key gets the first answer, also from the next leader |
//! | `jobs.rules-are-followed` | runs, results, outputs, tasks and reasons match the reference |
//! | `jobs.runs-are-placed-in-order` | runs that fit are launched by priority and scheduled time |
//! | `jobs.due-times-follow-the-calendar` | cron lines, repeats and zones give the correct times |
//! | `jobs.burst-starts-in-time` | all jobs that are due at once start within the allowed time |

mod audit;
mod burst;
mod calendars;
mod calm;
mod cluster;
mod draw;
mod experiments;
mod launches;
mod lockstep;
mod model;
mod owners;
pub(crate) mod plans;
mod processes;
mod reference;
mod rounds;
mod series;
mod timeouts;
mod words;

pub(crate) use burst::Burst;
pub(crate) use owners::Owners;

type Context<'a> = tepui_sim::replicated::Context<'a, tepui_jobs::Jobs>;

/// A violation: the name of the invariant, and a description of what was found.
type Broken = (&'static str, String);

fn require(holds: bool, id: &'static str, found: impl FnOnce() -> String) -> Result<(), Broken> {
    if holds { Ok(()) } else { Err((id, found())) }
}

fn report(cx: &mut Context<'_>, result: Result<(), Broken>) {
    if let Err((invariant, found)) = result {
        cx.violate(invariant, found);
    }
}

fn millis(span: std::time::Duration) -> i64 {
    i64::try_from(span.as_millis()).unwrap_or(i64::MAX)
}
