//! Runs a real ZooKeeper, and three masters that publish their leader in it. An agent, `tepui
//! execute` and an unmodified Mesos client find the leader through `zk://`, and find its successor
//! after the leader is killed with SIGKILL.
//!
//! ZooKeeper comes from the distribution's package. The client's Python environment is found as in
//! the acceptance tests (`TEPUI_ACCEPT_VENV`). If either is missing, the test is skipped.
#![cfg(feature = "zookeeper")]

mod roster;

use crate::support::cluster::Cluster;
use crate::support::needs::{available, python_with};
use crate::support::{Running, free_ports, tepui, until};
use std::fs;
use std::io::{BufRead, BufReader};
use std::net::TcpStream;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;
use tepui_process::zookeeper::{Address, leader};
use zookeeper_client::{Acls, Client, CreateMode, Error};

/// The directory in which Debian, and distributions based on it, install ZooKeeper and its
/// libraries.
pub const JARS: &str = "/usr/share/java";

pub struct ZooKeeper {
    pub port: u16,
    _process: Running,
}

impl ZooKeeper {
    pub fn start(directory: &Path, jars: &str) -> ZooKeeper {
        ZooKeeper::start_at(free_ports(1)[0], directory, jars)
    }

    fn start_at(port: u16, directory: &Path, jars: &str) -> ZooKeeper {
        let data = directory.join("zookeeper");
        fs::create_dir_all(&data).unwrap();
        let settings = directory.join("zoo.cfg");
        let text = format!(
            "tickTime=500\ndataDir={}\nclientPort={port}\nclientPortAddress=127.0.0.1\n\
             admin.enableServer=false\n",
            data.display()
        );
        fs::write(&settings, text).unwrap();
        let mut command = Command::new("java");
        command
            .args(["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"])
            .args(["-Xmx128m", "-cp", jars])
            .arg("org.apache.zookeeper.server.quorum.QuorumPeerMain")
            .arg(&settings)
            .stdin(Stdio::null())
            .stdout(Stdio::null());
        let process = Running::start(&mut command, &directory.join("zookeeper.log"));
        until("ZooKeeper listens", || {
            TcpStream::connect(("127.0.0.1", port)).ok()
        });
        ZooKeeper {
            port,
            _process: process,
        }
    }
}

/// Waits until ZooKeeper contains the address of the leader.
fn named(cluster: &Cluster, url: &str) {
    let zookeeper: Address = url.parse().unwrap();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    until("ZooKeeper names the leader", || {
        let found = runtime.block_on(leader(&zookeeper, Duration::from_secs(5)));
        (found.ok()? == cluster.leading()).then_some(())
    });
}

#[test]
fn clients_find_the_leader_in_zookeeper_and_again_after_its_death() {
    if !available(&["java", &format!("{JARS}/zookeeper.jar")]) {
        return;
    }
    let mut cluster = Cluster::new(3, None);
    let zookeeper = ZooKeeper::start(
        cluster.directory(),
        &format!("/etc/zookeeper/conf:{JARS}/*"),
    );
    follow(
        &mut cluster,
        &format!("zk://127.0.0.1:{}/tepui", zookeeper.port),
    );
}

#[test]
fn with_a_login_only_masters_can_change_the_leader() {
    if !available(&["java", &format!("{JARS}/zookeeper.jar")]) {
        return;
    }
    let mut cluster = Cluster::new(1, None);
    let zookeeper = ZooKeeper::start(
        cluster.directory(),
        &format!("/etc/zookeeper/conf:{JARS}/*"),
    );
    let server = format!("127.0.0.1:{}", zookeeper.port);
    let url = format!("zk://{server}/a/tepui");
    cluster.start_masters(&[&format!("--zk=zk://me:secret@{server}/a/tepui")]);
    named(&cluster, &url);
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let (client, node) = runtime.block_on(async {
        let client = Client::connect(&server).await.unwrap();
        let node = client.list_children("/a/tepui").await.unwrap().remove(0);
        let path = format!("/a/tepui/{node}");
        let open = CreateMode::Ephemeral.with_acls(Acls::anyone_all());
        let refusals = [
            client.set_data(&path, b"", None).await.err(),
            client.delete(&path, None).await.err(),
            client.create("/a/tepui/json.info_", b"", &open).await.err(),
        ];
        assert_eq!(refusals, [const { Some(Error::NoAuth) }; 3]);
        // From here on, the masters' ZooKeeper path exists, but they have no permission to create
        // nodes in its parent.
        let owner = Client::connector().with_auth("digest", b"me:secret");
        let owner = owner.connect(&server).await.unwrap();
        let read_only = Acls::anyone_read();
        owner.set_acl("/a", &read_only, None).await.unwrap();
        (client, node)
    });
    cluster.masters[0].kill();
    cluster.masters[0].start();
    until("the restarted master has a new node", || {
        let nodes = runtime.block_on(client.list_children("/a/tepui")).ok()?;
        nodes.into_iter().find(|other| *other != node)
    });
}

fn follow(cluster: &mut Cluster, url: &str) {
    cluster.start_masters(&[&format!("--zk={url}"), "--zk_session_timeout=4secs"]);
    named(cluster, url);
    // The agent has only ZooKeeper's address.
    cluster.add_agent(&[&format!("--master={url}")]);
    execute(url);
    match python_with("pymesos, kazoo") {
        Some(python) => schedule(cluster, python, url),
        None => replace_leader(cluster, url),
    }
    cluster.until_agents();
    // The flag may name a file that contains its value.
    let file = cluster.path("url");
    fs::write(&file, format!("{url}\n")).unwrap();
    execute(&format!("file://{}", file.display()));
}

fn replace_leader(cluster: &mut Cluster, url: &str) {
    let leader = cluster.leader();
    cluster.masters[leader].kill();
    named(cluster, url);
}

/// Checks that `tepui execute` also finds the leader through ZooKeeper, and prints the output of
/// its task.
fn execute(master: &str) {
    let output = tepui()
        .arg("execute")
        .arg(format!("--master={master}"))
        .arg("--resources=cpus:0.1;mem:32")
        .arg("--command=echo found")
        .output()
        .unwrap();
    let said = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(output.status.success(), "{said}");
    assert_eq!(String::from_utf8_lossy(&output.stdout), "found\n", "{said}");
}

/// Runs an unmodified Python scheduler against the cluster, and checks that it keeps working after
/// the leader is killed.
fn schedule(cluster: &mut Cluster, mut python: Command, url: &str) {
    let script =
        Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/processes/zookeeper/scheduler.py");
    let mut client = python
        .arg(script)
        .arg(url)
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(client.stdout.take().unwrap()).lines();
    let mut expect = |what: &str| {
        let line = lines.next().map(Result::unwrap).unwrap_or_default();
        assert_eq!(line, what, "the client's standard error says why");
    };
    expect("5 tasks run");
    replace_leader(cluster, url);
    expect("subscribed again");
    expect("10 tasks run");
    expect("done");
    assert!(client.wait().unwrap().success());
}
