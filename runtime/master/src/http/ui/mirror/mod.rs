//! A copy of the leader's state for the web interface, so that pages never make the leader wait.
//!
//! The first reader fills it. From then on, what changed is read again four times a second, a
//! little at a time. It is dropped when no reader has come for a while.

mod changes;
pub mod copy;
mod facts;
mod missing;
mod roles;
mod settled;
mod updater;

use super::reserve::Watch;
use super::timeline::Timeline;
use crate::http::master::MasterHttp;
use crate::http::scheduler::libprocess::Refusals;
use changes::Changes;
use parking_lot::{Mutex, RwLock};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};
use tepui_page::model::{Cluster, Event, EventKind};
use tokio::sync::{Notify, OwnedMutexGuard, watch};
use updater::Updater;

/// How long a reader waits at most for the newest changes.
const HURRY_MAX: Duration = Duration::from_millis(100);

/// How long an operator's change waits at most for the newest state.
const CATCH_UP_MAX: Duration = Duration::from_secs(2);

/// The copy. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct Mirror(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    changes: Changes,
    timeline: Timeline,
    reserve: Watch,
    refusals: Refusals,
    cluster: RwLock<Option<Cluster>>,
    /// When the last reader came. `None` while there is no copy.
    used: Mutex<Option<Instant>>,
    updates: watch::Sender<Update>,
    /// Notified when everything that changed shall be read at once.
    hurry: Notify,
    /// Whether this includes what is read seldom.
    is_all_wanted: AtomicBool,
    /// Whether what changed is being read.
    is_reading: AtomicBool,
    /// How often a reader requested that.
    wanted: AtomicU64,
    /// Up to which of these wishes it was read.
    reads: watch::Sender<u64>,
    /// Held while an operator's change is carried out.
    acting: Arc<tokio::sync::Mutex<()>>,
}

/// How much has changed since the copy was filled. Counts only grow.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Update {
    /// The place in the cluster's history, as in `1766608200000:17`. Empty without a copy.
    pub at: Arc<str>,
    /// Changed tasks.
    pub tasks: u64,
    /// Changed agents.
    pub agents: u64,
    /// Changed frameworks.
    pub frameworks: u64,
    /// Other changes.
    pub others: u64,
}

impl Mirror {
    /// What changes are stored in, by the node.
    #[must_use]
    pub fn changes(&self) -> &Changes {
        &self.0.changes
    }

    /// What happened.
    #[must_use]
    pub fn timeline(&self) -> &Timeline {
        &self.0.timeline
    }

    /// Adds a sentence about a scheduler to the timeline.
    pub fn add_framework_event(&self, text: &str) {
        let event = Event::new(super::now(), EventKind::Framework, text);
        self.0.timeline.add(event);
    }

    /// The schedulers with libmesos that were refused.
    #[must_use]
    pub fn refusals(&self) -> &Refusals {
        &self.0.refusals
    }

    /// The state of the checks of the reserve.
    pub(super) fn reserve(&self) -> &Watch {
        &self.0.reserve
    }

    /// The changes of the copy.
    #[must_use]
    pub fn updates(&self) -> watch::Receiver<Update> {
        self.0.updates.subscribe()
    }

    /// Waits until the copy contains everything that had changed when this was called, also what
    /// is read seldom.
    pub async fn catch_up(&self) {
        self.0.is_all_wanted.store(true, Ordering::Release);
        self.refresh(CATCH_UP_MAX).await;
    }

    /// Waits until the copy contains what had changed when this was called. Readers expect to find
    /// what they have just done.
    pub async fn refresh(&self) {
        if self.0.changes.are_pending() || self.0.is_reading.load(Ordering::Acquire) {
            // In a busy cluster there is always something new.
            self.refresh(HURRY_MAX).await;
        }
    }

    async fn refresh(&self, limit: Duration) {
        let mut reads = self.0.reads.subscribe();
        let number = self.0.wanted.fetch_add(1, Ordering::AcqRel) + 1;
        self.0.hurry.notify_one();
        let read = reads.wait_for(|read| *read >= number);
        let _ = tokio::time::timeout(limit, read).await;
    }

    /// Waits until no other operator changes anything. What is changed next may depend on it.
    pub async fn turn(&self) -> OwnedMutexGuard<()> {
        Arc::clone(&self.0.acting).lock_owned().await
    }

    /// Keeps the copy for another while.
    pub fn use_now(&self) {
        if let Some(used) = &mut *self.0.used.lock() {
            *used = Instant::now();
        }
    }

    /// Waits until there is a copy. False if this master does not lead.
    pub async fn is_ready(&self, master: &MasterHttp) -> bool {
        let mut updates = self.updates();
        let starts = self.0.used.lock().replace(Instant::now()).is_none();
        if starts {
            self.0.updates.send_replace(Update::default());
            let updater = Updater::new(self.clone(), master.clone());
            let runtime = tokio::runtime::Handle::current();
            // It waits for locks, which threads that serve clients must not do.
            let thread = thread::Builder::new().name(String::from("mirror"));
            if let Err(error) = thread.spawn(move || runtime.block_on(updater.run())) {
                tracing::error!(%error, "cannot start a thread for the web interface");
                *self.0.used.lock() = None;
            }
        }
        loop {
            if self.0.cluster.read().is_some() {
                return true;
            }
            if self.0.used.lock().is_none() || updates.changed().await.is_err() {
                return false;
            }
        }
    }

    /// Reads the copy. `None` if it was dropped meanwhile.
    pub fn read<T>(&self, read: impl FnOnce(&Cluster) -> T) -> Option<T> {
        self.0.cluster.read().as_ref().map(read)
    }

    /// Adds to the copy what the leader does not have. `None` if it was dropped meanwhile.
    pub fn write<T>(&self, write: impl FnOnce(&mut Cluster) -> T) -> Option<T> {
        self.0.cluster.write().as_mut().map(write)
    }
}
