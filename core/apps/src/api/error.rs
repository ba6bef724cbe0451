//! Why requests are rejected.

use super::{Denial, DeploymentId, Plan};
use crate::definition::{PathId, Version};
use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};
use tepui_core::ids::TaskId;
use tepui_workload::KeyError;
use thiserror::Error;

/// One validation error.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Problem {
    /// The path in Marathon's JSON, such as `/healthChecks(0)/portIndex`; `/` for the whole
    /// document.
    pub path: String,
    /// A message that says what is wrong with the value at `path`.
    pub message: String,
}

impl Problem {
    /// The message for an app with persistent volumes, if the scheduler has the role `*`.
    pub const VOLUMES_NEED_ROLE: &str =
        "Persistent volumes need a role: start the scheduler with --mesos_role.";

    /// A problem at `path`.
    pub fn new(path: impl Into<String>, message: impl Into<String>) -> Problem {
        Problem {
            path: path.into(),
            message: message.into(),
        }
    }

    /// Prepends `prefix` to the path, for an object that is nested in another one. The path locates
    /// the invalid field in the request's JSON. For example, `/name` under `/containers(0)` becomes
    /// `/containers(0)/name`.
    #[must_use]
    pub fn under(mut self, prefix: &str) -> Problem {
        if self.path == "/" && !prefix.is_empty() {
            self.path.clear();
        }
        self.path.insert_str(0, prefix);
        self
    }

    /// Splits a problem whose path starts with a list index, such as `/(2)/cpus` from a request
    /// with several apps. Returns the index of the app, and the problem with its path relative to
    /// that app. Returns `None` for any other path.
    #[must_use]
    pub fn in_list(&self) -> Option<(usize, Problem)> {
        let (index, path) = self.path.strip_prefix("/(")?.split_once(')')?;
        let path = if path.is_empty() { "/" } else { path };
        Some((index.parse().ok()?, Problem::new(path, &self.message)))
    }
}

/// Why a request was rejected. `Display` gives the `message` that Marathon's clients expect.
#[derive(Clone, Debug, PartialEq, Error, Serialize, Deserialize)]
pub enum Error {
    /// The request is invalid (HTTP 422).
    #[error("Object is not valid")]
    Invalid(Vec<Problem>),
    /// No app with this id exists (HTTP 404).
    #[error("App '{0}' does not exist")]
    NoApp(PathId),
    /// The app does not have this version (HTTP 404).
    #[error("App '{0}' does not exist in version {1}")]
    NoAppVersion(PathId, Version),
    /// The group does not exist (HTTP 404).
    #[error("Group '{0}' does not exist")]
    NoGroup(PathId),
    /// The group has no such version (HTTP 404).
    #[error("Group '{0}' does not exist in version {1}")]
    NoGroupVersion(PathId, Version),
    /// There is no task with this id (HTTP 404).
    #[error("Task '{0}' does not exist")]
    NoTask(TaskId),
    /// The deployment does not exist (HTTP 404).
    #[error("DeploymentPlan {0} does not exist")]
    NoDeployment(DeploymentId),
    /// An app with this id already exists (HTTP 409).
    #[error("An app with id [{0}] already exists.")]
    AppExists(PathId),
    /// A group with this id already exists (HTTP 409).
    #[error("Group {0} is already created. Use PUT to change this group.")]
    GroupExists(PathId),
    /// These deployments lock the affected apps (HTTP 409).
    #[error(
        "App is locked by one or more deployments. Override with the option '?force=true'. \
         View details at '/v2/deployments/<DEPLOYMENT_ID>'."
    )]
    Locked(Vec<DeploymentId>),
    /// The limit on running deployments is reached (HTTP 403).
    #[error(
        "Max number ({0}) of running deployments is achieved. Wait for existing deployments to \
         complete or cancel one using force=true parameter."
    )]
    TooManyDeployments(usize),
    /// The caller lacks the permission for something that is [`Affected`](super::Affected) (HTTP
    /// 403).
    #[error("{0}")]
    Forbidden(String),
    /// The volume does not exist (HTTP 404).
    #[error("Volume '{0}' does not exist")]
    NoVolume(String),
    /// A request about a procedure is refused. The reason decides the HTTP status.
    #[error("{1}")]
    Refused(super::RefusalReason, String),
    /// The caller lacks a permission (HTTP 403).
    #[error("The caller may not {0}.")]
    Denied(Denial),
    /// The request's basis no longer holds (HTTP 409). This is the current plan.
    #[error("Nothing was changed, because the preview is out of date. Confirm the new one.")]
    Stale(Box<Plan>),
    /// The request's key cannot be used (HTTP 422).
    #[error("{0}")]
    Key(KeyError),
    /// The project has no release with this number (HTTP 404).
    #[error("{0} has no release {1}. `tepui releases {0}` lists those that are kept.")]
    NoRelease(PathId, u32),
    /// A request about images is refused, or a release does not fit its team's space (HTTP 422).
    #[error("{0}")]
    Image(super::ImageRefusal),
}

impl Error {
    /// Creates an [`Error::Invalid`] with a single problem.
    pub fn invalid(path: impl Into<String>, message: impl Into<String>) -> Error {
        Error::Invalid(alloc::vec![Problem::new(path, message)])
    }
}
