use super::List;
use crate::model::{Cluster, Master, Release, Window};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// The masters, and how many of them may fail.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Masters {
    pub items: Vec<MasterRow>,
    /// How many masters must acknowledge a change before it is durable.
    pub quorum: u32,
    /// How many more masters can fail without losing quorum.
    pub may_fail: usize,
    pub at: Arc<str>,
}

impl Masters {
    fn voting(&self) -> impl Iterator<Item = &Master> {
        let masters = self.items.iter().map(|row| &row.master);
        masters.filter(|master| master.votes)
    }

    /// Whether the cluster has never had a leader. A majority is then not enough: masters with
    /// empty disks cannot distinguish a new cluster from one whose only copy is on an unresponsive
    /// master.
    fn is_new(&self) -> bool {
        self.voting().all(|master| master.position == 0)
    }

    /// How many masters must answer before one can be elected.
    fn needed(&self) -> usize {
        match self.is_new() {
            true => self.voting().count(),
            false => self.quorum as usize,
        }
    }

    /// Whether so few masters answer that none can be elected.
    #[must_use]
    pub fn are_too_few(&self) -> bool {
        self.voting().filter(|master| master.answers).count() < self.needed()
    }

    /// Says how many masters respond, and which do not. The text follows "there is no leader:".
    #[must_use]
    pub fn absence(&self) -> String {
        let silent: Vec<&str> = self
            .voting()
            .filter(|master| !master.answers)
            .map(|master| &*master.address)
            .collect();
        let total = self.voting().count().max(1);
        let quorum = self.quorum as usize;
        // At least one master responded, or there would be no list.
        let answering = (total - silent.len()).max(1);
        let verb = if answering == 1 { "answers" } else { "answer" };
        let mut text = format!("{answering} of {total} {verb}");
        if answering < self.needed() && self.needed() > quorum {
            text += &format!(", and a new cluster needs all {total} to start (then any {quorum})");
        } else if answering < quorum {
            text += &format!(", {quorum} are needed");
        }
        if !silent.is_empty() {
            text += &format!(". Unresponsive: {}", silent.join(", "));
        }
        text
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct MasterRow {
    #[serde(flatten)]
    pub master: Master,
    /// How many log positions this master lags behind.
    pub behind: u64,
    /// The master's release. `None` until the leader has queried it and the master has responded.
    pub release: Option<Release>,
    /// The name of the master's host, if it has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<Arc<str>>,
}

impl MasterRow {
    /// What to call the master's host: its name, or else the master's `hostname`.
    #[must_use]
    pub fn shown(&self) -> &str {
        self.name.as_ref().unwrap_or(&self.master.hostname)
    }

    /// The master's state, in the words of all lists.
    #[must_use]
    pub fn state(&self) -> &'static str {
        self.master.state()
    }
}

impl Master {
    /// The master's state, in the words of all lists.
    #[must_use]
    pub fn state(&self) -> &'static str {
        if !self.answers {
            "does not answer"
        } else if self.leads {
            "leads"
        } else if self.votes {
            "follows"
        } else {
            "joins"
        }
    }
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
                name: cluster.master_name(&master).cloned(),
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
