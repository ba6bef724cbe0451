//! A cluster that is upgraded process by process, while tasks run.

use crate::masters::cluster::{Masters, has_weight};
use crate::support::{Running, journal_of, tepui, until};
use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use tepui_core::journal;
use tepui_core::wire::{PREVIOUS, VERSION};

const ALL: [usize; 3] = [1, 2, 3];

impl Masters {
    /// Starts a master as the current release or, if `previous` is set, as the previous one.
    /// Waits until it is a voter.
    fn start_master(&mut self, id: usize, previous: bool) {
        self.0.master_flags = flags(previous);
        self.start(id, &ALL);
    }

    fn wait_for_masters(&self) {
        until("all masters answer", || {
            let list = self.try_masters(&["list", &self.asked()]);
            let list = String::from_utf8_lossy(&list.stdout).into_owned();
            let is_whole = list.contains("leads") && !list.contains("does not answer");
            is_whole.then_some(())
        });
    }

    fn replace_master(&mut self, id: usize, previous: bool) {
        self.kill(id);
        self.start_master(id, previous);
        self.wait_for_masters();
    }

    fn start_agent(&mut self, place: usize, previous: bool) {
        let flags = flags(previous);
        let mut all = vec!["--resources=cpus:1;mem:64;disk:64"];
        all.extend(flags.iter().map(String::as_str));
        self.0.start_agent(place, &all);
    }

    fn replace_agent(&mut self, place: usize, previous: bool) {
        self.0.agents[place].kill();
        until("the leader misses the agent", || {
            (self.active_agents()? == 1).then_some(())
        });
        self.start_agent(place, previous);
        until("the agent is back", || {
            (self.active_agents()? == 2).then_some(())
        });
    }

    /// How many agents are active, according to the leader.
    fn active_agents(&self) -> Option<usize> {
        let page = self.0.ask_masters("/slaves")?;
        let agents = page["slaves"].as_array()?;
        Some(
            agents
                .iter()
                .filter(|agent| agent["active"] == true)
                .count(),
        )
    }
}

fn flags(previous: bool) -> Vec<String> {
    let flag = previous.then(|| format!("--wire_version={PREVIOUS}"));
    flag.into_iter().collect()
}

/// The versions of all records in a master's journal.
fn versions(work_dir: &Path) -> BTreeSet<u16> {
    let (path, file) = journal_of(work_dir);
    let records = journal::scan(&fs::read(path).unwrap(), file).records;
    let payloads = records.iter().map(|record| &record.payload);
    payloads
        .map(|payload| u16::from_le_bytes([payload[0], payload[1]]))
        .collect()
}

#[test]
fn a_cluster_is_upgraded_and_goes_back_while_its_tasks_run() {
    let mut cluster = Masters::new(3);
    ALL.iter().for_each(|id| cluster.start_master(*id, true));
    (0..2).for_each(|place| cluster.start_agent(place, true));
    cluster.set_weight("before");
    until("both agents are active", || {
        (cluster.active_agents()? == 2).then_some(())
    });

    let directory = cluster.0.directory().to_owned();
    let runs = directory.join("runs");
    let go = directory.join("go");
    let line = format!(
        "echo run >> {}; while [ ! -e {} ]; do sleep 0.05; done",
        runs.display(),
        go.display()
    );
    let mut command = tepui();
    command
        .args(["execute", "--instances=2", "--resources=cpus:1;mem:32"])
        .arg(cluster.asked())
        .arg(format!("--command={line}"))
        .args(flags(true));
    let mut scheduler = Running::start(&mut command, &directory.join("execute.log"));
    let begun = || {
        fs::read_to_string(&runs)
            .unwrap_or_default()
            .lines()
            .count()
    };
    until("both tasks run", || (begun() == 2).then_some(()));
    assert_eq!(versions(&cluster.work_dir(1)), [PREVIOUS].into());

    ALL.iter().for_each(|id| cluster.replace_master(*id, false));
    cluster.set_weight("upgraded");
    (0..2).for_each(|place| cluster.replace_agent(place, false));
    assert!(versions(&cluster.work_dir(1)).contains(&VERSION));
    cluster.replace_master(1, true);
    cluster.replace_agent(0, true);
    cluster.set_weight("back");

    let weights = cluster.weights();
    for role in ["before", "upgraded", "back"] {
        assert!(has_weight(&weights, role), "{role}: {weights}");
    }
    assert_eq!(begun(), 2, "no task was started again");
    fs::write(&go, "").unwrap();
    assert_eq!(scheduler.wait(), 0, "{}", scheduler.log_text());
    for entry in fs::read_dir(&directory).unwrap() {
        let path = entry.unwrap().path();
        let log = match path.extension() {
            Some(extension) if extension == "log" => fs::read_to_string(&path).unwrap(),
            _ => continue,
        };
        for rejected in ["ignored a message", "wire format", "this build lacks"] {
            let line = log.lines().find(|line| line.contains(rejected));
            assert_eq!(line, None, "{}", path.display());
        }
    }
}
