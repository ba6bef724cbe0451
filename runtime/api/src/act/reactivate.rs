//! Previews a reactivation, whose effect depends on the state of each agent.

use super::preview::named;
use crate::model::{Agent, AgentState};
use std::collections::BTreeMap;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Effect {
    Reactivated,
    /// The agent is away, and its state does not show whether it is deactivated.
    Later,
    NotDeactivated,
    StillDraining,
    Gone,
}

impl Effect {
    const fn on(agent: &Agent) -> Effect {
        match agent.state {
            AgentState::Drained | AgentState::Deactivated => Effect::Reactivated,
            AgentState::Down
            | AgentState::Disconnected
            | AgentState::Missing
            | AgentState::Unreachable => Effect::Later,
            AgentState::InUse | AgentState::DiskFull | AgentState::Unlisted => {
                Effect::NotDeactivated
            }
            AgentState::Draining => Effect::StillDraining,
            AgentState::Gone => Effect::Gone,
        }
    }

    fn in_words(self, hosts: &str) -> String {
        let why = match self {
            Effect::Reactivated => return format!("Tasks can start on {hosts} again."),
            Effect::Later => return format!("No task starts on {hosts} until the host is back."),
            Effect::NotDeactivated => "only a drained or deactivated agent can be",
            Effect::StillDraining => "a drain is stopping the tasks there. Wait until it has ended",
            Effect::Gone => "an agent that is marked gone never returns",
        };
        format!("{hosts} cannot be reactivated: {why}.")
    }
}

/// Why the master would refuse to reactivate each of these agents. `None` if it accepts any.
pub(crate) fn refusal(agents: &[&Agent]) -> Option<String> {
    let is_accepted = |agent| matches!(Effect::on(agent), Effect::Reactivated | Effect::Later);
    (!agents.iter().copied().any(is_accepted)).then(|| effects(agents).join(" "))
}

pub(super) fn effects(agents: &[&Agent]) -> Vec<String> {
    let mut hosts: BTreeMap<Effect, Vec<&str>> = BTreeMap::new();
    for agent in agents {
        let same = hosts.entry(Effect::on(agent)).or_default();
        same.push(&agent.hostname);
    }
    let sentences = hosts
        .iter()
        .map(|(effect, hosts)| effect.in_words(&named(hosts, "agents")));
    sentences.collect()
}
