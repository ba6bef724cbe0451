//! Measures from outside how long the cluster takes to recover while faults happen.

use crate::client::Client;
use crate::ledger::{self, Event, Reader};
use serde::Serialize;
use std::path::Path;
use std::time::{Duration, Instant};

/// The pause between two checks of how far the cluster has recovered.
const LOOK_PAUSE: Duration = Duration::from_millis(20);

/// How long a master may take to answer. A slower one does not count as the leader.
const TIMEOUT: Duration = Duration::from_millis(500);

/// The measurement ends after this time. The check after the round waits longer, and reports what
/// is missing.
const WAIT_TIMEOUT: Duration = Duration::from_secs(90);

/// How long the cluster took to reach each stage of its recovery from a fault, in milliseconds. A
/// field is `None` if that stage was not reached during the measurement.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub struct Recovery {
    /// The time until another master became the leader.
    pub leader_ms: Option<f64>,
    /// The time until the scheduler received an offer.
    pub offer_ms: Option<f64>,
    /// The time until a leader reported that all agents are registered and all tasks are running.
    pub tasks_ms: Option<f64>,
}

/// The effect that a fault has on the cluster when the recovery measurement begins.
#[derive(Clone, Debug, Default)]
pub struct Lost {
    /// Whether the fault leaves the cluster without a leader.
    pub leader: bool,
    /// The masters that the fault hits, and that therefore cannot lead.
    pub nodes: Vec<usize>,
    /// How long the fault prevents the masters in `nodes` from leading.
    pub lasts: Duration,
}

/// Measures how a cluster recovers from a fault, by querying its masters and reading the events
/// that a scheduler records in its ledger.
#[derive(Clone, Debug)]
pub struct Watch<'a> {
    /// The client that sends the requests to the masters.
    pub client: Client,
    /// All masters' addresses.
    pub masters: Vec<String>,
    /// The number of agents in the cluster.
    pub agents: usize,
    /// How many tasks must be running for the cluster to count as recovered.
    pub tasks: usize,
    /// The ledger of the scheduler that runs the long-running tasks.
    pub ledger: &'a Path,
}

impl Watch<'_> {
    /// Measures how the cluster recovers from the fault that `lost` describes. Times are measured
    /// from this call.
    pub async fn recovery(&self, lost: &Lost) -> Recovery {
        let start = Instant::now();
        let start_us = ledger::now();
        let mut recovery = Recovery::default();
        let mut reader = Reader::new(self.ledger);
        let mut subscribed = lost.nodes.is_empty();
        let since = |at: Instant| Some((at - start).as_secs_f64() * 1e3);
        while start.elapsed() < WAIT_TIMEOUT {
            let over = start.elapsed() > lost.lasts;
            let without = if over { &[] } else { &lost.nodes[..] };
            if let Some(metrics) = self.leader(without).await {
                if lost.leader && recovery.leader_ms.is_none() {
                    recovery.leader_ms = since(Instant::now());
                }
                let all = metrics["master/slaves_active"] == self.agents as f64
                    && metrics["master/tasks_running"].as_f64() >= Some(self.tasks as f64);
                if all && recovery.tasks_ms.is_none() {
                    recovery.tasks_ms = since(Instant::now());
                }
            }
            for entry in reader.read().unwrap_or_default() {
                let after = entry.at.saturating_sub(start_us) as f64 / 1e3;
                match entry.event {
                    _ if entry.at < start_us => {}
                    Event::Subscribed { .. } => subscribed = true,
                    Event::Offers { .. } if (subscribed || over) && recovery.offer_ms.is_none() => {
                        recovery.offer_ms = Some(after);
                    }
                    _ => {}
                }
            }
            if recovery.offer_ms.is_some() && recovery.tasks_ms.is_some() {
                break;
            }
            tokio::time::sleep(LOOK_PAUSE).await;
        }
        recovery
    }

    /// The metrics of a master that leads and is not in `lost`.
    async fn leader(&self, lost: &[usize]) -> Option<serde_json::Value> {
        let client = Client {
            timeout: TIMEOUT,
            ..self.client.clone()
        };
        for (index, master) in self.masters.iter().enumerate() {
            if lost.contains(&index) {
                continue;
            }
            let response = client.get(master, "/metrics/snapshot").await;
            let metrics = response.map(|response| response.json()).unwrap_or_default();
            if metrics["master/elected"] == 1.0 {
                return Some(metrics);
            }
        }
        None
    }
}
