//! The result of a translation, and what it needs to know about the running version.

use crate::jobs::Jobs;
use crate::remark::Remark;
use crate::sealing::Invalid;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

/// The label with the names of the variables, and of the optional files of variables, that the
/// project's files have found.
pub(crate) const VARIABLES_LABEL: &str = "TEPUI_COMPOSE_VARIABLES";

/// The label with a digest of what an app's image was built from.
pub const BUILD_LABEL: &str = "TEPUI_BUILD";

/// A Compose project as a group.
#[derive(Clone, Debug)]
pub struct Project {
    /// The group, with `sealedEnv` and `sealedFiles`. Do not deploy it if there are refusals.
    pub group: Value,
    /// The services that are jobs. Their indices follow those of the group's apps.
    pub jobs: Jobs,
    /// False if the name comes from the project's directory.
    pub has_own_name: bool,
    /// The names of the files that were read.
    pub files: Vec<String>,
    /// The services, in the order of the group's apps and then of the jobs.
    pub services: Vec<Service>,
    /// The images to build, in order. Their apps have placeholders until [`Self::set_image`].
    pub builds: Vec<Build>,
    /// What is ignored, or differs from Docker.
    pub notes: Vec<Remark>,
    /// What will behave differently than in the running version, although the file may be the same.
    pub changes: Vec<Remark>,
    /// What keeps the project from running.
    pub refusals: Vec<Remark>,
    /// For the paths of native keys, as in a scheduler's errors: their places, each with advice.
    pub(crate) origins: BTreeMap<String, Remark>,
}

/// What a service's keys say, whatever has become of them.
#[derive(Clone, Debug, Default)]
pub struct Service {
    /// The name in the file.
    pub name: String,
    /// The entries of `ports`, with ranges expanded.
    pub ports: Vec<Port>,
    /// The entries of `volumes`.
    pub mounts: Vec<Mount>,
}

/// An entry of `ports`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Port {
    /// The host's address, or empty.
    pub address: String,
    /// The host's port. `None` leaves it to chance.
    pub published: Option<u16>,
    /// The container's port.
    pub target: u16,
    /// Such as `tcp`.
    pub protocol: String,
}

/// An entry of `volumes`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Mount {
    /// The absolute path in the container.
    pub target: String,
    /// What is mounted.
    pub source: Source,
    /// Whether the file forbids writes.
    pub read_only: bool,
}

/// What an entry of `volumes` mounts.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Source {
    /// A top-level volume, by its key.
    Volume(String),
    /// A volume without a name.
    Anonymous,
    /// An absolute path.
    Path(String),
    /// A directory in memory.
    Memory,
}

/// An image that one or more services build.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Build {
    /// The indices of the services that run the image: see [`Project::app`].
    pub apps: Vec<usize>,
    /// Where the image is pushed, without a tag.
    pub repository: String,
    /// The names that the image gets in the builder, as in Compose. There is at least one.
    pub tags: Vec<String>,
    /// The indices of the earlier builds whose images the Dockerfile uses.
    pub bases: Vec<usize>,
    /// The absolute path of the context.
    pub context: String,
    /// The absolute path of the Dockerfile. `None` if it is inline.
    pub dockerfile: Option<String>,
    /// The Dockerfile's text, instead of a path.
    pub inline: Option<String>,
    /// The flags that Docker, Podman and Buildah share, such as `--target=app`.
    pub flags: Vec<String>,
}

/// The running version of a project. The default is a new project.
#[derive(Clone, Debug, Default)]
pub struct Deployed {
    /// The definitions of the group's apps, by their ids. `tepui run` passes only the keys that
    /// `GroupOutline` in `tepui-api` lists, so add each further key that is read there.
    pub apps: BTreeMap<String, Value>,
    /// The short names of the group's volumes, including unused ones.
    pub volumes: BTreeSet<String>,
}

impl Project {
    /// The id of the group.
    #[must_use]
    pub fn id(&self) -> &str {
        self.group["id"].as_str().unwrap_or_default()
    }

    fn app_count(&self) -> usize {
        self.group["apps"].as_array().map_or(0, Vec::len)
    }

    /// For the index of a service that is a job, its index in [`Self::jobs`].
    #[must_use]
    pub fn job_index(&self, index: usize) -> Option<usize> {
        index.checked_sub(self.app_count())
    }

    /// The service with this index as an app, even if it is a job.
    #[must_use]
    pub fn app(&self, index: usize) -> &Value {
        match self.job_index(index) {
            Some(index) => &self.jobs.group["apps"][index],
            None => &self.group["apps"][index],
        }
    }

    /// The id of the app with this index.
    #[must_use]
    pub fn app_id(&self, index: usize) -> String {
        format!(
            "{}/{}",
            self.id(),
            self.app(index)["id"].as_str().unwrap_or_default()
        )
    }

    /// Makes the apps of `build` run `image`, which was built from sources with this digest.
    pub fn set_image(&mut self, build: &Build, image: &str, digest: Option<&str>) {
        for &index in &build.apps {
            let app = match self.job_index(index) {
                Some(index) => &mut self.jobs.group["apps"][index],
                None => &mut self.group["apps"][index],
            };
            app["image"] = json!(image);
            if let Some(digest) = digest {
                app["labels"][BUILD_LABEL] = json!(digest);
            }
        }
    }

    /// Like [`Self::locate`], for a value in the group of [`Self::jobs`].
    #[must_use]
    pub fn locate_in_jobs(&self, invalid: &Invalid) -> Remark {
        self.locate(&format!("/jobs{}", invalid.path), &invalid.message)
    }

    /// Finds the key of Compose that has caused a problem at `path` in the group.
    #[must_use]
    pub fn locate(&self, path: &str, message: &str) -> Remark {
        let contains = |(own, _): &(&String, &Remark)| {
            let rest = path.strip_prefix(own.as_str());
            rest.is_some_and(|rest| rest.is_empty() || rest.starts_with(['/', '(']))
        };
        let nearest = self
            .origins
            .iter()
            .rfind(contains)
            .or(self.origins.first_key_value());
        let (_, origin) = nearest.expect("the group itself has an origin");
        let message = message.trim_end_matches('.');
        let text = match origin.text.as_str() {
            "" => message.into(),
            advice => format!("{message}. {advice}"),
        };
        Remark {
            text,
            ..origin.clone()
        }
    }
}
