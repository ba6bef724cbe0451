//! The commands of `tepui plan` with their defaults, on generated clusters.

use super::cost::{Finished, Sample};
use super::{Row, Subject, programs};
use crate::commands::Error;
use std::fs;
use std::path::Path;
use tepui_core::rng::SplitMix64;
use tepui_render::{Cell, Table};

/// The machines and tasks with which a command's start-up is measured. Some commands require a GPU,
/// or batch work.
const ONE_HOST: &str = "sn,cpu_milli,memory_mib,gpu,model,attributes\n\
    h0,64000,524288,4,A100,rack=r0;zone=z0\n";
const TWO_TASKS: &str = "agent,qos,name,cpu_milli,memory_mib,num_gpu\n\
    h0,LS,a,1000,1024,1\nh0,BE,b,1000,1024,0\n";

/// The paragraph that describes the generated clusters.
pub(in crate::commands) const CLUSTERS: &str = "The planner's clusters have five kinds of hosts in \
    racks of 25 and three zones, and ten tasks for each host, which use about three fifths of the \
    CPUs. An app has 2 to 40 instances; 30 % of the apps allow only one instance per host, and 5 % \
    use a GPU. Running tasks are on random hosts. Arriving tasks are the same ones without their \
    hosts. Mixed tasks arrive too, and a third of their apps are batch work. Each command has its \
    default budget of steps, and prints JSON.";

/// One way to call the planner.
#[derive(Clone, Copy)]
pub(in crate::commands) struct Question {
    name: &'static str,
    arguments: &'static str,
    /// The list of tasks that the command reads.
    tasks: &'static str,
}

const fn question(name: &'static str, arguments: &'static str, tasks: &'static str) -> Question {
    Question {
        name,
        arguments,
        tasks,
    }
}

pub(in crate::commands) const QUESTIONS: [Question; 16] = [
    question("plan-fit-shape", "fit --shape cpus=2,mem=4096", "running"),
    question("plan-fragmentation", "fragmentation", "running"),
    question("plan-fit-running", "fit", "running"),
    question("plan-fit-arriving", "fit", "arriving"),
    question("plan-compact-running", "compact", "running"),
    question("plan-compact-moves", "compact --moves 20", "running"),
    question("plan-compact-arriving", "compact", "arriving"),
    question("plan-lose-host", "what-if --lose-any host", "running"),
    question("plan-lose-rack", "what-if --lose-any rack", "running"),
    question("plan-lose-zone", "what-if --lose-any zone", "running"),
    question(
        "plan-grow-50",
        "grow --types types.csv --growth 50%",
        "running",
    ),
    question(
        "plan-grow-100",
        "grow --types types.csv --growth 100%",
        "running",
    ),
    question(
        "plan-grow-headroom",
        "grow --types types.csv --headroom 50",
        "running",
    ),
    question("plan-replay", "replay", "arriving"),
    question("plan-agent-order", "agent-order", "arriving"),
    question("plan-sharing", "sharing --peak 20", "mixed"),
];

const TYPES: &str = "name,cpus,mem,gpus,model,price\n\
    small,32,131072,0,,1.0\nlarge,64,262144,0,,1.9\ngpu,64,524288,4,A100,12\n";

/// An empty table for [`Question::cells`].
pub(in crate::commands) fn table() -> Table {
    Table::new(&[
        "hosts", "command", "tasks", "CPU, s", "MB", "steps", "answer",
    ])
}

/// How many steps the command's searches took. Zero if it does not search.
pub(super) fn steps(finished: &Finished) -> usize {
    let steps = finished.result()["budget"]["steps"].as_u64();
    steps.unwrap_or_default() as usize
}

impl Question {
    pub(super) fn row(self) -> Row {
        let Question {
            name,
            arguments,
            tasks,
        } = self;
        Row {
            name,
            usual_size: 500,
            description: format!("`tepui plan {arguments}` on N hosts, with {tasks} tasks."),
            subject: Subject::Planner(self),
        }
    }

    pub(in crate::commands) fn ask(self, binary: &Path, hosts: usize) -> Result<Finished, Error> {
        let directory = tempfile::tempdir()?;
        write_cluster(directory.path(), hosts)?;
        self.ask_in(binary, directory.path())
    }

    fn ask_about_one_host(self, binary: &Path) -> Result<Finished, Error> {
        let directory = tempfile::tempdir()?;
        let file = |name: &str| directory.path().join(format!("{name}.csv"));
        fs::write(file("hosts"), ONE_HOST)?;
        fs::write(file("types"), TYPES)?;
        if self.tasks == "running" {
            fs::write(file(self.tasks), TWO_TASKS)?;
        } else {
            let arriving = TWO_TASKS.replace("agent,", "").replace("h0,", "");
            fs::write(file(self.tasks), arriving)?;
        }
        self.ask_in(binary, directory.path())
    }

    fn ask_in(self, binary: &Path, directory: &Path) -> Result<Finished, Error> {
        let Question {
            arguments, tasks, ..
        } = self;
        let arguments = format!("plan {arguments} --nodes hosts.csv --tasks {tasks}.csv --json");
        // Exit code 2 is a valid result too: it means that some tasks do not fit.
        programs::run(binary, directory, &arguments, &[0, 2])
    }

    pub(super) fn sample(self, binary: &Path, hosts: usize) -> Result<Sample, Error> {
        let finished = self.ask(binary, hosts)?;
        let base = self.ask_about_one_host(binary)?;
        Ok(Sample {
            costs: vec![("plan", finished.beyond(&base))],
            whole: Some(finished),
        })
    }

    /// A row of [`table`], with the whole cost of a run and its answer.
    pub(in crate::commands) fn cells(self, hosts: usize, finished: &Finished) -> [Cell; 7] {
        let result = finished.result();
        let mut steps = Cell::from(steps(finished)).shown();
        if result["budget"]["used_up"] == true {
            steps += ", the whole budget";
        }
        [
            Cell::from(hosts),
            Cell::from(self.arguments),
            Cell::from(self.tasks),
            Cell::number(finished.cost.seconds, 2),
            Cell::number(finished.cost.megabytes, 0),
            Cell::from(steps),
            Cell::from(result["verdict"].as_str().unwrap_or_default()),
        ]
    }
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
    let mut mixed = format!("qos,{arriving}");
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
        let class = if app % 3 == 0 { "BE" } else { "LS" };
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
            mixed += &format!("{class},{line}");
            arriving += &line;
        }
        tasks += taken.len();
    }
    fs::write(directory.join("hosts.csv"), list)?;
    fs::write(directory.join("running.csv"), running)?;
    fs::write(directory.join("arriving.csv"), arriving)?;
    fs::write(directory.join("mixed.csv"), mixed)?;
    Ok(fs::write(directory.join("types.csv"), TYPES)?)
}
