//! Data that lets a leader distinguish an agent from a copy of its work directory, for example on a
//! cloned virtual machine.

use super::node::AgentNode;
use super::{Context, Write};
use crate::message::agent::WorkDirReport;
use crate::rng::Rng;
use crate::time::Wall;
use core::time::Duration;

/// The shortest time between two writes of `used_at`, however often the leader pings.
const USE_INTERVAL_MIN: Duration = Duration::from_secs(1);

impl AgentNode {
    pub(super) fn work_dir_report(&self) -> WorkDirReport {
        WorkDirReport {
            boot: Rng::from_seed(0, &self.boot_id).next_u64(),
            used_at: self.checkpoint.used_at,
            is_duplicate: self.checkpoint.is_duplicate,
            former_id: self.checkpoint.former_id.clone(),
            is_leaving: self.checkpoint.is_leaving,
        }
    }

    /// Stores the current time as the last use of the persistent volumes, and tells the leader.
    /// Tasks change the data in volumes without any write to the agent's journal, so only this time
    /// shows that a copy of the work directory is outdated.
    pub(super) fn record_use(&mut self, cx: &mut Context<'_>) {
        // Skip the write while the disk is full, because a failed write is fatal for the agent.
        if self.full || cx.now.mono < self.next_use_at || !self.checkpoint.kept.has_volumes() {
            return;
        }
        self.next_use_at = cx.now.mono + USE_INTERVAL_MIN;
        // Keep `used_at` strictly increasing, even if the wall clock was set back.
        let later = Wall(self.checkpoint.used_at.0.saturating_add(1));
        let write = Write::OfCluster {
            cluster: self.checkpoint.cluster,
            used_at: cx.now.wall.max(later),
            is_duplicate: self.checkpoint.is_duplicate,
        };
        self.persist(write, cx);
        self.report_capacity(cx);
    }

    /// Stores that a leader has refused this work directory as a copy of another agent's. Without
    /// this record, a later leader could not detect the copy while the original agent is down.
    pub(super) fn note_duplicate(&mut self, cx: &mut Context<'_>) {
        if self.checkpoint.is_duplicate {
            return;
        }
        let write = Write::OfCluster {
            cluster: self.checkpoint.cluster,
            used_at: self.checkpoint.used_at,
            is_duplicate: true,
        };
        self.persist(write, cx);
    }

    /// Stores the id of the cluster whose leader has accepted the agent. If `cluster` is zero,
    /// which means unknown, the stored id does not change. The agent needs the id because ballots
    /// of different clusters are not comparable.
    pub(super) fn note_cluster(&mut self, cluster: u64, cx: &mut Context<'_>) {
        let cluster = match cluster {
            0 => self.checkpoint.cluster,
            cluster => cluster,
        };
        if cluster == self.checkpoint.cluster && !self.checkpoint.is_duplicate {
            return;
        }
        let write = Write::OfCluster {
            cluster,
            used_at: self.checkpoint.used_at,
            is_duplicate: false,
        };
        self.persist(write, cx);
    }
}
