//! Finds a host of a secure cluster, with its agents and its master.

use crate::failure::{Failure, code};
use crate::find::short;
use crate::list::{ListRequest, path};
use crate::session::Session;
use serde::Deserialize;
use std::collections::HashMap;
use tepui_api::act::operations::removal::{Member, master_of, name_of};
use tepui_api::model::{AgentState, host_alone};
use tepui_api::query::LIMIT_MAX;
use tepui_api::view::{AgentRow, List};
use tepui_security::api::{self, ListedHost};

pub fn members(session: &mut Session<'_, '_>) -> Result<Vec<Member>, Failure> {
    #[derive(Deserialize)]
    struct Masters {
        masters: Vec<Member>,
    }
    Ok(session.call::<Masters>("/masters", None::<&()>)?.masters)
}

/// A host, and what is left of it in the cluster.
#[derive(Debug)]
pub struct Machine {
    pub host: ListedHost,
    /// The host's agents that are not marked gone.
    pub agents: Vec<AgentRow>,
    /// Whether the leader lists any agent of the host, even one that is marked gone.
    pub had_agent: bool,
    /// The host's master, unless it was removed.
    pub member: Option<Member>,
}

impl Machine {
    /// The host's name, or else its address.
    pub fn name(&self) -> &str {
        name_of(&self.host)
    }

    pub fn is_removed(&self) -> bool {
        self.host.revoked.is_some() && self.agents.is_empty() && self.member.is_none()
    }

    fn describe(&self) -> String {
        let mut parts = vec![short(&self.host.names.join(","))];
        let states = self.agents.iter().map(|agent| agent.state.names()[0]);
        parts.extend(states.map(|state| format!("agent {state}")));
        parts.extend(self.member.as_ref().map(|one| format!("master {}", one.id)));
        parts.extend(self.host.revoked.map(|_| String::from("revoked")));
        format!("\n  {}  {}", self.host.id, parts.join(", "))
    }
}

/// All agents, by the id of their host.
fn agents_by_host(
    session: &mut Session<'_, '_>,
) -> Result<HashMap<String, Vec<AgentRow>>, Failure> {
    let mut by_host: HashMap<String, Vec<AgentRow>> = HashMap::new();
    let mut after = None;
    loop {
        let asked = ListRequest {
            after: after.as_deref(),
            ..ListRequest::first("", LIMIT_MAX)
        };
        let page: List<AgentRow> = session.view(&path("agents", &asked))?;
        for agent in page.items {
            if let Some(id) = agent.host_id.clone() {
                by_host.entry(id).or_default().push(agent);
            }
        }
        after = page.next;
        if after.is_none() {
            return Ok(by_host);
        }
    }
}

/// The id, names and addresses of a host, and those of its agents.
fn is_called(host: &ListedHost, agents: &[AgentRow], wanted: &str) -> bool {
    let alone = host_alone(wanted);
    let is_agent = |agent: &AgentRow| {
        *agent.agent_id == *wanted || host_alone(&agent.hostname).eq_ignore_ascii_case(alone)
    };
    host.id == wanted
        || host.names.iter().any(|one| one.eq_ignore_ascii_case(alone))
        || agents.iter().any(is_agent)
}

/// Finds the host with this name, address or id. A removed host is returned only if no other host
/// matches, so it never makes a name ambiguous.
pub fn machine(
    session: &mut Session<'_, '_>,
    members: &[Member],
    wanted: &str,
) -> Result<Machine, Failure> {
    let hosts: Vec<ListedHost> = session.call(api::HOSTS, None::<&()>)?;
    if hosts.is_empty() {
        let text = "only a secure cluster has a list of hosts. Use `tepui drain`, `tepui \
                    mark-gone` and `tepui masters remove`";
        return Err(Failure::new(code::FAILED, text));
    }
    let mut by_host = agents_by_host(session)?;
    let mut found = Vec::new();
    for host in &hosts {
        let mut agents = by_host.remove(&host.id).unwrap_or_default();
        if !is_called(host, &agents, wanted) {
            continue;
        }
        let had_agent = !agents.is_empty();
        agents.retain(|agent| agent.state != AgentState::Gone);
        found.push(Machine {
            host: host.clone(),
            agents,
            had_agent,
            member: master_of(host, &hosts, members).cloned(),
        });
    }
    choose(found, wanted)
}

fn choose(mut found: Vec<Machine>, wanted: &str) -> Result<Machine, Failure> {
    if !found.iter().all(Machine::is_removed) {
        found.retain(|machine| !machine.is_removed());
        if found.len() > 1 {
            let lines: String = found.iter().take(10).map(Machine::describe).collect();
            let text = format!("{} matches several hosts. Use an id:{lines}", short(wanted));
            return Err(Failure::missing(text));
        }
    }
    let latest = found.into_iter().max_by_key(|one| one.host.revoked);
    latest.ok_or_else(|| crate::find::nothing("host", "hosts", wanted))
}
