//! Helpers that wait until a test cluster has reached a given state.

use super::{Cluster, LOOK_PAUSE};
use std::time::{Duration, Instant};

impl Cluster {
    async fn leader_but(&self, without: &[usize]) -> Option<usize> {
        for index in (0..self.plan.masters).filter(|index| !without.contains(index)) {
            if let Some(metrics) = self.metrics(index).await
                && metrics["master/elected"] == 1.0
            {
                return Some(index);
            }
        }
        None
    }

    /// Waits until one of the masters is the leader.
    ///
    /// # Errors
    /// If no master becomes the leader within `timeout`.
    pub async fn wait_for_leader(&self, timeout: Duration) -> Result<(usize, Instant), String> {
        self.wait_for_leader_but(&[], timeout).await
    }

    /// Waits until every master and agent responds. A node whose certificate expired during a fault
    /// must renew it first.
    ///
    /// # Errors
    /// When a node does not respond in time.
    pub async fn wait_for_answers(&self, timeout: Duration) -> Result<(), String> {
        let start = Instant::now();
        for node in 0..self.agents().end {
            while self.ask(node, "/version").await.is_none() {
                if start.elapsed() > timeout {
                    return Err(format!("{} does not answer", self.name(node)));
                }
                tokio::time::sleep(LOOK_PAUSE).await;
            }
        }
        Ok(())
    }

    /// Waits for a leader. The masters in `without` are not asked: for example, a paused one would
    /// not answer.
    ///
    /// # Errors
    /// When there is no leader in time.
    pub async fn wait_for_leader_but(
        &self,
        without: &[usize],
        timeout: Duration,
    ) -> Result<(usize, Instant), String> {
        let start = Instant::now();
        loop {
            if let Some(index) = self.leader_but(without).await {
                return Ok((index, Instant::now()));
            }
            if start.elapsed() > timeout {
                return Err(format!("no master leads after {} s", timeout.as_secs()));
            }
            tokio::time::sleep(LOOK_PAUSE).await;
        }
    }

    /// Waits until `leader` reports that all agents are registered.
    ///
    /// # Errors
    /// When they are not registered in time.
    pub async fn wait_for_agents(
        &self,
        leader: usize,
        timeout: Duration,
    ) -> Result<Instant, String> {
        let start = Instant::now();
        loop {
            let metrics = self.metrics(leader).await.unwrap_or_default();
            if metrics["master/slaves_active"] == self.plan.agents as f64 {
                return Ok(Instant::now());
            }
            if start.elapsed() > timeout {
                let there = &metrics["master/slaves_active"];
                let all = self.plan.agents;
                let name = self.name(leader);
                return Err(format!(
                    "{there} of {all} agents are registered with {name}"
                ));
            }
            tokio::time::sleep(LOOK_PAUSE).await;
        }
    }

    /// Waits until a leader reports that all agents are registered, whichever master leads.
    ///
    /// # Errors
    /// When they are not registered in time.
    pub async fn wait_for_all_agents(&self, timeout: Duration) -> Result<(), String> {
        let start = Instant::now();
        loop {
            let (leader, _) = self.wait_for_leader(timeout).await?;
            // Ask again after this time, because another master may become the leader in the
            // meantime.
            let moment = Duration::from_secs(1);
            match self.wait_for_agents(leader, moment).await {
                Err(why) if start.elapsed() > timeout => return Err(why),
                Err(_) => {}
                Ok(_) => return Ok(()),
            }
        }
    }

    /// Waits until every master votes, and all have applied the same number of log entries.
    ///
    /// # Errors
    /// When this takes too long.
    pub async fn wait_for_replicas(&self, timeout: Duration) -> Result<(), String> {
        let start = Instant::now();
        loop {
            // Query all masters concurrently: a handshake can take longer than the time between two
            // writes.
            let ask = |address: String| {
                let client = self.client.clone();
                tokio::spawn(async move { client.get(&address, "/metrics/snapshot").await })
            };
            let asked: Vec<_> = self.masters().into_iter().map(ask).collect();
            let mut applied = Vec::new();
            for answer in asked {
                let metrics = answer.await.ok().and_then(Result::ok).map(|it| it.json());
                let voting = metrics.filter(|m| m["registrar/log/recovered"] == 1.0);
                applied.push(voting.map(|metrics| metrics["log/applied"].clone()));
            }
            let level = applied
                .iter()
                .all(|one| one.is_some() && *one == applied[0]);
            if level {
                return Ok(());
            }
            if start.elapsed() > timeout {
                return Err(format!("replicas differ: {applied:?}"));
            }
            tokio::time::sleep(LOOK_PAUSE).await;
        }
    }
}
