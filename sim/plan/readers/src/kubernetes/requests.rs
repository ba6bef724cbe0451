//! Computes the resources that a pod requests from its node, in the same way as the Kubernetes
//! scheduler.

use super::objects::{Container, ContainerStatus, Object, Requirements, Status};
use super::{MIB, is_gpu};
use std::collections::BTreeMap;
use tepui_core::placement::{Shape, WHOLE_GPU_MILLI};
use tepui_plan::input::texts::AMOUNT_MAX;

/// Requested amounts in thousandths, by resource name.
pub(super) type Requests<'a> = BTreeMap<&'a str, i64>;

/// The effective requests of a pod: the most that it needs at any time, plus its overhead.
pub(super) fn effective(pod: &Object) -> Requests<'_> {
    let status = &pod.status;
    let pod = &pod.spec;
    let mut running = Requests::new();
    let mut peak = Requests::new();
    for container in &pod.init_containers {
        // A sidecar keeps running beside all containers that start after it.
        if container.restart_policy == "Always" {
            let own = held(container, &status.init_container_statuses, status);
            add(&mut running, own.into_iter());
            continue;
        }
        let mut starting = running.clone();
        add(&mut starting, of_container(&container.resources));
        raise(&mut peak, starting);
    }
    for container in &pod.containers {
        let own = held(container, &status.container_statuses, status);
        add(&mut running, own.into_iter());
    }
    raise(&mut running, peak);
    for (name, limit) in &pod.resources.limits {
        running.entry(name).or_insert(limit.0);
    }
    let whole_pod = pod.resources.requests.iter();
    running.extend(whole_pod.map(|(name, amount)| (name.as_str(), amount.0)));
    let overhead = pod.overhead.iter();
    add(
        &mut running,
        overhead.map(|(name, amount)| (name.as_str(), amount.0)),
    );
    running
}

/// What a running container holds. During a resize in place, that is the larger of its old and its
/// new requests, unless the node can never grant the new ones.
fn held<'a>(container: &'a Container, all: &'a [ContainerStatus], pod: &Status) -> Requests<'a> {
    let mut requests: Requests<'a> = of_container(&container.resources).collect();
    let Some(status) = all.iter().find(|one| one.name == container.name) else {
        return requests;
    };
    let mut granted = Requests::new();
    for amounts in [&status.resources.requests, &status.allocated_resources] {
        let amounts = amounts
            .iter()
            .map(|(name, amount)| (name.as_str(), amount.0));
        raise(&mut granted, amounts.collect());
    }
    let mut conditions = pod.conditions.iter();
    let is_infeasible = pod.resize == "Infeasible"
        || conditions.any(|one| one.r#type == "PodResizePending" && one.reason == "Infeasible");
    if is_infeasible {
        requests.extend(granted);
    } else {
        raise(&mut requests, granted);
    }
    requests
}

/// The requests of one container. For a resource that has a limit but no request, the limit counts
/// as the request.
fn of_container(resources: &Requirements) -> impl Iterator<Item = (&str, i64)> {
    let limits = resources
        .limits
        .iter()
        .filter(|(name, _)| !resources.requests.contains_key(*name));
    let all = resources.requests.iter().chain(limits);
    all.map(|(name, amount)| (name.as_str(), amount.0))
}

fn add<'a>(sum: &mut Requests<'a>, more: impl Iterator<Item = (&'a str, i64)>) {
    for (name, amount) in more {
        let sum = sum.entry(name).or_default();
        *sum = sum.saturating_add(amount);
    }
}

fn raise<'a>(most: &mut Requests<'a>, other: Requests<'a>) {
    for (name, amount) in other {
        let most = most.entry(name).or_default();
        *most = amount.max(*most);
    }
}

/// Converts Kubernetes resource requests to a task shape in the planner's units, rounding up. The
/// number of GPUs is limited later, by the inventory.
pub(super) fn shape(requests: &Requests<'_>) -> Shape {
    let up = |milli: i64, unit: i64| (milli / unit + i64::from(milli % unit > 0)).min(AMOUNT_MAX);
    let amount = |name: &str, unit| requests.get(name).map_or(0, |milli| up(*milli, unit));
    let gpus: i64 = requests
        .iter()
        .filter(|(name, _)| is_gpu(name))
        .map(|(_, milli)| up(*milli, 1000))
        .sum();
    Shape {
        cpu_milli: amount("cpu", 1),
        memory_mib: amount("memory", MIB),
        disk_mib: amount("ephemeral-storage", MIB),
        ports: 1,
        gpus: u32::try_from(gpus).unwrap_or(u32::MAX),
        gpu_milli: if gpus > 0 { WHOLE_GPU_MILLI } else { 0 },
        ..Shape::default()
    }
}
