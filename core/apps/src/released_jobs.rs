//! The jobs of a release. This scheduler stores them without reading their definitions, and
//! [`Handover`] passes them to their job scheduler.

mod handover;
#[cfg(test)]
mod tests;

pub(crate) use handover::Handover;
pub use handover::HandoverState;
#[cfg(test)]
pub(crate) use handover::trace;

use crate::api::{ImageId, ImageUse};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};
use tepui_core::message::handover::HandedJob;
use tepui_core::message::replicated::{NAME_BYTES_MAX, Value};

/// The jobs of one release.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReleasedJobs {
    scheduler: String,
    is_complete: bool,
    jobs: BTreeMap<String, ReleasedJob>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct ReleasedJob {
    handed: HandedJob,
    /// `None` if the job has no image, or keeps its tag.
    image: Option<ImageUse>,
}

/// How a job differs from an earlier release.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum JobDifference {
    /// The earlier release lacks it.
    Added,
    /// Its definition or its image differs.
    Changed,
    /// It is deleted.
    Removed,
}

/// Why jobs cannot be part of a release.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs, reason = "the messages describe the variants")]
pub enum InvalidJobs {
    #[error("the name of the job scheduler must have at most {NAME_BYTES_MAX} bytes")]
    Scheduler,
    #[error("job '{0}' is in the release twice: define each job once")]
    Duplicate(String),
    #[error(
        "a release can have {} jobs, with {} KiB in all: deploy some of them from another file",
        ReleasedJobs::COUNT_MAX,
        ReleasedJobs::BYTES_MAX >> 10
    )]
    TooLarge,
}

impl ReleasedJobs {
    /// How many jobs a release can have.
    pub const COUNT_MAX: usize = 1_000;
    /// The maximum size of their definitions together.
    pub const BYTES_MAX: usize = 1 << 20;

    /// An empty list for the job scheduler with this name in the registry, such as `cron/chronos`.
    /// A complete list is that of a Compose file: the project's other jobs are removed, and the
    /// jobs get the release's digests.
    ///
    /// # Errors
    /// If the name is too long.
    pub fn new(scheduler: String, is_complete: bool) -> Result<ReleasedJobs, InvalidJobs> {
        if scheduler.len() > NAME_BYTES_MAX {
            return Err(InvalidJobs::Scheduler);
        }
        Ok(ReleasedJobs {
            scheduler,
            is_complete,
            jobs: BTreeMap::new(),
        })
    }

    /// Adds a job, whose `definition` in JSON the driver has validated.
    ///
    /// # Errors
    /// If the name is taken, or a limit is exceeded.
    pub fn add(
        &mut self,
        name: &str,
        definition: &[u8],
        image: Option<ImageUse>,
    ) -> Result<(), InvalidJobs> {
        if self.jobs.contains_key(name) {
            return Err(InvalidJobs::Duplicate(name.into()));
        }
        let bytes: usize = self.definitions().map(<[u8]>::len).sum();
        if self.jobs.len() >= Self::COUNT_MAX || bytes + definition.len() > Self::BYTES_MAX {
            return Err(InvalidJobs::TooLarge);
        }
        let handed = HandedJob {
            definition: Value(definition.into()),
            digest: None,
        };
        let image = if self.is_complete { image } else { None };
        self.jobs.insert(name.into(), ReleasedJob { handed, image });
        Ok(())
    }

    /// Whether jobs of the project that this list lacks are removed.
    #[must_use]
    pub const fn is_complete(&self) -> bool {
        self.is_complete
    }

    /// The same list without any job.
    pub(crate) fn emptied(&self) -> ReleasedJobs {
        ReleasedJobs {
            jobs: BTreeMap::new(),
            ..self.clone()
        }
    }

    /// Whether the release has no job.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.jobs.is_empty()
    }

    /// The jobs' names, in ascending order.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.jobs.keys().map(String::as_str)
    }

    /// The jobs' definitions in JSON. They can contain secret values.
    pub fn definitions(&self) -> impl Iterator<Item = &[u8]> {
        self.jobs.values().map(|job| &*job.handed.definition.0)
    }

    /// The images that take the release's digests.
    #[must_use]
    pub fn image_uses(&self) -> BTreeSet<ImageUse> {
        let jobs = self.jobs.values();
        jobs.filter_map(|job| job.image.clone()).collect()
    }

    /// Fixes the images that `digests` has. The others keep their digests, if they have any.
    pub fn pin(&mut self, digests: &BTreeMap<ImageUse, String>) {
        for job in self.jobs.values_mut() {
            if let Some(digest) = job.image.as_ref().and_then(|image| digests.get(image)) {
                job.handed.digest = Some(digest.clone());
            }
        }
    }

    /// The digest of each image that is fixed.
    pub fn pins(&self) -> impl Iterator<Item = (&ImageUse, &str)> {
        let jobs = self.jobs.values();
        jobs.filter_map(|job| job.image.as_ref().zip(job.handed.digest.as_deref()))
    }

    /// The images whose digests are fixed.
    #[must_use]
    pub fn pinned_images(&self) -> BTreeSet<ImageId> {
        let pins = self.pins();
        pins.map(|(image, digest)| image.id(digest)).collect()
    }

    /// What changes if these jobs follow `earlier`, by the jobs' names.
    #[must_use]
    pub fn differences(&self, earlier: &ReleasedJobs) -> Vec<(String, JobDifference)> {
        let mut differences = Vec::new();
        for name in BTreeSet::from_iter(self.names().chain(earlier.names())) {
            let difference = match (earlier.jobs.get(name), self.jobs.get(name)) {
                (None, _) => JobDifference::Added,
                (_, None) if self.is_complete && earlier.is_complete => JobDifference::Removed,
                (_, None) => continue,
                (old, new) if old == new && self.scheduler == earlier.scheduler => continue,
                _ => JobDifference::Changed,
            };
            differences.push((name.into(), difference));
        }
        differences
    }
}
