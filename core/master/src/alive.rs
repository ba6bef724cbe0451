//! Sends a heartbeat from the leader to agents and schedulers at a fixed interval.
//!
//! The default interval of one second is a compromise. A node suspects its leader after one
//! interval plus [`STALL_TOLERANCE`](tepui_core::detector::watch::STALL_TOLERANCE), and the next
//! leader's first offer should arrive within 3 s of the old leader's last heartbeat. But each
//! connection costs one small message per interval, which takes half a core for 50,000 agents. The
//! messages of a round are spread over the interval, so that no input sends more than a twentieth
//! of them, or 64 if that is more.

use super::effect::Effect;
use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use core::ops::Bound;
use core::time::Duration;
use serde::{Deserialize, Serialize};
use tepui_core::ids::Peer;
use tepui_core::message::{agent, scheduler};
use tepui_core::model::MasterInfo;
use tepui_core::outbox::Outbox;
use tepui_core::time::Time;

/// The heartbeats of one interval are sent in this many batches, spread over the interval.
const PARTS: usize = 20;

/// The minimum number of heartbeats in one batch.
const PART_MIN: usize = 64;

/// The type of node at the other end of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Listener {
    Agent,
    Scheduler,
}

/// The connections to which this leader sends heartbeats, and when the next heartbeats are due.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Alive {
    interval: Duration,
    masters: Arc<[MasterInfo]>,
    listeners: BTreeMap<Peer, Listener>,
    /// The last connection that was sent its heartbeat in the current round; `None` between rounds.
    told: Option<Peer>,
    round_began: Time,
    due: Time,
}

impl Alive {
    pub(super) fn new(now: Time, interval: Duration, masters: Arc<[MasterInfo]>) -> Alive {
        Alive {
            interval,
            masters,
            listeners: BTreeMap::new(),
            told: None,
            round_began: now,
            due: now + interval,
        }
    }

    pub(super) fn set_masters(&mut self, masters: Arc<[MasterInfo]>) {
        self.masters = masters;
    }

    /// Adds a connection that the leader has accepted, and sends it the first heartbeat at once.
    /// The heartbeat tells the receiver the interval.
    pub(super) fn add(&mut self, peer: Peer, listener: Listener, fx: &mut Outbox<Effect>) {
        self.listeners.insert(peer, listener);
        self.send_alive(peer, listener, fx);
    }

    pub(super) fn remove(&mut self, peer: Peer) {
        self.listeners.remove(&peer);
    }

    pub(super) fn deadline(&self) -> Time {
        self.due
    }

    /// Sends the next batch of heartbeats, if it is due.
    pub(super) fn on_tick(&mut self, now: Time, fx: &mut Outbox<Effect>) {
        if self.due > now {
            return;
        }
        if self.told.is_none() {
            self.round_began = now;
        }
        let part = self.listeners.len().div_ceil(PARTS).max(PART_MIN);
        let after = self.told.map_or(Bound::Unbounded, Bound::Excluded);
        let mut last = None;
        let next = self.listeners.range((after, Bound::Unbounded));
        for (peer, listener) in next.take(part) {
            self.send_alive(*peer, *listener, fx);
            last = Some(*peer);
        }
        let is_over = last == self.listeners.last_key_value().map(|(peer, _)| *peer);
        self.told = if is_over { None } else { last };
        self.due = match self.told {
            Some(_) => now + self.interval / PARTS as u32,
            None => (self.round_began + self.interval).max(now),
        };
    }

    fn send_alive(&self, peer: Peer, listener: Listener, fx: &mut Outbox<Effect>) {
        let interval = self.interval;
        let masters = Arc::clone(&self.masters);
        fx.push(match listener {
            Listener::Agent => Effect::ToAgent {
                peer,
                message: agent::ToAgent::Alive {
                    interval,
                    masters,
                    assignment: None,
                },
            },
            Listener::Scheduler => Effect::ToScheduler {
                peer,
                message: scheduler::ToScheduler::Alive { interval, masters },
            },
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::vec::Vec;

    const INTERVAL: Duration = Duration::from_secs(1);

    fn told(alive: &mut Alive, now: Time) -> Vec<Peer> {
        let mut fx = Outbox::new(1 << 17);
        alive.on_tick(now, &mut fx);
        let peers = fx.drain().map(|effect| match effect {
            Effect::ToAgent { peer, .. } | Effect::ToScheduler { peer, .. } => peer,
            other => panic!("{other:?}"),
        });
        peers.collect()
    }

    #[test]
    fn everybody_is_told_once_in_each_interval_and_never_all_at_once() {
        const AGENTS: u64 = 50_000;
        let mut alive = Alive::new(Time::ZERO, INTERVAL, Arc::default());
        let mut fx = Outbox::new(1 << 17);
        for n in 0..AGENTS {
            alive.add(Peer::Inbound(n), Listener::Agent, &mut fx);
        }
        assert_eq!(fx.drain().count() as u64, AGENTS);
        let mut last = alloc::vec![Time::ZERO; AGENTS as usize];
        for _ in 0..3 * PARTS {
            let now = alive.deadline();
            let peers = told(&mut alive, now);
            assert!(peers.len() as u64 <= AGENTS / PARTS as u64);
            for peer in peers {
                let Peer::Inbound(n) = peer else {
                    panic!("{peer:?}");
                };
                let silent = now.since(core::mem::replace(&mut last[n as usize], now));
                assert!(
                    silent <= 2 * INTERVAL,
                    "{peer:?} heard nothing for {silent:?}"
                );
            }
        }
        assert!(last.iter().all(|at| *at > Time::ZERO + 2 * INTERVAL));
    }

    #[test]
    fn a_closed_connection_is_told_nothing_also_in_the_middle_of_a_round() {
        let mut alive = Alive::new(Time::ZERO, INTERVAL, Arc::default());
        let mut fx = Outbox::new(1_000);
        for n in 0..100 {
            alive.add(Peer::Inbound(n), Listener::Scheduler, &mut fx);
        }
        let now = alive.deadline();
        let first = told(&mut alive, now);
        assert_eq!(first.len(), PART_MIN);
        alive.remove(*first.last().unwrap());
        let now = alive.deadline();
        let second = told(&mut alive, now);
        assert_eq!(second.len(), 100 - PART_MIN);
        assert_eq!(alive.deadline(), Time::ZERO + 2 * INTERVAL);
    }
}
