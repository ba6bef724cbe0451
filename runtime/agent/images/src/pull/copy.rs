//! Copies an image into this agent's store for a scheduler.

use super::resolve::{Blob, resolve};
use super::sources::{Document, Sources};
use super::{Progress, layers, record};
use crate::digest::Digest;
use crate::error::Error;
use crate::store::{Caller, Hold};
use std::collections::BTreeSet;
use std::sync::Arc;
use tokio::sync::watch;

/// The job of copying one image.
pub(crate) struct CopyJob {
    pub(crate) sources: Sources,
    pub(crate) digest: Digest,
    /// The digests and sizes of blobs to fetch besides those of this host's platform.
    pub(crate) blobs: Vec<(Digest, u64)>,
    /// Set if the image is unpacked: the tasks that may then use it.
    pub(crate) unpack_for: Option<Caller>,
}

/// A complete copy.
pub(crate) struct Copied {
    /// The keys of all its blobs.
    pub(crate) keys: BTreeSet<Digest>,
    /// Whether it was pushed for another platform, so that it cannot be unpacked here.
    pub(crate) is_foreign: bool,
    /// Protects the copy until its list does.
    _hold: Hold,
}

impl CopyJob {
    pub(crate) async fn run(self, progress: watch::Sender<Progress>) -> Result<Copied, Error> {
        let sources = Arc::new(self.sources);
        let is_pushed = sources.reference.is_pushed();
        let mut is_foreign = false;
        // What was pushed need not be an image that can run, unless a task is to run it.
        let resolved = if is_pushed && self.unpack_for.is_none() && !self.blobs.is_empty() {
            None
        } else {
            match resolve(&sources).await {
                Ok(resolved) => Some(resolved),
                Err(Error::Platform(_)) if is_pushed => {
                    is_foreign = true;
                    None
                }
                Err(error) => return Err(error),
            }
        };
        if resolved.is_none() {
            sources.document(self.digest, Document::Manifest).await?;
        }
        let mut blobs = Vec::new();
        let mut keys = BTreeSet::from([sources.key(&self.digest)]);
        if let Some(resolved) = &resolved {
            keys.extend(
                resolved
                    .documents
                    .iter()
                    .map(|one| sources.key(&one.digest)),
            );
            for layer in &resolved.layers {
                keys.insert(sources.key(&layer.digest));
                let diff_id = self.unpack_for.as_ref().and(layer.diff_id);
                blobs.push(Blob { diff_id, ..*layer });
            }
        }
        for (digest, size) in self.blobs {
            if keys.insert(sources.key(&digest)) {
                blobs.push(Blob::packed(digest, size));
            }
        }
        let layers = blobs.iter().filter_map(|blob| blob.diff_id);
        let held = Vec::from_iter(layers.chain(keys.iter().copied()));
        let hold = sources.agent.store.hold(&held);
        layers::fetch(&sources, blobs, progress).await?;
        if let (Some(resolved), Some(caller)) = (resolved, self.unpack_for) {
            record(&sources, resolved, caller).await?;
        }
        Ok(Copied {
            keys,
            is_foreign,
            _hold: hold,
        })
    }
}
