//! Writes tasks in the JSON format of Marathon's API.

use super::{Object, Timestamp, pod_status};
use std::fmt::Write;
use tepui_api::schedulers::{InstanceIdentity, Report, Service};
use tepui_apps::{App, AppView, Health, KillCause, ReadinessResult, Task};
use tepui_core::ids::TaskId;
use tepui_core::model::TaskState;
use tepui_formats::TaskIdParts;
use tepui_workload::{CheckResult, Container};

/// Writes a task. `current` is its app's latest definition, whose service ports may have changed
/// without a restart.
pub fn task(json: &mut Object<'_>, task: &Task, current: &App, with_tepui: bool) {
    let own = &*task.definition.app;
    json.put("id", task.id.as_str());
    json.put("appId", own.id.as_str());
    json.put("host", &task.agent.hostname);
    json.put("slaveId", task.agent.id.as_str());
    json.put("state", task.state().name());
    json.put("ports", &task.host_ports);
    let served = if task.is_outdated { own } else { current };
    json.values("servicePorts", served.service_ports());
    ip_addresses(json, task);
    json.put("stagedAt", Timestamp(task.staged_at));
    json.put_some("startedAt", task.started_at.map(Timestamp));
    json.put("version", Timestamp::from(task.definition.version));
    json.objects(
        "healthCheckResults",
        health_results(task),
        |json, result| {
            health(json, task, result);
        },
    );
    check_result(json, task.check);
    local_volumes(json, task);
    if with_tepui {
        json.object("tepui", |json| service(task).write(json));
    }
}

/// The results of all health checks, or none. Load balancers route to a task if all listed results
/// are healthy, so a partial list would mislead them.
pub fn health_results(task: &Task) -> &[Health] {
    match task.health.iter().any(|health| health.alive.is_some()) {
        true => &task.health,
        false => &[],
    }
}

pub fn check_result(json: &mut Object<'_>, result: Option<CheckResult>) {
    let Some(result) = result else { return };
    json.object("checkResult", |json| match result {
        CheckResult::Http(code) => json.object("http", |json| json.put("statusCode", code)),
        CheckResult::Tcp(passed) => json.object("tcp", |json| json.put("succeeded", passed)),
        CheckResult::Command(code) => json.object("command", |json| json.put("exitCode", code)),
    });
}

pub fn local_volumes(json: &mut Object<'_>, task: &Task) {
    if let Some(reservation) = &task.reservation {
        let volumes = task
            .definition
            .app
            .container
            .iter()
            .flat_map(Container::persistent_volumes);
        json.objects(
            "localVolumes",
            volumes.enumerate(),
            |json, (index, (path, _))| {
                json.put("persistenceId", format!("{reservation}.{index}"));
                json.put("containerPath", path);
                json.put("runSpecId", task.definition.app.id.as_str());
                // The key of a reservation is the id of its first task, which ends with a UUID.
                json.put("uuid", reservation.rsplit('.').next());
            },
        );
    }
}

pub fn ip_addresses(json: &mut Object<'_>, task: &Task) {
    json.objects("ipAddresses", &task.ip_addresses, |json, address| {
        json.put("ipAddress", address);
        json.put(
            "protocol",
            if address.contains(':') {
                "IPv6"
            } else {
                "IPv4"
            },
        );
    });
}

/// Converts a task id to an instance id in the format of Marathon 1.4: the task `web.UUID` has the
/// instance id `web.marathon-UUID`.
pub fn instance_id(task_id: &TaskId) -> String {
    match TaskIdParts::parse(task_id.as_str()) {
        Some(parts) => format!("{}.marathon-{}", parts.flat_app_id, parts.uuid),
        None => task_id.as_str().to_owned(),
    }
}

/// The id of a task's instance. For a pod, this is the id used to kill it.
pub fn instance_of(task: &Task) -> String {
    match task.containers.is_empty() {
        true => instance_id(&task.id),
        false => task.id.to_string(),
    }
}

fn health(json: &mut Object<'_>, task: &Task, health: &Health) {
    json.put("alive", health.alive == Some(true));
    json.put("consecutiveFailures", health.consecutive_failures);
    json.put("firstSuccess", health.first_success.map(Timestamp));
    json.put("lastSuccess", health.last_success.map(Timestamp));
    json.put("lastFailure", health.last_failure.map(Timestamp));
    json.put("lastFailureCause", &health.last_failure_cause);
    json.put("taskId", task.id.as_str());
    json.put("instanceId", instance_of(task));
}

pub fn service(task: &Task) -> Service {
    let cause = task.kill.map(|cause| match cause {
        KillCause::Requested => "requested",
        KillCause::Scaled => "scaled",
        KillCause::Removed => "removed",
        KillCause::Replaced => "replaced",
        KillCause::Unhealthy => "unhealthy",
        KillCause::LaunchTimeout => "launchTimeout",
    });
    let app = &task.definition.app;
    let number = task.number.filter(|_| app.naming.has_identity);
    let endpoints = (0..app.ports.len()).filter_map(|index| task.endpoint(index));
    Service {
        outdated: task.is_outdated,
        ready: task.passed_readiness_check,
        healthy: task.is_healthy(),
        endpoints: endpoints
            .map(|(host, port)| format!("{host}:{port}"))
            .collect(),
        containers: pod_status::containers_of(task),
        identity: number.map(|number| InstanceIdentity {
            number,
            name: app.instance_name(number),
            dns_name: app.instance_dns_name(number),
        }),
        kill_cause: cause.map(String::from),
    }
}

pub fn readiness(json: &mut Object<'_>, result: &ReadinessResult) {
    json.put("name", &result.name);
    json.put("taskId", result.task_id.as_str());
    json.put("ready", result.ready);
    if let Some(response) = &result.last_response {
        json.object("lastResponse", |json| {
            json.put("status", response.status);
            json.put("contentType", &response.content_type);
            json.put("body", &response.body);
        });
    }
}

/// The table for HAProxy scripts. It has a line for each port of each app: the app, the service
/// port and the address of each running task, separated by tabs.
pub fn table(apps: &[AppView]) -> String {
    let mut text = String::new();
    for view in apps {
        let app = &view.definition.app;
        let running = || {
            view.tasks
                .values()
                .filter(|task| task.state() == TaskState::Running)
        };
        // Results of `write!` are ignored below, since writing to a `String` cannot fail.
        if app.ports.is_empty() {
            let _ = write!(text, "{}\t ", app.id.flat());
            running().for_each(|task| text.extend(["\t", &task.agent.hostname]));
            text.push('\n');
        }
        for (index, service_port) in app.service_ports().enumerate() {
            let _ = write!(text, "{}\t{service_port}", app.id.flat());
            for (host, port) in running().filter_map(|task| task.endpoint(index)) {
                let _ = write!(text, "\t{host}:{port}");
            }
            text.push('\n');
        }
    }
    text
}

pub fn condition(state: TaskState) -> &'static str {
    match state {
        TaskState::Staging => "Staging",
        TaskState::Starting => "Starting",
        TaskState::Running => "Running",
        TaskState::Killing => "Killing",
        TaskState::Finished => "Finished",
        TaskState::Failed => "Failed",
        TaskState::Killed => "Killed",
        TaskState::Error => "Error",
        TaskState::Dropped => "Dropped",
        TaskState::Unreachable => "Unreachable",
        TaskState::Lost | TaskState::Gone | TaskState::GoneByOperator => "Gone",
        TaskState::Unknown => "Unknown",
    }
}
