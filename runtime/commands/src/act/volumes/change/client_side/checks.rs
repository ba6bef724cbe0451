//! The checks that a move or restore runs before it changes anything.

use super::super::{Changer, Volume, read_app, state_in_words};
use crate::act::service::{after, app_path, failed};
use crate::failure::Failure;
use crate::text::{command, mib};
use serde_json::Value;
use std::collections::BTreeMap;
use std::time::Duration;
use tepui_api::model::{AgentState, host_alone, milli};
use tepui_api::view::AgentRow;
use tepui_packing::cluster::{Constraint, Machine};

/// How long an agent may take to connect again after a restart or an election.
const RECONNECT: Duration = Duration::from_secs(3);
const PAUSE: Duration = Duration::from_millis(250);

/// The resources that a new volume requires on its agent.
pub struct Demand<'a> {
    pub app: &'a str,
    /// The app's JSON from the scheduler.
    pub definition: &'a Value,
    /// Whether an instance will start on the agent and need additional CPUs and memory.
    pub starts_instance: bool,
    /// The spare volumes that are wiped first, which frees their space.
    pub wiped: &'a [&'a Volume],
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn size(volume: &Volume) -> i64 {
    let sizes = volume.paths.iter().map(|path| milli(path.size_mib.into()));
    sizes.sum()
}

impl Changer<'_, '_, '_> {
    /// Returns the app's JSON from the scheduler. Fails if a deployment locks the app, unless
    /// `force` is set.
    pub(super) fn unlocked(&mut self, app: &str, force: bool) -> Result<Value, Failure> {
        let path = format!("{}?embed=tepui", app_path(app));
        let found = self.call("GET", &path, &Value::Null)?["app"].take();
        if !force && found["deployments"][0].is_object() {
            return Err(failed(format!(
                "{app} is being deployed: wait, or add --force"
            )));
        }
        Ok(found)
    }

    /// Like [`Self::agent`], but waits briefly in case the agent is about to reconnect.
    pub(super) fn settled_agent(&mut self, id: &str) -> Result<Option<AgentRow>, Failure> {
        let end = after(self.session, RECONNECT);
        loop {
            let agent = self.agent(id)?;
            let state = agent.as_ref().map(|agent| agent.state);
            let may_connect = matches!(state, Some(AgentState::Disconnected | AgentState::Missing));
            if !may_connect || self.session.now() >= end {
                return Ok(agent);
            }
            self.session.around.world.sleep(PAUSE);
        }
    }

    /// Resolves the agent for a new volume. It must be active, since other agents send no offers.
    pub(super) fn target(
        &mut self,
        id: &str,
        place: &str,
        flag: &str,
    ) -> Result<AgentRow, Failure> {
        match self.settled_agent(id)? {
            Some(agent) if agent.state == AgentState::InUse => Ok(agent),
            other => Err(failed(format!(
                "{place} is {}, so it cannot get a new volume: choose another agent with {flag}. \
                 `tepui agents` lists them",
                state_in_words(other.as_ref())
            ))),
        }
    }

    /// Fails if the agent certainly cannot hold the volume and its instance.
    pub(super) fn refuse_unfit(
        &mut self,
        agent: &AgentRow,
        demand: &Demand<'_>,
    ) -> Result<(), Failure> {
        if demand.starts_instance {
            refuse_by_constraints(agent, demand)?;
            self.refuse_without_room_for_instance(agent, demand)?;
        }
        refuse_without_disk_space(self.all, agent, demand)
    }

    fn refuse_without_room_for_instance(
        &mut self,
        agent: &AgentRow,
        demand: &Demand<'_>,
    ) -> Result<(), Failure> {
        let mut free = agent.total.without(&agent.given);
        // A stopped instance keeps its reservation of CPUs and memory.
        for volume in self.all {
            if volume.state == "idle" && volume.agent_id == *agent.agent_id {
                let stopped = read_app(self.session, &mut self.service, &volume.app_id)?;
                free.cpus -= milli(stopped.cpus);
                free.mem -= milli(stopped.mem);
            }
        }
        for (key, what, free) in [
            ("cpus", "CPUs", free.cpus),
            ("mem", "memory", free.mem),
            ("gpus", "GPUs", free.gpus),
        ] {
            if milli(demand.definition[key].as_f64().unwrap_or(0.0)) > free.max(0) {
                return Err(failed(format!(
                    "{} lacks free {what} for an instance of {}: see `tepui agents`",
                    agent.hostname, demand.app
                )));
            }
        }
        Ok(())
    }
}

/// Fails if the agent violates the app's attribute constraints. Constraints that depend on where
/// other instances run are ignored, because the scheduler always starts an instance on the agent
/// that has its volume.
fn refuse_by_constraints(agent: &AgentRow, demand: &Demand<'_>) -> Result<(), Failure> {
    let mut attributes = BTreeMap::new();
    for (name, value) in agent.attributes.iter() {
        attributes.insert(name.to_owned(), value.to_owned());
    }
    for (name, value) in [("@region", &agent.region), ("@zone", &agent.zone)] {
        if !value.is_empty() {
            attributes.insert(name.into(), value.to_string());
        }
    }
    let machine = Machine {
        hostname: host_alone(&agent.hostname).to_owned(),
        attributes,
        ..Machine::default()
    };
    for parts in items(&demand.definition["constraints"]) {
        let parts = Vec::from_iter(items(parts).filter_map(Value::as_str));
        if let Ok(constraint) = parts.join(":").parse::<Constraint>()
            && !constraint.admits(&machine)
        {
            let app = demand.app;
            let stop = command(&["scale", demand.app, "0"]);
            return Err(failed(format!(
                "{} does not meet the constraint {constraint} of {app}: choose another agent, or \
                 run `{stop}` first and change the constraint afterwards",
                agent.hostname
            )));
        }
    }
    Ok(())
}

fn refuse_without_disk_space(
    all: &[Volume],
    agent: &AgentRow,
    demand: &Demand<'_>,
) -> Result<(), Failure> {
    let volumes = items(&demand.definition["container"]["volumes"]);
    let sizes = volumes.filter_map(|one| one["persistent"]["size"].as_f64());
    let mut needed = milli(sizes.sum());
    if demand.starts_instance {
        needed += milli(demand.definition["disk"].as_f64().unwrap_or(0.0));
    }
    // Find the volumes on this agent that take up disk space without a task. Volumes that have a
    // task are already counted in the agent's allocated resources.
    let holds_space = |one: &&Volume| {
        one.agent_id == *agent.agent_id
            && one.task_id.is_none()
            && one.state != "creating"
            && demand.wiped.iter().all(|wiped| wiped.id != one.id)
    };
    let unused = Vec::from_iter(all.iter().filter(holds_space));
    let held: i64 = unused.iter().copied().map(size).sum();
    let free = (agent.total.disk - agent.given.disk - held).max(0);
    if needed <= free {
        return Ok(());
    }
    let is_own_spare = |one: &&&Volume| one.is_spare() && one.app_id == demand.app;
    let advice = match unused.iter().find(is_own_spare) {
        Some(spare) => format!(
            "Unless another command is filling the spare volume there, `{}` frees its space",
            command(&["volumes", "wipe", &spare.id])
        ),
        None => "Choose another agent, or wipe a volume that `tepui volumes` lists".into(),
    };
    Err(failed(format!(
        "{} lacks free disk space for {}: it needs {}, and has {}. {advice}",
        agent.hostname,
        demand.app,
        mib(needed),
        mib(free)
    )))
}
