//! How the order in which agents are offered affects fragmentation, and how many launches fail.

use super::{Error, OPENB, SIMULATED, at, external_input};
use crate::{Report, Setup};
use clap::Args;
use std::path::PathBuf;
use tepui_core::allocator::AgentOrder;
use tepui_plan::budget::Budget;
use tepui_plan::churn::{self, Options as Churn, Outcome, Run};
use tepui_plan::input::{self, Mapping};
use tepui_plan_cli::report::agent_order::Compared;
use tepui_render::{Cell, Table};

/// What to compare.
#[derive(Args, Debug)]
pub struct Options {
    /// The list of machines, in a format of `tepui plan` [default:
    /// `$TEPUI_SHARED/traces/openb/openb_node_list_gpu_node.csv`].
    #[arg(long)]
    nodes: Option<PathBuf>,
    /// Lists of tasks, each simulated separately [default: openb's `default` and `multigpu50`].
    #[arg(long, value_delimiter = ',')]
    tasks: Vec<PathBuf>,
    /// The orders in which the allocator offers agents.
    #[arg(long = "agent_order", value_delimiter = ',', default_value = ORDERS)]
    orders: Vec<String>,
    /// Loads, in percent of all GPUs.
    #[arg(long = "load", value_delimiter = ',', default_value = "100")]
    loads: Vec<u32>,
    /// How many frameworks share the cluster.
    #[arg(long, default_value_t = 10)]
    frameworks: usize,
    /// The mean run time of a task, in seconds.
    #[arg(long, default_value_t = 300)]
    mean: u64,
    /// How long a task waits before its launch counts as failed, in seconds.
    #[arg(long, alias = "patience", default_value_t = 30)]
    timeout: u64,
    /// How many seeds to run, starting at 1.
    #[arg(long, default_value_t = 3)]
    seeds: u64,
}

const ORDERS: &str = "random,firstfit,bestfit,worstfit,dotprod,gpupacking,fgd";
const NODES: &str = "openb_node_list_gpu_node.csv";
const TASKS: [&str; 2] = [
    "openb_pod_list_default.csv",
    "openb_pod_list_multigpu50.csv",
];

/// Runs all simulations and writes `agent-order.md`.
///
/// # Errors
/// If a list cannot be read, or the name of an order is invalid.
pub fn run(options: &Options, setup: &Setup) -> Result<(), Error> {
    let mut report = Report::new("Order of agents", SIMULATED);
    let openb = external_input(OPENB);
    let nodes = options.nodes.clone().unwrap_or_else(|| openb.join(NODES));
    let mut task_lists = options.tasks.clone();
    if task_lists.is_empty() {
        task_lists.extend(TASKS.map(|name| openb.join(name)));
    }
    let all = all(options)?;
    let mut header = vec![String::from("order")];
    let mut rows = Vec::from_iter(
        options
            .orders
            .iter()
            .map(|name| vec![Cell::from(name.as_str())]),
    );
    for (index, tasks) in task_lists.iter().enumerate() {
        let workload = input::read(&nodes, tasks, &Mapping::default())?;
        let runs = churn::run_all(&workload, &all, &Budget::default())?;
        let compared = Compared {
            machines: workload.machines.len(),
            runs: &runs,
        };
        let name = tasks.file_stem().unwrap_or_default().to_string_lossy();
        let name = name.trim_start_matches("openb_pod_list_");
        report.result(format!("**Task list `{name}`:** {}", compared.verdict()));
        for (what, value) in COLUMNS {
            header.push(format!("`{name}`: {what}"));
            for (row, order) in rows.iter_mut().zip(&options.orders) {
                row.push(Cell::number(mean_at_highest_load(&runs, order, value)?, 2));
            }
        }
        if index == 0 {
            report.method(compared.method());
        }
        report.data(&format!("agent-order-{name}"), compared.table());
    }
    let mut table = Table::new(&header);
    for row in rows {
        table.row(row);
    }
    report.table(table);
    report.build("any: a seed gives the same run in every build");
    report.method(format!(
        "The default lists are from openb, the trace of a GPU cluster at Alibaba. The figures are \
         means of {} seeds.",
        options.seeds
    ));
    report.write(setup, "agent-order")
}

/// The name of a column, and its value in a run.
type Column = (&'static str, fn(&Outcome) -> f64);

const COLUMNS: [Column; 4] = [
    ("failed launches, %", Outcome::failed_pct),
    ("those of 2 GPUs or more, %", Outcome::failed_large_pct),
    ("fragments, %", |outcome| outcome.mean.frag_pct),
    ("spread of shares, %", |outcome| outcome.mean.spread_pct),
];

fn mean_at_highest_load(
    runs: &[Run],
    order: &str,
    value: fn(&Outcome) -> f64,
) -> Result<f64, Error> {
    let order: AgentOrder = at("--agent_order", order.parse())?;
    let highest = runs.iter().map(|(churn, _)| churn.load_percent).max();
    let mut values = Vec::new();
    for (churn, outcome) in runs {
        if churn.order == order && Some(churn.load_percent) == highest {
            values.push(value(outcome));
        }
    }
    Ok(values.iter().sum::<f64>() / values.len() as f64)
}

fn all(options: &Options) -> Result<Vec<Churn>, Error> {
    let mut all = Vec::new();
    for load_percent in &options.loads {
        for order in &options.orders {
            for seed in 1..=options.seeds {
                all.push(Churn {
                    order: at("--agent_order", order.parse())?,
                    frameworks: options.frameworks,
                    load_percent: *load_percent,
                    mean_s: options.mean,
                    timeout_s: options.timeout,
                    seed,
                });
            }
        }
    }
    Ok(all)
}
