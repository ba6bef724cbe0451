//! Measures all apps once in each step of the history, while this instance is the leader.

use super::{AppState, Counts, Latest, Usage, now, subject, until_next_step};
use crate::instance::Instance;
use crate::marathon::load::agent_address;
use crate::marathon::statistics::{AGENTS_MAX, Sample, Samples, sample};
use crate::marathon::volumes::{Measurements, Monitor, Status};
use futures_util::{StreamExt, stream};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tepui_apps::{AppView, PathId, Services, Task, VolumeState, VolumeView};
use tepui_core::ids::TaskId;
use tepui_core::model::TaskState;
use tepui_usage_history::{AppSample, InstanceSample, Period, VolumeUsage};
use tokio::time::{Instant, sleep, sleep_until};

/// When a round begins within its step, so that a timer's jitter cannot move it into another step.
const OFFSET: Duration = Duration::from_secs(1);

/// The mean number of agents that are queried in a second. With more than 3,000 agents, rounds are
/// further apart than one step.
const AGENTS_PER_SECOND: u32 = 200;

/// The longest time over which the CPU usage of a task is averaged, in seconds.
const SPAN_SECONDS_MAX: f64 = 3_600.0;

const MIB: f64 = (1 << 20) as f64;

/// What the next round needs from this one.
#[derive(Default)]
struct Previous {
    /// When the round began, in seconds since 1970.
    at: Option<u64>,
    samples: Samples,
}

/// Everything that one round has read.
struct Round {
    began: Duration,
    apps: Vec<AppView>,
    volumes: Vec<VolumeView>,
    measurements: Arc<Measurements>,
    samples: Samples,
}

pub(super) async fn repeat(usage: Usage, instance: Instance<Services>, volumes: Monitor) {
    let mut previous = Previous::default();
    while instance.statuses().has_changed().is_ok() {
        sleep(until_next_step(OFFSET)).await;
        let began = Instant::now();
        if !instance.leads() {
            previous = Previous::default();
            *usage.0.latest.lock() = Arc::default();
            *usage.0.counts.lock() = Counts::default();
            continue;
        }
        let Some((round, agents)) = read(&instance, &volumes).await else {
            continue;
        };
        let recording = usage.clone();
        let recorded = tepui_spawn::spawn_blocking(move || round.record(&recording, &previous));
        previous = recorded.await.unwrap_or_default();
        sleep_until(began + Duration::from_secs(agents) / AGENTS_PER_SECOND).await;
    }
}

/// Also returns the number of agents that it has queried.
async fn read(instance: &Instance<Services>, monitor: &Monitor) -> Option<(Round, u64)> {
    let began = now();
    let framework = instance.status().framework_id.unwrap_or_default();
    let views = instance.read(|services, _| (services.apps(&PathId::root()), services.volumes()));
    let (apps, volumes) = views.await.ok()?;
    let mut agents: BTreeMap<String, Vec<TaskId>> = BTreeMap::new();
    for task in apps.iter().flat_map(running) {
        let address = agent_address(&task.agent.hostname, task.agent.port);
        agents.entry(address).or_default().push(task.id.clone());
    }
    let count = agents.len() as u64;
    let asked = stream::iter(agents).map(|(address, tasks)| sample(address, &framework, tasks));
    let mut answers = asked.buffer_unordered(AGENTS_MAX);
    let mut samples = Samples::new();
    while let Some(answer) = answers.next().await {
        match answer {
            Ok(answer) => samples.extend(answer),
            // The gap shows in the graphs, and `tepui status` reports unresponsive agents.
            Err(why) => tracing::debug!("the usage of some tasks is not measured: {why}"),
        }
    }
    let round = Round {
        began,
        apps,
        volumes,
        measurements: monitor.latest(),
        samples,
    };
    Some((round, count))
}

fn running(app: &AppView) -> impl Iterator<Item = &Arc<Task>> {
    let tasks = app.tasks.values();
    tasks.filter(|task| matches!(task.reported, TaskState::Running | TaskState::Killing))
}

/// Requests per second through all load balancers, by app id and by task id.
fn request_rates(counts: &Counts) -> BTreeMap<&str, f32> {
    let mut rates = BTreeMap::new();
    for balancer in counts.requests.values() {
        for (id, count) in &balancer.counts {
            *rates.entry(id.as_str()).or_default() += (count / balancer.seconds) as f32;
        }
    }
    rates
}

impl Round {
    fn record(self, usage: &Usage, previous: &Previous) -> Previous {
        let counts = std::mem::take(&mut *usage.0.counts.lock());
        let rates = request_rates(&counts);
        let before = Arc::clone(&usage.0.latest.lock());
        let mut volumes = self.volume_usages();
        let mut latest = Latest::default();
        for app in &self.apps {
            let subject = subject(&app.definition);
            let volumes = volumes.remove(subject.id).unwrap_or_default();
            let mut volume_used: BTreeMap<&str, f32> = BTreeMap::new();
            for volume in &volumes {
                if let Some(task_id) = &volume.task_id {
                    *volume_used.entry(task_id).or_default() += volume.used;
                }
            }
            let requests = rates.get(subject.id).copied();
            let instances = running(app).map(|task| InstanceSample {
                volume_used: volume_used.get(task.id.as_str()).copied(),
                // Load balancers omit the tasks that have received no requests.
                requests: requests.map(|_| rates.get(task.id.as_str()).copied().unwrap_or(0.0)),
                ..self.instance(task, previous)
            });
            let sample = AppSample {
                requested: subject.requested,
                instances: instances.collect(),
                requests,
                restarts: counts.restarts.get(subject.id).copied().unwrap_or(0),
                volumes,
            };
            let earlier = before.states.get(subject.id);
            let state = AppState {
                definition: Arc::clone(&app.definition),
                wanted: app.instances,
                ready: app.tasks.values().filter(|task| task.is_ready()).count(),
                restarts: earlier.map_or(0, |state| state.restarts) + u64::from(sample.restarts),
            };
            latest.states.insert(subject.id.to_owned(), state);
            latest.samples.insert(subject.id.to_owned(), sample);
        }
        // A named volume has a history of its own, and does not count for the apps that mount it.
        let owners = self.volumes.iter().map(|view| &view.definition.app.id);
        for id in owners.filter(|id| id.is_named_volume()) {
            let sample = latest.named_volumes.entry(id.clone()).or_default();
            sample
                .volumes
                .extend(volumes.remove(id.as_str()).unwrap_or_default());
        }
        for (id, sample) in &latest.named_volumes {
            latest.samples.insert(id.to_string(), sample.clone());
        }
        let now = self.began.as_secs();
        let period = Period {
            after: previous.at.unwrap_or(now),
            now,
        };
        usage.0.history.lock().record(period, &latest.samples);
        for id in latest.named_volumes.keys() {
            latest.samples.remove(id.as_str());
        }
        *usage.0.latest.lock() = Arc::new(latest);
        Previous {
            at: Some(now),
            samples: self.samples,
        }
    }

    /// The CPU and memory usage of a task.
    fn instance(&self, task: &Task, previous: &Previous) -> InstanceSample {
        let sample = self.samples.get(&task.id).copied().unwrap_or_default();
        let cpus = match previous.samples.get(&task.id) {
            Some(before) => sample.cpus_since(before, SPAN_SECONDS_MAX),
            None => self.cpus_since_launch(task, &sample, previous),
        };
        let mib = |bytes: u64| (bytes as f64 / MIB) as f32;
        InstanceSample {
            task_id: task.id.to_string(),
            host: task.agent.hostname.to_string(),
            cpus: cpus.map(|cpus| cpus as f32),
            mem: sample.mem_total_bytes.or(sample.mem_rss_bytes).map(mib),
            rss: sample.mem_rss_bytes.map(mib),
            ..InstanceSample::default()
        }
    }

    /// The CPU usage of a task that has started since the previous round. Without this, a task that
    /// keeps crashing would never have a value.
    fn cpus_since_launch(&self, task: &Task, sample: &Sample, previous: &Previous) -> Option<f64> {
        let started = task.started_at?.0 as f64 / 1e3;
        if previous.at.is_some_and(|at| started < at as f64) {
            return None;
        }
        // Use this host's clock for both ends, because the agent's may differ.
        let at_start = Sample {
            timestamp: Some(started),
            cpus_user_time_secs: Some(0.0),
            cpus_system_time_secs: Some(0.0),
            ..Sample::default()
        };
        let current = Sample {
            timestamp: Some(self.began.as_secs_f64()),
            ..*sample
        };
        current.cpus_since(&at_start, 60.0)
    }

    /// The measured volumes of each app, even of instances that have no running task, and each
    /// named volume. The size is 0 if a named volume has none.
    fn volume_usages(&self) -> BTreeMap<&str, Vec<VolumeUsage>> {
        let mut usages: BTreeMap<&str, Vec<VolumeUsage>> = BTreeMap::new();
        for view in &self.volumes {
            let (VolumeState::Attached, Some(agent)) = (view.state, &view.agent) else {
                continue;
            };
            let app = &view.definition.app;
            for (index, (path, defined)) in app.persistent_volumes().into_iter().enumerate() {
                let status = self.measurements.status(view, index);
                let Some(used) = status.and_then(Status::used_mib) else {
                    continue;
                };
                let actual = view.sizes.get(index).map(|size| size.to_f64() as f32);
                let mut size = actual.unwrap_or(defined.size_mib as f32);
                if app.is_unsized_volume() {
                    size = 0.0;
                }
                let own = usages.entry(app.id.as_str()).or_default();
                own.push(VolumeUsage {
                    id: view.key.to_string(),
                    path: if app.id.is_named_volume() {
                        app.id.shown()
                    } else {
                        path
                    },
                    host: agent.hostname.to_string(),
                    task_id: view.task_id.as_ref().map(ToString::to_string),
                    used: used as f32,
                    size,
                });
            }
        }
        usages
    }
}
