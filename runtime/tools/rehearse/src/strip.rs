//! Reduces pages and definitions to what decides where and when tasks run.
//!
//! Only listed keys are kept, so a secret in any other key, also in a future one, cannot reach a
//! copy, a scenario or a page.

use serde_json::{Map, Value, json};
use tepui_core::resources::Scalar;
use tepui_plan::input::{APPLICATION_LABEL, COST_LABEL};
use tepui_services::{App, Rollout};
use tepui_workload::{Constraint, Port, TaskAmounts};

/// Replaces every command.
pub const PROGRAM: &str = "program";

// In a pattern, 1 keeps a value, a text replaces it, and an object applies to an object or to each
// item of a list.

const AGENT: &str = r#"{"id":1,"hostname":1,"active":1,"deactivated":1,"attributes":1,
    "resources":1,"used_resources":1,"reserved_resources":1}"#;

const RESOURCE: &str = r#"{"name":1,"scalar":1,"ranges":1,"reservations":{"role":1},
    "disk":{"persistence":{},"source":{}},"revocable":{}}"#;

const FRAMEWORK: &str = r#"{"id":1,"name":1,"role":1,"roles":1,
    "executors":{"executor_id":1,"slave_id":1,"resources":1},
    "tasks":{"id":1,"name":1,"slave_id":1,"executor_id":1,"state":1,"resources":1,"role":1,
        "labels":1}}"#;

const ROLE: &str = r#"{"name":1,"weight":1,"quota":{"guarantee":1,"limit":1}}"#;

const APP: &str = r#"{"id":1,"instances":1,"cpus":1,"mem":1,"disk":1,"gpus":1,"role":1,
    "constraints":1,"acceptedResourceRoles":1,"dependencies":1,"killSelection":1,
    "upgradeStrategy":{"minimumHealthCapacity":1,"maximumOverCapacity":1},"unreachableStrategy":1,
    "backoffSeconds":1,"backoffFactor":1,"maxLaunchDelaySeconds":1,"taskKillGracePeriodSeconds":1,
    "ports":1,"requirePorts":1,"portDefinitions":{"port":1,"name":1,"protocol":1},
    "networks":{"mode":1,"name":1},"ipAddress":{"networkName":1},
    "labels":{"TEPUI_EVERY_AGENT":1,"MARATHON_SINGLE_INSTANCE_APP":1},
    "rollout":{"deadlineSeconds":1,"autoRevert":1,"canaries":1,"autoPromoteSeconds":1,
        "minUptimeSeconds":1},
    "autoscale":{"minInstances":1,"maxInstances":1,"cpu":1,"requestsPerSecond":1},
    "healthChecks":{"protocol":1,"path":"/","command":{"value":"check"},"portIndex":1,"port":1,
        "gracePeriodSeconds":1,"intervalSeconds":1,"timeoutSeconds":1,"delaySeconds":1,
        "maxConsecutiveFailures":1},
    "readinessChecks":{"name":1,"portName":1,"intervalSeconds":1,"timeoutSeconds":1},
    "container":{"type":1,
        "volumes":{"containerPath":1,"mode":1,"persistent":{"size":1}},
        "portMappings":{"containerPort":1,"hostPort":1,"servicePort":1,"name":1,"protocol":1},
        "docker":{"image":"image","network":1,
            "portMappings":{"containerPort":1,"hostPort":1,"servicePort":1,"name":1,"protocol":1}
        }}}"#;

const JOB: &str = r#"{"name":1,"cpus":1,"mem":1,"disk":1,"constraints":1,"disabled":1}"#;

fn pattern(text: &str) -> Value {
    serde_json::from_str(text).expect("the patterns are valid JSON")
}

fn keep(value: &Value, pattern: &Value) -> Value {
    match (value, pattern) {
        (Value::Array(items), Value::Object(_)) => {
            items.iter().map(|item| keep(item, pattern)).collect()
        }
        (Value::Object(keys), Value::Object(wanted)) => {
            let keys = keys.iter().filter(|(_, value)| !value.is_null());
            let kept =
                keys.filter_map(|(key, own)| Some((key.clone(), keep(own, wanted.get(key)?))));
            Value::Object(kept.collect())
        }
        (_, Value::Number(_)) => value.clone(),
        (_, Value::String(_)) => pattern.clone(),
        _ => Value::Null,
    }
}

/// The items of a list. Any other value has none.
pub fn items(list: &Value) -> &[Value] {
    list.as_array().map_or(&[], Vec::as_slice)
}

/// The items of the list at `pointer`, to change them.
pub fn items_at<'a>(value: &'a mut Value, pointer: &str) -> &'a mut [Value] {
    let list = value.pointer_mut(pointer).and_then(Value::as_array_mut);
    list.map_or(&mut [], Vec::as_mut_slice)
}

fn retain(value: &mut Value, pointer: &str, wanted: &dyn Fn(&Value) -> bool) {
    if let Some(Value::Array(list)) = value.pointer_mut(pointer) {
        list.retain(wanted);
    }
}

/// What the planner reads of a master's `/state`, `/slaves` and `/roles`, as one page.
pub fn pages([state, slaves, roles]: &[Value; 3]) -> Value {
    let (resource, mut agent) = (pattern(RESOURCE), pattern(AGENT));
    agent["unreserved_resources_full"] = resource.clone();
    agent["used_resources_full"] = resource.clone();
    let agents = items(&slaves["slaves"]).iter().map(|whole| {
        let by_role = whole["reserved_resources_full"].as_object().into_iter();
        let by_role = by_role
            .flatten()
            .map(|(role, all)| (role.clone(), keep(all, &resource)));
        let mut kept = keep(whole, &agent);
        if let Some(keys) = kept.as_object_mut() {
            let by_role: Map<_, _> = by_role.collect();
            keys.insert("reserved_resources_full".into(), by_role.into());
        }
        kept
    });
    let mut frameworks = keep(&state["frameworks"], &pattern(FRAMEWORK));
    let is_read = |label: &Value| label["key"] == APPLICATION_LABEL || label["key"] == COST_LABEL;
    for framework in items_at(&mut frameworks, "") {
        for task in items_at(framework, "/tasks") {
            retain(task, "/labels", &is_read);
        }
    }
    let mut page = json!({ "roles": keep(&roles["roles"], &pattern(ROLE)) });
    (page["slaves"], page["frameworks"]) = (agents.collect(), frameworks);
    page
}

/// A function that strips the definition of an app, and sets its command.
pub fn apps() -> impl Fn(&Value, &str) -> Value {
    let pattern = pattern(APP);
    move |definition, command| {
        let mut app = keep(definition, &pattern);
        retain(&mut app, "/container/volumes", &|one| {
            one["persistent"].is_object()
        });
        if let Some(keys) = app.as_object_mut() {
            keys.insert("cmd".into(), command.into());
        }
        app
    }
}

/// Gives a stripped definition the instances and the rollout of `app`, and no `autoscale`.
pub fn settle(definition: &mut Value, app: &App) {
    let Some(keys) = definition.as_object_mut() else {
        return;
    };
    keys.retain(|key, _| key != "autoscale" && key != "rollout");
    keys.insert("instances".into(), app.instances.into());
    let rollout = app.rollout;
    if rollout != Rollout::default() {
        let mut rules = json!({
            "deadlineSeconds": rollout.deadline.map(|time| time.as_secs_f64()),
            "autoPromoteSeconds": rollout.auto_promote.map(|time| time.as_secs_f64()),
            "minUptimeSeconds": rollout.min_uptime.map(|time| time.as_secs_f64()),
            "autoRevert": rollout.auto_revert, "canaries": rollout.canaries,
        });
        (rules.as_object_mut().into_iter()).for_each(|keys| keys.retain(|_, one| !one.is_null()));
        keys.insert("rollout".into(), rules);
    }
}

/// An app that is placed and replaced like the pod `app`, which was read from `pod`. It has the
/// resources of all containers, and the health check that begins last.
pub fn pod_as_app(pod: &Value, app: &App) -> Value {
    let scheduling = &pod["scheduling"];
    let parts = app.pod.iter().flat_map(|pod| {
        let containers = pod.containers.iter().map(|one| one.amounts);
        containers.chain([pod.executor])
    });
    let sum = |amount: fn(TaskAmounts) -> Scalar| {
        let amounts = parts.clone().map(amount);
        amounts.fold(Scalar::ZERO, Scalar::saturating_add).to_f64()
    };
    let gpus = parts
        .clone()
        .map(|one| one.gpus)
        .fold(0, u32::saturating_add);
    let ports = Port::needed(&app.ports);
    let checks = app.health_checks.iter().max_by_key(|one| one.delay);
    let checks = checks.map(|one| {
        json!({
            "protocol": "COMMAND", "command": { "value": "check" },
            "delaySeconds": one.delay.as_secs(), "gracePeriodSeconds": one.grace_period.as_secs(),
            "intervalSeconds": one.interval.as_secs(), "timeoutSeconds": one.timeout.as_secs(),
            "maxConsecutiveFailures": one.max_consecutive_failures,
        })
    });
    let volumes = app.persistent_volumes().into_iter().map(|(name, space)| {
        json!({ "containerPath": name, "mode": "RW", "persistent": { "size": space.size_mib } })
    });
    json!({
        "id": app.id.as_str(), "instances": app.instances, "labels": pod["labels"],
        "rollout": pod["rollout"], "autoscale": pod["autoscale"],
        "cpus": sum(|one| one.cpus), "mem": sum(|one| one.mem), "disk": sum(|one| one.disk),
        "gpus": gpus, "healthChecks": Vec::from_iter(checks),
        "portDefinitions": Value::from_iter(ports.iter().map(|port| json!({ "port": port }))),
        "requirePorts": ports.iter().any(|port| *port != 0),
        "container": { "type": "MESOS", "volumes": Value::from_iter(volumes) },
        "constraints": Value::from_iter(app.constraints.iter().map(Constraint::parts)),
        "acceptedResourceRoles": scheduling["placement"]["acceptedResourceRoles"],
        "upgradeStrategy": scheduling["upgrade"], "killSelection": scheduling["killSelection"],
        "unreachableStrategy": scheduling["unreachableStrategy"],
        "backoffSeconds": app.backoff.first.as_secs_f64(),
        "backoffFactor": app.backoff.factor.to_f64(),
        "maxLaunchDelaySeconds": app.backoff.max.as_secs_f64(),
    })
}

/// A function that strips the definition of a job. Without its schedule, the job runs once.
pub fn jobs() -> impl Fn(&Value) -> Value {
    let pattern = pattern(JOB);
    move |definition| {
        let mut job = keep(definition, &pattern);
        if let Some(keys) = job.as_object_mut() {
            keys.insert("command".into(), PROGRAM.into());
        }
        job
    }
}
