//! The queue of events for one subscriber.

use axum::body::Bytes;
use parking_lot::Mutex;
use std::collections::VecDeque;
use tokio::sync::Notify;

/// The mailbox's capacity. It limits bytes, not events, because one scheduler step may emit 10,000
/// events, which must not overflow the mailbox of a fast reader. Subscribers share the bytes of
/// each event, so total memory exceeds this limit only if they request different events.
pub const BYTES_MAX: usize = 16 << 20;

/// A bounded queue with one reader.
#[derive(Debug, Default)]
pub struct Mailbox {
    state: Mutex<State>,
    changed: Notify,
}

#[derive(Debug, Default)]
struct State {
    events: VecDeque<Bytes>,
    bytes: usize,
    is_closed: bool,
}

impl Mailbox {
    /// Adds an event. Returns false, and adds nothing, if the mailbox is full. An event of any size
    /// fits into an empty mailbox.
    pub fn push(&self, event: Bytes) -> bool {
        let mut state = self.state.lock();
        if state.bytes >= BYTES_MAX || state.is_closed {
            return false;
        }
        state.bytes += event.len();
        state.events.push_back(event);
        self.changed.notify_one();
        true
    }

    /// Drops the waiting events.
    pub fn clear(&self) {
        let mut state = self.state.lock();
        (state.events, state.bytes) = (VecDeque::new(), 0);
    }

    /// Drops the queued events, and makes the reader's `pop` return `None`.
    pub fn close(&self) {
        *self.state.lock() = State {
            is_closed: true,
            ..State::default()
        };
        self.changed.notify_one();
    }

    pub fn try_pop(&self) -> Option<Bytes> {
        let mut state = self.state.lock();
        let event = state.events.pop_front()?;
        state.bytes -= event.len();
        Some(event)
    }

    /// Waits for the next event. `None` once the mailbox is closed. Safe to cancel.
    pub async fn pop(&self) -> Option<Bytes> {
        loop {
            if let Some(event) = self.try_pop() {
                return Some(event);
            }
            if self.state.lock().is_closed {
                return None;
            }
            self.changed.notified().await;
        }
    }
}
