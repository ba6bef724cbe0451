//! Answers the leader's pings. An answer does not wait for a slow disk: the leader would mark the
//! agent unreachable, and all its tasks would be replaced.

use super::node::{AgentNode, Stage, Timer};
use super::{Context, Effect};
use crate::durable::{Parked, WriteSequence};
use crate::ids::Peer;
use crate::message::agent::ToMaster;
use crate::time::Time;
use core::time::Duration;
use serde::{Deserialize, Serialize};

/// An agent whose disk has completed no write for this long can neither start nor stop tasks. It
/// stops answering pings, so that its tasks are replaced.
const DISK_STALL_MAX: Duration = Duration::from_secs(60);

/// The state that decides whether the answer to a ping may overtake effects that wait for the disk.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(super) struct Pings {
    /// Whether a ping has arrived since the last registration.
    has_arrived: bool,
    /// Tracks how long the disk has made no progress while a write is pending. Contains the last
    /// durable write, and the time of the first ping that arrived after that write became durable.
    stalled: Option<(WriteSequence, Time)>,
}

impl Pings {
    pub(super) fn on_registered(&mut self) {
        self.has_arrived = false;
    }

    /// Records a ping from the master. Returns whether to answer it immediately, without waiting
    /// for pending disk writes.
    fn on_ping(&mut self, now: Time, parked: &Parked<Effect>) -> bool {
        let durable = parked.durable();
        let since = match self.stalled {
            Some((last, since)) if last == durable => since,
            _ => now,
        };
        self.stalled = (durable < parked.issued()).then_some((durable, since));
        // The leader treats the first ping answer as the confirmation of the registration. So that
        // answer must not overtake the updates that the agent resent after registering.
        let is_first = !core::mem::replace(&mut self.has_arrived, true);
        !is_first && now.since(since) < DISK_STALL_MAX
    }
}

impl AgentNode {
    /// The connection on which the agent would answer a ping at once, if there is one. A driver
    /// that has a backlog of inputs may answer in the agent's place on this connection, but only
    /// after it has sent one of the agent's own answers there.
    #[must_use]
    pub fn answers_pings(&self) -> Option<Peer> {
        let is_stalled = self.pings.stalled.is_some_and(|(durable, since)| {
            durable == self.parked.durable() && self.last.since(since) >= DISK_STALL_MAX
        });
        if is_stalled || !self.pings.has_arrived {
            return None;
        }
        self.registration.registered()
    }

    pub(super) fn on_ping(&mut self, peer: Peer, registered: bool, cx: &mut Context<'_>) {
        let message = ToMaster::Pong;
        let pong = Effect::ToMaster { peer, message };
        if self.registration.registered().is_none() {
            // The agent is not registered yet, and is waiting for the answer to its registration.
            // So only answer the ping.
            return self.emit_when_durable(pong, cx);
        }
        if !registered {
            self.emit_when_durable(pong, cx);
            if self.stage == Stage::Serving {
                // The ping says that the master does not consider this agent registered, so
                // register again.
                self.pause_updates();
                self.ask(peer, cx);
            }
            return;
        }
        if self.pings.on_ping(cx.now.mono, &self.parked) {
            cx.push(pong);
        } else {
            self.emit_when_durable(pong, cx);
        }
        let deadline = cx.now.mono + self.registration.ping_timeout();
        self.timers.set(Timer::Registration, deadline);
        self.record_use(cx);
    }
}
