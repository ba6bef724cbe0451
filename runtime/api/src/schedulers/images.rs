//! The master's questions about the cluster's images, and its changes to them.
//!
//! The scheduler of apps decides everything, with the caller's permissions: each request needs
//! `UpdateApps` on the path of its repository. A `repository` is a name of the OCI API, such as
//! `shop/web`. Its path is `/shop/web`, and definitions call it `tepui.internal/shop/web`.
//!
//! Questions travel as in [`super::protocol`]. An [`ImageChange`] is the body of
//! `POST /tepui/v1/image-change`. Its answer is an [`ImageResult<()>`], which is sent once the
//! change is stored. An [`ImageRefusal`] has the status 200, so that it keeps its type.

use super::protocol::{PREFIX, Question};
use super::{Call, Reply};
use crate::time::Moment;
use serde::{Deserialize, Serialize};
pub use tepui_apps::{
    Blob, ImageAction, ImageCause, ImageChange, ImageRefusal, PushedManifest, Reference,
};

/// The name of the route that applies an [`ImageChange`].
pub const CHANGE: &str = "image-change";

/// The maximum number of tags or images in one answer.
pub const LISTED_MAX: usize = 1000;

/// The maximum number of blobs and child manifests that one manifest may name.
pub const REFERENCES_MAX: usize = 256;

/// The answer to a request about images.
pub type ImageResult<T> = Result<T, ImageRefusal>;

/// An agent that keeps images.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImageHost {
    pub agent_id: String,
    pub hostname: String,
    /// The port of the agent's HTTP API.
    pub port: u16,
}

/// Asks where an upload goes. Each request of an upload asks again, because the master keeps no
/// state, and the caller's permission may have ended.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct PlaceUpload {
    pub repository: String,
    /// The agent on which the upload has begun. `None` lets the scheduler choose one.
    pub agent_id: Option<String>,
}

impl Question for PlaceUpload {
    const NAME: &'static str = "image-upload";
    type Answer = ImageResult<UploadPlace>;
}

/// The answer to [`PlaceUpload`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UploadPlace {
    pub host: ImageHost,
    /// How much more the repository's team may store.
    pub bytes_left: u64,
}

/// Asks for a blob that was uploaded to or mounted in a repository, or that one of its images has.
/// A client that finds a blob does not upload it, so a manifest may then name it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct FindBlob {
    pub repository: String,
    pub digest: String,
}

impl Question for FindBlob {
    const NAME: &'static str = "image-blob";
    type Answer = ImageResult<FoundBlob>;
}

/// A blob, and the agents to get it from, the best first.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FoundBlob {
    pub blob: Blob,
    pub sources: Vec<ImageHost>,
}

/// Asks for a manifest or an index.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct FindManifest {
    pub repository: String,
    pub reference: Reference,
}

impl Question for FindManifest {
    const NAME: &'static str = "image-manifest";
    /// The manifest's own blob. The master reads the media type from its bytes.
    type Answer = ImageResult<FoundBlob>;
}

/// Asks how far the copies of a pushed image are.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ShowCopies {
    pub repository: String,
    pub digest: String,
}

impl Question for ShowCopies {
    const NAME: &'static str = "image-copies";
    type Answer = ImageResult<Copies>;
}

/// The copies of one image.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[cfg_attr(test, schemars(rename = "ImageCopies"))]
pub struct Copies {
    /// The hosts that have confirmed that they have the whole image.
    pub hosts: Vec<String>,
    /// The number of hosts that must have it: two, or one if only one host can keep images.
    pub wanted: usize,
    /// Why the last attempt to make a missing copy failed.
    pub failure: Option<String>,
}

/// Asks for a repository's tags, in lexical order.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ListTags {
    pub repository: String,
    /// Only tags after this one are listed.
    pub after: Option<String>,
    /// At most [`LISTED_MAX`] + 1.
    pub limit: usize,
}

impl Question for ListTags {
    const NAME: &'static str = "image-tags";
    type Answer = ImageResult<Vec<String>>;
}

/// Asks for the images that the caller may see, ordered by name and then newest first. Images of
/// outside registries are among them, but the children of an index are not.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct ListImages {
    /// A path such as `/shop`: only the images that are pushed to it or below it, or that an app
    /// there uses. Empty for all images.
    pub group: String,
    pub offset: usize,
    /// At most [`LISTED_MAX`].
    pub limit: usize,
}

impl Question for ListImages {
    const NAME: &'static str = "images";
    type Answer = ListedImages;
}

/// The answer to [`ListImages`].
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct ListedImages {
    pub images: Vec<Image>,
    /// The number of images that match, on all pages.
    pub total: usize,
}

/// An image that the cluster keeps.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[cfg_attr(test, schemars(rename = "ClusterImage"))]
pub struct Image {
    /// The name for definitions, without a tag: `tepui.internal/shop/web`, or `postgres`.
    pub name: String,
    pub tags: Vec<String>,
    pub digest: String,
    /// The size of its manifests, configuration and layers, as they are stored.
    pub bytes: u64,
    /// When it was pushed, or first used.
    pub created_at: Moment,
    pub copies: Copies,
    /// Whether the place for backups has it. `None` if there is no such place, or if the image is
    /// from an outside registry.
    pub backed_up: Option<bool>,
    /// The apps, jobs and releases that use it, as far as the caller may see them.
    pub used_by: Vec<String>,
}

impl Call {
    /// Like [`Call::event`], for an [`ImageChange`].
    pub(super) fn image_event(&self, reply: &Reply) -> Option<String> {
        if self.path.strip_prefix(PREFIX) != Some(CHANGE) {
            return None;
        }
        reply.read::<ImageResult<()>>().ok()?.ok()?;
        serde_json::from_str::<ImageChange>(&self.body).ok()?.done()
    }

    /// The call that applies `change`.
    #[must_use]
    pub fn image_change(change: &ImageChange) -> Call {
        Call {
            body: serde_json::to_string(change).expect("a change has no maps"),
            ..Call::new("POST", format!("{PREFIX}{CHANGE}"), None)
        }
    }
}
