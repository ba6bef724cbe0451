//! Formats values for the checkers' messages.

use std::fmt::Display;
use tepui_core_master::registry::AgentStanding;

pub(super) fn or_none(value: Option<impl Display>) -> String {
    value.map_or_else(|| "none".into(), |value| value.to_string())
}

pub(super) const fn word_for(standing: AgentStanding) -> &'static str {
    match standing {
        AgentStanding::Admitted => "admitted",
        AgentStanding::Unreachable(_) => "unreachable",
        AgentStanding::Gone(_) => "gone",
        AgentStanding::Removed => "removed",
        AgentStanding::Unknown => "unknown",
    }
}
