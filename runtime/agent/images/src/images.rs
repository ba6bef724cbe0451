//! The package's entry point.

use crate::credentials::Credentials;
use crate::digest::Digest;
use crate::error::Error;
use crate::image::Image;
use crate::kept::Keeper;
use crate::options::Options;
use crate::pull::{Job, LayerLocks, Progress, Pull, PullOptions, Pulls, peers};
use crate::reference::Reference;
use crate::registry::Trust;
use crate::store::{Caller, Evicted, Store, StoredImage};
use crate::uploads::Uploads;
use std::collections::BTreeSet;
use std::fmt;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime};
use tepui_http::Http;
use tokio::sync::Semaphore;

/// The maximum number of layers that are unpacked at the same time. A higher number would slow down
/// running tasks.
const UNPACKING_MAX: usize = 2;

/// The state that all image pulls of one agent share.
pub(crate) struct Agent {
    pub(crate) options: Options,
    pub(crate) store: Arc<Store>,
    pub(crate) trust: Trust,
    /// The client for other agents.
    pub(crate) peers: Arc<Http>,
    pub(crate) locks: LayerLocks,
    pub(crate) unpacking: Arc<Semaphore>,
}

/// Pulls the images of an agent and stores them. Clones share the same store.
///
/// All methods that are not async, except [`Images::pull`], may block on the disk.
#[derive(Clone)]
pub struct Images {
    pub(crate) agent: Arc<Agent>,
    pub(crate) keeper: Arc<Keeper>,
    pub(crate) uploads: Arc<Uploads>,
    pulls: Arc<Pulls>,
}

impl fmt::Debug for Images {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Images")
            .field(&self.agent.options.directory)
            .finish()
    }
}

impl Images {
    /// Opens the store and deletes incomplete layers, which may take seconds after a crash.
    ///
    /// # Errors
    /// If the process is not root, if another agent uses the directory, or if a file cannot be
    /// read.
    pub fn open(options: Options) -> Result<Images, Error> {
        let store = Store::open(&options.directory, options.size_max, options.free_min)?;
        let agent = Arc::new(Agent {
            store,
            trust: Trust::new(&options)?,
            peers: peers::client()?,
            locks: LayerLocks::default(),
            unpacking: Arc::new(Semaphore::new(UNPACKING_MAX)),
            options,
        });
        Ok(Images {
            keeper: Arc::new(Keeper::open(&agent)?),
            uploads: Arc::new(Uploads::new(Arc::clone(&agent.store))),
            agent,
            pulls: Arc::default(),
        })
    }

    /// Starts to pull an image, or joins a running pull of the same image. An image on the disk is
    /// returned without a request to the registry, unless the options ask for one.
    ///
    /// # Panics
    /// If called outside a tokio runtime.
    pub fn pull(&self, reference: &Reference, options: PullOptions) -> Pull {
        self.pulls.join(self.job(reference, options))
    }

    /// Whether [`Images::pull`] would return the image without any request.
    pub fn is_usable(&self, reference: &Reference, options: &PullOptions) -> bool {
        self.job(reference, options.clone()).stored().is_some()
    }

    fn job(&self, reference: &Reference, options: PullOptions) -> Job {
        let identify = |secret: Option<String>| match secret {
            Some(secret) => self.agent.store.fingerprint(secret.as_bytes()),
            None => Caller::Agent,
        };
        let credentials = options.credentials.as_ref();
        let caller = identify(credentials.and_then(|all| all.secret(reference)));
        let exact_caller = identify(credentials.and_then(Credentials::all_secrets));
        Job {
            agent: Arc::clone(&self.agent),
            reference: reference.clone(),
            options,
            caller,
            exact_caller,
        }
    }

    /// The directory of the store.
    pub fn directory(&self) -> &Path {
        &self.agent.options.directory
    }

    /// Whether an image with this name is on the disk. Pulling it may still require a request to
    /// the registry, to check that the caller may use it.
    pub fn has(&self, reference: &Reference) -> bool {
        let mut names = reference.names().into_iter();
        names.any(|name| self.agent.store.named(&name).is_some())
    }

    /// Returns the image with this digest, or `None` if it is not in the agent's image store.
    pub fn find(&self, digest: &Digest) -> Option<Image> {
        self.agent.store.image(digest)
    }

    /// Prevents an image's eviction until [`Images::release`] is called for the container, even
    /// across agent restarts. A container may lease several images.
    ///
    /// # Errors
    /// If the lease cannot be written.
    pub fn lease(&self, container: &str, image: &Image) -> Result<(), Error> {
        self.agent.store.lease(container, image)
    }

    /// Ends the lease of a container. To be called after its root file system was unmounted. Does
    /// nothing if there is no lease.
    ///
    /// # Errors
    /// If the lease cannot be deleted.
    pub fn release(&self, container: &str) -> Result<(), Error> {
        self.agent.store.release(container)
    }

    /// The containers that have leases. A restarted agent must release those that no longer exist.
    pub fn leases(&self) -> Vec<String> {
        self.agent.store.containers()
    }

    /// Evicts unused images until the limits in [`Options`] are met. Pulls do this themselves. Call
    /// it regularly as well, because other programs also use the disk.
    ///
    /// # Errors
    /// If there is too little free space although no unused image is left.
    pub fn evict(&self) -> Result<Evicted, Error> {
        self.agent.store.tidy()
    }

    /// Deletes all unused images except `excluded`.
    ///
    /// # Errors
    /// If something cannot be deleted.
    pub fn prune(&self, excluded: &[Reference]) -> Result<Evicted, Error> {
        self.agent.store.prune(&self.digests(excluded))
    }

    /// Deletes the images that were not used for the time `idle`, except `excluded`.
    ///
    /// # Errors
    /// If something cannot be deleted.
    pub fn prune_idle(&self, excluded: &[Reference], idle: Duration) -> Result<Evicted, Error> {
        // If the subtraction underflows, no image can have been idle for that long.
        let Some(since) = SystemTime::now().checked_sub(idle) else {
            return Ok(Evicted::default());
        };
        self.agent.store.prune_idle(&self.digests(excluded), since)
    }

    /// Deletes unused images except `excluded`, least recently used first, until `bytes` bytes are
    /// freed.
    ///
    /// # Errors
    /// If something cannot be deleted.
    pub fn free(&self, excluded: &[Reference], bytes: u64) -> Result<Evicted, Error> {
        self.agent.store.evict(&self.digests(excluded), bytes)
    }

    /// The digests of the `named` images. An image is omitted if it is not on the disk and its
    /// reference contains no digest.
    fn digests(&self, named: &[Reference]) -> BTreeSet<Digest> {
        let store = &self.agent.store;
        let digest = |reference: &Reference| {
            let found = store.named(&reference.to_string());
            found.or(reference.digest())
        };
        named.iter().filter_map(digest).collect()
    }

    /// The images on the disk, most recently used first.
    pub fn list(&self) -> Vec<StoredImage> {
        self.agent.store.list()
    }

    /// The running pulls: image name and progress.
    pub fn pulls(&self) -> Vec<(String, Progress)> {
        self.pulls.list()
    }
}
