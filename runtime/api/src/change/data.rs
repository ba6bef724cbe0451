//! What the changes that start an operation have in common.

use super::Change;
use crate::answer::Refusal;
use crate::model::{AgentState, Cluster};
use crate::query::start;
use serde::{Deserialize, Serialize};
use serde_json::json;
use std::hash::{DefaultHasher, Hash, Hasher};
use tepui_core::procedure::{Kind, ProcedureId};

/// A named volume that a conversion creates.
#[derive(Clone, Debug, Hash, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct NewVolume {
    /// The full name, such as `/shop/data`.
    pub volume: String,
    /// The path of the app's volume that has the data. Needed if the app has several.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub path: Option<String>,
}

impl Change {
    /// Gives the operation that this change starts an id, unless it has one. The same change gets
    /// the same id from the same `seed`.
    pub fn name_operation(&mut self, seed: &impl Hash) {
        let mut hasher = DefaultHasher::new();
        (seed, json!(self).to_string()).hash(&mut hasher);
        let (kind, id) = match self {
            Change::MoveVolume { id, .. } => (Kind::Move, id),
            Change::RestoreVolume { id, .. } => (Kind::Restore, id),
            Change::ImportVolume { id, .. } => (Kind::Import, id),
            Change::ConvertVolume { id, .. } => (Kind::Convert, id),
            Change::TestRestore { id, .. } => (Kind::TestRestore, id),
            _ => return,
        };
        id.get_or_insert_with(|| ProcedureId::of(kind, hasher.finish() as u32).to_string());
    }

    /// The id of the operation that this change starts, if it has one.
    #[must_use]
    pub fn operation_id(&self) -> Option<&str> {
        match self {
            Change::MoveVolume { id, .. }
            | Change::RestoreVolume { id, .. }
            | Change::ImportVolume { id, .. }
            | Change::ConvertVolume { id, .. }
            | Change::TestRestore { id, .. } => id.as_deref(),
            _ => None,
        }
    }

    /// Replaces the name of the agent that gets a volume by its id. Only the masters have all names
    /// of an agent.
    pub(crate) fn resolve_agent(&mut self, cluster: &Cluster) -> Result<(), Refusal> {
        if let Change::MoveVolume { agent, .. }
        | Change::RestoreVolume {
            agent: Some(agent), ..
        }
        | Change::ImportVolume {
            agent: Some(agent), ..
        } = self
        {
            *agent = agent_id(cluster, agent)?;
        }
        Ok(())
    }
}

/// Resolves an agent's id, or the name or address of an agent that is not gone.
fn agent_id(cluster: &Cluster, name: &str) -> Result<String, Refusal> {
    if cluster.agent(name).is_some() {
        return Ok(name.to_string());
    }
    let mut found = Vec::from_iter(cluster.agents().values().filter(|agent| {
        let names = [cluster.name(&agent.id), &agent.hostname, &agent.address];
        agent.state != AgentState::Gone && names.iter().any(|own| ***own == *name)
    }));
    // A host that has joined under a new id is also listed under its old one.
    if found.len() > 1 {
        found.retain(|agent| agent.state == AgentState::InUse);
    }
    match found[..] {
        [agent] => Ok(agent.id.to_string()),
        _ => {
            let text = format!("No single agent is named {}.", start(name, 100));
            let next = "See the list of agents.".to_string();
            Err(Refusal::NotFound(text, next))
        }
    }
}
