//! Why requests are rejected.

use super::DeploymentId;
use crate::definition::{PathId, Version};
use alloc::string::String;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};
use tepui_core::ids::TaskId;
use thiserror::Error;

/// One broken rule.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Problem {
    /// The place in Marathon's JSON, such as `/healthChecks(0)/portIndex`; `/` for the whole.
    pub path: String,
    /// What is wrong.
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

    /// The same problem, seen from an object that has this one at `prefix`.
    #[must_use]
    pub fn under(mut self, prefix: &str) -> Problem {
        if self.path == "/" && !prefix.is_empty() {
            self.path.clear();
        }
        self.path.insert_str(0, prefix);
        self
    }

    /// For a request with several apps: the index of the app, and the problem as seen from it.
    #[must_use]
    pub fn in_list(&self) -> Option<(usize, Problem)> {
        let (index, path) = self.path.strip_prefix("/(")?.split_once(')')?;
        let path = if path.is_empty() { "/" } else { path };
        Some((index.parse().ok()?, Problem::new(path, &self.message)))
    }
}

/// Why a request was rejected. The texts are the `message` that Marathon's clients expect.
#[derive(Clone, Debug, PartialEq, Eq, Error, Serialize, Deserialize)]
pub enum Error {
    /// 422.
    #[error("Object is not valid")]
    Invalid(Vec<Problem>),
    /// 404.
    #[error("App '{0}' does not exist")]
    NoApp(PathId),
    /// 404.
    #[error("App '{0}' does not exist in version {1}")]
    NoAppVersion(PathId, Version),
    /// 404.
    #[error("Group '{0}' does not exist")]
    NoGroup(PathId),
    /// 404.
    #[error("Group '{0}' does not exist in version {1}")]
    NoGroupVersion(PathId, Version),
    /// 404.
    #[error("Task '{0}' does not exist")]
    NoTask(TaskId),
    /// 404.
    #[error("DeploymentPlan {0} does not exist")]
    NoDeployment(DeploymentId),
    /// 409.
    #[error("An app with id [{0}] already exists.")]
    AppExists(PathId),
    /// 409.
    #[error("Group {0} is already created. Use PUT to change this group.")]
    GroupExists(PathId),
    /// 409, with the ids of the deployments.
    #[error(
        "App is locked by one or more deployments. Override with the option '?force=true'. \
         View details at '/v2/deployments/<DEPLOYMENT_ID>'."
    )]
    Locked(Vec<DeploymentId>),
    /// 403.
    #[error(
        "Max number ({0}) of running deployments is achieved. Wait for existing deployments to \
         complete or cancel one using force=true parameter."
    )]
    TooManyDeployments(usize),
    /// 403: the caller lacks the permission for something that is [`Affected`](super::Affected).
    #[error("{0}")]
    Forbidden(String),
    /// 404.
    #[error("Volume '{0}' does not exist")]
    NoVolume(String),
}

impl Error {
    /// One broken rule.
    pub fn invalid(path: impl Into<String>, message: impl Into<String>) -> Error {
        Error::Invalid(alloc::vec![Problem::new(path, message)])
    }
}
