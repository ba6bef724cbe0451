//! Downloads and unpacks the layers of an image, a few at the same time.

use super::download::download;
use super::progress::{LayerProgress, Progress, Step};
use super::resolve::Layer;
use crate::digest::Digest;
use crate::error::Error;
use crate::images::Agent;
use crate::layer::{Guard, unpack};
use crate::registry::Client;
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

/// One lock per layer. A pull that needs a layer which another pull is fetching waits for that
/// lock.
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

/// Returns when all layers are in the store.
pub(super) async fn fetch(
    agent: &Arc<Agent>,
    client: Arc<Client>,
    layers: Vec<Layer>,
    progress: watch::Sender<Progress>,
) -> Result<(), Error> {
    progress.send_modify(|progress| {
        let waiting = |layer: &Layer| LayerProgress {
            received: 0,
            total: layer.size,
            step: Step::Waiting,
        };
        progress.layers = layers.iter().map(waiting).collect();
    });
    make_room(agent, &layers).await?;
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
        let (agent, client) = (Arc::clone(agent), Arc::clone(&client));
        running.spawn_boxed(fetch_one(agent, client, layer, reporter, turn));
    }
    while let Some(result) = running.join_next().await {
        result.map_err(failed())??;
    }
    Ok(())
}

/// Evicts other images if the image with these layers is unlikely to fit on the disk.
async fn make_room(agent: &Arc<Agent>, layers: &[Layer]) -> Result<(), Error> {
    let missing = layers
        .iter()
        .filter(|layer| !agent.store.has_layer(&layer.diff_id));
    let bytes: u64 = missing.map(|layer| layer.size).sum();
    if bytes == 0 {
        return Ok(());
    }
    let store = Arc::clone(&agent.store);
    let made = spawn_blocking(move || store.make_room(bytes.saturating_mul(1 + EXPANSION)));
    // Do not fail the pull, because the size is only an estimate. If the disk is really too small,
    // the download fails later.
    if let Ok(Err(error)) = made.await {
        tracing::debug!(%error, "an image may not fit on the disk");
    }
    Ok(())
}

async fn fetch_one(
    agent: Arc<Agent>,
    client: Arc<Client>,
    layer: Layer,
    reporter: Reporter,
    turn: OwnedSemaphorePermit,
) -> Result<(), Error> {
    let lock = agent.locks.lock(layer.diff_id).await;
    if !agent.store.has_layer(&layer.diff_id) {
        reporter.step(Step::Downloading);
        let blob = download(&agent, &client, &layer, &lock, &reporter).await?;
        drop(turn);
        reporter.step(Step::Unpacking);
        unpack_one(&agent, &layer, blob, lock).await?;
    }
    reporter.received(layer.size);
    reporter.step(Step::Ready);
    Ok(())
}

async fn unpack_one(
    agent: &Arc<Agent>,
    layer: &Layer,
    blob: File,
    lock: LayerLock,
) -> Result<(), Error> {
    let turn = Arc::clone(&agent.unpacking).acquire_owned().await;
    let turn = turn.map_err(Error::storage("unpack a layer"))?;
    let cancelled = Arc::new(AtomicBool::new(false));
    // When the pull is dropped, the unpacking thread stops.
    let _cancel = DropGuard::new(Arc::clone(&cancelled), |cancelled| {
        cancelled.store(true, Ordering::Relaxed);
    });
    let store = Arc::clone(&agent.store);
    let limits = agent.options.limits;
    let Layer {
        blob: name,
        diff_id,
        ..
    } = *layer;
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
        // Keep the downloaded blob only if unpacking was cancelled or hit a storage error, so that
        // the next attempt can reuse it.
        if !matches!(unpacked, Err(Error::Storage { .. })) && !cancelled.load(Ordering::Relaxed) {
            let _ = fs::remove_file(store.download_path(&diff_id, &name));
        }
        store.add_layer(&staging, &diff_id, unpacked?)
    });
    unpacked.await.map_err(Error::storage("unpack a layer"))?
}
