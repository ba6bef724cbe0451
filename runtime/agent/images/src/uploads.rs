//! Receives the blobs of images that are pushed to the cluster.

use crate::digest::{Digest, Hasher};
use crate::error::{Error, excerpt, failure};
use crate::store::{Store, blob_key};
use hyper::body::Bytes;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tepui_core::access::CLUSTER_REGISTRY;
use tepui_process::http::images::{Append, Cause, Failure};
use tokio::sync::OwnedMutexGuard;

const UPLOADS_MAX: usize = 256;
const ID_BYTES_MAX: usize = 64;
const IDLE_MAX: Duration = Duration::from_secs(3600);
/// If all places are taken, an upload that has been idle for this long gives up its place.
const IDLE_MIN: Duration = Duration::from_secs(300);
/// How long a request waits for the previous one, whose connection may just have been cut.
const LOCK_WAIT: Duration = Duration::from_secs(2);

/// An unfinished blob. Dropping it deletes its file.
struct Upload {
    file: File,
    path: PathBuf,
    hasher: Hasher,
    bytes: u64,
    used: Instant,
}

impl Drop for Upload {
    fn drop(&mut self) {
        // The file is gone if it has become a blob.
        let _ = fs::remove_file(&self.path);
    }
}

/// Holds `None` before an upload's file is created, and after the upload has ended.
type Slot = Arc<tokio::sync::Mutex<Option<Upload>>>;
type Locked = OwnedMutexGuard<Option<Upload>>;

/// The uploads to one agent. They do not survive its restart.
pub struct Uploads {
    store: Arc<Store>,
    slots: Mutex<BTreeMap<String, Slot>>,
}

/// The permission to append to an upload.
pub struct Appender {
    store: Arc<Store>,
    upload: Locked,
    limit: u64,
}

fn unknown(id: &str) -> Failure {
    let why = format!("the upload {} has ended: start it again", excerpt(id));
    failure(Cause::Unknown, why)
}

fn unwritten(error: &io::Error) -> Failure {
    let cause = match error.kind() {
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => Cause::DiskFull,
        _ => Cause::Storage,
    };
    failure(cause, format!("cannot write the upload: {error}"))
}

async fn on_disk<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Failure> + Send + 'static,
) -> Result<T, Failure> {
    let done = tepui_spawn::spawn_blocking(work).await;
    done.map_err(Error::storage("write the upload"))?
}

impl Uploads {
    pub(crate) fn new(store: Arc<Store>) -> Uploads {
        Uploads {
            store,
            slots: Mutex::default(),
        }
    }

    /// Deletes the uploads that were abandoned.
    pub(crate) fn expire(&self) {
        let mut slots = self.slots.lock();
        let mut retain = |idle_max| {
            slots.retain(|_, slot| {
                let is_alive = |upload: &Upload| upload.used.elapsed() < idle_max;
                Arc::strong_count(slot) > 1
                    || slot.try_lock().is_ok_and(|own| own.iter().any(is_alive))
            });
            slots.len()
        };
        if retain(IDLE_MAX) >= UPLOADS_MAX {
            retain(IDLE_MIN);
        }
    }

    async fn lock(&self, id: &str) -> Result<Locked, Failure> {
        let slot = self.slots.lock().get(id).cloned();
        let locking = slot.ok_or_else(|| unknown(id))?.lock_owned();
        let locked = tokio::time::timeout(LOCK_WAIT, locking).await;
        locked.map_err(|_| failure(Cause::Busy, "another request is using this upload"))
    }

    /// Prepares to append to an upload. The offset 0 creates it.
    ///
    /// # Errors
    /// If the id is invalid or unknown, the offset is wrong, or there are too many uploads.
    pub async fn append(&self, id: &str, asked: Append) -> Result<Appender, Failure> {
        let is_valid = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'-';
        if id.is_empty() || id.len() > ID_BYTES_MAX || !id.bytes().all(is_valid) {
            let why = format!("an upload's id has 1 to {ID_BYTES_MAX} letters, digits and hyphens");
            return Err(failure(Cause::BadRequest, why));
        }
        // The clone keeps a new, empty slot from expiring.
        let mut _slot = None;
        if asked.offset == 0 {
            self.expire();
            let mut slots = self.slots.lock();
            if slots.len() >= UPLOADS_MAX && !slots.contains_key(id) {
                let why = format!("the agent has {UPLOADS_MAX} unfinished uploads: try again");
                return Err(failure(Cause::Busy, why));
            }
            _slot = Some(Arc::clone(slots.entry(id.to_owned()).or_default()));
        }
        let mut upload = self.lock(id).await?;
        if upload.is_none() && asked.offset == 0 {
            let path = self.store.staging_path();
            *upload = Some(Upload {
                file: File::create(&path).map_err(|error| unwritten(&error))?,
                path,
                hasher: Hasher::new(),
                bytes: 0,
                used: Instant::now(),
            });
        }
        let bytes = upload.as_ref().ok_or_else(|| unknown(id))?.bytes;
        if bytes != asked.offset {
            let why = format!("the upload has {bytes} bytes, not {}", asked.offset);
            return Err(failure(Cause::WrongOffset, why));
        }
        Ok(Appender {
            store: Arc::clone(&self.store),
            upload,
            limit: asked.limit,
        })
    }

    /// The length of an upload.
    ///
    /// # Errors
    /// If it is unknown or busy.
    pub async fn length(&self, id: &str) -> Result<u64, Failure> {
        let upload = self.lock(id).await?;
        Ok(upload.as_ref().ok_or_else(|| unknown(id))?.bytes)
    }

    /// Deletes an upload.
    ///
    /// # Errors
    /// If it is unknown or busy.
    pub async fn cancel(&self, id: &str) -> Result<(), Failure> {
        let upload = self.lock(id).await?.take().ok_or_else(|| unknown(id))?;
        on_disk(move || {
            drop(upload);
            Ok(())
        })
        .await
    }

    /// Makes an upload a blob, and returns its size once it is on the disk.
    ///
    /// # Errors
    /// If the upload is unknown or busy. If it has another digest or cannot be stored, it is also
    /// deleted.
    pub async fn finish(&self, id: &str, expected: Digest) -> Result<u64, Failure> {
        let key = blob_key(CLUSTER_REGISTRY, &expected);
        let mut locked = self.lock(id).await?;
        let upload = locked.take().ok_or_else(|| unknown(id))?;
        let store = Arc::clone(&self.store);
        on_disk(move || {
            let digest = upload.hasher.clone().finish();
            if digest != expected {
                let bytes = upload.bytes;
                let why = format!("the {bytes} bytes have the digest {digest}, not {expected}");
                return Err(failure(Cause::WrongDigest, why));
            }
            let added = store.add_blob(&key, &upload.path);
            added.map_err(|error| unwritten(&error))?;
            Ok(upload.bytes)
        })
        .await
    }
}

impl Appender {
    /// The length of the upload.
    pub fn length(&self) -> u64 {
        self.upload.as_ref().map_or(0, |upload| upload.bytes)
    }

    /// Appends bytes.
    ///
    /// # Errors
    /// If they exceed the limit, or cannot be written. The upload is then deleted.
    pub async fn write(mut self, parts: Vec<Bytes>) -> Result<Appender, Failure> {
        on_disk(move || {
            let mut upload = self.upload.take().expect("a failure ends the appender");
            let bytes = parts.iter().map(Bytes::len).sum::<usize>() as u64;
            if upload.bytes + bytes > self.limit {
                let why = format!("the upload exceeds its limit of {} bytes", self.limit);
                return Err(failure(Cause::TooLarge, why));
            }
            let room = self.store.make_room(bytes);
            room.map_err(|error| failure(Cause::DiskFull, error))?;
            for part in &parts {
                upload.hasher.update(part);
                let written = upload.file.write_all(part);
                written.map_err(|error| unwritten(&error))?;
            }
            upload.bytes += bytes;
            upload.used = Instant::now();
            *self.upload = Some(upload);
            Ok(self)
        })
        .await
    }
}
