//! Polls the agents for how full volumes are, and whether their data is missing.

use super::load::agent_address;
use crate::instance::{Instance, Leader};
use futures_util::{StreamExt, stream};
use serde::Deserialize;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tepui_apps::{Access, App, PathId, Request, Services, VolumeState, VolumeView};
use tepui_http::secure::Expect;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

/// The pause between two rounds of polling the agents for the state of their volumes.
const INTERVAL: Duration = Duration::from_secs(3);
/// The maximum number of agents queried concurrently.
const AGENTS_MAX: usize = 128;
const AGENT_TIMEOUT: Duration = Duration::from_secs(2);
/// The maximum response size, enough for 10,000 volumes. If an agent's response is longer, its
/// volumes count as not measured.
const ANSWER_BYTES_MAX: usize = 4 << 20;
/// The maximum number of characters kept from an agent's message.
const TEXT_CHARS_MAX: usize = 500;
/// The maximum number of missing volumes that are stored for use in predictions.
const MISSING_MAX: usize = 1000;
/// A volume that is at least this full gets an alert.
const FULL_PERCENT: u64 = 90;

/// One entry of an agent's `/volumes`.
#[derive(Clone, Debug, Default, Deserialize)]
pub struct Status {
    /// The persistence id.
    id: String,
    size_bytes: u64,
    used_bytes: Option<u64>,
    /// Why the volume's data is missing, if it is.
    pub missing: Option<String>,
}

impl Status {
    /// The space used, in MiB. It is rounded up, to match the message of a task that is killed for
    /// exceeding its volume's size.
    pub fn used_mib(&self) -> Option<u64> {
        self.used_bytes.map(|bytes| bytes.div_ceil(1 << 20))
    }
}

/// A warning that the volume of an app's instance needs an operator's attention, because its data
/// is missing or it is nearly full.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Alert {
    /// Whether the volume's data is missing. If false, the alert means that the volume is nearly
    /// full.
    pub is_missing: bool,
    /// A message that says what is wrong with the volume and what to do about it.
    pub text: String,
}

/// The status of persistent volumes and the resulting alerts, from one round of polling the agents.
#[derive(Debug, Default)]
pub struct Measurements {
    /// The status that agents reported for each volume, by persistence id.
    statuses: BTreeMap<String, Status>,
    /// The most urgent alert of each app and named volume.
    alerts: BTreeMap<PathId, Alert>,
    /// The keys of the volume sets in which some data is missing. Each set holds the volumes of one
    /// app instance.
    missing: BTreeSet<Arc<str>>,
    /// The apps that mount each named volume.
    mounting: BTreeMap<PathId, Vec<PathId>>,
    /// The named volumes with a writer that has `enforceVolumeSize`.
    enforced: BTreeSet<PathId>,
}

impl Measurements {
    /// Starts a round with what it needs from the scheduler. Runs in the scheduler's loop.
    fn of(services: &Services) -> Measurements {
        let mut round = Measurements {
            ..Measurements::default()
        };
        for view in services.named_volumes() {
            let name = view.id.shown();
            let mut apps = view.apps.iter().filter_map(|id| services.stored_app(id));
            let writes = |app: &App| app.access_to(&name) > Some(Access::Read);
            if apps.any(|app| writes(app) && is_enforced(app)) {
                round.enforced.insert(view.id.clone());
            }
            round.mounting.insert(view.id, view.apps);
        }
        round
    }

    /// The status of an instance's volume with this index, if its agent has reported one.
    pub fn status(&self, view: &VolumeView, index: usize) -> Option<&Status> {
        self.statuses.get(&persistence_id(view, index))
    }

    /// The keys of the volumes whose data is missing.
    pub fn missing(&self) -> &BTreeSet<Arc<str>> {
        &self.missing
    }

    pub fn alert(&self, app: &PathId) -> Option<&Alert> {
        self.alerts.get(app)
    }

    /// The alert of an app's own volumes, or the most urgent one of those that it mounts.
    pub fn alert_for(&self, app: &App) -> Option<&Alert> {
        let mounted = app.mounted_volumes();
        let owners = mounted.iter().chain([&app.id]);
        let alerts = owners.filter_map(|id| self.alert(id));
        alerts.min_by_key(|alert| !alert.is_missing)
    }

    /// The named volumes that have an alert.
    pub fn alerted_named_volumes(&self) -> impl Iterator<Item = &PathId> {
        self.alerts.keys().filter(|id| id.is_named_volume())
    }

    fn alert_of_named(&self, volume: &App, host: &str, status: &Status) -> Option<Alert> {
        if volume.is_unsized_volume() && status.missing.is_none() {
            return None;
        }
        let name = format!("{} on {host}", volume.id.shown());
        alert(
            &name,
            "its size",
            status,
            self.enforced.contains(&volume.id),
        )
    }

    fn is_missing(&self, app: &PathId) -> bool {
        self.alert(app).is_some_and(|alert| alert.is_missing)
    }

    /// Adds the volumes of one instance. `answer` is their agent's response. Without one, their
    /// usage is unknown, and data that was missing `before` still counts as missing.
    fn add(&mut self, view: &VolumeView, answer: Option<&Answer>, before: &Measurements) {
        let app = &view.definition.app;
        for (index, (path, _)) in app.persistent_volumes().into_iter().enumerate() {
            let id = persistence_id(view, index);
            let status = match answer {
                Some(answer) => answer.get(&id),
                None => before.statuses.get(&id).filter(|one| one.missing.is_some()),
            };
            let Some(status) = status else {
                continue;
            };
            if view.state == VolumeState::Attached && !self.is_missing(&app.id) {
                let host = view.agent.as_ref().map_or("", |agent| &agent.hostname);
                let alert = if app.id.is_named_volume() {
                    self.alert_of_named(app, host, status)
                } else {
                    let name = format!("'{path}' of {} on {host}", app.id);
                    alert(&name, "persistent.size", status, is_enforced(app))
                };
                self.alerts.extend(alert.map(|one| (app.id.clone(), one)));
            }
            if status.missing.is_some() && self.missing.len() < MISSING_MAX {
                self.missing.insert(Arc::clone(&view.key));
            }
            self.statuses.insert(id, status.clone());
        }
    }
}

fn persistence_id(view: &VolumeView, index: usize) -> String {
    format!("{}.{index}", view.key)
}

/// Whether a task of `app` is killed as soon as a volume exceeds its size.
fn is_enforced(app: &App) -> bool {
    let mut containers = app.container.iter();
    containers.any(|container| container.options.enforces_volume_size)
}

/// `setting` is what the user must raise.
fn alert(name: &str, setting: &str, status: &Status, is_enforced: bool) -> Option<Alert> {
    if let Some(problem) = &status.missing {
        return Some(Alert {
            is_missing: true,
            text: format!(
                "The data of volume {name} is missing: {problem}. Mount its disk, or use `tepui \
                 volumes restore` or `tepui volumes wipe`."
            ),
        });
    }
    let percent = status.used_bytes?.saturating_mul(100);
    let percent = percent.checked_div(status.size_bytes)?;
    if percent < FULL_PERCENT {
        return None;
    }
    let used = status.used_mib()?;
    let size = status.size_bytes >> 20;
    let consequence = if is_enforced {
        "A task that exceeds the size is killed"
    } else {
        "Above its size, a volume cannot be moved or restored, and its task is killed if the \
         host's disk runs short"
    };
    Some(Alert {
        is_missing: false,
        text: format!(
            "Volume {name} is {percent}% full ({used} of {size} MiB). {consequence}: raise \
             {setting}, or delete files."
        ),
    })
}

/// Provides the result of the latest round of polling.
#[derive(Clone, Debug)]
pub struct Monitor(watch::Receiver<Arc<Measurements>>);

impl Monitor {
    /// Starts a tokio task that polls the agents whenever `instance` is the leader. It runs until
    /// the instance stops.
    pub fn start(instance: &Instance<Services>) -> Monitor {
        let (publish, latest) = watch::channel(Arc::<Measurements>::default());
        let instance = instance.clone();
        tepui_spawn::spawn(async move {
            let mut stored = None;
            let mut activity = instance.activity(INTERVAL);
            while instance.statuses().has_changed().is_ok() {
                let before = Arc::clone(&publish.borrow());
                let read = if instance.leads() {
                    instance
                        .read(|services, _| (services.volumes(), Measurements::of(services)))
                        .await
                } else {
                    Ok(Default::default())
                };
                let mut is_idle = read.as_ref().is_ok_and(|(views, _)| views.is_empty());
                let (views, round) = read.unwrap_or_default();
                let now = Arc::new(measure(views, round, &before).await);
                publish.send_replace(Arc::clone(&now));
                for owner in before.alerts.keys() {
                    if !before.is_missing(owner) || now.is_missing(owner) {
                        continue;
                    }
                    let mounting = now.mounting.get(owner);
                    for app in mounting.map_or(std::slice::from_ref(owner), Vec::as_slice) {
                        // Reset the backoff, since failed launches may have delayed the next one by
                        // minutes. The request fails harmlessly if the app was destroyed or
                        // leadership changed.
                        let _ = instance.ask(Request::ResetDelay(app.clone())).await;
                    }
                }
                let leader = instance.statuses().borrow().leader.clone();
                if let Leader::This { term } = leader {
                    let current = Some((term, now.missing.clone()));
                    let request = Request::StoreMissingVolumes(now.missing.clone());
                    if stored != current {
                        match instance.ask(request).await {
                            Ok(_) => stored = current,
                            Err(_) => is_idle = false,
                        }
                    }
                }
                if is_idle {
                    activity.wait().await;
                } else {
                    sleep(INTERVAL).await;
                }
            }
        });
        Monitor(latest)
    }

    pub fn latest(&self) -> Arc<Measurements> {
        Arc::clone(&self.0.borrow())
    }
}

/// The status of each volume on one agent, by the volume's persistence id.
type Answer = BTreeMap<String, Status>;

async fn measure(
    views: Vec<VolumeView>,
    mut measurements: Measurements,
    before: &Measurements,
) -> Measurements {
    let mut agents: BTreeMap<String, Vec<VolumeView>> = BTreeMap::new();
    for view in views {
        if let Some(agent) = &view.agent {
            let address = agent_address(&agent.hostname, agent.port);
            agents.entry(address).or_default().push(view);
        }
    }
    let asked = stream::iter(agents).map(|(address, views)| ask(address, views));
    let mut answers = asked.buffer_unordered(AGENTS_MAX);
    while let Some((views, answer)) = answers.next().await {
        // Take only these volumes from the response: an agent must not report for another agent.
        for view in &views {
            measurements.add(view, answer.as_ref(), before);
        }
    }
    measurements
}

/// Returns `views` with their agent's response, if it sends one.
async fn ask(address: String, views: Vec<VolumeView>) -> (Vec<VolumeView>, Option<Answer>) {
    let answer = Expect::Agent.get_start(&address, "/volumes", ANSWER_BYTES_MAX);
    let Ok(Ok(answer)) = timeout(AGENT_TIMEOUT, answer).await else {
        return (views, None);
    };
    let Ok(statuses) = serde_json::from_slice::<Vec<Status>>(&answer.body) else {
        return (views, None);
    };
    let statuses = statuses.into_iter().map(|mut status| {
        let shorten = |text: String| text.chars().take(TEXT_CHARS_MAX).collect();
        status.missing = status.missing.map(shorten);
        (status.id.clone(), status)
    });
    (views, Some(statuses.collect()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_named_volume_without_a_size_is_never_full_but_can_be_missing() {
        let app = serde_json::json!({
            "id": "/db", "cmd": "x", "volumes": { "path": "data", "size": 1 },
        });
        let mut volume = tepui_formats::apps(&app).unwrap().remove(0);
        volume.id = PathId::of_volume_name("/shop/data").unwrap();
        let mut status = Status {
            size_bytes: 1 << 20,
            used_bytes: Some(1 << 30),
            ..Status::default()
        };
        let round = Measurements::default();
        assert_eq!(round.alert_of_named(&volume, "h1", &status), None);
        status.missing = Some("no disk".into());
        let text = round.alert_of_named(&volume, "h1", &status).unwrap().text;
        assert!(
            text.contains("volume /shop/data on h1 is missing"),
            "{text}"
        );
    }

    #[test]
    fn only_a_volume_that_is_known_to_be_nearly_full_has_an_alert() {
        let text = |used_bytes, size_bytes| {
            let status = Status {
                size_bytes,
                used_bytes,
                ..Status::default()
            };
            alert("'data'", "its size", &status, true).map(|alert| alert.text)
        };
        let full = text(Some(18 << 20), 20 << 20).unwrap();
        assert!(full.starts_with("Volume 'data' is 90% full (18 of 20 MiB)"));
        assert_eq!(text(Some((18 << 20) - 1), 20 << 20), None);
        assert_eq!(text(None, 20 << 20), None);
        assert_eq!(text(Some(u64::MAX), 0), None);
    }
}
