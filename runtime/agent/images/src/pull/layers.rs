//! Downloads and unpacks the layers of an image, a few at the same time.

use super::download::download;
use super::progress::{LayerProgress, Progress, Step};
use super::resolve::Blob;
use super::sources::{Document, Sources};
use crate::digest::Digest;
use crate::error::Error;
use crate::images::Agent;
use crate::layer::{Guard, unpack};
use crate::registry::DOCUMENT_MAX;
use crate::store::download_key;
use parking_lot::Mutex;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::mem::DropGuard;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use tepui_spawn::SpawnBoxed;
use tepui_spawn::spawn_blocking;
use tokio::sync::{OwnedMutexGuard, OwnedSemaphorePermit, Semaphore, watch};
use tokio::task::JoinSet;

/// The maximum number of layers of one image that are downloaded at the same time.
const PARALLEL: usize = 3;
/// Estimated ratio of unpacked to compressed size. Used to evict other images early.
const EXPANSION: u64 = 4;

/// One lock per blob and per layer. A pull that needs one which another pull is fetching or
/// unpacking waits for that lock. A blob is locked before its layer.
#[derive(Debug, Default)]
pub(crate) struct LayerLocks {
    locks: Mutex<BTreeMap<Digest, Weak<tokio::sync::Mutex<()>>>>,
}

/// The guard of a layer's lock. Blocking threads hold a clone, because they may outlive a cancelled
/// pull, and the next pull of the layer must wait for them.
pub(super) type LayerLock = Arc<OwnedMutexGuard<()>>;

impl LayerLocks {
    async fn lock(&self, layer: Digest) -> LayerLock {
        let lock = {
            let mut locks = self.locks.lock();
            locks.retain(|_, lock| lock.strong_count() > 0);
            let known = locks.get(&layer).and_then(Weak::upgrade);
            let lock = known.unwrap_or_default();
            locks.insert(layer, Arc::downgrade(&lock));
            lock
        };
        Arc::new(lock.lock_owned().await)
    }
}

/// Updates the progress of one layer.
#[derive(Clone)]
pub(super) struct Reporter {
    progress: Arc<watch::Sender<Progress>>,
    layer: usize,
}

impl Reporter {
    pub(super) fn received(&self, bytes: u64) {
        self.change(|layer| layer.received = bytes);
    }

    fn step(&self, step: Step) {
        self.change(|layer| layer.step = step);
    }

    fn change(&self, change: impl FnOnce(&mut LayerProgress)) {
        self.progress
            .send_modify(|progress| change(&mut progress.layers[self.layer]));
    }
}

/// Returns when all layers with a `diff_id` are unpacked, and all blobs that the pull keeps are in
/// the store.
pub(super) async fn fetch(
    sources: &Arc<Sources>,
    layers: Vec<Blob>,
    progress: watch::Sender<Progress>,
) -> Result<(), Error> {
    let keys = layers.iter().map(|blob| sources.key(&blob.digest));
    let downloads = Vec::from_iter(keys.map(|key| download_key(&key)));
    let _hold = sources.agent.store.hold(&downloads);
    progress.send_modify(|progress| {
        let waiting = |layer: &Blob| LayerProgress {
            received: 0,
            total: layer.size,
            step: Step::Waiting,
        };
        progress.layers = layers.iter().map(waiting).collect();
    });
    make_room(sources, &layers).await;
    let progress = Arc::new(progress);
    let mut waiting = Vec::from_iter(layers.into_iter().enumerate());
    // If the largest layer came last, it would be unpacked alone while other CPUs are idle.
    waiting.sort_by_key(|(_, layer)| Reverse(layer.size));
    let downloads = Arc::new(Semaphore::new(PARALLEL));
    // Dropping the set aborts its tasks, at the first error or when the pull is cancelled.
    let mut running = JoinSet::new();
    let failed = || Error::storage("fetch a layer");
    for (number, layer) in waiting {
        let turn = loop {
            tokio::select! {
                biased;
                Some(result) = running.join_next() => result.map_err(failed())??,
                turn = Arc::clone(&downloads).acquire_owned() => break turn,
            }
        };
        let turn = turn.map_err(Error::storage("start a download"))?;
        let reporter = Reporter {
            progress: Arc::clone(&progress),
            layer: number,
        };
        running.spawn_boxed(fetch_one(Arc::clone(sources), layer, reporter, turn));
    }
    while let Some(result) = running.join_next().await {
        result.map_err(failed())??;
    }
    Ok(())
}

/// Evicts other images if the image with these layers is unlikely to fit on the disk.
async fn make_room(sources: &Sources, layers: &[Blob]) {
    let agent = &sources.agent;
    let mut bytes: u64 = 0;
    for layer in layers {
        if layer.diff_id.is_some_and(|id| !agent.store.has_layer(&id)) {
            bytes = bytes.saturating_add(layer.size.saturating_mul(1 + EXPANSION));
        }
    }
    if bytes == 0 {
        return;
    }
    let store = Arc::clone(&agent.store);
    let made = spawn_blocking(move || store.make_room(bytes));
    // Do not fail the pull, because the size is only an estimate. If the disk is really too small,
    // the download fails later.
    if let Ok(Err(error)) = made.await {
        tracing::debug!(%error, "an image may not fit on the disk");
    }
}

async fn fetch_one(
    sources: Arc<Sources>,
    blob: Blob,
    reporter: Reporter,
    turn: OwnedSemaphorePermit,
) -> Result<(), Error> {
    let store = &sources.agent.store;
    let key = sources.key(&blob.digest);
    let lock = sources.agent.locks.lock(key).await;
    let diff_id = blob.diff_id.filter(|id| !store.has_layer_of(id, &key));
    if diff_id.is_none() && !sources.keeps_blobs && !store.is_needed(&key) {
        // A crash just after the unpacking has left it.
        let _ = fs::remove_file(store.download_path(&key));
    }
    let mut turn = Some(turn);
    if (diff_id.is_some() || sources.keeps_blobs)
        && !use_stored(&sources, &blob, diff_id, &lock, &reporter, &mut turn).await?
    {
        reporter.step(Step::Downloading);
        match download(&sources, &blob, &lock, &reporter).await {
            Ok(file) => {
                drop(turn);
                reporter.step(Step::Unpacking);
                use_download(&sources, key, diff_id, file, &lock).await?;
            }
            // It may be another platform's manifest, which registries do not serve as a blob.
            Err(Error::NotFound { .. })
                if blob.diff_id.is_none() && blob.size <= DOCUMENT_MAX as u64 =>
            {
                let _ = fs::remove_file(store.download_path(&key));
                sources.document(blob.digest, Document::Manifest).await?;
            }
            Err(error) => return Err(error),
        }
    }
    reporter.received(blob.size);
    reporter.step(Step::Ready);
    Ok(())
}

/// Takes a blob from the store, and unpacks it if there is a `diff_id`. Returns false if the store
/// lacks the blob, or has just deleted it because it is damaged.
async fn use_stored(
    sources: &Sources,
    blob: &Blob,
    diff_id: Option<Digest>,
    lock: &LayerLock,
    reporter: &Reporter,
    turn: &mut Option<OwnedSemaphorePermit>,
) -> Result<bool, Error> {
    let store = Arc::clone(&sources.agent.store);
    let host = sources.reference.host().to_owned();
    let digest = blob.digest;
    let Some(stored) = store.blob(&host, &digest) else {
        return Ok(false);
    };
    let error = if stored.size() != blob.size {
        let (found, listed) = (stored.size(), blob.size);
        Error::Invalid(format!("blob {digest} has {found} bytes, not {listed}"))
    } else if let Some(diff_id) = diff_id {
        *turn = None;
        reporter.received(blob.size);
        reporter.step(Step::Unpacking);
        let key = sources.key(&digest);
        match unpack_one(&sources.agent, key, diff_id, stored.into_file(), lock).await {
            Ok(()) => return Ok(true),
            Err(error) => error,
        }
    } else {
        return Ok(true);
    };
    // Unpacking verifies the layer, so the blob is hashed only to find the cause of a failure.
    let is_intact = spawn_blocking(move || store.verify_blob(&host, &digest)).await;
    match is_intact {
        Ok(false) => Ok(false),
        _ => Err(error),
    }
}

/// Unpacks a verified download if there is a `diff_id`, and then keeps or deletes it.
async fn use_download(
    sources: &Sources,
    key: Digest,
    diff_id: Option<Digest>,
    file: File,
    lock: &LayerLock,
) -> Result<(), Error> {
    let store = Arc::clone(&sources.agent.store);
    let path = store.download_path(&key);
    let unpacked = match diff_id {
        Some(diff_id) => unpack_one(&sources.agent, key, diff_id, file, lock).await,
        None => Ok(()),
    };
    // After a storage error, the next attempt can reuse the download.
    if matches!(unpacked, Err(Error::Storage { .. })) {
        return unpacked;
    }
    // A copy of the same blob may be waiting for the lock.
    let keeps = sources.keeps_blobs || store.is_needed(&key);
    let lock = Arc::clone(lock);
    let done = spawn_blocking(move || {
        let _until_the_end = lock;
        if keeps {
            return store.add_blob(&key, &path);
        }
        // A download that stays is deleted when it is old.
        let _ = fs::remove_file(path);
        Ok(())
    });
    let done = done.await.map_err(Error::storage("keep a blob"))?;
    unpacked.and(done.map_err(Error::storage("keep a blob")))
}

/// Unpacks the blob `key`. If the store has the layer from another blob, this only proves that both
/// have the same contents.
async fn unpack_one(
    agent: &Arc<Agent>,
    key: Digest,
    diff_id: Digest,
    blob: File,
    lock: &LayerLock,
) -> Result<(), Error> {
    let lock = (Arc::clone(lock), agent.locks.lock(diff_id).await);
    let turn = Arc::clone(&agent.unpacking).acquire_owned().await;
    let turn = turn.map_err(Error::storage("unpack a layer"))?;
    let cancelled = Arc::new(AtomicBool::new(false));
    // When the pull is dropped, the unpacking thread stops.
    let _cancel = DropGuard::new(Arc::clone(&cancelled), |cancelled| {
        cancelled.store(true, Ordering::Relaxed);
    });
    let store = Arc::clone(&agent.store);
    let limits = agent.options.limits;
    let unpacked = spawn_blocking(move || {
        let _until_the_end = lock;
        let staging = store.staging()?;
        let guard = Guard {
            limits,
            cancelled: &cancelled,
            make_room: &|bytes| store.make_room(bytes).map(drop),
        };
        let unpacked = unpack(blob, &diff_id, &staging.path().join("fs"), &guard);
        // The rest only waits for the disk, so the next layer can have the CPU.
        drop(turn);
        let unpacked = unpacked?;
        if !store.has_layer(&diff_id) {
            store.add_layer(&staging, &diff_id, unpacked)?;
        }
        store.mark_layer(&diff_id, &key)
    });
    unpacked.await.map_err(Error::storage("unpack a layer"))?
}
