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
use serde_json::{Map, Value};
use std::collections::BTreeMap;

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

/// What a group has now, as far as the meaning of a Compose file depends on it.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct GroupOutline {
    /// Some keys of each app, by its id. They include no command, and no value of a variable.
    #[cfg_attr(test, schemars(with = "BTreeMap<String, crate::openapi::Definition>"))]
    pub apps: BTreeMap<String, Value>,
    /// The full names of the group's volumes, including unused ones.
    pub volumes: Vec<String>,
}

impl GroupOutline {
    /// The keys that the translation of a Compose file reads from a running app.
    const KEYS: [&[&str]; 8] = [
        &["container", "docker", "image"],
        &["labels", "TEPUI_BUILD"],
        &["labels", "TEPUI_COMPOSE_VARIABLES"],
        &["publish"],
        &["restartPolicy"],
        &["sealed", "paths"],
        &["segments"],
        &["step"],
    ];

    /// Adds the app or pod `id`, whose `definition` is in the long form.
    pub fn add(&mut self, id: String, definition: &Value) {
        let mut outline = Value::Object(Map::new());
        for path in GroupOutline::KEYS {
            let value = path.iter().fold(definition, |outer, key| &outer[*key]);
            if !value.is_null() {
                let place = path
                    .iter()
                    .fold(&mut outline, |outer, key| &mut outer[*key]);
                place.clone_from(value);
            }
        }
        self.apps.insert(id, outline);
    }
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

#[test]
fn an_outline_has_no_command_and_no_value_of_a_variable() {
    use serde_json::json;
    let definition = json!({
        "cmd": "serve hunter2", "env": { "KEY": "hunter2" }, "step": true,
        "labels": { "token": "hunter2", "TEPUI_BUILD": "digest" },
        "sealed": { "paths": ["/etc/a"], "data": "hunter2" },
    });
    let mut outline = GroupOutline::default();
    outline.add("/shop/web".into(), &definition);
    let shown = json!({
        "step": true, "labels": { "TEPUI_BUILD": "digest" }, "sealed": { "paths": ["/etc/a"] },
    });
    assert_eq!(outline.apps["/shop/web"], shown);
}
