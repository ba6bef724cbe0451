//! A master, an agent and a framework that launches containers one by one or many at a time.

use super::Error;
use crate::Setup;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::mpsc::{Receiver, channel};
use std::time::{Duration, Instant};
use tepui_testkit::cluster::{Cluster, Plan};
use tepui_testkit::framework::{Framework, Received, amount};

/// How long a task may take to reach a state.
const TIMEOUT: Duration = Duration::from_secs(120);

/// The agent's node index in the cluster.
const AGENT: usize = 1;

pub(super) struct Driver {
    cluster: Cluster,
    framework: Framework,
    events: Receiver<Received>,
    offers: Vec<Value>,
    /// When the driver received each status update, keyed by the task and the state that the update
    /// reported.
    states: BTreeMap<(String, String), Instant>,
    /// The tasks that have reached a terminal state.
    ended: BTreeSet<String>,
    launched: usize,
}

/// The command, container and memory of a task to launch.
#[derive(Clone, Debug)]
pub(super) struct Work {
    /// The task's `CommandInfo`, as JSON.
    pub(super) command: Value,
    /// The task's `ContainerInfo` as JSON, or `Null` if it has none.
    pub(super) container: Value,
    pub(super) cpus: f64,
    /// The task's memory, in megabytes.
    pub(super) memory: f64,
}

impl Work {
    /// A small task that runs a program.
    pub(super) fn program(arguments: &[&str]) -> Work {
        Work {
            command: json!({ "shell": false, "value": arguments[0], "arguments": arguments }),
            container: Value::Null,
            cpus: 0.01,
            memory: 32.0,
        }
    }

    /// A small task that runs a shell command.
    pub(super) fn line(line: &str) -> Work {
        Work {
            command: json!({ "value": line }),
            ..Work::program(&["sh"])
        }
    }
}

impl Driver {
    /// Starts a cluster whose files are in `directory`.
    pub(super) fn start(binary: &Path, directory: &Path) -> Result<Driver, Error> {
        let cluster = Cluster::start(Plan {
            binary: binary.to_owned(),
            directory: directory.to_owned(),
            masters: 1,
            agents: 1,
            resources: String::from("cpus:1000;mem:1000000;disk:1000000"),
            master_flags: Vec::new(),
            agent_flags: Vec::new(),
            secure: None,
        })?;
        let runtime = runtime()?;
        runtime
            .block_on(cluster.wait_for_all_agents(TIMEOUT))
            .map_err(Error)?;
        let (sender, events) = channel();
        let framework = Framework::subscribe(cluster.address(0), 0, true, sender)?;
        Ok(Driver {
            cluster,
            framework,
            events,
            offers: Vec::new(),
            states: BTreeMap::new(),
            ended: BTreeSet::new(),
            launched: 0,
        })
    }

    /// The agent's isolators, by their Mesos names.
    pub(super) fn isolation(&self) -> Result<String, Error> {
        let state = runtime()?
            .block_on(self.cluster.ask(AGENT, "/state"))
            .ok_or_else(|| Error(String::from("the agent does not answer")))?;
        Ok(state["flags"]["isolation"]
            .as_str()
            .unwrap_or_default()
            .to_owned())
    }

    /// The agent's pid.
    pub(super) fn agent(&self) -> u32 {
        self.cluster.pid(AGENT).unwrap_or_default()
    }

    /// Launches tasks with one call. Returns their ids, and when the call was sent.
    pub(super) fn launch(&mut self, works: &[Work]) -> Result<(Vec<String>, Instant), Error> {
        // The resources of terminated tasks are returned in many small offers, so collect offers
        // until they add up to enough memory.
        let needed: f64 = works.iter().map(|work| work.memory).sum();
        while self.offered_memory() < needed {
            self.receive()?;
        }
        let offers = std::mem::take(&mut self.offers);
        let ids: Vec<String> = (0..works.len())
            .map(|index| format!("task-{}", self.launched + index))
            .collect();
        self.launched += works.len();
        let tasks = ids
            .iter()
            .zip(works)
            .map(|(id, work)| task(id, work, &offers[0]["agent_id"]));
        let launch = json!({ "task_infos": tasks.collect::<Vec<_>>() });
        let answer = json!({
            "offer_ids": offers.iter().map(|offer| offer["id"].clone()).collect::<Vec<_>>(),
            "operations": [{ "type": "LAUNCH", "launch": launch }],
            "filters": { "refuse_seconds": 0 },
        });
        let sent = Instant::now();
        self.framework.call("ACCEPT", answer)?;
        Ok((ids, sent))
    }

    /// The memory in all offers, in megabytes.
    fn offered_memory(&self) -> f64 {
        let offers = self.offers.iter();
        let items = offers.flat_map(|offer| offer["resources"].as_array().into_iter().flatten());
        let memory = items.filter(|item| item["name"] == "mem");
        memory
            .filter_map(|item| item["scalar"]["value"].as_f64())
            .sum()
    }

    /// Kills a task.
    pub(super) fn kill(&mut self, id: &str) -> Result<(), Error> {
        let kill = json!({ "task_id": { "value": id },
                           "kill_policy": { "grace_period": { "nanoseconds": 0 } } });
        Ok(self.framework.call("KILL", kill)?)
    }

    /// Waits until a task has this state. Returns the time at which the master's event arrived.
    pub(super) fn until(&mut self, id: &str, state: &str) -> Result<Instant, Error> {
        let key = (id.to_owned(), state.to_owned());
        loop {
            if let Some(at) = self.states.get(&key) {
                return Ok(*at);
            }
            if self.has_ended(id) {
                return Err(Error(format!("{id} terminated without reaching {state}")));
            }
            self.receive()?;
        }
    }

    /// Whether the master has reported a terminal state for the task.
    pub(super) fn has_ended(&self, id: &str) -> bool {
        self.ended.contains(id)
    }

    /// Checks that all terminated tasks were successful.
    pub(super) fn check_all_finished(&mut self) -> Result<(), Error> {
        let mut ended = self.ended.clone().into_iter();
        ended.try_for_each(|id| self.until(&id, "TASK_FINISHED").map(drop))
    }

    /// Handles all events that have arrived.
    pub(super) fn catch_up(&mut self) -> Result<(), Error> {
        while let Ok((_, event)) = self.events.try_recv() {
            self.note(event)?;
        }
        Ok(())
    }

    /// Waits for an event.
    pub(super) fn receive(&mut self) -> Result<(), Error> {
        let (_, event) = self.events.recv_timeout(TIMEOUT)?;
        self.note(event)
    }

    fn note(&mut self, mut event: Value) -> Result<(), Error> {
        let at = Instant::now();
        match event["type"].as_str() {
            Some("OFFERS") => {
                let offers = event["offers"]["offers"].take();
                self.offers
                    .extend(offers.as_array().cloned().unwrap_or_default());
            }
            Some("RESCIND") => {
                let rescinded = &event["rescind"]["offer_id"];
                self.offers.retain(|offer| offer["id"] != *rescinded);
            }
            Some("UPDATE") => {
                let status = &event["update"]["status"];
                let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
                let key = (text(&status["task_id"]["value"]), text(&status["state"]));
                if ["TASK_LOST", "TASK_DROPPED", "TASK_ERROR"].contains(&key.1.as_str()) {
                    return Err(Error(format!("a task was lost: {status}")));
                }
                if ["TASK_FINISHED", "TASK_FAILED", "TASK_KILLED"].contains(&key.1.as_str()) {
                    self.ended.insert(key.0.clone());
                }
                self.states.entry(key).or_insert(at);
                self.framework.acknowledge(status)?;
            }
            _ => {}
        }
        Ok(())
    }
}

/// How the measured binary isolates tasks on this host. This starts an agent, because the answer
/// depends on the user and on the kernel.
pub(super) fn real_isolation(setup: &Setup) -> Result<String, Error> {
    let directory = tempfile::tempdir()?;
    let driver = Driver::start(setup.tepui()?, directory.path())?;
    describe_isolation(&driver)
}

pub(super) fn describe_isolation(driver: &Driver) -> Result<String, Error> {
    Ok(driver.isolation()?.replace(',', ", "))
}

fn runtime() -> Result<tokio::runtime::Runtime, Error> {
    Ok(tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?)
}

fn task(id: &str, work: &Work, agent_id: &Value) -> Value {
    let mut task = json!({
        "name": id,
        "task_id": { "value": id },
        "agent_id": agent_id,
        "resources": [amount("cpus", work.cpus), amount("mem", work.memory)],
        "command": work.command,
    });
    if !work.container.is_null() {
        task["container"] = work.container.clone();
    }
    task
}
