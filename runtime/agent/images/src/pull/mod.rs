//! Pulls an image: resolves its name, downloads the missing layers and unpacks them.

mod copy;
mod download;
mod layers;
pub(crate) mod peers;
mod progress;
mod resolve;
mod shared;
mod sources;

pub use progress::{LayerProgress, Progress, Step};
pub use shared::Pull;

pub(crate) use copy::{Copied, CopyJob};
pub(crate) use layers::LayerLocks;
pub(crate) use resolve::resolve;
pub(crate) use shared::Pulls;
pub(crate) use sources::Sources;

use crate::credentials::Credentials;
use crate::error::Error;
use crate::image::Image;
use crate::images::Agent;
use crate::reference::Reference;
use crate::store::Caller;
use resolve::Resolved;
use std::sync::Arc;
use tokio::sync::watch;

/// The options for pulling an image from its registry.
#[derive(Clone, Debug, Default)]
pub struct PullOptions {
    /// The credentials to use instead of the agent's. An image that was pulled with them is
    /// private: a caller with other credentials gets it only after the registry has accepted those
    /// credentials too.
    pub credentials: Option<Credentials>,
    /// Check with the registry whether the tag was moved to another image. Otherwise an image on
    /// the disk is used without a request.
    pub refresh: bool,
    /// The name of the pull secret. The caller must have the permission to use it, because the
    /// name alone gives access to the images that the cluster keeps for that secret.
    pub login: Option<String>,
    /// Set if the cluster has the digest in the name for `login`: the addresses of the agents with
    /// copies. The registry is then asked only for what they do not send, and the blobs are kept.
    pub copies: Option<Vec<String>>,
}

/// The job of pulling one image from a registry.
pub(crate) struct Job {
    pub(crate) agent: Arc<Agent>,
    pub(crate) reference: Reference,
    pub(crate) options: PullOptions,
    /// The client that requested the pull, identified only by its login for the registry that the
    /// image's name refers to.
    pub(crate) caller: Caller,
    /// The client that requested the pull, identified by its logins for all registries. These
    /// matter if the image's registry redirects to another one.
    pub(crate) exact_caller: Caller,
}

impl Job {
    /// The image, if the caller may have it from the store without any request.
    pub(crate) fn stored(&self) -> Option<Image> {
        if self.options.refresh {
            return None;
        }
        let store = &self.agent.store;
        let callers = [&self.caller, &self.exact_caller, &self.of_secret()];
        let find = |name: &String| callers.iter().find_map(|caller| store.find(name, caller));
        self.reference.names().iter().find_map(find)
    }

    pub(crate) async fn run(self, progress: watch::Sender<Progress>) -> Result<Image, Error> {
        if let Some(image) = self.stored() {
            return Ok(image);
        }
        let copies = self.options.copies.as_deref();
        let mut sources = Sources::new(&self.agent, &self.reference, copies.unwrap_or_default());
        sources.credentials.clone_from(&self.options.credentials);
        sources.is_permitted = copies.is_some();
        sources.keeps_blobs = copies.is_some();
        let sources = Arc::new(sources);
        if copies.is_none()
            && let Some(image) = self.current(&sources).await?
        {
            return Ok(image);
        }
        let resolved = resolve(&sources).await?;
        // Prevents the eviction of layers that are in the store already while others are fetched.
        let _hold = self.agent.store.hold(&resolved.diff_ids());
        layers::fetch(&sources, resolved.layers.clone(), progress).await?;
        record(&sources, resolved, self.authorized(&sources)).await
    }

    fn of_secret(&self) -> Caller {
        let login = self.options.login.as_deref();
        self.agent.store.caller_with(&self.reference, login)
    }

    /// The caller to record as authorized for the image, so that it can use the image from now on
    /// without any request.
    fn authorized(&self, sources: &Sources) -> Caller {
        if sources.is_permitted {
            self.of_secret()
        } else if sources.has_used_other_login() {
            self.exact_caller.clone()
        } else {
            self.caller.clone()
        }
    }

    /// Returns the locally stored image with this name, if the registry still reports the same
    /// digest for the name. Otherwise returns `None`.
    async fn current(&self, sources: &Sources) -> Result<Option<Image>, Error> {
        let store = &self.agent.store;
        let name = self.reference.to_string();
        let Some(known) = store.named(&name) else {
            return Ok(None);
        };
        // Compare only with the digest stored for the same name. Otherwise a hostile registry could
        // give access to other registries' private images by returning their digests.
        let client = sources.origin().await?;
        if client.current_digest(&self.reference.target()).await? != Some(known) {
            return Ok(None);
        }
        // The record of an earlier release lacks parts of the configuration, so read that again.
        let image = store.image(&known).filter(|image| image.config.is_complete);
        if image.is_some() {
            store.name(&name, known, self.authorized(sources))?;
        }
        Ok(image)
    }
}

/// Records an image whose layers are in the store, and that `caller` may use it.
async fn record(sources: &Sources, resolved: Resolved, caller: Caller) -> Result<Image, Error> {
    let store = Arc::clone(&sources.agent.store);
    let name = sources.reference.to_string();
    let recorded = tepui_spawn::spawn_blocking(move || {
        let digest = resolved.digest;
        let diff_ids = resolved.diff_ids();
        store.add_image(digest, resolved.config, diff_ids)?;
        store.name(&name, digest, caller)?;
        let image = store.image(&digest);
        image.ok_or_else(|| Error::storage("find the image")("it was deleted meanwhile"))
    });
    recorded.await.map_err(Error::storage("record the image"))?
}
