//! Spark's client mode, in which the driver runs on the host where the job was submitted.

use super::{LOOPBACK, ended_tasks, fixture, pair};
use crate::support::needs::{available, is_root};
use tepui_testkit::docker::Engine;
use tepui_testkit::registry::{Builder, Registry};

#[test]
fn spark_computes_pi() {
    let Some((cluster, spark)) = pair(&[]) else {
        return;
    };
    let master = cluster.master();
    let flags = format!("--master mesos://{master} --total-executor-cores 1");
    let mut submit = spark.command("spark-submit", &flags);
    submit.arg(spark.home.join("examples/src/main/python/pi.py"));
    let mut driver = spark.start("driver", &mut submit);
    assert_eq!(driver.wait(), 0);
    let log = driver.log_text();
    let (_, pi) = log.split_once("Pi is roughly ").unwrap();
    // The tolerance is more than ten standard deviations for the job's 200,000 random points.
    assert!((pi[..5].parse::<f64>().unwrap() - std::f64::consts::PI).abs() < 0.05);
    assert_eq!(ended_tasks(&cluster, 1)[0]["name"], "PythonPi 0");
}

#[test]
#[ignore = "starts Spark"]
fn in_fine_grained_mode_each_task_of_spark_is_a_task_of_one_executor() {
    let Some((cluster, spark)) = pair(&[]) else {
        return;
    };
    spark.run_shuffle(cluster.master(), &["mesos.coarse=false"]);
    let tasks = ended_tasks(&cluster, 1);
    assert_eq!(tasks.len(), 24, "{tasks:?}");
    for task in &tasks {
        assert_eq!(task["state"], "TASK_FINISHED");
        assert_eq!(task["executor_id"], cluster.agent_id());
    }
}

#[test]
#[ignore = "starts Spark"]
fn agents_fetch_spark_from_the_executor_uri() {
    let Some((cluster, spark)) = pair(&[]) else {
        return;
    };
    let script = "tar -C \"$0\" -c --transform 's,^,spark-3/,' bin jars | gzip -1 >spark-3.tgz";
    spark.shell(script, &[]);
    let uri = format!("executor.uri={}", cluster.path("spark-3.tgz").display());
    spark.run_shuffle(cluster.master(), &[&uri, "mesos.executor.home=/missing"]);
}

#[test]
#[ignore = "starts Spark"]
fn executors_run_in_an_image_with_and_without_docker_engine() {
    if !is_root() || !available(&["dockerd", "docker-registry", "umoci", "skopeo", "busybox"]) {
        return;
    }
    let registry = Registry::start();
    let engine = Engine::start(false).unwrap();
    let socket = format!("--docker_socket={}", engine.socket());
    let Some((cluster, spark)) = pair(&[&socket]) else {
        return;
    };
    spark.shell("\"$1\" \"$0\" root", &[&fixture("spark/image-root")]);
    let builder = Builder::new();
    builder.insert(&cluster.path("root"), "/");
    builder.configure(&["--config.env=JAVA_HOME=/opt/java", "--config.env=PATH=/bin"]);
    let image = registry.push(&builder, "spark:3.5", &[]);
    let image = format!("mesos.executor.docker.image={image}");
    for (containerizer, images_of_engine) in [("mesos", 0), ("docker", 1)] {
        let containerizer = format!("mesos.containerizer={containerizer}");
        let settings = [&image, &containerizer, "mesos.executor.home=/opt/spark"];
        spark.run_shuffle(cluster.master(), &settings);
        let images = engine.ask("/images/json").unwrap();
        assert_eq!(images.as_array().unwrap().len(), images_of_engine);
    }
}

#[test]
#[ignore = "starts Spark"]
fn executors_use_the_reservations_of_their_role_on_agents_that_meet_the_constraints() {
    let Some((mut cluster, spark)) = pair(&["--attributes=rack:a"]) else {
        return;
    };
    let reserved = "--resources=cpus(etl):2;mem(etl):2048";
    cluster.add_agent(&[LOOPBACK, "--attributes=rack:b", reserved]);
    let settings = ["mesos.role=etl", "mesos.constraints=rack:b"];
    let log = spark.run_shuffle(cluster.master(), &settings);
    assert!(log.contains("unmet constraints"), "{log}");
    let tasks = ended_tasks(&cluster, 1);
    let agent = &cluster.agents[1].api;
    assert_eq!(tasks.len(), 1, "{tasks:?}");
    assert_eq!(tasks[0]["role"], "etl");
    assert_eq!(tasks[0]["slave_id"], agent.get("/state").json()["id"]);
}
