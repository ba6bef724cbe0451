//! Opens the data of every frozen release with the current binary, and repeats the requests of the
//! latest one.

use crate::nodes::{AGENTS, MASTERS, Nodes, SCHEDULERS, comes_true};
use crate::{archive, current, probe, releases};
use serde_json::Value;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The files of a stopped cluster, a saved registry, a context file and scenarios.
pub const STATE: &str = "state.tar.gz";

/// The directories that `freeze` has written.
fn all() -> Vec<PathBuf> {
    let mut found = files(&releases());
    found.retain(|directory| directory.join("contents.txt.gz").exists());
    assert!(found.contains(&releases().join("f8ef5294")), "{found:?}");
    found
}

/// The only release whose commands and routes must keep working.
const LATEST: &str = "6d83739e";

/// Opens the files that users have saved with a release from 0.2.0 on. The probes of [`LATEST`]
/// include these.
const SAVED_FILES: &str = "
status 3 tepui context use unknown
status 0 tepui rehearse --from saved.json --restart /early/web --runs 2 --json
change 0 tepui volumes restore /late/data/db saved.tar --yes
";

/// The frozen releases from 0.2.0 on, which also include a secure cluster, a flight recording and a
/// saved volume.
pub fn since_0_2_0() -> Vec<PathBuf> {
    let mut found = all();
    found.retain(|directory| !directory.ends_with("f8ef5294"));
    assert!(found.contains(&releases().join("34f4cf93")), "{found:?}");
    found
}

fn files(directory: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(directory).unwrap();
    entries.map(|entry| entry.unwrap().path()).collect()
}

/// Nodes with the files of a release. They do not run yet.
pub fn unpack(release: &Path, client: &Path) -> Nodes {
    println!("release {}", release.display());
    let nodes = Nodes::new(client);
    archive::unpack(&release.join(STATE), nodes.directory());
    nodes
}

/// Stops all masters and deletes the first master's work directory. Then runs `tepui masters
/// rescue` to create a cluster of one master from the saved registry `file`.
pub fn rescue(nodes: &mut Nodes, file: &str) {
    nodes.stop(&MASTERS);
    nodes.masters = &MASTERS[..1];
    fs::remove_dir_all(nodes.directory().join("master-1")).unwrap();
    let flags = "--work_dir master-1 --master 1=@master-1@";
    let line = format!("change 0 tepui masters rescue --from {file} {flags}");
    probe::run(nodes, &probe::parse(&line));
}

pub fn replay(nodes: &mut Nodes, release: &Path, name: &str) {
    let recording = archive::read_text(&release.join(format!("{name}.txt.gz")));
    probe::run(nodes, &probe::parse(&recording));
}

#[test]
fn work_directories_open_whole_and_the_cluster_answers_as_before() {
    for release in all() {
        let mut nodes = unpack(&release, current());
        // Start the schedulers only after an agent has reported their frameworks. Otherwise the
        // frameworks would lack the `reregistered_time` that was recorded.
        nodes.start(&[&MASTERS[..], &AGENTS].concat(), current());
        let reported = "status 200 GET master-1 /frameworks => /frameworks/0/id>reported";
        probe::run(&mut nodes, &probe::parse(reported));
        nodes.start(&SCHEDULERS, current());
        replay(&mut nodes, &release, "contents");
        if release.ends_with(LATEST) {
            replay(&mut nodes, &release, "cluster");
        } else if since_0_2_0().contains(&release) {
            probe::run(&mut nodes, &probe::parse(SAVED_FILES));
        }
    }
}

#[test]
fn a_saved_registry_opens_whole() {
    // After a rescue, the app scheduler searches for volumes for 30 s. Let these waits overlap.
    std::thread::scope(|scope| {
        for release in all() {
            scope.spawn(move || {
                let mut nodes = unpack(&release, current());
                rescue(&mut nodes, "saved-late.tepui");
                nodes.start_all(current());
                replay(&mut nodes, &release, "contents");
            });
        }
    });
}

#[test]
fn commands_flags_and_variables_are_accepted_as_before() {
    let release = releases().join(LATEST);
    replay(&mut unpack(&release, current()), &release, "commands");
}

#[cfg(feature = "tools")]
#[test]
fn scenarios_load() {
    let schedulers = tepui_definitions::schedulers();
    for release in all() {
        let nodes = unpack(&release, current());
        let directories = ["scenarios", "sim/schedulers/scenarios"];
        let mut waiting = Vec::from(directories.map(|name| nodes.directory().join(name)));
        let mut count = 0;
        while let Some(path) = waiting.pop() {
            if path.is_dir() {
                waiting.extend(files(&path));
            } else if path.extension().is_some_and(|ending| ending == "yaml") {
                let plan = tepui_sim::run::Plan::load_with(&path, &schedulers);
                plan.unwrap_or_else(|bad| panic!("{bad}"));
                count += 1;
            }
        }
        assert!(count > 50, "only {count} scenarios");
    }
}

/// Only the release that wrote a recording can replay its decisions. Other releases exit with 3,
/// but must still render its page.
#[cfg(feature = "tools")]
#[test]
fn recordings_are_drawn() {
    for release in since_0_2_0() {
        let mut nodes = unpack(&release, current());
        let gather = "status 0 TEPUI_MASTER= tepui sim gather again.rec --since 36500days \
                      --folder master-1/recording";
        probe::run(&mut nodes, &probe::parse(gather));
        for file in ["saved.rec", "again.rec"] {
            let page = nodes.directory().join(file).with_extension("html");
            let mut replay = nodes.command(current());
            replay.args(["sim", "replay", file, "--html"]).arg(&page);
            let output = replay.output().unwrap();
            assert!(matches!(output.status.code(), Some(0 | 3)), "{output:?}");
            assert!(fs::read_to_string(page).unwrap().contains("master-1"));
        }
    }
}

/// The frozen containers exited long ago, so each record is pointed at a process of this test. An
/// agent that can read the record kills that process, because no task owns it any more.
#[test]
fn an_agent_finds_containers_by_their_records() {
    for release in all() {
        let mut nodes = unpack(&release, current());
        let agents = files(&nodes.directory().join("run"));
        let records = agents
            .iter()
            .flat_map(|run| files(&run.join("containers")))
            .filter(|path| path.extension().is_none());
        let records = Vec::from_iter(records.map(|path| (fs::read(&path).unwrap(), path)));
        assert!(!records.is_empty());

        // Start the agent once to find its directory for container records, whose name depends on
        // the path of its work directory.
        nodes.start(&["agent-1"], current());
        probe::run(&mut nodes, &probe::parse("status 200 GET agent-1 /state"));
        let run = fs::read_link(nodes.directory().join("agent-1/meta/run")).unwrap();
        nodes.stop(&["agent-1"]);
        let containers = run.join("containers");
        assert!(comes_true(|| !run.exists()), "the watchdog does not exit");
        fs::create_dir_all(&containers).unwrap();

        let mut processes = Vec::new();
        for (bytes, path) in records {
            let process = Command::new("sleep").arg("300").spawn().unwrap();
            let mut record: Value = serde_json::from_slice(&bytes).unwrap();
            point_at(
                &mut record,
                process.id(),
                &nodes.directory().join("sandbox"),
            );
            let copy = containers.join(path.file_name().unwrap());
            fs::write(copy, record.to_string()).unwrap();
            processes.push(process);
        }
        nodes.start(&["agent-1"], current());
        for mut process in processes {
            let has_ended = comes_true(|| process.try_wait().unwrap().is_some());
            assert!(has_ended, "a record was not read");
        }
    }
}

/// Rewrites the host-specific fields of a container record, so that it points at this process id
/// and sandbox.
fn point_at(record: &mut Value, pid: u32, sandbox: &Path) {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).unwrap();
    let start_ticks: u64 = stat.split(' ').nth(21).unwrap().parse().unwrap();
    let boot_id = fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap();
    record["pid"] = pid.into();
    record["start_ticks"] = start_ticks.into();
    record["boot_id"] = boot_id.trim().into();
    record["sandbox"] = sandbox.to_str().into();
}
