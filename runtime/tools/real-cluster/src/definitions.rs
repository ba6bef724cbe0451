//! Turns the definitions of a scenario's apps into those of stand-ins.

use crate::program;
use serde_json::{Map, Value, json};
use std::path::Path;
use tepui_core::frameworks::Script;
use tepui_services::App;
use tepui_sim::run::Plan;
use tepui_sim::scenario::{Apps, Deploy, Workload};

/// The keys that decide where and when tasks run. No other key is sent, so that no command, image,
/// file, volume, user or variable of the user's is ever used.
const KEPT: &str = "instances cpus mem disk gpus constraints acceptedResourceRoles role \
                    dependencies requirePorts upgradeStrategy unreachableStrategy killSelection \
                    backoffSeconds backoffFactor maxLaunchDelaySeconds taskKillGracePeriodSeconds";

/// The same for health and readiness checks.
const KEPT_OF_CHECKS: &str = "name portIndex portName gracePeriodSeconds intervalSeconds \
                              timeoutSeconds maxConsecutiveFailures delaySeconds";

pub(crate) struct Definition {
    /// As the user has defined it.
    pub app: App,
    /// The stand-in's definition, without its command.
    pub json: Value,
    /// The argument of [`program::run`].
    pub program: String,
}

/// The scenario's workload `apps`. It has at most one.
pub(crate) fn workload(plan: &Plan) -> Option<&Apps> {
    plan.scenario.workload.iter().find_map(|entry| match entry {
        Workload::Apps(apps) => Some(apps),
        _ => None,
    })
}

/// Reads the definitions of a step, or else of the workload. An error names what is not supported.
pub(crate) fn read(plan: &Plan, step: Option<&Deploy>) -> Result<Vec<Definition>, String> {
    let Some(entry) = workload(plan) else {
        return Ok(Vec::new());
    };
    let (files, inline, behave) = match step {
        Some(step) => (&step.files, &step.definitions, &step.behave),
        None => (&entry.files, &entry.definitions, &entry.behave),
    };
    let folder = Path::new(&plan.file).parent().unwrap_or(Path::new(""));
    let mut all = Vec::new();
    for source in tepui_definitions::collect(folder, files, inline)? {
        let given = &source.json;
        let named = |what: &str| format!("{}: {what}", source.origin);
        if given.get("apps").or(given.get("groups")).is_some() {
            return Err(named("a group: list its apps one by one"));
        }
        for app in tepui_definitions::apps(given)? {
            let mut lists = [behave, &entry.behave].into_iter();
            let how = lists.find_map(|list| tepui_definitions::behaviour(list, app.id.as_str()));
            let script = app.cmd.as_deref().and_then(|line| Script::parse(line).ok());
            all.push(Definition {
                json: stand_in(given, &app).map_err(named)?,
                program: program::describe(&how.unwrap_or_default(), script),
                app,
            });
        }
    }
    Ok(all)
}

fn kept(given: &Value, keys: &str) -> Value {
    let fields = given.as_object().into_iter().flatten();
    let fields = fields.filter(|(key, _)| keys.split(' ').any(|kept| kept == *key));
    let fields = fields.map(|(key, value)| (key.clone(), value.clone()));
    Map::from_iter(fields).into()
}

fn stand_in(given: &Value, app: &App) -> Result<Value, &'static str> {
    let is_mapped = app.network != App::new(app.id.clone()).network;
    if app.is_resident() {
        return Err("persistent volumes");
    } else if app.every_agent {
        return Err("an instance on every agent");
    } else if is_mapped && app.ports.iter().any(|port| port.host_port != Some(0)) {
        return Err("a port mapping without \"hostPort\": 0");
    } else if app.health_checks.iter().any(|check| check.port.is_some()) {
        return Err("a health check with \"port\": use \"portIndex\"");
    }
    let mut json = kept(given, KEPT);
    json["id"] = app.id.as_str().into();
    let ports = app.ports.iter();
    let ports = ports.map(|port| json!({ "port": port.service_port, "name": port.name }));
    json["portDefinitions"] = ports.collect();
    for key in ["healthChecks", "readinessChecks"] {
        let checks = given[key].as_array().into_iter().flatten().map(|check| {
            let mut own = kept(check, KEPT_OF_CHECKS);
            let protocol = check["protocol"].as_str().unwrap_or("HTTP");
            // A stand-in has no certificate.
            own["protocol"] = protocol.replace("HTTPS", "HTTP").into();
            if protocol == "COMMAND" {
                own["command"] = json!({ "value": program::CHECK });
            } else if protocol.contains("HTTP") {
                own["path"] = "/".into();
            }
            own
        });
        json[key] = checks.collect();
    }
    Ok(json)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(given: &Value) -> Result<Value, &'static str> {
        stand_in(given, &tepui_definitions::apps(given).unwrap()[0])
    }

    #[test]
    fn nothing_of_the_program_is_sent() {
        let mut given = json!({
            "id": "/shop", "cmd": "mine", "user": "mine", "env": { "A": "mine" }, "instances": 2,
            "fetch": [{ "uri": "file:///mine" }], "networks": [{ "mode": "container/bridge" }],
            "container": {
                "type": "DOCKER", "docker": { "image": "mine" },
                "portMappings": [{ "containerPort": 80, "hostPort": 0, "name": "web" }],
                "volumes": [{ "containerPath": "/a", "hostPath": "/mine", "mode": "RW" }],
            },
            "healthChecks": [
                { "protocol": "COMMAND", "command": { "value": "mine" }, "intervalSeconds": 30 },
                { "protocol": "MESOS_HTTPS", "path": "/mine" },
            ],
        });
        let sent = of(&given).unwrap();
        assert!(!sent.to_string().contains("mine"), "{sent}");
        let app = &tepui_definitions::apps(&sent).unwrap()[0];
        assert_eq!((app.instances, app.ports.len()), (2, 1));
        assert_eq!(app.health_checks[0].interval.as_secs(), 30);
        given["container"]["portMappings"][0]["hostPort"] = 80.into();
        assert!(of(&given).unwrap_err().contains("hostPort"));
    }
}
