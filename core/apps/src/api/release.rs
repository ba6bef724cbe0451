//! Releases: the stored, numbered versions of a project.

use super::{Change, DeploymentId, GroupUpdate, ImageUse, Resolution};
use crate::ReleasedJobs;
use crate::definition::{PathId, Version};
use alloc::string::String;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};
use tepui_core::access::{Action, Object, Rights};
use tepui_core::time::Wall;

/// Makes the changes of an [`super::Intent`] a release. They must be whole definitions, or one
/// [`Change::RestoreRelease`]. A release with jobs needs none.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ReleaseOrder {
    /// The group or the app whose history gets the release. It must contain one of its members.
    pub project: PathId,
    /// The name of the caller.
    pub author: Option<String>,
    /// At most [`ReleaseOrder::MESSAGE_BYTES_MAX`].
    pub message: String,
    /// The jobs, which their scheduler gets once the apps are deployed.
    pub jobs: ReleasedJobs,
    /// The project whose digests the images get, instead of those that their tags have now. Without
    /// a number, its last release that has succeeded is meant.
    pub images_from: Option<(PathId, Option<u32>)>,
}

impl ReleaseOrder {
    /// The maximum length of a message.
    pub const MESSAGE_BYTES_MAX: usize = 2_000;

    /// The tag of an image that is built after the preview. It is never looked up.
    pub const UNBUILT_TAG: &str = "to-be-built";

    /// An order without an author, a message or jobs.
    #[must_use]
    pub fn of(project: PathId) -> ReleaseOrder {
        ReleaseOrder {
            project,
            author: None,
            message: String::new(),
            jobs: ReleasedJobs::default(),
            images_from: None,
        }
    }

    /// The project of changes that name none: the only app or group, or else the nearest group
    /// around all. If that is the root, it is the first one. `None` unless all changes are whole
    /// definitions.
    #[must_use]
    pub(crate) fn default_project(changes: &[Change]) -> Option<PathId> {
        let mut ids = Vec::new();
        for change in changes {
            ids.extend(change.defined_ids()?);
        }
        let first = *ids.first()?;
        let mut around = core::iter::successors(Some(first.clone()), PathId::parent);
        let common = around.find(|group| ids.iter().all(|id| group.contains(id)));
        match common {
            Some(group) if !group.is_root() => Some(group),
            _ => Some(first.clone()),
        }
    }
}

/// How the tags of an intent's images get their digests.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub enum Pulls {
    /// A tag keeps the digest that it has in its app. Any other is looked up at each launch.
    #[default]
    Kept,
    /// The same, but new tasks with `forcePullImage` lose their digests, as in Marathon.
    Forced,
    /// The answers to [`crate::Services::image_queries`].
    Resolved(Vec<(ImageUse, Resolution)>),
}

/// One version of a project.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Release {
    /// See [`ReleaseOrder::project`].
    pub project: PathId,
    /// Counts the project's releases from 1.
    pub number: u32,
    /// When it was ordered.
    pub at: Wall,
    /// See [`ReleaseOrder::author`].
    pub author: Option<String>,
    /// See [`ReleaseOrder::message`].
    pub message: String,
    /// What it was made from.
    pub origin: ReleaseOrigin,
    /// How far it has come.
    pub state: ReleaseState,
    /// Why it has not succeeded, as sentences.
    pub why: String,
    /// What its rollback has not undone, as sentences.
    pub notes: Vec<String>,
    /// Its latest deployment, which may be its rollback.
    pub deployment: DeploymentId,
    /// The version of its change, once that is stored.
    pub version: Option<Version>,
    /// Its groups, with empty lists of apps and pods.
    #[serde(serialize_with = "crate::releases::stored::write_groups")]
    #[serde(deserialize_with = "crate::releases::stored::read_groups")]
    pub groups: Vec<GroupUpdate>,
    /// Its apps and pods with their versions, ordered by id. Empty until it has a version.
    pub members: Vec<(PathId, Version)>,
    /// The steps that it orders to run.
    pub steps: Vec<PathId>,
    /// The digest of each image that has one.
    pub images: Vec<(ImageUse, String)>,
    /// Its jobs, with their digests.
    pub jobs: ReleasedJobs,
}

impl Release {
    /// The version that this release has of an app.
    #[must_use]
    pub fn member(&self, id: &PathId) -> Option<Version> {
        let index = self.members.binary_search_by(|(own, _)| own.cmp(id));
        Some(self.members[index.ok()?].1)
    }

    /// Whether both releases can be versions of one file. Different files may share a project.
    #[must_use]
    pub fn overlaps(&self, other: &Release) -> bool {
        let has_group = |group: &GroupUpdate| other.groups.iter().any(|own| own.id == group.id);
        self.groups.iter().any(has_group)
            || (self.members.iter()).any(|(id, _)| other.member(id).is_some())
            || (self.members.is_empty() && other.members.is_empty())
    }

    /// Whether `rights` cover all its groups, apps and jobs.
    pub(crate) fn is_covered_by(&self, rights: &Rights) -> bool {
        let may_update = |name: &str| rights.allows(Action::UpdateApps, &Object::app(name));
        (self.groups.iter()).all(|group| may_update(&group.id.guarded_members()))
            && self.members.iter().all(|(id, _)| may_update(id.as_str()))
            && (self.jobs.names()).all(|name| rights.allows(Action::UpdateJobs, &Object::job(name)))
    }
}

/// What a release was made from.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReleaseOrigin {
    /// Definitions that a user has sent.
    Definitions,
    /// The release with this number.
    Rollback(u32),
    /// The apps that the project had before its first release, so that a rollback can reach them.
    Found,
}

/// How far a release has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReleaseState {
    /// Hosts fetch its images. No definition has changed yet.
    Fetching,
    /// Its deployment is in progress.
    Deploying,
    /// It has failed, or a user has ended it, and its apps return to their previous versions.
    RollingBack,
    /// All its apps were ready.
    Succeeded,
    /// Its apps have returned to their previous versions.
    RolledBack,
    /// It has failed without a rollback, or before it changed anything.
    Failed,
    /// A later change has replaced it before it ended.
    Superseded,
    /// A user has stopped it.
    Cancelled,
}

impl ReleaseState {
    /// The name in lists and in the API.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            ReleaseState::Fetching => "fetching",
            ReleaseState::Deploying => "deploying",
            ReleaseState::RollingBack => "rolling back",
            ReleaseState::Succeeded => "succeeded",
            ReleaseState::RolledBack => "rolled back",
            ReleaseState::Failed => "failed",
            ReleaseState::Superseded => "superseded",
            ReleaseState::Cancelled => "cancelled",
        }
    }

    /// Whether the release has yet to end.
    #[must_use]
    pub const fn is_open(self) -> bool {
        matches!(
            self,
            ReleaseState::Fetching | ReleaseState::Deploying | ReleaseState::RollingBack
        )
    }
}

/// The release of a plan.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlannedRelease {
    /// Its project.
    pub project: PathId,
    /// Its number, unless another release comes first.
    pub number: u32,
    /// False if the project's current release already has these definitions.
    pub is_new: bool,
    /// Set when it is applied, if its deployment begins only once hosts have its images.
    pub is_fetching: bool,
}

impl Change {
    /// The apps, or the outermost group, whose whole definitions this change has. `None` for any
    /// other change.
    pub(crate) fn defined_ids(&self) -> Option<Vec<&PathId>> {
        use super::AppChange::{Invalid, Replace};
        match self {
            Change::Group { group, .. } => Some(Vec::from([&group.id])),
            Change::Apps { apps, .. } => {
                let all = apps.iter();
                let ids = all.map(|(id, one)| matches!(one, Replace(_) | Invalid(_)).then_some(id));
                ids.collect()
            }
            _ => None,
        }
    }
}
