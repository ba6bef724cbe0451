//! Sends operator requests in order, and retries each until it gets a final response. This runs on
//! its own thread, so that an unresponsive leader does not delay faults.

use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::io;
use std::sync::mpsc::{self, Receiver, SyncSender};
use std::time::Duration;
use tepui_harness::client::Client;
use tepui_harness::http::{Connection, IN_JSON, Response};
use tepui_harness::network::Namespace;
use tepui_sim::scenario::OperatorStep;

/// The maximum number of requests that may wait for an answer at the same time.
const OPEN_MAX: usize = 1_024;

/// How long to wait for a node's response before trying the next node.
const TIMEOUT: Duration = Duration::from_secs(2);

const RETRY_PAUSE: Duration = Duration::from_millis(50);

pub(crate) struct Request {
    /// The addresses of the nodes that may lead.
    pub to: Vec<String>,
    pub method: &'static str,
    pub path: String,
    pub body: Value,
}

pub(crate) struct Requests {
    /// A client that reaches all nodes, regardless of partitions between them.
    pub client: Client,
    queue: SyncSender<Request>,
    answers: Receiver<(Request, Response)>,
    pub open: usize,
}

impl Requests {
    pub fn new(hub: &Namespace) -> Requests {
        let (queue, requests) = mpsc::sync_channel::<Request>(OPEN_MAX);
        let (answer, answers) = mpsc::sync_channel(OPEN_MAX);
        let client = Client {
            from: Some(hub.clone()),
            timeout: TIMEOUT,
            ..Client::default()
        };
        let hub = hub.clone();
        std::thread::spawn(move || {
            for request in requests {
                let response = until_answered(&hub, &request);
                // An error only means that the run is over.
                let _ = answer.send((request, response));
            }
        });
        Requests {
            client,
            queue,
            answers,
            open: 0,
        }
    }

    pub fn send(&mut self, request: Request) -> io::Result<()> {
        self.open += 1;
        let full = |_| io::Error::other(format!("over {OPEN_MAX} requests have no answer"));
        self.queue.try_send(request).map_err(full)
    }

    pub fn next_answer(&mut self) -> Option<(Request, Response)> {
        self.answers.try_recv().ok().inspect(|_| self.open -= 1)
    }
}

fn until_answered(hub: &Namespace, request: &Request) -> Response {
    let body = request.body.to_string();
    loop {
        for address in &request.to {
            let response = hub
                .enter(|| Connection::open(address, TIMEOUT))
                .and_then(|mut it| it.ask(request.method, &request.path, IN_JSON, body.as_bytes()));
            // Do not follow redirects, because the leader is among the addresses that are tried
            // anyway.
            match response {
                Ok(response) if matches!(response.status / 100, 2 | 4) => return response,
                _ => {}
            }
        }
        std::thread::sleep(RETRY_PAUSE);
    }
}

/// The call of the operator API for a step. `agent` is the id of one agent of its target.
pub(crate) fn operator_call(step: &OperatorStep, agent: &str) -> Value {
    let amounts = |amounts: &BTreeMap<String, f64>| -> Value {
        let each = amounts.iter();
        each.map(|(name, value)| (name.as_str(), json!({ "value": value })))
            .collect()
    };
    let mut fields = json!({ "agent_id": { "value": agent } });
    let name = match step {
        OperatorStep::Drain(_, config) => {
            fields["mark_gone"] = config.mark_gone.into();
            if let Some(grace) = config.max_grace_period {
                let seconds = grace.as_secs();
                let nanos = grace.subsec_nanos();
                fields["max_grace_period"] = json!({ "seconds": seconds, "nanos": nanos });
            }
            "drain_agent"
        }
        OperatorStep::Deactivate(_) => "deactivate_agent",
        OperatorStep::Reactivate(_) => "reactivate_agent",
        OperatorStep::MarkGone(_) => "mark_agent_gone",
        OperatorStep::Quota(quota) => {
            let guarantees = amounts(&quota.guarantee);
            let limits = amounts(&quota.limit);
            let config = json!({ "role": quota.role, "guarantees": guarantees, "limits": limits });
            fields = json!({ "force": true, "quota_configs": [config] });
            "update_quota"
        }
        OperatorStep::Weights(weights) => {
            let each = weights
                .iter()
                .map(|(role, weight)| json!({ "role": role, "weight": weight }));
            fields = json!({ "weight_infos": each.collect::<Value>() });
            "update_weights"
        }
        _ => unreachable!("other requests are refused"),
    };
    json!({ "type": name.to_ascii_uppercase(), name: fields })
}
