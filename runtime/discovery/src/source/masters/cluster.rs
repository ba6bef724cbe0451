//! The agents, frameworks and tasks, as the masters' events describe them.

use super::task::Entry;
use crate::catalog::{App, Catalog, Endpoint, Task};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tepui_mesos::v1::master::response::{GetState, get_agents};
use tepui_mesos::v1::master::{Event, event};
use tepui_mesos::v1::{self, TaskState};

/// The ids of a framework and of one of its tasks.
type Key = (String, String);

#[derive(Default)]
pub struct Cluster {
    masters: Vec<Endpoint>,
    agents: BTreeMap<String, Endpoint>,
    /// The name of each framework, and the address of its scheduler.
    frameworks: BTreeMap<String, (String, Option<Endpoint>)>,
    tasks: BTreeMap<Key, Entry>,
    /// Agents that have not registered with the new leader yet. That leader has no record of their
    /// tasks, so the tasks that the previous leader reported are kept.
    recovering: BTreeSet<String>,
    is_incomplete: bool,
}

impl Cluster {
    pub fn new(masters: Vec<Endpoint>) -> Cluster {
        Cluster {
            masters,
            ..Cluster::default()
        }
    }

    /// Whether the events have left gaps in the state, which only a new subscription can fill.
    pub fn is_incomplete(&self) -> bool {
        self.is_incomplete
    }

    /// Updates the cluster's state with an event from the master. Returns false if the event is a
    /// heartbeat, or is unknown or invalid.
    pub fn apply(&mut self, event: Event) -> bool {
        self.try_apply(event).is_some()
    }

    fn try_apply(&mut self, event: Event) -> Option<()> {
        use event::Type;
        match event.r#type? {
            Type::Subscribed => self.replace(&event.subscribed?.get_state?),
            Type::TaskAdded => self.add_task(&event.task_added?.task?)?,
            Type::TaskUpdated => self.update_task(event.task_updated?)?,
            Type::AgentAdded => self.add_agent(&event.agent_added?.agent?)?,
            Type::AgentRemoved => {
                let id = event.agent_removed?.agent_id?.value?;
                self.agents.remove(&id);
                self.is_incomplete |= self.recovering.remove(&id);
            }
            Type::FrameworkAdded => {
                self.add_framework(&event.framework_added?.framework?.framework_info?)?;
            }
            Type::FrameworkUpdated => {
                self.add_framework(&event.framework_updated?.framework?.framework_info?)?;
            }
            Type::FrameworkRemoved => {
                let id = event.framework_removed?.framework_info?.id?.value?;
                self.frameworks.remove(&id);
                self.tasks
                    .retain(|(framework_id, _), _| *framework_id != id);
            }
            _ => return None,
        }
        Some(())
    }

    fn replace(&mut self, state: &GetState) {
        let agents = state.get_agents.iter();
        let recovered = agents.clone().flat_map(|agents| &agents.recovered_agents);
        let recovering: BTreeSet<String> = recovered
            .filter_map(|info| info.id.as_ref()?.value.clone())
            .collect();
        self.agents.retain(|id, _| recovering.contains(id));
        self.tasks
            .retain(|_, entry| recovering.contains(&entry.task.agent_id));
        let used: BTreeSet<&String> = self.tasks.keys().map(|(id, _)| id).collect();
        self.frameworks.retain(|id, _| used.contains(id));
        (self.recovering, self.is_incomplete) = (recovering, false);
        for agent in agents.flat_map(|agents| &agents.agents) {
            self.add_agent(agent);
        }
        let frameworks = state.get_frameworks.iter().flat_map(|all| &all.frameworks);
        for info in frameworks.flat_map(|framework| &framework.framework_info) {
            self.add_framework(info);
        }
        for task in state.get_tasks.iter().flat_map(|all| &all.tasks) {
            self.add_task(task);
        }
    }

    fn add_agent(&mut self, agent: &get_agents::Agent) -> Option<()> {
        let info = agent.agent_info.as_ref()?;
        let id = info.id.as_ref()?.value.clone()?;
        let named = Endpoint {
            host: info.hostname.clone()?,
            port: u16::try_from(info.port.unwrap_or(5051)).ok()?,
        };
        let bound = agent
            .pid
            .as_deref()
            .and_then(Endpoint::parse)
            .filter(|endpoint| !matches!(&*endpoint.host, "" | "0.0.0.0" | "::"));
        // When a recovering agent returns, read the whole state again: there are no events for its
        // tasks that ended while there was no leader.
        self.is_incomplete |= self.recovering.remove(&id);
        self.agents.insert(id, bound.unwrap_or(named));
        Some(())
    }

    fn add_framework(&mut self, info: &v1::FrameworkInfo) -> Option<()> {
        let host = info.hostname.clone().filter(|host| !host.is_empty());
        let endpoint = info
            .webui_url
            .as_deref()
            .and_then(Endpoint::parse)
            .or(host.map(|host| Endpoint { host, port: 0 }));
        let id = info.id.as_ref()?.value.clone()?;
        self.frameworks.insert(id, (info.name.clone()?, endpoint));
        Some(())
    }

    fn add_task(&mut self, task: &v1::Task) -> Option<()> {
        if !task.state.is_some_and(is_live) {
            return None;
        }
        let entry = Entry::new(task)?;
        let framework_id = task.framework_id.as_ref()?.value.clone()?;
        self.tasks
            .insert((framework_id, entry.task.id.clone()), entry);
        Some(())
    }

    fn update_task(&mut self, update: event::TaskUpdated) -> Option<()> {
        let status = update.status?;
        let state = update.state?;
        let task_id = status.task_id.as_ref()?.value.clone()?;
        let key = (update.framework_id?.value?, task_id);
        if !is_live(state) {
            return self.tasks.remove(&key).map(drop);
        }
        let Some(entry) = self.tasks.get_mut(&key) else {
            // The task was unreachable and has returned. The update lacks the task's description,
            // so the whole state must be read again.
            self.is_incomplete = true;
            return None;
        };
        entry.is_running = state == TaskState::Running;
        entry.update(&status);
        Some(())
    }

    pub fn catalog(&self, leader: Endpoint) -> Catalog {
        let mut apps: BTreeMap<(&str, &str), App> = BTreeMap::new();
        for ((framework_id, _), entry) in self.tasks.iter().filter(|(_, entry)| entry.is_running) {
            let agent = self.agents.get(&entry.task.agent_id);
            let (Some(agent), Some((framework, _))) = (agent, self.frameworks.get(framework_id))
            else {
                continue;
            };
            let app = apps.entry((framework, &entry.name)).or_insert_with(|| App {
                id: format!("{}.{framework}", entry.name),
                framework: framework.clone(),
                name: entry.name.clone(),
                labels: entry.labels.clone(),
                ports: entry.service_ports.clone(),
                ..App::default()
            });
            app.tasks.push(Task {
                host: agent.host.clone(),
                ..entry.task.clone()
            });
        }
        let scheduler =
            |(name, endpoint): &(String, Option<Endpoint>)| Some((name.clone(), endpoint.clone()?));
        Catalog {
            leader: Some(leader),
            masters: self.masters.clone(),
            agents: self.agents.values().cloned().collect(),
            schedulers: self.frameworks.values().filter_map(scheduler).collect(),
            apps: apps.into_values().map(Arc::new).collect(),
        }
    }
}

/// Whether a task in this state runs or is about to.
fn is_live(state: TaskState) -> bool {
    matches!(
        state,
        TaskState::Staging | TaskState::Starting | TaskState::Running
    )
}
