//! Deployments that are under way.

use super::protocol::Question;
use super::report::report;
use super::{App, Connection, Notices, Progress, Rollout, Rows, Stop, Wanted};
use crate::query::start;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use tepui_apps::{ActionKind, DeploymentView, PathId};

/// The maximum number of deployments listed, and of apps listed per deployment.
const LISTED_MAX: usize = 50;

/// Each kind of action, with the words that are displayed for it.
const ACTIONS: [(ActionKind, &str); 4] = [
    (ActionKind::Start, "creating"),
    (ActionKind::Restart, "replacing the instances of"),
    (ActionKind::Scale, "scaling"),
    (ActionKind::Stop, "removing"),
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
    pub apps: Vec<String>,
    /// The current step, counted from 1.
    pub step: u32,
    pub step_count: u32,
    pub current: Step,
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
    /// `apps` are those of the current step.
    #[must_use]
    pub fn of(view: &DeploymentView, apps: Vec<StepApp>) -> Deployment {
        let plan = &*view.deployment;
        let mut step = view.step + 1;
        let mut step_count = plan.steps.len();
        // A step that only creates apps completes immediately, so users are not shown it.
        for (index, actions) in plan.steps.iter().enumerate().rev() {
            if step_count > 1 && actions.iter().all(|one| one.kind == ActionKind::Start) {
                step_count -= 1;
                if index < view.step {
                    step -= 1;
                }
            }
        }
        let mut deployment = Deployment {
            id: plan.id.as_str().into(),
            version: plan.version.to_string(),
            purpose: purpose(plan),
            apps: plan.apps.iter().map(|app| app.id.to_string()).collect(),
            step: step as u32,
            step_count: step_count as u32,
            current: Step {
                paused: view.is_paused,
                apps,
            },
        };
        deployment.bound();
        deployment
    }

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

    /// Limits the lists of apps. Those that wait for a reason come first.
    pub(super) fn bound(&mut self) {
        self.apps.truncate(LISTED_MAX);
        self.current
            .apps
            .sort_by_key(|app| (app.progress.pending, app.progress.why.is_none()));
        self.current.apps.truncate(LISTED_MAX);
    }
}

fn purpose(plan: &tepui_apps::Deployment) -> String {
    // Use only the first action of each app to describe the deployment. A new app is started and
    // then scaled, and should count as started.
    let mut first: BTreeMap<&PathId, ActionKind> = BTreeMap::new();
    for one in plan.steps.iter().flatten() {
        first.entry(&one.app).or_insert(one.kind);
    }
    let parts = ACTIONS.into_iter().filter_map(|(action, words)| {
        let mut apps = first.iter().filter(|(_, own)| **own == action);
        let (app, _) = apps.next()?;
        Some(match apps.count() {
            0 => format!("{words} {}", start(app.as_str(), 100)),
            others => format!("{words} {} apps", others + 1),
        })
    });
    match parts.collect::<Vec<_>>().join(", ") {
        text if text.is_empty() => String::from("deploying"),
        text => text,
    }
}

/// Asks for the deployments in progress of which the caller may see all apps.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct ListDeployments {
    /// If this is not empty, only this deployment is listed.
    pub id: String,
}

impl Question for ListDeployments {
    const NAME: &'static str = "deployments";
    type Answer = ListedDeployments;
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ListedDeployments {
    pub items: Vec<Deployment>,
    /// The number of deployments, including those that are left out.
    pub total: usize,
}

impl ListedDeployments {
    /// Takes as many deployments as a list can have.
    pub fn first_of(all: impl ExactSizeIterator<Item = Deployment>) -> ListedDeployments {
        ListedDeployments {
            total: all.len(),
            items: all.take(LISTED_MAX).collect(),
        }
    }
}

/// Returns the deployments in progress. If `id` is not empty, returns only that deployment.
pub(crate) fn deployments(to: &mut Connection<'_>, id: &str) -> Result<Rows<Deployment>, Stop> {
    let listed = to.query(&ListDeployments { id: id.into() })?;
    let page = Wanted {
        limit: LISTED_MAX,
        ..Wanted::default()
    };
    let mut rows = page.rows(to.scheduler(), listed.items, listed.total);
    rows.items.iter_mut().for_each(Deployment::bound);
    // This list has no further pages.
    rows.next = None;
    Ok(rows)
}
