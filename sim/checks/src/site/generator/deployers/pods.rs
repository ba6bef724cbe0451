//! Converts an app to a pod. The pod's `main` container does what the app's task would do.

use crate::operator::model::Verdict;
use crate::site::Context;
use std::time::Duration;
use tepui_apps::{
    App, AppView, ContainerStatus, HealthCheck, HealthProtocol, Pod, PodContainer, PodMount,
    PodVolume, PodVolumeSource, Task,
};
use tepui_core::executor::{HealthPolicy, Watch};
use tepui_core::model::TaskState;
use tepui_core::resources::{Resources, Scalar};
use tepui_sim::replicated::{Process, Program};

/// The id suffix of the sidecar container, which has no port.
pub(crate) const SIDE: &str = "_side";

/// Converts the app to a pod. Call [`arrange`] afterwards.
pub(crate) fn convert(app: &mut App) {
    let main = PodContainer::new("main");
    let side = PodContainer::new("side");
    let mut pod = Pod::new(vec![main, side]);
    pod.containers[0].port_count = 1;
    pod.containers[1].cmd = Some("sleep infinity".into());
    pod.containers[1].amounts.cpus = pod.executor.cpus;
    for (name, _) in app.persistent_volumes() {
        let volume = name.clone();
        let path = name.clone();
        let read_only = false;
        (pod.containers[0].mounts).push(PodMount {
            volume,
            path,
            read_only,
        });
        let source = PodVolumeSource::Persistent;
        pod.volumes.push(PodVolume { name, source });
    }
    app.ports[0].name = Some("www".into());
    // Remove the app's health checks. In a pod, health checks are run by the agent, but the
    // simulated users answer only checks that the scheduler runs.
    app.health_checks.clear();
    app.pod = Some(Box::new(pod));
}

/// Gives the `side` container a health check, which its executor runs.
pub(crate) fn check_side(app: &mut App) {
    if let Some(pod) = &mut app.pod {
        pod.containers[1].has_health_check = true;
        app.health_checks = vec![HealthCheck {
            protocol: HealthProtocol::Command,
            command: Some("true".into()),
            delay: Duration::ZERO,
            ..HealthCheck::default()
        }];
    }
}

/// Whether the process belongs to a `side` container with a health check. `app` is the definition
/// of its pod.
pub(crate) fn is_checked_side(process: &Process, app: &App) -> bool {
    let is_side = process.task.task_id.as_str().ends_with(SIDE);
    is_side && app.pod.is_some() && !app.health_checks.is_empty()
}

/// A program that passes its health check for as long as it runs.
pub(crate) fn healthy_program() -> Program {
    let health = HealthPolicy {
        delay: Duration::ZERO,
        interval: Duration::from_secs(10),
        start_interval: None,
        grace: Duration::ZERO,
        failures_max: 3,
    };
    Program {
        exit: None,
        healthy: Duration::ZERO..Duration::MAX,
        stops_after: Duration::ZERO,
        watch: Watch {
            health: Some(health),
            ..Watch::default()
        },
        check_timeout: Duration::from_secs(1),
    }
}

/// Checks that a pod instance no longer counts as healthy once the leader shows that its container
/// with the health check has exited.
pub(crate) fn checks_end_with_containers(cx: &mut Context<'_>, view: &AppView) -> Verdict {
    for task in view.tasks.values() {
        let has_ended = task
            .containers
            .get(1)
            .is_some_and(|side| side.state.is_over());
        if !has_ended || task.health.is_empty() {
            continue;
        }
        cx.probe("services.checked-container-ended");
        if task.is_healthy() == Some(true) {
            let found = format!("{} is healthy without its checked container", task.id);
            return Err(("services.checks-end-with-containers", found));
        }
    }
    Ok(())
}

/// If the app is a pod, moves the command and the CPUs of a new build from the app's fields into
/// the pod.
pub(crate) fn arrange(app: &mut App) {
    if let Some(pod) = &mut app.pod {
        let others = pod.executor.cpus.saturating_add(pod.executor.cpus);
        pod.containers[0].amounts.cpus = app.cpus.saturating_sub(others);
        pod.containers[0].cmd = app.cmd.take();
    }
}

pub(crate) fn set_memory(app: &mut App, mem: Scalar) {
    match &mut app.pod {
        Some(pod) => pod.containers[0].amounts.mem = mem,
        None => app.mem = mem,
    }
}

/// The process of the task or, for a pod, the processes of all its containers. `None` if one of
/// them is not running. A `side` container without a health check is skipped if it has finished
/// successfully.
pub(crate) fn processes<'a>(cx: &Context<'a>, task: &Task) -> Option<Vec<&'a Process>> {
    let mut ids: Vec<_> = task.members().map(|(_, id)| id).collect();
    let has_finished = |side: &ContainerStatus| side.state == TaskState::Finished;
    if task.containers.get(1).is_some_and(has_finished) && task.health.is_empty() {
        ids.truncate(1);
    }
    ids.extend(ids.is_empty().then(|| task.id.clone()));
    ids.iter().map(|id| cx.processes().get(id)).collect()
}

/// All resources that an instance uses while it runs.
pub(crate) fn resources(cx: &Context<'_>, task: &Task) -> Option<Resources> {
    let all = processes(cx, task)?;
    let executor = all[0].task.executor.iter().map(|one| &one.resources);
    let mut parts = executor.chain(all.iter().map(|one| &one.task.resources));
    let sum = parts.try_fold(Resources::EMPTY, |sum, part| sum.checked_add(part));
    Some(sum.expect("they are parts of one offer").unallocated())
}
