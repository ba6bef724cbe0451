//! Settings that Marathon 1.9 accepts without an effect. Each is dropped with a hint.

use super::Field;
use alloc::vec::Vec;
use tepui_apps::{App, HealthCheck, HealthProtocol};
use tepui_workload::{ContainerKind, Network};

/// Removes the ignored settings from `app`, each with a hint. Call this after all other fields were
/// read.
pub fn drop_from(json: &Field<'_>, app: &mut App) {
    let id = app.id.clone();
    let say = |holds: bool, text: &str| {
        if holds {
            json.hint(&id, text);
        }
    };
    say(
        !json.at("executorResources").is_empty(),
        "executorResources is ignored: add them to cpus, mem and disk",
    );
    say(
        !json.at("ipAddress").at("groups").is_empty(),
        "ipAddress.groups is ignored: use the labels of the network",
    );
    let residency = json.at("residency");
    let behaviors = [("WAIT_FOREVER", false), ("RELAUNCH_AFTER_TIMEOUT", true)];
    say(
        residency.at("taskLostBehavior").choice(&behaviors) == Some(true) && app.is_resident(),
        "taskLostBehavior is WAIT_FOREVER here: a task can only run where its volumes are",
    );
    say(
        residency.object().is_some() && !app.is_resident(),
        "residency is ignored, because the app has no persistent volume",
    );
    for check in &mut app.health_checks {
        say(
            check.port.is_some() && check.port_index.take().is_some(),
            "the portIndex of a health check is ignored, because the check has a port",
        );
    }
    say(
        drop_further_checks(&mut app.health_checks),
        "only its first COMMAND or MESOS_* health check counts: agents run one for each task",
    );
    let Some(container) = &mut app.container else {
        return;
    };
    match container.kind {
        ContainerKind::Docker => say(
            core::mem::take(&mut app.tty),
            "tty is ignored, because the container's type is not MESOS",
        ),
        ContainerKind::Mesos => {
            say(
                core::mem::take(&mut container.privileged),
                "privileged is ignored, because the container's type is not DOCKER",
            );
            say(
                !core::mem::take(&mut container.parameters).is_empty(),
                "parameters is ignored, because the container's type is not DOCKER",
            );
        }
    }
    // Repeat these hints only if the request contains the container, and not when it only scales
    // the app. They follow the rules of Docker Engine, which runs nothing on the cluster network.
    if !json.at("container").is_missing() && !app.network.is_cluster() {
        let mut mapped = app.ports.iter().filter(|port| port.host_port.is_some());
        let maps_ports = app.network != Network::Host && mapped.next().is_some();
        json.hint_at_obstacles(&id, container, maps_ports);
    }
}

/// Of the health checks that the agent runs, drops all but the first, because Mesos runs only one
/// per task. Marathon accepts additional ones if they are command checks or duplicates. Returns
/// whether a check was dropped.
fn drop_further_checks(checks: &mut Vec<HealthCheck>) -> bool {
    let by_agent = checks.iter().filter(|check| check.protocol.is_by_agent());
    let mut probes = by_agent.filter(|check| check.protocol != HealthProtocol::Command);
    let first = probes.next();
    // If the agent's HTTP or TCP checks differ from each other, drop nothing, so that the scheduler
    // rejects the app.
    if probes.any(|other| Some(other) != first) {
        return false;
    }
    let count = checks.len();
    let mut has_one = false;
    checks.retain(|check| !check.protocol.is_by_agent() || !core::mem::replace(&mut has_one, true));
    checks.len() < count
}
