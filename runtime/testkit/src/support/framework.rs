//! The scheduler of a test: it launches tasks, and waits for their states.

use super::WAIT_TIMEOUT;
pub use crate::framework::amount;
use crate::framework::{self, Endpoint, Received, acknowledgement};
use crate::http::JSON;
use crate::identity::Identity;
use serde_json::{Value, json};
use std::sync::mpsc::{Receiver, channel};
use std::time::Instant;

/// A test's framework that has subscribed to the cluster.
#[derive(Debug)]
pub struct Framework {
    /// The framework's id.
    pub id: String,
    /// The id of the agent in the most recent offer.
    pub agent_id: Value,
    /// Whether the framework acknowledges the status that [`Framework::until`] waits for.
    pub acknowledges: bool,
    client: framework::Framework,
    events: Receiver<Received>,
    /// Events that arrived while another one was awaited.
    kept: Vec<Value>,
}

/// The sum of all resources with this name, in thousandths.
fn thousandths(resources: &Value, name: &str) -> i64 {
    let resources = resources.as_array().into_iter().flatten();
    resources
        .filter(|resource| resource["name"] == name)
        .filter_map(|resource| resource["scalar"]["value"].as_f64())
        .map(|amount| (amount * 1000.0).round() as i64)
        .sum()
}

fn has_ports(resources: &Value) -> bool {
    let mut resources = resources.as_array().into_iter().flatten();
    resources.any(|resource| resource["name"] == "ports")
}

impl Framework {
    /// Subscribes with this `FrameworkInfo`.
    pub fn subscribe(address: &str, info: &Value) -> Framework {
        Framework::subscribe_as(&Identity::default(), address, info)
    }

    /// As [`Framework::subscribe`], in a secure cluster.
    pub fn subscribe_as(who: &Identity, address: &str, info: &Value) -> Framework {
        let (sender, events) = channel();
        let mut endpoint = Endpoint::scheduler(address, JSON);
        endpoint.identity = who.clone();
        let client = framework::Framework::subscribe_at(endpoint, info, 0, sender).unwrap();
        Framework {
            id: client.id.clone(),
            agent_id: Value::Null,
            acknowledges: true,
            client,
            events,
            kept: Vec::new(),
        }
    }

    /// Sends a call of type `kind`, and returns the HTTP status. `part` is the value of the field
    /// that is named after that type.
    pub fn call(&self, kind: &str, part: Value) -> u16 {
        let response = self.client.ask(kind, part).unwrap();
        if response.status >= 400 {
            eprintln!("{kind}: {} {}", response.status, response.text());
        }
        response.status
    }

    /// The next event of this type; others are kept for later.
    pub fn next(&mut self, kind: &str) -> Value {
        self.find(kind, |event| event["type"] == kind)
    }

    fn find(&mut self, what: &str, fits: impl Fn(&Value) -> bool) -> Value {
        if let Some(at) = self.kept.iter().position(&fits) {
            return self.kept.remove(at);
        }
        let start = Instant::now();
        loop {
            let left = WAIT_TIMEOUT.saturating_sub(start.elapsed());
            let event = self.events.recv_timeout(left);
            let (_, event) = event.unwrap_or_else(|_| panic!("timed out waiting for  {what}"));
            if fits(&event) {
                return event;
            }
            self.kept.push(event);
        }
    }

    /// The next offer.
    pub fn offer(&mut self) -> Value {
        let mut event = self.next("OFFERS");
        let offer = event["offers"]["offers"][0].take();
        self.agent_id = offer["agent_id"].clone();
        offer
    }

    /// Waits for an offer with enough CPUs, memory and disk for these tasks and executors, and with
    /// ports if they need any. Smaller offers are declined, so that the master offers their
    /// resources again together with any that have become free.
    fn offer_for(&mut self, users: &[&Value]) -> Value {
        let needed = |name: &str| -> i64 {
            let amounts = users
                .iter()
                .map(|user| thousandths(&user["resources"], name));
            amounts.sum()
        };
        let needs_ports = users.iter().any(|user| has_ports(&user["resources"]));
        loop {
            let offer = self.offer();
            // Skip the offer if the master has rescinded it meanwhile, as happens when its agent is
            // restarted.
            self.kept
                .extend(self.events.try_iter().map(|(_, event)| event));
            let rescinds = |event: &Value| event["rescind"]["offer_id"] == offer["id"];
            if self.kept.iter().any(rescinds) {
                continue;
            }
            let offered = &offer["resources"];
            let suffices = |name: &str| thousandths(offered, name) >= needed(name);
            if ["cpus", "mem", "disk"].into_iter().all(suffices)
                && (has_ports(offered) || !needs_ports)
            {
                return offer;
            }
            self.accept(&offer, &json!([]));
        }
    }

    /// Accepts an offer with these operations.
    pub fn accept(&self, offer: &Value, operations: &Value) {
        let part = json!({
            "offer_ids": [offer["id"]],
            "operations": operations,
            "filters": { "refuse_seconds": 0 },
        });
        assert_eq!(self.call("ACCEPT", part), 202);
    }

    /// Launches `tasks` on the next suitable offer. The offer's agent id is filled into each task,
    /// so the caller need not set it.
    pub fn launch(&mut self, tasks: &[Value]) {
        let executors = tasks.iter().filter_map(|task| task.get("executor"));
        let offer = self.offer_for(&tasks.iter().chain(executors).collect::<Vec<_>>());
        let tasks = on_agent(&offer, tasks);
        let launch = json!({ "type": "LAUNCH", "launch": { "task_infos": tasks } });
        self.accept(&offer, &json!([launch]));
    }

    /// Launches a group of tasks on the next offer.
    pub fn launch_group(&mut self, executor: &Value, tasks: &[Value]) {
        let offer = self.offer_for(&tasks.iter().chain([executor]).collect::<Vec<_>>());
        let mut executor = executor.clone();
        executor["framework_id"] = json!({ "value": self.id });
        let group = json!({ "tasks": on_agent(&offer, tasks) });
        let launch = json!({
            "type": "LAUNCH_GROUP",
            "launch_group": { "executor": executor, "task_group": group },
        });
        self.accept(&offer, &json!([launch]));
    }

    /// Waits until a task is in this state. Earlier states are acknowledged, and this one too
    /// unless [`Framework::acknowledges`] is false.
    pub fn until(&mut self, task: &str, state: &str) -> Value {
        loop {
            let status = self.next_status(task, state);
            let found = status["state"] == state;
            if self.acknowledges || !found {
                self.acknowledge(&status);
            }
            if found {
                return status;
            }
            let over = ["TASK_FINISHED", "TASK_FAILED", "TASK_KILLED", "TASK_ERROR"];
            let ended = over.iter().any(|over| status["state"] == *over);
            assert!(!ended, "{task} never was {state}: {status}");
        }
    }

    fn next_status(&mut self, task: &str, awaited: &str) -> Value {
        let mut event = self.find(&format!("{task}: {awaited}"), |event| {
            event["update"]["status"]["task_id"]["value"] == task
        });
        event["update"]["status"].take()
    }

    /// Waits for the task's next status, whatever its state, then acknowledges and returns it.
    pub fn until_any(&mut self, task: &str) -> Value {
        let status = self.next_status(task, "any state");
        self.acknowledge(&status);
        status
    }

    /// Acknowledges one status, if it requires that.
    pub fn acknowledge(&self, status: &Value) {
        if let Some(part) = acknowledgement(status) {
            assert_eq!(self.call("ACKNOWLEDGE", part), 202);
        }
    }
}

fn on_agent(offer: &Value, tasks: &[Value]) -> Vec<Value> {
    let tasks = tasks.iter().cloned();
    tasks
        .map(|mut task| {
            task["agent_id"] = offer["agent_id"].clone();
            task
        })
        .collect()
}

/// A task with this name that runs a shell command.
pub fn task(name: &str, line: &str, resources: &[Value]) -> Value {
    json!({
        "task_id": { "value": name },
        "name": name,
        "command": { "value": line },
        "resources": resources,
    })
}

/// The resources of a small task.
pub fn little() -> Vec<Value> {
    vec![amount("cpus", 0.1), amount("mem", 32.0)]
}

/// A small default executor, for [`Framework::launch_group`].
pub fn default_executor(id: &str) -> Value {
    json!({
        "type": "DEFAULT",
        "executor_id": { "value": id },
        "resources": [amount("cpus", 0.1), amount("mem", 32.0), amount("disk", 32.0)],
    })
}
