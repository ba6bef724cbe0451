//! Runs three masters and two agents as real processes, with 50 tasks. The leader is killed with
//! SIGKILL twice, and an agent once. No running task may be lost or run twice, no acknowledged
//! registry write may be lost, and offers must resume after each kill.

use crate::support::cluster::Cluster;
use crate::support::{WAIT_TIMEOUT, http_json, nothing_left, until};
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;
use std::time::Instant;
use tepui_core::ids::TaskId;
use tepui_core::model::{CommandInfo, TaskState};
use tepui_core::resources::{Resources, Role};
use tepui_measure::probe::{self, Template, What};

const TASKS: u64 = 50;

struct Test {
    cluster: Cluster,
    probe: probe::Running,
    launched: u64,
}

impl Test {
    /// Launches more tasks, and waits until all tasks that were ever launched run.
    async fn launch(&mut self, more: u64) {
        self.launched += more;
        let wanted = self.launched;
        self.probe.launch(more).await;
        let all_run = |_: &What, tasks: &BTreeMap<TaskId, TaskState>| {
            let ended = tasks.iter().find(|(_, state)| state.is_terminal());
            assert_eq!(ended, None, "no task ends by itself");
            let running = tasks.values().filter(|state| **state == TaskState::Running);
            running.count() as u64 == wanted
        };
        self.probe.until(WAIT_TIMEOUT, all_run).await.unwrap();
    }

    /// Waits until the framework receives an offer from the new leader.
    async fn offered_again(&mut self, since: Instant) {
        let subscribed = |what: &What, _: &_| matches!(what, What::Subscribed(_));
        let at = self.probe.until(WAIT_TIMEOUT, subscribed).await.unwrap();
        println!("  subscribed after {:?}", at - since);
        let offered = |what: &What, _: &_| matches!(what, What::Offers(_));
        let at = self.probe.until(WAIT_TIMEOUT, offered).await.unwrap();
        println!("  offered after {:?}", at - since);
    }

    async fn kill_leader(&mut self) {
        let before = self.registry(self.cluster.leader());
        self.probe.catch_up();
        let old = self.cluster.leader();
        let killed = Instant::now();
        self.cluster.masters[old].kill();
        println!("killed the leader, master {}", old + 1);
        let new = self.cluster.until_agents();
        println!(
            "  master {} has all agents after {:?}",
            new + 1,
            killed.elapsed()
        );
        self.offered_again(killed).await;
        let after = self.registry(new);
        assert_eq!(before.agents, after.agents, "an admission was lost");
        assert!(before.version <= after.version, "a registry write was lost");
        self.cluster.masters[old].start();
        self.cluster.until_replicated();
    }

    fn kill_agent(&mut self) {
        let leader = self.cluster.leader();
        let before = self.registry(leader);
        self.probe.catch_up();
        let killed = Instant::now();
        self.cluster.agents[0].kill();
        println!("killed an agent");
        until("the leader misses the agent", || {
            let page = self.cluster.ask_masters("/slaves")?;
            page["slaves"]
                .as_array()?
                .iter()
                .position(|agent| agent["active"] == false)
        });
        self.cluster.agents[0].start();
        let is_back = |metrics: &serde_json::Value| metrics["slave/registered"] == 1.0;
        self.cluster.agents[0]
            .api
            .until("/metrics/snapshot", "the agent is back", is_back);
        println!("  the agent is back after {:?}", killed.elapsed());
        let after = self.registry(leader);
        assert_eq!(before.agents, after.agents, "the agent keeps its id");
    }

    fn registry(&self, leader: usize) -> Registry {
        let slaves = self.cluster.get(leader, "/slaves").unwrap();
        let metrics = self.cluster.get(leader, "/metrics/snapshot").unwrap();
        let id = |agent: &serde_json::Value| agent["id"].as_str().unwrap().to_owned();
        Registry {
            version: metrics["registrar/version"].as_f64().unwrap() as u64,
            agents: slaves["slaves"]
                .as_array()
                .unwrap()
                .iter()
                .map(id)
                .collect(),
        }
    }
}

struct Registry {
    version: u64,
    agents: BTreeSet<String>,
}

fn runs(directory: &Path) -> BTreeMap<String, String> {
    let entries = fs::read_dir(directory).unwrap().map(Result::unwrap);
    entries
        .map(|entry| {
            let name = entry.file_name().into_string().unwrap();
            (name, fs::read_to_string(entry.path()).unwrap())
        })
        .collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn kills_lose_nothing_and_offers_flow_again() {
    let mut cluster = Cluster::with_masters(3, &[]);
    let flags = ["--resources=cpus:4;mem:2048;disk:1024", "--kill_on_exit"];
    (0..2).for_each(|_| cluster.add_agent(&flags));
    let run_directory = cluster.path("runs");
    let go = cluster.path("go");
    fs::create_dir(&run_directory).unwrap();

    // Each task appends a line to its own file when it starts, so that the test can detect a task
    // that ran twice.
    let line = format!(
        "echo run >> {}/$MESOS_TASK_ID; while [ ! -e {} ]; do sleep 0.2; done",
        run_directory.display(),
        go.display()
    );
    let template = Template {
        resources: Resources::parse("cpus:0.1;mem:16", &Role::any()).unwrap(),
        command: CommandInfo::shell(&line),
    };
    let masters = (0..3)
        .map(|master| cluster.address(master).to_owned())
        .collect();
    let probe = probe::Running::start(masters, template).unwrap();
    let mut test = Test {
        cluster,
        probe,
        launched: 0,
    };

    test.launch(20).await;
    test.kill_leader().await;
    test.launch(10).await;
    test.kill_agent();
    test.launch(10).await;
    test.kill_leader().await;
    test.launch(TASKS - 40).await;
    for node in test.cluster.masters.iter().chain(&test.cluster.agents) {
        let found = http_json(&node.api.0, "/debug/invariants").unwrap();
        assert_eq!(found, serde_json::json!({ "violations": [] }));
    }

    fs::write(&go, "").unwrap();
    let all_end = |_: &What, tasks: &BTreeMap<TaskId, TaskState>| {
        let finished = tasks.values().filter(|s| **s == TaskState::Finished);
        finished.count() as u64 == TASKS
    };
    test.probe.until(WAIT_TIMEOUT, all_end).await.unwrap();
    let runs = runs(&run_directory);
    assert_eq!(runs.len() as u64, TASKS);
    let twice = runs.iter().find(|(_, text)| *text != "run\n");
    assert_eq!(twice, None, "each task runs once");

    test.probe.teardown().await;
    for node in test
        .cluster
        .agents
        .iter_mut()
        .chain(&mut test.cluster.masters)
    {
        node.signal(nix::sys::signal::Signal::SIGTERM);
        node.wait();
    }
    nothing_left(test.cluster.directory());
}
