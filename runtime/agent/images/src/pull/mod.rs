//! Pulls an image: resolves its name, downloads the missing layers and unpacks them.

mod download;
mod layers;
mod progress;
mod resolve;
mod shared;

pub use progress::{LayerProgress, Progress, Step};
pub use shared::Pull;

pub(crate) use layers::LayerLocks;
pub(crate) use shared::Pulls;

use crate::credentials::Credentials;
use crate::error::Error;
use crate::image::Image;
use crate::images::Agent;
use crate::reference::Reference;
use crate::registry::Client;
use crate::store::Caller;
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
    pub(crate) async fn run(self, progress: watch::Sender<Progress>) -> Result<Image, Error> {
        let Job {
            agent, reference, ..
        } = &self;
        let name = reference.to_string();
        let find = |caller| agent.store.find(&name, caller);
        if !self.options.refresh
            && let Some(image) = find(&self.caller).or_else(|| find(&self.exact_caller))
        {
            return Ok(image);
        }
        let client = Client::open(&agent.trust, reference, self.credentials()?).await?;
        let client = Arc::new(client);
        if let Some(image) = self.current(&client, &name).await? {
            return Ok(image);
        }
        let resolved = resolve::resolve(&client, reference, &agent.options.limits).await?;
        let digest = resolved.digest;
        let diff_ids: Vec<_> = resolved.layers.iter().map(|layer| layer.diff_id).collect();
        // Prevents the eviction of layers that are in the store already while others are fetched.
        let _hold = agent.store.hold(&diff_ids);
        layers::fetch(agent, Arc::clone(&client), resolved.layers, progress).await?;

        let store = Arc::clone(&agent.store);
        let caller = self.authorized(&client);
        let recorded = tepui_spawn::spawn_blocking(move || {
            store.add_image(digest, resolved.config, diff_ids)?;
            store.name(&name, digest, caller)?;
            let image = store.image(&digest);
            image.ok_or_else(|| Error::storage("find the image")("it was deleted meanwhile"))
        });
        recorded.await.map_err(Error::storage("record the image"))?
    }

    /// The caller to record as authorized for the image, so that it can use the image from now on
    /// without asking the registry.
    fn authorized(&self, client: &Client) -> Caller {
        match client.has_used_other_login() {
            true => self.exact_caller.clone(),
            false => self.caller.clone(),
        }
    }

    fn credentials(&self) -> Result<Credentials, Error> {
        let of_agent = &self.agent.options;
        match (&self.options.credentials, &of_agent.docker_config) {
            (Some(credentials), _) => Ok(credentials.clone()),
            (None, Some(path)) => Credentials::read(path),
            (None, None) => Ok(of_agent.credentials.clone().unwrap_or_default()),
        }
    }

    /// Returns the locally stored image with this name, if the registry still reports the same
    /// digest for the name. Otherwise returns `None`.
    async fn current(&self, client: &Client, name: &str) -> Result<Option<Image>, Error> {
        let store = &self.agent.store;
        let Some(known) = store.named(name) else {
            return Ok(None);
        };
        // Compare only with the digest stored for the same name. Otherwise a hostile registry could
        // give access to other registries' private images by returning their digests.
        if client.current_digest(&self.reference.target()).await? != Some(known) {
            return Ok(None);
        }
        // The record of an earlier release lacks parts of the configuration, so read that again.
        let image = store.image(&known).filter(|image| image.config.is_complete);
        if image.is_some() {
            store.name(name, known, self.authorized(client))?;
        }
        Ok(image)
    }
}
