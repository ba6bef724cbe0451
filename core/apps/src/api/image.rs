//! The images that the cluster keeps, and the calls by which agents get their copies.

use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};
use tepui_core::access::ImageName;
use tepui_workload::Agent;

/// Identifies an image in the cluster.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ImageId {
    /// The image's name as a definition has it, without its tag and its digest.
    pub repository: String,
    /// The digest of its manifest, or of its index of platforms.
    pub digest: String,
    /// The pull secret with which it was fetched. Only tasks with that secret get its copies.
    pub login: Option<String>,
}

impl ImageId {
    /// The name by which exactly this image is pulled.
    #[must_use]
    pub fn name(&self) -> String {
        format!("{}@{}", self.repository, self.digest)
    }

    /// Whether it was pushed to the cluster, so that no registry has it.
    #[must_use]
    pub fn is_pushed(&self) -> bool {
        ImageName::of(&self.repository).cluster_path().is_some()
    }
}

/// A manifest, a configuration or a layer.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Blob {
    /// The digest of its bytes.
    pub digest: String,
    /// Its size.
    pub bytes: u64,
}

/// An image as a definition asks for it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ImageUse {
    /// The name as it is written, with its tag or digest.
    pub name: String,
    /// The name of the pull secret.
    pub login: Option<String>,
}

impl ImageUse {
    /// The image that this name means if it has `digest`.
    #[must_use]
    pub fn id(&self, digest: &str) -> ImageId {
        ImageId {
            repository: ImageName::of(&self.name).repository.into(),
            digest: digest.into(),
            login: self.login.clone(),
        }
    }
}

/// Asks an agent what a name means now. The driver does that before it plans a release.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImageQuery {
    /// The image.
    pub image: ImageUse,
    /// The agents to ask, in order, until one responds that can run the image.
    pub agents: Vec<Arc<Agent>>,
    /// Set if the digest is already decided, as for a tag of a pushed image.
    pub digest: Option<String>,
    /// With `digest`: the agents that have copies.
    pub sources: Vec<Arc<Agent>>,
    /// Whether the tasks use Docker Engine on agents that have it.
    pub prefers_engine: bool,
}

/// The answer to an [`ImageQuery`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Resolution {
    /// The image exists, and the agent can run it.
    Found(ResolvedImage),
    /// The registry has no such image, or the image cannot run. Holds the cause.
    Invalid(String),
    /// The registry refuses the login, or requires one.
    Denied(String),
    /// The registry does not respond, or has failed.
    Unreachable(String),
    /// No agent has responded that runs this image itself.
    NoAgent,
}

/// What an agent has found out about an image, without fetching its layers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ResolvedImage {
    /// The digest that the name means.
    pub digest: String,
    /// Its manifests, configuration and layers, for the agent's platform.
    pub blobs: Vec<Blob>,
    /// The paths that it declares with `VOLUME`.
    pub volumes: Vec<String>,
    /// Whether the agent's own last pull of this name gave the same digest.
    pub is_cached: bool,
}
