//! Agents in the JSON format of the classic pages.

use super::tasks::{Each, List};
use crate::http::cluster::{Cluster, UsageSums, place};
use crate::http::operator::settings::drain_to_v1;
use serde::ser::SerializeMap;
use serde::{Serialize, Serializer};
use tepui_core::access::HostId;
use tepui_core::ids::{AgentId, FrameworkId};
use tepui_core::model::{AgentInfo, TaskState};
use tepui_core::resources::Resources;
use tepui_core_master::leading::AgentPart;
use tepui_mesos::convert::agent::{AGENT_PATH, MESOS_VERSION, agent_capabilities};
use tepui_mesos::convert::resources::{Form, to_v1};
use tepui_mesos::convert::time::wall_to_seconds;
use tepui_process::http::amounts::{Amounts, Named, by_role};

/// The agent's libprocess address, e.g. `slave(1)@10.0.0.7:5051`.
#[must_use]
pub fn pid(info: &AgentInfo) -> String {
    let name = AGENT_PATH.trim_start_matches('/');
    let host = match info.ip.as_str() {
        "" => &info.hostname,
        ip => ip,
    };
    format!("{name}@{host}:{}", info.port)
}

/// How much of an agent a page shows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Detail {
    /// Shows only the amounts of the agent's resources.
    State,
    /// Amounts, counts of tasks, and the ids of the frameworks on the agent.
    Summary,
    /// Shows the amounts of the agent's resources, and also lists each resource with all its
    /// fields.
    Full,
}

/// An agent that registered with this leader.
#[derive(Clone, Copy, Debug)]
pub struct Agent<'a> {
    /// The cluster that the agent belongs to.
    pub cluster: &'a Cluster,
    /// The agent's index in the snapshot's agents.
    pub at: usize,
    /// How much detail about the agent the response includes.
    pub detail: Detail,
}

impl Agent<'_> {
    fn part(&self) -> &AgentPart {
        &self.cluster.snapshot.agents[self.at]
    }

    fn sums(&self) -> &UsageSums {
        &self.cluster.agents[self.at]
    }
}

impl Serialize for Agent<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let agent = self.part();
        let sums = self.sums();
        let mut map = serializer.serialize_map(None)?;
        identity(&agent.info, &mut map)?;
        map.serialize_entry("pid", &pid(&agent.info))?;
        map.serialize_entry("registered_time", &wall_to_seconds(agent.registered_at))?;
        if let Some(at) = agent.reregistered_at {
            map.serialize_entry("reregistered_time", &wall_to_seconds(at))?;
        }
        map.serialize_entry("resources", &Amounts(&agent.total))?;
        map.serialize_entry("used_resources", &Amounts(&sums.used))?;
        map.serialize_entry("offered_resources", &Amounts(&sums.offered))?;
        map.serialize_entry("reserved_resources", &ByRole(&agent.total, false))?;
        map.serialize_entry("unreserved_resources", &Amounts(&agent.total.unreserved()))?;
        let marked = self.cluster.settings.marks.get(&agent.id);
        map.serialize_entry("active", &self.cluster.is_active(agent))?;
        map.serialize_entry("deactivated", &marked.is_some())?;
        map.serialize_entry("version", MESOS_VERSION)?;
        map.serialize_entry("capabilities", &capabilities())?;
        if let Some(drain) = marked.and_then(|mark| mark.drain.as_ref()) {
            let info = drain_to_v1(drain);
            map.serialize_entry("drain_info", &tepui_mesos::json::Shown(&info))?;
            if let Some(at) = agent.drain_started_at {
                let seconds = wall_to_seconds(at);
                map.serialize_entry("estimated_drain_start_time_seconds", &seconds)?;
            }
        }
        match self.detail {
            Detail::State => {}
            Detail::Summary => self.counts(&mut map)?,
            Detail::Full => self.full(&mut map)?,
        }
        map.end()
    }
}

impl Agent<'_> {
    fn counts<M: SerializeMap>(&self, map: &mut M) -> Result<(), M::Error> {
        count_entries(self.sums(), map)?;
        let frameworks = &self.cluster.snapshot.frameworks;
        let there = self.sums().others.iter();
        let ids: Vec<_> = there
            .filter_map(|at| frameworks[*at].info.id.as_ref())
            .map(FrameworkId::as_str)
            .collect();
        map.serialize_entry("framework_ids", &ids)
    }

    fn full<M: SerializeMap>(&self, map: &mut M) -> Result<(), M::Error> {
        let agent = self.part();
        let sums = self.sums();
        if let Some(host) = agent.info.host {
            map.serialize_entry("host_id", &HostId(host).to_string())?;
        }
        let full = |resources: &Resources| to_v1(resources, Form::Both);
        map.serialize_entry("reserved_resources_full", &ByRole(&agent.total, true))?;
        let unreserved = full(&agent.total.unreserved());
        map.serialize_entry("unreserved_resources_full", &List(&unreserved))?;
        map.serialize_entry("used_resources_full", &List(&full(&sums.used)))?;
        map.serialize_entry("offered_resources_full", &List(&full(&sums.offered)))
    }
}

/// Writes one map entry for each task state in `COUNTED`, with the number of tasks in that state.
pub fn count_entries<M: SerializeMap>(sums: &UsageSums, map: &mut M) -> Result<(), M::Error> {
    const COUNTED: [TaskState; 10] = [
        TaskState::Staging,
        TaskState::Starting,
        TaskState::Running,
        TaskState::Killing,
        TaskState::Finished,
        TaskState::Killed,
        TaskState::Failed,
        TaskState::Lost,
        TaskState::Error,
        TaskState::Unreachable,
    ];
    for state in COUNTED {
        map.serialize_entry(state.name(), &sums.tasks[place(state)])?;
    }
    Ok(())
}

fn capabilities() -> Vec<&'static str> {
    let all = agent_capabilities().into_iter();
    all.filter_map(|capability| Some(capability.r#type?.name()))
        .collect()
}

fn identity<M: SerializeMap>(info: &AgentInfo, map: &mut M) -> Result<(), M::Error> {
    let id = info.id.as_ref().map_or("", |id| id.as_str());
    map.serialize_entry("id", id)?;
    map.serialize_entry("hostname", &info.hostname)?;
    map.serialize_entry("port", &info.port)?;
    map.serialize_entry("attributes", &Named(&info.attributes))?;
    if let Some(domain) = &info.domain {
        let domain = tepui_mesos::convert::agent::domain_to_v1(domain);
        map.serialize_entry("domain", &tepui_mesos::json::Shown(&domain))?;
    }
    Ok(())
}

/// An agent from the registry that has not reregistered with this leader yet.
#[derive(Clone, Copy, Debug)]
pub struct Recovered<'a>(pub &'a AgentInfo);

impl Serialize for Recovered<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(None)?;
        identity(self.0, &mut map)?;
        map.serialize_entry("resources", &Amounts(&self.0.resources))?;
        map.end()
    }
}

/// Reserved resources by role. If the `bool` is true, each resource is shown with all its fields,
/// otherwise only amounts are shown.
struct ByRole<'a>(&'a Resources, bool);

impl Serialize for ByRole<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(None)?;
        for (role, resources) in by_role(self.0) {
            match self.1 {
                false => map.serialize_entry(role.as_str(), &Amounts(&resources))?,
                true => {
                    let full = to_v1(&resources, Form::Both);
                    map.serialize_entry(role.as_str(), &List(&full))?;
                }
            }
        }
        map.end()
    }
}

/// Serializes all registered agents for a classic JSON endpoint. If `only` is set, includes only
/// the agent with that id.
pub fn all(cluster: &Cluster, only: Option<&str>, detail: Detail) -> impl Serialize {
    Each(move || {
        let agents = cluster.snapshot.agents.iter().enumerate();
        let chosen = agents.filter(move |(_, a)| only.is_none_or(|only| a.id.as_str() == only));
        chosen.map(move |(at, _)| Agent {
            cluster,
            at,
            detail,
        })
    })
}

/// Agents from the registry that have not reregistered with this leader yet, or `only` the one with
/// this id.
pub fn missing(cluster: &Cluster, only: Option<&str>) -> impl Serialize {
    Each(move || {
        let missing = cluster
            .snapshot
            .agents_recovered
            .iter()
            .map(|info| Recovered(info));
        missing.filter(move |one| only.is_none() || one.0.id.as_ref().map(AgentId::as_str) == only)
    })
}
