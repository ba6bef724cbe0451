//! Manifests, configurations and compressed layers, as their registry has sent them.
//!
//! A blob is stored under a [key](blob_key) of its digest and its registry. Any user can run a
//! registry whose manifest lists the digest of another team's layer, so a digest alone must not
//! give access to any bytes. The modification time of a blob's file is the time of its last use.

use super::index::Index;
use super::{Store, records};
use crate::digest::{Digest, Hasher};
use crate::error::Error;
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, Read, Seek, SeekFrom};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

/// A blob that no list needs is deleted when it has not been used for this long.
const IDLE_MAX: Duration = Duration::from_secs(3600);
/// Even a full disk leaves a scheduler this time to list a blob that was just uploaded.
const IDLE_MIN: Duration = Duration::from_secs(60);

/// The name under which the store has the blob `digest` of the registry `host`.
pub(crate) fn blob_key(host: &str, digest: &Digest) -> Digest {
    Digest::of(format!("blob\n{host}\n{digest}").as_bytes())
}

/// Reads a stored blob. If it is damaged, the read that would return its last bytes fails, and the
/// blob is deleted.
pub struct BlobReader {
    store: Arc<Store>,
    key: Digest,
    digest: Digest,
    file: File,
    bytes: u64,
    left: u64,
    /// `None` if the start was skipped, or the digest has been compared.
    hasher: Option<Hasher>,
}

impl BlobReader {
    /// The size of the whole blob.
    pub fn size(&self) -> u64 {
        self.bytes
    }

    /// Skips the first bytes. The rest is then not verified.
    ///
    /// # Errors
    /// If the file cannot be read.
    pub fn start_at(&mut self, offset: u64) -> io::Result<()> {
        if offset > 0 {
            self.file.seek(SeekFrom::Start(offset))?;
            self.left = self.bytes.saturating_sub(offset);
            self.hasher = None;
        }
        Ok(())
    }

    pub(crate) fn into_file(self) -> File {
        self.file
    }

    fn read_checked(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.file.read(buffer)?;
        self.left = self.left.saturating_sub(count as u64);
        if let Some(hasher) = &mut self.hasher {
            hasher.update(&buffer[..count]);
        }
        let is_at_end = self.left == 0 || (count == 0 && !buffer.is_empty());
        if is_at_end && let Some(hasher) = self.hasher.take() {
            let found = hasher.finish();
            if found != self.digest {
                let reason = format!("its bytes have the digest {found}");
                return Err(io::Error::new(io::ErrorKind::InvalidData, reason));
            }
        }
        Ok(count)
    }

    fn discard(&self, cause: &io::Error) {
        let path = self.store.blob_path(&self.key);
        let inode = |found: io::Result<fs::Metadata>| found.ok().map(|found| found.ino());
        // Another reader may have found the damage first, and the blob may be back already.
        if inode(fs::metadata(&path)) == inode(self.file.metadata()) {
            let digest = self.digest;
            tracing::warn!("the stored blob {digest} is damaged, and is deleted: {cause}");
            if let Err(error) = fs::remove_file(&path) {
                tracing::warn!("cannot delete {}: {error}", path.display());
            }
        }
    }
}

impl Read for BlobReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.read_checked(buffer);
        if let Err(error) = &read
            && error.kind() != io::ErrorKind::Interrupted
        {
            self.discard(error);
        }
        read
    }
}

impl Store {
    pub(crate) fn blobs_directory(&self) -> PathBuf {
        self.directory.join("blobs")
    }

    fn blob_path(&self, key: &Digest) -> PathBuf {
        self.blobs_directory().join(key.hex())
    }

    /// The size of a blob. `None` if the store does not have it.
    pub(crate) fn blob_bytes(&self, key: &Digest) -> Option<u64> {
        Some(fs::metadata(self.blob_path(key)).ok()?.len())
    }

    /// Opens a blob, and records its use. `None` if the store does not have it.
    pub(crate) fn blob(self: &Arc<Store>, host: &str, digest: &Digest) -> Option<BlobReader> {
        let key = blob_key(host, digest);
        let file = File::open(self.blob_path(&key)).ok()?;
        // At worst, the blob is deleted too early.
        let _ = file.set_modified(SystemTime::now());
        let bytes = file.metadata().ok()?.len();
        let mut reader = BlobReader {
            store: Arc::clone(self),
            key,
            digest: *digest,
            file,
            bytes,
            left: bytes,
            hasher: Some(Hasher::new()),
        };
        // A crash can leave an empty file, and nothing would read that.
        if bytes == 0 {
            reader.read_to_end(&mut Vec::new()).ok()?;
        }
        Some(reader)
    }

    /// Whether the store has this blob, with the right bytes. Deletes it if it is damaged.
    pub(crate) fn verify_blob(self: &Arc<Store>, host: &str, digest: &Digest) -> bool {
        let reader = self.blob(host, digest);
        reader.is_some_and(|reader| {
            let mut reader = io::BufReader::with_capacity(1 << 18, reader);
            io::copy(&mut reader, &mut io::sink()).is_ok()
        })
    }

    /// Flushes a file with verified bytes to the disk, and moves it into the store.
    pub(crate) fn add_blob(&self, key: &Digest, path: &Path) -> io::Result<()> {
        let file = File::open(path)?;
        file.set_modified(SystemTime::now())?;
        file.sync_all()?;
        let target = self.blob_path(key);
        fs::rename(path, &target)?;
        records::sync_parent(&target)
    }

    /// Stores a manifest or a configuration.
    pub(crate) fn add_document(&self, host: &str, text: &[u8]) -> Result<(), Error> {
        let digest = Digest::of(text);
        self.make_room(text.len() as u64)?;
        let path = self.staging_path();
        let key = blob_key(host, &digest);
        let added = fs::write(&path, text).and_then(|()| self.add_blob(&key, &path));
        if added.is_err() {
            let _ = fs::remove_file(&path);
        }
        added.map_err(Error::storage(format!("keep blob {digest}")))
    }

    /// Whether a list or a running copy needs this blob.
    pub(crate) fn is_needed(&self, key: &Digest) -> bool {
        self.index.lock().needs_blob(key)
    }

    /// Replaces the blobs and the unpacked images that the schedulers' lists need.
    pub(crate) fn set_listed(&self, blobs: BTreeSet<Digest>, images: BTreeSet<Digest>) {
        let mut index = self.index.lock();
        for key in index.listed_blobs.difference(&blobs) {
            // Its hour starts now.
            let file = File::open(self.blob_path(key));
            let _ = file.and_then(|file| file.set_modified(SystemTime::now()));
        }
        index.listed_blobs = blobs;
        index.listed_images = images;
    }

    /// Deletes the blobs that nothing needs: all that have been idle for long, and more recent
    /// ones until `wanted` bytes are freed. Returns the number of freed bytes.
    pub(super) fn remove_blobs(&self, index: &Index, wanted: u64) -> u64 {
        let entries = fs::read_dir(self.blobs_directory()).into_iter().flatten();
        let unneeded = entries.flatten().filter_map(|entry| {
            let key = Digest::from_hex(entry.file_name().to_str()?)?;
            if index.needs_blob(&key) {
                return None;
            }
            let metadata = entry.metadata().ok()?;
            Some((metadata.modified().ok()?, metadata.len(), entry.path()))
        });
        let mut unneeded = Vec::from_iter(unneeded);
        unneeded.sort();
        let mut freed = 0;
        for (used, bytes, path) in unneeded {
            let idle_max = if freed < wanted { IDLE_MIN } else { IDLE_MAX };
            if used.elapsed().is_ok_and(|idle| idle > idle_max) && fs::remove_file(path).is_ok() {
                freed += bytes;
            }
        }
        freed
    }

    /// Whether the layer is in the store, and was once unpacked from this blob. An image that only
    /// claims the layer's digest must not get it.
    pub(crate) fn has_layer_of(&self, diff_id: &Digest, key: &Digest) -> bool {
        self.has_layer(diff_id) && self.layer_directory(diff_id).join(key.hex()).exists()
    }

    /// See [`Store::has_layer_of`]. If a crash loses the mark, the blob is only unpacked again.
    pub(crate) fn mark_layer(&self, diff_id: &Digest, key: &Digest) -> Result<(), Error> {
        let marked = File::create(self.layer_directory(diff_id).join(key.hex()));
        marked.map_err(Error::storage(format!("keep layer {diff_id}")))?;
        Ok(())
    }
}
