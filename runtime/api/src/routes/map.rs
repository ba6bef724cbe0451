use crate::answer::{Context, Refusal, Stop};
use crate::view::{self, AgentRow, Map};

/// The map's data, for the script that draws large clusters.
pub fn data(context: &Context<'_>) -> Result<Map, Stop> {
    Ok(view::map(context.cluster, context.parameters.get("group")))
}

/// Looks up the agent at a position in the map.
pub fn agent(context: &Context<'_>) -> Result<AgentRow, Stop> {
    let [by, group, index] = ["by", "group", "index"].map(|name| context.parameters.get(name));
    let index = index
        .parse()
        .map_err(|_| Refusal::Invalid("index is not a number".to_string()))?;
    let agent = view::agent_at(context.cluster, by, group, index);
    let gone = || Refusal::NotFound("No agent is there.".to_string(), String::new());
    Ok(agent.ok_or_else(gone)?)
}
