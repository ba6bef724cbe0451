//! Downloads a blob. Interrupted downloads are resumed, even after an agent restart.

use super::layers::{LayerLock, Reporter};
use super::peers::Wait;
use super::resolve::Blob;
use super::sources::{Failures, Sources, Way};
use crate::digest::{Digest, Hasher};
use crate::error::Error;
use crate::images::Agent;
use crate::registry::{Client, Failure};
use crate::store::Store;
use hyper::body::Bytes;
use std::fs::{self, File, OpenOptions};
use std::io::{Seek, SeekFrom, Write};
use std::path::PathBuf;
use std::sync::Arc;
use tepui_http::Response;
use tepui_spawn::spawn_blocking;
use tokio::time::sleep;

/// A download fails after this many failed requests in a row.
const ATTEMPTS: u32 = 6;
/// A failed request that received at least this many bytes resets the count of consecutive
/// failures.
const PROGRESS_MIN: u64 = 1 << 20;
/// Received bytes are written and hashed in parts of this size.
const PART: usize = 1 << 20;

/// A partly downloaded blob.
struct Partial {
    file: File,
    path: PathBuf,
    hasher: Hasher,
    length: u64,
    store: Arc<Store>,
    _lock: LayerLock,
}

impl Partial {
    /// Opens the file of an earlier, interrupted pull, or creates it.
    fn open(
        path: PathBuf,
        size: u64,
        store: Arc<Store>,
        lock: LayerLock,
    ) -> Result<Partial, Error> {
        let mut options = OpenOptions::new();
        options.read(true).write(true).create(true).truncate(false);
        let failed = Error::storage(format!("open {}", path.display()));
        let opened = options.open(&path).and_then(|mut file| {
            let mut hasher = Hasher::new();
            let mut length = hasher.update_from(&file)?;
            if length > size {
                file.set_len(0)?;
                file.seek(SeekFrom::Start(0))?;
                (hasher, length) = (Hasher::new(), 0);
            }
            Ok((file, hasher, length))
        });
        let (file, hasher, length) = opened.map_err(failed)?;
        Ok(Partial {
            file,
            path,
            hasher,
            length,
            store,
            _lock: lock,
        })
    }

    /// Writes on a blocking thread, which finishes even if the pull is cancelled.
    async fn append(mut self, parts: Vec<Bytes>) -> Result<Partial, Error> {
        let written = spawn_blocking(move || {
            let bytes: usize = parts.iter().map(Bytes::len).sum();
            self.store.make_room(bytes as u64)?;
            for part in parts {
                self.hasher.update(&part);
                let written = self.file.write_all(&part);
                written.map_err(Error::storage(format!("write {}", self.path.display())))?;
                self.length += part.len() as u64;
            }
            Ok(self)
        });
        written.await.map_err(Error::storage("write a download"))?
    }

    /// Verifies the digest. If it matches, returns the file, positioned at its start. Otherwise
    /// deletes the file and returns the actual digest as the inner error.
    fn finish(mut self, expected: &Digest) -> Result<Result<File, Digest>, Error> {
        let digest = self.hasher.finish();
        if digest == *expected {
            let rewound = self.file.seek(SeekFrom::Start(0));
            rewound.map_err(Error::storage(format!("read {}", self.path.display())))?;
            return Ok(Ok(self.file));
        }
        let removed = fs::remove_file(&self.path);
        removed.map_err(Error::storage(format!("delete {}", self.path.display())))?;
        Ok(Err(digest))
    }
}

/// Downloads a blob from the first source that has it, and verifies its digest.
pub(super) async fn download(
    sources: &Sources,
    blob: &Blob,
    lock: &LayerLock,
    reporter: &Reporter,
) -> Result<File, Error> {
    let mut failures = Failures::default();
    for way in sources.ways() {
        let downloaded = match way {
            Way::Peers(wait) => from_peers(sources, *wait, blob, lock, reporter).await,
            Way::Origin => from_origin(sources, blob, lock, reporter).await,
        };
        match downloaded {
            Ok(file) => return Ok(file),
            Err(error) => failures.add(error)?,
        }
    }
    Err(failures.into_error())
}

async fn open(sources: &Sources, blob: &Blob, lock: &LayerLock) -> Result<Partial, Error> {
    let store = Arc::clone(&sources.agent.store);
    let path = store.download_path(&sources.key(&blob.digest));
    let size = blob.size;
    let lock = Arc::clone(lock);
    let partial = spawn_blocking(move || Partial::open(path, size, store, lock)).await;
    partial.map_err(Error::storage("open a download"))?
}

async fn from_peers(
    sources: &Sources,
    wait: Wait,
    blob: &Blob,
    lock: &LayerLock,
    reporter: &Reporter,
) -> Result<File, Error> {
    let mut failed = Vec::new();
    let mut cuts = 0;
    loop {
        let mut partial = open(sources, blob, lock).await?;
        let start = partial.length;
        if start < blob.size || start == 0 {
            let peers = &sources.peers;
            let request = peers.request(&blob.digest, start, wait, &mut failed);
            let (address, response) = request.await?;
            let failure;
            (partial, failure) = transfer(response, blob, partial, reporter).await?;
            if let Some(failure) = failure {
                cuts += 1;
                // A busy agent may stall for a moment, and it may be the only source.
                if wait == Wait::Long && cuts < ATTEMPTS && partial.length > start {
                    continue;
                }
                let why = match failure.error {
                    Error::Registry { reason, .. } => reason,
                    other => other.to_string(),
                };
                failed.push((address, why));
                continue;
            }
            // This matters only if the digest turns out wrong. An agent that has sent just the end
            // gets another attempt, because the damage may be in the start.
            if start == 0 {
                failed.push((address, String::from("its copy is damaged")));
            }
        }
        if let Ok(file) = partial.finish(&blob.digest)? {
            return Ok(file);
        }
    }
}

async fn from_origin(
    sources: &Sources,
    layer: &Blob,
    lock: &LayerLock,
    reporter: &Reporter,
) -> Result<File, Error> {
    let client = sources.origin().await?;
    loop {
        let partial = open(sources, layer, lock).await?;
        let continued = partial.length > 0;
        reporter.received(partial.length);
        let partial = receive(&sources.agent, client, layer, partial, reporter).await?;
        match partial.finish(&layer.digest)? {
            Ok(file) => return Ok(file),
            // A crash of the host may have damaged the resumed part. The file is deleted now, so
            // the next attempt starts from zero.
            Err(_) if continued => {}
            Err(digest) => {
                let blob = layer.digest;
                let reason = format!("the registry sent bytes with the digest {digest} for {blob}");
                return Err(Error::Invalid(reason));
            }
        }
    }
}

/// Downloads the rest of a layer into `partial`, and sends another request when a transfer is
/// interrupted.
async fn receive(
    agent: &Agent,
    client: &Client,
    layer: &Blob,
    mut partial: Partial,
    reporter: &Reporter,
) -> Result<Partial, Error> {
    let mut failures = 0;
    while partial.length < layer.size {
        let before = partial.length;
        let failure;
        (partial, failure) = match client.blob(&layer.digest, before).await {
            Ok(response) => transfer(response, layer, partial, reporter).await?,
            Err(failure) => (partial, Some(failure)),
        };
        let Some(failure) = failure else {
            continue;
        };
        if partial.length - before >= PROGRESS_MIN {
            failures = 0;
        }
        failures += 1;
        if !failure.temporary || failures == ATTEMPTS {
            return Err(failure.error);
        }
        sleep(agent.options.timeouts.pause(failures, failure.delay)).await;
    }
    Ok(partial)
}

/// Appends the bytes of a response to `partial`. Returns `partial` and, if the transfer stopped
/// early, the reason.
async fn transfer(
    mut response: Response,
    layer: &Blob,
    mut partial: Partial,
    reporter: &Reporter,
) -> Result<(Partial, Option<Failure>), Error> {
    let start = match response.first_byte() {
        Some(start) if start <= partial.length => start,
        _ => {
            let failure = response.violation("it sends another part of a layer than requested");
            return Ok((partial, Some(failure.into())));
        }
    };
    // `known` is how many bytes of the response are already in the file. A registry that does not
    // support range requests sends the blob from its start.
    let mut known = partial.length - start;
    let mut received = partial.length;
    let mut failure = None;
    while failure.is_none() && received < layer.size {
        let mut parts = Vec::new();
        let mut gathered = 0;
        while gathered < PART && received < layer.size {
            let chunk = match response.chunk().await {
                Ok(Some(chunk)) => chunk,
                Ok(None) => {
                    let early = response.interruption("the transfer ended too early");
                    failure = Some(early.into());
                    break;
                }
                Err(error) => {
                    failure = Some(error.into());
                    break;
                }
            };
            let chunk = needed(chunk, &mut known, layer.size - received);
            received += chunk.len() as u64;
            gathered += chunk.len();
            if !chunk.is_empty() {
                parts.push(chunk);
            }
            reporter.received(received);
        }
        partial = partial.append(parts).await?;
    }
    Ok((partial, failure))
}

/// Trims a chunk: drops the bytes that are already in the file, and any beyond the layer's declared
/// size.
fn needed(mut chunk: Bytes, known: &mut u64, missing: u64) -> Bytes {
    let length = |bytes: u64| usize::try_from(bytes).unwrap_or(usize::MAX);
    let skipped = chunk.len().min(length(*known));
    *known -= skipped as u64;
    chunk = chunk.slice(skipped..);
    chunk.truncate(length(missing));
    chunk
}
