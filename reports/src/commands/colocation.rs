//! Services and batch work on the same hosts, with real processes: how soon an app gets capacity
//! from preemptible work, and how much batch work on idle CPUs delays a service.

mod service;

pub use service::serve;

use super::{Error, at, real_isolation};
use crate::setup::busy_ticks;
use crate::units::seconds;
use crate::{Report, Setup};
use clap::Args;
use serde_json::{Value, json};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread::sleep;
use std::time::{Duration, Instant};
use tempfile::TempDir;
use tepui_render::Table;
use tepui_testkit::client::Api;
use tepui_testkit::cluster::{Cluster, Plan};
use tepui_testkit::node::Node;
use tepui_testkit::ports::free_ports;

/// The flags of the `colocation` report.
#[derive(Args, Debug)]
pub struct Options {
    /// How often an app preempts each kind of batch work.
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u8).range(1..))]
    rounds: u8,
    /// How many pairs of phases, one with batch work and one without, are measured.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u8).range(1..))]
    pairs: u8,
    /// The duration of each phase, in seconds.
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u64).range(1..))]
    seconds: u64,
}

const AGENTS: usize = 3;
const AGENT_CPUS: usize = 4;
const APP_CPUS: usize = 3;
const GRACE_SECONDS: u32 = 3;

/// Each kind of preemptible work: its description, and its command.
const VICTIMS: [(&str, &str); 2] = [
    ("exits at SIGTERM", "exec sleep 100000"),
    ("ignores SIGTERM", "trap '' TERM; exec sleep 100000"),
];

/// The pause before each phase, in which the cluster finishes starting or stopping the batch work.
const SETTLE_TIME: Duration = Duration::from_secs(2);

const TIMEOUT: Duration = Duration::from_secs(180);
const POLL_PAUSE: Duration = Duration::from_millis(10);

/// Measures and writes `colocation.md`.
///
/// # Errors
/// If this process is not root, or the cluster does not do what is measured.
pub fn run(options: &Options, setup: &Setup) -> Result<(), Error> {
    if !nix::unistd::geteuid().is_root() {
        return Err(Error(String::from("only root can isolate containers")));
    }
    let title = "Services beside batch work";
    let mut report = Report::new(title, &real_isolation(setup)?);
    preemption(options, setup.tepui()?, &mut report)?;
    borrowing(options, setup.tepui()?, &mut report)?;
    report.write(setup, "colocation")
}

fn preemption(options: &Options, binary: &Path, report: &mut Report) -> Result<(), Error> {
    let grace = format!("--executor_shutdown_grace_period={GRACE_SECONDS}secs");
    let site = Site::start(binary, AGENTS, AGENT_CPUS, vec![grace])?;
    site.tepui(&["quota", "preemptible", "batch", "--yes"])?;
    let full = AGENTS * AGENT_CPUS;
    report.method(format!(
        "For preemption, {AGENTS} agents with {AGENT_CPUS} CPUs are full of preemptible batch work \
         with a grace period of {GRACE_SECONDS} s. The time is the median of {} rounds, from \
         creating an app of {APP_CPUS} CPUs until its task runs.",
        options.rounds
    ));
    let mut results = Vec::new();
    for (name, command) in VICTIMS {
        let submission = site.submit(&["--array=1-1000", "--cpus=1"], command)?;
        let mut times = Vec::new();
        for round in 0..options.rounds {
            site.until_running(full)?;
            let id = format!("/web-{round}");
            let start = Instant::now();
            site.deploy(&id, APP_CPUS, &["/bin/sleep", "100000"])?;
            times.push(start.elapsed().as_secs_f64());
            site.destroy(&id)?;
        }
        site.cancel(&submission, 0)?;
        results.push(format!(
            "{} if the work {name}",
            seconds(quantile(&times, 0.5))
        ));
    }
    let results = results.join(", and in ");
    report.result(format!("An app preempts batch work in {results}."));
    Ok(())
}

/// The measurements of one phase.
struct Phase {
    /// The share of all cores' time that the host was busy.
    host_percent: f64,
    /// The same for the cluster's tasks alone.
    tasks_percent: f64,
    p50_ms: f64,
    p99_ms: f64,
}

/// The name of a row, and its value in a phase.
type Figure = (&'static str, fn(&Phase) -> f64);

const FIGURES: [Figure; 4] = [
    ("the host's CPU use, %", |phase| phase.host_percent),
    ("the tasks' CPU use, %", |phase| phase.tasks_percent),
    ("median response, ms", |phase| phase.p50_ms),
    ("99th percentile, ms", |phase| phase.p99_ms),
];

fn borrowing(options: &Options, binary: &Path, report: &mut Report) -> Result<(), Error> {
    let cores = std::thread::available_parallelism()?.get();
    let flags = [
        "--oversubscribe",
        "--oversubscribed_resources_interval=1secs",
    ];
    let site = Site::start(binary, 1, cores, flags.map(String::from).into())?;
    let program = std::env::current_exe()?.display().to_string();
    let file = site.directory.path().join("times");
    let service = [&program, "colocated-service", &file.display().to_string()];
    site.deploy("/service", cores, &service)?;
    wait("the service responds", || Ok(file_length(&file) > 0))?;
    let array = format!("--array=1-{cores}");
    let phase = || {
        sleep(SETTLE_TIME);
        site.observe(&file, cores, Duration::from_secs(options.seconds))
    };
    let with_batch = || {
        let flags = [array.as_str(), "--cpus=0.1", "--borrow"];
        let submission = site.submit(&flags, "while :; do :; done")?;
        site.until_running(1 + cores)?;
        let measured = phase()?;
        site.cancel(&submission, 1).map(|()| measured)
    };
    let mut pairs = Vec::new();
    for number in 0..options.pairs {
        if number % 2 == 0 {
            let shared = with_batch()?;
            pairs.push([phase()?, shared]);
        } else {
            pairs.push([phase()?, with_batch()?]);
        }
    }
    let median = |side: usize, figure: fn(&Phase) -> f64| {
        quantile(
            &Vec::from_iter(pairs.iter().map(|pair| figure(&pair[side]))),
            0.5,
        )
    };
    report.result(format!(
        "Batch work on a service's idle CPUs takes the host from {:.0} % to {:.0} % busy, and \
         the service's 99th percentile from {:.2} ms to {:.2} ms.",
        median(0, |phase| phase.host_percent),
        median(1, |phase| phase.host_percent),
        median(0, |phase| phase.p99_ms),
        median(1, |phase| phase.p99_ms)
    ));
    report.method(format!(
        "For the table, a service has requested all {cores} CPUs of an agent with \
         `--oversubscribe`. Every {} ms it gets a request that takes {} ms of CPU time, and the \
         response time counts from when that was due. The batch work is one busy loop for each \
         core, with `--borrow` and 0.1 CPUs; it hardly competes for caches or memory. The agent \
         lends less than four fifths of the service's request, so work that requests all that it \
         uses would leave cores idle. The figures are medians of {} pairs of {} s each.",
        service::INTERVAL.as_millis(),
        service::WORK.as_millis(),
        options.pairs,
        options.seconds
    ));
    report.table(compare(&pairs));
    Ok(())
}

/// Each pair has the phase without batch work first.
fn compare(pairs: &[[Phase; 2]]) -> Table {
    let mut table = Table::new(&["measure", "alone", "with batch work", "ratio", "range"]);
    for (name, figure) in FIGURES {
        let side = |index: usize| Vec::from_iter(pairs.iter().map(|pair| figure(&pair[index])));
        let ratio = |[alone, shared]: &[Phase; 2]| figure(shared) / figure(alone);
        let ratios: Vec<f64> = pairs.iter().map(ratio).collect();
        let least = quantile(&ratios, 0.0);
        let greatest = quantile(&ratios, 1.0);
        table.row([
            name.to_owned(),
            format!("{:.2}", quantile(&side(0), 0.5)),
            format!("{:.2}", quantile(&side(1), 0.5)),
            format!("{:.2}", quantile(&ratios, 0.5)),
            format!("{least:.2} to {greatest:.2}"),
        ]);
    }
    table
}

/// `values` must not be empty.
fn quantile(values: &[f64], share: f64) -> f64 {
    let mut sorted = values.to_vec();
    sorted.sort_by(f64::total_cmp);
    let index = (sorted.len() as f64 * share) as usize;
    sorted[index.min(sorted.len() - 1)]
}

fn file_length(file: &Path) -> usize {
    fs::metadata(file).map_or(0, |found| found.len() as usize)
}

fn wait(what: &str, mut holds: impl FnMut() -> Result<bool, Error>) -> Result<(), Error> {
    let began = Instant::now();
    while !holds()? {
        if began.elapsed() > TIMEOUT {
            return Err(Error(format!("timed out waiting until {what}")));
        }
        sleep(POLL_PAUSE);
    }
    Ok(())
}

/// A cluster with both schedulers, each in its own role. The fields are dropped in this order.
struct Site {
    service: Node,
    _cron: Node,
    cluster: Cluster,
    binary: PathBuf,
    directory: TempDir,
}

impl Site {
    fn start(binary: &Path, agents: usize, cpus: usize, flags: Vec<String>) -> Result<Site, Error> {
        let directory = tempfile::tempdir()?;
        let cluster = Cluster::start(Plan {
            binary: binary.to_owned(),
            directory: directory.path().to_owned(),
            masters: 1,
            agents,
            resources: format!("cpus:{cpus};mem:65536;disk:65536"),
            master_flags: Vec::new(),
            agent_flags: flags,
            secure: None,
        })?;
        let scheduler = |kind: &str, role: &str| -> Result<Node, Error> {
            let port = free_ports(1)?[0];
            let mut command = Command::new(binary);
            command.args([kind, "--master", cluster.address(0), "--mesos_role", role]);
            command.arg(format!("--http_port={port}"));
            let log = directory.path().join(kind);
            let mut node = Node::new(command, &format!("127.0.0.1:{port}"), &log);
            node.try_start()?;
            Ok(node)
        };
        let site = Site {
            service: scheduler("service", "services")?,
            _cron: scheduler("cron", "batch")?,
            cluster,
            binary: binary.to_owned(),
            directory,
        };
        wait("both schedulers lead", || {
            Ok(site.tepui(&["queue"]).is_ok() && site.service.api.get("/v2/apps").status == 200)
        })?;
        Ok(site)
    }

    fn node(&self, index: usize) -> Api {
        Api(self.cluster.address(index).to_owned())
    }

    /// Runs a command, and returns its output.
    fn tepui(&self, arguments: &[&str]) -> Result<String, Error> {
        let mut command = Command::new(&self.binary);
        command.env("TEPUI_MASTER", self.cluster.address(0));
        command.env("XDG_CONFIG_HOME", self.directory.path());
        let place = format!("tepui {}", arguments.join(" "));
        let output = at(&place, command.args(arguments).output())?;
        if !output.status.success() {
            let why = String::from_utf8_lossy(&output.stderr);
            return Err(Error(format!("{place}: {}", why.trim())));
        }
        Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
    }

    /// Returns the submission's ID.
    fn submit(&self, flags: &[&str], command: &str) -> Result<String, Error> {
        self.tepui(&[&["queue", "submit"], flags, &["--", command]].concat())
    }

    /// Cancels a submission, and waits until only `others` tasks run.
    fn cancel(&self, submission: &str, others: usize) -> Result<(), Error> {
        self.tepui(&["queue", "cancel", submission, "--yes"])?;
        self.until_running(others)
    }

    fn until_running(&self, tasks: usize) -> Result<(), Error> {
        wait(&format!("{tasks} tasks run"), || {
            let metrics = self.node(0).get("/metrics/snapshot").json();
            let count = |state: &str| metrics[format!("master/tasks_{state}")].as_f64();
            Ok(count("running") == Some(tasks as f64) && count("killing") == Some(0.0))
        })
    }

    /// Creates an app, and waits until its task runs.
    fn deploy(&self, id: &str, cpus: usize, arguments: &[&str]) -> Result<(), Error> {
        let app = json!({
            "id": id, "args": arguments, "cpus": cpus, "mem": 256, "user": "root",
            "portDefinitions": [],
        });
        let created = self.service.api.post("/v2/apps", &app);
        if created.status != 201 {
            return Err(Error(format!("cannot create {id}: {}", created.text())));
        }
        wait("the app runs", || {
            let shown = self.service.api.get(&format!("/v2/apps{id}")).json();
            Ok(shown["app"]["tasksRunning"] == 1)
        })
    }

    fn destroy(&self, id: &str) -> Result<(), Error> {
        let api = &self.service.api;
        api.delete(&format!("/v2/apps{id}?force=true"));
        wait("the app is gone", || {
            Ok(api.get("/v2/deployments").json() == json!([]))
        })
    }

    /// The CPU seconds of the first agent's running tasks.
    fn task_seconds(&self) -> f64 {
        let agent = self.node(self.cluster.agents().start);
        let containers = agent.get("/monitor/statistics").json();
        let seconds = |container: &Value| {
            let part = |name: &str| container["statistics"][name].as_f64().unwrap_or(0.0);
            part("cpus_user_time_secs") + part("cpus_system_time_secs")
        };
        let containers = containers.as_array().into_iter().flatten();
        containers.map(seconds).sum()
    }

    /// Measures for `duration`. `file` receives the service's response times.
    fn observe(&self, file: &Path, cores: usize, duration: Duration) -> Result<Phase, Error> {
        let host_ticks = || fs::read_to_string("/proc/stat").map(|all| busy_ticks(&all) as f64);
        let tasks_before = self.task_seconds();
        let start = Instant::now();
        let ticks_before = host_ticks()?;
        let first = file_length(file);
        sleep(duration);
        let last = file_length(file);
        let ticks = host_ticks()? - ticks_before;
        let tasks = self.task_seconds() - tasks_before;
        let available = start.elapsed().as_secs_f64() * cores as f64;
        let text = fs::read_to_string(file)?;
        let micros = text[first..last].lines().flat_map(str::parse::<f64>);
        let times: Vec<f64> = micros.map(|micros| micros / 1e3).collect();
        if times.is_empty() {
            return Err(Error(String::from("the service has stopped responding")));
        }
        Ok(Phase {
            // A tick is a hundredth of a second.
            host_percent: ticks / available,
            tasks_percent: 100.0 * tasks / available,
            p50_ms: quantile(&times, 0.5),
            p99_ms: quantile(&times, 0.99),
        })
    }
}
