//! The links between masters: one connection in each direction, each written by the side that
//! opened it. A message that cannot be sent at once is dropped, because the log resends any message
//! that is still needed.

use super::connection::{Stream, wait_for_more, write};
use super::dial::{connect, halves};
use super::framing::encode_frame;
use super::{FrameError, FrameRoom, Hello, Kind, Wire, refusal};
use parking_lot::Mutex;
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};
use tepui_core::ids::MasterId;
use tokio::sync::{Notify, mpsc};

/// How many messages wait for one master before further ones are dropped.
const QUEUE_MAX: usize = 4_096;

/// How many messages are encoded into one write.
const WRITE_BATCH_MAX: usize = 256;

/// The longest delay of a message that may wait for the next one.
const DELAY_MAX: Duration = Duration::from_millis(4);

/// The first wait before connecting again; doubles up to [`RETRY_MAX`].
const RETRY_MIN: Duration = Duration::from_millis(20);

/// The longest wait before connecting again. It is short, because it adds to the time that masters
/// need to recover when the network works again.
const RETRY_MAX: Duration = Duration::from_millis(250);

/// Identifies the cluster that a master's log belongs to. The value comes from the log itself.
/// Masters of different clusters reject each other: after a rescue, those of the old cluster must
/// not vote in the new one.
#[derive(Clone, Debug, Default)]
pub struct ClusterIdentity {
    own: Arc<AtomicU64>,
    /// The cluster that each other master named when it last connected.
    others: Arc<Mutex<BTreeMap<MasterId, u64>>>,
    refused: Arc<Mutex<BTreeSet<u64>>>,
}

/// A rejection is logged only once per foreign cluster, and for at most this many clusters.
const REFUSED_MAX: usize = 64;

impl ClusterIdentity {
    /// The id of this master's cluster. It is zero until the master's log belongs to a cluster.
    #[must_use]
    pub fn get(&self) -> u64 {
        self.own.load(Ordering::Relaxed)
    }

    /// Sets the id of the cluster that this master belongs to.
    pub fn set(&self, cluster: u64) {
        self.own.store(cluster, Ordering::Relaxed);
    }

    /// Whether this master may exchange messages with a master of the cluster `other`. Zero stands
    /// for a master that belongs to no cluster yet, and fits every cluster.
    #[must_use]
    pub fn fits(&self, other: u64) -> bool {
        let own = self.get();
        own == 0 || other == 0 || own == other
    }

    /// Records which cluster another master belongs to.
    pub fn note(&self, master: MasterId, cluster: u64) {
        let mut others = self.others.lock();
        others.insert(master, cluster);
    }

    /// Whether messages may be sent to that master. The connection may have been opened before this
    /// master's log belonged to a cluster.
    #[must_use]
    pub fn may_send_to(&self, master: MasterId) -> bool {
        let others = self.others.lock();
        others.get(&master).is_none_or(|other| self.fits(*other))
    }

    /// Whether to log that a master of the cluster `other` was rejected. True only the first time,
    /// because the master keeps connecting.
    #[must_use]
    pub fn refuse(&self, other: u64) -> bool {
        let mut refused = self.refused.lock();
        refused.len() < REFUSED_MAX && refused.insert(other)
    }
}

/// What a master sends to others about itself when it connects.
#[derive(Clone, Debug)]
pub struct LocalMaster {
    /// The master's number.
    pub id: MasterId,
    /// The address at which other masters reach this master.
    pub address: String,
    /// The cluster that the master's log belongs to.
    pub cluster: ClusterIdentity,
}

impl LocalMaster {
    fn hello(&self) -> Hello {
        Hello {
            kind: Kind::Master(self.id),
            address: self.address.clone(),
            history: self.cluster.get(),
            credential: String::new(),
        }
    }
}

/// When a link is dropped, its tokio task writes the queued messages and ends.
#[derive(Debug)]
struct Link<T> {
    address: String,
    queue: mpsc::Sender<T>,
    wake: Arc<Notify>,
}

/// The links from this master to the others.
#[derive(Debug)]
pub struct MasterLinks<T> {
    me: LocalMaster,
    links: BTreeMap<MasterId, Link<T>>,
    broken: mpsc::Sender<MasterId>,
    may_wait: fn(&T) -> bool,
}

impl<T: Serialize + Send + 'static> MasterLinks<T> {
    /// Starts without links. When a link breaks, the id of the other master is sent to `broken`.
    #[must_use]
    pub fn new(me: LocalMaster, broken: mpsc::Sender<MasterId>) -> MasterLinks<T> {
        MasterLinks {
            me,
            links: BTreeMap::new(),
            broken,
            may_wait: |_| false,
        }
    }

    /// Lets the messages for which `may_wait` is true wait a moment for the next message, so that
    /// the other master wakes up once for both.
    #[must_use]
    pub fn batching(self, may_wait: fn(&T) -> bool) -> MasterLinks<T> {
        MasterLinks { may_wait, ..self }
    }

    /// Opens and closes links so that there is exactly one to each of these masters, except this
    /// one.
    pub fn keep(&mut self, members: impl IntoIterator<Item = (MasterId, String)>) {
        let mut previous = std::mem::take(&mut self.links);
        for (id, address) in members {
            if id == self.me.id {
                continue;
            }
            let link = match previous.remove(&id) {
                Some(link) if link.address == address => link,
                _ => self.open(id, address),
            };
            self.links.insert(id, link);
        }
    }

    fn open(&self, id: MasterId, address: String) -> Link<T> {
        let (queue, wanted) = mpsc::channel(QUEUE_MAX);
        let wake = Arc::new(Notify::new());
        let writer = LinkWriter {
            me: self.me.clone(),
            id,
            address: address.clone(),
            broken: self.broken.clone(),
            wake: Arc::clone(&wake),
            may_wait: self.may_wait,
        };
        tepui_spawn::spawn(writer.serve(wanted));
        Link {
            address,
            queue,
            wake,
        }
    }

    /// Sends a message, or drops it if the master is not connected or falls behind.
    pub fn send(&self, to: MasterId, message: T) {
        if let Some(link) = self.links.get(&to) {
            // If the queue is full the message is lost, as any datagram may be.
            let _ = link.queue.try_send(message);
        }
    }

    /// For each other master, a signal that makes the link to that master reconnect immediately. It
    /// is used when that master connects to this one.
    #[must_use]
    pub fn wakers(&self) -> BTreeMap<MasterId, Arc<Notify>> {
        let waker = |(id, link): (&MasterId, &Link<T>)| (*id, Arc::clone(&link.wake));
        self.links.iter().map(waker).collect()
    }
}

/// Keeps a connection to another master open, and writes the messages for that master.
struct LinkWriter<T> {
    me: LocalMaster,
    id: MasterId,
    address: String,
    broken: mpsc::Sender<MasterId>,
    wake: Arc<Notify>,
    may_wait: fn(&T) -> bool,
}

impl<T: Serialize> LinkWriter<T> {
    async fn serve(self, mut queue: mpsc::Receiver<T>) {
        let mut wait = RETRY_MIN;
        let mut reachable = true;
        loop {
            let linking = connect(&self.address, self.me.hello());
            let Some(linked) = dropping(&mut queue, linking).await else {
                return;
            };
            match linked {
                Ok(stream) => {
                    let linked = Instant::now();
                    if !std::mem::replace(&mut reachable, true) {
                        tracing::info!(
                            master = self.id.0,
                            address = self.address,
                            "master reached"
                        );
                    }
                    tracing::debug!(to = %self.id, "linked");
                    self.write(stream, &mut queue).await;
                    if queue.is_closed() {
                        return;
                    }
                    if linked.elapsed() > RETRY_MAX {
                        // Reset the backoff only after a link that stayed up for a while. If the
                        // other master rejects each link at once, the waits must keep growing.
                        wait = RETRY_MIN;
                    }
                    tracing::debug!(to = %self.id, "the link broke");
                    if self.broken.send(self.id).await.is_err() {
                        return;
                    }
                }
                // Do not log this error, because `connect` has already logged it.
                Err(error) if error.kind() == std::io::ErrorKind::PermissionDenied => {
                    reachable = false;
                }
                Err(error) if reachable => {
                    reachable = false;
                    let address = &self.address;
                    tracing::warn!(
                        "cannot reach master {} at {address}: {error}; retrying",
                        self.id.0
                    );
                }
                Err(error) => tracing::debug!(to = %self.id, %error, "cannot link"),
            }
            // If the other master connects first, it is alive, and there is no reason to wait.
            let pause = async {
                tokio::select! {
                    () = tokio::time::sleep(wait) => {}
                    () = self.wake.notified() => {}
                }
            };
            if dropping(&mut queue, pause).await.is_none() {
                return;
            }
            wait = (wait * 2).min(RETRY_MAX);
        }
    }

    /// Writes messages until the connection breaks. The other master never writes anything on this
    /// connection except a refusal, so any result of a read means that the link is over.
    async fn write(&self, stream: Wire, queue: &mut mpsc::Receiver<T>) {
        let Stream {
            mut reader,
            mut writer,
        } = halves(stream, FrameRoom::new(0));
        let mut batch = Vec::new();
        let mut bytes = Vec::new();
        let mut ending = std::pin::pin!(reader.next::<()>());
        loop {
            tokio::select! {
                ended = &mut ending => {
                    if let Err(error @ FrameError::Refused(_)) = ended {
                        refusal::warn(&self.address, &error.to_string());
                    }
                    return;
                }
                count = queue.recv_many(&mut batch, WRITE_BATCH_MAX) => {
                    if count == 0 || !self.me.cluster.may_send_to(self.id) {
                        return;
                    }
                    let deadline = tokio::time::Instant::now() + DELAY_MAX;
                    wait_for_more(queue, &mut batch, self.may_wait, deadline).await;
                    bytes.clear();
                    for message in batch.drain(..) {
                        if let Err(error) = encode_frame(&message, &mut bytes) {
                            tracing::error!(%error, "dropped a message to a master");
                        }
                    }
                    if write(&mut writer, &bytes).await.is_err() {
                        return;
                    }
                }
            }
        }
    }
}

/// Waits for `done`, and drops the messages that are queued meanwhile: they would be outdated by
/// the time the other master is connected again. `None` if the queue has been closed.
async fn dropping<T, F: Future>(queue: &mut mpsc::Receiver<T>, done: F) -> Option<F::Output> {
    tokio::pin!(done);
    loop {
        tokio::select! {
            output = &mut done => return Some(output),
            message = queue.recv() => {
                message?;
            }
        }
    }
}
