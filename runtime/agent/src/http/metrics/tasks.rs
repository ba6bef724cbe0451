//! The Prometheus metrics of each running task, beside what it has requested.

use crate::container::statistics::{Detail, VolumeStatus};
use crate::http::AgentHttp;
use crate::http::state::{statistics_of, statistics_rights};
use crate::node::history::ExecutorEntry;
use tepui_core::access::{Action, Object};
use tepui_core::model::FrameworkInfo;
use tepui_core::resources::Resources;
use tepui_http::server::prometheus::{head, sample};
use tepui_mesos::v1::ResourceStatistics;
use tepui_process::access::Caller;
use tepui_process::access::objects::Owner;

const MIB: f64 = (1 << 20) as f64;

/// One executor's container. It runs one task, or all containers of one instance of a pod.
struct Row<'a> {
    labels: Vec<(&'static str, String)>,
    requested: Resources,
    used: &'a ResourceStatistics,
    volumes: Vec<VolumeStatus>,
}

struct Metric {
    name: &'static str,
    kind: &'static str,
    help: &'static str,
    value: fn(&Row<'_>) -> Option<f64>,
}

const METRICS: [Metric; 7] = [
    Metric {
        name: "tepui_task_cpu_seconds_total",
        kind: "counter",
        help: "The CPU time that the task has used.",
        value: |row| Some(row.used.cpus_user_time_secs? + row.used.cpus_system_time_secs?),
    },
    Metric {
        name: "tepui_task_cpu_throttled_seconds_total",
        kind: "counter",
        help: "How long the task has waited because of its CPU limit.",
        value: |row| row.used.cpus_throttled_time_secs,
    },
    Metric {
        name: "tepui_task_cpu_requested_cores",
        kind: "gauge",
        help: "The CPUs that the task has requested.",
        value: |row| Some(row.requested.scalar("cpus").to_f64()),
    },
    Metric {
        name: "tepui_task_memory_usage_bytes",
        kind: "gauge",
        help: "The memory that the task uses, including cached files.",
        value: |row| Some(row.used.mem_total_bytes.or(row.used.mem_rss_bytes)? as f64),
    },
    Metric {
        name: "tepui_task_memory_rss_bytes",
        kind: "gauge",
        help: "The task's anonymous memory, which the kernel cannot reclaim.",
        value: |row| Some(row.used.mem_rss_bytes? as f64),
    },
    Metric {
        name: "tepui_task_memory_requested_bytes",
        kind: "gauge",
        help: "The memory that the task has requested.",
        value: |row| Some(row.requested.scalar("mem").to_f64() * MIB),
    },
    Metric {
        name: "tepui_task_memory_limit_bytes",
        kind: "gauge",
        help: "The task's memory limit.",
        value: |row| Some(row.used.mem_limit_bytes? as f64),
    },
];

impl Row<'_> {
    fn sample(&self, name: &str, volume: Option<&str>, value: f64) -> String {
        let own = self.labels.iter().map(|(label, text)| (*label, &**text));
        let labels = Vec::from_iter(own.chain(volume.map(|id| ("volume", id))));
        sample(name, &labels, &value)
    }
}

/// The metrics of the tasks that `caller` would also see in `/monitor/statistics`. Blocks.
pub fn text(agent: &AgentHttp, caller: &Caller) -> String {
    if !caller.may(
        Action::GetEndpoints,
        &Object::endpoint("/monitor/statistics"),
    ) {
        return String::new();
    }
    let history = agent.visible(&statistics_rights(caller), &[Action::ViewContainers]);
    let statistics = statistics_of(agent, &history, Detail::Brief);
    let mut rows = Vec::new();
    for (framework_id, framework) in &history.frameworks {
        let info = framework.info.as_deref();
        for executor in framework.executors.values() {
            let Some(used) = statistics.get(&executor.container_id) else {
                continue;
            };
            let name = info.map(|info| info.name.clone()).unwrap_or_default();
            let mut labels = Vec::from_iter(app_of(info, executor).map(|app| ("app", app)));
            labels.extend([
                ("framework", name),
                ("framework_id", framework_id.to_string()),
                ("task", executor.info.executor_id.to_string()),
            ]);
            let requested = executor.needs().share().requested;
            let mut volumes = Vec::new();
            if requested.iter().any(|item| item.kind.volume().is_some()) {
                volumes = agent.executors.volume_statuses(&requested);
            }
            volumes.extend(agent.executors.statuses_of_mounts(executor));
            rows.push(Row {
                labels,
                requested,
                used,
                volumes,
            });
        }
    }
    of_containers(&rows) + &of_volumes(&rows)
}

/// The app that an executor belongs to, if any.
fn app_of(info: Option<&FrameworkInfo>, executor: &ExecutorEntry) -> Option<String> {
    let task = &executor.tasks.values().next()?.info;
    let work = Owner::stamped(info?).task(task);
    if let Some(app) = work.object().app {
        return Some(app.to_owned());
    }
    // In a secure cluster, other frameworks must not be able to add to an app's metrics.
    if tepui_http::secure::is_on() {
        return None;
    }
    // In an insecure cluster, no principal identifies the scheduler of apps.
    let command = task.command.as_ref().unwrap_or(&executor.info.command);
    let mut variables = command.environment.iter();
    let (_, app) = variables.find(|(name, _)| name == "MARATHON_APP_ID")?;
    Some(app.clone())
}

fn of_containers(rows: &[Row<'_>]) -> String {
    let mut text = String::new();
    for metric in METRICS {
        text += &head(metric.name, metric.kind, Some(metric.help));
        for row in rows {
            text.extend((metric.value)(row).map(|value| row.sample(metric.name, None, value)));
        }
    }
    text
}

fn of_volumes(rows: &[Row<'_>]) -> String {
    const USED: &str = "tepui_task_volume_used_bytes";
    const SIZE: &str = "tepui_task_volume_size_bytes";
    let mut used = head(USED, "gauge", Some("The used space of a task's volume."));
    let mut sizes = head(SIZE, "gauge", Some("The size of a task's volume."));
    for row in rows {
        for volume in &row.volumes {
            let id = Some(volume.id.as_str());
            if !volume.is_unsized {
                sizes += &row.sample(SIZE, id, volume.size_bytes as f64);
            }
            if let Some(bytes) = volume.used_bytes {
                used += &row.sample(USED, id, bytes as f64);
            }
        }
    }
    used + &sizes
}
