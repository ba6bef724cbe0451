//! Helpers for converting both sample apps and sample jobs into tasks.

use serde_json::{Value, json};
use std::collections::{BTreeMap, VecDeque};

/// An offer's agent, and the offered ports that are not yet assigned to a task.
#[derive(Debug)]
pub struct Place {
    pub host: String,
    pub agent_id: Value,
    ports: VecDeque<u16>,
}

impl Place {
    /// Takes the host name, the agent id and the offered ports from an offer.
    pub fn of(offer: &Value) -> Place {
        let resources = offer["resources"].as_array().into_iter().flatten();
        let ports = resources.filter(|resource| resource["name"] == "ports");
        let ranges = ports.flat_map(|ports| ports["ranges"]["range"].as_array());
        let numbers = ranges.flatten().flat_map(|range| {
            let bound = |name: &str| range[name].as_u64().and_then(|port| port.try_into().ok());
            bound("begin").unwrap_or(1)..=bound("end").unwrap_or(0)
        });
        Place {
            host: offer["hostname"].as_str().unwrap().to_owned(),
            agent_id: offer["agent_id"].clone(),
            ports: numbers.collect(),
        }
    }

    /// Takes the next unassigned port.
    pub fn take_port(&mut self) -> u16 {
        self.ports.pop_front().expect("the offer has enough ports")
    }
}

/// Builds the JSON of a `ports` resource that contains only `port`.
pub fn range(port: u16) -> Value {
    let range = json!([{ "begin": port, "end": port }]);
    json!({ "name": "ports", "type": "RANGES", "ranges": { "range": range } })
}

/// Variables in the form of Mesos' `Environment`.
pub fn variables(values: &BTreeMap<String, String>) -> Value {
    let variables = values
        .iter()
        .map(|(name, value)| json!({ "name": name, "value": value }));
    json!({ "variables": variables.collect::<Vec<_>>() })
}
