//! Tests an unmodified Spark 3.5 with Tepui's `libmesos.so`. CI runs only the Pi example, because
//! each test starts several JVMs. `runtime/docs/contributing.md` has the command that runs the
//! other tests.

mod client_mode;
mod cluster_mode;
mod faults;

use super::{fixture, libmesos, spark_home};
use crate::support::cluster::Cluster;
use crate::support::needs::available;
use crate::support::{Running, until};
use serde_json::Value;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// Sets the agent's host name to loopback, because Spark executors listen on that name.
const LOOPBACK: &str = "--hostname=127.0.0.1";

/// Spark's programs, with their logs and temporary files in a test's directory.
struct Spark {
    home: PathBuf,
    directory: PathBuf,
}

impl Spark {
    fn find(directory: &Path) -> Option<Spark> {
        available(&["java", "javac", "jar", "python3"]).then_some(())?;
        let home = spark_home()?.canonicalize().unwrap();
        let directory = directory.to_owned();
        Some(Spark { home, directory })
    }

    /// Builds a command that runs `program` from Spark's `bin` directory. `arguments` is split at
    /// whitespace.
    fn command(&self, program: &str, arguments: &str) -> Command {
        let mut command = Command::new(self.home.join("bin").join(program));
        command.args(arguments.split_whitespace()).env_clear();
        command.env("PATH", std::env::var_os("PATH").unwrap());
        command.env("SPARK_HOME", &self.home);
        command.env("SPARK_CONF_DIR", fixture("spark/conf"));
        command.env("SPARK_LOCAL_DIRS", &self.directory);
        command.env("MESOS_NATIVE_JAVA_LIBRARY", libmesos());
        command.current_dir(&self.directory).stdin(Stdio::null());
        command
    }

    /// Starts `command`, with all its output in `NAME.log`.
    fn start(&self, name: &str, command: &mut Command) -> Running {
        let log = self.directory.join(format!("{name}.log"));
        File::create(&log).unwrap();
        command.stdout(File::options().append(true).open(&log).unwrap());
        Running::start(command, &log)
    }

    /// `spark-submit` of `Shuffle.java`. Each of `settings` is `KEY=VALUE`, without `spark.`.
    fn shuffle(&self, flags: &str, settings: &[&str]) -> Command {
        let jar = self.directory.join("shuffle.jar");
        if !jar.exists() {
            let script = "javac -J-XX:TieredStopAtLevel=1 -proc:none -cp \"$0/jars/*\" -d . \"$1\" \
                && jar cf shuffle.jar Shuffle.class";
            self.shell(script, &[&fixture("spark/Shuffle.java")]);
        }
        let mut command = self.command("spark-submit", flags);
        for setting in settings {
            command.args(["--conf", &format!("spark.{setting}")]);
        }
        command.args(["--class", "Shuffle"]).arg(jar);
        command
    }

    /// Runs `Shuffle.java` in client mode, checks its result, and returns its log.
    fn run_shuffle(&self, master: &str, settings: &[&str]) -> String {
        let flags = format!("--master mesos://{master} --total-executor-cores 1");
        let mut driver = self.start("driver", &mut self.shuffle(&flags, settings));
        assert_eq!(driver.wait(), 0);
        assert_sums(&driver.log_text());
        driver.log_text()
    }

    /// Runs a script in the directory, with Spark's home as `$0`.
    fn shell(&self, script: &str, arguments: &[&Path]) {
        let mut shell = Command::new("sh");
        shell.args(["-c", script]).arg(&self.home).args(arguments);
        let output = shell.current_dir(&self.directory).output().unwrap();
        assert!(output.status.success(), "{script}: {output:?}");
    }

    /// Waits until `Shuffle.java` has reached the pause point `gate`. The job must have this
    /// directory as its argument.
    fn until_gate(&self, gate: &str) {
        let reached = self.directory.join(format!("{gate}.reached"));
        until(&format!("the job reaches the gate {gate}"), || {
            reached.exists().then_some(())
        });
    }

    fn open_gate(&self, gate: &str) {
        fs::write(self.directory.join(format!("{gate}.open")), "").unwrap();
    }
}

/// Starts a master, and an agent that provides libmesos to its tasks. `flags` are extra flags for
/// the agent.
fn pair(flags: &[&str]) -> Option<(Cluster, Spark)> {
    let library = format!("--libmesos={}", libmesos().display());
    let cluster = Cluster::pair(&[], &[&[LOOPBACK, &library], flags].concat());
    let spark = Spark::find(cluster.directory())?;
    Some((cluster, spark))
}

#[track_caller]
fn assert_sums(output: &str) {
    let sum = |first: u64| (first..12_000).step_by(12).sum();
    let sums: Vec<u64> = (0..12).map(sum).collect();
    assert!(output.contains(&format!("sums: {sums:?}")), "{output}");
}

/// Waits until a process has logged `text` this many times.
fn until_logged(process: &mut Running, text: &str, times: usize) {
    until(&format!("'{text}' is logged {times} times"), || {
        let ended = process.child.try_wait().unwrap();
        let is_logged = process.log_text().matches(text).count() >= times;
        assert!(is_logged || ended.is_none(), "it ended before '{text}'");
        is_logged.then_some(())
    });
}

/// Waits until this many frameworks have been torn down, and returns all their tasks.
fn ended_tasks(cluster: &Cluster, frameworks: usize) -> Vec<Value> {
    until("the frameworks and their tasks have ended", || {
        let state = cluster.ask_masters("/state")?;
        let ended = state["completed_frameworks"].as_array()?;
        let tasks = ended.iter().flat_map(|it| it["completed_tasks"].as_array());
        (ended.len() == frameworks).then(|| tasks.flatten().cloned().collect())
    })
}
