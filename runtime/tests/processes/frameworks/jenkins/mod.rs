//! Replays the calls that the two generations of Jenkins' Mesos plugin make, according to their
//! source code. The plugin itself is not run. Version 1.0 uses libmesos, and 2.0 uses the HTTP API.

mod second;

use super::{fixture, libmesos, spark_home};
use crate::support::cluster::Cluster;
use crate::support::needs::available;
use crate::support::secure::SecureCluster;
use crate::support::{Running, until};
use serde_json::{Value, json};
use std::fs::{self, File};
use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::path::Path;
use std::process::Command;
use tepui_testkit::identity::Identity;

/// Serves a script in place of the jar of Jenkins' agent, and returns its URI.
fn serve_agent(name: &str) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let uri = format!("http://{}/jnlpJars/{name}", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let mut lines = BufReader::new(&stream).lines().map_while(Result::ok);
            lines.find(String::is_empty);
            let script = "exec sleep $1";
            let head = format!("HTTP/1.1 200 OK\r\nContent-Length: {}", script.len());
            write!(stream, "{head}\r\nConnection: close\r\n\r\n{script}").unwrap();
        }
    });
    uri
}

/// Starts a secure cluster, and returns it with the token of a principal that is not an
/// administrator.
fn secure_cluster() -> (SecureCluster, String) {
    let cluster = SecureCluster::start(&["--set=agent.task_users=root"]);
    let user = nix::unistd::User::from_uid(nix::unistd::getuid());
    let users = [user.unwrap().unwrap().name];
    let permissions = json!({ "may": ["run"], "roles": ["*"], "users": users });
    let token = cluster.principal("jenkins", &permissions);
    (cluster, token)
}

/// Builds the `java` command that runs `Plugin.java`, with all its arguments except the secret.
fn first_generation(spark: &Path, master: &str) -> Command {
    let mut java = Command::new("java");
    java.env("MESOS_NATIVE_JAVA_LIBRARY", libmesos());
    java.args(["-Xcheck:jni", "-XX:TieredStopAtLevel=1", "-cp"]);
    java.arg(spark.join("jars/mesos-1.4.3-shaded-protobuf.jar"));
    java.arg(fixture("jenkins/Plugin.java"));
    java.args([master, &serve_agent("slave.jar")]);
    java
}

/// Runs the two sessions of `Plugin.java`. `get` returns the JSON at a path of the master.
fn check_sessions(java: &mut Command, directory: &Path, get: impl Fn(&str) -> Value) {
    java.stdout(File::create(directory.join("java.out")).unwrap());
    let mut java = Running::start(java, &directory.join("java.log"));
    assert_eq!(java.wait(), 0);
    // Comparing the whole output also proves that `-Xcheck:jni` found no problem, because the JVM
    // would print its warnings there.
    let session = "short TASK_FINISHED\nidle TASK_RUNNING\nidle TASK_RUNNING\n\
                   REASON_RECONCILIATION\nidle TASK_KILLED\nDRIVER_STOPPED\nDRIVER_STOPPED\n";
    let output = fs::read_to_string(directory.join("java.out")).unwrap();
    assert_eq!(output, session.repeat(2));
    assert!(
        !java.log_text().contains("libmesos (Tepui)"),
        "a normal session prints no error"
    );
    let ended = until("both frameworks are torn down", || {
        let ended = get("/frameworks")["completed_frameworks"].take();
        ended[1].is_object().then_some(ended)
    });
    assert_eq!(ended[1]["principal"], "jenkins");
}

#[test]
fn the_first_generation_runs_agents_and_registers_again() {
    let (Some(spark), true) = (spark_home(), available(&["java", "javac"])) else {
        return;
    };
    let cluster = Cluster::start(1, 1);
    let mut java = first_generation(&spark, cluster.master());
    let get = |path: &str| Identity::default().get(cluster.master(), path).json();
    check_sessions(&mut java, cluster.directory(), get);
    let metrics = get("/metrics/snapshot");
    assert_eq!(metrics["master/messages_suppress_offers"], 2.0);
    assert_eq!(metrics["master/messages_decline_offers"], 2.0);
}

#[test]
fn the_first_generation_logs_in_with_its_credential() {
    let (Some(spark), true) = (spark_home(), available(&["java", "javac"])) else {
        return;
    };
    let (cluster, token) = secure_cluster();
    let mut java = first_generation(&spark, cluster.master());
    let get = |path: &str| cluster.operator().get(cluster.master(), path).json();
    check_sessions(java.arg(token), cluster.directory(), get);
}
