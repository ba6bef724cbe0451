//! A copy of the leader's state for the web UI, so that rendering pages never blocks the leader.
//!
//! The first reader fills the mirror. From then on, changes are read four times a second, in small
//! batches. The mirror is dropped when it has had no reader for a while.

mod changes;
pub mod copy;
mod facts;
mod missing;
mod roles;
mod settled;
mod updater;

use super::risks::Watch;
use super::timeline::Timeline;
use crate::http::master::MasterHttp;
use crate::http::scheduler::libprocess::Refusals;
use changes::Changes;
use parking_lot::{Mutex, RwLock};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};
use tepui_api::model::{Cluster, Event, EventKind};
use tokio::runtime::Handle;
use tokio::sync::{Notify, OwnedMutexGuard, oneshot, watch};
use updater::Updater;

/// The longest time that a reader of the mirror waits for it to include the leader's newest
/// changes.
const HURRY_MAX: Duration = Duration::from_millis(100);

/// The longest time that an operator's change waits for the web UI's copy of the state to catch up
/// with the leader.
const CATCH_UP_MAX: Duration = Duration::from_secs(2);

/// The copy of the leader's state. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct Mirror(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    changes: Changes,
    timeline: Timeline,
    reserve: Watch,
    problems: super::problems::Latest,
    notifications: crate::notify::Shared,
    refusals: Refusals,
    forms: super::forms::Forms,
    cluster: RwLock<Option<Cluster>>,
    /// When the mirror was last used. `None` while it is empty.
    used: Mutex<Option<Instant>>,
    updates: watch::Sender<Update>,
    /// Notified when a reader wants all pending changes to be read at once.
    hurry: Notify,
    /// Whether the read that `hurry` triggers must include the parts of the cluster's state that
    /// rarely change.
    is_all_wanted: AtomicBool,
    /// Whether changes are being read at the moment.
    is_reading: AtomicBool,
    /// The number of refreshes that readers have requested.
    wanted: AtomicU64,
    /// The number of requested refreshes that are complete.
    reads: watch::Sender<u64>,
    /// Held while an operator's change is applied, so that changes run one at a time.
    acting: Arc<tokio::sync::Mutex<()>>,
}

/// Counts the changes to the cluster since the mirror was filled. The counters never decrease.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Update {
    /// The position in the cluster's history, as in `1766608200000:17`. Empty while the mirror is
    /// empty.
    pub at: Arc<str>,
    /// A counter of changes to tasks.
    pub tasks: u64,
    /// The number of changes to agents since the mirror was filled.
    pub agents: u64,
    /// The number of changes to frameworks.
    pub frameworks: u64,
    /// The number of changes that concern neither tasks, agents nor frameworks.
    pub others: u64,
}

impl Mirror {
    /// The set in which the node records changes.
    #[must_use]
    pub fn changes(&self) -> &Changes {
        &self.0.changes
    }

    /// The timeline of the cluster's events.
    #[must_use]
    pub fn timeline(&self) -> &Timeline {
        &self.0.timeline
    }

    /// Adds an event about a scheduler, with this text, to the timeline.
    pub fn add_framework_event(&self, text: &str) {
        let event = Event::new(super::now(), EventKind::Framework, text);
        self.0.timeline.add(event);
    }

    /// The record of libmesos schedulers whose connections this master has refused.
    #[must_use]
    pub fn refusals(&self) -> &Refusals {
        &self.0.refusals
    }

    pub(super) fn forms(&self) -> &super::forms::Forms {
        &self.0.forms
    }

    /// The state of the failover capacity checks.
    pub(super) fn reserve(&self) -> &Watch {
        &self.0.reserve
    }

    /// The latest check of all conditions.
    pub(super) fn problems(&self) -> &super::problems::Latest {
        &self.0.problems
    }

    /// What this master has not stored about notifications.
    pub(crate) fn notifications(&self) -> &crate::notify::Shared {
        &self.0.notifications
    }

    /// Shows these notes about notifications in the overview.
    pub fn set_notify_notes(&self, notes: Vec<tepui_api::problems::Fault>) {
        if self.read(|cluster| cluster.notify_notes != notes) == Some(true) {
            self.write(|cluster| cluster.notify_notes = notes);
        }
    }

    /// Subscribes to the mirror's updates.
    #[must_use]
    pub fn updates(&self) -> watch::Receiver<Update> {
        self.0.updates.subscribe()
    }

    /// Waits until the mirror contains all changes from before this call, including the parts that
    /// rarely change.
    pub async fn catch_up(&self) {
        self.0.is_all_wanted.store(true, Ordering::Release);
        self.wait_for_read(CATCH_UP_MAX).await;
    }

    /// Waits until the mirror reflects all changes that were made before this call, because users
    /// expect to see what they have just done.
    pub async fn refresh(&self) {
        if self.0.changes.are_pending() || self.0.is_reading.load(Ordering::Acquire) {
            // Limit the wait: a busy cluster always has pending changes.
            self.wait_for_read(HURRY_MAX).await;
        }
    }

    async fn wait_for_read(&self, limit: Duration) {
        let mut reads = self.0.reads.subscribe();
        let number = self.0.wanted.fetch_add(1, Ordering::AcqRel) + 1;
        self.0.hurry.notify_one();
        let read = reads.wait_for(|read| *read >= number);
        let _ = tokio::time::timeout(limit, read).await;
    }

    /// Waits for other operators' changes to finish, because the next change may depend on them.
    pub async fn turn(&self) -> OwnedMutexGuard<()> {
        Arc::clone(&self.0.acting).lock_owned().await
    }

    /// Marks the mirror as used, so that it is not dropped.
    pub fn use_now(&self) {
        if let Some(used) = &mut *self.0.used.lock() {
            *used = Instant::now();
        }
    }

    /// Waits until the mirror is filled. Returns false if this master is not the leader.
    pub async fn is_ready(&self, master: &MasterHttp) -> bool {
        let mut updates = self.updates();
        let starts = self.0.used.lock().replace(Instant::now()).is_none();
        if starts {
            self.0.updates.send_replace(Update::default());
            let updater = Updater::new(self.clone(), master.clone());
            let runtime = Handle::current();
            // The updater blocks on locks, so it must not run on a thread that serves clients.
            let thread = thread::Builder::new().name(String::from("mirror"));
            if let Err(error) = thread.spawn(move || run_until_shutdown(&runtime, updater.run())) {
                tracing::error!(%error, "cannot start a thread for the web UI");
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

    /// Calls `read` with the mirrored state of the cluster. Returns `None` if that state has been
    /// dropped.
    pub fn read<T>(&self, read: impl FnOnce(&Cluster) -> T) -> Option<T> {
        self.0.cluster.read().as_ref().map(read)
    }

    /// Calls `write` on the mirror's copy of the cluster, to add data that does not come from the
    /// leader. Returns `None` if that copy has been dropped.
    pub fn write<T>(&self, write: impl FnOnce(&mut Cluster) -> T) -> Option<T> {
        self.0.cluster.write().as_mut().map(write)
    }
}

/// Runs `work` on this thread, and abandons it when `runtime` shuts down. Its timers would panic
/// from then on.
fn run_until_shutdown(runtime: &Handle, work: impl Future<Output = ()>) {
    // A runtime drops its tasks before it stops its timers.
    let (mut alive, shutdown) = oneshot::channel::<()>();
    runtime.spawn(async move { alive.closed().await });
    runtime.block_on(async {
        tokio::select! {
            biased;
            _ = shutdown => {}
            () = work => {}
        }
    });
}

#[test]
fn a_shutdown_ends_the_updater_without_a_panic() {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let handle = runtime.handle().clone();
    let (started, has_started) = std::sync::mpsc::channel();
    let work = async move {
        let mut sleep = std::pin::pin!(tokio::time::sleep(Duration::from_secs(3600)));
        let waiting = std::future::poll_fn(|context| {
            let poll = sleep.as_mut().poll(context);
            let _ = started.send(());
            poll
        });
        waiting.await;
    };
    let updater = thread::spawn(move || run_until_shutdown(&handle, work));
    has_started.recv().unwrap();
    drop(runtime);
    updater.join().unwrap();
}
