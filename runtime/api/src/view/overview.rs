use crate::model::{AgentState, Amounts, Cluster, Event, TaskState};
use crate::problems::{self, Fault};
use crate::time::Moment;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;

/// How many events the overview lists.
const LATEST: usize = 12;

/// The data of the overview page.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Overview {
    pub cluster: Arc<str>,
    pub version: Arc<str>,
    pub masters: MastersSummary,
    /// The problems that need an operator, most severe first.
    pub faults: Vec<Fault>,
    /// What an operator should know, although nothing is broken.
    #[serde(default)]
    pub notes: Vec<Fault>,
    pub resources: Resources,
    /// How many tasks are in each state. States without tasks are absent.
    pub tasks: BTreeMap<TaskState, u32>,
    /// How many agents are in each state. States without agents are absent.
    pub agents: BTreeMap<AgentState, u32>,
    /// The number of frameworks that have not been removed.
    pub frameworks: usize,
    pub offers: usize,
    /// The latest events, newest first.
    pub latest: Vec<Event>,
    pub at: Arc<str>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct MastersSummary {
    /// The id of the master that leads.
    pub leader: Option<Arc<str>>,
    /// When the leader was elected or, if there is no leader, when the cluster lost it.
    pub since: Moment,
    pub voting: usize,
    /// How many of the voting masters answer.
    pub answering: usize,
}

/// A breakdown of the cluster's resources by how they are used.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Resources {
    pub total: Amounts,
    pub used: Amounts,
    /// The resources that are in outstanding offers to frameworks.
    pub offered: Amounts,
    /// The resources that are free and can be offered to frameworks.
    pub idle: Amounts,
    /// Free but unusable: on disabled agents, or on agents with no CPUs or no memory left.
    pub stranded: Amounts,
    /// The resources that are held for waiting work, and are not in an offer.
    #[serde(default, skip_serializing_if = "Amounts::is_zero")]
    pub held: Amounts,
}

impl Resources {
    fn of(cluster: &Cluster) -> Resources {
        let totals = cluster.totals();
        let mut stranded = totals.stranded;
        stranded += totals.aside;
        let taken = totals.total.without(&totals.free);
        Resources {
            total: totals.total,
            used: taken.without(&totals.offered).without(&totals.held),
            offered: totals.offered,
            idle: totals.free.without(&stranded),
            stranded,
            held: totals.held,
        }
    }
}

/// The whole cluster at a glance.
#[must_use]
pub fn overview(cluster: &Cluster, now: Moment) -> Overview {
    let voting = cluster.masters.iter().filter(|master| master.votes);
    let agents = AgentState::ALL.map(|state| (state, cluster.count_agents(|s| s == state)));
    Overview {
        cluster: cluster.about.name.clone(),
        version: cluster.about.version.clone(),
        masters: MastersSummary {
            leader: cluster.about.leader.clone(),
            since: cluster.about.elected_at,
            answering: voting.clone().filter(|master| master.answers).count(),
            voting: voting.count(),
        },
        faults: problems::find(cluster, now),
        notes: [
            problems::operations::notes(&cluster.operations, now),
            problems::notes::find(cluster),
            problems::sharing::notes(cluster, now),
            crate::risks::notes(cluster),
        ]
        .concat(),
        resources: Resources::of(cluster),
        tasks: cluster.task_counts(),
        agents: agents.into_iter().filter(|(_, count)| *count > 0).collect(),
        frameworks: cluster.frameworks_live(),
        offers: cluster.offers().len(),
        latest: cluster
            .timeline()
            .iter()
            .rev()
            .take(LATEST)
            .cloned()
            .collect(),
        at: cluster.at.clone(),
    }
}
