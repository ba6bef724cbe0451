use super::List;
use crate::model::{Cluster, Master, Release, Window};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// The masters, and how many of them may fail.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Masters {
    pub items: Vec<MasterRow>,
    /// How many must answer before a change is durable.
    pub quorum: u32,
    /// How many more may fail while one can still lead.
    pub may_fail: usize,
    pub at: Arc<str>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct MasterRow {
    #[serde(flatten)]
    pub master: Master,
    /// How many positions of the log it has not read.
    pub behind: u64,
    /// `None` until the master has answered the leader's request for it.
    pub release: Option<Release>,
}

#[must_use]
pub fn masters(cluster: &Cluster) -> Masters {
    let newest = cluster
        .masters
        .iter()
        .map(|master| master.position)
        .max()
        .unwrap_or(0);
    let voting = cluster
        .masters
        .iter()
        .filter(|master| master.votes && master.answers);
    let rows = cluster.masters.iter().cloned();
    Masters {
        items: rows
            .map(|master| MasterRow {
                behind: newest - master.position,
                release: cluster.releases.get(&master.address).cloned(),
                master,
            })
            .collect(),
        quorum: cluster.about.quorum,
        may_fail: voting.count().saturating_sub(cluster.about.quorum as usize),
        at: cluster.at.clone(),
    }
}

/// Planned and current maintenance.
#[must_use]
pub fn maintenance(cluster: &Cluster) -> List<Window> {
    List {
        items: cluster.maintenance.clone(),
        total: cluster.maintenance.len(),
        next: None,
        at: cluster.at.clone(),
    }
}
