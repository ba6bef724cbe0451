//! Converts the agent's records to messages of the v1 API.

use super::model::message;
use serde_json::Value;
use tepui_core::agent::Drain;
use tepui_core::ids::AgentId;
use tepui_core::model::AgentInfo;
use tepui_core::resources::Resources;
use tepui_mesos::convert::resources::{self, Form};
use tepui_mesos::convert::{agent, ids, time};
use tepui_mesos::v1;

/// Resources in the JSON format of Mesos' classic endpoints, such as `/state`.
#[must_use]
pub fn resources_in_old_form(resources: &Resources) -> Value {
    let list = resources::to_v1(resources, Form::Both);
    list.iter().map(message).collect()
}

/// The agent's description, with its id once the agent is registered.
#[must_use]
pub fn agent(info: &AgentInfo, id: Option<&AgentId>) -> v1::AgentInfo {
    let mut shown = agent::to_v1(info);
    shown.id = id.map(ids::agent_id_to_v1);
    shown
}

/// Converts the settings of the agent's drain to Mesos' v1 `DrainConfig`.
#[must_use]
pub fn drain_config(drain: &Drain) -> v1::DrainConfig {
    let grace = drain.config.max_grace_period;
    v1::DrainConfig {
        max_grace_period: grace.map(time::duration_to_v1),
        mark_gone: Some(drain.config.mark_gone),
    }
}
