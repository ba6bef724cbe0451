//! Reads Marathon's definitions: an app, a pod, a group, a list of them, or an answer of its API.

use crate::{Document, Inventory};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tepui_core::placement::{Dimension, Shape};
use tepui_plan::PlanError;
use tepui_plan::cluster::{Constraint, Task};
use tepui_plan::input::files::check_count;
use tepui_plan::input::{Given, Wanted, texts};

/// The most instances of one app.
const INSTANCES_MAX: f64 = 1e6;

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
    // A master's answers and the planner's own files have such keys, too.
    let others = "slaves frameworks slave_id framework_id get_agents machines applications";
    document.is_json() && (is_app || has_any("apps")) && !has_any(others)
}

/// The apps of a document as a release; `None` if it has no definitions of Marathon. Rules that are
/// not modelled are added to `given`.
///
/// # Errors
/// If a definition is invalid.
pub fn read_release(
    document: &Document,
    given: &mut Given,
) -> Result<Option<Vec<Wanted>>, PlanError> {
    if crate::nomad::recognises(document) {
        return Err(document.wrong("a job of Nomad is no --release: add it with --tasks"));
    }
    if !recognises(document) {
        return Ok(None);
    }
    let apps = apps(std::slice::from_ref(document), given)?.into_values();
    let wanted = apps.map(|app| app.wanted);
    let wanted: Vec<Wanted> = wanted.filter(|one| one.count != Some(0)).collect();
    match wanted.is_empty() {
        true => Err(document.wrong("it has no app with instances")),
        false => Ok(Some(wanted)),
    }
}

pub(crate) fn read(documents: &[Document], inventory: &mut Inventory) -> Result<(), PlanError> {
    let apps = apps(documents, &mut inventory.given)?;
    // A master's pages list the tasks of these apps already. Their ids begin with that of the app.
    let prefix = |id: &Arc<str>| (id[1..].replace('/', "_"), Arc::clone(id));
    let prefixes: BTreeMap<String, Arc<str>> = apps.keys().map(prefix).collect();
    let mut known: BTreeMap<&str, BTreeSet<String>> = BTreeMap::new();
    for running in &mut inventory.given.snapshot.running {
        let name = &running.task.name;
        let mut ends = name.rmatch_indices('.');
        if let Some((id, end)) = ends.find_map(|(end, _)| Some((prefixes.get(&name[..end])?, end)))
        {
            // Each container of a pod is a task, with the id of the instance before its name.
            let instance = name[end + 1..].split('.').next().unwrap_or_default();
            known.entry(id).or_default().insert(instance.to_owned());
            running.task.application = Arc::clone(id);
            running.pinned |= apps[id].has_volume;
        }
    }
    for (id, app) in &apps {
        let wrong = |why| PlanError::Mismatch(format!("{id}: {why}"));
        let demand = app.wanted.demand(&mut inventory.models, "");
        let demand = demand.map_err(wrong)?;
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
        // Nearly every app has a port, and most lists of machines have no such column.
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

/// Adds the apps in `json`, which lies in the group `parent`. The JSON parser limits the depth.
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
        // An empty group.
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

/// A number, which Marathon also accepts in quotes.
fn number(json: &Value, key: &str, default: f64) -> Result<f64, String> {
    if json[key].is_null() {
        return Ok(default);
    }
    let number = text(&json[key]).parse().ok();
    let number = number.filter(|number| (0.0..=1e9).contains(number));
    number.ok_or_else(|| format!("{key} is {}: it must be a number from 0 to 1e9", json[key]))
}

impl App {
    fn of(json: &Value, id: &str) -> Result<App, String> {
        let mut app = App::default();
        let containers = items(&json["containers"]);
        let is_pod = !containers.is_empty();
        // Each part has its defaults for cpus, mem and disk.
        let mut parts = vec![(json, [1.0, 128.0, 0.0])];
        if is_pod {
            parts = vec![(&json["executorResources"], [0.1, 32.0, 10.0])];
            parts.extend(containers.iter().map(|one| (&one["resources"], [0.0; 3])));
        }
        let mut sums = [0.0; 4];
        for (part, defaults) in parts {
            for (at, key) in ["cpus", "mem", "disk", "gpus"].into_iter().enumerate() {
                sums[at] += number(part, key, defaults.get(at).copied().unwrap_or(0.0))?;
            }
        }
        let volumes = items(&json["container"]["volumes"]).iter();
        for volume in volumes.chain(items(&json["volumes"])) {
            sums[2] += number(&volume["persistent"], "size", 0.0)?;
            app.has_volume |= volume["persistent"].is_object();
            let kind = volume["persistent"]["type"].as_str();
            app.name_if(matches!(kind, Some("mount" | "path")), "separate disks");
            app.name_if(volume["external"].is_object(), "external volumes");
        }
        let ports = host_ports(json);
        let [cpus, mem, disk, gpus] = sums;
        let (cpus, count) = (cpus.max(Dimension::Cpu.shown(1)), ports.len());
        let shape = format!("cpus={cpus},mem={mem}MB,disk={disk},gpus={gpus},ports={count}");
        app.wanted = shape.parse()?;
        let count = number(
            if is_pod { &json["scaling"] } else { json },
            "instances",
            1.0,
        )?;
        if count > INSTANCES_MAX {
            return Err(format!("instances must be at most {INSTANCES_MAX}"));
        }
        app.wanted.count = Some(count as i64);
        app.wanted.application = Arc::from(id);
        let rules = if is_pod {
            &json["scheduling"]["placement"]
        } else {
            json
        };
        app.add_rules(rules, &json["role"], ports.contains(&true))?;
        let tasks = items(&json["tasks"]).iter();
        app.tasks = tasks
            .map(|one| (text(&one["id"]), text(&one["host"])))
            .collect();
        Ok(app)
    }

    fn name_if(&mut self, applies: bool, rule: &'static str) {
        self.unmodelled.extend(applies.then_some(rule));
    }

    fn add_rules(&mut self, json: &Value, role: &Value, is_bound: bool) -> Result<(), String> {
        let written = items(&json["constraints"]).iter().map(|one| {
            let of_pod = ["fieldName", "operator", "value"].map(|key| &one[key]);
            let parts = items(one).iter().chain(of_pod);
            let parts: Vec<String> = parts.filter(|part| !part.is_null()).map(text).collect();
            parts.join(":")
        });
        // Two instances cannot bind one port.
        for written in written.chain(is_bound.then(|| "hostname:UNIQUE".to_owned())) {
            let constraint = written.parse::<Constraint>();
            let constraint = constraint.map_err(|why| why.to_string())?;
            if !self.wanted.constraints.contains(&constraint) {
                self.wanted.constraints.push(constraint);
            }
        }
        self.name_if(is_bound, "whether a fixed host port is offered and free");
        let accepted = items(&json["acceptedResourceRoles"]);
        let reserved = accepted.iter().find(|role| *role != "*");
        if let Some(role) = role.as_str().or(reserved.and_then(Value::as_str)) {
            self.wanted.role = texts::role(role)?;
        }
        let takes_both = reserved.is_some() && accepted.iter().any(|role| role == "*");
        let is_narrow = !accepted.is_empty() && !takes_both && !self.wanted.role.is_empty();
        self.name_if(is_narrow, "acceptedResourceRoles");
        Ok(())
    }
}

/// For each port that an instance takes on its host, whether its number is fixed.
fn host_ports(json: &Value) -> Vec<bool> {
    let is_fixed = |port: &Value| port.as_u64().is_some_and(|port| port > 0);
    let (container, docker) = (&json["container"], &json["container"]["docker"]);
    let mode = json["networks"][0]["mode"].as_str();
    let mode = mode.or(docker["network"].as_str());
    let mode = mode.or(json["ipAddress"].is_object().then_some("container"));
    let is_host = matches!(mode, None | Some("host" | "HOST"));
    if is_host && json["containers"].is_null() {
        let is_required = json["requirePorts"] == true;
        let lists = [&json["portDefinitions"], &json["ports"]];
        let Some(ports) = lists.into_iter().find_map(Value::as_array) else {
            return vec![false];
        };
        let is_fixed = |one: &Value| is_required && (is_fixed(one) || is_fixed(&one["port"]));
        return ports.iter().map(is_fixed).collect();
    }
    let of_pod = items(&json["containers"])
        .iter()
        .map(|one| &one["endpoints"]);
    let lists = [&container["portMappings"], &docker["portMappings"]];
    let ports = lists.into_iter().chain(of_pod).flat_map(items);
    // On a network of containers, a port is mapped only if it names a host port.
    let maps_all = is_host || matches!(mode, Some("container/bridge" | "BRIDGE"));
    let mapped = ports.filter(|port| maps_all || !port["hostPort"].is_null());
    mapped.map(|port| is_fixed(&port["hostPort"])).collect()
}
