//! The calls by which the driver has agents keep images, and their results.

use super::{Blob, ImageChange, ImageId};
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;
use serde::{Deserialize, Serialize};
use tepui_core::access::Rights;
use tepui_core::ids::AgentId;
use tepui_workload::Agent;

/// After this time, an [`ImageWork::Keep`] without a result counts as unanswered.
pub const KEEP_TIMEOUT: Duration = Duration::from_secs(8);
/// After this time, work on the place for backups without a result counts as failed.
pub const IMAGE_PLACE_TIMEOUT: Duration = Duration::from_hours(6);

/// Identifies an [`ImageCall`]. Later calls have greater ids.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ImageCallId {
    /// The leader's term.
    pub term: u64,
    /// The number of the call within the term.
    pub serial: u64,
}

/// A call that the driver must make.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImageCall {
    /// The id for its result.
    pub id: ImageCallId,
    /// The agent to call.
    pub agent: Arc<Agent>,
    /// What the agent does.
    pub work: ImageWork,
}

/// What an agent does for an [`ImageCall`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ImageWork {
    /// Replaces the list of all that the agent keeps. The result is [`ImageRequest::Kept`].
    Keep {
        /// The images.
        images: Vec<KeptImage>,
        /// The digests of uploaded blobs.
        uploads: Vec<String>,
    },
    /// Works on the place for backups. The result is [`ImageRequest::PlaceDone`].
    Place(ImagePlaceWork),
}

/// Work on the repository of images in the place for backups.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ImagePlaceWork {
    /// Saves the image with this digest, which has these blobs.
    Save(String, Vec<Blob>),
    /// Copies the blobs of the image with this digest to the agent.
    Restore(String),
    /// Deletes old images, except those with these digests.
    Retain(Vec<String>),
}

/// An image in an agent's list.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeptImage {
    /// The image.
    pub id: ImageId,
    /// Without this, the agent only reports whether it has the image.
    pub fetch: Option<ImageFetch>,
}

/// How an agent gets an image.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImageFetch {
    /// The blobs that the agent must have, besides those of its own platform.
    pub blobs: Vec<Blob>,
    /// The agents to ask, the best first.
    pub sources: Vec<Arc<Agent>>,
    /// Whether the image's registry is asked for what no source has.
    pub may_use_origin: bool,
    /// Whether the image counts as present only once it is unpacked.
    pub should_unpack: bool,
}

/// What an agent reports about a [`KeptImage`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CopyReport {
    /// The agent has the whole image.
    Present,
    /// The agent is fetching or unpacking it. Holds the progress.
    Fetching(String),
    /// The fetch has failed. Holds the cause.
    Failed(String),
    /// The agent lacks it, and was not told to fetch it.
    Missing,
}

/// The result of an [`ImageWork::Keep`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum KeepResult {
    /// The agent has accepted the list.
    Kept {
        /// The state of each image.
        images: BTreeMap<ImageId, CopyReport>,
        /// The free space on the disk of its image store.
        free_bytes: u64,
    },
    /// The agent cannot keep images.
    Unable,
    /// Another agent has responded at the address.
    Replaced,
    /// There was no valid response.
    NoResponse,
}

/// A request about the cluster's images.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum ImageRequest {
    /// A user changes a repository. A refusal is [`super::Error::Image`].
    Change {
        /// The change.
        change: ImageChange,
        /// The caller's permissions.
        rights: Arc<Rights>,
    },
    /// The result of an [`ImageWork::Keep`].
    Kept {
        /// The call's id.
        id: ImageCallId,
        /// The agent that was called.
        agent_id: AgentId,
        /// The result.
        result: KeepResult,
    },
    /// The result of an [`ImageWork::Place`].
    PlaceDone {
        /// The call's id.
        id: ImageCallId,
        /// The cause of a failure.
        result: Result<(), String>,
    },
    /// Agents that the masters list as in use. A new leader may have no offer from any.
    Agents(Vec<Arc<Agent>>),
}
