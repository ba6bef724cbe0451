//! Evaluates a run: computes the verdict, and the result of each expectation.

mod spelled;
mod why;

use super::{Plan, Run};
use crate::checker::Violation;
use crate::observe::{Gauge, Outages, Tallies, Witness};
use crate::scenario::COUNTS;
use crate::units::show_duration;
use crate::world::NO_PROGRESS;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;
use tepui_core::words::counted;

/// How many of the contributing events are shown for a count that is too high.
const EVENTS_SHOWN: usize = 10;

/// How a run ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Verdict {
    /// All invariants held, and all expectations were met.
    Passed,
    /// All invariants held, but an expectation of the scenario was not met: a count is out of
    /// bounds, or a fault never happened.
    Expectation,
    /// The cluster did not converge in time.
    Liveness,
    /// An invariant was violated.
    Safety,
    /// The run exceeded the limit on the number of events.
    NoProgress,
    /// The code panicked.
    Crash,
}

/// One expectation, and whether it was met.
#[derive(Clone, Debug, Serialize)]
pub struct Judged {
    /// What was expected.
    pub expectation: String,
    /// Whether the expectation was met.
    pub held: bool,
    /// The observed result.
    pub found: String,
    /// Some of the events that contributed to a count that is too high.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub events: Vec<Witness>,
}

/// The result of a run.
#[derive(Clone, Debug)]
pub struct Outcome {
    /// The scenario's file.
    pub scenario: String,
    /// The command that repeats the run.
    pub repeat: String,
    /// The seed.
    pub seed: u64,
    /// The overall result of the simulation run.
    pub verdict: Verdict,
    /// A hash over the whole run. It is the same whenever this seed is run again.
    pub trace_hash: u128,
    /// The number of inputs that nodes handled.
    pub events: u64,
    /// The number of messages between nodes.
    pub messages: u64,
    /// The number of injected faults.
    pub faults: u64,
    /// How long the run was, in simulated seconds.
    pub simulated_s: f64,
    /// The seconds from healing all faults until the cluster converged, or `None` if it did not.
    pub converged_after_s: Option<f64>,
    /// The violated invariants.
    pub violations: Vec<Violation>,
    /// The result of each expectation.
    pub judged: Vec<Judged>,
    /// How often the run took each rare code path, by the name of the path's probe.
    pub probes: BTreeMap<&'static str, u64>,
    /// The run's counters, by name.
    pub counts: BTreeMap<&'static str, u64>,
    /// The number of injected faults of each kind, by the name that scenarios use for the kind.
    pub kinds: BTreeMap<&'static str, u64>,
    /// Values that changed during the run, by name.
    pub gauges: BTreeMap<String, Gauge>,
    /// When domains did not answer, and when apps had too few ready instances.
    pub outages: Outages,
    /// Why schedulers still wait, if the cluster did not converge.
    pub why: Vec<why::Why>,
}

impl Outcome {
    /// The prefix of the gauges that are 1 while a domain answers, and otherwise 0.
    pub const ANSWERING: &'static str = "answering ";

    /// For each domain that an app has published during the run, whether it answers at the end.
    /// Empty unless the workload `apps` has `balancers`.
    #[must_use]
    pub fn answering_domains(&self) -> BTreeMap<&str, bool> {
        let mut domains = BTreeMap::new();
        for (name, gauge) in &self.gauges {
            if let Some(domain) = name.strip_prefix(Outcome::ANSWERING) {
                domains.insert(domain, matches!(gauge.points.last(), Some((_, 1))));
            }
        }
        domains
    }

    /// How long each domain and app was down, the worst first.
    #[must_use]
    pub fn outage_sentences(&self) -> Vec<String> {
        let end = Duration::from_secs_f64(self.simulated_s);
        self.outages.sentences(end)
    }

    /// The outcome of a run that panicked.
    #[must_use]
    pub fn crashed(plan: &Plan, seed: u64, message: String) -> Outcome {
        Outcome {
            scenario: plan.file.clone(),
            repeat: plan.repeat(seed),
            seed,
            verdict: Verdict::Crash,
            trace_hash: 0,
            events: 0,
            messages: 0,
            faults: 0,
            simulated_s: 0.0,
            converged_after_s: None,
            violations: vec![Violation {
                at: crate::time::SimTime::ZERO,
                node: String::new(),
                invariant: "no-panic".into(),
                found: message,
            }],
            judged: Vec::new(),
            probes: BTreeMap::new(),
            counts: BTreeMap::new(),
            kinds: BTreeMap::new(),
            gauges: BTreeMap::new(),
            outages: Outages::default(),
            why: Vec::new(),
        }
    }
}

pub(super) fn evaluate(run: &mut Run<'_>) -> Outcome {
    let mut judged = Vec::new();
    let mut violations = run.world.observer.violations().to_vec();
    judged.push(Judged {
        expectation: "always: every invariant".into(),
        held: violations.is_empty(),
        found: violations.first().map_or("held".into(), |v| {
            format!("{} broke: {}", v.invariant, v.found)
        }),
        events: Vec::new(),
    });
    let safe = violations.is_empty();
    let counts = counts(run);
    let expect = &run.plan.scenario.expect;
    evaluate_most(run, &expect.at_most, &counts, &mut judged);
    evaluate_least(&expect.at_least, &counts, &mut judged);
    evaluate_probes(run, &mut judged);
    if safe {
        judged.extend(run.omitted());
        judged.extend(run.demands());
    }
    let as_expected = judged[1..].iter().all(|judged| judged.held);
    let live = evaluate_goals(run, &mut judged, &mut violations);
    let stuck = violations.iter().any(|v| v.invariant == NO_PROGRESS);
    let verdict = if stuck {
        Verdict::NoProgress
    } else if !safe {
        Verdict::Safety
    } else if !live {
        Verdict::Liveness
    } else if !as_expected {
        Verdict::Expectation
    } else {
        Verdict::Passed
    };
    if violations.is_empty() && verdict != Verdict::Passed {
        let broken = judged.iter().filter(|judged| !judged.held);
        violations.extend(broken.map(|judged| Violation {
            // Use the time of the event that exceeded the bound, if it is known.
            at: judged.events.last().map_or(run.world.now, |last| last.at),
            node: String::new(),
            invariant: judged.expectation.clone(),
            found: judged.found.clone(),
        }));
    }
    let since_healing = |at: crate::time::SimTime| at.since(run.healed_at).as_secs_f64();
    Outcome {
        scenario: run.plan.file.clone(),
        repeat: run.plan.repeat(run.seed),
        seed: run.seed,
        verdict,
        trace_hash: run.world.unseed(),
        events: run.world.counts.events,
        messages: run.world.counts.messages,
        faults: run.world.counts.faults,
        simulated_s: run.world.now.as_secs_f64(),
        converged_after_s: run.converged_at.map(since_healing),
        violations,
        judged,
        probes: run.world.observer.probes.clone(),
        counts,
        kinds: std::mem::take(&mut run.kinds),
        why: if live { Vec::new() } else { run.why() },
        gauges: run.world.observer.gauges.clone(),
        outages: run.world.observer.outages.clone(),
    }
}

fn counts(run: &Run<'_>) -> BTreeMap<&'static str, u64> {
    let tallies: Tallies = run.world.observer.tallies;
    let value = |name: &str| match name {
        "elections" => tallies.elections,
        "leader_changes" => tallies.leader_changes,
        "appends" => tallies.appends,
        "halts" => tallies.halts,
        "agents_admitted" => tallies.agents_admitted,
        "agents_unreachable" => tallies.agents_unreachable,
        "agents_removed" => tallies.agents_removed,
        "clones_accepted" => tallies.clones_accepted,
        "frameworks_removed" => tallies.frameworks_removed,
        "offers" => tallies.offers,
        "task_starts" => tallies.task_starts,
        "task_restarts" => run.world.observer.tasks.restarts(),
        "tasks_lost" => tallies.tasks_lost,
        "tasks_unreachable" => tallies.tasks_unreachable,
        "tasks_failed" => tallies.tasks_failed,
        "tasks_killed" => tallies.tasks_killed,
        "tasks_preempted" => tallies.tasks_preempted,
        "tasks_finished" => tallies.tasks_finished,
        "jobs_over" => tallies.jobs_over,
        "failovers" => tallies.failovers,
        "failover_ms" => tallies.failover_ms,
        "faults" => run.world.counts.faults,
        other => run.count_of_users(other),
    };
    COUNTS.iter().map(|name| (*name, value(name))).collect()
}

fn evaluate_most(
    run: &Run<'_>,
    bounds: &BTreeMap<String, u64>,
    counts: &BTreeMap<&'static str, u64>,
    judged: &mut Vec<Judged>,
) {
    for (name, bound) in bounds {
        let found = counts[name.as_str()];
        let held = found <= *bound;
        let mut events = Vec::new();
        if !held {
            let all = run.world.observer.witnesses.of(name);
            // Show the event that exceeded the bound, and the last ones before it.
            let broke = all
                .len()
                .min(usize::try_from(*bound).unwrap_or(usize::MAX) + 1);
            events = all[broke.saturating_sub(EVENTS_SHOWN)..broke].to_vec();
        }
        judged.push(Judged {
            expectation: format!("at_most: {name} {bound}"),
            held,
            found: found.to_string(),
            events,
        });
    }
}

fn evaluate_least(
    bounds: &BTreeMap<String, u64>,
    counts: &BTreeMap<&'static str, u64>,
    judged: &mut Vec<Judged>,
) {
    judged.extend(bounds.iter().map(|(name, bound)| {
        let found = counts[name.as_str()];
        Judged {
            expectation: format!("at_least: {name} {bound}"),
            held: found >= *bound,
            found: found.to_string(),
            events: Vec::new(),
        }
    }));
}

fn evaluate_goals(
    run: &Run<'_>,
    judged: &mut Vec<Judged>,
    violations: &mut Vec<Violation>,
) -> bool {
    let healed_at = run.healed_at;
    let phase = run.plan.scenario.liveness.within.0;
    let mut all = true;
    for goal in &run.clients.goals {
        let within = goal.within.unwrap_or(phase);
        let held = goal.reached.is_some() && !goal.too_late;
        let found = match goal.reached {
            Some(at) => format!("after {}", show_duration(at.since(healed_at))),
            None => goal.missing.clone(),
        };
        let expectation = format!("eventually: {} within {}", goal.name, show_duration(within));
        if !held {
            all = false;
            violations.push(Violation {
                at: run.world.now,
                node: String::new(),
                invariant: expectation.clone(),
                found: found.clone(),
            });
        }
        judged.push(Judged {
            expectation,
            held,
            found,
            events: Vec::new(),
        });
    }
    all
}

fn evaluate_probes(run: &Run<'_>, judged: &mut Vec<Judged>) {
    for probe in &run.plan.scenario.expect.probes {
        let times = run.world.observer.probes.get(probe.as_str());
        judged.push(Judged {
            expectation: format!("probe: {probe}"),
            held: times.is_some(),
            found: times.map_or("never".into(), |times| counted(&times, "time")),
            events: Vec::new(),
        });
    }
}
