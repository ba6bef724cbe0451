//! Compares launching tasks through the scheduler API of a real cluster with Mesos.

use super::{
    Error, Figures, LAUNCH_DRIVER, MESOS_IDLE_LAUNCH_MS, at, external_input, real_isolation,
};
use crate::units::{ms, rounded};
use crate::{Report, Setup};
use clap::Args;
use serde::Deserialize;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use tepui_render::Table;

/// The flags of the `launch` report.
#[derive(Args, Debug)]
pub struct Options {
    /// The directory of the driver `launch_bench.py`, with which Mesos was measured [default:
    /// `$TEPUI_SHARED/bench`].
    #[arg(long)]
    driver: Option<PathBuf>,
    /// The Python interpreter for the driver and for the shared executor.
    #[arg(long, default_value = "python3")]
    python: String,
    /// How many times each test is run; the report contains the medians.
    #[arg(long, default_value_t = 3)]
    runs: usize,
    /// The cluster's port.
    #[arg(long, default_value_t = 15_050)]
    port: u16,
}

impl Options {
    fn driver_directory(&self) -> PathBuf {
        self.driver
            .clone()
            .unwrap_or_else(|| external_input(LAUNCH_DRIVER))
    }
}

/// The program that launches tasks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Driver {
    /// The same script that launched the tasks in the measurement of Mesos.
    Script,
    /// `tepui measure launch`. It is used in trials where the script, not the cluster, would be the
    /// bottleneck.
    Own,
}

/// One row of the report: the arguments of the driver, and the results of Mesos 1.12.0.
struct Trial {
    name: &'static str,
    driver: Driver,
    tasks: u32,
    mode: &'static str,
    window: u32,
    mesos: Mesos,
}

/// Results of Mesos: tasks per second, and p50 and p99 of the time from ACCEPT to RUNNING, in ms.
struct Mesos {
    rate: Option<f64>,
    p50_ms: f64,
    p99_ms: Option<f64>,
}

const fn mesos(rate: f64, p50_ms: f64, p99_ms: f64) -> Mesos {
    Mesos {
        rate: Some(rate),
        p50_ms,
        p99_ms: Some(p99_ms),
    }
}

const SHARED_500: Trial = Trial {
    name: "500 tasks on a shared executor, all at once",
    driver: Driver::Script,
    tasks: 500,
    mode: "exec",
    window: 0,
    mesos: mesos(550.0, 620.0, 900.0),
};

const SHARED_1000: Trial = Trial {
    name: "1,000 tasks on a shared executor, all at once",
    driver: Driver::Script,
    tasks: 1_000,
    mode: "exec",
    window: 0,
    mesos: mesos(318.0, 2_400.0, 3_100.0),
};

impl Trial {
    const fn by(self, driver: Driver) -> Trial {
        Trial { driver, ..self }
    }
}

const TRIALS: [Trial; 8] = [
    Trial {
        name: "1 command task, idle",
        driver: Driver::Script,
        tasks: 1,
        mode: "cmd",
        window: 0,
        mesos: Mesos {
            rate: None,
            p50_ms: MESOS_IDLE_LAUNCH_MS,
            p99_ms: None,
        },
    },
    Trial {
        name: "100 command tasks, all at once",
        driver: Driver::Script,
        tasks: 100,
        mode: "cmd",
        window: 0,
        mesos: mesos(15.0, 4_900.0, 6_600.0),
    },
    Trial {
        name: "1,000 command tasks, 64 at a time",
        driver: Driver::Script,
        tasks: 1_000,
        mode: "cmd",
        window: 64,
        mesos: mesos(11.6, 4_400.0, 5_800.0),
    },
    Trial {
        name: "1,000 command tasks, all at once",
        driver: Driver::Script,
        tasks: 1_000,
        mode: "cmd",
        window: 0,
        mesos: mesos(9.7, 94_000.0, 95_000.0),
    },
    SHARED_500,
    SHARED_1000,
    SHARED_500.by(Driver::Own),
    SHARED_1000.by(Driver::Own),
];

/// The results that the benchmark's driver reports for one run.
#[derive(Debug, Deserialize)]
struct Measured {
    finished: u32,
    tasks_per_s_to_finished: f64,
    running_p50_ms: f64,
    running_p99_ms: f64,
    #[serde(default)]
    bad: u32,
    #[serde(default)]
    fails: serde_json::Map<String, serde_json::Value>,
}

/// The output of `tepui measure launch`, which fails if a task fails.
#[derive(Debug, Deserialize)]
struct MeasuredByOwn {
    finished: u32,
    tasks_per_s_to_finished: f64,
    running: Figures,
}

/// A running cluster, which is terminated when this value is dropped.
struct Cluster(Child);

impl Drop for Cluster {
    fn drop(&mut self) {
        // Send SIGTERM, not SIGKILL, so that the cluster process can stop its nodes. Errors are
        // ignored, because it may have exited already.
        let pid = self.0.id().to_string();
        let _ = Command::new("kill").args(["-TERM", &pid]).status();
        let _ = self.0.wait();
    }
}

fn cluster(program: &Path, port: u16) -> Result<Cluster, Error> {
    let mut command = Command::new(program);
    command
        .args(["local", "--masters=1", "--agents=1", "--no_schedulers"])
        .arg("--resources=cpus:16;mem:16384;disk:16384")
        .arg(format!("--port={port}"))
        .stdout(Stdio::piped())
        .stderr(Stdio::null());
    let mut cluster = Cluster(at("tepui local", command.spawn())?);
    let output = cluster.0.stdout.take();
    let mut line = String::new();
    if let Some(output) = output {
        at("tepui local", BufReader::new(output).read_line(&mut line))?;
    }
    if line.starts_with("ready ") {
        return Ok(cluster);
    }
    Err(Error(format!("the cluster did not start on port {port}")))
}

fn drive(options: &Options, setup: &Setup, trial: &Trial) -> Result<Measured, Error> {
    match trial.driver {
        Driver::Script => drive_by_script(options, trial),
        Driver::Own => drive_by_own(options, setup, trial),
    }
}

fn drive_by_own(options: &Options, setup: &Setup, trial: &Trial) -> Result<Measured, Error> {
    let master = format!("--master=127.0.0.1:{}", options.port);
    let tasks = trial.tasks.to_string();
    let window = trial.window.to_string();
    let measured: MeasuredByOwn = setup.measure(&[
        "launch", &master, "--mode", trial.mode, "--tasks", &tasks, "--window", &window,
    ])?;
    Ok(Measured {
        finished: measured.finished,
        tasks_per_s_to_finished: measured.tasks_per_s_to_finished,
        running_p50_ms: measured.running.p50_ms,
        running_p99_ms: measured.running.p99_ms,
        bad: 0,
        fails: serde_json::Map::new(),
    })
}

fn drive_by_script(options: &Options, trial: &Trial) -> Result<Measured, Error> {
    let script = options.driver_directory().join("launch_bench.py");
    let mut command = Command::new(&options.python);
    command
        .arg(&script)
        .arg(trial.tasks.to_string())
        .arg(trial.mode)
        .env("MPORT", options.port.to_string())
        .env("WINDOW", trial.window.to_string());
    let output = at(script.display(), command.output())?;
    let text = String::from_utf8_lossy(&output.stdout);
    let line = text.lines().find(|line| line.starts_with('{'));
    let Some(line) = line else {
        let why = String::from_utf8_lossy(&output.stderr);
        return Err(Error(format!("{}: {text}{why}", trial.name)));
    };
    let measured: Measured = at(trial.name, serde_json::from_str(line))?;
    if measured.finished == trial.tasks && measured.bad == 0 && measured.fails.is_empty() {
        return Ok(measured);
    }
    Err(Error(format!(
        "{}: some tasks did not finish successfully: {line}",
        trial.name
    )))
}

/// Measures and writes `launch.md`.
///
/// # Errors
/// If the driver is missing, or any task fails.
pub fn run(options: &Options, setup: &Setup) -> Result<(), Error> {
    if !options.driver_directory().is_dir() {
        return Err(Error(format!(
            "{} is missing. The driver is not part of the repository: pass its directory with \
             --driver, or see reports/README.md",
            options.driver_directory().display()
        )));
    }
    let mut report = Report::new("Launch", &real_isolation(setup)?);
    let cluster = cluster(setup.tepui()?, options.port)?;
    let mut table = Table::new(&[
        "test",
        "tasks a second",
        "Mesos",
        "median start",
        "in Mesos",
    ]);
    let mut data = Table::new(&[
        "test",
        "driver",
        "tasks a second",
        "p50 ms",
        "p99 ms",
        "Mesos tasks a second",
        "Mesos p50 ms",
        "Mesos p99 ms",
    ]);
    for trial in &TRIALS {
        let mut runs = Vec::new();
        for _ in 0..options.runs.max(1) {
            runs.push(drive(options, setup, trial)?);
        }
        data.row(raw_row(trial, &runs));
        if trial.driver == Driver::Own {
            continue;
        }
        let rate = rounded(median(&runs, |run| run.tasks_per_s_to_finished));
        let theirs = trial.mesos.rate.map_or_else(String::new, rounded);
        if trial.window > 0 {
            report.result(format!(
                "One agent runs {rate} short tasks a second, each in its own container. Mesos ran \
                 {theirs}."
            ));
        }
        let start = ms(median(&runs, |run| run.running_p50_ms));
        table.row([trial.name, &rate, &theirs, &start, &ms(trial.mesos.p50_ms)]);
    }
    drop(cluster);
    report.table(table);
    report.method(format!(
        "The Python driver that Mesos 1.12.0 was measured with launches tasks of 1 MiB on one \
         master and one agent, and acknowledges every update. The figures are medians of {} runs, \
         and no task failed. Mesos had its default isolation, which enforces no limits and creates \
         no namespaces. Tasks on a shared executor start no container, so the driver is the \
         bottleneck: the data file repeats them with Tepui's compiled driver (`own`). \
         The report on containers has other figures, from a compiled driver and more samples.",
        options.runs
    ));
    report.data("launch", data);
    report.write(setup, "launch")
}

fn median(runs: &[Measured], figure: fn(&Measured) -> f64) -> f64 {
    let mut figures: Vec<f64> = runs.iter().map(figure).collect();
    figures.sort_by(f64::total_cmp);
    figures[figures.len() / 2]
}

fn raw_row(trial: &Trial, runs: &[Measured]) -> [String; 8] {
    let rate = median(runs, |run| run.tasks_per_s_to_finished);
    let text = |value: Option<f64>| value.map_or_else(String::new, |value| value.to_string());
    let Mesos {
        rate: theirs,
        p50_ms,
        p99_ms,
    } = trial.mesos;
    [
        trial.name.to_owned(),
        match trial.driver {
            Driver::Script => String::from("script"),
            Driver::Own => String::from("own"),
        },
        format!("{rate:.0}"),
        format!("{:.1}", median(runs, |run| run.running_p50_ms)),
        format!("{:.1}", median(runs, |run| run.running_p99_ms)),
        text(theirs),
        p50_ms.to_string(),
        text(p99_ms),
    ]
}
