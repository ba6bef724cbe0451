use super::{List, list};
use crate::model::{Amounts, Cluster, Event, Framework, FrameworkState, OfferHistory, TaskState};
use crate::query::{Field, Kind, ListRequest, Problem, Row, Value};
use crate::time::Moment;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;

/// How many events a framework's page shows.
const EVENTS: usize = 20;

/// A framework in a list.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct FrameworkRow {
    pub framework_id: Arc<str>,
    pub name: Arc<str>,
    pub state: FrameworkState,
    pub since: Moment,
    /// When its tasks are killed unless its scheduler reconnects.
    pub ends_at: Option<Moment>,
    pub roles: Arc<[Arc<str>]>,
    /// The roles in which the framework has suppressed offers.
    pub suppressed: Arc<[Arc<str>]>,
    /// The number of its tasks that may still be running.
    pub tasks: u32,
    /// The resources allocated to its tasks.
    pub used: Amounts,
    /// Its largest share of any resource of the cluster, from 0 to 1.
    pub share: f64,
    pub last_offered_at: Option<Moment>,
    /// The number of its outstanding offers.
    pub offers_held: usize,
}

/// Everything about one framework.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct FrameworkDetail {
    #[serde(flatten)]
    pub row: FrameworkRow,
    pub user: Arc<str>,
    pub principal: Arc<str>,
    pub hostname: Arc<str>,
    pub webui_url: Arc<str>,
    pub capabilities: Arc<[Arc<str>]>,
    pub registered_at: Moment,
    /// How many of its tasks are in each state. States without tasks are absent.
    pub states: BTreeMap<TaskState, u32>,
    pub offers: OfferHistory,
    /// The most recent events about this framework, newest first.
    pub events: Vec<Event>,
    pub at: Arc<str>,
}

#[derive(Clone, Copy)]
pub(super) struct FrameworkEntry<'a>(pub &'a Framework, pub &'a Cluster);

impl Row for FrameworkEntry<'_> {
    const FIELDS: &'static [Field] = &[
        Field::searched("name", "name:marathon"),
        Field::searched("id", "id:0002"),
        Field::of("state", Kind::Text, "state:away"),
        Field::searched("role", "role=web"),
        Field::searched("host", "host:scheduler-1"),
        Field::of("user", Kind::Text, "user=root"),
        Field::of("principal", Kind::Text, "principal=marathon"),
        Field::of("tasks", Kind::Number, "tasks>100"),
        Field::of("cpus", Kind::Number, "cpus>40"),
        Field::of("mem", Kind::Size, "mem>64g"),
        Field::of("offered", Kind::Time, ""),
        Field::of("changed", Kind::Time, "since:1h"),
    ];

    fn value(&self, field: &str) -> Value<'_> {
        let FrameworkEntry(framework, cluster) = *self;
        let tally = || cluster.tally(&framework.id);
        match field {
            "name" => Value::Text(cluster.framework_name(&framework.id)),
            "id" => Value::Text(&framework.id),
            "state" => Value::Names(framework.state.names()),
            "role" => Value::Texts(&framework.roles),
            "host" => Value::Text(&framework.hostname),
            "user" => Value::Text(&framework.user),
            "principal" => Value::Text(&framework.principal),
            "tasks" => Value::Number(tally().live().into()),
            "cpus" => Value::Number(tally().used.cpus as f64 / 1000.0),
            "mem" => Value::Number(tally().used.mem as f64 / 1000.0),
            "offered" => framework
                .offers
                .last_offered_at
                .map_or(Value::Nothing, Value::Time),
            "changed" => Value::Time(framework.since),
            _ => Value::Nothing,
        }
    }

    fn id(&self) -> [&str; 2] {
        [&self.0.id, &self.0.name]
    }
}

impl FrameworkRow {
    pub(super) fn new(framework: &Framework, cluster: &Cluster) -> FrameworkRow {
        let tally = cluster.tally(&framework.id);
        FrameworkRow {
            framework_id: framework.id.clone(),
            name: cluster.framework_name(&framework.id).clone(),
            state: framework.state,
            since: framework.since,
            ends_at: framework.ends_at,
            roles: framework.roles.clone(),
            suppressed: framework.suppressed.clone(),
            tasks: tally.live(),
            used: tally.used,
            share: tally.used.share(&cluster.totals().total),
            last_offered_at: framework.offers.last_offered_at,
            offers_held: cluster.offers_held(&framework.id),
        }
    }
}

/// Lists frameworks, sorted by name by default.
///
/// # Errors
/// If the filter or the sort order is invalid.
pub fn frameworks(
    cluster: &Cluster,
    asked: ListRequest<'_>,
    now: Moment,
) -> Result<List<FrameworkRow>, Problem> {
    let asked = asked.or_sorted_by("name");
    let all = cluster
        .frameworks()
        .values()
        .map(|framework| FrameworkEntry(framework, cluster));
    list(
        all,
        &asked,
        now,
        &cluster.at,
        |FrameworkEntry(framework, _)| FrameworkRow::new(framework, cluster),
    )
}

/// One framework; `None` if it is unknown.
#[must_use]
pub fn framework(cluster: &Cluster, id: &str) -> Option<FrameworkDetail> {
    let framework = cluster.framework(id)?;
    let tally = cluster.tally(id);
    let states = TaskState::ALL.map(|state| (state, tally.of(state)));
    let events = cluster
        .timeline()
        .iter()
        .rev()
        .filter(|event| event.framework_id.as_deref() == Some(id));
    Some(FrameworkDetail {
        row: FrameworkRow::new(framework, cluster),
        user: framework.user.clone(),
        principal: framework.principal.clone(),
        hostname: framework.hostname.clone(),
        webui_url: framework.webui_url.clone(),
        capabilities: framework.capabilities.clone(),
        registered_at: framework.registered_at,
        states: states.into_iter().filter(|(_, count)| *count > 0).collect(),
        offers: framework.offers.clone(),
        events: events.take(EVENTS).cloned().collect(),
        at: cluster.at.clone(),
    })
}

/// The fields that filters of frameworks may name.
pub const FIELDS: &[Field] = FrameworkEntry::FIELDS;
