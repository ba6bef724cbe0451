//! The state of a pod, of its instances and of their containers.

use super::{Object, Timestamp, pod, task};
use tepui_apps::{AppView, Failure, Health, Pod, Task};
use tepui_core::model::TaskState;
use tepui_core::resources::Role;
use tepui_core::time::Wall;
use tepui_workload::{Network, Port, TaskAmounts};

/// Writes Marathon's `PodStatus`. `why` is the reason if the pod's instances do not match its
/// definition. `role` is the scheduler's role.
pub fn status(json: &mut Object<'_>, view: &AppView, why: Option<&str>, role: &Role) {
    let app = &view.definition.app;
    let tasks = || view.tasks.values();
    let is_complete = app.every_agent || view.tasks.len() == view.instances as usize;
    let is_stable = is_complete && tasks().all(|task| state(task) == "STABLE");
    json.put("id", app.id.as_str());
    json.object("spec", |json| pod::definition(json, &view.definition));
    json.put("status", if is_stable { "STABLE" } else { "DEGRADED" });
    json.put_some("message", why);
    let changes = tasks().map(|task| changed_at(task));
    times(json, changes.fold(view.definition.version.0, Wall::max));
    json.objects("instances", tasks(), |json, one| {
        instance_status(json, one, role);
    });
    json.objects(
        "terminationHistory",
        view.last_failure.as_deref(),
        termination,
    );
}

/// Writes Marathon's three timestamps. Only changes are stored, so all three are the time of the
/// last change.
fn times(json: &mut Object<'_>, at: Wall) {
    for key in ["statusSince", "lastUpdated", "lastChanged"] {
        json.put(key, Timestamp(at));
    }
}

fn changed_at(task: &Task) -> Wall {
    let changes = task.containers.iter().map(|own| own.since);
    changes.fold(task.staged_at, Wall::max)
}

fn state(task: &Task) -> &'static str {
    let is_healthy = task.health.iter().all(|health| health.alive == Some(true));
    match task.state() {
        TaskState::Staging | TaskState::Starting => "STAGING",
        TaskState::Running if is_healthy => "STABLE",
        TaskState::Running | TaskState::Unreachable => "DEGRADED",
        _ => "TERMINAL",
    }
}

fn termination(json: &mut Object<'_>, failure: &Failure) {
    json.put("instanceID", failure.task_id.as_str());
    // Marathon's schema requires this field, but earlier releases did not record it.
    json.put(
        "startedAt",
        Timestamp(failure.started_at.unwrap_or(failure.at)),
    );
    json.put("terminatedAt", Timestamp(failure.at));
    json.put("message", &failure.message);
}

fn instance_status(json: &mut Object<'_>, task: &Task, role: &Role) {
    let app = &task.definition.app;
    json.put("id", task.id.as_str());
    json.put("status", state(task));
    times(json, changed_at(task));
    json.put("agentHostname", &task.agent.hostname);
    json.put("agentId", task.agent.id.as_str());
    json.put_some("agentRegion", task.agent.field("@region"));
    json.put_some("agentZone", task.agent.field("@zone"));
    json.put("role", app.role.as_ref().unwrap_or(role).as_str());
    let amounts = TaskAmounts {
        cpus: app.cpus,
        mem: app.mem,
        disk: app.disk,
        gpus: app.gpus,
    };
    pod::resources(json, amounts);
    // Name the network only if the pod has exactly one. Agents report the addresses of all networks
    // in one list, so with several networks it is unknown which address belongs to which.
    let name = match &app.network {
        Network::Named(all) if all.len() == 1 => Some(&all[0].name),
        _ => None,
    };
    let addresses = Some(&task.ip_addresses).filter(|all| !all.is_empty());
    json.objects("networks", addresses, |json, addresses| {
        json.put_some("name", name);
        json.put("addresses", addresses);
    });
    let version = task.definition.version;
    json.put(
        "specReference",
        format!("/v2/pods{}::versions/{version}", app.id),
    );
    task::local_volumes(json, task);
    if let Some(pod) = &app.pod {
        containers(json, task, pod);
    }
}

fn health_of<'a>(task: &'a Task, pod: &Pod, index: usize) -> Option<&'a Health> {
    task.health.get(pod.health_check_of(index)?)
}

fn containers(json: &mut Object<'_>, task: &Task, pod: &Pod) {
    let app = &task.definition.app;
    let assigned = Port::assigned(&app.ports, &task.host_ports);
    let all = task.members().zip(&task.containers).enumerate();
    json.objects(
        "containers",
        all,
        |json, (index, ((own, task_id), status))| {
            json.put("name", &own.name);
            json.put("containerId", task_id.as_str());
            json.put("status", task.container_state(status).name());
            times(json, status.since);
            pod::resources(json, own.amounts);
            let health = health_of(task, pod, index);
            let alive = health.and_then(|health| health.alive);
            json.objects("conditions", health, |json, health| {
                let at = health
                    .last_success
                    .max(health.last_failure)
                    .unwrap_or(status.since);
                json.put("name", "healthy");
                json.put("value", (alive == Some(true)).to_string());
                json.put_some(
                    "reason",
                    if alive == Some(true) {
                        None
                    } else {
                        health.last_failure_cause.as_ref()
                    },
                );
                json.put("lastUpdated", Timestamp(at));
                json.put("lastChanged", Timestamp(at));
            });
            let checked = pod
                .health_check_of(index)
                .and_then(|check| app.health_checks[check].port_index);
            json.objects("endpoints", pod.ports_of(index), |json, port| {
                json.put("name", app.ports[port].name.as_deref().unwrap_or_default());
                json.put_some("allocatedHostPort", assigned[port]);
                if checked == Some(port as u32) {
                    json.put_some("healthy", alive);
                }
            });
            task::check_result(json, status.check);
            if status.state.is_over() {
                json.object("termination", |json| json.put("message", &status.message));
            }
        },
    );
}

/// Reports the containers of a pod's instance. Empty for the task of an app.
pub fn containers_of(task: &Task) -> Vec<tepui_api::schedulers::Container> {
    let Some(pod) = &task.definition.app.pod else {
        return Vec::new();
    };
    let mut containers = Vec::new();
    for (index, ((own, task_id), status)) in task.members().zip(&task.containers).enumerate() {
        containers.push(tepui_api::schedulers::Container {
            name: own.name.clone(),
            task_id: task_id.to_string(),
            state: task.container_state(status).name().into(),
            healthy: health_of(task, pod, index).and_then(|health| health.alive),
            message: Some(status.message.clone()).filter(|text| !text.is_empty()),
        });
    }
    containers
}

/// Writes Marathon's `Instance`, which is the response to a kill request.
pub fn instance(json: &mut Object<'_>, task: &Task) {
    json.put("instanceId", task.id.as_str());
    json.object("agentInfo", |json| {
        json.put("host", &task.agent.hostname);
        json.put("agentId", task.agent.id.as_str());
    });
    json.object("state", |json| {
        json.put("condition", task::condition(task.state()));
        json.put("since", Timestamp(changed_at(task)));
        json.put_some("activeSince", task.started_at.map(Timestamp));
        json.put_some("healthy", task.is_healthy());
    });
    json.put("runSpecVersion", Timestamp::from(task.definition.version));
}
