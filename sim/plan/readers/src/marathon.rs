//! Reads Marathon's definitions: an app, a pod, a group, a list of them, or an answer of its API.

use crate::{Document, Inventory};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tepui_apps::App as Definition;
use tepui_core::placement::{Dimension, Shape};
use tepui_core::resources::Role;
use tepui_formats::TaskIdParts;
use tepui_formats::marathon::read;
use tepui_plan::PlanError;
use tepui_plan::cluster::{Constraint, Task};
use tepui_plan::input::files::check_count;
use tepui_plan::input::{Given, UNKNOWN_RULES, Wanted};
use tepui_workload::{DiskKind, Network, Port, TaskAmounts};

/// The maximum number of instances that one app may have.
const INSTANCES_MAX: u32 = 1_000_000;

/// An app or a pod.
#[derive(Default)]
struct App {
    wanted: Wanted,
    /// The id and the host of each task, if the answer lists them.
    tasks: Vec<(String, String)>,
    has_volume: bool,
    unmodelled: BTreeSet<&'static str>,
}

pub(crate) fn recognises(document: &Document) -> bool {
    let has_any = |keys: &str| keys.split(' ').any(|key| document.has_key(key));
    let is_app =
        has_any("id") && has_any("cpus mem cmd args instances container containers groups");
    // A master's responses and the planner's own files have some of the same keys as Marathon's
    // definitions. These keys tell them apart.
    let others = "slaves frameworks slave_id framework_id get_agents machines applications";
    document.is_json() && (is_app || has_any("apps")) && !has_any(others)
}

/// Reads the Marathon apps in a document as a release, that is, as tasks to place. Returns `None`
/// if the document contains no Marathon definitions. Rules that the planner does not model are
/// recorded in `given`.
///
/// # Errors
/// If a definition is invalid.
pub fn read_release(
    document: &Document,
    given: &mut Given,
) -> Result<Option<Vec<Wanted>>, PlanError> {
    if crate::nomad::recognises(document) {
        return Err(document.wrong("a Nomad job cannot be a --release: add it with --tasks"));
    }
    if !recognises(document) {
        return Ok(None);
    }
    let apps = apps(std::slice::from_ref(document), given)?.into_values();
    let wanted: Vec<Wanted> = apps
        .map(|app| app.wanted)
        .filter(|one| one.count != Some(0))
        .collect();
    match wanted.is_empty() {
        true => Err(document.wrong("it has no app with instances")),
        false => Ok(Some(wanted)),
    }
}

pub(crate) fn read(documents: &[Document], inventory: &mut Inventory) -> Result<(), PlanError> {
    let apps = apps(documents, &mut inventory.given)?;
    // If a master's state was read too, it already lists the tasks of these apps. Match them by
    // task ID, which begins with the app ID.
    let prefix = |id: &Arc<str>| (id[1..].replace('/', "_"), Arc::clone(id));
    let prefixes: BTreeMap<String, Arc<str>> = apps.keys().map(prefix).collect();
    let mut known: BTreeMap<&str, BTreeSet<String>> = BTreeMap::new();
    for running in &mut inventory.given.snapshot.running {
        let Some(parts) = TaskIdParts::parse(&running.task.name) else {
            continue;
        };
        if let Some(id) = prefixes.get(parts.flat_app_id) {
            // Each container of a pod is a task, so count the instances.
            let instance = parts.instance_id.to_owned();
            known.entry(id).or_default().insert(instance);
            // The app's rules are known now, so they no longer count as unmodelled.
            inventory
                .given
                .unmodelled
                .remove(UNKNOWN_RULES, &running.task.application);
            running.task.application = Arc::clone(id);
            running.pinned |= apps[id].has_volume;
        }
    }
    for (id, app) in &apps {
        let wrong = |why| PlanError::Mismatch(format!("{id}: {why}"));
        let demand = app
            .wanted
            .demand(&mut inventory.models, "")
            .map_err(wrong)?;
        let listed = app.tasks.iter().filter(|_| !known.contains_key(&**id));
        let running = known.get(&**id).map_or(app.tasks.len(), BTreeSet::len);
        let waiting = running..app.wanted.count.unwrap_or(0) as usize;
        check_count(inventory.given.arrivals.len() + waiting.len(), "tasks").map_err(wrong)?;
        let waiting = waiting.map(|number| (format!("{id}-{:05}", number + 1), String::new()));
        for (name, host) in listed.cloned().chain(waiting) {
            let task = Task {
                name,
                application: Arc::clone(id),
                role: Arc::clone(&demand.role),
                shape: demand.shape,
                cost: 0,
            };
            inventory.add(task, &host, app.has_volume);
        }
        if !app.wanted.constraints.is_empty() {
            let all = &mut inventory.given.snapshot.constraints;
            all.insert(Arc::clone(id), app.wanted.constraints.clone());
        }
    }
    Ok(())
}

/// The apps of all documents, by id.
fn apps(documents: &[Document], given: &mut Given) -> Result<BTreeMap<Arc<str>, App>, PlanError> {
    let mut apps = BTreeMap::new();
    for document in documents {
        collect(&document.json()?, "", &mut apps).map_err(|why| document.wrong(why))?;
    }
    let machines = &given.snapshot.machines;
    let has_ports = machines.iter().any(|one| one.capacity.ports > 0);
    let has_disk = machines.iter().any(|one| one.capacity.disk_mib > 0);
    for (id, app) in &mut apps {
        // If no machine lists ports or disk, ignore the app's request for them. Nearly every app
        // needs a port, but most machine lists have no column for ports.
        let Shape {
            ports, disk_mib, ..
        } = &mut app.wanted.shape;
        if !has_ports && std::mem::take(ports) > 0 {
            app.unmodelled.insert("ports, which no machine lists");
        }
        if !has_disk && std::mem::take(disk_mib) > 0 {
            app.unmodelled.insert("disk, which no machine lists");
        }
        let count = app.wanted.count.unwrap_or(0) as usize;
        for rule in app.unmodelled.iter().filter(|_| count > 0) {
            given.unmodelled.add(rule, id, count);
        }
    }
    Ok(apps)
}

/// Recursively adds the apps in `json`, which is inside the group `parent`. The recursion is
/// bounded by the JSON parser's depth limit.
fn collect(json: &Value, parent: &str, apps: &mut BTreeMap<Arc<str>, App>) -> Result<(), String> {
    if let Some(list) = json.as_array() {
        return list.iter().try_for_each(|one| collect(one, parent, apps));
    }
    let own = json["id"].as_str().unwrap_or_default();
    let id = match own.starts_with('/') {
        true => own.to_owned(),
        false => format!("{parent}/{own}"),
    };
    let id = id.trim_end_matches('/');
    let inner = ["app", "apps", "pods", "groups"].map(|key| &json[key]);
    if inner.iter().any(|inner| !inner.is_null()) {
        let mut inner = inner.into_iter().filter(|inner| !inner.is_null());
        return inner.try_for_each(|inner| collect(inner, id, apps));
    }
    let keys = "cpus mem cmd args instances container containers";
    if json.is_object() && keys.split(' ').all(|key| json[key].is_null()) {
        // The object has none of the keys of an app or a pod, so treat it as an empty group.
        return Ok(());
    }
    if own.trim_matches('/').is_empty() {
        return Err("an app of Marathon needs an id".to_owned());
    }
    let app = App::of(json, id).map_err(|why| format!("{id}: {why}"))?;
    match apps.insert(Arc::from(id), app) {
        Some(_) => Err(format!("{id} is defined twice")),
        None => Ok(()),
    }
}

fn items(list: &Value) -> &[Value] {
    list.as_array().map_or(&[], Vec::as_slice)
}

fn text(value: &Value) -> String {
    let text = value.as_str();
    text.map_or_else(|| value.to_string(), str::to_owned)
}

/// Whether the planner needs the value at this path, such as `/containers(0)/resources/mem`.
fn is_needed(path: &str) -> bool {
    let keys: Vec<&str> = path
        .split('/')
        .skip(1)
        .filter_map(|key| key.split('(').next())
        .collect();
    let keys = keys.trim_prefix(&["scheduling", "placement"]);
    matches!(
        keys,
        ["cpus" | "mem" | "disk" | "gpus" | "instances" | "role"]
            | ["constraints", ..]
            | ["scaling", "instances"]
            | ["executorResources", _]
            | ["containers", "resources", _]
            | [.., "volumes", "persistent", "size"]
    )
}

impl App {
    fn of(json: &Value, id: &str) -> Result<App, String> {
        let read = read::lenient(json);
        if let Some(problem) = read.problems.iter().find(|one| is_needed(&one.path)) {
            return Err(format!("{}: {}", problem.path, problem.message));
        }
        let mut app = App::of_definition(&read.app)?;
        app.wanted.application = Arc::from(id);
        if read.app.is_step() {
            // It needs capacity only for a moment of each deployment.
            app.wanted.count = Some(0);
        }
        app.name_if(read.has_external_volumes, "external volumes");
        let tasks = items(&json["tasks"]).iter();
        app.tasks = tasks
            .map(|one| (text(&one["id"]), text(&one["host"])))
            .collect();
        Ok(app)
    }

    fn of_definition(definition: &Definition) -> Result<App, String> {
        // The pattern has no `..`, so that a new field fails to compile until it is either modelled
        // or explicitly ignored.
        let Definition {
            instances,
            constraints,
            role,
            accepted_roles,
            every_agent,
            disk_constraints,
            // The resource fields are ignored here, because `set_shape` handles them.
            cpus: _,
            mem: _,
            disk: _,
            gpus: _,
            pod: _,
            container: _,
            // The function `host_ports` handles the next three fields.
            network: _,
            ports: _,
            require_ports: _,
            // These do not decide where a task fits.
            id: _,
            cmd: _,
            args: _,
            user: _,
            env: _,
            executor: _,
            fetch: _,
            health_checks: _,
            readiness_checks: _,
            dependencies: _,
            labels: _,
            backoff: _,
            upgrade: _,
            kill_selection: _,
            unreachable: _,
            kill_grace: _,
            linux: _,
            tty: _,
            secrets: _,
            rollout: _,
            autoscale: _,
            check: _,
            limits: _,
            has_group_role: _,
            routing: _,
            backup: _,
            naming: _,
            lifecycle: _,
            conventions: _,
            pins: _,
        } = definition;
        if *instances > INSTANCES_MAX {
            return Err(format!("instances must be at most {INSTANCES_MAX}"));
        }
        let mut app = App::default();
        let ports = host_ports(definition);
        app.set_shape(definition, ports.len())?;
        app.wanted.count = Some(i64::from(*instances));
        for constraint in constraints {
            app.add_constraint(&constraint.to_string())?;
        }
        if ports.iter().any(|port| *port != 0) {
            // Two instances on the same host cannot bind the same fixed port.
            app.add_constraint("hostname:UNIQUE")?;
            app.unmodelled
                .insert("whether a fixed host port is offered and free");
        }
        app.set_role(role.as_ref(), accepted_roles);
        app.name_if(*every_agent, "an instance on every agent");
        app.name_if(!disk_constraints.is_empty(), "constraints of volumes");
        Ok(app)
    }

    fn name_if(&mut self, applies: bool, rule: &'static str) {
        self.unmodelled.extend(applies.then_some(rule));
    }

    fn set_shape(&mut self, definition: &Definition, ports: usize) -> Result<(), String> {
        let amounts = match &definition.pod {
            Some(pod) => pod.total_amounts(),
            None => TaskAmounts {
                cpus: definition.cpus,
                mem: definition.mem,
                disk: definition.disk,
                gpus: definition.gpus,
            },
        };
        let mut disk = amounts.disk.to_f64();
        for (_, volume) in definition.persistent_volumes() {
            disk += volume.size_mib as f64;
            self.has_volume = true;
            self.name_if(volume.disk != DiskKind::Root, "separate disks");
        }
        let cpus = amounts.cpus.to_f64().max(Dimension::Cpu.shown(1));
        let mem = amounts.mem.to_f64();
        let gpus = amounts.gpus;
        let shape = format!("cpus={cpus},mem={mem}MB,disk={disk},gpus={gpus},ports={ports}");
        self.wanted = shape.parse()?;
        Ok(())
    }

    fn add_constraint(&mut self, written: &str) -> Result<(), String> {
        let constraint = written
            .parse::<Constraint>()
            .map_err(|why| why.to_string())?;
        if !self.wanted.constraints.contains(&constraint) {
            self.wanted.constraints.push(constraint);
        }
        Ok(())
    }

    fn set_role(&mut self, role: Option<&Role>, accepted: &[Role]) {
        let reserved = accepted.iter().find(|role| !role.is_any());
        if let Some(role) = role.or(reserved) {
            self.wanted.role = Arc::from(role.as_str());
        }
        let takes_both = reserved.is_some() && accepted.iter().any(Role::is_any);
        let is_narrow = !accepted.is_empty() && !takes_both && !self.wanted.role.is_empty();
        self.name_if(is_narrow, "acceptedResourceRoles");
    }
}

/// The ports that an instance takes on its host. 0 stands for any free one.
fn host_ports(app: &Definition) -> Vec<u16> {
    let host_port = |port: &Port| match app.network {
        Network::Host if app.pod.is_none() && app.require_ports => Some(port.service_port),
        Network::Host | Network::Bridge => port.host_port.or(Some(0)),
        // On a network of containers, a port is mapped only if it names a host port.
        Network::Named(_) | Network::None => port.host_port,
    };
    app.ports.iter().filter_map(host_port).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;
    use tepui_plan::cluster::Running;

    fn document(json: &Value) -> Document {
        Document::new("in", json.to_string().into_bytes()).unwrap()
    }

    #[test]
    fn the_containers_of_a_pod_count_as_one_instance() {
        let resources = json!([{ "name": "cpus", "scalar": { "value": 9 }, "role": "*" }]);
        let task = |instance: u32, container: &str| {
            let id = format!("shop_web.0000000{instance}-0000-4000-8000-000000000000_{container}");
            json!({
                "task_id": { "value": id }, "state": "TASK_RUNNING", "agent_id": { "value": "s" },
                "resources": [{ "name": "cpus", "scalar": { "value": 1 } }],
            })
        };
        let agent = json!({
            "active": true, "total_resources": resources, "agent_info": { "id": { "value": "s" } },
        });
        let tasks = [task(1, "a"), task(1, "b"), task(2, "a"), task(2, "b")];
        let state = json!({
            "get_state": { "get_agents": { "agents": [agent] }, "get_tasks": { "tasks": tasks } },
        });
        let pod = json!({
            "id": "/shop/web", "scaling": { "instances": 4 },
            "containers": [{ "name": "a" }, { "name": "b" }],
        });
        let mut inventory = Inventory::default();
        inventory.given = crate::saved(&[document(&state)]).unwrap();
        read(&[document(&pod)], &mut inventory).unwrap();
        let is_own = |one: &Running| &*one.task.application == "/shop/web";
        assert!(inventory.given.snapshot.running.iter().all(is_own));
        assert_eq!(inventory.given.arrivals.len(), 2);
    }

    #[test]
    fn only_a_value_that_the_planner_needs_must_be_valid() {
        let mappings = json!([{ "containerPort": 80, "hostPort": 80 }]);
        let mut json = json!({
            "cpus": "0.5", "instances": "2", "healthChecks": 7,
            "networks": [{ "mode": "container/bridge" }],
            "container": {
                "portMappings": mappings, "docker": { "image": "i", "portMappings": mappings },
                "volumes": [{ "external": { "name": "a" } }, { "persistent": { "size": "10" } }],
            },
        });
        let app = App::of(&json, "/Web").unwrap();
        let Shape {
            ports, disk_mib, ..
        } = app.wanted.shape;
        assert_eq!((ports, disk_mib, app.wanted.count), (1, 10, Some(2)));
        assert!(app.has_volume && app.unmodelled.contains("external volumes"));
        assert_eq!(app.wanted.constraints.len(), 1);
        json["mem"] = "much".into();
        let error = App::of(&json, "/Web").err();
        assert_eq!(error.as_deref(), Some("/mem: expected a JSON number"));
    }
}
