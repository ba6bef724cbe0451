//! Measures the speed of the capacity planner on the published trace of a real GPU cluster.

use super::{Error, NO_TASKS, OPENB, at, external_input};
use crate::{Report, Setup};
use clap::Args;
use std::path::{Path, PathBuf};
use std::time::Instant;
use tepui_core::placement::{Measure, Policy};
use tepui_core::rng::SplitMix64;
use tepui_plan::cluster::{Order, Workload};
use tepui_plan::compact::{Compaction, nearest_rank};
use tepui_plan::input::{Mapping, read, read_arrivals, read_order};
use tepui_plan::parallel::in_parallel;
use tepui_plan::place::Placer;
use tepui_plan::replay::replay;
use tepui_render::{Cell, Plot, Shape, Table};

/// The flags of the `planning` report.
#[derive(Args, Debug)]
pub struct Options {
    /// The directory with openb's machines, tasks and arrival order [default:
    /// `$TEPUI_SHARED/traces/openb`].
    #[arg(long)]
    trace: Option<PathBuf>,
    /// How many times each value is measured; the report contains the medians.
    #[arg(long, default_value_t = 9)]
    repeats: usize,
}

/// A lower bound for the time that the reference implementation needs to replay the trace. That
/// implementation is interpreted, and caches scores by task shape.
const REFERENCE_REPLAY_MS: f64 = 300.0;

/// The load, in percent of all GPUs, to which the cluster is filled before its tasks are compacted
/// onto fewer machines.
const COMPACTED_LOAD: u32 = 60;

/// A trace, with the order in which its tasks arrive.
struct Trace {
    workload: Workload,
    order: Order,
    measure: Measure,
}

fn load(directory: &Path, nodes: &str) -> Result<Trace, Error> {
    let machines = directory.join(format!("openb_node_list_{nodes}_node.csv"));
    let tasks = directory.join("openb_pod_list_default.csv");
    let workload = at("openb", read(&machines, &tasks, &Mapping::default()))?;
    let path = directory.join("orders/default_seed42.json");
    // The stored order lists only machines with GPUs, so for any other machine list only its task
    // arrivals are used.
    let order = match nodes {
        "gpu" => read_order(&path, &workload),
        _ => read_arrivals(&path, &workload),
    };
    let order = at("openb", order)?;
    let measure = workload.measure();
    Ok(Trace {
        workload,
        order,
        measure,
    })
}

/// Runs `work` `repeats` times, but at least once, and returns the median duration in milliseconds.
fn median_ms(repeats: usize, mut work: impl FnMut()) -> f64 {
    let mut nanos: Vec<usize> = (0..repeats.max(1))
        .map(|_| {
            let began = Instant::now();
            work();
            began.elapsed().as_nanos() as usize
        })
        .collect();
    nanos.sort_unstable();
    nearest_rank(&nanos, 50) as f64 / 1e6
}

/// One timed operation of the planner: its description, and how many milliseconds it took.
struct Figure {
    what: String,
    took_ms: f64,
}

/// Measures and writes `planning.md`.
///
/// # Errors
/// If the trace is missing.
pub fn run(options: &Options, setup: &Setup) -> Result<(), Error> {
    let directory = options
        .trace
        .clone()
        .unwrap_or_else(|| external_input(OPENB));
    let gpu = load(&directory, "gpu")?;
    let all = load(&directory, "all")?;
    let figures = [
        one_replay(options, &gpu),
        all_replays(options, &gpu),
        compaction(options, &all),
    ];
    let mut report = Report::new("Capacity planning", NO_TASKS);
    report.text(format!(
        "The input is openb, the published trace of a GPU cluster (Weng et al., USENIX ATC 2023): \
         {} machines with {} GPUs. Compaction also includes the machines without GPUs. The figures \
         are medians of {} measurements, and exclude reading the files. The reference is an \
         independent implementation in an interpreted language that caches scores by shape.",
        Cell::from(gpu.workload.machines.len()).shown(),
        Cell::from(gpu.workload.gpu_milli() / 1000).shown(),
        options.repeats
    ));
    let mut table = Table::new(&["what", "ms"]);
    let mut bars = vec![(
        "Reference, one replay, at least".to_owned(),
        REFERENCE_REPLAY_MS,
    )];
    for figure in &figures {
        table.row([
            Cell::from(figure.what.as_str()),
            Cell::number(figure.took_ms, 1),
        ]);
        bars.push((format!("Tepui, {}", figure.what), figure.took_ms));
    }
    report.table(table);
    report.plot(
        "planning",
        Plot {
            title: "Planning on openb".to_owned(),
            x: "ms".to_owned(),
            y: String::new(),
            shape: Shape::Bars(bars),
        },
    );
    scores(&gpu, &mut report);
    report.write(setup, "planning")
}

fn one_replay(options: &Options, trace: &Trace) -> Figure {
    let Trace {
        workload,
        order,
        measure,
    } = trace;
    let took_ms = median_ms(options.repeats, || {
        let replayed = replay(workload, order, measure, Policy::FgdQ40, 1);
        assert_eq!(replayed.arrivals, order.arrivals.len());
    });
    let arrivals = Cell::from(order.arrivals.len()).shown();
    Figure {
        what: format!("one replay, {arrivals} arrivals, FGDq40"),
        took_ms,
    }
}

fn all_replays(options: &Options, trace: &Trace) -> Figure {
    const SEEDS: u64 = 10;
    let workload = &trace.workload;
    let mut runs = Vec::new();
    for seed in 1..=SEEDS {
        let mut random = SplitMix64::new(seed);
        let order = Order {
            // Use the arrivals of the stored order, in which some tasks arrive twice.
            arrivals: trace.order.arrivals.clone(),
            machines: random.shuffled(workload.machines.len()),
        };
        runs.extend(Policy::all().map(|policy| (policy, seed, order.clone())));
    }
    let took_ms = median_ms(options.repeats.min(3), || {
        let done = in_parallel(&runs, |(policy, seed, order)| {
            replay(workload, order, &trace.measure, *policy, *seed).failed
        });
        assert!(
            done.iter().all(|failed| *failed > 0),
            "the arrivals should exceed the cluster's capacity"
        );
    });
    Figure {
        what: format!("{} replays: ten policies, ten seeds", runs.len()),
        took_ms,
    }
}

fn compaction(options: &Options, trace: &Trace) -> Figure {
    let seeds: Vec<u64> = (1..=11).collect();
    let policy = Policy::FirstFit;
    let load = COMPACTED_LOAD;
    let Trace {
        workload,
        order,
        measure,
    } = trace;
    let compaction = Compaction::new(workload, order, measure, policy, load);
    let took_ms = median_ms(options.repeats.min(3), || {
        let machines = in_parallel(&seeds, |seed| compaction.machines(*seed));
        assert!(
            machines.iter().all(Option::is_some),
            "the tasks should fit before any machine is removed"
        );
    });
    let machines = Cell::from(workload.machines.len()).shown();
    Figure {
        what: format!("compaction of {machines} machines, {} tries", seeds.len()),
        took_ms,
    }
}

/// Adds a paragraph about how many score computations the caches avoid.
fn scores(trace: &Trace, report: &mut Report) {
    let Trace {
        workload,
        order,
        measure,
    } = trace;
    let mut table = Table::new(&["policy", "scores without caching", "scores", "saved"]);
    for policy in [Policy::FirstFit, Policy::Fgd, Policy::FgdQ40] {
        let free = workload.free(&order.machines);
        let asked_all = order.arrivals.len() as f64 * free.len() as f64;
        let mut placer = Placer::new(policy, free, &workload.shapes, measure, 1);
        for task in &order.arrivals {
            placer.place(workload.shape_of[*task]);
        }
        let scored = placer.scored() as f64;
        table.row([
            Cell::from(policy.to_string()),
            Cell::number(asked_all, 0),
            Cell::number(scored, 0),
            Cell::from(format!("{:.1} %", 100.0 - 100.0 * scored / asked_all)),
        ]);
    }
    report.text(
        "The planner avoids most score computations. A placement changes only one machine, so the \
         planner keeps a tournament tree of all machines for each task shape, and updates only the \
         machines that changed since the last task of that shape. It also caches each machine's \
         fragmentation, so a score computes only the state after the placement, and it evaluates \
         task classes with the same GPU demand together. Tests compare every placement with a \
         plain search over all machines that computes fragmentation from its definition, class by \
         class.",
    );
    report.table(table);
}
