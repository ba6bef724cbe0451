//! Versions of apps and groups.

use super::{App, PathId};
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
    /// The app.
    pub app: Arc<App>,
    /// When this version was accepted.
    pub version: Version,
    /// The last change of `instances`, or the last change that replaced tasks.
    pub last_scaling_at: Version,
    /// The last change that replaced tasks.
    pub last_config_change_at: Version,
    /// The last restart. Tasks of earlier versions are outdated, even if their definition is the
    /// same.
    pub restarted_at: Version,
    /// The service ports that were requested as 0. They are never required as host ports.
    pub assigned_ports: Vec<u16>,
}

impl Definition {
    /// Whether a task that was launched from `other` can keep running under this version.
    #[must_use]
    pub fn adopts(&self, other: &Definition) -> bool {
        let same_change = other.last_config_change_at == self.last_config_change_at;
        other.version >= self.restarted_at && (same_change || self.app.same_tasks(&other.app))
    }
}

/// A group without its members.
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
    /// The id.
    pub id: PathId,
    /// Apps and groups that are deployed before everything in this group.
    pub dependencies: Vec<PathId>,
    /// The last change of the group or of anything in it.
    pub version: Version,
    /// Whether new apps in this top-level group must have the role with its name.
    pub enforce_role: bool,
    /// The apps and pods directly in the group, ordered by id.
    pub apps: Vec<Arc<Definition>>,
    /// The groups directly in the group, ordered by id.
    pub groups: Vec<Group>,
}
