//! Formats the result of a run as one line of JSON. The same seed gives the same line, byte for
//! byte.

use crate::run::Outcome;
use serde_json::{Value, json};

/// Formats the outcome of a simulated run as one line of JSON.
#[must_use]
pub fn line(outcome: &Outcome) -> String {
    let violations: Vec<Value> = outcome
        .violations
        .iter()
        .map(|violation| {
            json!({
                "at_s": violation.at.as_secs_f64(),
                "node": violation.node,
                "invariant": violation.invariant,
                "found": violation.found,
            })
        })
        .collect();
    let outages = outcome.outages.iter().map(|(subject, outage)| {
        json!({
            "of": subject.name(),
            "from_s": outage.from.as_secs_f64(),
            "until_s": outage.until.map(|until| until.as_secs_f64()),
            "cause": outage.cause,
        })
    });
    json!({
        "scenario": outcome.scenario,
        "seed": outcome.seed,
        "verdict": outcome.verdict,
        "trace_hash": format!("{:032x}", outcome.trace_hash),
        "events": outcome.events,
        "messages": outcome.messages,
        "faults": outcome.faults,
        "simulated_s": outcome.simulated_s,
        "converged_after_s": outcome.converged_after_s,
        "violations": violations,
        "expectations": outcome.judged,
        "why": Vec::from_iter(outcome.why.iter().map(|why| &why.text)),
        "outages": Value::from_iter(outages),
        "counts": outcome.counts,
        "probes": outcome.probes,
        "kinds": outcome.kinds,
    })
    .to_string()
}
