//! Versions of apps and groups.

use super::{App, GroupVolume, PathId};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;
use serde::{Deserialize, Serialize};
use tepui_core::time::Wall;

/// The time of an accepted change. Every change has a later version than all earlier ones, even if
/// the clock was set back.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Version(pub Wall);

impl Version {
    /// Reads a time such as `2026-01-02T03:04:05.678Z`.
    #[must_use]
    pub fn parse(text: &str) -> Option<Version> {
        let time: jiff::Timestamp = text.parse().ok()?;
        Some(Version(Wall(time.as_millisecond())))
    }
}

/// Formats the time in UTC, with milliseconds.
impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match jiff::Timestamp::from_millisecond(self.0.0) {
            Ok(time) => write!(f, "{time:.3}"),
            Err(_) => write!(f, "{}", self.0.0),
        }
    }
}

/// One stored version of an app. It is normalised, and its service ports are assigned.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Definition {
    /// The app's definition in this version.
    pub app: Arc<App>,
    /// When this version was accepted.
    pub version: Version,
    /// The version of the most recent change that either modified `instances` or replaced tasks.
    pub last_scaling_at: Version,
    /// The version of the last change to the app that required its tasks to be replaced.
    pub last_config_change_at: Version,
    /// The version at which the app was last restarted. Tasks of earlier versions are outdated,
    /// even if their definition is the same.
    pub restarted_at: Version,
    /// The service ports that the scheduler has chosen because the definition requested port 0.
    /// They are never required as host ports.
    pub assigned_ports: Vec<u16>,
    /// Set if the deployment of this version must run the app, which is a step. It is the version
    /// of the change that ordered the run, and stays the same if a forced change takes that over.
    #[serde(default)]
    pub run_order: Option<Version>,
}

impl Definition {
    /// Whether a task that was launched from `other` can keep running under this version.
    #[must_use]
    pub fn adopts(&self, other: &Definition) -> bool {
        let same_change = other.last_config_change_at == self.last_config_change_at;
        other.version >= self.restarted_at && (same_change || self.app.same_tasks(&other.app))
    }
}

/// The settings and the version of an app group, without the apps and subgroups that it contains.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupInfo {
    /// Apps and groups that are deployed before everything in this group.
    pub dependencies: Vec<PathId>,
    /// The last change of the group or of anything in it.
    pub version: Version,
    /// See [`Group::enforce_role`].
    #[serde(default)]
    pub enforce_role: bool,
}

/// A group with everything in it.
#[derive(Clone, Debug, PartialEq)]
pub struct Group {
    /// The group's id.
    pub id: PathId,
    /// Apps and groups that are deployed before everything in this group.
    pub dependencies: Vec<PathId>,
    /// The last change of the group or of anything in it.
    pub version: Version,
    /// Whether new apps in this top-level group must use the role that has the same name as the
    /// group.
    pub enforce_role: bool,
    /// The apps and pods directly in the group, ordered by id.
    pub apps: Vec<Arc<Definition>>,
    /// The groups directly in the group, ordered by id.
    pub groups: Vec<Group>,
    /// The named volumes directly in the group, ordered by name.
    pub volumes: Vec<GroupVolume>,
}
