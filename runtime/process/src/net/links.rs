//! A node's connections as seen from its loop: each connection has a bounded queue of outgoing
//! messages.

use super::connection::Requests;
use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeMap;
use std::sync::Arc;
use tepui_core::ids::Peer;
use tokio::sync::mpsc::error::TrySendError;
use tokio::sync::{mpsc, oneshot};

/// How many messages may wait for one peer. A peer that falls further behind is disconnected, so
/// that a slow reader costs others neither time nor memory.
pub const QUEUE_MAX: usize = 16_384;

/// How many messages may wait for one agent. One ACCEPT can launch tens of thousands of tasks on an
/// agent, with a message for each. These messages are small, because they share the leader's own
/// records of the tasks.
pub const AGENT_QUEUE_MAX: usize = 1 << 18;

/// How many messages may wait for one scheduler. One RECONCILE is answered with a message for each
/// of the framework's tasks.
pub const SCHEDULER_QUEUE_MAX: usize = 1 << 19;

#[derive(Debug)]
struct Link<Out> {
    queue: mpsc::Sender<Out>,
    kill: Option<oneshot::Sender<()>>,
}

/// All connections of one kind.
#[derive(Debug)]
pub struct Links<Out> {
    links: Arc<Mutex<BTreeMap<Peer, Link<Out>>>>,
    queue_max: usize,
}

impl<Out> Clone for Links<Out> {
    fn clone(&self) -> Self {
        Links {
            links: Arc::clone(&self.links),
            queue_max: self.queue_max,
        }
    }
}

impl<Out> Default for Links<Out> {
    fn default() -> Self {
        Links::with_queue_max(QUEUE_MAX)
    }
}

impl<Out> Links<Out> {
    /// Starts without connections. Up to `queue_max` messages may wait for each one.
    #[must_use]
    pub fn with_queue_max(queue_max: usize) -> Links<Out> {
        Links {
            links: Arc::default(),
            queue_max,
        }
    }

    fn table(&self) -> MutexGuard<'_, BTreeMap<Peer, Link<Out>>> {
        self.links.lock()
    }

    /// Adds a connection. Returns the receiving ends of its queue and of its kill signal, for the
    /// tokio task that serves the connection.
    #[must_use]
    pub fn open(&self, peer: Peer) -> Requests<Out> {
        let (queue, wanted) = mpsc::channel(self.queue_max);
        let (kill, killed) = oneshot::channel();
        let link = Link {
            queue,
            kill: Some(kill),
        };
        let previous = self.table().insert(peer, link);
        assert!(previous.is_none(), "{peer:?} named two connections");
        Requests {
            queue: wanted,
            kill: killed,
        }
    }

    /// Sends a message, or drops it if the connection is gone. If too many messages are already
    /// queued, the connection is closed, and the node is told that the connection broke.
    pub fn send(&self, peer: Peer, message: Out) {
        let mut table = self.table();
        let Some(link) = table.get_mut(&peer) else {
            return;
        };
        if let Err(TrySendError::Full(_)) = link.queue.try_send(message) {
            let waiting = self.queue_max;
            tracing::warn!(
                ?peer,
                "closed a connection: {waiting} messages wait for the peer"
            );
            if let Some(kill) = link.kill.take() {
                // If this fails, the connection's tokio task has ended already.
                let _ = kill.send(());
            }
        }
    }

    /// Closes the connection once all queued messages are written. The node receives no further
    /// inputs about this connection.
    pub fn close(&self, peer: Peer) {
        self.table().remove(&peer);
    }

    /// Removes a connection whose tokio task has ended. Returns true if the node had not closed the
    /// connection, and must be informed.
    #[must_use]
    pub fn ended(&self, peer: Peer) -> bool {
        self.table().remove(&peer).is_some()
    }

    /// How many connections there are.
    #[must_use]
    pub fn count(&self) -> usize {
        self.table().len()
    }

    /// Closes all connections.
    pub fn close_all(&self) {
        self.table().clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_slow_reader_is_given_up_and_others_are_not() {
        let links = Links::default();
        let slow = links.open(Peer::Inbound(1));
        let mut quick = links.open(Peer::Inbound(2));
        for n in 0..=QUEUE_MAX {
            links.send(Peer::Inbound(1), n);
        }
        links.send(Peer::Inbound(2), 7);
        assert_eq!(slow.kill.await, Ok(()));
        assert_eq!(quick.queue.recv().await, Some(7));
        assert!(links.ended(Peer::Inbound(1)), "the node has yet to be told");
        assert!(!links.ended(Peer::Inbound(1)));
    }

    #[tokio::test]
    async fn what_was_sent_before_a_close_still_leaves() {
        let links = Links::default();
        let mut requests = links.open(Peer::Outbound(1));
        links.send(Peer::Outbound(1), 1);
        links.close(Peer::Outbound(1));
        links.send(Peer::Outbound(1), 2);
        assert_eq!(requests.queue.recv().await, Some(1));
        assert_eq!(requests.queue.recv().await, None);
        assert!(!links.ended(Peer::Outbound(1)), "nobody wants to know");
    }
}
