//! What apps use, now and during the last day.
//!
//! The leader measures all apps in [`round`]s. The history is not part of the scheduler's
//! replicated state, because it changes constantly and no decision depends on it. Instead, each
//! follower keeps a [`copy`], and an instance that stops saves it to a file.

mod copy;
mod prometheus;
mod round;

use super::volumes::Monitor;
use crate::instance::{Instance, Update};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::{Duration, SystemTime};
use tepui_apps::{Definition, Event, KillCause, Output, PathId, Services};
use tepui_core::model::TaskState;
use tepui_core::wire;
use tepui_usage_history::{AppSample, AppUsage, History, Range, Requested, Subject};
use tepui_workload::Limit;

/// How many unexpected stops of tasks may wait to be counted.
const WAITING_MAX: usize = 500_000;

/// The most request counts that wait for the next round. Further ones are dropped.
const COUNTS_MAX: usize = 500_000;

/// The most load balancers whose requests count in one round.
const BALANCERS_MAX: usize = 1_000;

/// The usage of all apps. Clones share it.
#[derive(Clone, Default)]
pub struct Usage(Arc<Shared>);

impl fmt::Debug for Usage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Usage")
    }
}

#[derive(Default)]
struct Shared {
    history: Mutex<History>,
    /// Empty on a follower.
    latest: Mutex<Arc<Latest>>,
    counts: Mutex<Counts>,
}

/// The result of the leader's latest round. `samples` and `states` have all apps, by id.
#[derive(Default)]
struct Latest {
    samples: BTreeMap<String, AppSample>,
    states: BTreeMap<String, AppState>,
    /// Each sample has only the volume's usage, if that is known.
    named_volumes: BTreeMap<PathId, AppSample>,
}

struct AppState {
    definition: Arc<Definition>,
    wanted: u32,
    ready: usize,
    /// The unexpected stops since this instance became the leader.
    restarts: u64,
}

/// What has happened since the previous round.
#[derive(Default)]
struct Counts {
    restarts: BTreeMap<PathId, u32>,
    /// By the name of the load balancer.
    requests: BTreeMap<String, RequestCounts>,
    /// The number of entries in all of `requests`.
    request_entries: usize,
}

/// The requests that one load balancer has forwarded.
#[derive(Debug, Default)]
pub struct RequestCounts {
    /// For how long it has counted.
    pub seconds: f64,
    /// By app id, which starts with a slash, and by task id, which cannot contain one.
    pub counts: BTreeMap<String, f64>,
}

impl Usage {
    /// Starts the tokio tasks that measure as the leader, and copy as a follower.
    pub(super) fn start(&self, instance: &Instance<Services>, volumes: Monitor) {
        self.count_restarts(instance);
        tepui_spawn::spawn(round::repeat(self.clone(), instance.clone(), volumes));
        tepui_spawn::spawn(copy::follow(self.clone(), instance.clone()));
    }

    fn count_restarts(&self, instance: &Instance<Services>) {
        let subscribe = |instance: &Instance<Services>| {
            instance.subscribe(WAITING_MAX, None, |output| restarted(output).is_some())
        };
        let usage = self.clone();
        let instance = instance.clone();
        let mut updates = subscribe(&instance);
        tepui_spawn::spawn(async move {
            loop {
                match updates.next().await {
                    Some(Update::Output(output)) => {
                        if let Some(app) = restarted(&output) {
                            let mut counts = usage.0.counts.lock();
                            *counts.restarts.entry(app.clone()).or_default() += 1;
                        }
                    }
                    Some(Update::Elected | Update::Deposed) => {}
                    None if instance.statuses().has_changed().is_err() => return,
                    None => updates = subscribe(&instance),
                }
            }
        });
    }

    /// Adds a load balancer's report to the next round.
    pub(super) fn count_requests(&self, balancer: &str, report: RequestCounts) {
        let mut counts = self.0.counts.lock();
        let Counts {
            requests,
            request_entries,
            ..
        } = &mut *counts;
        if requests.len() >= BALANCERS_MAX && !requests.contains_key(balancer) {
            return;
        }
        let own = requests.entry(balancer.to_owned()).or_default();
        own.seconds += report.seconds;
        for (id, count) in report.counts {
            if let Some(sum) = own.counts.get_mut(&id) {
                *sum += count;
            } else if *request_entries < COUNTS_MAX {
                own.counts.insert(id, count);
                *request_entries += 1;
            }
        }
    }

    /// An app's usage, without marks.
    pub(super) fn of_app(&self, definition: &Definition, range: Option<Range>) -> AppUsage {
        let latest = Arc::clone(&self.0.latest.lock());
        let subject = subject(definition);
        let sample = latest.samples.get(subject.id);
        let history = self.0.history.lock();
        history.usage(&subject, sample, range, now().as_secs())
    }

    /// A named volume's usage, in the form of an app's.
    pub(super) fn of_volume(&self, id: &PathId, range: Option<Range>) -> AppUsage {
        let latest = Arc::clone(&self.0.latest.lock());
        let subject = Subject {
            id: id.as_str(),
            requested: Requested::default(),
            changed_at: 0,
        };
        let sample = latest.named_volumes.get(id);
        let history = self.0.history.lock();
        let mut usage = history.usage(&subject, sample, range, now().as_secs());
        usage.app = id.shown();
        usage.verdicts.clear();
        for size in &mut usage.series.volume_size {
            size.take_if(|size| *size == 0.0);
        }
        usage
    }

    /// An encoded [`tepui_usage_history::Page`], for a follower.
    pub(super) fn page(&self, since: u64, after: &str) -> Vec<u8> {
        let page = self.0.history.lock().page(since, after);
        wire::encode(&page)
    }
}

/// The app of a task that has exited, was lost, or is killed because it does not work. Deployments,
/// scaling, drains and users' kills do not count.
fn restarted(output: &Output) -> Option<&PathId> {
    match output {
        Output::Event(_, Event::UnhealthyKill { task, .. }) => Some(task.app_id()),
        Output::Event(_, Event::Status { task, .. }) if task.reported.is_over() => {
            match task.kill {
                None if task.reported != TaskState::Killed => Some(task.app_id()),
                Some(KillCause::LaunchTimeout) => Some(task.app_id()),
                _ => None,
            }
        }
        _ => None,
    }
}

fn subject(definition: &Definition) -> Subject<'_> {
    let app = &definition.app;
    let mem = app.mem.to_f64() as f32;
    Subject {
        id: app.id.as_str(),
        requested: Requested {
            cpus: app.cpus.to_f64() as f32,
            mem,
            mem_limit: match app.limits.mem {
                None => Some(mem),
                Some(Limit::AtMost(limit)) => Some(limit.to_f64() as f32),
                Some(Limit::Unlimited) => None,
            },
        },
        changed_at: u64::try_from(definition.last_config_change_at.0.0 / 1_000).unwrap_or(0),
    }
}

/// The time since 1970.
fn now() -> Duration {
    let since = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH);
    since.unwrap_or_default()
}

/// The time until `offset` after the beginning of the history's next step.
fn until_next_step(offset: Duration) -> Duration {
    let step = Range::Hour.step_secs();
    let now = now();
    let next = Duration::from_secs((now.saturating_sub(offset).as_secs() / step + 1) * step);
    (next + offset).saturating_sub(now)
}
