//! Formats frameworks as JSON for Mesos' classic HTTP endpoints.

use super::agents::count_entries;
use super::tasks::{Each, Executor, List, Offered, Task};
use crate::http::cluster::{Cluster, UsageSums, include};
use serde::ser::SerializeMap;
use serde::{Serialize, Serializer};
use tepui_core::ids::FrameworkId;
use tepui_core::model::FrameworkInfo;
use tepui_core::resources::{Resources, Role};
use tepui_core::time::Wall;
use tepui_core_master::leading::{EndedPart, FrameworkPart, TaskPart};
use tepui_mesos::convert::framework::capabilities_to_v1;
use tepui_mesos::convert::time::wall_to_seconds;
use tepui_mesos::convert::{restore, wants};
use tepui_mesos::json::Shown;
use tepui_mesos::v1;
use tepui_process::http::amounts::Amounts;

/// The framework's id. Every framework of a leader has one.
#[must_use]
pub fn id_of(info: &FrameworkInfo) -> &FrameworkId {
    info.id.as_ref().expect("a leader's frameworks have ids")
}

fn summary<M: SerializeMap>(
    info: &FrameworkInfo,
    sums: &UsageSums,
    connected: bool,
    recovered: bool,
    map: &mut M,
) -> Result<(), M::Error> {
    map.serialize_entry("id", id_of(info).as_str())?;
    map.serialize_entry("name", &info.name)?;
    map.serialize_entry("used_resources", &Amounts(&sums.used))?;
    map.serialize_entry("offered_resources", &Amounts(&sums.offered))?;
    let capabilities = capabilities_to_v1(info.capabilities);
    let names = capabilities
        .iter()
        .filter_map(|one| Some(one.r#type?.name()));
    map.serialize_entry("capabilities", &names.collect::<Vec<_>>())?;
    map.serialize_entry("hostname", &info.hostname)?;
    let webui_url = info.webui_url.as_deref();
    map.serialize_entry("webui_url", webui_url.unwrap_or_default())?;
    map.serialize_entry("active", &connected)?;
    map.serialize_entry("connected", &connected)?;
    map.serialize_entry("recovered", &recovered)
}

struct Times {
    registered: Wall,
    subscribed: Wall,
    ended: Option<Wall>,
}

fn described<M: SerializeMap>(
    info: &FrameworkInfo,
    sums: &UsageSums,
    times: &Times,
    map: &mut M,
) -> Result<(), M::Error> {
    map.serialize_entry("user", &info.user)?;
    map.serialize_entry("failover_timeout", &info.failover_timeout.as_secs_f64())?;
    map.serialize_entry("checkpoint", &info.checkpoint)?;
    map.serialize_entry("registered_time", &wall_to_seconds(times.registered))?;
    let ended = times.ended.map_or(0.0, wall_to_seconds);
    map.serialize_entry("unregistered_time", &ended)?;
    if let Some(principal) = &info.principal {
        map.serialize_entry("principal", principal)?;
    }
    let mut both: Resources = sums.used.clone();
    include(&mut both, &sums.offered);
    map.serialize_entry("resources", &Amounts(&both))?;
    if times.subscribed != times.registered {
        map.serialize_entry("reregistered_time", &wall_to_seconds(times.subscribed))?;
    }
    let mut roles = info.roles.iter().map(Role::as_str);
    match info.capabilities.multi_role {
        true => map.serialize_entry("roles", &roles.collect::<Vec<_>>()),
        false => map.serialize_entry("role", roles.next().unwrap_or("*")),
    }
}

fn trailer<M: SerializeMap>(info: &FrameworkInfo, map: &mut M) -> Result<(), M::Error> {
    let more: v1::FrameworkInfo = restore(&info.verbatim);
    if let Some(labels) = &more.labels {
        map.serialize_entry("labels", &List(&labels.labels))?;
    }
    map.serialize_entry("offer_constraints", &Shown(&wants::to_v1(info)))
}

/// A framework that has not ended.
#[derive(Clone, Copy, Debug)]
pub struct ActiveFramework<'a> {
    /// The cluster that the framework belongs to.
    pub cluster: &'a Cluster,
    /// The framework's index in the snapshot's frameworks.
    pub at: usize,
    /// Whether to show only counts and agents, without tasks.
    pub summary: bool,
}

impl ActiveFramework<'_> {
    fn part(&self) -> &FrameworkPart {
        &self.cluster.snapshot.frameworks[self.at]
    }
}

impl Serialize for ActiveFramework<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let part = self.part();
        let sums = &self.cluster.frameworks[self.at];
        let info = &*part.info;
        let mut map = serializer.serialize_map(None)?;
        summary(info, sums, part.connected, part.recovered, &mut map)?;
        if self.summary {
            count_entries(sums, &mut map)?;
            let agents = &self.cluster.snapshot.agents;
            let ids = sums.others.iter().map(|at| agents[*at].id.as_str());
            map.serialize_entry("slave_ids", &ids.collect::<Vec<_>>())?;
            return map.end();
        }
        let times = Times {
            registered: part.registered_at,
            subscribed: part.subscribed_at,
            ended: None,
        };
        described(info, sums, &times, &mut map)?;
        let id = id_of(info);
        for (name, out_of_sight) in [("tasks", false), ("unreachable_tasks", true)] {
            let chosen = |task: &&TaskPart| task.out_of_sight == out_of_sight;
            let tasks = || part.tasks.iter().filter(chosen);
            map.serialize_entry(name, &Each(|| tasks().map(|task| Task::living(id, task))))?;
        }
        let ended = || part.tasks_ended.iter().map(|task| Task::ended(id, task));
        map.serialize_entry("completed_tasks", &Each(ended))?;
        let offers = || part.offers.iter().map(|offer| Offered(offer));
        map.serialize_entry("offers", &Each(offers))?;
        let shown = |(agent_id, info)| Executor { info, agent_id };
        let executors = || self.cluster.executors_of(id).map(shown);
        map.serialize_entry("executors", &Each(executors))?;
        trailer(info, &mut map)?;
        map.end()
    }
}

/// A framework that ended.
#[derive(Clone, Copy, Debug)]
pub struct Ended<'a>(pub &'a EndedPart);

impl Serialize for Ended<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        const NONE: [u8; 0] = [];
        let part = self.0;
        let sums = UsageSums::default();
        let info = &*part.info;
        let times = Times {
            registered: part.registered_at,
            subscribed: part.subscribed_at,
            ended: Some(part.at),
        };
        let mut map = serializer.serialize_map(None)?;
        summary(info, &sums, false, false, &mut map)?;
        described(info, &sums, &times, &mut map)?;
        map.serialize_entry("tasks", &NONE)?;
        map.serialize_entry("unreachable_tasks", &NONE)?;
        let ended = || part.tasks.iter().map(|task| Task::ended(id_of(info), task));
        map.serialize_entry("completed_tasks", &Each(ended))?;
        map.serialize_entry("offers", &NONE)?;
        map.serialize_entry("executors", &NONE)?;
        trailer(info, &mut map)?;
        map.end()
    }
}

/// Frameworks that have not ended, or `only` the one with this id. A `summary` has only counts and
/// agents, without tasks.
pub fn all_active(cluster: &Cluster, only: Option<&str>, summary: bool) -> impl Serialize {
    Each(move || {
        let frameworks = cluster.snapshot.frameworks.iter().enumerate();
        let chosen = frameworks.filter(move |(_, part)| is_wanted(&part.info, only));
        chosen.map(move |(at, _)| ActiveFramework {
            cluster,
            at,
            summary,
        })
    })
}

/// Lists the frameworks that have ended. If `only` is set, the list is limited to the framework
/// with that id.
pub fn all_ended(cluster: &Cluster, only: Option<&str>) -> impl Serialize {
    let ended = || cluster.snapshot.frameworks_ended.iter().map(Ended);
    Each(move || ended().filter(move |one| is_wanted(&one.0.info, only)))
}

fn is_wanted(info: &FrameworkInfo, only: Option<&str>) -> bool {
    only.is_none_or(|only| id_of(info).as_str() == only)
}
