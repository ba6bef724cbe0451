//! The upgrade from the release 1cf39c78. `releases/1cf39c78/README.md` describes its data.

mod crashes;
mod mixed;

use crate::support::framework::Framework;
use crate::support::{Directory, Running, free_ports, free_stretch, http_json, journal_of};
use crate::support::{processes_with, tepui, until};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use tepui_core::journal;

/// In the stored cluster `busy`, the ids of the leader and of the follower that was up to date.
/// Master 3 lags behind.
const LEADER: usize = 1;
const FOLLOWER: usize = 2;

/// The work directories that the old release wrote, and addresses for three masters and an agent.
struct Old {
    addresses: Vec<String>,
    directory: Directory,
}

impl Old {
    fn empty() -> Old {
        let ports = free_ports(4).into_iter();
        Old {
            addresses: ports.map(|port| format!("127.0.0.1:{port}")).collect(),
            directory: Directory::new(),
        }
    }

    fn unpack(name: &str) -> Old {
        let old = Old::empty();
        old.unpack_into(name, "");
        old
    }

    fn unpack_into(&self, name: &str, directory: &str) {
        let releases = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/releases");
        let mut tar = Command::new("tar");
        tar.arg("-xzf");
        tar.arg(releases.join(format!("1cf39c78/{name}.tar.gz")));
        tar.args(["--no-same-owner", "-C"])
            .arg(self.path(directory));
        assert!(tar.status().unwrap().success());
    }

    fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    /// The id of the `agent` or the `framework` in the stored cluster `busy`.
    fn id(&self, of: &str) -> String {
        fs::read_to_string(self.path(&format!("{of}-id"))).unwrap()
    }

    /// Starts a node on the work directory `name`, at the address with this `number`, from 1.
    fn start(&self, name: &str, number: usize, arguments: &[&str]) -> Running {
        let (_, port) = self.addresses[number - 1].rsplit_once(':').unwrap();
        let mut command = tepui();
        command.args(arguments);
        command.args(["--ip=127.0.0.1", "--port", port, "--work_dir"]);
        let log = self.path(&format!("{}.log", name.replace('/', "-")));
        Running::start(command.arg(self.path(name)), &log)
    }

    fn master(&self, id: usize) -> Running {
        let list = (1..=3)
            .map(|id| format!("{id}={}", self.addresses[id - 1]))
            .collect::<Vec<_>>()
            .join(",");
        let number = id.to_string();
        let arguments = ["master", "--id", &number, "--masters", &list];
        // Use long timeouts, so that a busy host does not cause an election.
        let patient = ["--log_lease_timeout=5secs", "--log_election_timeout=6secs"];
        let arguments = [&arguments[..], &patient].concat();
        self.start(&format!("master-{id}"), id, &arguments)
    }

    /// Starts an agent with the flags of `agent-1` in the stored cluster `busy`. `name` selects
    /// that agent or a copy of it.
    fn agent(&self, name: &str, more: &[&str]) -> Running {
        let masters = format!("--master={}", self.addresses[..3].join(","));
        let attributes = "--attributes=rack:a;bays:[1-2];level:3";
        let arguments = ["agent", &masters, "--hostname=host1", attributes];
        self.start(name, 4, &[&arguments, more].concat())
    }

    fn leader(&self) -> &str {
        until("a master leads", || {
            self.addresses[..3].iter().find(|address| {
                let metrics = http_json(address, "/metrics/snapshot");
                metrics.is_some_and(|metrics| metrics["master/elected"] == 1.0)
            })
        })
    }

    fn get(&self, path: &str) -> Value {
        until(path, || http_json(self.leader(), path))
    }

    fn weights(&self) -> BTreeMap<String, f64> {
        weights(&self.get("/weights"))
    }

    /// Runs a command that must succeed, and returns its output.
    fn run(&self, arguments: &[&str]) -> String {
        let mut command = tepui();
        let output = command
            .args(arguments)
            .current_dir(self.path(""))
            .output()
            .unwrap();
        assert!(output.status.success(), "{arguments:?}: {output:?}");
        String::from_utf8(output.stdout).unwrap()
    }
}

fn weights(list: &Value) -> BTreeMap<String, f64> {
    let one = |one: &Value| {
        let role = one["role"].as_str().unwrap().to_owned();
        (role, one["weight"].as_f64().unwrap())
    };
    list.as_array().unwrap().iter().map(one).collect()
}

/// The files in `directory`, by their names.
fn files(directory: &Path) -> BTreeMap<String, Vec<u8>> {
    let read = |entry: fs::DirEntry| {
        let name = entry.file_name().into_string().unwrap();
        (name, fs::read(entry.path()).unwrap())
    };
    fs::read_dir(directory)
        .unwrap()
        .flatten()
        .map(read)
        .collect()
}

/// Waits until a master has replaced its journal number `old` with a new journal. Asserts that the
/// new journal has no records in version 1 of the format.
fn until_converted(work_dir: &Path, old: u64) {
    let old = work_dir.join(format!("log/journal-{old:010}"));
    until("the old journal is gone", || (!old.exists()).then_some(()));
    let (path, file) = journal_of(work_dir);
    let records = journal::scan(&fs::read(path).unwrap(), file).records;
    assert!(!records.is_empty() && records.iter().all(|record| record.payload[0] > 1));
}

/// The ids of the volumes of each active agent.
fn volumes(slaves: &Value) -> Value {
    let agents = slaves["slaves"].as_array().unwrap().iter();
    let of_agent = |agent: &Value| {
        let roles = agent["reserved_resources_full"].as_object().unwrap();
        let reserved = roles.values().flat_map(|list| list.as_array().unwrap());
        let ids = reserved.filter_map(|item| item.pointer("/disk/persistence/id").cloned());
        let id = agent["id"].as_str().unwrap().to_owned();
        (id, ids.collect::<Value>())
    };
    let active = agents.filter(|agent| agent["active"] == true);
    Value::Object(active.map(of_agent).collect())
}

#[test]
fn a_local_cluster_opens_whole_and_again() {
    let old = Old::unpack("store");
    let expected: Value =
        serde_json::from_slice(&fs::read(old.path("expected.json")).unwrap()).unwrap();
    for _ in 0..2 {
        let port = free_stretch(5);
        let mut local = tepui();
        local.args([
            "local",
            "--no_schedulers",
            "--resources=cpus:2;mem:1024;disk:1024",
        ]);
        local.arg(format!("--port={port}")).stdout(Stdio::null());
        local.arg("--work_dir").arg(old.path("store"));
        let mut local = Running::start(&mut local, &old.path("local.log"));
        let get = |path| until(path, || http_json(&format!("127.0.0.1:{port}"), path));
        until("both agents are back with their ids and volumes", || {
            (volumes(&get("/slaves")) == expected["agents"]).then_some(())
        });
        assert_eq!(json!(weights(&get("/weights"))), expected["weights"]);
        let quota = &get("/quota")["infos"][0];
        let cpus = &quota["guarantee"][0]["scalar"]["value"];
        assert_eq!(
            json!({ quota["role"].as_str().unwrap(): cpus }),
            expected["quota"]
        );
        let machine = &get("/maintenance/schedule")["windows"][0]["machine_ids"][0];
        assert_eq!(json!([machine["hostname"]]), expected["maintenance"]);
        let kept = fs::read_to_string(old.path("store/agent-1/volumes/roles/db/v1/keep.txt"));
        assert_eq!(json!([kept.unwrap()]), expected["files"]);
        local.signal(nix::sys::signal::Signal::SIGTERM);
        assert_eq!(local.wait(), 0);
    }
}

#[test]
fn masters_that_stopped_at_different_positions_agree() {
    for (first, late) in [([FOLLOWER, 3], LEADER), ([LEADER, 3], FOLLOWER)] {
        let old = Old::unpack("busy");
        let work_dir = |id: usize| old.path(&format!("master-{id}"));
        let before = [1, 2, 3].map(|id| {
            (
                files(&work_dir(id).join("log")),
                journal_of(&work_dir(id)).1,
            )
        });
        let mut running = Vec::from(first.map(|id| old.master(id)));
        let weights = old.weights();
        assert_eq!(
            (weights["kept"], weights["a"], weights["last"]),
            (2.5, 3.0, 7.0)
        );
        // Only the old leader had accepted the weight `open`, and the write was never acknowledged.
        // It survives only if that master is part of the first majority.
        assert_eq!(weights.contains_key("open"), late != LEADER);
        running.push(old.master(late));
        for (id, (stored, journal)) in (1..).zip(before) {
            until_converted(&work_dir(id), journal);
            assert!(files(&work_dir(id).join("log.1cf39c78")) == stored);
        }
        // With the first master killed, a quorum needs the votes of both other masters.
        running.remove(0).kill();
        assert_eq!(old.weights(), weights);
        assert_eq!(old.get("/quota")["infos"][0]["role"], "team0");
        let recovered = &old.get("/slaves")["recovered_slaves"];
        assert_eq!(recovered.as_array().unwrap().len(), 2, "{recovered}");
        for master in &running {
            assert!(!master.log_text().contains("another value"));
        }
    }
}

#[test]
fn a_damaged_old_journal_is_repaired_by_the_other_masters() {
    let old = Old::unpack("busy");
    let (path, file) = journal_of(&old.path("master-3"));
    let mut bytes = fs::read(&path).unwrap();
    let at = journal::scan(&bytes, file).records[8].at;
    bytes[at + journal::HEADER_BYTES] ^= 1;
    fs::write(&path, bytes).unwrap();
    let [mut first, _second, third] = [1, 2, 3].map(|id| old.master(id));
    until("it is repaired", || {
        third.log_text().contains("is repaired").then_some(())
    });
    assert!(third.log_text().contains("joins as a new incarnation"));
    first.kill();
    assert_eq!(old.weights()["last"], 7.0);
}

/// Starts a stand-in process for each old container, and writes its pid into the container's
/// record.
fn revive_containers(old: &Old) -> Vec<Running> {
    let directory = old.path("agent-1/meta/containers");
    let boot_id = fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap();
    let revive = |(id, bytes): (String, Vec<u8>)| {
        let mut shell = Command::new("sh");
        shell
            .args(["-c", "sleep 600 & wait"])
            .env("OLD_TASK", old.path("task"));
        let running = Running::start(&mut shell, &old.path("task.log"));
        let stat = fs::read_to_string(format!("/proc/{}/stat", running.child.id())).unwrap();
        let mut file: Value = serde_json::from_slice(&bytes).unwrap();
        move_to_boot(old, file["boot_id"].as_str().unwrap(), boot_id.trim());
        file["pid"] = running.child.id().into();
        file["start_ticks"] = stat
            .split(' ')
            .nth(21)
            .unwrap()
            .parse::<u64>()
            .unwrap()
            .into();
        file["boot_id"] = boot_id.trim().into();
        fs::write(directory.join(id), file.to_string()).unwrap();
        running
    };
    let running: Vec<Running> = files(&directory).into_iter().map(revive).collect();
    until("each has its child", || {
        (old_tasks(old) == 2 * running.len()).then_some(())
    });
    running
}

/// Replaces the boot id in the agent's journal with the current one. Otherwise the agent would
/// conclude that its host had rebooted, and report its tasks as lost.
fn move_to_boot(old: &Old, then: &str, now: &str) {
    let path = old.path("agent-1/meta/journal/journal-0000000002");
    let stored = fs::read(&path).unwrap();
    let mut moved = Vec::new();
    for mut record in journal::scan(&stored, 2).records {
        let mut windows = record.payload.windows(then.len());
        if let Some(at) = windows.position(|bytes| bytes == then.as_bytes()) {
            record.payload[at..at + then.len()].copy_from_slice(now.as_bytes());
        }
        let number = u64::from_le_bytes(stored[record.at + 8..][..8].try_into().unwrap());
        journal::append(&mut moved, 2, number, number - 1, &record.payload);
    }
    moved.resize(stored.len(), 0);
    fs::write(path, moved).unwrap();
}

fn old_tasks(old: &Old) -> usize {
    processes_with(old.path("task").to_str().unwrap()).len()
}

fn framework(old: &Old) -> Framework {
    let info = json!({
        "id": { "value": old.id("framework") }, "user": "root", "name": "db", "roles": ["db"],
        "principal": "ana", "checkpoint": true, "failover_timeout": 1e6,
        "capabilities": [{ "type": "MULTI_ROLE" }, { "type": "RESERVATION_REFINEMENT" }],
    });
    Framework::subscribe(old.leader(), &info)
}

#[test]
fn an_agent_keeps_its_id_volume_and_updates_and_reports_the_end_of_its_tasks() {
    let old = Old::unpack("busy");
    let containers = revive_containers(&old);
    let stored = files(&old.path("agent-1/meta/journal"));
    let _masters = [1, 2, 3].map(|id| old.master(id));
    let mut framework = framework(&old);

    let mut small = old.agent("agent-1", &["--resources=cpus:4;mem:1024;disk:10"]);
    assert_eq!(small.wait(), 1);
    assert!(
        small.log_text().contains("disk:1024"),
        "the error shows the previous flag"
    );
    assert_eq!(old_tasks(&old), 2 * containers.len());

    let agent = old.agent("agent-1", &["--resources=cpus:3;mem:1024;disk:1024"]);
    framework.until("done", "TASK_FINISHED");
    for task in ["store", "late"] {
        let status = framework.until(task, "TASK_FAILED");
        assert_eq!(status["agent_id"]["value"], old.id("agent"));
        if task == "store" {
            assert!(
                status["message"].to_string().contains("upgrade"),
                "{status}"
            );
        }
        let log = agent.log_text();
        assert!(
            log.lines()
                .any(|line| line.contains("before 0.2.0 started") && line.contains(task))
        );
    }
    assert_eq!(old_tasks(&old), 0);
    let created = framework.next("UPDATE_OPERATION_STATUS");
    assert_eq!(
        created["update_operation_status"]["status"]["operation_id"]["value"],
        "create"
    );
    assert_eq!(
        volumes(&old.get("/slaves")),
        json!({ old.id("agent"): ["v1"] })
    );
    let kept = fs::read_to_string(old.path("agent-1/volumes/roles/db/v1/keep.txt"));
    assert_eq!(kept.unwrap(), "contents\n");
    assert!(files(&old.path("agent-1/meta/journal.1cf39c78")) == stored);
}

#[test]
fn cleanup_ends_the_tasks_and_keeps_the_volume() {
    let old = Old::unpack("busy");
    let _containers = revive_containers(&old);
    let _masters = [1, 2, 3].map(|id| old.master(id));
    let mut framework = framework(&old);
    let mut agent = old.agent("agent-1", &["--recover=cleanup", "--resources=disk:1"]);
    assert_eq!(agent.wait(), 0);
    let ended = framework.until_any("store");
    assert_ne!(ended["state"], "TASK_RUNNING");
    assert_eq!(old_tasks(&old), 0);
    assert!(old.path("agent-1/volumes/roles/db/v1/keep.txt").exists());
}

#[test]
fn old_work_directories_are_saved_and_rescued_without_a_change() {
    let old = Old::unpack("busy");
    for id in 1..=3 {
        let name = format!("master-{id}");
        // A backup may be read-only, so not even the lock file may be created.
        if id == 1 {
            let _ = fs::remove_file(old.path(&name).join("lock"));
        }
        let stored = files(&old.path(&name).join("log"));
        let file = format!("saved-{id}");
        let said = old.run(&["masters", "save", &file, "--work_dir", &name]);
        // One of the two agents was removed, and later returned with the same id.
        assert!(said.contains(" 2 agents"), "{said}");
        assert!(files(&old.path(&name).join("log")) == stored);
    }
    assert!(!old.path("master-1/lock").exists());
    let master = format!("1={}", old.addresses[0]);
    for from in [format!("master-{FOLLOWER}"), format!("saved-{FOLLOWER}")] {
        let to = format!("from-{from}");
        old.run(&[
            "masters",
            "rescue",
            "--from",
            &from,
            "--work_dir",
            &to,
            "--master",
            &master,
        ]);
        let _master = old.start(&to, 1, &["master"]);
        assert_eq!(old.weights()["last"], 7.0);
    }
}

#[test]
fn a_damaged_agent_names_the_volumes_and_advises_no_removal() {
    let old = Old::unpack("busy");
    let path = old.path("agent-1/meta/journal/journal-0000000002");
    let mut bytes = fs::read(&path).unwrap();
    bytes[journal::HEADER_BYTES] ^= 1;
    fs::write(&path, bytes).unwrap();
    let mut agent = old.agent("agent-1", &[]);
    assert_eq!(agent.wait(), 1);
    let log = agent.log_text();
    assert!(log.contains("agent-1/volumes") && !log.contains("remove"));
}
