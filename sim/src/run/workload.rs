//! Simulated clients that append values to the log.

use super::goals::Goal;
use super::{Planned, Run};
use crate::node::NodeIndex;
use crate::observe::Occurrence;
use crate::scenario::Workload;
use crate::world::Delivery;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// A client that gets no answer appends a new value after this time. Otherwise a lost answer would
/// stop the client forever.
const APPEND_TIMEOUT: Duration = Duration::from_millis(500);

/// The state of the simulated clients that append values to the replicated log.
#[derive(Debug, Default)]
pub(super) struct Clients {
    every: Vec<Duration>,
    bytes: Vec<usize>,
    next_token: u64,
    /// For each value that was sent and not acknowledged, by its token: the client that waits for
    /// the answer.
    waits: BTreeMap<u64, u32>,
    pub(super) goals: Vec<Goal>,
}

impl Clients {
    pub(super) fn any(&self) -> bool {
        !self.every.is_empty()
    }
}

impl Run<'_> {
    pub(super) fn start_clients(&mut self) {
        for entry in &self.plan.scenario.workload {
            if let Workload::Append(append) = entry {
                for _ in 0..append.clients {
                    let client = self.clients.every.len() as u32;
                    self.clients.every.push(append.every.0);
                    self.clients.bytes.push(append.bytes);
                    let now = self.world.now;
                    self.plan(now, Planned::Client(client));
                }
            }
        }
        self.world.observer.watched |= self.clients.any();
    }

    /// Makes a client append a new value, whether or not its previous value was acknowledged.
    pub(super) fn on_client(&mut self, client: u32) {
        self.clients.waits.retain(|_, waiting| *waiting != client);
        let now = self.world.now;
        if let Some(leader) = self.leader() {
            let token = self.next_token();
            self.clients.waits.insert(token, client);
            let mut value = vec![0; self.clients.bytes[client as usize].max(8)];
            value[..8].copy_from_slice(&token.to_le_bytes());
            let delivery = Delivery::Append {
                token,
                value: Arc::from(value),
            };
            self.world.plan_local(now, leader, delivery);
        }
        self.plan(now + APPEND_TIMEOUT, Planned::Client(client));
    }

    fn next_token(&mut self) -> u64 {
        self.clients.next_token += 1;
        self.clients.next_token
    }

    /// Makes `node` append `value` to the log, as requested by a step of the scenario.
    pub(super) fn append(&mut self, node: NodeIndex, value: Arc<[u8]>) {
        let token = self.next_token();
        let now = self.world.now;
        self.world
            .plan_local(now, node, Delivery::Append { token, value });
    }

    /// Called for every event that the simulation observes. If the event confirms that a client's
    /// value was appended to the log, makes that client append its next value.
    pub(super) fn on_client_occurrence(&mut self, occurrence: &Occurrence) {
        let Occurrence::Appended { node, token } = occurrence else {
            return;
        };
        let Some(client) = self.clients.waits.remove(token) else {
            return;
        };
        let every = self.clients.every[client as usize];
        let token = self.next_token();
        self.clients.waits.insert(token, client);
        let mut value = vec![0; self.clients.bytes[client as usize].max(8)];
        value[..8].copy_from_slice(&token.to_le_bytes());
        let delivery = Delivery::Append {
            token,
            value: Arc::from(value),
        };
        let at = self.world.now + every;
        self.world.plan_local(at, *node, delivery);
    }
}
