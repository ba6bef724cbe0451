//! The releases of projects, and how they differ.

use super::protocol::Question;
use super::{Connection, Scheduler, Stop, absolute};
use crate::answer::{Parameters, Refusal};
use crate::query::start;
use crate::time::Moment;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// What a request says about the release that its definitions make.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct ReleaseOptions {
    /// The group or the app whose history gets the release. The default is the project that has all
    /// the apps, or the only definition, or the nearest group around all, or else the first one.
    pub project: String,
    /// A note for the history, such as a commit.
    pub message: String,
    /// The user's name. A secure cluster uses the principal instead.
    pub author: String,
    /// A project, or one of its releases as in `/staging:7`, whose digests the images get.
    pub images_from: String,
    /// The jobs that belong to the release.
    #[cfg_attr(test, schemars(with = "Vec<crate::openapi::Definition>"))]
    pub jobs: Vec<Value>,
    /// The name or id of their scheduler's framework. Empty for the default scheduler.
    pub jobs_framework: String,
    /// If set, the jobs are deployed after the apps, and replace those of the previous release.
    /// Otherwise they are only recorded for rollbacks.
    pub has_all_jobs: bool,
}

/// The release of a change.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ReleaseName {
    pub project: String,
    pub number: u32,
    /// False if the project's current release already has these definitions.
    pub is_new: bool,
    /// Whether the deployment begins only once hosts have the release's images.
    pub is_fetching: bool,
}

impl From<&tepui_apps::PlannedRelease> for ReleaseName {
    fn from(planned: &tepui_apps::PlannedRelease) -> ReleaseName {
        ReleaseName {
            project: planned.project.to_string(),
            number: planned.number,
            is_new: planned.is_new,
            is_fetching: planned.is_fetching,
        }
    }
}

/// Asks for all releases of a project, and for the newest one of each project below it.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct ListReleases {
    pub project: String,
    /// If set, only this release is listed.
    pub number: Option<u32>,
    /// The release from which the differences count, instead of the last good one before.
    pub since: Option<u32>,
}

impl Question for ListReleases {
    const NAME: &'static str = "releases";
    type Answer = Releases;
}

/// Releases, by project, and newest first.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Releases {
    pub scheduler: Scheduler,
    /// The project or the group that was asked for.
    pub project: String,
    pub items: Vec<Release>,
    /// Whether releases were left out.
    pub more: bool,
}

impl Releases {
    pub const ITEMS_MAX: usize = 200;
}

/// One stored version of a project.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[cfg_attr(test, schemars(rename = "ProjectRelease"))]
pub struct Release {
    pub project: String,
    pub number: u32,
    pub at: Moment,
    pub author: Option<String>,
    pub message: String,
    /// One of `fetching`, `deploying`, `rolling back`, `succeeded`, `rolled back`, `failed`,
    /// `superseded` and `cancelled`.
    pub state: String,
    /// Why it has not succeeded, or how far hosts are with its images.
    pub why: Option<String>,
    /// What its rollback has not undone.
    pub notes: Vec<String>,
    /// Whether the project is meant to run this release now.
    pub is_current: bool,
    /// For a rollback: the number of the release that it repeats.
    pub restores: Option<u32>,
    /// Whether it records the apps from before the project's first release.
    pub is_found: bool,
    /// The id of its latest deployment.
    pub deployment: String,
    /// The version of the apps that it has changed. Null until it has changed any.
    pub version: Option<String>,
    /// Its first apps and pods.
    pub apps: Vec<String>,
    /// The steps that it orders to run.
    pub steps: Vec<String>,
    /// Its images that have a digest: only the first ones, unless it is asked for by its number.
    pub images: Vec<ReleasedImage>,
    pub jobs: Vec<String>,
    /// If it deploys jobs: `pending`, `adopted`, or why their scheduler has refused them.
    pub jobs_state: Option<String>,
    /// The number of the release from which `differences` count.
    pub since: Option<u32>,
    pub differences: Vec<Difference>,
    /// For the current release: the apps that were added, changed or removed without a release.
    pub changed_since: Vec<String>,
}

/// An image of a release.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ReleasedImage {
    /// The name in the definitions.
    pub name: String,
    pub digest: String,
    /// The first apps that use it.
    pub apps: Vec<String>,
}

/// How an app or a job differs from an earlier release.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[cfg_attr(test, schemars(rename = "ReleaseDifference"))]
pub struct Difference {
    /// The id of the app, or the name of the job.
    pub name: String,
    /// `added`, `removed`, or the changed settings. It has no secret value.
    pub text: String,
}

impl Release {
    /// The most entries in each of its lists.
    pub const LISTED_MAX: usize = 50;

    /// Whether it has yet to end.
    #[must_use]
    pub fn is_open(&self) -> bool {
        ["fetching", "deploying", "rolling back"].contains(&self.state.as_str())
    }

    /// The message, after what the release was made from.
    #[must_use]
    pub fn title(&self) -> String {
        let origin = match self.restores {
            Some(number) => format!("Rollback to {number}."),
            None if self.is_found => String::from("From before the first release."),
            None => String::new(),
        };
        format!("{origin} {}", self.message).trim().to_string()
    }

    /// The name of an app without its project.
    #[must_use]
    pub fn short<'a>(&self, name: &'a str) -> &'a str {
        let rest = name.strip_prefix(&self.project);
        rest.and_then(|rest| rest.strip_prefix('/')).unwrap_or(name)
    }
}

pub(crate) fn releases(to: &mut Connection<'_>, asked: &Parameters) -> Result<Releases, Stop> {
    let number = |name: &str| match asked.get(name) {
        "" => Ok(None),
        text => text.parse().map(Some).map_err(|_| {
            let text = start(text, 100);
            Refusal::Invalid(format!("{name} must be a release's number, not '{text}'."))
        }),
    };
    let project = absolute(asked.get("project"));
    let listed = to.query(&ListReleases {
        project: project.clone(),
        number: number("number")?,
        since: number("since")?,
    })?;
    Ok(Releases {
        scheduler: to.scheduler().clone(),
        project,
        ..listed
    })
}
