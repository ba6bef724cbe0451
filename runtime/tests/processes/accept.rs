//! Tests unmodified public clients against a cluster of real processes.
//!
//! The scripts and their expected results come from a directory beside this repository
//! (`TEPUI_SHARED`, or `../shared`), and their Python environment from `TEPUI_ACCEPT_VENV`, or
//! `accept-venv` beside the build's target directory, as `.ci/run` creates it. If either is
//! missing, these tests are skipped.

use crate::support::cluster::{Cluster, leads, local};
use crate::support::needs::python_with;
use crate::support::secure::SecureCluster;
use crate::support::{Directory, http_get, shared, until};
use std::ffi::OsString;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

/// How long a script may run. The script's own timeout is shorter.
const SCRIPT_TIMEOUT: Duration = Duration::from_secs(300);

const RUNS_MAX: usize = 5;

struct Clients {
    python: OsString,
    scripts: PathBuf,
}

impl Clients {
    /// Finds the Python interpreter and the scripts of the clients. Returns `None` if they are not
    /// installed, in which case the test is skipped.
    fn here() -> Option<Clients> {
        let scripts = shared("accept")?;
        let python = python_with("pymesos, task_processing")?
            .get_program()
            .to_owned();
        Some(Clients { python, scripts })
    }

    fn command(&self, script: &Path, master: &str) -> Command {
        let mut command = Command::new(&self.python);
        command
            .arg(script)
            .env("MASTER", master)
            .stdin(Stdio::null())
            .stdout(Stdio::piped());
        command
    }

    /// Runs a script to its end, with its log in the file `log`. Returns its exit status, its
    /// output and the log. A run that [`has_lost_its_race`] is repeated.
    fn run(&self, script: &str, master: &str, log: &Path) -> (ExitStatus, String, String) {
        let run = || {
            let mut command = self.command(&self.scripts.join(script), master);
            let file = std::fs::File::create(log).unwrap();
            let (status, said) = ended(command.stderr(file).spawn().unwrap());
            (status, said, std::fs::read_to_string(log).unwrap())
        };
        let mut runs = std::iter::repeat_with(run).take(RUNS_MAX - 1);
        let valid = runs.find(|(_, _, log)| !has_lost_its_race(log));
        valid.unwrap_or_else(run)
    }

    /// Runs a script to its end. It must succeed.
    fn pass(&self, script: &str, master: &str) {
        let directory = Directory::new();
        let (status, said, log) = self.run(script, master, &directory.path().join("log"));
        assert!(status.success(), "{script}: {status}\n{said}\n{log}");
    }

    /// Like [`Clients::pass`], but `master` redirects clients to the leader, and the script's log
    /// is written to `log`. The script is allowed to fail on its count of disconnections, but on
    /// nothing else. pymesos reports extra disconnections with any master: one when the master asks
    /// it to retry, and two for a redirect (the old connection, and a second one that it opens to
    /// the same master before following the redirect). No other disconnections are allowed.
    fn pass_sent_on(&self, script: &str, master: &str, log: &Path) {
        let (status, said, log) = self.run(script, master, log);
        let sent_on = log.matches("Try to redirect to new master").count();
        let waited = log.matches("Master is not available, retry").count();
        let mut failed = log.lines().filter_map(|line| line.split_once("] FAIL "));
        let counted = failed.next().and_then(|(_, check)| {
            let count = check.strip_prefix("no error event, no disconnect ([], ")?;
            count.trim_end().strip_suffix(')')?.parse::<usize>().ok()
        });
        let expected = sent_on + waited..=2 * sent_on + waited;
        let alone = failed.next().is_none();
        let only = alone && counted.is_some_and(|count| count > 0 && expected.contains(&count));
        assert!(
            status.success() || only,
            "{script}: {status}\n{said}\n{log}"
        );
    }
}

/// `pymesos_failover.py` kills its first scheduler before that has acknowledged its last update, so
/// the agent repeats that update for the second one. The script takes each task's latest update for
/// the answer to its reconciliation, and fails if the repetition has arrived after that answer.
fn has_lost_its_race(log: &str) -> bool {
    let mut failed = log.lines().filter_map(|line| line.split_once("] FAIL "));
    let is_race = |(_, check): (&str, &str)| {
        check.starts_with("reconciled updates:") && check.contains("'SOURCE_EXECUTOR'")
    };
    failed.next().is_some_and(is_race) && failed.next().is_none()
}

/// Waits for a script to exit, and kills it after `SCRIPT_TIMEOUT`. Returns its exit status and its
/// output.
fn ended(mut child: Child) -> (ExitStatus, String) {
    let began = Instant::now();
    let status = loop {
        if let Some(status) = child.try_wait().unwrap() {
            break status;
        }
        if began.elapsed() > SCRIPT_TIMEOUT {
            child.kill().unwrap();
            break child.wait().unwrap();
        }
        std::thread::sleep(Duration::from_millis(50));
    };
    let output = BufReader::new(child.stdout.take().unwrap()).lines();
    let lines: Vec<String> = output.map_while(Result::ok).collect();
    let said = lines.join("\n");
    println!("{said}");
    (status, said)
}

const FLAGS: [&str; 3] = [
    "--no_schedulers",
    "--agents=1",
    "--resources=cpus:4;mem:4096;disk:4096;ports:[31000-32000]",
];

/// Returns a master that is not the leader, once that master can redirect to the leader.
fn follower(masters: &[String]) -> &str {
    let leader = until("a master leads", || masters.iter().position(|at| leads(at)));
    let other = &masters[(leader + 1) % masters.len()];
    // The cluster is ready with two masters, so the third may not be listening yet.
    until("the follower knows the leader", || {
        http_get(other, "/tepui/v1/ready")
    });
    other
}

const SCRIPTS: [&str; 5] = [
    "pymesos_run_tasks.py",
    "pymesos_failover.py",
    "pymesos_custom_executor.py",
    "pymesos_operator.py",
    "task_processing_run.py",
];

#[test]
fn real_clients_work_with_one_master() {
    let Some(clients) = Clients::here() else {
        return;
    };
    let directory = Directory::new();
    let (_running, masters) = local(directory.path(), 1, &FLAGS);
    for script in SCRIPTS {
        clients.pass(script, &masters[0]);
    }
}

#[test]
fn real_clients_work_through_a_follower() {
    let Some(clients) = Clients::here() else {
        return;
    };
    let directory = Directory::new();
    let (_running, masters) = local(directory.path(), 3, &FLAGS);
    for script in SCRIPTS {
        let log = directory.path().join(script).with_extension("log");
        clients.pass_sent_on(script, follower(&masters), &log);
    }
}

#[test]
fn real_clients_work_with_a_secret_from_a_named_network() {
    let Some(clients) = Clients::here() else {
        return;
    };
    let cluster = SecureCluster::start(&["--set=agent.task_users=root"]);
    let acls = r#"{"run_tasks": {"principals": {"values": ["acc", "taskproc"]},
        "users": {"values": ["root"]}}}"#;
    cluster.says(&["principal", "import", "--acls", acls]);
    cluster.says(&["security", "plain", "127.0.0.1"]);
    let named = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/accept/named");
    for script in SCRIPTS {
        let mut command = clients.command(&clients.scripts.join(script), cluster.master());
        let name = if script.starts_with("pymesos") {
            "acc"
        } else {
            "taskproc"
        };
        let token = cluster.says(&["token", "create", "--principal", name]);
        command.envs([("PRINCIPAL", name), ("SECRET", token.trim())]);
        // The task_processing client reads logs from the HTTPS URL in the offer, so it must trust
        // the cluster's CA.
        command.env("REQUESTS_CA_BUNDLE", cluster.authority_file());
        command
            .env("PYTHONPATH", &named)
            .env("PYTHONDONTWRITEBYTECODE", "1");
        let (status, said) = ended(command.spawn().unwrap());
        assert!(status.success(), "{script}: {status}\n{said}");
    }
}

/// Runs one of our own scripts, and kills the leader when the script's output asks for it. The
/// killed master is restarted, as a supervisor would do, because the client may have no other
/// master's address.
fn leader_dies(script: &str) {
    let Some(clients) = Clients::here() else {
        return;
    };
    let mut cluster = Cluster::with_masters(3, &[]);
    (0..2).for_each(|_| cluster.add_agent(&["--resources=cpus:2;mem:1024;disk:1024"]));
    let leader = cluster.until_agents();
    let follower = cluster.address((leader + 1) % 3).to_owned();
    let path = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("tests/accept")
        .join(script);
    let mut command = clients.command(&path, &follower);
    let mut child = command.env("RUNS", cluster.path("runs")).spawn().unwrap();
    let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
    let mut killed = false;
    while let Some(Ok(line)) = lines.next() {
        println!("{line}");
        if line == "HALF" {
            let leader = cluster.leader();
            cluster.masters[leader].kill();
            cluster.leader();
            cluster.masters[leader].start();
            killed = true;
        }
    }
    let status = child.wait().unwrap();
    assert!(status.success() && killed, "{script}: {status}");
}

#[test]
fn a_pymesos_scheduler_lives_through_its_leaders_death() {
    leader_dies("pymesos_leader_dies.py");
}

#[test]
fn task_processing_lives_through_its_leaders_death() {
    leader_dies("task_processing_leader_dies.py");
}
