//! `/metrics/snapshot` of an agent, with Mesos' names, and `/metrics` for Prometheus.

mod tasks;

use super::AgentHttp;
use super::state::used;
use crate::container::disk::Figures;
use crate::node::history::{AgentHistory, TaskEntry};
use axum::extract::State;
use axum::response::Response;
use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use tepui_core::model::TaskState;
use tepui_core::resources::Resources;
use tepui_process::access::Caller;
use tepui_process::histogram::OF_AGENT;
use tepui_process::http::metrics::{amount, of_host};
use tepui_process::http::prometheus;
use tepui_process::http::reply::{Parameters, json};

/// Handles `/metrics/snapshot`.
pub async fn snapshot(State(agent): State<AgentHttp>, asked: Parameters) -> Response {
    if let Some(refused) = tepui_process::http::reply::bad_timeout(&asked) {
        return refused;
    }
    json(&all(&agent).await, asked.jsonp())
}

/// Handles `/metrics`: returns all of the agent's metrics in Prometheus' format.
pub async fn for_prometheus(State(agent): State<AgentHttp>, caller: Caller) -> Response {
    let metrics = all(&agent).await;
    let of_tasks = tepui_spawn::spawn_blocking(move || tasks::text(&agent, &caller));
    prometheus::answer(&metrics, &OF_AGENT, &of_tasks.await.unwrap_or_default())
}

/// The values of all of the agent's metrics, by name.
pub async fn all(agent: &AgentHttp) -> BTreeMap<String, f64> {
    let inspected = agent
        .node
        .inspect(|node| (node.registered_with().is_some(), node.revocable().clone()));
    let (registered, revocable) = inspected.await.unwrap_or_default();
    let mut metrics = BTreeMap::new();
    let mut add = |name: &str, value: f64| {
        metrics.insert(name.to_owned(), value);
    };
    {
        let history = agent.history.lock();
        add("slave/registered", f64::from(u8::from(registered)));
        add(
            "slave/uptime_secs",
            history
                .started_at
                .elapsed()
                .map_or(0.0, |age| age.as_secs_f64()),
        );
        add("slave/frameworks_active", history.frameworks.len() as f64);
        of_executors(&history, &mut add);
        of_tasks(&history, &mut add);
        of_resources(&history, &revocable, &mut add);
        let counts = &history.counts;
        add("slave/valid_status_updates", counts.valid_updates as f64);
        add(
            "slave/invalid_status_updates",
            counts.invalid_updates as f64,
        );
        add(
            "slave/valid_framework_messages",
            counts.valid_messages as f64,
        );
        add("slave/container_launch_errors", counts.launch_errors as f64);
        add("slave/executors_preempted", counts.preempted as f64);
        add(
            "containerizer/fetcher/task_fetches_succeeded",
            counts.fetches_succeeded as f64,
        );
        add(
            "containerizer/fetcher/task_fetches_failed",
            counts.fetches_failed as f64,
        );
    }
    // Mesos' tools expect these metrics, but this agent does not count the events: most of them
    // cannot happen here.
    for name in NEVER {
        add(name, 0.0);
    }
    let (total, used) = agent.executors.settings().fetcher.cache_bytes();
    add("containerizer/fetcher/cache_size_total_bytes", total as f64);
    add("containerizer/fetcher/cache_size_used_bytes", used as f64);
    of_disk(&agent.disk, &mut add);
    add("slave/recovery_time_secs", agent.recovery_secs);
    of_host(&mut add);
    metrics
}

const NEVER: [&str; 8] = [
    "containerizer/mesos/container_destroy_errors",
    "containerizer/mesos/provisioner/bind/remove_rootfs_errors",
    "containerizer/mesos/provisioner/remove_container_errors",
    "resource_provider_manager/events/disconnect",
    "resource_provider_manager/events/subscribe",
    "resource_provider_manager/subscribed",
    "slave/invalid_framework_messages",
    "slave/recovery_errors",
];

fn of_disk(figures: &Figures, add: &mut impl FnMut(&str, f64)) {
    for (name, figure) in [
        ("gc/path_removals_failed", &figures.failed),
        ("gc/path_removals_pending", &figures.pending),
        ("gc/path_removals_succeeded", &figures.succeeded),
        (
            "slave/executor_directory_max_allowed_age_secs",
            &figures.max_age_secs,
        ),
    ] {
        add(name, figure.load(Ordering::Relaxed) as f64);
    }
}

fn of_executors(history: &AgentHistory, add: &mut impl FnMut(&str, f64)) {
    let mut registering = 0.0;
    let mut running = 0.0;
    let mut terminating = 0.0;
    for executor in history.executors() {
        let place = match (executor.terminating, executor.pid) {
            (true, _) => &mut terminating,
            (false, None) => &mut registering,
            (false, Some(_)) => &mut running,
        };
        *place += 1.0;
    }
    add("slave/executors_registering", registering);
    add("slave/executors_running", running);
    add("slave/executors_terminating", terminating);
    add(
        "slave/executors_terminated",
        history.counts.executors_terminated as f64,
    );
}

fn of_tasks(history: &AgentHistory, add: &mut impl FnMut(&str, f64)) {
    let mut living: BTreeMap<TaskState, f64> = BTreeMap::new();
    for task in history
        .executors()
        .flat_map(|executor| executor.tasks.values())
    {
        *living.entry(TaskEntry::state(task)).or_default() += 1.0;
    }
    let living = |state| living.get(&state).copied().unwrap_or(0.0);
    add("slave/tasks_staging", living(TaskState::Staging));
    add("slave/tasks_starting", living(TaskState::Starting));
    add("slave/tasks_running", living(TaskState::Running));
    add("slave/tasks_killing", living(TaskState::Killing));
    let ended = |state| history.counts.ended(state) as f64;
    add("slave/tasks_finished", ended(TaskState::Finished));
    add("slave/tasks_failed", ended(TaskState::Failed));
    add("slave/tasks_killed", ended(TaskState::Killed));
    add("slave/tasks_lost", ended(TaskState::Lost));
    add("slave/tasks_gone", ended(TaskState::Gone));
}

fn of_resources(history: &AgentHistory, revocable: &Resources, add: &mut impl FnMut(&str, f64)) {
    let used = used(history);
    let all = history
        .info
        .as_ref()
        .map(|info| info.resources.clone())
        .unwrap_or_default();
    let all = all.checked_add(revocable).unwrap_or(all);
    for name in ["cpus", "gpus", "mem", "disk"] {
        for (infix, revocable) in [("", false), ("revocable_", true)] {
            // The sum of an empty iterator is -0.0. Adding 0.0 makes it 0.0.
            let total = amount(&all, name, revocable) + 0.0;
            let used = amount(&used, name, revocable) + 0.0;
            let share = if total > 0.0 { used / total } else { 0.0 };
            add(&format!("slave/{name}_{infix}total"), total);
            add(&format!("slave/{name}_{infix}used"), used);
            add(&format!("slave/{name}_{infix}percent"), share);
        }
    }
}
