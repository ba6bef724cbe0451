//! Simulates two large clusters, and measures the CPU time and the memory of each run.

use super::{Error, SIMULATED, at, children_cpu};
use crate::{Report, Setup};
use serde::Deserialize;
use std::fmt::Write as _;
use std::fs;
use std::io::Read as _;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::thread;
use std::time::Duration;
use tepui_render::Table;

/// How often the memory use of a run is polled. The reported peak can be too low by at most what
/// the run allocates in one interval.
const MEMORY_POLL: Duration = Duration::from_millis(50);

/// The size of a simulated cluster, and the length of its run.
struct Cluster {
    agents: u32,
    frameworks: u32,
    /// The number of tasks in each framework.
    tasks: u32,
    /// Simulated seconds until everything must have converged.
    seconds: u32,
}

const CLUSTERS: [Cluster; 2] = [
    Cluster {
        agents: 10_000,
        frameworks: 1,
        tasks: 20_000,
        seconds: 80,
    },
    Cluster {
        agents: 50_000,
        frameworks: 1_000,
        tasks: 1_000,
        seconds: 80,
    },
];

/// One line of `tepui sim run --json`.
#[derive(Deserialize)]
struct Outcome {
    verdict: String,
    events: u64,
}

/// Measures and writes `clusters.md`.
///
/// # Errors
/// If the simulator cannot be built or run, or a run does not pass.
pub fn run(setup: &Setup) -> Result<(), Error> {
    let program = setup.tepui()?;
    let mut report = Report::new("Large clusters in the simulator", SIMULATED);
    report.result("The simulated clusters below converged after the loss of their leader.");
    report.method(
        "Each cluster has three masters, and services whose tasks are all running. The leader is \
         killed after half of the simulated time. All checks are on, except that of claims above \
         1,000 agents. One thread simulates everything.",
    );
    let mut table = Table::new(&[
        "agents",
        "frameworks",
        "tasks",
        "simulated s",
        "events",
        "CPU s",
        "peak GiB",
    ]);
    for cluster in &CLUSTERS {
        table.row(cluster.measure(program)?);
    }
    report.table(table);
    report.write(setup, "clusters")
}

impl Cluster {
    fn scenario(&self) -> String {
        let mut text = format!(
            "cluster: {{ masters: 3, agents: {}, resources: \"cpus:16;mem:65536\" }}\nworkload:\n",
            self.agents
        );
        for number in 0..self.frameworks {
            let line = format!(
                "- service: {{ name: s{number}, instances: {} }}",
                self.tasks
            );
            writeln!(text, "{line}").expect("a string takes any text");
        }
        let half = self.seconds / 2;
        let crash = format!("faults: [ {{ at: {half}s, crash: leader, for: 5s }} ]");
        let rest = format!("liveness: {{ after: {}s, within: 60s }}", self.seconds);
        text + &crash + "\n" + &rest + "\n"
    }

    fn measure(&self, program: &Path) -> Result<[String; 7], Error> {
        let directory = tempfile::tempdir()?;
        let file = directory.path().join("cluster.yaml");
        at(file.display(), fs::write(&file, self.scenario()))?;
        let before = children_cpu();
        let mut child = Command::new(program)
            .args(["sim", "run", "--json"])
            .arg(&file)
            .stdout(Stdio::piped())
            .spawn()?;
        let mut output = child.stdout.take().expect("it is piped");
        let (ended, end) = channel::<()>();
        let reader = thread::spawn(move || {
            let mut text = String::new();
            let result = output.read_to_string(&mut text).map(|_| text);
            // Dropping the sender tells the other thread that the run is over.
            drop(ended);
            result
        });
        let mut peak_kib = 0;
        while let Err(RecvTimeoutError::Timeout) = end.recv_timeout(MEMORY_POLL) {
            peak_kib = peak_kib.max(peak_memory_kib(child.id()));
        }
        let text = reader.join().expect("the reader does not panic")?;
        child.wait()?;
        let cpu = children_cpu().saturating_sub(before).as_secs_f64();
        let outcome: Outcome = at("tepui sim run --json", serde_json::from_str(&text))?;
        if outcome.verdict != "passed" {
            return Err(Error(format!(
                "{} agents: {}",
                self.agents, outcome.verdict
            )));
        }
        Ok([
            self.agents.to_string(),
            self.frameworks.to_string(),
            (self.frameworks * self.tasks).to_string(),
            self.seconds.to_string(),
            outcome.events.to_string(),
            format!("{cpu:.1}"),
            format!("{:.2}", peak_kib as f64 / f64::from(1 << 20)),
        ])
    }
}

/// The peak resident memory of a process so far. Zero if the process has exited.
pub(super) fn peak_memory_kib(pid: u32) -> u64 {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
    let kib = line.and_then(|line| line.trim().strip_suffix("kB")?.trim().parse().ok());
    kib.unwrap_or(0)
}
