//! A group with its apps, their dependencies, addresses and volumes. A Compose project is one.

use super::apps::silent_agents;
use super::connection::unreadable;
use super::definitions::definition;
use super::graph::{Graph, Node};
use super::named_volumes::NamedVolume;
use super::routing::{Domains, Published};
use super::volumes::Volumes;
use super::{App, Call, Connection, Scheduler, Stop, absolute, with_query};
use crate::answer::Refusal;
use crate::query::start;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The maximum number of apps in a group's view.
const MEMBERS_MAX: usize = 1_000;

/// The maximum number of addresses that are listed for one app.
const URLS_MAX: usize = 20;

/// Everything about one group, including its subgroups.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct GroupDetail {
    pub scheduler: Scheduler,
    pub id: String,
    pub members: Vec<Member>,
    /// Whether apps were left out.
    pub more: bool,
    /// Which app waits for which, by their ids.
    pub graph: Graph,
    /// The current copies of the group's volumes, including unused ones.
    pub named_volumes: Vec<NamedVolume>,
}

/// An app or a pod of a group.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[cfg_attr(test, schemars(rename = "GroupMember"))]
pub struct Member {
    pub app: App,
    /// The URLs and TCP ports that the app publishes.
    pub urls: Vec<String>,
    /// The definition, without the encrypted data of its sealed values.
    #[cfg_attr(test, schemars(with = "crate::openapi::Definition"))]
    pub definition: Value,
}

impl Member {
    /// The ids of the apps that this one waits for, each with the awaited state.
    #[must_use]
    pub fn awaited(&self) -> Vec<(&str, &str)> {
        let with_states = self.definition["dependsOn"]
            .as_object()
            .into_iter()
            .flatten();
        let with_states = with_states.filter_map(|(id, state)| Some((&**id, state.as_str()?)));
        let plain = self.definition["dependencies"]
            .as_array()
            .into_iter()
            .flatten();
        let plain = plain.filter_map(|id| Some((id.as_str()?, "healthy")));
        with_states.chain(plain).collect()
    }
}

pub(crate) fn group(to: &mut Connection<'_>, id: &str) -> Result<GroupDetail, Stop> {
    #[derive(Deserialize)]
    struct Listed {
        apps: Vec<Value>,
    }
    let id = absolute(id);
    let prefix = format!("{}/", id.trim_end_matches('/'));
    let query = [
        ("id", &*prefix),
        ("limit", &MEMBERS_MAX.to_string()),
        ("silentAgents", &silent_agents(to)),
    ];
    let [apps, domains] = to.ask([
        Call::get(with_query("/v2/apps?embed=tepui", &query)),
        Call::get("/v2/domains".to_string()),
    ])?;
    // The rest of the view is useful without the addresses.
    let domains = domains
        .read::<Domains>()
        .map(|all| all.domains)
        .unwrap_or_default();
    let mut members = Vec::new();
    for json in apps.read::<Listed>()?.apps.into_iter().take(MEMBERS_MAX) {
        let app = App::deserialize(&json).map_err(|_| unreadable())?;
        // The scheduler's filter also matches the middle of an id.
        if app.id.starts_with(&prefix) {
            members.push(member(app, json, &domains));
        }
    }
    let mut named_volumes = Volumes::read(to)?.named;
    named_volumes.retain(|one| one.current && one.name.starts_with(&prefix));
    if members.is_empty() && named_volumes.is_empty() {
        let text = format!(
            "There is no group {} with apps or volumes.",
            start(&id, 300)
        );
        return Err(Refusal::NotFound(text, "See the list of apps.".to_string()).into());
    }
    Ok(GroupDetail {
        scheduler: to.scheduler().clone(),
        id,
        more: apps.total.is_some_and(|total| total > MEMBERS_MAX),
        graph: graph(&members),
        members,
        named_volumes,
    })
}

fn member(app: App, json: Value, domains: &[Published]) -> Member {
    let own = domains.iter().filter(|one| one.app == app.id && one.served);
    let mut definition = definition(json);
    if let Some(Value::Object(sealed)) = definition.get_mut("sealed") {
        sealed.remove("data");
    }
    Member {
        urls: own.take(URLS_MAX).map(Published::url).collect(),
        app,
        definition,
    }
}

fn graph(members: &[Member]) -> Graph {
    let nodes = members.iter().map(|member| Node {
        name: member.app.id.clone(),
        status: member.app.word().to_string(),
        after: "after".to_string(),
        ..Node::default()
    });
    let links = members.iter().enumerate().flat_map(|(child, member)| {
        let index = |(id, _)| members.iter().position(|other| other.app.id == id);
        let parents = member.awaited().into_iter().filter_map(index);
        parents.map(move |parent| (parent, child))
    });
    Graph::arranged(nodes, links)
}
