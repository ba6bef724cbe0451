//! `tepui plan agent-order`

use super::outputs::Outputs;
use super::session::{Answer, Done, Session};
use super::source::Source;
use super::steps;
use crate::report::Headline;
use crate::report::agent_order::Compared;
use clap::Args;
use serde_json::{Value, json};
use std::ops::RangeInclusive;
use tepui_core::allocator::AgentOrder;
use tepui_plan::churn::{Options, Point, Run, run_all};
use tepui_render::say_part;
use tepui_scenario::units::parse_seeds;

/// The default budget of a run, in steps per machine and per second of `--mean`.
const STEPS_EACH: u64 = 450;

/// The range to which the number of machines is clamped when the default budget is computed. The
/// budget stops growing because each step takes longer on a large cluster, where a few simulated
/// seconds already contain thousands of launches.
const SIZES: (usize, usize) = (500, 2000);

#[derive(Debug, Args)]
pub(super) struct AgentOrders {
    #[command(flatten)]
    input: Source,
    /// The orders of agents to compare.
    #[arg(
        long = "agent-order",
        value_name = "ORDER,..",
        value_delimiter = ',',
        default_value = "random,bestfit,fgd"
    )]
    orders: Vec<AgentOrder>,
    /// The load: the percentage of all GPUs that running tasks would use if every task were placed.
    #[arg(
        long = "load",
        value_name = "PERCENT,..",
        value_delimiter = ',',
        default_value = "95"
    )]
    loads: Vec<u32>,
    /// How many frameworks share the cluster, each with a role of its own.
    #[arg(long, default_value_t = 10)]
    frameworks: usize,
    /// The mean run time of tasks, in seconds.
    #[arg(long, default_value_t = 300)]
    mean: u64,
    /// How long a task may wait before it counts as failed, in seconds.
    #[arg(
        long = "patience",
        visible_alias = "timeout",
        value_name = "SECONDS",
        default_value_t = 30
    )]
    timeout: u64,
    /// The seeds to simulate, from A to B, both included.
    #[arg(long, value_name = "A..B", value_parser = parse_seeds, default_value = "1..1")]
    seeds: RangeInclusive<u64>,
    #[command(flatten)]
    pub(super) outputs: Outputs,
}

pub(super) fn run(arguments: &AgentOrders, session: &Session<'_>) -> Done {
    let read = arguments.input.read(session.ask)?;
    let workload = &read.workload;
    let mut runs = Vec::new();
    for load_percent in &arguments.loads {
        for order in &arguments.orders {
            for seed in arguments.seeds.clone() {
                runs.push(Options {
                    order: *order,
                    frameworks: arguments.frameworks,
                    load_percent: *load_percent,
                    mean_s: arguments.mean,
                    timeout_s: arguments.timeout,
                    seed,
                });
            }
        }
    }
    // The default budget applies only with one run per order. A user who asks for several loads or
    // seeds wants a thorough study, which is not limited.
    if runs.len() == arguments.orders.len() {
        let size = (workload.machines.len().clamp(SIZES.0, SIZES.1) * runs.len()) as u64;
        session
            .budget
            .by_default((STEPS_EACH * size).saturating_mul(arguments.mean));
    }
    let done = run_all(workload, &runs, &session.budget)?;
    let compared = Compared {
        machines: workload.machines.len(),
        runs: &done,
    };
    let headline = Headline {
        verdict: compared.verdict(),
        baseline: compared.baseline(),
        notes: read.warnings,
        next: vec![steps::replay(&arguments.input)],
    };
    session.answer(Answer {
        headline,
        fits: true,
        inputs: &|| arguments.input.described(workload, &read.notes),
        report: &|| compared.report(),
        json: &|| done.iter().map(line).collect(),
        details: &|| say_part!("{}", compared.table().plain()),
    })
}

fn thousandths(value: f64) -> f64 {
    (value * 1e3).round() / 1e3
}

fn point(point: &Point) -> Value {
    json!({
        "at_s": point.at_s,
        "alloc_pct": thousandths(point.alloc_pct),
        "frag_pct": thousandths(point.frag_pct),
        "frag_idle_pct": thousandths(point.frag_idle_pct),
        "waiting": point.waiting,
        "share_spread_pct": thousandths(point.spread_pct),
    })
}

fn line((options, outcome): &Run) -> Value {
    json!({
        "order": options.order.to_string(),
        "load": options.load_percent,
        "seed": options.seed,
        "frameworks": options.frameworks,
        "counted_s": outcome.counted_s,
        "arrived": outcome.arrived,
        "failed": outcome.failed,
        "failed_pct": thousandths(outcome.failed_pct()),
        "arrived_large": outcome.arrived_large,
        "failed_large": outcome.failed_large,
        "failed_large_pct": thousandths(outcome.failed_large_pct()),
        "wait_s": thousandths(outcome.wait_s()),
        "offers": outcome.offers,
        "invariant_checks": outcome.checks,
        "mean": point(&outcome.mean),
        "points": outcome.points.iter().map(point).collect::<Vec<_>>(),
    })
}
