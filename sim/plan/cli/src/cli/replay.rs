//! The command `tepui plan replay`.

use super::outputs::Outputs;
use super::session::{Answer, Done, Session};
use super::source::Source;
use super::steps;
use crate::report::replay::Compared;
use crate::report::{Columns, Headline, words::mean};
use clap::Args;
use serde_json::{Map, Value, json};
use std::num::NonZeroUsize;
use std::ops::RangeInclusive;
use std::time::{Duration, Instant};
use tepui_plan::PlanError;
use tepui_plan::parallel::in_parallel;
use tepui_plan::replay::{ReplayPolicy, Replayed, replay, replay_offers};
use tepui_render::{Cell, Table, say, say_part};
use tepui_scenario::units::parse_seeds;

/// The approximate number of budget steps that a policy needs to place one task.
const ARRIVAL_STEPS: u64 = 200;

#[derive(Debug, Args)]
pub(super) struct Replay {
    #[command(flatten)]
    input: Source,
    /// The policies to compare; by default, all that place single tasks. With DRF, frameworks place
    /// their tasks on the resources that the allocator offers them; there is one framework for each
    /// application and role.
    #[arg(long, value_delimiter = ',', value_name = "P,..")]
    policy: Vec<ReplayPolicy>,
    /// With DRF: how many tasks arrive at the same time, so that their frameworks compete for the
    /// same offers. 1 is closest to the other policies, but slow.
    #[arg(long, value_name = "COUNT", default_value = "10")]
    burst: NonZeroUsize,
    /// The seed for the order of arrivals, if there is no --order, and for the policy Random.
    #[arg(long, default_value_t = 1, conflicts_with = "seeds")]
    seed: u64,
    /// Several seeds, from A to B, both included.
    #[arg(long, value_name = "A..B", value_parser = parse_seeds)]
    seeds: Option<RangeInclusive<u64>>,
    #[command(flatten)]
    pub(super) outputs: Outputs,
}

impl Replay {
    fn policies(&self) -> Vec<ReplayPolicy> {
        match self.policy.is_empty() {
            true => ReplayPolicy::usual().collect(),
            false => self.policy.clone(),
        }
    }

    fn seeds(&self) -> RangeInclusive<u64> {
        self.seeds.clone().unwrap_or(self.seed..=self.seed)
    }
}

pub(super) fn run(arguments: &Replay, session: &Session<'_>) -> Done {
    let read = arguments.input.read(session.ask)?;
    let workload = &read.workload;
    let measure = &read.measure;
    let policies = arguments.policies();
    let watch = &session.watch;
    let mut done = Vec::new();
    let places: Vec<usize> = (0..policies.len()).collect();
    // All policies must be compared on the same seeds. So when the budget is exhausted, the
    // remaining seeds are skipped for all policies.
    for seed in arguments.seeds() {
        let steps = ARRIVAL_STEPS * (workload.tasks.len() * policies.len()) as u64;
        if !done.is_empty() && !session.budget.spend(steps) {
            break;
        }
        let order = &arguments.input.order(workload, seed)?;
        done.extend(in_parallel(&places, |place| {
            let began = Instant::now();
            let policy = policies[*place];
            watch.tell(format!(
                "seed {seed}: {policy}, {} of {}",
                place + 1,
                places.len()
            ));
            let replayed = match policy {
                ReplayPolicy::Placed(policy) => replay(workload, order, measure, policy, seed),
                ReplayPolicy::Drf => {
                    replay_offers(workload, order, measure, arguments.burst, seed)?
                }
            };
            Ok((*place, ((seed, replayed), began.elapsed())))
        }));
    }
    let mut done: Vec<_> = done.into_iter().collect::<Result<_, PlanError>>()?;
    done.sort_by_key(|(place, _)| *place);
    let (runs, took): (Vec<_>, Vec<_>) = done.into_iter().map(|(_, run)| run).unzip();
    let compared = Compared {
        machines: workload.machines.len(),
        gpu_milli: workload.gpu_milli(),
        policies: &policies,
        runs: &runs,
    };
    let headline = Headline {
        verdict: compared.verdict(),
        baseline: compared.summary(),
        notes: read.warnings,
        next: vec![steps::fragmentation(&arguments.input, None)],
    };
    session.answer(Answer {
        headline,
        fits: true,
        inputs: &|| arguments.input.described(workload, &read.notes),
        report: &|| compared.report(),
        json: &|| runs.iter().map(|(seed, run)| line(run, *seed)).collect(),
        details: &|| {
            say!("{} typical classes of tasks", measure.classes().len());
            say_part!("\n{}", compared.table().plain());
            say_part!("\n{}", times(&policies, &runs, &took).plain());
        },
    })
}

fn hundredths(value: f64) -> f64 {
    (value * 100.0).round() / 100.0
}

fn line(replayed: &Replayed, seed: u64) -> Value {
    let loads = replayed.loads.iter().map(|(load, at)| {
        let figures = json!({
            "load": load,
            "alloc_pct": hundredths(at.alloc_pct),
            "frag_pct": hundredths(at.frag_pct),
            "frag_idle_pct": (at.frag_idle_pct * 1000.0).round() / 1000.0,
        });
        (load.to_string(), figures)
    });
    json!({
        "policy": replayed.policy.to_string(),
        "seed": seed,
        "arrivals": replayed.arrivals,
        "failed": replayed.failed,
        "allocated_gpu_milli": replayed.allocated_gpu_milli,
        "f_count": replayed.f_count,
        "loads": loads.collect::<Map<String, Value>>(),
    })
}

/// How long the runs of each policy took on this host. These figures differ each time, so they have
/// a table of their own and are not part of reports.
fn times(policies: &[ReplayPolicy], runs: &[(u64, Replayed)], took: &[Duration]) -> Table {
    let of = |policy: &ReplayPolicy| {
        let own = runs
            .iter()
            .zip(took)
            .filter(|((_, run), _)| run.policy == *policy);
        Vec::from_iter(own.map(|(_, took)| took.as_secs_f64() * 1e3))
    };
    let shortest = |policy| of(policy).into_iter().fold(f64::INFINITY, f64::min);
    Columns::of(policies)
        .with("time taken, ms", ToString::to_string)
        .with("mean", |policy| Cell::number(mean(&of(policy)), 1))
        .with("shortest", |policy| Cell::number(shortest(policy), 1))
        .table()
}
