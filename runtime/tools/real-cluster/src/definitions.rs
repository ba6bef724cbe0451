//! Converts the app definitions of a scenario to definitions of stand-ins: harmless programs that
//! imitate the apps.

use crate::program;
use serde_json::Value;
use std::collections::BTreeMap;
use std::path::Path;
use tepui_apps::{App, HealthCheck, HealthProtocol, Naming, ReadinessCheck, Rollout, Routing};
use tepui_core::frameworks::Script;
use tepui_sim::run::Plan;
use tepui_sim::scenario::{Apps, Deploy, Workload};
use tepui_workload::{LinuxInfo, Network, Port, ResourceLimits, Secrets};

pub(crate) struct Definition {
    /// The app as the user defined it.
    pub app: App,
    /// The JSON definition of the stand-in app that runs in place of `app`, without its command.
    pub json: Value,
    /// The argument of [`program::run`].
    pub program: String,
}

/// Returns the scenario's workload of the kind `apps`. A scenario has at most one such workload.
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
    let directory = Path::new(&plan.file).parent().unwrap_or(Path::new(""));
    let mut all = Vec::new();
    let sources =
        tepui_definitions::collect(directory, files, inline).map_err(|error| error.to_string())?;
    for source in sources {
        let given = &source.json;
        let named = |what: &str| format!("{}: {what}", source.origin);
        if given.get("apps").or(given.get("groups")).is_some() {
            return Err(named("a group: list its apps one by one"));
        }
        for app in tepui_definitions::apps(given).map_err(|error| error.to_string())? {
            let mut lists = [behave, &entry.behave].into_iter();
            let how = lists.find_map(|list| tepui_definitions::behaviour(list, app.id.as_str()));
            if how.as_ref().is_some_and(|how| how.needs.is_some()) {
                return Err(named("`needs` in `behave`"));
            }
            let script = app.cmd.as_deref().and_then(|line| Script::parse(line).ok());
            all.push(Definition {
                json: stand_in(&app).map_err(named)?,
                program: program::describe(&how.unwrap_or_default(), script),
                app,
            });
        }
    }
    Ok(all)
}

/// Keeps only the fields that decide where and when tasks run, so that the user's commands, images,
/// files, volumes, user names and variables are never used.
fn stand_in(app: &App) -> Result<Value, &'static str> {
    let is_mapped = app.network != Network::Host;
    if app.is_resident() {
        return Err("persistent volumes");
    } else if app.has_mounts() {
        return Err("named volumes");
    } else if app.naming.has_identity {
        return Err("\"stableIdentity\"");
    } else if app.every_agent {
        return Err("an instance on every agent");
    } else if is_mapped && app.ports.iter().any(|port| port.host_port != Some(0)) {
        return Err("a port mapping without \"hostPort\": 0");
    } else if app.health_checks.iter().any(|check| check.port.is_some()) {
        return Err("a health check with \"port\": use \"portIndex\"");
    }
    let mut plain = without_program(app);
    if let Some(pod) = &app.pod {
        // One task stands in for all containers.
        let total = pod.total_amounts();
        plain.cpus = total.cpus;
        plain.mem = total.mem;
        plain.disk = total.disk;
        plain.gpus = total.gpus;
    }
    Ok(tepui_formats::write_app(&plain))
}

fn without_program(app: &App) -> App {
    let port = |port: &Port| Port {
        service_port: port.service_port,
        name: port.name.clone(),
        ..Port::default()
    };
    // No `..`, so that a new field fails to compile until it is explicitly kept or dropped.
    App {
        id: app.id.clone(),
        instances: app.instances,
        cpus: app.cpus,
        mem: app.mem,
        disk: app.disk,
        gpus: app.gpus,
        ports: app.ports.iter().map(port).collect(),
        require_ports: app.require_ports,
        constraints: app.constraints.clone(),
        accepted_roles: app.accepted_roles.clone(),
        role: app.role.clone(),
        has_group_role: app.has_group_role,
        dependencies: app.dependencies.clone(),
        health_checks: app.health_checks.iter().map(health_check).collect(),
        readiness_checks: app.readiness_checks.iter().map(readiness_check).collect(),
        backoff: app.backoff,
        upgrade: app.upgrade,
        kill_selection: app.kill_selection,
        unreachable: app.unreachable,
        kill_grace: app.kill_grace,
        cmd: None,
        args: Vec::new(),
        user: None,
        env: BTreeMap::new(),
        executor: String::new(),
        container: None,
        network: Network::Host,
        fetch: Vec::new(),
        every_agent: false,
        labels: BTreeMap::new(),
        linux: LinuxInfo::default(),
        tty: false,
        secrets: Secrets::default(),
        rollout: Rollout::default(),
        autoscale: None,
        check: None,
        limits: ResourceLimits::default(),
        disk_constraints: Vec::new(),
        pod: None,
        routing: Routing::default(),
        backup: None,
        naming: Naming::default(),
        lifecycle: tepui_apps::Lifecycle::default(),
        conventions: None,
        pins: Default::default(),
    }
}

fn health_check(check: &HealthCheck) -> HealthCheck {
    // Use HTTP instead of HTTPS for checks, because a stand-in has no certificate.
    let (protocol, path) = match check.protocol {
        HealthProtocol::Http | HealthProtocol::Https => (HealthProtocol::Http, Some("/")),
        HealthProtocol::MesosHttp | HealthProtocol::MesosHttps => {
            (HealthProtocol::MesosHttp, Some("/"))
        }
        other => (other, None),
    };
    HealthCheck {
        protocol,
        path: path.map(String::from),
        command: (protocol == HealthProtocol::Command).then(|| program::CHECK.to_owned()),
        port_index: check.port_index,
        grace_period: check.grace_period,
        interval: check.interval,
        timeout: check.timeout,
        max_consecutive_failures: check.max_consecutive_failures,
        delay: check.delay,
        ..HealthCheck::default()
    }
}

fn readiness_check(check: &ReadinessCheck) -> ReadinessCheck {
    ReadinessCheck {
        name: check.name.clone(),
        path: "/".into(),
        port_name: check.port_name.clone(),
        interval: check.interval,
        timeout: check.timeout,
        ..ReadinessCheck::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn of(given: &Value) -> Result<Value, &'static str> {
        stand_in(&tepui_definitions::apps(given).unwrap()[0])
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
