//! The network between hosts: latency, loss, partitions and connections.

mod connection;
mod partition;
mod rules;

pub use connection::{Connection, ConnectionKey, Connections, End, Side};
pub use partition::{CUTS_MAX, Cut, Partitions};
pub use rules::{Held, NodeFilter, Rule, RuleAction, RuleKey, Rules};
pub use tepui_scenario::Latency;

use crate::node::NodeIndex;
use crate::time::SimTime;
use crate::units::Chance;
use std::time::Duration;
use tepui_core::rng::Rng;
use tepui_explain::State;

/// The normal behaviour of the network, without injected faults.
#[derive(Clone, Copy, Debug)]
pub struct NetworkConfig {
    /// The one-way latency between hosts.
    pub latency: Latency,
    /// The probability that a datagram between masters is lost.
    pub loss: Chance,
    /// The probability that a datagram between masters arrives twice.
    pub duplication: Chance,
    /// The longest delay between a datagram and its duplicate.
    pub duplication_delay: Duration,
    /// The one-way latency between processes of one host.
    pub loopback: Duration,
    /// How long data waits for its acknowledgement during a partition before the connection breaks.
    pub stall_timeout: Duration,
    /// How long it takes until an attempt to connect fails, if there is no answer at all.
    pub connect_timeout: Duration,
}

impl Default for NetworkConfig {
    fn default() -> Self {
        NetworkConfig {
            latency: Latency::Uniform(
                crate::units::Span(Duration::from_micros(200)),
                crate::units::Span(Duration::from_millis(2)),
            ),
            loss: Chance::NEVER,
            duplication: Chance::NEVER,
            duplication_delay: Duration::from_millis(50),
            loopback: Duration::from_micros(20),
            stall_timeout: Duration::from_secs(20),
            connect_timeout: Duration::from_secs(3),
        }
    }
}

/// When a datagram and its duplicate arrive. `None` if it is lost, or if there is no duplicate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DatagramArrival {
    /// When the original datagram arrives.
    pub first: Option<SimTime>,
    /// When a duplicate of the datagram arrives; `None` if none does.
    pub second: Option<SimTime>,
}

/// The extra latency of all messages from and to one node.
#[derive(Clone, Copy, Debug, Default)]
struct Slowness {
    extra: Duration,
}

/// The network between hosts.
#[derive(Debug)]
pub struct Network {
    /// The network's settings.
    pub config: NetworkConfig,
    /// Which nodes cannot reach which.
    pub partitions: Partitions,
    /// The connections between nodes, which deliver messages in order.
    pub connections: Connections,
    /// Scripted faults on single messages.
    pub rules: Rules,
    slow: Vec<Slowness>,
    slow_count: u32,
    rng: Rng,
}

impl Network {
    /// Creates a simulated network that makes all its random choices with `rng`.
    #[must_use]
    pub fn new(config: NetworkConfig, rng: Rng) -> Network {
        Network {
            config,
            partitions: Partitions::default(),
            connections: Connections::default(),
            rules: Rules::default(),
            slow: Vec::new(),
            slow_count: 0,
            rng,
        }
    }

    /// Adds the state for one more node.
    pub fn add_node(&mut self) {
        self.partitions.add_node();
        self.slow.push(Slowness::default());
    }

    /// Slows a node down: adds up to `extra` to the latency of all messages from and to it. With
    /// zero, the node has its normal latency again.
    pub fn clog(&mut self, node: NodeIndex, extra: Duration) {
        let slow = &mut self.slow[node.slot()];
        let before = slow.extra > Duration::ZERO;
        let after = extra > Duration::ZERO;
        slow.extra = extra;
        let tracer = &self.partitions.tracer;
        tracer.with(|trace| trace.story.set(State::Slow, node.slot(), after));
        match (before, after) {
            (false, true) => self.slow_count += 1,
            (true, false) => self.slow_count -= 1,
            _ => {}
        }
    }

    /// Heals all partitions, and restores the normal latency of all nodes.
    pub fn heal_all(&mut self) {
        self.partitions.heal_all();
        self.slow.fill(Slowness::default());
        self.slow_count = 0;
    }

    /// Whether any node is slowed down, or any rule for single messages applies.
    #[must_use]
    pub fn is_disturbed(&self) -> bool {
        self.slow_count > 0 || !self.rules.is_empty()
    }

    /// Returns a random latency for one message from one node to another.
    pub fn latency(&mut self, from: NodeIndex, to: NodeIndex) -> Duration {
        let base = self.config.latency.draw(&mut self.rng);
        if self.slow_count == 0 {
            return base;
        }
        let most = self.slow[from.slot()].extra.max(self.slow[to.slot()].extra);
        // The extra delay varies, so that messages overtake each other.
        base + self.rng.between(most / 2, most)
    }

    /// Decides at random whether a datagram is lost, delivered once or duplicated, and returns its
    /// arrival times. A network partition always drops it.
    pub fn datagram(&mut self, now: SimTime, from: NodeIndex, to: NodeIndex) -> DatagramArrival {
        if self.partitions.blocks(from, to) || self.config.loss.draw(&mut self.rng) {
            return DatagramArrival {
                first: None,
                second: None,
            };
        }
        let first = now + self.latency(from, to);
        let second = self.config.duplication.draw(&mut self.rng).then(|| {
            let later = self.config.duplication_delay;
            first + self.rng.between(Duration::ZERO, later)
        });
        DatagramArrival {
            first: Some(first),
            second,
        }
    }
}
