//! Spark's dispatcher launches each driver as a task, which subscribes as a second framework.
#![cfg(feature = "zookeeper")]

use super::{LOOPBACK, Spark, assert_sums, fixture, libmesos, until_logged};
use crate::support::cluster::Cluster;
use crate::support::needs::is_root;
use crate::support::secure::SecureCluster;
use crate::support::{Running, free_ports, http_json, processes_with, until};
use crate::zookeeper::{JARS, ZooKeeper};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::json;
use std::fs;

struct Dispatcher<'a> {
    spark: &'a Spark,
    address: String,
    _process: Running,
}

impl Dispatcher<'_> {
    fn start<'a>(spark: &'a Spark, master: &str, more: &str) -> Dispatcher<'a> {
        let ports = free_ports(2);
        let arguments = format!(
            "org.apache.spark.deploy.mesos.MesosClusterDispatcher --master mesos://{master} \
             --host 127.0.0.1 --port {} --webui-port {} {more}",
            ports[0], ports[1]
        );
        let mut process = spark.start("dispatcher", &mut spark.command("spark-class", &arguments));
        until_logged(&mut process, "Started REST server", 1);
        until_logged(&mut process, "Registered as framework ID", 1);
        Dispatcher {
            spark,
            address: format!("127.0.0.1:{}", ports[0]),
            _process: process,
        }
    }

    /// Submits `Shuffle.java`, which pauses at its gates until the test releases it. Returns the
    /// submission id.
    fn submit(&self, flags: &str, settings: &[&str]) -> String {
        let flags = format!(
            "--master mesos://{} --deploy-mode cluster --total-executor-cores 1 {flags}",
            self.address
        );
        let conf = fixture("spark/conf");
        let conf = format!("mesos.driverEnv.SPARK_CONF_DIR={}", conf.display());
        let mut command = self.spark.shuffle(&flags, &[settings, &[&conf]].concat());
        // Remove the variable, or Spark would pass it on to the driver. The test must show that the
        // agent provides it.
        command.env_remove("MESOS_NATIVE_JAVA_LIBRARY");
        let mut submit = self
            .spark
            .start("submit", command.arg(&self.spark.directory));
        assert_eq!(submit.wait(), 0);
        let log = submit.log_text();
        let (_, rest) = log.split_once("\"submissionId\" : \"").unwrap();
        rest.split('"').next().unwrap().to_owned()
    }

    /// The output of `spark-submit --status` or `--kill`.
    fn request(&self, flag: &str, id: &str) -> String {
        let flags = format!("--master mesos://{} {flag} {id}", self.address);
        let mut command = self.spark.command("spark-submit", &flags);
        let mut request = self.spark.start("request", &mut command);
        assert_eq!(request.wait(), 0);
        request.log_text()
    }

    /// Waits until a driver has finished and will not be retried. Returns the last status of its
    /// task.
    fn until_ended(&self, id: &str) -> String {
        until("the driver has ended", || {
            let status = http_json(&self.address, &format!("/v1/submissions/status/{id}"))?;
            (status["driverState"] == "FINISHED").then(|| status["message"].to_string())
        })
    }
}

#[test]
#[ignore = "starts Spark"]
fn the_dispatcher_reports_kills_and_supervises_drivers() {
    let mut cluster = Cluster::new(1, None);
    let Some(spark) = Spark::find(cluster.directory()) else {
        return;
    };
    let zookeeper = ZooKeeper::start(
        cluster.directory(),
        &format!("/etc/zookeeper/conf:{JARS}/*"),
    );
    let url = format!("zk://127.0.0.1:{}/mesos", zookeeper.port);
    // The drivers are tasks.
    let grant = format!("--open_to=user:{}", nix::unistd::geteuid());
    cluster.start_masters(&[&format!("--zk={url}"), &grant]);
    cluster.add_agent(&[LOOPBACK, &format!("--libmesos={}", libmesos().display())]);
    let dispatcher = Dispatcher::start(&spark, &url, "");
    let only_the_dispatcher_is_left = || {
        let is_idle = |state: &serde_json::Value| {
            state["frameworks"].as_array().unwrap().len() == 1
                && state["slaves"][0]["used_resources"]["cpus"] == 0.0
        };
        let master = &cluster.masters[0].api;
        master.until("/state", "only the dispatcher is left", is_idle);
    };

    let id = dispatcher.submit("", &[]);
    spark.until_gate("map");
    let status = dispatcher.request("--status", &id);
    assert!(status.contains("RUNNING"), "{status}");
    dispatcher.request("--kill", &id);
    assert!(dispatcher.until_ended(&id).contains("TASK_KILLED"));
    only_the_dispatcher_is_left();

    let id = dispatcher.submit("--supervise", &[]);
    spark.open_gate("map");
    spark.until_gate("reduce");
    let processes = processes_with(cluster.directory().to_str().unwrap());
    let is_driver = |(_, line): &&(u32, String)| line.contains("deploy.SparkSubmit");
    let (driver, _) = processes.iter().find(is_driver).unwrap();
    kill(Pid::from_raw(driver.cast_signed()), Signal::SIGKILL).unwrap();
    spark.open_gate("reduce");
    assert!(dispatcher.until_ended(&id).contains("TASK_FINISHED"));
    assert_sums(&cluster.says(0, &["logs", &format!("{id}-retry-1")]));
    only_the_dispatcher_is_left();
}

#[test]
#[ignore = "starts Spark"]
fn a_principal_of_a_secure_cluster_uses_both_modes_with_its_token() {
    if !is_root() {
        return;
    }
    let library = format!("--set=agent.libmesos={}", libmesos().display());
    let cluster = SecureCluster::start(&["--set=agent.task_users=root", &library]);
    let Some(spark) = Spark::find(cluster.directory()) else {
        return;
    };
    let permissions = json!({
        "may": ["run"], "roles": ["etl"], "users": ["root"], "secrets": ["etl/%"],
        "host_paths": [cluster.path("shuffle.jar")],
    });
    fs::write(
        cluster.path("token"),
        cluster.principal("etl", &permissions),
    )
    .unwrap();
    let file = cluster.path("token").display().to_string();
    let secret = format!("mesos.secret.file={file}");
    let login = ["mesos.role=etl", "mesos.principal=etl", &secret];
    spark.run_shuffle(cluster.master(), &login);

    cluster.says(&["secret", "set", "etl/token", "--file", &file]);
    let login = login.map(|setting| format!("--conf spark.{setting}"));
    let dispatcher = Dispatcher::start(&spark, cluster.master(), &login.join(" "));
    spark.open_gate("map");
    spark.open_gate("reduce");
    let settings = [
        "mesos.role=etl",
        "mesos.driver.secret.names=etl/token",
        "mesos.driver.secret.envkeys=TEPUI_TOKEN",
    ];
    let id = dispatcher.submit("", &settings);
    let status = dispatcher.until_ended(&id);
    let logs = cluster.says(&["logs", &id, "--stderr"]);
    assert!(status.contains("TASK_FINISHED"), "{status}\n{logs}");
    assert_sums(&cluster.says(&["logs", &id]));
}
