//! The handle through which request handlers use a scheduler instance.

use crate::instance::Activity;
use crate::instance::attempt::{Trace, record};
use crate::instance::outputs::{Subscribers, Subscription};
use crate::instance::owner::{Command, Owner, Release};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;
use tepui_core::scheduler::replicated::Replicated;
use tepui_core::time::Now;
use tokio::sync::{Semaphore, mpsc, oneshot, watch};

/// The maximum number of requests and reads that are queued or waiting for the masters. Additional
/// callers wait for a free slot.
const PENDING_MAX: usize = 1_024;

/// How long a caller waits for a free slot in the queue, and then again for its response.
const TIMEOUT: Duration = Duration::from_secs(30);

/// A replicated scheduler whose types can be sent between threads.
pub trait Hosted:
    Replicated<Config: Send, Request: Send, Answer: Send, Output: Send + Sync> + Send
{
}

impl<L> Hosted for L where
    L: Replicated<Config: Send, Request: Send, Answer: Send, Output: Send + Sync> + Send
{
}

/// Why the scheduler could not handle a request. The HTTP APIs return 503 with this message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unavailable {
    /// This instance is not the leader. Nothing was changed.
    #[error("This instance is not the leader. Nothing was changed. Try again.")]
    NotLeading,
    /// The queue of requests is full. Nothing was changed.
    #[error("Too many requests are waiting. Nothing was changed. Try again later.")]
    Busy,
    /// The instance lost leadership, or the masters did not confirm the request in time.
    #[error(
        "The masters did not confirm the request, for example because the leader changed. A change \
         was stored completely or not at all. Read the current state before you try again."
    )]
    Unconfirmed,
    /// The scheduler's stored state has reached its size limit. Nothing was changed.
    #[error(
        "The stored state has {bytes} bytes, and the limit is {limit}. Nothing was changed. Delete \
         something first."
    )]
    Full {
        /// The size of the stored entries, as counted against the limit.
        bytes: u64,
        /// From this size on, requests that add to the state are rejected.
        limit: u64,
    },
}

/// Which replica of the scheduler is the leader.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Leader {
    /// There is an election, or no master can be reached.
    #[default]
    Unknown,
    /// This scheduler replica is the leader, and has restored its state.
    This {
        /// Higher than the term of every earlier leader.
        term: u64,
    },
    /// Another replica of the scheduler is the leader.
    Other {
        /// The `host:port` of the leading instance's API.
        address: String,
    },
}

/// An instance's view of the leader, the masters and the other instances.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Status {
    /// Which instance leads.
    pub leader: Leader,
    /// The framework's id, once this instance has subscribed as the leader.
    pub framework_id: Option<String>,
    /// `host:port` of the master to which this instance connected last.
    pub master: Option<String>,
    /// The oldest wire protocol version among the leading master and all instances, including this
    /// one. `None` until a master has reported it.
    pub oldest_version: Option<u16>,
}

impl Status {
    /// Whether the leading master, an agent or another instance of this scheduler writes a wire
    /// version below `version`. Use it to refuse a feature that the previous release lacks.
    #[must_use]
    pub fn has_nodes_before(&self, version: u16) -> bool {
        self.oldest_version.is_some_and(|oldest| oldest < version)
    }
}

/// A handle for sending requests to one replica of a scheduler and reading its state. Clones are
/// cheap.
pub struct Instance<L: Replicated>(Arc<Shared<L>>);

struct Shared<L: Replicated> {
    address: String,
    commands: mpsc::Sender<Command<L>>,
    places: Semaphore,
    status: watch::Receiver<Status>,
    activity: watch::Receiver<()>,
    subscribers: Subscribers<L::Output>,
}

impl<L: Replicated> Clone for Instance<L> {
    fn clone(&self) -> Self {
        Instance(Arc::clone(&self.0))
    }
}

impl<L: Replicated> fmt::Debug for Instance<L> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Instance").field(&self.0.address).finish()
    }
}

impl<L: Hosted> Instance<L> {
    /// Creates a handle, and the [`Owner`] through which the scheduler's loop receives its
    /// commands. `address` is the `host:port` of this instance's API.
    #[must_use]
    pub fn new(address: String) -> (Instance<L>, Owner<L>) {
        let (commands, received) = mpsc::channel(PENDING_MAX);
        let (publish, status) = watch::channel(Status::default());
        let subscribers = Subscribers::default();
        let (announce, activity) = watch::channel(());
        let owner = Owner::new(received, publish, announce, subscribers.clone());
        let shared = Shared {
            address,
            commands,
            places: Semaphore::new(PENDING_MAX),
            status,
            activity,
            subscribers,
        };
        (Instance(Arc::new(shared)), owner)
    }

    /// Passes a request to the scheduler. Returns the response once the masters have stored the
    /// resulting writes.
    ///
    /// # Errors
    /// See [`Unavailable`].
    pub async fn ask(&self, request: L::Request) -> Result<L::Answer, Unavailable> {
        let (answer, answered) = oneshot::channel();
        self.send(Command::Ask { request, answer }, answered).await
    }

    /// Like [`Instance::ask`], for a request that depends on the current state. `prepare` runs in
    /// the loop immediately before the request's step, so no other change comes in between. If it
    /// returns `Err`, that is the answer, and the scheduler receives no request.
    ///
    /// # Errors
    /// See [`Unavailable`].
    pub async fn ask_prepared<F>(&self, prepare: F) -> Result<L::Answer, Unavailable>
    where
        F: FnOnce(&L, Now) -> Result<L::Request, L::Answer> + Send + 'static,
    {
        let (answer, answered) = oneshot::channel();
        let prepare = Box::new(prepare);
        self.send(Command::Prepare { prepare, answer }, answered)
            .await
    }

    /// Reads the scheduler's state. Returns the result only once the masters have stored all the
    /// state that `read` saw.
    ///
    /// `read` runs in the scheduler's loop and blocks it, so only copy what is needed, and format
    /// it afterwards.
    ///
    /// # Errors
    /// See [`Unavailable`].
    pub async fn read<T, F>(&self, read: F) -> Result<T, Unavailable>
    where
        T: Send + 'static,
        F: FnOnce(&L, Now) -> T + Send + 'static,
    {
        let (answer, answered) = oneshot::channel();
        let reading = Box::new(move |state: Option<(&L, Now)>| -> Release {
            // Skip the work if the caller has already given up.
            let state = if answer.is_closed() { None } else { state };
            let result = state.map(|(logic, now)| read(logic, now));
            // Ignore a failure to send the result, because the caller may have stopped waiting for
            // it.
            Box::new(move || drop(answer.send(result.ok_or(Unavailable::NotLeading))))
        });
        self.send(Command::Read(reading), answered).await
    }

    /// Gives up the leadership. Another instance is elected if there is one.
    ///
    /// # Errors
    /// See [`Unavailable`].
    pub async fn abdicate(&self) -> Result<(), Unavailable> {
        let (answer, answered) = oneshot::channel();
        self.send(Command::Abdicate { answer }, answered).await
    }

    async fn send<T>(
        &self,
        command: Command<L>,
        answered: oneshot::Receiver<Result<T, Unavailable>>,
    ) -> Result<T, Unavailable> {
        let is_read = matches!(command, Command::Read(_));
        let result = self.exchange(command, answered).await;
        record(match result {
            Ok(_) if is_read => Trace::Nothing,
            Err(Unavailable::NotLeading) => Trace::Refused,
            Err(_) if is_read => Trace::Refused,
            _ => Trace::Changed,
        });
        result
    }

    async fn exchange<T>(
        &self,
        command: Command<L>,
        answered: oneshot::Receiver<Result<T, Unavailable>>,
    ) -> Result<T, Unavailable> {
        let queued = async {
            let place = self.0.places.acquire().await;
            let sent = self.0.commands.send(command).await;
            sent.map(|()| place).map_err(|_| Unavailable::NotLeading)
        };
        let queued = tokio::time::timeout(TIMEOUT, queued).await;
        let _place = queued.map_err(|_| Unavailable::Busy)??;
        match tokio::time::timeout(TIMEOUT, answered).await {
            Ok(Ok(result)) => result,
            // The request timed out or was dropped, so its result is unknown. The loop drops all
            // requests that are waiting for the masters when the leadership term ends.
            Ok(Err(_)) | Err(_) => Err(Unavailable::Unconfirmed),
        }
    }

    /// Subscribes to changes of leadership, and to the outputs for which `wanted` returns true. If
    /// more than `queued_max` updates are queued for the subscriber, the subscription ends and
    /// `hangup` closes the subscriber's connection. Every request carries a
    /// [`Hangup`](super::Hangup) as an extension.
    #[must_use]
    pub fn subscribe(
        &self,
        queued_max: usize,
        hangup: Option<crate::instance::Hangup>,
        wanted: impl Fn(&L::Output) -> bool + Send + 'static,
    ) -> Subscription<L::Output> {
        self.0.subscribers.add(queued_max, hangup, Box::new(wanted))
    }

    /// `host:port` of this instance's API.
    #[must_use]
    pub fn address(&self) -> &str {
        &self.0.address
    }

    /// The current status.
    #[must_use]
    pub fn status(&self) -> Status {
        self.0.status.borrow().clone()
    }

    /// Returns a receiver that is notified whenever the status changes.
    #[must_use]
    pub fn statuses(&self) -> watch::Receiver<Status> {
        self.0.status.clone()
    }

    /// Starts to watch for activity. Call this before the first read. While the activity
    /// continues, [`Activity::wait`] pauses for up to `longest_pause`.
    #[must_use]
    pub fn activity(&self, longest_pause: Duration) -> Activity {
        Activity::new(self.0.activity.clone(), longest_pause)
    }

    /// Whether this instance leads.
    #[must_use]
    pub fn leads(&self) -> bool {
        matches!(self.0.status.borrow().leader, Leader::This { .. })
    }

    /// The current term, if this instance leads.
    #[must_use]
    pub fn term(&self) -> Option<u64> {
        match self.0.status.borrow().leader {
            Leader::This { term } => Some(term),
            Leader::Unknown | Leader::Other { .. } => None,
        }
    }

    /// `host:port` of the leader's API. `None` during an election.
    #[must_use]
    pub fn leader(&self) -> Option<String> {
        match &self.0.status.borrow().leader {
            Leader::Unknown => None,
            Leader::This { .. } => Some(self.0.address.clone()),
            Leader::Other { address } => Some(address.clone()),
        }
    }
}
