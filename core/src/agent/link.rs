//! The connection to the master, and the counters of attempts to register.

use super::Config;
use crate::detector::watch::LeaderWatch;
use crate::detector::{Backoff, Detector};
use crate::ids::Peer;
use crate::message::agent::ToMaster;
use crate::rng::Rng;
use crate::time::doubled;
use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;
use serde::{Deserialize, Serialize};

/// The maximum wait between two attempts to find the leader. It is short because, after a partition
/// heals, the agent may receive no new tasks for this long. The backoff that protects slow masters
/// from overload is `answer_timeout`, not this wait.
const SEARCH_WAIT_MAX: Duration = Duration::from_secs(3);

/// The state of the connection to the master.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Link {
    /// Not connected; the timer starts the next attempt.
    Idle,
    /// A connection is being opened.
    Connecting(Peer),
    /// The agent has sent its registration on this connection, and waits for the master's answer.
    Asking(Peer),
    /// The master is a follower and there is no known leader. The connection stays open until the
    /// timer fires, as the master may still announce the new leader.
    Watching(Peer),
    /// Registered with this leader. Only commands on this connection are executed.
    Registered(Peer),
}

/// The in-memory state of the agent's registration with the leading master. None of it is
/// persisted.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Registration {
    pub(super) link: Link,
    /// The address of the master that `link` connects to.
    pub(super) address: String,
    pub(super) detector: Detector,
    pub(super) watch: LeaderWatch,
    /// Executor exits that happened after the agent sent its registration on this connection: at
    /// most one for each executor that the registration listed. They are sent once the master has
    /// accepted the agent.
    pub(super) untold_exits: Vec<ToMaster>,
    rng: Rng,
    peers: u64,
    ping_timeout: Duration,
    unanswered: u32,
    /// Attempts to register that failed since the last one that succeeded.
    failed: u32,
}

/// The agent warns after this many failed attempts, and again each time the number has doubled.
const ATTEMPTS_UNTIL_WARNING: u32 = 8;

impl Registration {
    pub(super) fn new(config: &Config, rng: &Rng) -> Registration {
        let backoff = Backoff {
            first: config.registration_backoff,
            most: config
                .registration_backoff_max
                .min(SEARCH_WAIT_MAX.max(config.registration_backoff)),
        };
        Registration {
            link: Link::Idle,
            address: String::new(),
            watch: LeaderWatch::default(),
            untold_exits: Vec::new(),
            detector: Detector::new(config.masters.clone(), backoff, rng.fork("detector")),
            rng: rng.fork("registration"),
            peers: 0,
            ping_timeout: Duration::MAX,
            unanswered: 0,
            failed: 0,
        }
    }

    /// The connection in use, whatever its state.
    pub(super) fn peer(&self) -> Option<Peer> {
        match self.link {
            Link::Idle => None,
            Link::Connecting(peer)
            | Link::Asking(peer)
            | Link::Watching(peer)
            | Link::Registered(peer) => Some(peer),
        }
    }

    /// An id for a new connection.
    pub(super) fn next_peer(&mut self) -> Peer {
        self.peers += 1;
        Peer::Outbound(self.peers)
    }

    /// The connection to the leader, if the agent is registered.
    pub(super) fn registered(&self) -> Option<Peer> {
        match self.link {
            Link::Registered(peer) => Some(peer),
            _ => None,
        }
    }

    /// Counts a failed attempt to register. Returns the number of consecutive failures if a warning
    /// is due, otherwise `None`.
    pub(super) fn on_failure(&mut self) -> Option<u32> {
        self.failed = self.failed.saturating_add(1);
        let warns = self.failed >= ATTEMPTS_UNTIL_WARNING && self.failed.is_power_of_two();
        warns.then_some(self.failed)
    }

    /// Counts one more attempt to register that a master did not answer in time.
    pub(super) fn on_unanswered(&mut self) {
        self.unanswered = self.unanswered.saturating_add(1);
    }

    /// Call this when the leader at `peer` has registered the agent. From then on, the leader pings
    /// the agent at least once every `ping_timeout`.
    pub(super) fn on_accepted(&mut self, peer: Peer, ping_timeout: Duration) {
        self.link = Link::Registered(peer);
        self.detector.on_accepted();
        self.watch.on_accepted();
        self.failed = 0;
        self.unanswered = 0;
        self.ping_timeout = ping_timeout;
    }

    /// How long the agent waits for the leader's next ping.
    pub(super) fn ping_timeout(&self) -> Duration {
        self.ping_timeout
    }

    /// Returns a random timeout for the master's answer to a registration. The range from which it
    /// is chosen doubles with each unanswered attempt, up to a maximum.
    pub(super) fn answer_timeout(&mut self, config: &Config) -> Duration {
        let most = config.registration_backoff_max;
        let longest = doubled(config.answer_timeout, self.unanswered, most);
        self.rng.between(longest / 2, longest)
    }

    /// Returns a random delay to wait before reconnecting, after the agent has lost its leader.
    pub(super) fn jitter(&mut self, config: &Config) -> Duration {
        self.rng.between(Duration::ZERO, config.reconnect_jitter)
    }
}
