//! How the jobs of a release get from the app scheduler to a job scheduler.
//!
//! The app scheduler stores a [`JobHandover`], and the job scheduler stores its [`Adoption`]. The
//! leading master reads both from its registry, and passes each to the other side in the
//! [`Directives`](super::directives::Directives). So it passes on only what is stored, and no
//! change of a leader loses anything.

use super::replicated::Value;
use crate::access::Rights;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

/// The jobs that a project is to have from now on.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobHandover {
    /// Higher than that of each earlier handover, of any project.
    pub id: u64,
    /// The path of the project's group.
    pub project: String,
    /// The number of the release.
    pub number: u32,
    /// The job scheduler's name in the registry, such as `cron/chronos`.
    pub scheduler: String,
    /// Who made the release. Empty in an insecure cluster.
    pub author: String,
    /// The permissions with which the jobs are changed.
    pub rights: Rights,
    /// Whether the project's jobs that `jobs` lacks are removed.
    pub is_complete: bool,
    /// The jobs.
    pub jobs: Vec<HandedJob>,
}

impl JobHandover {
    /// With a project's path after it, the key of a pending handover of the app scheduler.
    pub const KEY_PREFIX: &str = "handover:";
    /// How many handovers of one app scheduler can be pending.
    pub const PENDING_MAX: usize = 256;
}

/// One job of a [`JobHandover`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HandedJob {
    /// The definition in JSON. The job scheduler's driver reads it, with its own defaults.
    pub definition: Value,
    /// The digest to which the release has fixed the job's image.
    pub digest: Option<String>,
}

/// What a job scheduler did with a [`JobHandover`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Adoption {
    /// See [`JobHandover::id`].
    pub id: u64,
    /// Why no job was changed. `None` if all were adopted.
    pub refusal: Option<String>,
}

impl Adoption {
    /// The start of each [`Adoption::key`].
    pub const KEY_PREFIX: &str = "adoption/";
    /// The maximum length of [`Adoption::refusal`].
    pub const REFUSAL_BYTES_MAX: usize = 1_000;

    /// The key under which a job scheduler stores the adoption with this id.
    #[must_use]
    pub fn key(id: u64) -> String {
        format!("{}{id}", Adoption::KEY_PREFIX)
    }
}
