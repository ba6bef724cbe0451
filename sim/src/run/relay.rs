//! A random fault that cuts off successive leaders, each as soon as it starts to write.
//!
//! The writes of a short-lived leader are accepted by some replicas, but learned by none. If the
//! previous leader is reconnected at the same moment, the next leader finds two accepted values for
//! one log position, and has to choose the correct one.

use super::{Planned, Run, Undo};
use crate::net::Cut;
use crate::node::NodeIndex;
use crate::time::SimTime;
use std::time::Duration;

/// The maximum number of successive leaders that this fault cuts off from the network.
const FALLS_MAX: u64 = 4;

/// The range of delays, from shortest to longest, after which this fault next checks whether a new
/// leader has been elected.
const NOTICED: (Duration, Duration) = (Duration::from_micros(100), Duration::from_millis(12));

/// The state of an ongoing fault that cuts off successive leaders.
#[derive(Debug)]
pub(super) struct Relay {
    /// The leader that this fault most recently cut off from the network. `cuts` holds the network
    /// cuts that isolate it.
    fallen: NodeIndex,
    cuts: Vec<Cut>,
    /// How many more leaders will be cut off.
    more: u64,
    /// The time at which the isolated leader is reconnected if no other master has become the
    /// leader by then.
    until: SimTime,
}

impl Run<'_> {
    pub(super) fn random_relay(&mut self, lasts: Duration) {
        if let Some(leader) = self.leader() {
            let more = self.world.streams.faults.below(FALLS_MAX);
            self.fall(leader, more, lasts);
        }
    }

    /// Partitions the leading master from all other nodes, until another master has taken over.
    fn fall(&mut self, leader: NodeIndex, more: u64, lasts: Duration) {
        let names = self.names(&[leader]);
        self.announce(&format!("cut off while it leads: {names}"));
        let outside: Vec<NodeIndex> = self
            .everyone()
            .into_iter()
            .filter(|node| *node != leader)
            .collect();
        let groups = [(vec![leader], outside.clone()), (outside, vec![leader])];
        self.spell_cuts(&groups, None);
        let relay = Relay {
            fallen: leader,
            cuts: self.cut_all(&groups),
            more,
            until: self.world.now + lasts,
        };
        self.schedule_relay_check(relay);
    }

    fn schedule_relay_check(&mut self, relay: Relay) {
        let soon = self.world.streams.faults.between(NOTICED.0, NOTICED.1);
        self.plan(self.world.now + soon, Planned::Relay(relay));
    }

    /// Checks whether another master has become the leader. If so, cuts off the new leader and
    /// reconnects the previous one.
    pub(super) fn on_relay(&mut self, relay: Relay) {
        if self.healing {
            return;
        }
        let next = if relay.more > 0 {
            self.leader().filter(|leader| *leader != relay.fallen)
        } else {
            None
        };
        let left = relay.until.since(self.world.now);
        if next.is_none() && !left.is_zero() {
            return self.schedule_relay_check(relay);
        }
        self.spell_healing();
        self.undo(Undo::Heal(relay.cuts));
        if let Some(leader) = next {
            self.fall(leader, relay.more - 1, left);
        }
    }
}
