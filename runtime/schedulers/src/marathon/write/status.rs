//! Formats apps as JSON for Marathon's API, including the status of their tasks.

use super::routing::{self, Routing};
use super::{Number, Object, Timestamp, adaptive, app, pod, silent, task};
use crate::marathon::probes::Unchecked;
use crate::marathon::request::Embed;
use crate::marathon::volumes::Measurements;
use std::collections::BTreeMap;
use tepui_api::schedulers::{ForcedStop, LastRun, Notices, Progress, Report};
use tepui_apps::{AppView, Failure, LoadView, PathId, RolloutView, Services, StepOutcome, Task};
use tepui_core::model::TaskState;
use tepui_core::time::{Now, Wall};
use tepui_process::access::Caller;

/// How long a failure counts as recent. The masters use the same period.
const LATELY_MILLIS: i64 = 10 * 60 * 1000;

/// The data that is needed to write apps as JSON, in addition to each app's `AppView`.
#[derive(Clone, Debug)]
pub struct Context {
    embed: Embed,
    now: Wall,
    /// The apps whose instances do not match their definition. Only filled in for `embed=tepui`.
    unsettled: BTreeMap<PathId, Unsettled>,
    /// The state of `rollout` and `autoscale`, for apps that have either. Only filled in for
    /// `embed=tepui`.
    adaptive: BTreeMap<PathId, (Option<RolloutView>, Option<LoadView>)>,
    /// The secrets with each app's automatic certificates. Only filled in for `embed=tepui`.
    acme_secrets: BTreeMap<PathId, Vec<String>>,
    /// Filled in by [`Context::add_routes`].
    routing: BTreeMap<PathId, Routing>,
    /// Filled in by [`Context::add_not_reachable`].
    not_reachable: Option<String>,
}

#[derive(Clone, Debug)]
struct Unsettled {
    why: String,
    /// `waiting` or `delayed`, if the app has tasks to launch.
    queued: Option<&'static str>,
}

impl Context {
    /// Collects the context. Runs in the scheduler's loop.
    pub fn read(services: &Services, now: Now, embed: Embed, apps: &[AppView]) -> Context {
        let mut unsettled = BTreeMap::new();
        if embed.tepui {
            // For several apps, read the launch queue, whose total cost is bounded. Calling `why`
            // for each app would examine every agent each time.
            let queue = match apps {
                [one] => Vec::from_iter(services.queue_entry(now, &one.definition.app.id)),
                _ => services.queue(now),
            };
            for entry in queue {
                let queued = Some(if entry.delay_left.is_zero() {
                    "waiting"
                } else {
                    "delayed"
                });
                let why = entry.explanation.sentence;
                unsettled.insert(entry.definition.app.id.clone(), Unsettled { why, queued });
            }
            for id in apps.iter().map(|view| &view.definition.app.id) {
                let queued = unsettled.get(id).and_then(|known| known.queued);
                if (queued.is_none() || apps.len() == 1)
                    && let Some(why) = services.why(now, id)
                {
                    unsettled.insert(id.clone(), Unsettled { why, queued });
                }
            }
        }
        let mut adaptive = BTreeMap::new();
        let mut acme_secrets = BTreeMap::new();
        if embed.tepui {
            for view in apps {
                let id = &view.definition.app.id;
                let rollout = services.rollout(now, id);
                let load = services.load(now, id);
                if rollout.is_some() || load.is_some() {
                    adaptive.insert(id.clone(), (rollout, load));
                }
                if !view.definition.app.routing.published.is_empty() {
                    acme_secrets.insert(id.clone(), routing::acme_secrets(services, view));
                }
            }
        }
        Context {
            adaptive,
            embed,
            now: now.wall,
            unsettled,
            acme_secrets,
            routing: BTreeMap::new(),
            not_reachable: None,
        }
    }

    /// Adds each app's routes, for `embed=routes`. Runs in the scheduler's loop.
    pub fn add_routes(&mut self, services: &Services, apps: &[AppView], caller: &Caller) {
        if !self.embed.routes {
            return;
        }
        for view in apps {
            let routing = Routing::read(services, view, caller);
            self.routing.insert(view.definition.app.id.clone(), routing);
        }
    }

    /// Adds what keeps traffic from reaching the app of a response about only that app. Runs in the
    /// scheduler's loop.
    pub fn add_not_reachable(
        &mut self,
        services: &Services,
        now: Now,
        id: &PathId,
        unchecked: &Unchecked,
    ) {
        if !self.embed.tepui {
            return;
        }
        let mut texts = Vec::from_iter(services.why_not_reachable(now, id));
        for alert in unchecked.alerts(services) {
            if alert.app.as_ref() == Some(id) {
                texts.push(alert.text);
            }
        }
        if !texts.is_empty() {
            self.not_reachable = Some(texts.join(" "));
        }
    }

    /// Prepends each app's volume alert, if it has one, to the reason for the app's state.
    pub fn add_alerts(&mut self, measured: &Measurements, apps: &[AppView]) {
        for app in apps.iter().map(|view| &view.definition.app) {
            let id = &app.id;
            let Some(alert) = measured.alert_for(app) else {
                continue;
            };
            let (why, queued) = match self.unsettled.remove(id) {
                None => (alert.text.clone(), None),
                // The scheduler's own reason would only repeat the launch failures that the missing
                // data caused.
                Some(other) if alert.is_missing => (alert.text.clone(), other.queued),
                Some(other) => (format!("{} {}", alert.text, other.why), other.queued),
            };
            self.unsettled.insert(id.clone(), Unsettled { why, queued });
        }
    }

    /// Estimates the size of these apps' JSON, in bytes.
    pub fn size(&self, apps: &[AppView]) -> usize {
        let embed = self.embed;
        let reads_tasks = embed.tasks || embed.task_stats || embed.tepui || embed.routes;
        let tasks: usize = if reads_tasks {
            apps.iter().map(|view| view.tasks.len()).sum()
        } else {
            0
        };
        apps.len() * 1200 + tasks * 400
    }

    pub fn app(&self, json: &mut Object<'_>, view: &AppView) {
        let embed = self.embed;
        app::shown(json, &view.definition, view.instances, embed.tepui);
        if embed.counts {
            json.put("tasksStaged", view.counts.staged);
            json.put("tasksRunning", view.counts.running);
            json.put("tasksHealthy", view.counts.healthy);
            json.put("tasksUnhealthy", view.counts.unhealthy);
        }
        if embed.deployments {
            json.objects("deployments", &view.deployment, |json, id| {
                json.put("id", id.as_str());
            });
        }
        if embed.readiness {
            let mut results = Vec::new();
            if view.deployment.is_some() {
                results.extend(
                    view.tasks
                        .values()
                        .filter_map(|task| task.readiness.as_ref()),
                );
            }
            json.objects("readinessCheckResults", results, task::readiness);
        }
        if embed.tasks {
            json.objects("tasks", view.tasks.values(), |json, one| {
                task::task(json, one, &view.definition.app, embed.tepui);
            });
        }
        if embed.last_task_failure
            && let Some(last) = &view.last_failure
        {
            json.object("lastTaskFailure", |json| {
                failure(json, &view.definition.app.id, last);
            });
        }
        if embed.task_stats {
            json.object("taskStats", |json| self.task_stats(json, view));
        }
        if let Some(routing) = self.routing.get(&view.definition.app.id) {
            json.object("routing", |json| routing.write(json, view));
        }
        if embed.tepui {
            json.object("tepui", |json| self.additions(json, view));
        }
    }

    /// Writes what an app has under the key `tepui`.
    pub fn additions(&self, json: &mut Object<'_>, view: &AppView) {
        self.progress(view).write(json);
        notices(view).write(json);
        pod::additions(json, &view.definition);
    }

    /// An app's state in one word. It is `waiting` or `delayed` only with `embed=tepui`.
    pub fn status(&self, view: &AppView) -> &'static str {
        let unsettled = self.unsettled.get(&view.definition.app.id);
        match unsettled.and_then(|unsettled| unsettled.queued) {
            Some(queued) => queued,
            None if view.deployment.is_some() => "deploying",
            None if view.instances == 0 => "suspended",
            None if is_short(view) => "degraded",
            None if view.completed >= view.instances => "completed",
            None => "running",
        }
    }

    /// Whether a task of the app's current definition has failed lately.
    pub fn has_failed(&self, view: &AppView) -> bool {
        let definition = &view.definition;
        // Accept only failures within the current definition's range of versions. After a rollback,
        // the failed version can be newer than the current one.
        let current = definition.last_config_change_at..=definition.version;
        let is_recent = |last: &Failure| {
            // The loss of a host says nothing about the failures of an earlier version.
            let is_of_host = last.state.is_set_by_masters();
            !is_of_host
                && current.contains(&last.version)
                && self.now.0 - last.at.0 <= LATELY_MILLIS
        };
        definition.app.instances > 0 && view.last_failure.as_deref().is_some_and(is_recent)
    }

    /// Reports how closely an app's instances match its definition, and the reason for any
    /// difference.
    pub fn progress(&self, view: &AppView) -> Progress {
        let app = &view.definition.app;
        let mut certificates = Vec::from_iter(app.certificate_secrets().map(String::from));
        certificates.extend(
            self.acme_secrets
                .get(&app.id)
                .into_iter()
                .flatten()
                .cloned(),
        );
        certificates.sort_unstable();
        certificates.dedup();
        let unsettled = self.unsettled.get(&app.id);
        let why = unsettled.map(|unsettled| unsettled.why.as_str());
        let why = match (silent::why(view, why), &self.not_reachable) {
            (Some(why), Some(more)) => Some(format!("{why} {more}")),
            (None, Some(more)) => Some(more.clone()),
            (why, None) => why,
        };
        let current = view.tasks.values().filter(|task| !task.is_outdated);
        let (rollout, load) = self.adaptive.get(&app.id).unwrap_or(&(None, None));
        Progress {
            status: self.status(view).into(),
            why,
            not_reachable: self.not_reachable.clone(),
            every_agent: app.every_agent,
            serving: current.clone().filter(|task| task.is_ready()).count() as u32 + view.completed,
            outdated: (view.tasks.len() - current.count()) as u32,
            unknown: silent::unknown(view).count() as u32,
            secrets: app.secret_names().into_iter().map(String::from).collect(),
            certificate_secrets: certificates,
            rollout: rollout.as_ref().map(adaptive::rollout),
            failed_deployment: adaptive::failed_deployment(view),
            autoscale: load.as_ref().map(|load| adaptive::autoscale(view, load)),
            pod: app.pod.is_some(),
            pending: view.is_pending,
            step: app.is_step().then(|| last_run(view)),
        }
    }

    fn task_stats(&self, json: &mut Object<'_>, view: &AppView) {
        let scaled_at = view.definition.last_scaling_at.0;
        let mut part = |key, belongs: &dyn Fn(&Task) -> bool| {
            let tasks: Vec<&Task> = view
                .tasks
                .values()
                .map(|task| &**task)
                .filter(|task| belongs(task))
                .collect();
            if !tasks.is_empty() {
                json.object(key, |json| {
                    json.object("stats", |json| self.stats(json, &tasks));
                });
            }
        };
        part("startedAfterLastScaling", &|task| {
            task.staged_at >= scaled_at
        });
        part("withLatestConfig", &|task| !task.is_outdated);
        part("withOutdatedConfig", &|task| task.is_outdated);
        part("totalSummary", &|_| true);
    }

    fn stats(&self, json: &mut Object<'_>, tasks: &[&Task]) {
        let running = || {
            tasks
                .iter()
                .filter(|task| task.state() == TaskState::Running)
        };
        json.object("counts", |json| {
            let is_staged =
                |task: &&&Task| matches!(task.state(), TaskState::Staging | TaskState::Starting);
            let with_health = |alive| {
                running()
                    .filter(|task| task.is_healthy() == Some(alive))
                    .count()
            };
            json.put("staged", tasks.iter().filter(is_staged).count());
            json.put("running", running().count());
            json.put("healthy", with_health(true));
            json.put("unhealthy", with_health(false));
        });
        let starts = tasks.iter().filter_map(|task| task.started_at);
        let mut ages: Vec<i64> = starts.map(|start| (self.now.0 - start.0).max(0)).collect();
        ages.sort_unstable();
        if let Some(median) = ages.get(ages.len() / 2) {
            let average = ages.iter().sum::<i64>() / ages.len() as i64;
            json.object("lifeTime", |json| {
                json.put("averageSeconds", Number(average as f64 / 1e3));
                json.put("medianSeconds", Number(*median as f64 / 1e3));
            });
        }
    }
}

pub fn notices(view: &AppView) -> Notices {
    let uncovered = view.uncovered_volumes();
    Notices {
        forced_stop: view.forced_stop().map(|stop| ForcedStop {
            task_id: stop.task_id.to_string(),
            host: stop.host.clone(),
            at: stop.at.into(),
            deployment_id: stop.deployment.as_ref().map(|id| id.as_str().into()),
        }),
        uncovered_volumes: uncovered.into_iter().flatten().cloned().collect(),
        is_image_known: uncovered.is_some(),
    }
}

fn last_run(view: &AppView) -> LastRun {
    let run = view.step_run.as_ref();
    let outcome = match view.step_outcome {
        None if run.is_none() => "none",
        None => "running",
        Some(StepOutcome::Succeeded) => "succeeded",
        Some(StepOutcome::Failed) if view.completed > 0 => "reverted",
        Some(StepOutcome::Failed) => "failed",
        Some(StepOutcome::Unknown) => "unknown",
    };
    LastRun {
        outcome: outcome.into(),
        task_id: run.map(|run| run.task_id.to_string()),
    }
}

/// Whether the app has fewer ready instances than it should.
fn is_short(view: &AppView) -> bool {
    let app = &view.definition.app;
    let ready = view.tasks.values().filter(|task| task.is_ready()).count();
    match app.every_agent {
        true => ready < view.tasks.len(),
        false => ready < view.needed_tasks(),
    }
}

fn failure(json: &mut Object<'_>, app: &PathId, failure: &Failure) {
    json.put("appId", app.as_str());
    json.put("host", &failure.host);
    json.put("message", &failure.message);
    json.put("state", failure.state.name());
    json.put("taskId", failure.task_id.as_str());
    json.put("timestamp", Timestamp(failure.at));
    json.put("version", Timestamp::from(failure.version));
    json.put("slaveId", failure.agent_id.as_str());
}
