//! Converts the applications of Marathon's API to those of the catalog.

use crate::catalog::{App, Catalog, Endpoint, Port, ServicePort, Task};
use serde::{Deserialize, Deserializer};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

#[derive(Deserialize)]
pub struct AppList {
    apps: Vec<Definition>,
}

#[derive(Deserialize)]
pub struct OneApp {
    app: Definition,
}

/// Marathon writes `null` for many fields that are absent.
fn nullable<'de, D: Deserializer<'de>, T: Default + Deserialize<'de>>(
    from: D,
) -> Result<T, D::Error> {
    Option::deserialize(from).map(Option::unwrap_or_default)
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Definition {
    id: String,
    instances: u64,
    #[serde(deserialize_with = "nullable")]
    labels: BTreeMap<String, String>,
    #[serde(deserialize_with = "nullable")]
    port_definitions: Vec<DeclaredPort>,
    #[serde(deserialize_with = "nullable")]
    container: Container,
    #[serde(deserialize_with = "nullable")]
    health_checks: Vec<HealthCheck>,
    #[serde(deserialize_with = "nullable")]
    version_info: VersionInfo,
    tasks: Vec<ListedTask>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Container {
    port_mappings: Option<Vec<DeclaredPort>>,
    /// Before Marathon 1.5 the mappings were in here.
    docker: Option<Box<Container>>,
}

/// A port definition or a port mapping.
#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct DeclaredPort {
    port: Option<u16>,
    service_port: Option<u16>,
    host_port: Option<u16>,
    container_port: Option<u16>,
    protocol: Option<String>,
    name: Option<String>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct HealthCheck {
    protocol: String,
    port_index: Option<usize>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct VersionInfo {
    last_config_change_at: String,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct ListedTask {
    id: String,
    #[serde(deserialize_with = "nullable")]
    slave_id: String,
    #[serde(deserialize_with = "nullable")]
    host: String,
    state: Option<String>,
    started_at: Option<String>,
    #[serde(deserialize_with = "nullable")]
    version: String,
    #[serde(deserialize_with = "nullable")]
    ports: Vec<u16>,
    #[serde(deserialize_with = "nullable")]
    ip_addresses: Vec<IpAddress>,
    #[serde(deserialize_with = "nullable")]
    health_check_results: Vec<Option<HealthResult>>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct IpAddress {
    ip_address: String,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct HealthResult {
    alive: bool,
    last_failure: Option<String>,
}

/// The applications that were read last.
#[derive(Default)]
pub struct Apps {
    scheduler: (String, Endpoint),
    apps: BTreeMap<String, Arc<App>>,
}

impl Apps {
    pub fn set_scheduler(&mut self, name: &str, leader: &Endpoint) {
        self.scheduler = (name.to_owned(), leader.clone());
    }

    pub fn replace(&mut self, list: AppList) {
        let apps = list.apps.into_iter().map(|app| self.convert(app));
        self.apps = apps.map(|app| (app.id.clone(), app)).collect();
    }

    /// `None` removes the application.
    pub fn update(&mut self, id: &str, answer: Option<OneApp>) {
        match answer {
            Some(answer) => self.apps.insert(id.to_owned(), self.convert(answer.app)),
            None => self.apps.remove(id),
        };
    }

    pub fn count(&self) -> usize {
        self.apps.len()
    }

    pub fn catalog(&self) -> Catalog {
        Catalog {
            schedulers: vec![self.scheduler.clone()],
            apps: self.apps.values().cloned().collect(),
            ..Catalog::default()
        }
    }

    fn convert(&self, app: Definition) -> Arc<App> {
        let before = self
            .apps
            .get(&app.id)
            .into_iter()
            .flat_map(|app| &app.tasks);
        let was_healthy: BTreeSet<&str> = before
            .filter_map(|task| task.is_healthy.then_some(&*task.id))
            .collect();
        let running = app.tasks.iter().filter(|task| task.is_running());
        let task = |task: &ListedTask| Task {
            id: task.id.clone(),
            agent_id: task.slave_id.clone(),
            host: task.host.clone(),
            addresses: (task.ip_addresses.iter())
                .filter_map(|address| address.ip_address.parse().ok())
                .collect(),
            ports: task.ports(app.declared_ports()),
            is_healthy: task.is_healthy(&app, was_healthy.contains(&*task.id)),
        };
        let mut tasks: Vec<Task> = running.map(task).collect();
        tasks.sort_unstable_by(|one, other| one.id.cmp(&other.id));
        let parts: Vec<&str> = app.id.rsplit('/').filter(|part| !part.is_empty()).collect();
        let is_draining = |task: &&ListedTask| task.state.as_deref() == Some("TASK_KILLING");
        let draining = app.tasks.iter().filter(is_draining);
        Arc::new(App {
            draining: draining.map(|task| task.id.clone()).collect(),
            framework: self.scheduler.0.clone(),
            name: parts.join("."),
            ports: app.service_ports(),
            instances_min: app.instances_min(),
            id: app.id,
            labels: app.labels,
            tasks,
        })
    }
}

impl Definition {
    fn instances_min(&self) -> Option<u64> {
        let autoscale: Value = serde_json::from_str(self.labels.get("TEPUI_AUTOSCALE")?).ok()?;
        // Nothing wakes a suspended application. One that sleeps has this key.
        let is_suspended = self.instances == 0 && autoscale["currentInstances"].is_null();
        (!is_suspended).then(|| autoscale["minInstances"].as_u64().unwrap_or(1))
    }

    fn declared_ports(&self) -> &[DeclaredPort] {
        let docker = self.container.docker.as_deref();
        let containers = [Some(&self.container), docker].into_iter().flatten();
        let mut mappings = containers.flat_map(|container| &container.port_mappings);
        let mappings = mappings.find(|mappings| !mappings.is_empty());
        mappings.unwrap_or(&self.port_definitions)
    }

    fn service_ports(&self) -> Vec<ServicePort> {
        let is_http = |check: &HealthCheck, index| {
            check.protocol.ends_with("HTTP") && check.port_index.unwrap_or(0) == index
        };
        let port = |(index, port): (usize, &DeclaredPort)| ServicePort {
            number: port.service_port.or(port.port).unwrap_or(0),
            is_http: self.health_checks.iter().any(|check| is_http(check, index)),
        };
        self.declared_ports().iter().enumerate().map(port).collect()
    }
}

impl ListedTask {
    /// Marathon lists no state before its version 1.
    fn is_running(&self) -> bool {
        let state = self.state.as_deref();
        state.map_or(self.started_at.is_some(), |state| state == "TASK_RUNNING")
    }

    /// A task has no results before its first check, but also after a failover, and if an upgrade
    /// has added the first check. The last two must not take it out of service.
    fn is_healthy(&self, app: &Definition, was_healthy: bool) -> bool {
        let results = || self.health_check_results.iter().flatten();
        if results().any(|result| !result.alive && result.last_failure.is_some()) {
            return false;
        }
        let passed = results().filter(|result| result.alive).count();
        // Versions are times in one format, so they compare as texts.
        let is_older = self.version < app.version_info.last_config_change_at;
        passed >= app.health_checks.len() || was_healthy || is_older
    }

    /// A task of an older version may have fewer ports than are declared.
    fn ports(&self, declared: &[DeclaredPort]) -> Vec<Port> {
        let mut host_ports = self.ports.iter().copied();
        let port = |declared: &DeclaredPort| {
            let inner = declared
                .container_port
                .filter(|_| declared.host_port.is_none());
            let number = inner.or_else(|| host_ports.next())?;
            let protocol = declared.protocol.as_deref().unwrap_or("tcp");
            Some(Port {
                is_in_container: inner.is_some(),
                ..Port::new(number, declared.name.as_deref(), protocol)
            })
        };
        declared.iter().map_while(port).collect()
    }
}

#[test]
fn every_field_is_read_from_a_key_that_the_scheduler_writes() {
    let text = include_str!("../../../../schedulers/src/marathon/tests/readers.json");
    let app: Definition = serde_json::from_str(text).unwrap();
    assert_eq!((&*app.id, &*app.labels["a"]), ("/web", "b"));
    let (port, mapping) = (&app.port_definitions[0], &app.declared_ports()[0]);
    assert_eq!(
        (port.port, port.name.as_deref()),
        (Some(10000), Some("www"))
    );
    assert_eq!(port.protocol.as_deref(), Some("tcp"));
    let numbers = [
        mapping.container_port,
        mapping.host_port,
        mapping.service_port,
    ];
    assert_eq!(numbers, [80, 0, 10000].map(Some));
    assert!(app.container.docker.unwrap().port_mappings.is_some());
    let (check, task) = (&app.health_checks[0], &app.tasks[0]);
    assert_eq!((&*check.protocol, check.port_index), ("HTTP", Some(0)));
    assert_eq!(
        [&task.id, &task.slave_id, &task.host],
        ["web.1", "a-1", "one"]
    );
    assert_eq!(task.ip_addresses[0].ip_address, "10.0.0.1");
    assert_eq!(task.ports, [31000]);
    assert!(task.state.is_some() && task.started_at.is_some());
    assert!(!task.version.is_empty() && task.version < app.version_info.last_config_change_at);
    let result = task.health_check_results[0].as_ref().unwrap();
    assert!(result.alive && result.last_failure.is_some());
}
