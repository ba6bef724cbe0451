//! The changes that users make to the cluster's images, and what they can read about them.
//!
//! A `repository` is a name of the OCI API, such as `shop/web`. Using it takes the permission to
//! deploy `/shop/web`, and definitions call it `tepui.internal/shop/web`.

use super::{Blob, ImageId};
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};
use tepui_core::access::CLUSTER_REGISTRY;
use tepui_core::time::Wall;
use tepui_workload::Agent;

/// Why the scheduler refuses a request about images.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
#[error("{message}")]
pub struct ImageRefusal {
    /// The cause, for programs.
    pub cause: ImageCause,
    /// What failed, why, and what to do.
    pub message: String,
}

/// The kinds of [`ImageRefusal`]. Each has an error code in the OCI API.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ImageCause {
    /// The caller may not deploy the repository's path. This is checked first, so that no
    /// caller learns what another team has.
    Denied,
    /// The repository's name cannot be the id of an app.
    InvalidName,
    /// The repository has no image.
    UnknownRepository,
    /// The repository has no such blob.
    UnknownBlob,
    /// The repository has no such tag or manifest.
    UnknownManifest,
    /// A manifest names a blob or a child manifest that the repository does not have.
    MissingReference,
    /// A manifest gives a blob another size than it has, or is otherwise invalid.
    InvalidManifest,
    /// The team's space is used up, or a bound on the number of images, tags or blobs is reached.
    Full,
    /// A release or an app uses the image, so it cannot be removed.
    InUse,
    /// No agent can keep images now, or none that has the blob is connected.
    Unavailable,
}

impl ImageCause {
    /// A refusal with this cause.
    #[must_use]
    pub fn refusal(self, message: impl Into<String>) -> ImageRefusal {
        ImageRefusal {
            cause: self,
            message: message.into(),
        }
    }
}

/// Selects a manifest within a repository.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename = "ImageReference")]
pub enum Reference {
    /// By a tag.
    Tag(String),
    /// By its digest.
    Digest(String),
}

/// A change to one repository. Repeating it has no second effect.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImageChange {
    /// The repository.
    pub repository: String,
    /// What to do there.
    pub action: ImageAction,
}

/// What an [`ImageChange`] does.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ImageAction {
    /// An agent has received a blob, and has verified its digest.
    RecordBlob {
        /// The blob.
        blob: Blob,
        /// The agent.
        agent_id: String,
    },
    /// Adds a blob of another repository, which the caller must be allowed to access too.
    MountBlob {
        /// The blob's digest.
        digest: String,
        /// The other repository. Without it, any that the caller may access will do.
        from: Option<String>,
    },
    /// Adds an image. The master sends this without a tag first, waits for the copies, and repeats
    /// it with the tag. So a tag never names an image that has too few copies.
    PushManifest(PushedManifest),
    /// Removes a tag, or an image with all its tags.
    Remove(Reference),
}

/// A manifest or an index, which the master has parsed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PushedManifest {
    /// Its own bytes, which [`ImageAction::RecordBlob`] has recorded.
    pub manifest: Blob,
    /// The tag that names it from now on.
    pub tag: Option<String>,
    /// The configuration and the layers. Empty for an index.
    pub blobs: Vec<Blob>,
    /// The manifests that an index names. Each was pushed before.
    pub children: Vec<Blob>,
}

impl Reference {
    /// The name for definitions, such as `tepui.internal/shop/web:v7`.
    #[must_use]
    pub fn name_in(&self, repository: &str) -> String {
        match self {
            Reference::Tag(tag) => format!("{CLUSTER_REGISTRY}/{repository}:{tag}"),
            Reference::Digest(digest) => format!("{CLUSTER_REGISTRY}/{repository}@{digest}"),
        }
    }
}

impl ImageChange {
    /// The sentence about the finished change. `None` for the steps that prepare a push.
    #[must_use]
    pub fn done(&self) -> Option<String> {
        match &self.action {
            ImageAction::RecordBlob { .. } | ImageAction::MountBlob { .. } => None,
            ImageAction::PushManifest(pushed) => {
                let name = Reference::Tag(pushed.tag.clone()?).name_in(&self.repository);
                Some(format!("Pushed {name}@{}.", pushed.manifest.digest))
            }
            ImageAction::Remove(reference) => {
                Some(format!("Removed {}.", reference.name_in(&self.repository)))
            }
        }
    }
}

/// Where an upload can go.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UploadTargets {
    /// The agents, the best first. Some may be down, or unable to keep images.
    pub agents: Vec<Arc<Agent>>,
    /// How much more the repository's team may store.
    pub bytes_left: u64,
}

/// A blob, and where it is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LocatedBlob {
    /// The blob.
    pub blob: Blob,
    /// The agents to get it from, the best first. Never empty.
    pub sources: Vec<Arc<Agent>>,
}

/// An image, and where it is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LocatedImage {
    /// The digest of its manifest or index.
    pub digest: String,
    /// The agents that have it, or are fetching it.
    pub sources: Vec<Arc<Agent>>,
}

/// The copies of one image.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CopiesView {
    /// The names of the hosts that respond, and have confirmed that they have the whole image.
    pub hosts: Vec<String>,
    /// The number of hosts that must have it: two, or one if only one host can keep images.
    pub wanted: usize,
    /// Why the last attempt to make a missing copy failed.
    pub failure: Option<String>,
}

/// An image that the cluster keeps.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ImageView {
    /// The image.
    pub id: ImageId,
    /// Its tags, if it was pushed.
    pub tags: Vec<String>,
    /// The total size of its blobs.
    pub bytes: u64,
    /// When it was pushed, or first used.
    pub created_at: Wall,
    /// Its copies.
    pub copies: CopiesView,
    /// Whether the place for backups has it. `None` without a place, and for outside images.
    pub is_saved: Option<bool>,
    /// What uses it, as far as the caller may see that.
    pub used_by: Vec<String>,
}
