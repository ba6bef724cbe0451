use super::{List, Pairs, TaskRow, list};
use crate::model::{Agent, AgentState, Amounts, Cluster, Event, Executor, Release, Volume};
use crate::query::{Field, Kind, ListRequest, Problem, Row, Value};
use crate::time::Moment;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// How many of an agent's tasks and events its page shows.
const SHOWN: usize = 20;

/// An agent in a list.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct AgentRow {
    pub agent_id: Arc<str>,
    pub hostname: Arc<str>,
    pub state: AgentState,
    pub since: Moment,
    pub total: Amounts,
    /// The resources allocated to tasks and executors.
    pub given: Amounts,
    pub offered: Amounts,
    pub free: Amounts,
    /// The resources that are held for waiting work, and are not in an offer.
    #[serde(default, skip_serializing_if = "Amounts::is_zero")]
    pub held: Amounts,
    /// The measured usage of tasks and executors, if available.
    pub used: Option<Amounts>,
    pub attributes: Pairs,
    pub region: Arc<str>,
    pub zone: Arc<str>,
    /// The number of tasks that may still be running on the agent.
    pub tasks: u32,
    /// The agent's release. `None` until the leader has queried it and the agent has responded.
    pub release: Option<Release>,
    /// The name of the agent's host, if it has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<Arc<str>>,
    /// The id of the agent's host in a secure cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub host_id: Option<String>,
}

/// Everything about one agent.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct AgentDetail {
    #[serde(flatten)]
    pub row: AgentRow,
    pub address: Arc<str>,
    pub version: Arc<str>,
    pub registered_at: Moment,
    /// Reserved amounts of each role.
    pub reserved: Arc<[(Arc<str>, Amounts)]>,
    /// All other resources, as in `ports:[31000-32000]`.
    pub others: Arc<str>,
    pub executors: Arc<[Executor]>,
    pub volumes: Arc<[Volume]>,
    pub pings_missed: u32,
    pub drain_ends_at: Option<Moment>,
    /// When the agent's machine is planned to go down.
    pub maintenance_at: Option<Moment>,
    /// The first few of the agent's live tasks.
    pub newest_tasks: Vec<TaskRow>,
    /// The most recent events about this agent, newest first.
    pub events: Vec<Event>,
    pub at: Arc<str>,
}

/// An agent as a row that can be filtered. The cluster is included because it holds the agent's
/// resource totals.
#[derive(Clone, Copy)]
pub(super) struct AgentEntry<'a>(pub &'a Agent, pub &'a Cluster);

impl Row for AgentEntry<'_> {
    const FIELDS: &'static [Field] = &[
        Field::searched("agent", "agent:agent-0412"),
        Field::searched("id", "id:S412"),
        Field::searched("address", "address:10.0.1.7"),
        Field::of("state", Kind::Text, "state:unreachable,draining"),
        Field::searched("attribute", "attribute:rack=r7"),
        Field::of("zone", Kind::Text, "zone=a"),
        Field::of("region", Kind::Text, "region=eu-1"),
        Field::of("cpus", Kind::Number, "cpus>=32"),
        Field::of("mem", Kind::Size, "mem>=128g"),
        Field::of("gpus", Kind::Number, "gpus>0"),
        Field::of("free-cpus", Kind::Number, "free-cpus>4"),
        Field::of("free-mem", Kind::Size, "free-mem>16g"),
        Field::of("given", Kind::Number, "given>90"),
        Field::of("tasks", Kind::Number, "tasks=0"),
        Field::of("changed", Kind::Time, "since:1h"),
    ];

    fn value(&self, field: &str) -> Value<'_> {
        let AgentEntry(agent, cluster) = *self;
        let units = |milli: i64| Value::Number(milli as f64 / 1000.0);
        match field {
            "agent" => match cluster.host_name(&agent.id) {
                Some(name) => Value::Either(name, &agent.hostname),
                None => Value::Text(&agent.hostname),
            },
            "id" => Value::Text(&agent.id),
            "address" => Value::Text(&agent.address),
            "state" => Value::Names(agent.state.names()),
            "attribute" => Value::Pairs(&agent.attributes),
            "zone" => Value::Text(&agent.zone),
            "region" => Value::Text(&agent.region),
            "cpus" => units(agent.total.cpus),
            "mem" => units(agent.total.mem),
            "gpus" => units(agent.total.gpus),
            "free-cpus" => units(agent.free.cpus),
            "free-mem" => units(agent.free.mem),
            "given" => Value::Number(cluster.used_on(agent).share(&agent.total) * 100.0),
            "tasks" => Value::Number(cluster.tasks().tally_of_agent(&agent.id).live().into()),
            "changed" => Value::Time(agent.since),
            _ => Value::Nothing,
        }
    }

    fn id(&self) -> [&str; 2] {
        [&self.0.id, &self.0.hostname]
    }
}

impl AgentRow {
    pub(super) fn new(agent: &Agent, cluster: &Cluster) -> AgentRow {
        AgentRow {
            agent_id: agent.id.clone(),
            hostname: agent.hostname.clone(),
            state: agent.state,
            since: agent.since,
            total: agent.total,
            given: cluster.used_on(agent),
            offered: cluster.offered_on(&agent.id),
            free: agent.free,
            held: cluster.held_on(&agent.id),
            used: cluster.really_used_on(&agent.id),
            attributes: Pairs(agent.attributes.clone()),
            region: agent.region.clone(),
            zone: agent.zone.clone(),
            tasks: cluster.tasks().tally_of_agent(&agent.id).live(),
            release: cluster.releases.get(&agent.address).cloned(),
            name: cluster.host_name(&agent.id).cloned(),
            host_id: agent.host_id.map(|id| format!("{id:016x}")),
        }
    }

    /// What to call the agent: the name of its host, or else its `hostname`.
    #[must_use]
    pub fn shown(&self) -> &str {
        self.name.as_ref().unwrap_or(&self.hostname)
    }
}

/// Lists agents, sorted by host by default.
///
/// # Errors
/// If the filter or the sort order is invalid.
pub fn agents(
    cluster: &Cluster,
    asked: ListRequest<'_>,
    now: Moment,
) -> Result<List<AgentRow>, Problem> {
    let asked = asked.or_sorted_by("agent");
    let all = cluster
        .agents()
        .values()
        .map(|agent| AgentEntry(agent, cluster));
    list(all, &asked, now, &cluster.at, |AgentEntry(agent, _)| {
        AgentRow::new(agent, cluster)
    })
}

/// Builds the detail view of the agent with this id; `None` if the agent is unknown.
#[must_use]
pub fn agent(cluster: &Cluster, id: &str) -> Option<AgentDetail> {
    let agent = cluster.agent(id)?;
    let mut here: Vec<_> = cluster
        .tasks()
        .iter()
        .filter(|task| *task.agent_id == *id && task.state.is_live())
        .collect();
    here.sort_unstable_by_key(|task| (std::cmp::Reverse(task.changed_at), &task.id));
    let events = cluster
        .timeline()
        .iter()
        .rev()
        .filter(|event| event.agent_id.as_deref() == Some(id));
    let mut windows = cluster.maintenance.iter().filter(|window| {
        window
            .machines
            .iter()
            .any(|machine| machine.agent_id.as_deref() == Some(id))
    });
    Some(AgentDetail {
        row: AgentRow::new(agent, cluster),
        address: agent.address.clone(),
        version: agent.version.clone(),
        registered_at: agent.registered_at,
        reserved: agent.reserved.clone(),
        others: agent.others.clone(),
        executors: agent.executors.clone(),
        volumes: agent.volumes.clone(),
        pings_missed: agent.pings_missed,
        drain_ends_at: agent.drain_ends_at,
        maintenance_at: windows.next().map(|window| window.from),
        newest_tasks: here
            .iter()
            .take(SHOWN)
            .map(|task| TaskRow::new(task, cluster))
            .collect(),
        events: events.take(SHOWN).cloned().collect(),
        at: cluster.at.clone(),
    })
}

/// The fields by which a list of agents can be filtered.
pub const FIELDS: &[Field] = AgentEntry::FIELDS;
