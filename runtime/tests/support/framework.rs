//! A framework that speaks Mesos' v1 scheduler API, byte by byte.

use super::PATIENCE;
use super::client::Exchange;
use serde_json::{Value, json};
use std::net::TcpStream;
use std::sync::mpsc::{Receiver, channel};
use std::time::Instant;

/// The path of the scheduler API.
const PATH: &str = "/api/v1/scheduler";

/// Sends a call.
fn post(address: &str, stream_id: Option<&str>, body: &str) -> Exchange {
    let kind = "application/json";
    let mut headers = vec![("Content-Type", kind), ("Accept", kind)];
    headers.extend(stream_id.map(|id| ("Mesos-Stream-Id", id)));
    Exchange::begin(address, "POST", PATH, &headers, body.as_bytes())
}

/// A subscribed framework.
pub struct Framework {
    /// Its id.
    pub id: String,
    /// The agent of the last offer.
    pub agent_id: Value,
    /// Whether the framework acknowledges the status that [`Framework::until`] waits for.
    pub acknowledges: bool,
    address: String,
    stream_id: String,
    stream: TcpStream,
    events: Receiver<Value>,
    /// Events that arrived while another one was awaited.
    kept: Vec<Value>,
}

/// The sum of all memory in these resources, in megabytes.
fn memory(resources: &Value) -> f64 {
    let resources = resources.as_array().into_iter().flatten();
    let memory = resources.filter(|resource| resource["name"] == "mem");
    memory
        .filter_map(|resource| resource["scalar"]["value"].as_f64())
        .sum()
}

impl Drop for Framework {
    fn drop(&mut self) {
        // This ends the thread that reads.
        let _ = self.stream.shutdown(std::net::Shutdown::Both);
    }
}

impl Framework {
    /// Subscribes with this `FrameworkInfo`.
    pub fn subscribe(address: &str, info: &Value) -> Framework {
        let body = json!({
            "type": "SUBSCRIBE",
            "framework_id": info.get("id"),
            "subscribe": { "framework_info": info },
        });
        let mut exchange = post(address, None, &body.to_string());
        let status = exchange.status;
        assert_eq!(status, 200, "the master does not take the subscription");
        let stream_id = exchange.headers["mesos-stream-id"].clone();
        let stream = exchange.reader.get_ref().try_clone().unwrap();
        stream.set_read_timeout(None).unwrap();
        let (sender, events) = channel();
        std::thread::spawn(move || {
            while let Some(event) = exchange.event() {
                if sender.send(event).is_err() {
                    return;
                }
            }
        });
        let mut framework = Framework {
            id: String::new(),
            agent_id: Value::Null,
            acknowledges: true,
            address: address.to_owned(),
            stream_id,
            stream,
            events,
            kept: Vec::new(),
        };
        let subscribed = framework.next("SUBSCRIBED");
        let id = &subscribed["subscribed"]["framework_id"]["value"];
        framework.id = id.as_str().unwrap().to_owned();
        framework
    }

    /// Sends a call. `part` is the field that has the name of its type.
    pub fn call(&self, kind: &str, part: Value) -> u16 {
        let mut call = json!({ "type": kind, "framework_id": { "value": self.id } });
        if !part.is_null() {
            call[kind.to_lowercase()] = part;
        }
        let body = call.to_string();
        let mut exchange = post(&self.address, Some(&self.stream_id), &body);
        let status = exchange.status;
        if status >= 400 {
            let why = exchange.rest();
            eprintln!("{kind}: {status} {}", String::from_utf8_lossy(&why));
        }
        status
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
            let left = PATIENCE.saturating_sub(start.elapsed());
            let event = self.events.recv_timeout(left);
            let event = event.unwrap_or_else(|_| panic!("waited in vain for {what}"));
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

    /// The next offer with enough memory for these tasks and executors. Smaller ones are declined:
    /// the master offers their resources again, together with others that are free by then.
    fn offer_for(&mut self, users: &[&Value]) -> Value {
        let needed: f64 = users.iter().map(|user| memory(&user["resources"])).sum();
        loop {
            let offer = self.offer();
            // An offer that arrived before its agent was restarted is no longer valid.
            self.kept.extend(self.events.try_iter());
            let rescinds = |event: &Value| event["rescind"]["offer_id"] == offer["id"];
            if self.kept.iter().any(rescinds) {
                continue;
            }
            if memory(&offer["resources"]) >= needed {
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

    /// Launches tasks on the next offer. They need not contain the agent's id.
    pub fn launch(&mut self, tasks: &[Value]) {
        let offer = self.offer_for(&tasks.iter().collect::<Vec<_>>());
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
            let mut event = self.find(&format!("{task}: {state}"), |event| {
                let status = &event["update"]["status"];
                event["type"] == "UPDATE" && status["task_id"]["value"] == task
            });
            let status = event["update"]["status"].take();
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

    /// The next status of a task, acknowledged.
    pub fn until_any(&mut self, task: &str) -> Value {
        let mut event = self.find(task, |event| {
            let status = &event["update"]["status"];
            event["type"] == "UPDATE" && status["task_id"]["value"] == task
        });
        let status = event["update"]["status"].take();
        self.acknowledge(&status);
        status
    }

    /// Acknowledges one status, if it requires that.
    pub fn acknowledge(&self, status: &Value) {
        if status["uuid"].is_null() {
            return;
        }
        let part = json!({
            "agent_id": status["agent_id"],
            "task_id": status["task_id"],
            "uuid": status["uuid"],
        });
        assert_eq!(self.call("ACKNOWLEDGE", part), 202);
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

/// A scalar resource.
pub fn amount(name: &str, value: f64) -> Value {
    json!({ "name": name, "type": "SCALAR", "scalar": { "value": value } })
}

/// A task of this name that runs a line for the shell.
pub fn task(name: &str, line: &str, resources: &[Value]) -> Value {
    json!({
        "task_id": { "value": name },
        "name": name,
        "command": { "value": line },
        "resources": resources,
    })
}
