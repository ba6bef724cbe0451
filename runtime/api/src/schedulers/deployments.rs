//! Deployments that are under way, from Marathon's API.

use super::report::report;
use super::{App, Connection, Notices, Progress, Rollout, Rows, Stop};
use crate::query::start;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

pub(crate) const DEPLOYMENTS: &str = "/v2/deployments?embed=tepui";

/// The maximum number of deployments listed, and of apps listed per deployment.
const LISTED_MAX: usize = 50;

/// Marathon's action names, each with the word that is displayed for it.
const ACTIONS: [(&str, &str); 4] = [
    ("StartApplication", "creating"),
    ("RestartApplication", "replacing the instances of"),
    ("ScaleApplication", "scaling"),
    ("StopApplication", "removing"),
];

/// A deployment in progress.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Deployment {
    pub id: String,
    /// The version that is being deployed. A version is a timestamp, so this is also the
    /// deployment's start time.
    pub version: String,
    /// What it does, as in `scaling /shop/web`.
    pub purpose: String,
    #[serde(alias = "affectedApps")]
    pub apps: Vec<String>,
    /// The current step, counted from 1.
    #[serde(alias = "currentStep")]
    pub step: u32,
    #[serde(alias = "totalSteps")]
    pub step_count: u32,
    #[serde(alias = "tepui")]
    pub current: Step,
    #[serde(skip_serializing)]
    #[cfg_attr(test, schemars(skip))]
    steps: Vec<Actions>,
}

/// The actions in one step of a deployment's plan.
#[derive(Clone, Debug, Deserialize)]
pub(crate) struct Actions {
    pub actions: Vec<Action>,
}

#[derive(Clone, Debug, Deserialize)]
pub(crate) struct Action {
    /// The action's name. Pods use the same names as apps.
    #[serde(deserialize_with = "as_for_apps")]
    pub action: String,
    #[serde(alias = "pod")]
    pub app: String,
}

fn as_for_apps<'de, D: serde::Deserializer<'de>>(from: D) -> Result<String, D::Error> {
    Ok(String::deserialize(from)?.replace("Pod", "Application"))
}

report! {
    /// The apps of a deployment's current step.
    #[derive(Clone, Debug, Default, Serialize, Deserialize)]
    #[cfg_attr(test, derive(schemars::JsonSchema))]
    #[serde(default)]
    pub struct Step {
        #[serde(skip_serializing_if = "std::ops::Not::not")]
        pub paused: bool => "paused",
        pub apps: Vec<StepApp> => "apps",
    }
}

report! {
    /// The progress of one app in a step.
    #[derive(Clone, Debug, Default, Serialize, Deserialize)]
    #[cfg_attr(test, derive(schemars::JsonSchema))]
    #[serde(default)]
    pub struct StepApp {
        pub id: String => "id",
        pub instances: u32 => "instances",
        #[serde(flatten, serialize_with = "StepProgress::of")]
        #[cfg_attr(test, schemars(with = "StepProgress<'static>"))]
        pub progress: Progress = inline,
        #[serde(skip)]
        pub notices: Notices = inline,
    }
}

/// The part of an app's [`Progress`] that `/tepui/v1` shows for a step.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct StepProgress<'a> {
    every_agent: bool,
    serving: u32,
    outdated: u32,
    #[serde(skip_serializing_if = "str::is_empty")]
    status: &'a str,
    why: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    rollout: Option<&'a Rollout>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pending: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    step: Option<&'a super::LastRun>,
}

impl StepProgress<'_> {
    fn of<S: serde::Serializer>(progress: &Progress, to: S) -> Result<S::Ok, S::Error> {
        let shown = StepProgress {
            every_agent: progress.every_agent,
            serving: progress.serving,
            outdated: progress.outdated,
            status: &progress.status,
            why: progress.why.as_deref(),
            rollout: progress.rollout.as_ref(),
            pending: progress.pending,
            step: progress.step.as_ref(),
        };
        shown.serialize(to)
    }
}

report! {
    /// The key `tepui` of the response to a change of apps, and the response to a check of a job.
    #[derive(Debug, Default, Deserialize)]
    #[serde(default)]
    pub struct ChangeReport {
        /// Warnings about settings that are valid, but probably unintended.
        pub hints: Vec<String> => "hints",
        /// For a dry run: always `0.4`. Without it, release 0.4.0 previews with other rules.
        pub defaults: Option<String> => "defaults" if some,
        /// Whether the deployment begins paused.
        pub paused: bool => "paused" if set,
        pub unchanged: bool => "unchanged" if set,
        /// The steps that the deployment runs.
        pub runs: Vec<String> => "runs" if any,
        /// The named volumes whose definitions change. They have no steps in the deployment.
        pub volumes: Vec<super::named::ChangedVolume> => "volumes" if any,
        pub left_behind: Vec<super::named::LeftBehind> => "leftBehind" if any,
        pub starts_empty: Vec<super::named::StartsEmpty> => "startsEmpty" if any,
        /// Only for a pod, whose response is its definition.
        pub version: Option<String> => "version" if some,
        pub deployment_id: Option<String> => "deploymentId" if some,
    }
}

impl StepApp {
    /// Formats the app's number of ready instances, such as `2 of 3 ready`. See [`App::summary`].
    #[must_use]
    pub fn summary(&self) -> String {
        let app = App {
            instances: self.instances,
            progress: self.progress.clone(),
            ..App::default()
        };
        app.summary()
    }
}

impl Deployment {
    /// A short description of the deployment, such as `scaling /shop/web` or `creating 3 apps, step
    /// 1 of 2`.
    #[must_use]
    pub fn title(&self) -> String {
        match self.step_count {
            0 | 1 => self.purpose.clone(),
            count => format!("{}, step {} of {count}", self.purpose, self.step),
        }
    }

    /// Whether an app of its current step is in this phase of a rollout.
    #[must_use]
    pub fn has_phase(&self, phase: &str) -> bool {
        let mut rollouts = self
            .current
            .apps
            .iter()
            .flat_map(|app| &app.progress.rollout);
        rollouts.any(|rollout| rollout.phase == phase)
    }

    /// Names the deployment for use in a sentence, such as `the deployment of /shop/web`.
    pub(crate) fn subject(&self) -> String {
        match &self.apps[..] {
            [app] => format!("the deployment of {app}"),
            apps => format!("the deployment of {} apps", apps.len()),
        }
    }

    /// The deployment's apps, except those that it removes.
    pub(crate) fn remaining(&self) -> impl Iterator<Item = String> {
        let actions = self.steps.iter().flat_map(|step| &step.actions);
        let removals = actions.filter(|one| one.action == "StopApplication");
        let removed: BTreeSet<&String> = removals.map(|one| &one.app).collect();
        let apps = self.apps.iter();
        apps.filter(move |app| !removed.contains(app)).cloned()
    }

    /// Truncates the lists that the scheduler sent, and fills in `purpose`.
    pub(crate) fn shown(mut self) -> Deployment {
        self.purpose = purpose(&self.steps);
        // Leave steps that only create new apps out of the step count. Marathon creates apps in a
        // separate step, which completes immediately.
        let is_start = |one: &Action| one.action == ACTIONS[0].0;
        for (index, step) in self.steps.iter().enumerate().rev() {
            if self.step_count > 1 && step.actions.iter().all(is_start) {
                self.step_count -= 1;
                self.step -= u32::from(index + 1 < self.step as usize);
            }
        }
        self.apps.truncate(LISTED_MAX);
        self.current
            .apps
            .sort_by_key(|app| (app.progress.pending, app.progress.why.is_none()));
        self.current.apps.truncate(LISTED_MAX);
        self
    }
}

fn purpose(steps: &[Actions]) -> String {
    // Use only the first action of each app to describe the deployment. A new app is started and
    // then scaled, and should count as started.
    let mut first: BTreeMap<&str, &str> = BTreeMap::new();
    for one in steps.iter().flat_map(|step| &step.actions) {
        first.entry(&one.app).or_insert(&one.action);
    }
    let parts = ACTIONS.into_iter().filter_map(|(action, words)| {
        let mut apps = first.iter().filter(|(_, own)| **own == action);
        let (app, _) = apps.next()?;
        Some(match apps.count() {
            0 => format!("{words} {}", start(app, 100)),
            others => format!("{words} {} apps", others + 1),
        })
    });
    match parts.collect::<Vec<_>>().join(", ") {
        text if text.is_empty() => String::from("deploying"),
        text => text,
    }
}

/// Returns the deployments in progress. If `id` is not empty, returns only that deployment.
pub(crate) fn deployments(to: &mut Connection<'_>, id: &str) -> Result<Rows<Deployment>, Stop> {
    let mut all: Vec<Deployment> = to.get(DEPLOYMENTS.to_string())?;
    all.retain(|one| id.is_empty() || one.id == id);
    let total = all.len();
    let items = all.into_iter().take(LISTED_MAX).map(Deployment::shown);
    Ok(Rows {
        hints: Vec::new(),
        failing: None,
        held: super::HeldWork::default(),
        scheduler: to.scheduler().clone(),
        total,
        items: items.collect(),
        next: None,
        counts: BTreeMap::new(),
    })
}

#[test]
fn a_creation_has_one_step() {
    let step = |action| serde_json::json!({ "actions": [{ "action": action, "app": "/a" }] });
    let steps = ["StartApplication", "ScaleApplication"].map(step);
    let read = serde_json::json!({ "steps": steps, "currentStep": 2, "totalSteps": 2 });
    let shown = Deployment::deserialize(read).unwrap().shown();
    assert_eq!((shown.step, shown.title().as_str()), (1, "creating /a"));
}
