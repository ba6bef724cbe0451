//! Measures Spark on Tepui's `libmesos.so`: the time until its first executor, and a failover.

use super::{Error, at, real_isolation, target_directory};
use crate::{Report, Setup};
use clap::Args;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};
use tepui_render::{Cell, Table};
use tepui_testkit::cluster::{Cluster, Plan};
use tepui_testkit::node::Running;

/// The flags of the `frameworks` report.
#[derive(Args, Debug)]
pub struct Options {
    /// How many drivers are submitted. The leader is killed once per driver.
    #[arg(long, default_value_t = 15, value_parser = clap::value_parser!(u32).range(1..))]
    runs: u32,
    /// Spark's home directory. The default is where `.ci/tools` installs Spark.
    #[arg(long, default_value_os_t = spark_home())]
    spark: PathBuf,
    /// The `libmesos.so` to measure [default: the one of this checkout, built for release].
    #[arg(long)]
    library: Option<PathBuf>,
}

const SETTINGS: &str = "runtime/tests/processes/frameworks/spark/conf";
const TIMEOUT: Duration = Duration::from_secs(120);

/// A Spark driver script that keeps its executor running until the script file is deleted. The file
/// is the stop signal because Spark does not pass standard input to the script.
const JOB: &str = "import os, time, pyspark
with pyspark.SparkContext():
    while os.path.exists(__file__):
        time.sleep(0.05)
";

/// A line that logs when the executor starts. Bash runs it before `spark-class`, which is the
/// executor's first process.
const STAMP: &str = "echo \"[$((${EPOCHREALTIME/[.,]} / 1000))ms] executor\" >>\"$STAMP_FILE\"\n";

/// The durations that each run measures, in the order of the table.
const ROWS: [&str; 6] = [
    "from `spark-submit` to the executor's process",
    "loading the library",
    "from creating the driver to the first offer",
    "from `launchTasks` to the executor's process",
    "what Tepui adds: the three rows above",
    "from `kill -9` of the leader to subscribed",
];

/// Where `.ci/tools` installs Spark.
pub(crate) fn spark_home() -> PathBuf {
    let tools = match std::env::var_os("TEPUI_TOOLS") {
        Some(tools) => PathBuf::from(tools),
        None => target_directory().join("tools"),
    };
    tools.join("spark/home")
}

/// Measures and writes `frameworks.md`.
///
/// # Errors
/// If Spark or the library is missing, or a driver fails.
pub fn run(options: &Options, setup: &Setup) -> Result<(), Error> {
    let library = library(options)?;
    let directory = tempfile::tempdir()?;
    let mut cluster = Cluster::start(Plan {
        binary: setup.tepui()?.to_owned(),
        directory: directory.path().to_owned(),
        masters: 3,
        agents: 1,
        resources: String::from("cpus:1;mem:2048"),
        master_flags: Vec::new(),
        agent_flags: vec![String::from("--hostname=127.0.0.1")],
        secure: None,
    })?;
    let runtime = tokio::runtime::Runtime::new()?;
    let mut runs = Vec::new();
    for _ in 0..options.runs {
        let directory = tempfile::tempdir()?;
        let submit = submit(options, &library, &cluster, directory.path())?;
        runs.push(runtime.block_on(measure(&mut cluster, submit, directory.path()))?);
    }
    drop(cluster);
    let mut table = Table::new(&["ms", "median", "shortest", "longest"]);
    for (index, name) in ROWS.into_iter().enumerate() {
        let mut times: Vec<f64> = runs.iter().map(|run| run[index]).collect();
        times.sort_by(f64::total_cmp);
        let median = times[times.len() / 2];
        let mut row = vec![Cell::from(name)];
        row.extend([median, times[0], times[times.len() - 1]].map(|ms| Cell::number(ms, 0)));
        table.row(row);
    }
    let mut report = Report::new("Spark on libmesos.so", &real_isolation(setup)?);
    report.text(format!(
        "Unmodified Spark 3.5 runs in client mode, with one executor, on three masters and one \
         agent of an insecure cluster. {} drivers are submitted, one at a time.",
        options.runs
    ));
    report.table(table);
    report.text(
        "The JVM logs when it loads the library, and when each native method is first called. \
         Spark logs the first offer, and the executor's shell logs its own start. What Tepui adds \
         is an upper bound: it includes the time in which the JVM loads and interprets Mesos' \
         protobuf classes. When the executor has registered with Spark, the leader is killed, and \
         the other masters are polled until one counts the framework as connected.",
    );
    report.write(setup, "frameworks")
}

fn library(options: &Options) -> Result<PathBuf, Error> {
    let built = target_directory().join("release/libmesos.so");
    let build = ["build", "--release", "-p", "tepui-libmesos"];
    if options.library.is_none() && !Command::new("cargo").args(build).status()?.success() {
        return Err(Error(String::from("libmesos.so does not build")));
    }
    let library = options.library.as_ref().unwrap_or(&built);
    at(library.display(), library.canonicalize())
}

/// Builds the `spark-submit` command for [`JOB`]. The command logs all timestamps to `spark.log`
/// and `jvm.log` in the directory `to`.
fn submit(
    options: &Options,
    library: &Path,
    cluster: &Cluster,
    to: &Path,
) -> Result<Command, Error> {
    let home = at(options.spark.display(), options.spark.canonicalize())?;
    fs::write(to.join("job.py"), JOB)?;
    fs::write(to.join("stamp.sh"), STAMP)?;
    let mut command = Command::new(home.join("bin/spark-submit"));
    command.env("SPARK_HOME", home).env("SPARK_LOCAL_DIRS", to);
    command.env("SPARK_CONF_DIR", at(SETTINGS, fs::canonicalize(SETTINGS))?);
    command.env("MESOS_NATIVE_JAVA_LIBRARY", library);
    command.arg(format!("--master=mesos://{}", cluster.masters().join(",")));
    command.arg("--driver-java-options=-Xlog:jni+resolve=debug,library=info:jvm.log:timemillis");
    for (variable, file) in [("BASH_ENV", "stamp.sh"), ("STAMP_FILE", "spark.log")] {
        let file = to.join(file).display().to_string();
        command.arg(format!("--conf=spark.executorEnv.{variable}={file}"));
    }
    command.arg("job.py").current_dir(to).stdin(Stdio::null());
    Ok(command)
}

/// Runs Spark once, and returns a duration for each entry of [`ROWS`].
async fn measure(
    cluster: &mut Cluster,
    mut submit: Command,
    directory: &Path,
) -> Result<[f64; 6], Error> {
    cluster.wait_for_replicas(TIMEOUT).await.map_err(Error)?;
    cluster.wait_for_all_agents(TIMEOUT).await.map_err(Error)?;
    let submitted = std::time::UNIX_EPOCH.elapsed()?.as_secs_f64() * 1e3;
    let mut driver = Running::start(&mut submit, &directory.join("spark.log"));
    let started = Instant::now();
    while !driver.log_text().contains("Registered executor") {
        if started.elapsed() > TIMEOUT || driver.child.try_wait()?.is_some() {
            return Err(Error(format!(
                "no executor registered:\n{}",
                driver.log_text()
            )));
        }
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    let failover = failover(cluster).await?;
    fs::remove_file(directory.join("job.py"))?;
    if driver.wait() != 0 {
        return Err(Error(format!("the driver failed:\n{}", driver.log_text())));
    }
    let log = driver.log_text() + &fs::read_to_string(directory.join("jvm.log"))?;
    let time = |text: &str| {
        let line = log.lines().find(|line| line.contains(text));
        let ms = line.and_then(|line| line.strip_prefix('[')?.split_once("ms]")?.0.parse().ok());
        ms.ok_or_else(|| Error(format!("no time for '{text}' in:\n{log}")))
    };
    let executor: f64 = time("] executor")?;
    let load = time("libmesos.so, handle")? - time("JNI_OnLoad_mesos")?;
    let offer = time(" resource offers.")? - time("MesosSchedulerDriver.initialize ")?;
    let launch = executor - time("MesosSchedulerDriver.launchTasks ")?;
    let added = load + offer + launch;
    Ok([executor - submitted, load, offer, launch, added, failover])
}

/// Kills and restarts the leader. Returns the time until the framework has subscribed again, in ms.
async fn failover(cluster: &mut Cluster) -> Result<f64, Error> {
    let (old_leader, _) = cluster.wait_for_leader(TIMEOUT).await.map_err(Error)?;
    let killed = cluster.kill(old_leader)?;
    let next = cluster.wait_for_leader_but(&[old_leader], TIMEOUT).await;
    let (next, _) = next.map_err(Error)?;
    while cluster.metrics(next).await.unwrap_or_default()["master/frameworks_connected"] != 1.0 {
        if killed.elapsed() > TIMEOUT {
            return Err(Error(String::from("Spark did not resubscribe in time")));
        }
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
    let took = killed.elapsed().as_secs_f64() * 1e3;
    // Wait for all agents to reconnect. Spark waits for its executor to exit, and only a connected
    // agent can report that exit.
    cluster.wait_for_all_agents(TIMEOUT).await.map_err(Error)?;
    cluster.restart(old_leader)?;
    Ok(took)
}
