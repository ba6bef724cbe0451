//! Explains a run by repeating it with a tracer, so that other runs have no tracing overhead.

mod inputs;
mod messages;
mod shrinker;

pub use shrinker::shrink;
pub use tepui_explain::shrink::ShrinkError;
pub use tepui_explain::{Filter, Story};

use crate::checker::CLUSTER_INVARIANTS;
use crate::cli::print::word;
use crate::cli::seeds::{catch, run_quietly};
use crate::observe::{Trace, Tracer};
use crate::run::{Options, Outcome, Plan, Run, Verdict};
use crate::world::World;
use tepui_core::{agent, allocator, scheduler};
use tepui_core_master as master;
use tepui_core_master::{log, registry};
use tepui_explain::{Failure, Recorder, Series};

/// When a run is repeated to explain a violation, the invariant is checked after every input for a
/// number of events before the violation was detected. That number is this budget divided by the
/// number of nodes, because each check visits all nodes.
const CHECKS_MAX: u64 = 2_000_000;

/// Runs one seed as fast as possible. If the code panics, this becomes the verdict.
#[must_use]
pub fn outcome(plan: &Plan, seed: u64) -> Outcome {
    run_quietly(plan, seed, false)
}

/// A panic that was caught during a run.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Panic {
    /// The panic's message, with its position in the source code.
    pub message: String,
}

/// Like [`outcome`], but also returns the final state of the cluster.
///
/// # Errors
/// If the code panics.
pub fn outcome_and_world(plan: &Plan, seed: u64) -> Result<(Outcome, World), Panic> {
    catch(|| Run::new(plan, seed, Options::default()).finish()).map_err(|message| Panic { message })
}

/// Repeats the run that had this outcome, and traces which event caused which.
#[must_use]
pub fn story(plan: &Plan, outcome: &Outcome) -> Story {
    // A panic is not tied to a time or an invariant, so there is nothing to watch in the repeated
    // run.
    let first = if outcome.verdict == Verdict::Crash {
        None
    } else {
        outcome.violations.first()
    };
    let checked = CHECKS_MAX / (u64::from(plan.scenario.cluster.agents.count()) + 10);
    let from = outcome.events.saturating_sub(checked);
    let of_node = first.filter(|v| CLUSTER_INVARIANTS.iter().all(|(id, _)| *id != v.invariant));
    let tracer = Tracer::new(Trace {
        story: Recorder::new(first.map(|violation| violation.at.0)),
        suspect: of_node.map(|v| (v.node.clone(), v.invariant.clone(), from)),
        ..Trace::default()
    });
    let again = traced(plan, outcome.seed, &tracer);
    story_from_trace(again.as_ref().unwrap_or(outcome), &tracer)
}

/// Runs one seed with a tracer. `None` if the code panics.
pub(crate) fn traced(plan: &Plan, seed: u64, tracer: &Tracer) -> Option<Outcome> {
    let options = Options {
        timeline: true,
        ..Options::default()
    };
    catch(|| Run::new(plan, seed, options).traced(tracer).finish().0).ok()
}

/// The story of a run that was traced.
pub(crate) fn story_from_trace(outcome: &Outcome, tracer: &Tracer) -> Story {
    let trace = tracer.take();
    let mut failure = failure(outcome, &trace);
    let mut story = trace.story.finish();
    story.end = story.end.max((outcome.simulated_s * 1e9) as u64);
    if let Some((failure, first)) = failure.as_mut().zip(outcome.violations.first()) {
        let name = first.node.split('/').next().unwrap_or_default();
        failure.node = story.names.get(name).copied();
        if outcome.verdict == Verdict::Crash {
            // A panic has no timestamp, so use the time of the last event.
            failure.at = story.end;
            failure.event = story.events.len().checked_sub(1);
            failure.node = story.events.last().and_then(|event| event.node);
        }
    }
    let gauges = outcome.gauges.iter().map(|(name, gauge)| Series {
        name: name.clone(),
        is_latency: false,
        points: Vec::from_iter(gauge.points.iter().map(|(at, value)| (at.0, *value))),
        unknown: Vec::new(),
    });
    story.series.extend(gauges);
    let mut answer = word(outcome.verdict)
        .replace("FAILED", "Failed")
        .replace("PASSED", "Passed");
    if let Some(worst) = outcome.outage_sentences().first() {
        answer = format!("{answer}. {worst}");
    }
    Story {
        title: format!("{}, seed {}", outcome.scenario, outcome.seed),
        answer,
        repeat: outcome.repeat.clone(),
        failure,
        ..story
    }
}

fn failure(outcome: &Outcome, trace: &Trace) -> Option<Failure> {
    let first = outcome.violations.first()?;
    let name = &first.invariant;
    let mut found = first.found.clone();
    let of_cluster = CLUSTER_INVARIANTS.iter().find(|(id, _)| id == name);
    let promise = of_cluster.map(|(_, promise)| *promise);
    let mut expected = match promise.or_else(|| node_invariant_description(name)) {
        Some(promise) => format!("{promise} ({name})"),
        None => name.clone(),
    };
    let judged = outcome.judged.iter().find(|j| j.expectation == *name);
    let last = judged.and_then(|judged| judged.events.last());
    // An exceeded count alone explains little. Report the event that exceeded the bound, because it
    // names the tasks and nodes involved.
    if name.starts_with("at_most")
        && let Some(last) = last
    {
        expected = format!("{name}, but it is {found}");
        found.clone_from(&last.text);
    }
    // Goals and lower bounds are checked only at the end of a run, so their failure must not be
    // attributed to the last event.
    let has_event = last.is_some() || judged.is_none();
    // For `serving` and `answering`, look up the event by its gauge's name. The time alone is
    // ambiguous, because other gauges may drop in later events that have the same timestamp.
    let gauge = match name.split_once(": ") {
        Some((key @ ("serving" | "answering"), demand)) => Some(format!("{key} {demand}")),
        _ => None,
    };
    let marked = if has_event {
        trace
            .story
            .marked(first.at.0, gauge.as_ref().unwrap_or(&found))
    } else {
        None
    };
    // Extract the job's name from the assertion's name, so that it can be passed on explicitly.
    // Unlike an app id, a job name cannot be told apart from other words in a text.
    let of_job = name.strip_prefix("on_time: ");
    let mut at = first.at;
    let mut event = marked;
    // Report the violation's time and values from when it first occurred, because later events may
    // have made it worse. Those first values match the last event in the chain of causes.
    if let Some((serial, since, then)) = &trace.broken_in {
        (at, event) = (*since, trace.story.index(Some(*serial)).or(marked));
        if at < first.at {
            found = format!("{then} (noticed at {:.3}s)", first.at.as_secs_f64());
        }
    }
    Some(Failure {
        at: at.0,
        node: None,
        subject: of_job.and_then(|job| job.split(' ').next().map(String::from)),
        expected,
        found,
        event,
        why: outcome.why.iter().map(|why| why.text.clone()).collect(),
    })
}

/// The description of an invariant of a single state machine.
fn node_invariant_description(name: &str) -> Option<&'static str> {
    macro_rules! find {
        ($($list:expr),*) => {
            None$(.or($list.iter().find(|one| one.id == name).map(|one| one.why)))*
        };
    }
    find!(
        log::invariants::INVARIANTS,
        registry::INVARIANTS,
        registry::REGISTRAR_INVARIANTS,
        allocator::INVARIANTS,
        master::INVARIANTS,
        master::leading::INVARIANTS,
        agent::INVARIANTS,
        scheduler::INVARIANTS,
        scheduler::replicated::INVARIANTS
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::framework::Schedulers;

    #[test]
    fn a_tracer_does_not_change_a_run() {
        let text = "
cluster: { masters: 3, agents: 3, host: { late: 20% } }
workload: [ service: { instances: 5 } ]
random: { crash: { per_minute: 20 }, one_way: { per_minute: 20 }, clog: { per_minute: 20 } }";
        let scenario = crate::scenario::parse("test", text).unwrap();
        let plan = Plan::new("test", scenario, &Schedulers::new()).unwrap();
        let traced = traced(&plan, 1, &Tracer::new(Trace::default())).unwrap();
        assert_eq!(traced.trace_hash, outcome(&plan, 1).trace_hash);
    }
}
