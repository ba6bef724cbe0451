//! What an agent does with its images for the rest of the cluster.

use crate::credentials::Credentials;
use crate::digest::{Digest, Hasher};
use crate::error::{Error, failure};
use crate::images::Images;
use crate::pull::{Sources, resolve};
use crate::reference::Reference;
use crate::store::{BlobReader, Hold, Staging, blob_key};
use crate::uploads::Uploads;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::time::Duration;
use tepui_core::access::CLUSTER_REGISTRY;
use tepui_process::http::images::{Blob, Cause, Failure, Keep, Kept, Resolve, Resolved};

const RESOLVE_TIMEOUT: Duration = Duration::from_secs(5);

/// The files of a pushed image's blobs. They are not deleted while this value exists.
#[derive(Debug)]
pub struct BlobFiles {
    /// The directory with the files.
    pub directory: PathBuf,
    /// Their names.
    pub names: Vec<PathBuf>,
    _hold: Hold,
}

/// A temporary directory on the store's disk, into which [`BlobFiles`] can be restored.
#[derive(Debug)]
pub struct Restoring(Staging);

impl Restoring {
    /// The directory.
    pub fn path(&self) -> &Path {
        self.0.path()
    }
}

impl Images {
    /// Finds out what a name means, within five seconds and without fetching a layer. `reference`
    /// is the parsed name of `asked`.
    ///
    /// # Errors
    /// If the image does not exist or cannot run here, or its registry refuses or fails.
    pub async fn resolve(
        &self,
        reference: &Reference,
        asked: &Resolve,
    ) -> Result<Resolved, Failure> {
        let mut sources = match &asked.digest {
            Some(digest) => {
                let pinned = reference.pinned(digest.parse()?);
                Sources::new(&self.agent, &pinned, &asked.sources)
            }
            None => Sources::new(&self.agent, reference, &[]),
        };
        if let Some(login) = &asked.credentials {
            sources.credentials = Some(Credentials::parse(login.config.as_bytes())?);
        }
        // Any user can write a digest into a name, and the store has the images of all teams.
        let is_kept = reference.is_pushed() || !asked.sources.is_empty();
        sources.is_permitted = asked.digest.is_some() && is_kept;
        sources.keeps_blobs = true;
        // A user is waiting.
        sources.attempts = 1;
        let resolved = tokio::time::timeout(RESOLVE_TIMEOUT, resolve(&sources)).await;
        let resolved = resolved.map_err(|_| Error::Registry {
            registry: reference.host().to_owned(),
            reason: format!("no response within {RESOLVE_TIMEOUT:?}"),
        })??;
        let blobs = resolved.documents.iter().chain(&resolved.layers);
        let blobs = blobs.map(|blob| Blob {
            digest: blob.digest.to_string(),
            bytes: blob.size,
        });
        Ok(Resolved {
            digest: resolved.digest.to_string(),
            blobs: blobs.collect(),
            is_cached: self.agent.store.named(&reference.to_string()) == Some(resolved.digest),
            volumes: resolved.config.volumes,
        })
    }

    /// Replaces a scheduler's list, and starts to fetch what is missing. Waits for up to a second
    /// for a fetch to end. `parse` reads the names of the images.
    ///
    /// # Errors
    /// If the list is invalid or outdated, or cannot be stored.
    pub async fn keep(
        &self,
        list: Keep,
        parse: &(dyn Fn(&str) -> Result<Reference, String> + Sync),
    ) -> Result<Kept, Failure> {
        self.keeper.keep(list, parse).await
    }

    /// Opens a blob that has come from the registry `host`. `None` if the store does not have it.
    pub fn blob(&self, host: &str, digest: &Digest) -> Option<BlobReader> {
        self.agent.store.blob(host, digest)
    }

    /// The uploads of pushed images.
    pub fn uploads(&self) -> &Uploads {
        &self.uploads
    }

    /// Deletes abandoned uploads, and the blobs that nothing has needed for an hour. Returns the
    /// number of bytes of those blobs.
    pub fn collect_blobs(&self) -> u64 {
        self.uploads.expire();
        self.agent.store.collect_blobs()
    }

    /// Verifies the blobs of a pushed image, and returns their files.
    ///
    /// # Errors
    /// If a blob is missing or damaged.
    pub fn blob_files(&self, digests: &[Digest]) -> Result<BlobFiles, Failure> {
        let store = &self.agent.store;
        let keys = Vec::from_iter(digests.iter().map(|one| blob_key(CLUSTER_REGISTRY, one)));
        let hold = store.hold(&keys);
        for digest in digests {
            if !store.verify_blob(CLUSTER_REGISTRY, digest) {
                let why = format!("the agent has no intact copy of the blob {digest}");
                return Err(failure(Cause::Unknown, why));
            }
        }
        Ok(BlobFiles {
            directory: store.blobs_directory(),
            names: keys.iter().map(|key| key.hex().into()).collect(),
            _hold: hold,
        })
    }

    /// Evicts unused images until this many more bytes fit on the disk.
    ///
    /// # Errors
    /// If they do not fit.
    pub fn make_room(&self, bytes: u64) -> Result<(), Failure> {
        let made = self.agent.store.make_room(bytes);
        made.map(drop).map_err(|why| failure(Cause::DiskFull, why))
    }

    /// Creates a directory for [`Images::adopt`].
    ///
    /// # Errors
    /// If it cannot be created.
    pub fn restoring(&self) -> Result<Restoring, Error> {
        self.agent.store.staging().map(Restoring)
    }

    /// Verifies the restored [`BlobFiles`] of the image `digest`, and moves them into the store.
    ///
    /// # Errors
    /// If a file is damaged or cannot be stored, or the image's manifest is not among them.
    pub fn adopt(&self, restored: &Restoring, digest: &Digest) -> Result<(), Error> {
        let failed = || Error::storage("read the restored blobs");
        let mut verified = Vec::new();
        for entry in fs::read_dir(restored.path()).map_err(failed())? {
            let entry = entry.map_err(failed())?;
            let damaged = || Error::Invalid(format!("the backup of {digest} has a damaged blob"));
            if !entry.file_type().map_err(failed())?.is_file() {
                return Err(damaged());
            }
            let mut hasher = Hasher::new();
            let file = File::open(entry.path()).map_err(failed())?;
            hasher.update_from(file).map_err(failed())?;
            let key = blob_key(CLUSTER_REGISTRY, &hasher.finish());
            if entry.file_name() != *key.hex() {
                return Err(damaged());
            }
            verified.push((key, entry.path()));
        }
        let manifest = blob_key(CLUSTER_REGISTRY, digest);
        if verified.iter().all(|(key, _)| *key != manifest) {
            let reason = format!("the backup of {digest} lacks its manifest");
            return Err(Error::Invalid(reason));
        }
        for (key, path) in verified {
            let added = self.agent.store.add_blob(&key, &path);
            added.map_err(Error::storage("keep a restored blob"))?;
        }
        Ok(())
    }
}
