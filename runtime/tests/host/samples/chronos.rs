//! Translates a job, as clients post it to Chronos' API, into a Mesos task.
//!
//! Only the fields that define a single run are read. The others, such as `schedule`, determine
//! when the job runs.

use super::place::{Place, variables};
use crate::support::framework::amount;
use serde::{Deserialize, Deserializer, de::Error};
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// The definition of a Chronos job.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Job {
    pub name: String,
    command: String,
    owner: String,
    uris: Vec<String>,
    container: Option<Container>,
    #[serde(deserialize_with = "number")]
    cpus: f64,
    /// The job's memory in megabytes. `disk` uses the same unit.
    #[serde(deserialize_with = "number")]
    mem: f64,
    #[serde(deserialize_with = "number")]
    disk: f64,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Container {
    image: String,
    network: Option<String>,
}

/// Deserializes a number from a JSON number or a string, because Chronos' clients send both forms.
fn number<'de, D: Deserializer<'de>>(deserializer: D) -> Result<f64, D::Error> {
    let value = Value::deserialize(deserializer)?;
    let text = value.as_str().map(str::parse);
    let parsed = text.map_or(value.as_f64(), Result::ok);
    parsed.ok_or_else(|| D::Error::custom(format!("{value} is not a number")))
}

/// Returns `value`, or `default` if `value` is 0, which also means missing.
fn or(value: f64, default: f64) -> f64 {
    if value > 0.0 { value } else { default }
}

impl Job {
    /// Parses a Chronos job definition from JSON.
    pub fn read(text: &str) -> Job {
        serde_json::from_str(text).unwrap()
    }

    /// Replaces the image, if there is one.
    pub fn set_image(&mut self, replace: impl Fn(&str) -> String) {
        if let Some(container) = &mut self.container {
            container.image = replace(&container.image);
        }
    }

    /// Replaces the addresses of the files to fetch.
    pub fn set_uris(&mut self, replace: impl Fn(&str) -> String) {
        self.uris.iter_mut().for_each(|uri| *uri = replace(uri));
    }

    /// The id of the run that is due at this time, in ms since 1970. `attempt` counts from 0.
    pub fn task_id(&self, due: u64, attempt: u32) -> String {
        format!("ct:{due}:{attempt}:{}:", self.name)
    }

    /// The `TaskInfo` of one run.
    pub fn task(&self, due: u64, attempt: u32, place: &Place) -> Value {
        let cpus = or(self.cpus, 0.1);
        let mem = or(self.mem, 128.0);
        let disk = or(self.disk, 256.0);
        let task_id = self.task_id(due, attempt);
        let environment = [
            ("mesos_task_id", task_id.clone()),
            ("CHRONOS_JOB_OWNER", self.owner.clone()),
            ("CHRONOS_JOB_NAME", self.name.clone()),
            ("CHRONOS_JOB_RUN_TIME", due.to_string()),
            ("CHRONOS_JOB_RUN_ATTEMPT", attempt.to_string()),
            ("CHRONOS_RESOURCE_CPU", cpus.to_string()),
            ("CHRONOS_RESOURCE_MEM", mem.to_string()),
            ("CHRONOS_RESOURCE_DISK", disk.to_string()),
            ("HOST", place.host.clone()),
        ];
        let environment = environment.map(|(name, value)| (name.to_owned(), value));
        let uris = self
            .uris
            .iter()
            .map(|uri| json!({ "value": uri, "extract": true }));
        let mut command = json!({
            // Without a command, the image's own program runs.
            "shell": !self.command.is_empty(),
            "environment": variables(&BTreeMap::from(environment)),
            "uris": uris.collect::<Vec<_>>(),
        });
        if !self.command.is_empty() {
            command["value"] = json!(self.command);
        }
        let mut task = json!({
            "name": format!("ChronosTask:{}", self.name),
            "task_id": { "value": task_id },
            "agent_id": place.agent_id,
            "resources": [amount("cpus", cpus), amount("mem", mem), amount("disk", disk)],
            "command": command,
        });
        if let Some(container) = &self.container {
            task["container"] = json!({ "type": "DOCKER", "docker": {
                "image": container.image,
                "network": container.network.as_deref().unwrap_or("HOST"),
            } });
        }
        task
    }
}
