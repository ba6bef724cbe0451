//! Subscriptions to the outputs of a scheduler.

use crate::instance::Hangup;
use parking_lot::Mutex;
use std::sync::Arc;
use tokio::sync::mpsc::{self, error::TrySendError};

/// What a subscriber receives.
#[derive(Debug, PartialEq, Eq)]
pub enum Update<O> {
    /// This scheduler replica became the leader. This update precedes all outputs of the term.
    Elected,
    /// An output of the scheduler. It is delivered only after the masters have stored the writes
    /// that produced it.
    Output(Arc<O>),
    /// This instance stopped leading. A stream of events must end here.
    Deposed,
}

/// The updates since [`Instance::subscribe`](super::Instance::subscribe), in order, without gaps.
#[derive(Debug)]
pub struct Subscription<O>(mpsc::Receiver<Update<O>>);

impl<O> Subscription<O> {
    /// The next update. `None` if the subscriber was too slow, or if the instance has ended.
    pub async fn next(&mut self) -> Option<Update<O>> {
        self.0.recv().await
    }

    /// The next update, if one is waiting.
    pub fn try_next(&mut self) -> Option<Update<O>> {
        self.0.try_recv().ok()
    }
}

type Filter<O> = Box<dyn Fn(&O) -> bool + Send>;

struct Subscriber<O> {
    queue: mpsc::Sender<Update<O>>,
    hangup: Option<Hangup>,
    wanted: Filter<O>,
}

impl<O> Subscriber<O> {
    /// Queues an update. Returns false if the subscription is closed.
    fn send(&self, update: Update<O>) -> bool {
        let sent = self.queue.try_send(update);
        if let Err(TrySendError::Full(_)) = sent {
            tracing::warn!("closed an event subscription: the subscriber is too slow");
            self.hangup.iter().for_each(Hangup::now);
        }
        sent.is_ok()
    }
}

/// All subscribers to the outputs of a scheduler instance.
pub(crate) struct Subscribers<O>(Arc<Mutex<Vec<Subscriber<O>>>>);

impl<O> Default for Subscribers<O> {
    fn default() -> Self {
        Subscribers(Arc::default())
    }
}

impl<O> Clone for Subscribers<O> {
    fn clone(&self) -> Self {
        Subscribers(Arc::clone(&self.0))
    }
}

impl<O> Subscribers<O> {
    pub(crate) fn add(
        &self,
        queued_max: usize,
        hangup: Option<Hangup>,
        wanted: Filter<O>,
    ) -> Subscription<O> {
        let (queue, updates) = mpsc::channel(queued_max.max(1));
        let mut all = self.0.lock();
        // Remove disconnected subscribers here too. Otherwise they would accumulate until the
        // scheduler publishes an output.
        all.retain(|subscriber| !subscriber.queue.is_closed());
        all.push(Subscriber {
            queue,
            hangup,
            wanted,
        });
        Subscription(updates)
    }

    pub(crate) fn announce(&self, update: fn() -> Update<O>) {
        self.0.lock().retain(|subscriber| subscriber.send(update()));
    }

    pub(crate) fn publish(&self, output: O) {
        let output = Arc::new(output);
        self.0.lock().retain(|subscriber| {
            !(subscriber.wanted)(&output) || subscriber.send(Update::Output(Arc::clone(&output)))
        });
    }

    pub(crate) fn end(&self) {
        self.0.lock().clear();
    }
}
