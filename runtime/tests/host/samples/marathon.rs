//! Translates an app, as clients post it to Marathon's API, into Mesos tasks.
//!
//! Only the fields that define a single task are read. The others, such as `constraints` and
//! `upgradeStrategy`, determine where and when tasks are launched.

use super::place::{Place, range, variables};
use crate::support::framework::amount;
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// The file extensions of archives that are extracted after they are downloaded.
const ARCHIVES: [&str; 9] = [
    ".tar", ".tar.gz", ".tar.bz2", ".tar.xz", ".gz", ".tgz", ".tbz2", ".txz", ".zip",
];

/// Marathon's error message for an app without a command. The exact text matters, because users
/// search for it.
const NO_PROGRAM: &str = "AppDefinition must either contain one of 'cmd' or 'args', and/or a \
                          'container'.";

/// An app definition, as parsed from Marathon's JSON.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct App {
    pub id: String,
    pub instances: u32,
    cmd: Option<String>,
    args: Option<Vec<String>>,
    container: Option<Container>,
    cpus: f64,
    /// The app's memory in megabytes. `disk` has the same unit.
    mem: f64,
    disk: f64,
    env: BTreeMap<String, String>,
    uris: Vec<String>,
    /// The ports that a task on the host's network needs. 0 means any port.
    ports: Vec<u16>,
    health_checks: Vec<HealthCheck>,
}

impl Default for App {
    fn default() -> App {
        App {
            id: String::new(),
            instances: 1,
            cmd: None,
            args: None,
            container: None,
            cpus: 1.0,
            mem: 128.0,
            disk: 0.0,
            env: BTreeMap::new(),
            uris: Vec::new(),
            ports: vec![0],
            health_checks: Vec::new(),
        }
    }
}

#[derive(Debug, Deserialize)]
struct Container {
    docker: Docker,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Docker {
    image: String,
    network: Option<String>,
    port_mappings: Vec<PortMapping>,
    privileged: bool,
    force_pull_image: bool,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct PortMapping {
    container_port: u16,
    host_port: u16,
    protocol: Option<String>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct HealthCheck {
    protocol: String,
    path: String,
    port_index: usize,
    grace_period_seconds: f64,
    interval_seconds: f64,
    timeout_seconds: f64,
    max_consecutive_failures: u32,
}

impl Default for HealthCheck {
    fn default() -> HealthCheck {
        HealthCheck {
            protocol: String::from("HTTP"),
            path: String::from("/"),
            port_index: 0,
            grace_period_seconds: 300.0,
            interval_seconds: 60.0,
            timeout_seconds: 20.0,
            max_consecutive_failures: 3,
        }
    }
}

/// One port of a task: the port number that was requested, and the host port that the task gets.
#[derive(Clone, Copy, Debug)]
struct Port {
    /// The container port, or the port that the app's definition asks for. 0 means any port.
    asked: u16,
    /// The port number that the task uses on the host.
    host: u16,
}

impl App {
    /// Parses an app definition from JSON.
    ///
    /// # Errors
    /// If the JSON is invalid, or the app has no program or has both `cmd` and `args`. The last two
    /// cases return Marathon's error message.
    pub fn read(text: &str) -> Result<App, String> {
        let app: App = serde_json::from_str(text).map_err(|error| error.to_string())?;
        match (&app.cmd, &app.args, &app.container) {
            (None, None, None) | (Some(_), Some(_), _) => Err(String::from(NO_PROGRAM)),
            _ => Ok(app),
        }
    }

    /// Replaces the image, if there is one.
    pub fn set_image(&mut self, replace: impl Fn(&str) -> String) {
        if let Some(container) = &mut self.container {
            container.docker.image = replace(&container.docker.image);
        }
    }

    /// Replaces the addresses of the files to fetch.
    pub fn set_uris(&mut self, replace: impl Fn(&str) -> String) {
        self.uris.iter_mut().for_each(|uri| *uri = replace(uri));
    }

    /// The `TaskInfo` of one instance, with ports of the offer. Returns the ports too.
    pub fn task(&self, task_id: &str, place: &mut Place) -> (Value, Vec<u16>) {
        let ports = self.take_ports(place);
        let hosts: Vec<u16> = ports.iter().map(|port| port.host).collect();
        let mut resources = vec![amount("cpus", self.cpus), amount("mem", self.mem)];
        if self.disk > 0.0 {
            resources.push(amount("disk", self.disk));
        }
        resources.extend(hosts.iter().map(|port| range(*port)));
        let mut task = json!({
            "name": self.name(),
            "task_id": { "value": task_id },
            "agent_id": place.agent_id,
            "resources": resources,
            "command": self.command(task_id, place, &ports),
        });
        if let Some(container) = &self.container {
            task["container"] = container.info(&ports);
        }
        if let Some(check) = self.health_checks.first() {
            task["health_check"] = check.info(&ports, self.has_own_network());
        }
        (task, hosts)
    }

    /// The app's path with its segments reversed: `/a/b` becomes `b.a`. DNS servers build host
    /// names from it.
    fn name(&self) -> String {
        let parts: Vec<&str> = self.id.split('/').filter(|part| !part.is_empty()).collect();
        parts.into_iter().rev().collect::<Vec<_>>().join(".")
    }

    fn has_own_network(&self) -> bool {
        let container = self.container.as_ref();
        container.is_some_and(|container| container.docker.network.as_deref() == Some("BRIDGE"))
    }

    fn take_ports(&self, place: &mut Place) -> Vec<Port> {
        let mappings = self
            .container
            .iter()
            .flat_map(|container| &container.docker.port_mappings);
        let asked: Vec<(u16, u16)> = match self.has_own_network() {
            true => mappings
                .map(|port| (port.container_port, port.host_port))
                .collect(),
            // Without `requirePorts`, the number is only the service port, so any host port will
            // do.
            false => self.ports.iter().map(|port| (*port, 0)).collect(),
        };
        let taken = asked.into_iter().map(|(asked, host)| Port {
            asked,
            host: match host {
                0 => place.take_port(),
                host => host,
            },
        });
        taken.collect()
    }

    fn command(&self, task_id: &str, place: &Place, ports: &[Port]) -> Value {
        let mut command = json!({
            "shell": self.cmd.is_some(),
            "environment": variables(&self.environment(task_id, place, ports)),
            "uris": self.uris.iter().map(|uri| json!({
                "value": uri,
                "extract": ARCHIVES.iter().any(|ending| uri.ends_with(ending)),
            })).collect::<Vec<_>>(),
        });
        match (&self.cmd, &self.args, &self.container) {
            (Some(line), _, _) => command["value"] = json!(line),
            // These are the arguments of the image's entrypoint.
            (_, Some(arguments), Some(_)) => command["arguments"] = json!(arguments),
            (_, Some(arguments), None) => {
                command["value"] = json!(arguments.first());
                command["arguments"] = json!(arguments);
            }
            (None, None, _) => {}
        }
        command
    }

    /// What a task finds in its environment. The application's own variables take precedence.
    fn environment(
        &self,
        task_id: &str,
        place: &Place,
        ports: &[Port],
    ) -> BTreeMap<String, String> {
        let id = format!("/{}", self.id.trim_start_matches('/'));
        let mut variables = BTreeMap::from([
            ("HOST", place.host.clone()),
            // Agents of Mesos often have this variable, and pass it on to tasks.
            ("MESOS_HOSTNAME", place.host.clone()),
            ("MESOS_TASK_ID", task_id.to_owned()),
            ("MARATHON_APP_ID", id),
            ("MARATHON_APP_RESOURCE_CPUS", self.cpus.to_string()),
            ("MARATHON_APP_RESOURCE_MEM", self.mem.to_string()),
            ("MARATHON_APP_RESOURCE_DISK", self.disk.to_string()),
        ])
        .into_iter()
        .map(|(name, value)| (name.to_owned(), value))
        .collect::<BTreeMap<_, _>>();
        if let Some(container) = &self.container {
            let image = container.docker.image.clone();
            variables.insert(String::from("MARATHON_APP_DOCKER_IMAGE"), image);
        }
        let hosts: Vec<String> = ports.iter().map(|port| port.host.to_string()).collect();
        for (index, (port, host)) in ports.iter().zip(&hosts).enumerate() {
            let name = if port.asked == 0 {
                port.host
            } else {
                port.asked
            };
            variables.insert(format!("PORT_{name}"), host.clone());
            variables.insert(format!("PORT{index}"), host.clone());
        }
        if let Some(first) = hosts.first() {
            variables.insert(String::from("PORT"), first.clone());
            variables.insert(String::from("PORTS"), hosts.join(","));
        }
        variables.extend(self.env.clone());
        variables
    }
}

impl Container {
    fn info(&self, ports: &[Port]) -> Value {
        let docker = &self.docker;
        let protocols = docker
            .port_mappings
            .iter()
            .map(|mapping| mapping.protocol.as_deref());
        let mappings = ports.iter().zip(protocols).map(|(port, protocol)| {
            json!({
                "host_port": port.host,
                "container_port": port.asked,
                "protocol": protocol.unwrap_or("tcp"),
            })
        });
        json!({ "type": "DOCKER", "docker": {
            "image": docker.image,
            "network": docker.network.as_deref().unwrap_or("HOST"),
            "port_mappings": mappings.collect::<Vec<_>>(),
            "privileged": docker.privileged,
            "force_pull_image": docker.force_pull_image,
        } })
    }
}

impl HealthCheck {
    /// Builds the Mesos health check. The agent runs it inside the task's network, so a task with
    /// its own network is checked on the container port.
    fn info(&self, ports: &[Port], has_own_network: bool) -> Value {
        let port = ports.get(self.port_index);
        let port = port.map(|port| match has_own_network {
            true => port.asked,
            false => port.host,
        });
        json!({
            "type": "HTTP",
            "http": { "scheme": self.protocol.to_lowercase(), "port": port, "path": self.path },
            "grace_period_seconds": self.grace_period_seconds,
            "interval_seconds": self.interval_seconds,
            "timeout_seconds": self.timeout_seconds,
            "consecutive_failures": self.max_consecutive_failures,
            "delay_seconds": 0.0,
        })
    }
}
