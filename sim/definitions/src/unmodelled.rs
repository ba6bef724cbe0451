//! Warns about the keys of apps and jobs that have an effect on a cluster, but none in a run.
//!
//! The patterns have no `..`, so that a new key does not compile until it is sorted here. Keys that
//! only set up the program get no warning, because `behave` replaces the program.

use tepui_apps::{App, Routing};
use tepui_jobs::{Job, Trigger};
use tepui_workload::ResourceLimits;

fn hint(name: &str, keys: &[(&str, bool)]) -> Option<String> {
    let set = keys.iter().filter(|(_, is_set)| *is_set);
    let set = Vec::from_iter(set.map(|(key, _)| *key));
    (!set.is_empty()).then(|| format!("{name}: not simulated: {}", set.join(", ")))
}

pub(crate) fn of_app(app: &App, has_balancers: bool) -> Option<String> {
    #[rustfmt::skip]
    let App {
        id, executor, container, fetch, check, limits, routing, backup,
        // The program.
        cmd: _, args: _, user: _, env: _, linux: _, tty: _, secrets: _,
        // The real scheduler applies these.
        cpus: _, mem: _, disk: _, gpus: _, network: _, ports: _, require_ports: _, constraints: _,
        accepted_roles: _, health_checks: _, every_agent: _, instances: _, role: _,
        readiness_checks: _, dependencies: _, labels: _, backoff: _, upgrade: _, kill_selection: _,
        unreachable: _, kill_grace: _, rollout: _, disk_constraints: _, has_group_role: _, pod: _,
        naming: _, lifecycle: _, conventions: _, pins: _,
        // It has a hint of its own.
        autoscale: _,
    } = app;
    #[rustfmt::skip]
    let Routing {
        published, allowed, is_open, response_timeout, idle_timeout, drain_timeout,
    } = routing;
    let has_domains = published.iter().any(|one| one.site().is_some());
    let has_tcp = published.iter().any(|one| one.site().is_none());
    let timeout = response_timeout.or(*idle_timeout).or(*drain_timeout);
    let enforces_size = (container.as_ref()).is_some_and(|one| one.options.enforces_volume_size);
    let keys = [
        ("allowFrom", *is_open || !allowed.is_empty()),
        ("backup", backup.is_some()),
        ("check", check.is_some()),
        ("enforceVolumeSize", enforces_size),
        ("executor", !executor.is_empty() && executor != "//cmd"),
        ("fetch", !fetch.is_empty()),
        (
            "publish (without `balancers`)",
            has_domains && !has_balancers,
        ),
        ("resourceLimits", *limits != ResourceLimits::default()),
        ("tcpPort", has_tcp),
        ("timeouts", timeout.is_some()),
    ];
    hint(id.as_str(), &keys)
}

pub(crate) fn of_job(job: &Job) -> Option<String> {
    #[rustfmt::skip]
    let Job {
        name, trigger, uris, fetch, executor, network_group,
        // The program, and descriptions.
        command: _, shell: _, arguments: _, environment: _, user: _, container: _, secrets: _,
        executor_flags: _, task_data: _, data_processing: _, owner: _, owner_name: _,
        description: _, epsilon_text: _, retry_delay_text: _,
        // The real scheduler applies these.
        after: _, network: _, constraints: _, cpus: _, mem: _, disk: _, gpus: _, epsilon: _,
        retries: _, retry_delay: _, time_limit: _, catch_up: _, on_lost: _, disabled: _,
        concurrent: _, is_async: _, soft_error: _, high_priority: _, revocable: _, on_preempted: _,
        conventions: _, limits: _,
        // The hint about `networkGroup` covers this.
        segments: _,
    } = job;
    let keys = [
        ("executor", !executor.is_empty()),
        ("fetch", !fetch.is_empty() || !uris.is_empty()),
        (
            "manual (nothing starts the job)",
            matches!(trigger, Trigger::Manual),
        ),
        ("networkGroup", network_group.is_some()),
    ];
    hint(name.as_str(), &keys)
}
