//! Decides when an instance pings the master, and counts the intervals since the master's last
//! message.

use crate::message::replicated::SILENT_INTERVALS;
use crate::time::Time;
use core::time::Duration;
use serde::{Deserialize, Serialize};

/// Tracks the pings that one process of a replicated scheduler sends to the master. The numbering
/// of pings continues across connections.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Pings {
    interval_ends: Time,
    /// The number of intervals that have ended since a leading master last sent a message.
    silent: u32,
    /// The number of ping intervals that have passed without a message from a leading master,
    /// counted only since the current connection was opened.
    silent_here: u32,
    sent: u64,
    /// The number of the last ping that is no longer awaited, because it was answered or was sent
    /// on an earlier connection.
    settled: u64,
    /// Pings up to this sequence number must be sent immediately, without waiting for the next
    /// interval.
    requested: u64,
}

impl Pings {
    pub(super) const fn deadline(&self) -> Time {
        self.interval_ends
    }

    /// Starts the next ping interval if the current one is over, and returns whether it did. After
    /// a stall of the process, only one interval is counted, however many have passed.
    pub(super) fn on_tick(&mut self, now: Time, interval: Duration) -> bool {
        if now < self.interval_ends {
            return false;
        }
        self.interval_ends = now + interval;
        self.silent = self.silent.saturating_add(1);
        self.silent_here = self.silent_here.saturating_add(1);
        true
    }

    pub(super) const fn are_masters_silent(&self) -> bool {
        self.silent >= SILENT_INTERVALS
    }

    pub(super) const fn is_connection_silent(&self) -> bool {
        self.silent_here >= SILENT_INTERVALS
    }

    pub(super) const fn on_connected(&mut self) {
        self.silent_here = 0;
        self.settled = self.sent;
        // Send a new ping, because held-back answers may be waiting for a ping that was lost with
        // the previous connection.
        self.request();
    }

    pub(super) const fn on_message(&mut self) {
        self.silent = 0;
        self.silent_here = 0;
    }

    pub(super) fn on_pong(&mut self, number: u64) {
        self.settled = self.settled.max(number.min(self.sent));
    }

    /// Requests a ping that is sent after this call, and returns its number.
    pub(super) const fn request(&mut self) -> u64 {
        self.requested = self.sent + 1;
        self.requested
    }

    /// Whether a requested ping must be sent now. While a ping is in flight, new requests wait and
    /// then share a single ping.
    pub(super) const fn is_requested(&self) -> bool {
        self.requested > self.sent && self.settled == self.sent
    }

    /// Records that a ping is being sent, and returns its number.
    pub(super) const fn send(&mut self) -> u64 {
        self.sent += 1;
        self.sent
    }
}
