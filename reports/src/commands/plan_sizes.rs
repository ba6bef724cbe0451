//! Measures every command of `tepui plan` with its defaults, on generated clusters of two sizes.

use super::clusters::peak_memory_kib;
use super::{Error, NO_TASKS, at, children_cpu};
use crate::{Report, Setup};
use clap::Args;
use std::fs::{self, File};
use std::path::Path;
use std::process::Command;
use std::time::Duration;
use tepui_core::rng::SplitMix64;
use tepui_render::{Cell, Table};

/// The flags of the `plan-sizes` report.
#[derive(Args, Debug)]
pub struct Options {
    /// The number of hosts in each cluster. A cluster has ten tasks per host.
    #[arg(long, value_delimiter = ',', default_value = "500,5000")]
    hosts: Vec<usize>,
}

/// The arguments of each command, and the list of tasks that it reads.
const COMMANDS: [(&str, &str); 15] = [
    ("fit --shape cpus=2,mem=4096", "running"),
    ("fragmentation", "running"),
    ("fit", "running"),
    ("fit", "arriving"),
    ("compact", "running"),
    ("compact --moves 20", "running"),
    ("compact", "arriving"),
    ("what-if --lose-any host", "running"),
    ("what-if --lose-any rack", "running"),
    ("what-if --lose-any zone", "running"),
    ("grow --types types.csv --growth 50%", "running"),
    ("grow --types types.csv --growth 100%", "running"),
    ("grow --types types.csv --headroom 50", "running"),
    ("replay", "arriving"),
    ("agent-order", "arriving"),
];

const TYPES: &str = "name,cpus,mem,gpus,model,price\n\
    small,32,131072,0,,1.0\nlarge,64,262144,0,,1.9\ngpu,64,524288,4,A100,12\n";

/// Measures and writes `plan-sizes.md`.
///
/// # Errors
/// If `tepui` cannot be run, or rejects a command.
pub fn run(options: &Options, setup: &Setup) -> Result<(), Error> {
    let program = setup.tepui()?.canonicalize()?;
    let directory = tempfile::tempdir()?;
    let columns = ["hosts", "command", "tasks", "CPU, s", "MB", "answer"];
    let mut table = Table::new(&columns);
    for &hosts in &options.hosts {
        write_cluster(directory.path(), hosts)?;
        for (arguments, tasks) in COMMANDS {
            eprintln!("{hosts} hosts: {arguments}");
            let measured = measure(&program, directory.path(), arguments, tasks);
            let (seconds, mb, answer) = at(arguments, measured.map_err(|Error(why)| why))?;
            table.row([
                Cell::from(hosts),
                Cell::from(arguments),
                Cell::from(tasks),
                Cell::number(seconds, 2),
                Cell::from(mb as usize),
                Cell::from(answer),
            ]);
        }
    }
    let mut report = Report::new("The planner on large clusters", NO_TASKS);
    report.text(
        "Each command runs once, with its default budget, and the time includes reading the input \
         files. CPU is the sum over all threads, which is the time on one core. Peak memory is \
         sampled, so it is too low for short runs.",
    );
    report.table(table);
    report.text(
        "The clusters have five kinds of hosts in racks of 25 and three zones, and ten tasks for \
         each host, which use about three fifths of the CPUs. An app has 2 to 40 instances; 30 % \
         of the apps allow only one instance per host, and 5 % use a GPU. Running tasks are on \
         random hosts. Arriving tasks are the same ones without their hosts.",
    );
    report.write(setup, "plan-sizes")
}

/// Runs one command. Returns its CPU time in seconds, its peak memory in MB, and the first line of
/// its output.
fn measure(
    program: &Path,
    directory: &Path,
    arguments: &str,
    tasks: &str,
) -> Result<(f64, u64, String), Error> {
    let mut command = Command::new(program);
    command
        .current_dir(directory)
        .arg("plan")
        .args(arguments.split(' '));
    command.args(["--nodes", "hosts.csv", "--tasks", &format!("{tasks}.csv")]);
    command.stdout(File::create(directory.join("answer"))?);
    let before = children_cpu();
    let mut child = command.spawn()?;
    let mut kib = 0;
    let status = loop {
        kib = kib.max(peak_memory_kib(child.id()));
        match child.try_wait()? {
            Some(status) => break status,
            None => std::thread::sleep(Duration::from_millis(5)),
        }
    };
    // Exit code 2 is a valid result too: it means that some tasks do not fit.
    if !matches!(status.code(), Some(0 | 2)) {
        return Err(Error(status.to_string()));
    }
    let answer = fs::read_to_string(directory.join("answer"))?;
    let verdict = answer.lines().next().unwrap_or_default().to_owned();
    Ok((
        (children_cpu() - before).as_secs_f64(),
        kib * 1024 / 1_000_000,
        verdict,
    ))
}

fn write_cluster(directory: &Path, hosts: usize) -> Result<(), Error> {
    let mut random = SplitMix64::new(1);
    let mut below = |count: usize| random.below(count);
    let mut list = String::from("sn,cpu_milli,memory_mib,gpu,model,attributes\n");
    let mut free = Vec::new();
    for host in 0..hosts {
        let kinds = [
            (32, 128, 0),
            (32, 256, 0),
            (64, 256, 0),
            (48, 192, 0),
            (64, 512, 4),
        ];
        let (cpus, gib, gpus) = kinds[below(kinds.len())];
        let milli = cpus * 1000;
        let mib = gib * 1024;
        let model = if gpus > 0 { "A100" } else { "" };
        let rack = host / 25;
        let zone = host % 3;
        list += &format!("h{host},{milli},{mib},{gpus},{model},rack=r{rack};zone=z{zone}\n");
        free.push([milli, mib, gpus]);
    }
    let mut arriving = String::from("name,cpu_milli,memory_mib,num_gpu,application,constraints\n");
    let mut running = format!("agent,{arriving}");
    let mut tasks = 0;
    let mut app = 0;
    while tasks < 10 * hosts {
        app += 1;
        let milli = [250, 500, 1000, 2000, 4000, 8000, 8000][below(7)];
        let mib = milli * [2, 4, 4, 6][below(4)] * 1024 / 1000;
        let needs @ [_, _, gpus] = [milli, mib, usize::from(below(100) < 5)];
        let rule = if below(100) < 30 {
            "hostname:UNIQUE"
        } else {
            ""
        };
        let mut taken = Vec::new();
        for instance in 0..[2, 3, 5, 10, 20, 40][below(6)].min(10 * hosts - tasks) {
            let has_room = |host: &usize| {
                let fits = free[*host]
                    .iter()
                    .zip(needs)
                    .all(|(free, needs)| *free >= needs);
                fits && (rule.is_empty() || !taken.contains(host))
            };
            // Skip the instance if no host has capacity for it, which happens when the GPUs run
            // out.
            let Some(host) = (0..300).map(|_| below(hosts)).find(has_room) else {
                continue;
            };
            (0..3).for_each(|resource| free[host][resource] -= needs[resource]);
            taken.push(host);
            let line = format!("app{app}-{instance},{milli},{mib},{gpus},app{app},{rule}\n");
            running += &format!("h{host},{line}");
            arriving += &line;
        }
        tasks += taken.len();
    }
    fs::write(directory.join("hosts.csv"), list)?;
    fs::write(directory.join("running.csv"), running)?;
    fs::write(directory.join("arriving.csv"), arriving)?;
    Ok(fs::write(directory.join("types.csv"), TYPES)?)
}
