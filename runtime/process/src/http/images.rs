//! The routes by which agents resolve, keep, exchange and receive images, and the two routes of
//! the leading master that serve them.
//!
//! All bodies are JSON, except the bytes of blobs. An agent's route that fails responds with a
//! [`Failure`]. Only a rejection by the gate, with status 401 or 403, has another body. Digests are
//! written `sha256:` and 64 lowercase hexadecimal digits. Agents are given by their addresses.

use axum::http::StatusCode;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;

/// `POST` a [`Resolve`], and get a [`Resolved`].
pub const RESOLVE: &str = "/images/resolve";
/// `PUT` a [`Keep`], and get a [`Kept`].
pub const KEPT: &str = "/images/kept";
/// `GET` or `HEAD` `BLOBS/DIGEST`. One range of bytes is supported. If the blob turns out to be
/// damaged, the response ends before its `Content-Length`. For the blob of an image that was not
/// pushed, add `?registry=HOST`.
pub const BLOBS: &str = "/images/blobs";
/// The upload `UPLOADS/ID`. The caller chooses the id: 1 to 64 letters, digits and hyphens.
///
/// - `PATCH` with the query [`Append`] appends the body. The offset 0 creates the upload.
/// - `GET` changes nothing.
/// - `PUT` with `?digest=DIGEST` and no body makes it a blob, and responds once that is on the
///   disk. A wrong digest deletes the upload.
/// - `DELETE` cancels it.
///
/// Each responds with an [`Uploaded`]. An upload ends if the agent restarts, or if it is not used
/// for an hour. A new blob is kept for an hour, and then only if a [`Keep`] lists it.
pub const UPLOADS: &str = "/images/uploads";
/// `POST` a [`PlaceOrder`], and get `{}`.
pub const PLACE: &str = "/images/place";
/// On the leading master: `GET` with `?name=IMAGE`, and get a [`Located`]. If the task has a pull
/// secret, add `&login=SECRET`.
pub const LOCATE: &str = "/images/locate";
/// On the leading master: `GET` with `?name=SECRET`, and get a [`Login`]. The status is 404 if the
/// secret does not exist, and 400 if it holds no logins for registries. Those responses have the
/// cause as text.
pub const LOGIN: &str = "/images/login";

/// The maximum number of images in a [`Keep`], and also of its uploads.
pub const KEPT_MAX: usize = 10_000;

/// Why a request failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Cause {
    /// The request is malformed.
    BadRequest,
    /// The agent cannot run images, or would run this one with Docker Engine.
    NotMine,
    /// The image does not exist, is damaged, or is built for another platform.
    Invalid,
    /// The registry refuses the login or requires one, or a trial cluster may not write.
    Denied,
    /// The registry, the other agents or the place for backups failed, or did not respond.
    Unreachable,
    /// The request names another agent.
    OtherAgent,
    /// The agent has seen a later list of this scheduler.
    Outdated,
    /// The agent has no such blob or upload, or the place has no such image.
    Unknown,
    /// The offset is not the upload's length, or a range starts after the blob's end.
    WrongOffset,
    /// The uploaded bytes have another digest.
    WrongDigest,
    /// The body ended early, or stalled. The upload keeps the bytes that arrived.
    Cut,
    /// The upload would exceed its limit. It is deleted.
    TooLarge,
    /// The disk has too little free space. An upload is deleted.
    DiskFull,
    /// There are too many uploads, or another request is using this upload.
    Busy,
    /// Another operation on the agent's disk failed.
    Storage,
}

impl Cause {
    /// The status of a response with this cause.
    #[must_use]
    pub fn status(self) -> StatusCode {
        match self {
            Cause::BadRequest | Cause::WrongDigest | Cause::Cut => StatusCode::BAD_REQUEST,
            Cause::NotMine => StatusCode::NOT_IMPLEMENTED,
            Cause::Invalid | Cause::Denied => StatusCode::UNPROCESSABLE_ENTITY,
            Cause::Unreachable => StatusCode::BAD_GATEWAY,
            Cause::OtherAgent | Cause::Outdated => StatusCode::CONFLICT,
            Cause::Unknown => StatusCode::NOT_FOUND,
            Cause::WrongOffset => StatusCode::RANGE_NOT_SATISFIABLE,
            Cause::TooLarge => StatusCode::PAYLOAD_TOO_LARGE,
            Cause::DiskFull => StatusCode::INSUFFICIENT_STORAGE,
            Cause::Busy => StatusCode::TOO_MANY_REQUESTS,
            Cause::Storage => StatusCode::INTERNAL_SERVER_ERROR,
        }
    }
}

/// The body of a response that reports an error.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{message}")]
pub struct Failure {
    /// The cause, for programs.
    pub cause: Cause,
    /// The cause, for people.
    pub message: String,
}

/// Creates a [`Failure`].
pub fn failure(cause: Cause, why: impl fmt::Display) -> Failure {
    let message = why.to_string();
    Failure { cause, message }
}

/// A manifest, a configuration or a layer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Blob {
    /// The digest of its bytes.
    pub digest: String,
    /// Its size.
    pub bytes: u64,
}

/// The value of a pull secret.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Login {
    /// The text of a Docker `config.json`.
    pub config: String,
}

impl fmt::Debug for Login {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Login")
    }
}

/// Asks what an image's name means. The agent responds within about five seconds.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Resolve {
    /// The name as a definition has it.
    pub name: String,
    /// Set if the digest is already decided.
    pub digest: Option<String>,
    /// With `digest`: the `host:port` of agents that have copies. Unless it is empty, the caller
    /// vouches that a registry has already accepted this image's login, so the registry is asked
    /// only for documents that no agent has.
    pub sources: Vec<String>,
    /// Replaces the agent's own logins.
    pub credentials: Option<Login>,
    /// Whether the tasks use Docker Engine on agents that have it.
    pub prefers_engine: bool,
}

/// What an agent has found out about an image, without fetching its layers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Resolved {
    /// The digest that the name means.
    pub digest: String,
    /// Its manifests, configuration and layers, for the agent's platform.
    pub blobs: Vec<Blob>,
    /// The paths that it declares with `VOLUME`.
    pub volumes: Vec<String>,
    /// Whether the agent's own last pull of this name gave the same digest.
    pub is_cached: bool,
}

/// All that an agent keeps for one scheduler. It replaces the previous list.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Keep {
    /// The scheduler's name.
    pub scheduler: String,
    /// The agent for which the list is meant.
    pub agent_id: String,
    /// With `serial`, orders the lists. For a minute after a list, the agent refuses older ones.
    pub term: u64,
    /// See `term`.
    pub serial: u64,
    /// The images.
    pub images: Vec<KeptImage>,
    /// The digests of single blobs to keep. They are not fetched.
    pub uploads: Vec<String>,
}

/// An image in a [`Keep`].
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct KeptImage {
    /// Identifies the image in the response and in later lists. The agent does not interpret it.
    pub key: String,
    /// `REPOSITORY@DIGEST`.
    pub name: String,
    /// The name of the pull secret. Tasks with that secret may use the image without any request.
    pub login: Option<String>,
    /// `None` if the scheduler knows that the image is present.
    pub details: Option<Details>,
}

/// How an agent gets an image.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Details {
    /// Replaces the agent's own logins.
    pub credentials: Option<Login>,
    /// The blobs that the agent must have besides those of its own platform. For a pushed image,
    /// these are all blobs of all platforms.
    pub blobs: Vec<Blob>,
    /// The `host:port` of agents that have copies. Unless it is empty, the caller vouches that a
    /// registry has already accepted this image's login.
    pub sources: Vec<String>,
    /// Whether the image's registry is asked for what no source has.
    pub may_use_origin: bool,
    /// Whether the layers are also unpacked, so that a task starts without any request.
    pub should_unpack: bool,
}

/// The response to a [`Keep`]. The agent waits for up to a second for a fetch to end.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Kept {
    /// The state of each image, by its key.
    pub images: BTreeMap<String, ImageState>,
    /// The free space on the disk of the agent's image store.
    pub free_bytes: u64,
}

/// The state of a [`KeptImage`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ImageState {
    /// Its blobs are on the disk. With [`Details::should_unpack`] it is also unpacked, unless it
    /// is a pushed image for another platform.
    Present,
    /// It is being fetched. Holds the progress, for people.
    Fetching(String),
    /// The fetch has failed. This is reported once, and the next list with details tries again.
    Failed(Failure),
    /// It is not present, and the list has no details.
    Missing,
}

/// The query that appends to an upload.
#[derive(Clone, Copy, Debug)]
pub struct Append {
    /// The length that the upload must have.
    pub offset: u64,
    /// The maximum length of the whole upload.
    pub limit: u64,
}

/// The state of an upload after a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Uploaded {
    /// Its length.
    pub bytes: u64,
}

/// Work on the repository of images in the place for backups. The agent stops it if the caller
/// disconnects.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct PlaceOrder {
    /// What opens the repository.
    pub access: tepui_restic::Access,
    /// What to do.
    pub work: PlaceWork,
}

/// See [`PlaceOrder`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PlaceWork {
    /// Stores an image as one snapshot, unless it has one. Creates the repository if necessary.
    Save {
        /// The image's digest.
        digest: String,
        /// The digests of all its blobs.
        blobs: Vec<String>,
    },
    /// Brings an image's blobs back into the agent's store. They are kept for an hour, and then
    /// only if a [`Keep`] lists the image.
    Restore {
        /// The image's digest.
        digest: String,
    },
    /// Deletes the snapshots of all other images that are older than seven days.
    Retain {
        /// The digests of the images that stay.
        digests: Vec<String>,
    },
}

/// Where the cluster has a task's image.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Located {
    /// The image's digest. `None` if the cluster does not have the image for this login.
    pub digest: Option<String>,
    /// The `host:port` of agents that have copies.
    pub sources: Vec<String>,
}
