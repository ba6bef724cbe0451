//! Converts a master's responses to the v1 calls `GET_STATE`, `GET_AGENTS`, `GET_TASKS`,
//! `GET_EXECUTORS` and `GET_FRAMEWORKS` to the structures used for `/state` and `/slaves`.

use super::pages::{Agent, ExecutorPage, Flat, Framework, Item, Label, TaskPage, Text};
use alloc::borrow::ToOwned;
use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use serde::Deserialize;
use serde_json::Value;

/// The responses of Mesos' operator API that have been read so far. A `GET_STATE` response contains
/// the other four kinds, under the same keys.
#[derive(Debug, Default, Deserialize)]
#[serde(bound(deserialize = "'de: 'a"))]
pub(super) struct Calls<'a> {
    get_state: Option<Box<Calls<'a>>>,
    get_agents: Option<Lists<'a>>,
    get_tasks: Option<Lists<'a>>,
    get_executors: Option<Lists<'a>>,
    get_frameworks: Option<Lists<'a>>,
}

/// The response to one call of Mesos' operator API, such as `GET_AGENTS`. Mesos omits the lists
/// that are empty.
#[derive(Debug, Default, Deserialize)]
#[serde(default, bound(deserialize = "'de: 'a"))]
struct Lists<'a> {
    agents: Vec<Entry<'a>>,
    tasks: Vec<Entry<'a>>,
    executors: Vec<Entry<'a>>,
    frameworks: Vec<Entry<'a>>,
}

/// An agent, a task, an executor or a framework, or the `Info` of one of them.
#[derive(Debug, Default, Deserialize)]
#[serde(default, bound(deserialize = "'de: 'a"))]
struct Entry<'a> {
    #[serde(
        alias = "agent_info",
        alias = "executor_info",
        alias = "framework_info"
    )]
    info: Option<Box<Entry<'a>>>,
    #[serde(alias = "task_id")]
    id: Id<'a>,
    agent_id: Id<'a>,
    framework_id: Id<'a>,
    executor_id: Id<'a>,
    name: Text<'a>,
    hostname: Text<'a>,
    role: Option<Text<'a>>,
    state: Text<'a>,
    active: bool,
    deactivated: bool,
    attributes: Vec<Value>,
    domain: Value,
    labels: Labels<'a>,
    resources: Vec<Item<'a>>,
    total_resources: Vec<Item<'a>>,
    allocated_resources: Vec<Item<'a>>,
}

#[derive(Debug, Default, Deserialize)]
struct Id<'a> {
    #[serde(borrow)]
    value: Text<'a>,
}

#[derive(Debug, Default, Deserialize)]
struct Labels<'a> {
    #[serde(borrow)]
    labels: Option<Vec<Label<'a>>>,
}

impl<'a> Calls<'a> {
    /// Merges in the master's responses that were read from another file, `other`. Returns whether
    /// that file contained any.
    pub(super) fn add(&mut self, other: Calls<'a>) -> bool {
        let mut has_any = other.get_state.is_some_and(|state| self.add(*state));
        for (own, new) in [
            (&mut self.get_agents, other.get_agents),
            (&mut self.get_tasks, other.get_tasks),
            (&mut self.get_executors, other.get_executors),
            (&mut self.get_frameworks, other.get_frameworks),
        ] {
            has_any |= new.is_some();
            *own = new.or(own.take());
        }
        has_any
    }

    /// The agents as in `/slaves`; `None` if no answer lists agents.
    pub(super) fn agents(&mut self) -> Option<Vec<Agent<'a>>> {
        let agents = self.get_agents.take()?.agents.into_iter().map(|agent| {
            let info = *agent.info.unwrap_or_default();
            Agent {
                id: info.id.value,
                hostname: info.hostname,
                active: agent.active,
                deactivated: agent.deactivated,
                attributes: info.attributes.iter().filter_map(attribute).collect(),
                domain: info.domain,
                used_resources: Flat::sum(&agent.allocated_resources),
                // Put all resources into this one list, reserved or not. Each item names its own
                // reservation, so they need not be grouped by role.
                unreserved_resources_full: Some(agent.total_resources),
                used_resources_full: Some(agent.allocated_resources),
                ..Agent::default()
            }
        });
        Some(agents.collect())
    }

    /// The frameworks as in `/state`; `None` if no answer lists tasks.
    pub(super) fn frameworks(self) -> Option<Vec<Framework<'a>>> {
        let mut all: BTreeMap<Text<'a>, Framework<'a>> = BTreeMap::new();
        for task in self.get_tasks?.tasks {
            // Without `GET_FRAMEWORKS`, the id keeps the applications of two frameworks apart.
            let id = task.framework_id.value;
            let framework = all.entry(id).or_insert_with_key(|id| Framework {
                name: id.clone(),
                ..Framework::default()
            });
            framework.tasks.get_or_insert_default().push(TaskPage {
                id: task.id.value,
                name: task.name,
                slave_id: task.agent_id.value,
                executor_id: task.executor_id.value,
                state: task.state,
                resources: Flat::sum(&task.resources),
                role: task.resources.iter().find_map(Item::allocated_to),
                labels: task.labels.labels,
            });
        }
        for executor in self.get_executors.unwrap_or_default().executors {
            let info = *executor.info.unwrap_or_default();
            if let Some(framework) = all.get_mut(&info.framework_id.value) {
                framework.executors.push(ExecutorPage {
                    executor_id: info.executor_id.value,
                    slave_id: executor.agent_id.value,
                    resources: Flat::sum(&info.resources),
                });
            }
        }
        let listed = self.get_frameworks.unwrap_or_default().frameworks;
        for info in listed.into_iter().filter_map(|framework| framework.info) {
            if let Some(framework) = all.get_mut(&info.id.value) {
                (framework.name, framework.role) = (info.name, info.role);
            }
        }
        Some(all.into_values().collect())
    }
}

/// The name of an attribute, and its value as `/state` writes it.
fn attribute(attribute: &Value) -> Option<(String, Value)> {
    let joined = |path: &str, item: fn(&Value) -> String| {
        let items = attribute.pointer(path)?.as_array()?.iter().map(item);
        Some(items.collect::<Vec<String>>().join(", "))
    };
    let range = |range: &Value| format!("{}-{}", range["begin"], range["end"]);
    let item = |item: &Value| item.as_str().unwrap_or_default().to_owned();
    let plain = attribute.pointer("/text/value");
    let value = plain
        .or(attribute.pointer("/scalar/value"))
        .cloned()
        .or_else(|| Some(format!("[{}]", joined("/ranges/range", range)?).into()))
        .or_else(|| Some(format!("{{{}}}", joined("/set/item", item)?).into()));
    Some((attribute["name"].as_str()?.to_owned(), value?))
}
