//! Converts the apps of Marathon's API to those of the catalog.

use super::routing::ListedRouting;
use crate::catalog::{App, Catalog, Endpoint, Port, ServicePort, Task};
use serde::{Deserialize, Deserializer};
use serde_json::{Map, Value};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tepui_apps::{HealthCheck, HealthProtocol};
use tepui_formats::marathon::read::{self, Shown};
use tepui_workload::Port as DeclaredPort;

#[derive(Deserialize)]
pub struct AppList {
    apps: Vec<Application>,
}

#[derive(Deserialize)]
pub struct OneApp {
    app: Application,
}

/// Deserializes `null` as the type's default value, because Marathon writes `null` for many absent
/// fields.
pub(super) fn nullable<'de, D: Deserializer<'de>, T: Default + Deserialize<'de>>(
    from: D,
) -> Result<T, D::Error> {
    Option::deserialize(from).map(Option::unwrap_or_default)
}

/// An app as the API lists it. An app can have many tasks, so they are parsed into structs instead
/// of generic JSON values.
#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct ListedApp {
    id: String,
    #[serde(deserialize_with = "nullable")]
    version_info: VersionInfo,
    tasks: Vec<ListedTask>,
    #[serde(deserialize_with = "nullable")]
    routing: ListedRouting,
    #[serde(flatten)]
    definition: Map<String, Value>,
}

/// An app whose definition has been parsed.
struct Application {
    id: String,
    shown: Shown,
    last_config_change_at: String,
    tasks: Vec<ListedTask>,
    routing: ListedRouting,
}

impl<'de> Deserialize<'de> for Application {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Application, D::Error> {
        let listed = ListedApp::deserialize(from)?;
        Ok(Application {
            id: listed.id,
            shown: read::shown(&Value::Object(listed.definition)),
            last_config_change_at: listed.version_info.last_config_change_at,
            tasks: listed.tasks,
            routing: listed.routing,
        })
    }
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

/// The apps from the most recent read of Marathon's API.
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

    /// Replaces the stored app `id` with the one in `answer`, or removes the app if `answer` is
    /// `None`.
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

    fn convert(&self, app: Application) -> Arc<App> {
        let before = self.apps.get(&app.id);
        let was_healthy: BTreeSet<&str> = (before.iter().flat_map(|app| &app.tasks))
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
            ports: task.ports(&app.shown.app.ports),
            is_healthy: task.is_healthy(&app, was_healthy.contains(&*task.id)),
        };
        let mut tasks: Vec<Task> = running.map(task).collect();
        tasks.sort_unstable_by(|one, other| one.id.cmp(&other.id));
        let parts: Vec<&str> = app.id.rsplit('/').filter(|part| !part.is_empty()).collect();
        let is_draining = |task: &&ListedTask| task.state.as_deref() == Some("TASK_KILLING");
        let draining = app.tasks.iter().filter(is_draining);
        let draining = draining.map(task).collect();
        let routing = app.routing.convert(before.map(|app| &app.routing), &tasks);
        Arc::new(App {
            draining,
            routing,
            framework: self.scheduler.0.clone(),
            name: parts.join("."),
            ports: app.service_ports(),
            instances_min: app.instances_min(),
            id: app.id,
            labels: app.shown.app.labels,
            tasks,
        })
    }
}

impl Application {
    fn instances_min(&self) -> Option<u64> {
        // A suspended app is never woken by traffic.
        if self.shown.is_suspended {
            return None;
        }
        Some(self.shown.app.autoscale?.min.into())
    }

    fn service_ports(&self) -> Vec<ServicePort> {
        let app = &self.shown.app;
        let is_http = |check: &HealthCheck, index| {
            matches!(
                check.protocol,
                HealthProtocol::Http | HealthProtocol::MesosHttp
            ) && check.port_index.unwrap_or(0) as usize == index
        };
        let port = |(index, number)| ServicePort {
            number,
            is_http: app.health_checks.iter().any(|check| is_http(check, index)),
        };
        app.service_ports().enumerate().map(port).collect()
    }
}

impl ListedTask {
    /// Whether the task is running. Marathon before 1.0 reports no task state.
    fn is_running(&self) -> bool {
        let state = self.state.as_deref();
        state.map_or(self.started_at.is_some(), |state| state == "TASK_RUNNING")
    }

    /// Whether the task should receive traffic. A task has no health results in three cases: before
    /// its first check, after a scheduler failover, and after a deployment added the app's first
    /// check. The last two cases must not take the task out of service.
    fn is_healthy(&self, app: &Application, was_healthy: bool) -> bool {
        // A task that was ready stays ready, even if a new leader has to check it again.
        if !was_healthy && app.routing.not_ready.contains(&self.id) {
            return false;
        }
        let results = || self.health_check_results.iter().flatten();
        if results().any(|result| !result.alive && result.last_failure.is_some()) {
            return false;
        }
        let passed = results().filter(|result| result.alive).count();
        // Versions are timestamps in a single format, so they compare as strings.
        let is_older = self.version < app.last_config_change_at;
        passed >= app.shown.app.health_checks.len() || was_healthy || is_older
    }

    /// The task's ports. A task that runs an older version of the app may have fewer ports than the
    /// app now declares.
    fn ports(&self, declared: &[DeclaredPort]) -> Vec<Port> {
        let mut host_ports = self.ports.iter().copied();
        let port = |declared: &DeclaredPort| {
            let is_in_container = declared.host_port.is_none();
            let number = match is_in_container {
                true => declared.container_port,
                false => host_ports.next()?,
            };
            Some(Port {
                is_in_container,
                ..Port::new(number, declared.name.as_deref(), declared.protocol.name())
            })
        };
        declared.iter().map_while(port).collect()
    }
}

#[test]
fn every_field_is_read_from_a_key_that_the_scheduler_writes() {
    let text = include_str!("../../../../schedulers/src/marathon/tests/readers.json");
    let app: Application = serde_json::from_str(text).unwrap();
    let definition = &app.shown.app;
    assert_eq!((&*app.id, &*definition.labels["a"]), ("/web", "b"));
    let port = &definition.ports[0];
    assert_eq!(
        (port.container_port, port.host_port, port.service_port),
        (80, Some(0), 10000)
    );
    assert!(app.service_ports()[0].is_http);
    let task = &app.tasks[0];
    assert_eq!(
        [&task.id, &task.slave_id, &task.host],
        ["web.1", "a-1", "one"]
    );
    assert_eq!(task.ip_addresses[0].ip_address, "10.0.0.1");
    assert_eq!(task.ports, [31000]);
    assert!(task.state.is_some() && task.started_at.is_some());
    assert!(!task.version.is_empty() && task.version < app.last_config_change_at);
    let result = task.health_check_results[0].as_ref().unwrap();
    assert!(result.alive && result.last_failure.is_some());
}
