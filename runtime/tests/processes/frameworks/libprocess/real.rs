//! Tests the master with the real, unmodified scheduler driver of libmesos 1.11.

use super::super::{fixture, tool};
use super::{ON, until_framework, until_no_framework};
use crate::support::cluster::Cluster;
use crate::support::{Running, WAIT_TIMEOUT};
use serde_json::json;
use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::mpsc::{Receiver, channel};

fn python() -> Option<PathBuf> {
    let installer = "runtime/libmesos/trials/install-driver";
    tool("driver/bin/python2.7", installer)
}

/// A process of `scheduler.py`.
struct Scheduler {
    running: Running,
    lines: Receiver<String>,
}

impl Scheduler {
    fn start(python: &Path, directory: &Path, arguments: &[&str]) -> Scheduler {
        let mut command = Command::new(python);
        command.arg(fixture("libprocess/scheduler.py"));
        command.args(arguments).env("LIBPROCESS_IP", "127.0.0.1");
        command.stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut running = Running::start(&mut command, &directory.join("driver.log"));
        let output = BufReader::new(running.child.stdout.take().unwrap());
        let (sender, lines) = channel();
        let mut output = output.lines().map_while(Result::ok);
        std::thread::spawn(move || output.try_for_each(|line| sender.send(line)));
        Scheduler { running, lines }
    }

    fn tell(&mut self, line: &str) {
        writeln!(self.running.child.stdin.as_mut().unwrap(), "{line}").unwrap();
    }

    /// Waits for the scheduler's next output line that begins with `start`, and returns the rest of
    /// that line.
    fn until(&self, start: &str) -> String {
        loop {
            let line = self.lines.recv_timeout(WAIT_TIMEOUT).expect(start);
            if let Some(rest) = line.strip_prefix(start) {
                return rest.trim().to_owned();
            }
            assert!(!line.starts_with("error"), "{line}");
        }
    }

    fn run_task(&mut self, name: &str) {
        self.tell(&format!("run {name} true"));
        self.until(&format!("{name} TASK_FINISHED"));
    }
}

#[test]
#[ignore = "needs the real libmesos: runtime/libmesos/trials/install-driver"]
fn it_acknowledges_implicitly_and_explicitly_and_fails_over() {
    let Some(python) = python() else { return };
    let mut cluster = Cluster::with_masters(1, &[ON]);
    cluster.add_agent(&[]);
    let start = |flags: &[&str]| {
        Scheduler::start(
            &python,
            cluster.directory(),
            &[&[cluster.master()], flags].concat(),
        )
    };
    // An insecure cluster accepts every login.
    let mut first = start(&["--login", "any", "secret"]);
    let id = first.until("registered");
    first.run_task("short");
    first.tell("run long sleep 600");
    first.until("long TASK_RUNNING");

    let mut second = start(&["--id", &id, "--explicit"]);
    assert_eq!(second.until("registered"), id);
    assert_eq!(first.until("error"), "Framework failed over");
    second.tell("run next true");
    // Each status arrives only after the previous one was acknowledged.
    for state in ["STARTING", "RUNNING", "FINISHED"] {
        second.until(&format!("next TASK_{state}"));
        second.tell("acknowledge");
    }
    second.running.kill();
    until_framework(&cluster, "connected", &json!(false));

    let mut third = start(&["--id", &id]);
    third.until("registered");
    third.tell("reconcile");
    third.until("long TASK_RUNNING");
    third.tell("kill long");
    third.until("long TASK_KILLED");
    third.tell("abort");
    third.tell("stop");
    until_no_framework(&cluster);
}

#[test]
#[cfg(feature = "zookeeper")]
#[ignore = "needs the real libmesos: runtime/libmesos/trials/install-driver"]
fn it_follows_the_leader_through_zookeeper() {
    use crate::zookeeper::{JARS, ZooKeeper};
    let Some(python) = python() else { return };
    let mut cluster = Cluster::new(3, None);
    let zookeeper = ZooKeeper::start(
        cluster.directory(),
        &format!("/etc/zookeeper/conf:{JARS}/*"),
    );
    let url = format!("zk://127.0.0.1:{}/tepui", zookeeper.port);
    cluster.start_masters(&[ON, &format!("--zk={url}")]);
    cluster.add_agent(&[]);
    let mut scheduler = Scheduler::start(&python, cluster.directory(), &[&url]);
    let id = scheduler.until("registered");
    scheduler.tell("run long sleep 600");
    scheduler.until("long TASK_RUNNING");

    let leader = cluster.leader();
    cluster.masters[leader].kill();
    scheduler.until("reregistered");
    scheduler.run_task("after");
    until_framework(&cluster, "id", &json!(id));
    scheduler.tell("kill long");
    scheduler.until("long TASK_KILLED");
}

#[test]
#[ignore = "needs the real libmesos: runtime/libmesos/trials/install-driver"]
fn it_logs_in_to_a_secure_cluster() {
    let Some(python) = python() else { return };
    let (cluster, token) = super::secure::cluster();
    let start = |flags: &[&str]| {
        Scheduler::start(
            &python,
            cluster.directory(),
            &[&[cluster.master()], flags].concat(),
        )
    };
    assert!(
        start(&[])
            .until("error")
            .contains("a principal and its secret")
    );
    let wrong = start(&["--login", "ana", "wrong"]);
    assert_eq!(wrong.until("error"), "Master refused authentication");
    let forbidden = start(&["--login", "spark", &token]);
    assert!(forbidden.until("error").contains("Not authorized"));
    start(&["--login", "ana", "hush"]).run_task("from-file");
    start(&["--login", "spark", &token, "--role", "spark"]).run_task("from-store");
}
