//! A group with its apps, their dependencies, addresses and volumes. A Compose project is one.

use super::apps::URLS_MAX;
use super::graph::{Graph, Node};
use super::listing::{if_missing, silent_agents};
use super::named_volumes::{COPIES_MAX, NamedVolume};
use super::protocol::Question;
use super::{App, Connection, Scheduler, Stop, absolute};
use crate::answer::Refusal;
use crate::query::start;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// Asks for a group. The master lays out the answer's graph.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct ShowGroup {
    pub id: String,
    pub silent_agents: Vec<String>,
}

impl Question for ShowGroup {
    const NAME: &'static str = "group";
    type Answer = GroupDetail;
}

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

impl GroupDetail {
    pub const MEMBERS_MAX: usize = 1_000;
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
    let id = absolute(id);
    let text = format!(
        "There is no group {} with apps or volumes.",
        start(&id, 300)
    );
    let missing = Refusal::NotFound(text, String::from("See the list of apps."));
    let view = to.query(&ShowGroup {
        id: id.clone(),
        silent_agents: silent_agents(to),
    });
    let mut view = view.map_err(|stop| if_missing(stop, missing))?;
    view.members.truncate(GroupDetail::MEMBERS_MAX);
    for member in &mut view.members {
        member.urls.truncate(URLS_MAX);
    }
    view.named_volumes.truncate(COPIES_MAX);
    Ok(GroupDetail {
        scheduler: to.scheduler().clone(),
        id,
        graph: graph(&view.members),
        ..view
    })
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
