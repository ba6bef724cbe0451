//! The subscriptions of schedulers over HTTP, shared by the node's loop and the handlers of calls.
//!
//! The loop puts events into a queue for each stream and never waits. Each event has a weight, its
//! approximate size in memory, and the total weight in a queue is limited. A client that falls
//! further behind is disconnected, so that a slow reader costs others neither time nor memory.

use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeMap;
use std::mem::size_of;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use tepui_core::ids::{FrameworkId, Peer, UpdateId};
use tepui_core::message::Reject;
use tepui_core::message::scheduler::{CallId, Event, ToScheduler};
use tepui_core::model::Capabilities;
use tepui_core::rng::Rng;
use tepui_process::http::hangup::Hangup;
use tokio::sync::{mpsc, oneshot};

/// An answer of the core that an HTTP request waits for.
pub type Answer = Result<(), Reject>;

/// The state that the queue of a stream shares with its reader.
#[derive(Debug, Default)]
pub struct Backlog {
    /// The total size of the events in the queue: the sum of their weights, in bytes.
    bytes: AtomicUsize,
    /// Whether the reader fell too far behind. In this case, the queue lacks the latest events.
    cut: AtomicBool,
    /// The framework's capabilities, from the last accepted call that contained them.
    capabilities: Mutex<Capabilities>,
}

impl Backlog {
    /// Called when the reader has taken an event out of the queue.
    pub fn taken(&self, weight: usize) {
        self.bytes.fetch_sub(weight, Ordering::Relaxed);
    }

    /// The framework's capabilities, which decide how its events are written.
    #[must_use]
    pub fn capabilities(&self) -> Capabilities {
        *self.lock_capabilities()
    }

    fn lock_capabilities(&self) -> MutexGuard<'_, Capabilities> {
        self.capabilities.lock()
    }

    /// Whether the stream was cut off because its reader was too slow.
    #[must_use]
    pub fn is_cut(&self) -> bool {
        self.cut.load(Ordering::Acquire)
    }
}

/// The reader's side of a stream.
#[derive(Debug)]
pub struct Reading {
    /// The events, each with its weight. The stream ends when this channel is closed.
    pub events: mpsc::UnboundedReceiver<(Event, usize)>,
    /// Tracks the events that are queued for this stream. The stream's reader updates it as it
    /// consumes them.
    pub backlog: Arc<Backlog>,
    /// The stream's id, which is sent in the `Mesos-Stream-Id` header.
    pub stream_id: String,
}

/// A call that waits for its answer.
#[derive(Debug)]
struct Waiting {
    answer: oneshot::Sender<Answer>,
    /// The framework's new capabilities if the call is accepted. `None` if the call does not set
    /// them.
    capabilities: Option<Capabilities>,
}

#[derive(Debug)]
struct Stream {
    events: mpsc::UnboundedSender<(Event, usize)>,
    backlog: Arc<Backlog>,
    hangup: Option<Hangup>,
    stream_id: String,
    framework_id: Option<FrameworkId>,
    /// The principal that opened the stream. `None` if no authentication was required.
    principal: Option<String>,
    waiting: BTreeMap<CallId, Waiting>,
}

#[derive(Debug, Default)]
struct Table {
    streams: BTreeMap<Peer, Stream>,
    frameworks: BTreeMap<FrameworkId, Peer>,
}

impl Table {
    fn remove(&mut self, peer: Peer) -> Option<Stream> {
        let stream = self.streams.remove(&peer)?;
        if let Some(id) = &stream.framework_id
            && self.frameworks.get(id) == Some(&peer)
        {
            self.frameworks.remove(id);
        }
        Some(stream)
    }
}

/// Why a call cannot be assigned to a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RouteError {
    /// No scheduler is subscribed over HTTP for this framework.
    NotSubscribed,
    /// The call has no stream id.
    NoStreamId,
    /// The call's stream id is not that of the framework's stream.
    WrongStreamId,
}

/// The event streams of all schedulers that have subscribed over HTTP.
#[derive(Clone, Debug)]
pub struct Streams {
    table: Arc<Mutex<Table>>,
    names: Arc<Mutex<Rng>>,
    calls: Arc<AtomicU64>,
    bytes_max: usize,
}

impl Streams {
    /// Creates an empty table of subscriptions. `rng` must differ between processes, because it
    /// generates the stream ids. `bytes_max` limits the total size of the events that are queued
    /// for one reader.
    #[must_use]
    pub fn new(rng: &Rng, bytes_max: usize) -> Streams {
        Streams {
            table: Arc::default(),
            names: Arc::new(Mutex::new(rng.fork("streams"))),
            calls: Arc::default(),
            bytes_max,
        }
    }

    fn table(&self) -> MutexGuard<'_, Table> {
        self.table.lock()
    }

    /// Adds a subscription. The core is not informed yet.
    #[must_use]
    pub fn open(&self, peer: Peer, hangup: Option<Hangup>) -> Reading {
        let mut names = self.names.lock();
        let stream_id = UpdateId::draw(&mut names).to_string();
        drop(names);
        let (events, reading) = mpsc::unbounded_channel();
        let backlog = Arc::new(Backlog::default());
        let stream = Stream {
            events,
            backlog: Arc::clone(&backlog),
            hangup,
            stream_id: stream_id.clone(),
            framework_id: None,
            principal: None,
            waiting: BTreeMap::new(),
        };
        let previous = self.table().streams.insert(peer, stream);
        assert!(previous.is_none(), "{peer:?} named two subscriptions");
        Reading {
            events: reading,
            backlog,
            stream_id,
        }
    }

    /// Records the principal that has opened a stream.
    pub fn set_principal(&self, peer: Peer, principal: &str) {
        if let Some(stream) = self.table().streams.get_mut(&peer) {
            stream.principal = Some(principal.to_owned());
        }
    }

    /// The framework that is subscribed through `peer`.
    #[must_use]
    pub fn framework_of(&self, peer: Peer) -> Option<FrameworkId> {
        self.table().streams.get(&peer)?.framework_id.clone()
    }

    /// Whether a framework's stream was opened by a principal other than `principal`.
    #[must_use]
    pub fn is_of_another(&self, framework: &FrameworkId, principal: &str) -> bool {
        let table = self.table();
        let stream = table
            .frameworks
            .get(framework)
            .and_then(|peer| table.streams.get(peer));
        stream.is_some_and(|stream| stream.principal.as_deref() != Some(principal))
    }

    /// Finds the stream for a call of `framework`.
    ///
    /// # Errors
    /// If the call cannot be assigned to a stream.
    pub fn route(
        &self,
        framework: &FrameworkId,
        stream_id: Option<&str>,
    ) -> Result<Peer, RouteError> {
        let table = self.table();
        let peer = *table
            .frameworks
            .get(framework)
            .ok_or(RouteError::NotSubscribed)?;
        let stream = table.streams.get(&peer).ok_or(RouteError::NotSubscribed)?;
        match stream_id {
            None => Err(RouteError::NoStreamId),
            Some(named) if named != stream.stream_id => Err(RouteError::WrongStreamId),
            Some(_) => Ok(peer),
        }
    }

    /// Registers a scheduler's call that awaits an answer on the event stream of `peer`. Returns
    /// the call's id and the receiver for the answer, or `None` if the stream has closed.
    /// `capabilities` are the framework's new capabilities, if the call sets any.
    #[must_use]
    pub fn expect_answer(
        &self,
        peer: Peer,
        capabilities: Option<Capabilities>,
    ) -> Option<(CallId, oneshot::Receiver<Answer>)> {
        let id = CallId(self.calls.fetch_add(1, Ordering::Relaxed) + 1);
        let (answer, answered) = oneshot::channel();
        let mut table = self.table();
        let stream = table.streams.get_mut(&peer)?;
        let waiting = Waiting {
            answer,
            capabilities,
        };
        stream.waiting.insert(id, waiting);
        Some((id, answered))
    }

    /// Passes a message from the core on to `peer`. Returns the message if `peer` is not an HTTP
    /// subscription.
    pub fn send(&self, peer: Peer, message: ToScheduler) -> Option<ToScheduler> {
        let mut table = self.table();
        let Some(stream) = table.streams.get_mut(&peer) else {
            return Some(message);
        };
        match message {
            ToScheduler::Reply { id, result } => {
                if let Some(waiting) = stream.waiting.remove(&id) {
                    let Waiting {
                        answer,
                        capabilities,
                    } = waiting;
                    if let (Some(capabilities), true) = (capabilities, result.is_ok()) {
                        *stream.backlog.lock_capabilities() = capabilities;
                    }
                    // Ignore a failed send, because the request that waited for this result may
                    // have been dropped meanwhile.
                    let _ = answer.send(result);
                }
            }
            // These are for native connections only. Instead of `Alive`, HTTP clients receive
            // heartbeat events, at the interval that Mesos uses.
            ToScheduler::Alive { .. } | ToScheduler::Replicated(_) | ToScheduler::Claims(_) => {}
            ToScheduler::Event(event) => {
                if let Event::Subscribed { framework_id, .. } = &event {
                    stream.framework_id = Some(framework_id.clone());
                    let id = framework_id.clone();
                    push(stream, event, self.bytes_max);
                    table.frameworks.insert(id, peer);
                } else {
                    push(stream, event, self.bytes_max);
                }
            }
        }
        None
    }

    /// Closes the stream once its queued events have been sent. The core is not notified when the
    /// client then disconnects.
    pub fn close(&self, peer: Peer) {
        self.table().remove(peer);
    }

    /// Removes a stream whose client disconnected. Returns whether the core must be notified.
    #[must_use]
    pub fn ended(&self, peer: Peer) -> bool {
        self.table().remove(peer).is_some()
    }
}

fn push(stream: &mut Stream, event: Event, bytes_max: usize) {
    if stream.backlog.is_cut() {
        return;
    }
    let weight = weight(&event);
    let waits = stream.backlog.bytes.fetch_add(weight, Ordering::Relaxed);
    if waits.saturating_add(weight) <= bytes_max {
        // Ignore an error: a reader that has disconnected reports this itself.
        let _ = stream.events.send((event, weight));
        return;
    }
    tracing::warn!(stream = %stream.stream_id, waits, "closed a stream: its reader is too slow");
    stream.backlog.cut.store(true, Ordering::Release);
    if let Some(hangup) = stream.hangup.take() {
        hangup.now();
    }
}

/// The approximate memory, in bytes, that a queued event uses. Data that it shares with other
/// events is counted in full.
fn weight(event: &Event) -> usize {
    /// The estimated size in bytes of a task status or an offer whose strings have typical lengths.
    const USUAL: usize = 256;
    size_of::<Event>()
        + match event {
            Event::Offers(offers) => offers.len() * 2 * USUAL,
            Event::Update { status } => USUAL + status.data.len() + status.message.len(),
            Event::Message { data, .. } => data.len(),
            Event::Malformed { task, .. } => USUAL + task.why.len(),
            _ => 0,
        }
}

#[cfg(test)]
mod tests;
