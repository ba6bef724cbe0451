//! Tests that the unmodified frameworks Flink, DPark and Toil work with Tepui. These tests run only
//! on demand, as root:
//!
//! ```sh
//! runtime/libmesos/trials/install
//! cargo tests -p tepui frameworks::others -- --ignored --test-threads=1
//! ```

use super::{fixture, libmesos, spark_home, tool};
use crate::support::cluster::Cluster;
use crate::support::needs::{again, available, is_root};
use crate::support::{Running, http_json, until};
use serde_json::{Value, json};
use std::fs::{self, File};
use std::os::unix::fs::chown;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::Command;
use tepui_testkit::identity::Identity;

/// Flink's default address, which is free in the test's namespace.
const FLINK: &str = "127.0.0.1:8081";

/// The id of the user `nobody`, and of its group.
const NOBODY: u32 = 65_534;

/// Reruns the test in a network namespace that has only loopback. Returns the framework's directory
/// in the rerun, and `None` in the original process. The isolation is needed because these
/// frameworks listen on all addresses and announce the host's name, and Toil contains code that
/// contacts cloud providers.
fn isolated(test: &str, framework: &str) -> Option<PathBuf> {
    let complete = format!("{framework}/complete");
    let complete = tool(&complete, "runtime/libmesos/trials/install")?;
    let script = r#"ip link set lo up; hostname localhost; exec "$0" "$@" --ignored"#;
    let outer = ["unshare", "--net", "--uts", "sh", "-ec", script];
    let is_inside =
        is_root() && available(&["unshare", "ip"]) && again(module_path!(), test, &outer);
    is_inside.then(|| complete.with_file_name(""))
}

/// Runs a program that must succeed, and returns its standard output.
fn output_of(command: &mut Command, cluster: &Cluster) -> String {
    let path = cluster.path("output");
    command.stdout(File::create(&path).unwrap());
    let mut running = Running::start(command, &cluster.path("framework.log"));
    let code = running.wait();
    let output = fs::read_to_string(path).unwrap();
    assert_eq!(code, 0, "{output}");
    output
}

/// Waits until the only framework is torn down, and returns its tasks.
fn tasks_after_teardown(cluster: &Cluster) -> Vec<Value> {
    until("the framework is torn down", || {
        let all = cluster.ask_masters("/frameworks")?;
        let tasks = &all["completed_frameworks"][0]["completed_tasks"];
        tasks.as_array().cloned()
    })
}

fn finished(tasks: &[Value]) -> usize {
    let states = tasks.iter().map(|task| &task["state"]);
    states.filter(|state| *state == "TASK_FINISHED").count()
}

#[test]
#[ignore = "needs Flink, and starts four JVMs"]
fn flink_runs_a_query_in_task_managers() {
    let flink = isolated("flink_runs_a_query_in_task_managers", "flink");
    let (Some(flink), Some(spark)) = (flink, spark_home()) else {
        return;
    };
    let cluster = Cluster::start(1, 1);
    let conf = cluster.path("conf");
    fs::create_dir(&conf).unwrap();
    let java = flink.join("java/lib/jvm");
    let settings = fs::read_to_string(fixture("others/flink-conf.yaml")).unwrap();
    let master = cluster.master();
    let java = java.display();
    let settings = format!("{settings}mesos.master: {master}\nenv.java.home: {java}\n");
    fs::write(conf.join("flink-conf.yaml"), settings).unwrap();
    fs::copy(
        fixture("others/log4j.properties"),
        conf.join("log4j.properties"),
    )
    .unwrap();
    // Flink's entry point for Mesos loads classes of Hadoop, even if no job uses them.
    let hadoop = ["hadoop-client-api-3.3.4", "hadoop-client-runtime-3.3.4"];
    let hadoop = hadoop
        .iter()
        .chain(&["commons-logging-1.1.3"])
        .map(|name| spark.join(format!("jars/{name}.jar")));
    let hadoop = std::env::join_paths(hadoop).unwrap();
    let script = |name: &str| {
        let mut command = Command::new(flink.join("home/bin").join(name));
        command.env("MESOS_NATIVE_JAVA_LIBRARY", libmesos());
        command.env("HADOOP_CLASSPATH", &hadoop);
        command.env("FLINK_CONF_DIR", &conf);
        for name in ["FLINK_LOG_DIR", "HOME"] {
            command.env(name, cluster.directory());
        }
        command
    };
    let log = cluster.path("flink.log");
    let _session = Running::start(&mut script("mesos-appmaster.sh"), &log);
    let overview = || http_json(FLINK, "/overview");
    until("Flink's session cluster answers", overview);

    let mut client = script("sql-client.sh");
    let output = output_of(client.arg("-f").arg(fixture("others/sums.sql")), &cluster);
    let output = output.replace(' ', "");
    for row in ["|0|166833|", "|1|167167|", "|2|166500|"] {
        assert!(output.contains(row), "{output}");
    }
    // The ids of Flink's task managers are the ids of their tasks.
    let managers = http_json(FLINK, "/taskmanagers").unwrap();
    let tasks = cluster.ask_masters("/tasks").unwrap();
    let ids = |list: &Value| {
        let all = list.as_array().unwrap().iter();
        let mut ids: Vec<String> = all.map(|each| each["id"].to_string()).collect();
        ids.sort();
        ids
    };
    assert_eq!(ids(&managers["taskmanagers"]), ids(&tasks["tasks"]));
    assert_eq!(ids(&tasks["tasks"]).len(), 2, "{tasks}");

    let stopped = Identity::default().send(FLINK, "DELETE", "/cluster", &[], &[]);
    stopped.expect(200);
    assert_eq!(tasks_after_teardown(&cluster).len(), 2);
}

#[test]
#[ignore = "needs DPark"]
fn dpark_counts_words_with_a_shuffle() {
    let Some(dpark) = isolated("dpark_counts_words_with_a_shuffle", "dpark") else {
        return;
    };
    let cluster = Cluster::pair(&["--open_to=user:nobody"], &["--task_users=ordinary"]);
    let home = cluster.path("home");
    fs::create_dir(&home).unwrap();
    chown(&home, Some(NOBODY), Some(NOBODY)).unwrap();
    fs::copy(fixture("others/words.py"), home.join("words.py")).unwrap();
    let settings = format!("DPARK_WORK_DIR = '{}/work'\n", home.display());
    fs::write(home.join("dpark.conf"), settings).unwrap();
    let mut python = Command::new(dpark.join("bin/python"));
    // DPark refuses to run as root.
    python.uid(NOBODY).gid(NOBODY).current_dir(&home);
    python.env("DPARK_CONF", home.join("dpark.conf"));
    python.args(["words.py", "-m", &format!("mesos://{}", cluster.master())]);
    let counts = output_of(&mut python, &cluster);
    assert_eq!(counts, "be 2000\nnot 1000\nor 1000\nto 2000\n");
    // Four map tasks and two reduce tasks.
    assert_eq!(finished(&tasks_after_teardown(&cluster)), 6);
}

#[test]
#[ignore = "needs Toil"]
fn toil_runs_a_workflow() {
    let Some(toil) = isolated("toil_runs_a_workflow", "toil") else {
        return;
    };
    // Outside a virtual environment, Toil starts its executor and its worker by bare name, so they
    // must be in `PATH`.
    let path = json!({ "PATH": format!("{}:/usr/bin:/bin", toil.join("bin").display()) });
    let cluster = Cluster::pair(&[], &[&format!("--executor_environment_variables={path}")]);
    fs::copy(fixture("others/squares.py"), cluster.path("squares.py")).unwrap();
    let mut python = Command::new(toil.join("bin/python"));
    python.current_dir(cluster.directory());
    python
        .env("HOME", cluster.directory())
        .env("TOIL_HISTORY", "0");
    python.args(["squares.py", "file:store", "--batchSystem=mesos"]);
    python.arg(format!("--mesosEndpoint={}", cluster.master()));
    python.args(["--publishWorkflowMetrics=no", "--retryCount=0"]);
    python.args(["--defaultMemory=200M", "--defaultDisk=100M"]);
    python.arg("--workDir").arg(cluster.directory());
    assert_eq!(output_of(&mut python, &cluster), "14\n");
    // The workflow has a root job, three child jobs, and one job that computes the sum.
    let tasks = tasks_after_teardown(&cluster);
    assert!(finished(&tasks) >= 5, "{tasks:?}");
}
