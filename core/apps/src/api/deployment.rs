//! Deployments as users see them.

use super::ReadinessResult;
use crate::definition::{Definition, PathId, Version};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;
use serde::{Deserialize, Serialize};

/// The UUID of a deployment, as text.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct DeploymentId(Arc<str>);

impl DeploymentId {
    /// Wraps any string without validating it, so that a deployment can be looked up.
    #[must_use]
    pub fn new(text: &str) -> DeploymentId {
        DeploymentId(Arc::from(text))
    }

    /// The id as a string.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for DeploymentId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// The immutable plan that leads from one desired state to the next.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Deployment {
    /// The unique id of this deployment.
    pub id: DeploymentId,
    /// The version that it deploys.
    pub version: Version,
    /// The steps in order. The actions of one step run concurrently. No step is empty.
    pub steps: Vec<Vec<Action>>,
    /// The apps that it changes and locks, ordered by id.
    pub apps: Vec<AppDifference>,
}

impl Deployment {
    /// The apps with `step` that it runs.
    pub fn steps_to_run(&self) -> impl Iterator<Item = &PathId> {
        let order = |app: &Option<Arc<Definition>>| app.as_ref()?.run_order;
        let ordered = self.apps.iter().filter(move |app| {
            order(&app.after).is_some_and(|after| Some(after) != order(&app.before))
        });
        ordered.map(|app| &app.id)
    }
}

/// One app before and after a change.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct AppDifference {
    /// The id of the app that the change affects.
    pub id: PathId,
    /// The app's definition before the change; `None` if the change creates the app.
    pub before: Option<Arc<Definition>>,
    /// The app's definition after the change, or `None` if the change removes the app.
    pub after: Option<Arc<Definition>>,
}

impl AppDifference {
    /// Whether the app is a pod. A change never turns an app into a pod, or the reverse.
    #[must_use]
    pub fn is_pod(&self) -> bool {
        self.before
            .iter()
            .chain(&self.after)
            .any(|definition| definition.app.pod.is_some())
    }
}

/// What a step does to one app.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Action {
    /// The type of the action.
    pub kind: ActionKind,
    /// The app that the action applies to.
    pub app: PathId,
}

/// What an action of a deployment does to its app.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ActionKind {
    /// Creates the app, without tasks.
    Start,
    /// Kills all tasks of a removed app.
    Stop,
    /// Starts or kills tasks until the wanted number is healthy and ready.
    Scale,
    /// Like `Scale`, and also replaces outdated tasks according to the upgrade strategy.
    Restart,
}

impl ActionKind {
    /// Marathon's name, such as `ScaleApplication`.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            ActionKind::Start => "StartApplication",
            ActionKind::Stop => "StopApplication",
            ActionKind::Scale => "ScaleApplication",
            ActionKind::Restart => "RestartApplication",
        }
    }
}

/// A deployment that has not ended.
#[derive(Clone, Debug, PartialEq)]
pub struct DeploymentView {
    /// The deployment's plan: the steps that it carries out.
    pub deployment: Arc<Deployment>,
    /// The index of the current step, from 0.
    pub step: usize,
    /// The latest results of readiness checks in the current step, with their apps.
    pub readiness: Vec<(PathId, ReadinessResult)>,
    /// Whether a user has paused the deployment.
    pub is_paused: bool,
}
