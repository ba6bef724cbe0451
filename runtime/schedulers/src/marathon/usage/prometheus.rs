//! The Prometheus metrics of each app and named volume, from the leader's latest round.

use super::{AppState, Latest, Usage, now, subject};
use std::sync::Arc;
use tepui_core::access::{Action, Object, Rights, Verb};
use tepui_http::server::prometheus::{head, sample};
use tepui_process::access::Caller;
use tepui_usage_history::{AppSample, Fit, InstanceSample, Resource};

const MIB: f64 = (1 << 20) as f64;

struct Row<'a> {
    id: &'a str,
    state: &'a AppState,
    sample: &'a AppSample,
}

impl Row<'_> {
    /// The sum over the instances that have a value. `None` if there is no such instance.
    fn sum(&self, value: fn(&InstanceSample) -> Option<f32>) -> Option<f64> {
        let values = self.sample.instances.iter().filter_map(value);
        values.map(f64::from).reduce(|sum, one| sum + one)
    }

    fn running(&self) -> f64 {
        self.sample.instances.len() as f64
    }
}

struct Metric {
    name: &'static str,
    kind: &'static str,
    help: &'static str,
    value: fn(&Row<'_>) -> Option<f64>,
}

const METRICS: [Metric; 9] = [
    Metric {
        name: "tepui_app_instances_wanted",
        kind: "gauge",
        help: "The number of instances that the app should have.",
        value: |row| Some(row.state.wanted.into()),
    },
    Metric {
        name: "tepui_app_instances_running",
        kind: "gauge",
        help: "The number of running instances.",
        value: |row| Some(row.running()),
    },
    Metric {
        name: "tepui_app_instances_ready",
        kind: "gauge",
        help: "The number of instances that pass their health and readiness checks.",
        value: |row| Some(row.state.ready as f64),
    },
    Metric {
        name: "tepui_app_cpu_usage_cores",
        kind: "gauge",
        help: "The CPUs that all instances use.",
        value: |row| row.sum(|one| one.cpus),
    },
    Metric {
        name: "tepui_app_cpu_requested_cores",
        kind: "gauge",
        help: "The CPUs that the app requests for all running instances.",
        value: |row| Some(row.running() * row.state.definition.app.cpus.to_f64()),
    },
    Metric {
        name: "tepui_app_memory_usage_bytes",
        kind: "gauge",
        help: "The memory that all instances use, including cached files.",
        value: |row| Some((row.sum(|one| one.mem)? * MIB).round()),
    },
    Metric {
        name: "tepui_app_memory_requested_bytes",
        kind: "gauge",
        help: "The memory that the app requests for all running instances.",
        value: |row| Some(row.running() * row.state.definition.app.mem.to_f64() * MIB),
    },
    Metric {
        name: "tepui_app_restarts_total",
        kind: "counter",
        help: "The tasks that have stopped unexpectedly under this leader.",
        value: |row| Some(row.state.restarts as f64),
    },
    Metric {
        name: "tepui_app_requests_per_second",
        kind: "gauge",
        help: "The requests that all load balancers forward to the app.",
        value: |row| row.sample.requests.map(f64::from),
    },
];

impl Usage {
    /// The metrics of the apps that `caller`'s permissions cover.
    pub(in crate::marathon) fn prometheus(&self, caller: &Caller) -> String {
        // As on agents, the permission to read metrics covers the usage of the caller's own apps.
        let mut rights = caller.rights().clone();
        rights.may.push(Verb::View);
        let latest = Arc::clone(&self.0.latest.lock());
        let apps = latest.samples.iter().zip(latest.states.values());
        let rows = apps.map(|((id, sample), state)| Row { id, state, sample });
        let mut rows = Vec::from_iter(rows);
        rows.retain(|row| rights.allows(Action::ViewApps, &Object::app(row.id)));
        let mut text = String::new();
        for metric in METRICS {
            text += &head(metric.name, metric.kind, Some(metric.help));
            for row in &rows {
                if let Some(value) = (metric.value)(row) {
                    text += &sample(metric.name, &[("app", row.id)], &value);
                }
            }
        }
        text += &of_named_volumes(&latest, &rights);
        text + &of_instances(&rows) + &of_volumes(&rows) + &self.of_verdicts(&rows)
    }

    fn of_verdicts(&self, rows: &[Row<'_>]) -> String {
        const NAME: &str = "tepui_app_request_mismatch";
        let help = "1 if the app requests far more or far less of a resource than it uses.";
        let mut text = head(NAME, "gauge", Some(help));
        let now = now().as_secs();
        for row in rows {
            let subject = subject(&row.state.definition);
            let verdicts = self.0.history.lock().verdicts(&subject, now);
            for verdict in verdicts {
                let fit = match verdict.fit {
                    Fit::TooHigh => "too_high",
                    Fit::TooLow => "too_low",
                    Fit::Fits | Fit::TooLittleData => continue,
                };
                let resource = match verdict.resource {
                    Resource::Cpus => "cpus",
                    Resource::Mem => "mem",
                };
                let labels = [("app", row.id), ("resource", resource), ("fit", fit)];
                text += &sample(NAME, &labels, &1);
            }
        }
        text
    }
}

fn of_instances(rows: &[Row<'_>]) -> String {
    const NAME: &str = "tepui_app_task_requests_per_second";
    let help = "The requests that all load balancers forward to one task.";
    let mut text = head(NAME, "gauge", Some(help));
    for row in rows {
        for instance in &row.sample.instances {
            if let Some(rate) = instance.requests {
                let labels = [("app", row.id), ("task", instance.task_id.as_str())];
                text += &sample(NAME, &labels, &rate);
            }
        }
    }
    text
}

fn of_volumes(rows: &[Row<'_>]) -> String {
    const USED: &str = "tepui_app_volume_used_bytes";
    const SIZE: &str = "tepui_app_volume_size_bytes";
    let mut used = head(USED, "gauge", Some("The used space of an app's volume."));
    let mut sizes = head(SIZE, "gauge", Some("The size of an app's volume."));
    for row in rows {
        for volume in &row.sample.volumes {
            let labels = [
                ("app", row.id),
                ("host", volume.host.as_str()),
                ("path", volume.path.as_str()),
                ("volume", volume.id.as_str()),
            ];
            used += &sample(USED, &labels, &(f64::from(volume.used) * MIB));
            sizes += &sample(SIZE, &labels, &(f64::from(volume.size) * MIB));
        }
    }
    used + &sizes
}

fn of_named_volumes(latest: &Latest, rights: &Rights) -> String {
    const USED: &str = "tepui_volume_used_bytes";
    const SIZE: &str = "tepui_volume_size_bytes";
    let mut used = head(USED, "gauge", Some("The used space of a named volume."));
    let mut sizes = head(
        SIZE,
        "gauge",
        Some("The size of a named volume that has one."),
    );
    for (id, own) in &latest.named_volumes {
        if !rights.allows(Action::ViewApps, &Object::app(&id.guarded_name())) {
            continue;
        }
        let name = id.shown();
        for volume in &own.volumes {
            let labels = [("host", volume.host.as_str()), ("name", name.as_str())];
            used += &sample(USED, &labels, &(f64::from(volume.used) * MIB));
            if volume.size > 0.0 {
                sizes += &sample(SIZE, &labels, &(f64::from(volume.size) * MIB));
            }
        }
    }
    used + &sizes
}
