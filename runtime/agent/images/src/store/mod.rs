//! The images on this host's disk.
//!
//! ```text
//! layers/<diff_id>/{fs,layer.json}   unpacked layers, shared between images
//! images/, references/, leases/      records, see `records`
//! blobs/, lists/                     see `blobs`; what each scheduler has this agent keep
//! downloads/                         blobs that are not complete yet
//! staging/                           work in progress and what is being deleted
//! ```
//!
//! Layers are created in `staging` and then renamed, so that after a crash each layer is complete
//! or absent. Records are written after what they refer to, and deleted before it.

mod blobs;
mod directories;
mod eviction;
mod index;
mod leases;
mod listing;
mod records;
mod staging;

pub use blobs::BlobReader;
pub use eviction::Evicted;
pub use listing::StoredImage;

use crate::config::Config;
use crate::digest::Digest;
use crate::error::Error;
use crate::image::Image;
use crate::layer::Unpacked;
use crate::reference::Reference;
use index::{ImageRecord, Index, LayerRecord, ReferenceRecord};
use parking_lot::Mutex;
use ring::hmac;
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::SystemTime;

pub(crate) use blobs::blob_key;
pub(crate) use index::without_repetition;
pub(crate) use records::Records;
pub(crate) use staging::{Staging, download_key};

/// The maximum number of credential fingerprints that are stored per reference. A caller whose
/// fingerprint is not stored has to be authorized by the registry again.
const CALLERS_MAX: usize = 64;

/// The credentials with which an image is requested.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Caller {
    /// The image is pulled without credentials, or with the agent's own credentials, which all
    /// tasks share.
    Agent,
    /// Credentials of a single task or framework.
    Fingerprint(String),
}

/// A directory with images. All methods may block on the disk.
#[derive(Debug)]
pub(crate) struct Store {
    directory: PathBuf,
    size_max: Option<u64>,
    free_min: u64,
    index: Mutex<Index>,
    images: Records,
    references: Records,
    leases: Records,
    /// Locked while the `directories` module creates a layer with corrected directories.
    correcting: Mutex<()>,
    /// The counter from which the next directory in `staging` gets its name.
    staged: AtomicU64,
    /// The key for fingerprints of credentials. Without it, passwords could be guessed from a
    /// fingerprint.
    key: hmac::Key,
    /// Locked as long as the store is open.
    _lock: File,
}

/// Protects layers, blobs and downloads from eviction while it exists.
#[derive(Debug)]
pub(crate) struct Hold {
    store: Arc<Store>,
    layers: Vec<Digest>,
}

impl Drop for Hold {
    fn drop(&mut self) {
        self.store.index.lock().release(&self.layers);
    }
}

impl Store {
    /// Locks and loads the store. Deletes incomplete layers.
    pub(crate) fn open(
        directory: &Path,
        size_max: Option<u64>,
        free_min: u64,
    ) -> Result<Arc<Store>, Error> {
        if !rustix::process::geteuid().is_root() {
            let reason = "only root can create files of other users: run the agent as root";
            return Err(Error::storage("unpack images")(reason));
        }
        let action = format!("open {}", directory.display());
        for name in [
            "layers",
            "images",
            "references",
            "leases",
            "blobs",
            "lists",
            "downloads",
            "staging",
        ] {
            // Make the store private: other users of this host must not be able to run the setuid
            // programs in images.
            let mut builder = fs::DirBuilder::new();
            let made = builder
                .recursive(true)
                .mode(0o700)
                .create(directory.join(name));
            made.map_err(Error::storage(&action))?;
        }
        let lock = File::create(directory.join("lock")).map_err(Error::storage(&action))?;
        lock.try_lock().map_err(|_| {
            Error::storage(&action)("another agent uses this directory: give each agent its own")
        })?;
        staging::clear(directory).map_err(Error::storage(&action))?;
        staging::try_marks(directory).map_err(|error| {
            Error::storage(&action)(format!(
                "its file system cannot store layers ({error}): use ext4, xfs or btrfs"
            ))
        })?;
        let key = staging::key(directory).map_err(Error::storage(&action))?;
        let store = Store {
            directory: directory.to_owned(),
            size_max,
            free_min,
            index: Mutex::default(),
            images: Records::new(directory.join("images")),
            references: Records::new(directory.join("references")),
            leases: Records::volatile(directory.join("leases")),
            correcting: Mutex::default(),
            staged: AtomicU64::new(0),
            key: hmac::Key::new(hmac::HMAC_SHA256, &key),
            _lock: lock,
        };
        store.load().map_err(Error::storage(&action))?;
        Ok(Arc::new(store))
    }

    /// Loads all records. Deletes those that refer to missing layers or images.
    fn load(&self) -> std::io::Result<()> {
        let mut index = self.index.lock();
        for entry in fs::read_dir(self.directory.join("layers"))? {
            let entry = entry?;
            let digest = entry.file_name().to_str().and_then(Digest::from_hex);
            let record = records::read::<LayerRecord>(&entry.path().join("layer.json"));
            match (digest, record) {
                (Some(digest), Some(record)) => {
                    index.layers.insert(digest, record);
                }
                (Some(_), None) => staging::remove(&entry.path()),
                (None, _) => {
                    tracing::warn!(path = %entry.path().display(), "not a layer: ignored");
                }
            }
        }
        for (record, used) in self.images.load::<ImageRecord>()? {
            if record
                .layers
                .iter()
                .all(|layer| index.layers.contains_key(layer))
            {
                index.images.insert(record.digest, (record, used));
            } else {
                self.images.remove(&record.digest.to_string())?;
            }
        }
        for (record, _) in self.references.load::<ReferenceRecord>()? {
            if index.images.contains_key(&record.image) {
                index.references.insert(record.reference.clone(), record);
            } else {
                self.references.remove(&record.reference)?;
            }
        }
        for (record, _) in self.leases.load::<index::LeaseRecord>()? {
            index.leases.insert(record.container.clone(), record);
        }
        Ok(())
    }

    /// Identifies credentials without revealing them.
    pub(crate) fn fingerprint(&self, secret: &[u8]) -> Caller {
        let tag = hmac::sign(&self.key, secret);
        Caller::Fingerprint(Digest::of(tag.as_ref()).hex())
    }

    /// The caller for all tasks with the pull secret `login`, whatever its value is.
    pub(crate) fn caller_with(&self, reference: &Reference, login: Option<&str>) -> Caller {
        match login {
            // The name of a pushed image is a permission itself, which the masters check.
            Some(login) if !reference.is_pushed() => {
                self.fingerprint(format!("secret\n{login}").as_bytes())
            }
            _ => Caller::Agent,
        }
    }

    /// The digest of the image last pulled for a reference, if the caller may use it.
    pub(crate) fn permitted(&self, reference: &str, caller: &Caller) -> Option<Digest> {
        let index = self.index.lock();
        let record = index.references.get(reference)?;
        let allowed = match caller {
            _ if record.public => true,
            Caller::Agent => false,
            Caller::Fingerprint(caller) => record.callers.contains(caller),
        };
        allowed.then_some(record.image)
    }

    /// The image last pulled for a reference, if the caller may use it.
    pub(crate) fn find(self: &Arc<Store>, reference: &str, caller: &Caller) -> Option<Image> {
        self.image(&self.permitted(reference, caller)?)
    }

    /// The digest of the image last pulled for a reference.
    pub(crate) fn named(&self, reference: &str) -> Option<Digest> {
        let index = self.index.lock();
        index.references.get(reference).map(|record| record.image)
    }

    /// The image with the given digest. Updates the time of its last use.
    pub(crate) fn image(self: &Arc<Store>, digest: &Digest) -> Option<Image> {
        let mut index = self.index.lock();
        let (record, used) = index.images.get_mut(digest)?;
        *used = SystemTime::now();
        let record = record.clone();
        self.images.touch(&digest.to_string());
        let layers = index.visible(&record.layers);
        index.hold(&record.layers);
        drop(index);
        let hold = Hold {
            store: Arc::clone(self),
            layers: record.layers,
        };
        let path = |layer: &Digest| self.layer_directory(layer).join("fs");
        let paths = layers.iter().map(path).collect();
        Some(Image::new(record.digest, paths, record.config, hold))
    }

    /// Protects these layers from eviction while the returned value exists, even if they are not in
    /// the store yet.
    pub(crate) fn hold(self: &Arc<Store>, layers: &[Digest]) -> Hold {
        self.index.lock().hold(layers);
        Hold {
            store: Arc::clone(self),
            layers: layers.to_vec(),
        }
    }

    pub(crate) fn has_layer(&self, diff_id: &Digest) -> bool {
        self.index.lock().layers.contains_key(diff_id)
    }

    fn layer_directory(&self, diff_id: &Digest) -> PathBuf {
        self.directory.join("layers").join(diff_id.hex())
    }

    /// Moves an unpacked layer from `staging` into the store.
    pub(crate) fn add_layer(
        &self,
        staging: &Staging,
        diff_id: &Digest,
        unpacked: Unpacked,
    ) -> Result<(), Error> {
        let record = LayerRecord {
            bytes: unpacked.bytes,
            opaque: unpacked.opaque,
            implied_directories: unpacked.implied_directories,
        };
        // The move flushes the record together with the files.
        let moved = records::write_unsynced(&staging.path().join("layer.json"), &record)
            .and_then(|()| staging.move_to(&self.layer_directory(diff_id)));
        moved.map_err(Error::storage(format!("keep layer {diff_id}")))?;
        self.index.lock().layers.insert(*diff_id, record);
        Ok(())
    }

    /// Records an image. Its layers must be in the store.
    pub(crate) fn add_image(
        self: &Arc<Store>,
        digest: Digest,
        config: Config,
        mut layers: Vec<Digest>,
    ) -> Result<(), Error> {
        let correction = self.correct_directories(&layers)?;
        layers.extend(correction.iter().flat_map(|hold| &hold.layers));
        let record = ImageRecord {
            digest,
            layers,
            config,
        };
        let mut index = self.index.lock();
        let written = self.images.write(&digest.to_string(), &record);
        written.map_err(Error::storage(format!("record image {digest}")))?;
        index.images.insert(digest, (record, SystemTime::now()));
        Ok(())
    }

    /// Records that `reference` resolves to `image`, and that `caller` may use it.
    pub(crate) fn name(&self, reference: &str, image: Digest, caller: Caller) -> Result<(), Error> {
        let mut index = self.index.lock();
        let known = index.references.get(reference).cloned();
        // If the tag was moved to another image, other callers have to be authorized again.
        let mut record = known
            .filter(|record| record.image == image)
            .unwrap_or(ReferenceRecord {
                reference: reference.to_owned(),
                image,
                public: false,
                callers: Vec::new(),
            });
        match caller {
            Caller::Agent => record.public = true,
            Caller::Fingerprint(caller) => {
                record.callers.retain(|known| *known != caller);
                record.callers.push(caller);
                let surplus = record.callers.len().saturating_sub(CALLERS_MAX);
                record.callers.drain(..surplus);
            }
        }
        if index.references.get(reference) != Some(&record) {
            let written = self.references.write(reference, &record);
            written.map_err(Error::storage(format!("record {reference}")))?;
            index.references.insert(reference.to_owned(), record);
        }
        Ok(())
    }
}

/// The unpacked size of each image, including layers shared with other images.
fn image_bytes(index: &Index) -> BTreeMap<Digest, u64> {
    let bytes = |layer: &Digest| index.layers.get(layer).map_or(0, |layer| layer.bytes);
    let images = index.images.iter();
    images
        .map(|(digest, (image, _))| (*digest, image.layers.iter().map(bytes).sum()))
        .collect()
}

#[cfg(test)]
mod tests;
