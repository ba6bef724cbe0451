//! Borg's experiment on openb: the machines that services and batch work need, apart and together.

use super::{Error, OPENB, SIMULATED, external_input};
use crate::{Report, Setup};
use clap::Args;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;
use tepui_core::placement::Policy;
use tepui_plan::budget::Budget;
use tepui_plan::cluster::Machine;
use tepui_plan::input::{self, Given, Mapping};
use tepui_plan::sharing::{self, Arrangement, Kind, Work};
use tepui_plan_cli::report::sharing::{Shared, baseline};
use tepui_render::{Cell, Table};

/// What to compare.
#[derive(Args, Debug)]
pub struct Options {
    /// The list of machines, in a format of `tepui plan` [default:
    /// `$TEPUI_SHARED/traces/openb/openb_node_list_gpu_node.csv`].
    #[arg(long)]
    nodes: Option<PathBuf>,
    /// The trace of tasks [default: openb's `default`].
    #[arg(long)]
    tasks: Option<PathBuf>,
}

const NODES: &str = "openb_node_list_gpu_node.csv";
const TASKS: &str = "openb_pod_list_default.csv";

/// Limits on the mean waits of services and of batch work, in seconds. The first pair is the
/// default of `tepui plan sharing`.
const LIMITS: [(u64, u64); 5] = [(10, 600), (0, 0), (0, 600), (60, 3600), (600, 86_400)];

const METHOD: &str = "Borg's authors found that separate clusters for services and batch work need \
    20 to 30 % more machines (Verma et al., EuroSys 2015, 5.2). This report asks the same of the \
    openb trace, with the code of `tepui plan sharing`. Tasks of the class BE are batch work. Each \
    cluster gets the fewest machines on which the mean waits stay within the same limits. A \
    preempted task starts again, and its lost run time counts as waiting.";

const CAVEAT: &str = "These clusters are so small that one machine is a large step. Borg's saving \
    also includes batch work in resources that services have reserved but leave idle. openb \
    records only requests, so that part is not measured.";

/// Runs the comparisons and writes `sharing.md`.
///
/// # Errors
/// If a list cannot be read, or no number of machines is enough.
pub fn run(options: &Options, setup: &Setup) -> Result<(), Error> {
    let openb = external_input(OPENB);
    let nodes = options.nodes.clone().unwrap_or_else(|| openb.join(NODES));
    let tasks = options.tasks.clone().unwrap_or_else(|| openb.join(TASKS));
    let mapping = Mapping {
        reads_times: true,
        ..Mapping::default()
    };
    let mut given = input::read_lists(&nodes, Some(&tasks), &mapping)?;
    let machine = most_common(&given.snapshot.machines)?;
    given.snapshot.machines = vec![machine.clone()];
    let work = Work::of(&given, &[], 0)?;
    let mut report = Report::new("What sharing saves", SIMULATED);
    let mut table = Table::new(&[
        "services wait at most s",
        "batch waits at most s",
        "services alone",
        "batch alone",
        "shared",
        "shared, with preemption",
        "saved %",
    ]);
    for (service_s, batch_s) in LIMITS {
        let options = sharing::Options {
            service_wait: Duration::from_secs(service_s),
            batch_wait: Duration::from_secs(batch_s),
            keeps_progress: false,
            policy: Policy::BestFit,
            seeds: 1..=1,
        };
        let comparison = sharing::compare(&work, &options, &Budget::default())
            .map_err(|never| Error(format!("{} waits on any number of machines", never.task)))?;
        let shared = Shared {
            work: &work,
            options: &options,
            comparison: &comparison,
        };
        if table.is_empty() {
            report.text(shared.verdict());
            report.text(baseline(&work, &options));
            report.table(shared.table());
        }
        let mut row = vec![Cell::from(service_s as i64), Cell::from(batch_s as i64)];
        row.extend(Arrangement::ALL.map(|one| Cell::from(comparison.of(one).machines)));
        row.push(Cell::number(shared.saved_percent(), 0));
        table.row(row);
    }
    report.text("The machines that are needed with other limits on the mean waits:");
    report.table(table);
    report.text(METHOD);
    report.text(description(&given, &machine, &work));
    report.text(CAVEAT);
    report.write(setup, "sharing")
}

/// A machine of the most common size, so that numbers of machines can be compared.
fn most_common(machines: &[Machine]) -> Result<Machine, Error> {
    let mut by_size: BTreeMap<_, Vec<&Machine>> = BTreeMap::new();
    for machine in machines {
        let capacity = &machine.capacity;
        let size = (capacity.gpus, capacity.cpu_milli, capacity.memory_mib);
        by_size.entry(size).or_default().push(machine);
    }
    let alike = by_size.into_values().max_by_key(Vec::len);
    let alike = alike.ok_or_else(|| Error("the list has no machine".into()))?;
    Ok(alike[0].clone())
}

fn description(given: &Given, machine: &Machine, work: &Work) -> String {
    let capacity = &machine.capacity;
    let cpu_time = |kind| work.cpu_seconds(kind);
    let share = cpu_time(Kind::Batch) / (cpu_time(Kind::Batch) + cpu_time(Kind::Service));
    let mut text = format!(
        "Batch work is only {:.1} % of the CPU time that the trace requests. All machines are of \
         its most common size: {} cpus, {} GiB and {} GPUs.",
        100.0 * share,
        capacity.cpu_milli / 1000,
        capacity.memory_mib / 1024,
        capacity.gpus
    );
    // A warning begins with the path of its file, which differs between hosts.
    let warnings = given.warnings.iter().filter_map(|one| one.split_once(": "));
    for (_, warning) in warnings {
        text += &format!(" The planner {warning}.");
    }
    for note in &work.notes {
        text += &format!(" Note: {note}");
    }
    text
}
