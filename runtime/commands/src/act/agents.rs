//! Commands that change agents: `drain`, `deactivate`, `reactivate` and `mark-gone`.

use super::moves::drain::DrainRequest;
use super::{Consent, change};
use crate::changes::Changes;
use crate::contexts::To;
use crate::failure::{Failure, code};
use crate::find::{Lookup, exact, exactly_one, several, short};
use crate::list::{ListRequest, first, span, term};
use crate::session::{Session, encoded};
use crate::show::agents::FINDER;
use crate::text::counted;
use clap::Args;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;
use tepui_api::act::Act;
use tepui_api::model::AgentState;
use tepui_api::query::LIMIT_MAX;
use tepui_api::view::{AgentDetail, AgentRow};

/// The maximum number of agents on one host that are examined to find the one with a given port.
const SAME_HOST: usize = 100;

/// The names of hosts, by the ids and by the hostnames of their agents. Empty for a user who may
/// not list the agents.
pub(super) fn names_of_hosts(session: &mut Session<'_, '_>) -> BTreeMap<String, String> {
    // A replaced host has passed its name on.
    let asked = ListRequest::first("-state:gone", LIMIT_MAX);
    let (agents, _) = first::<AgentRow>(session, "agents", &asked).unwrap_or_default();
    let mut names = BTreeMap::new();
    for agent in agents {
        if let Some(name) = &agent.name {
            names.insert(agent.agent_id.to_string(), name.to_string());
            // The master appends the port to a hostname that several agents have had.
            let hostname = agent.hostname.rsplit_once(':').map(|(start, _)| start);
            for key in [Some(&*agent.hostname), hostname].into_iter().flatten() {
                names.insert(key.to_owned(), name.to_string());
            }
        }
    }
    names
}

/// [`names_of_hosts`] for a table on a terminal. Scripts get addresses.
pub(super) fn host_names(session: &mut Session<'_, '_>) -> BTreeMap<String, String> {
    match session.around.screen {
        Some(_) => names_of_hosts(session),
        None => BTreeMap::new(),
    }
}

/// Flags of commands that change agents.
#[derive(Clone, Debug, Default, Args)]
pub struct Agents {
    /// The agents, each as its host's name, an IP address, host:port or a full ID.
    #[arg(required = true, value_name = "AGENT")]
    agents: Vec<String>,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    pub to: To,
}

/// Flags of `tepui drain`.
#[derive(Clone, Debug, Default, Args)]
#[command(group = clap::ArgGroup::new("waits").multiple(true))]
pub struct Drain {
    /// How long each task may take to stop [default: the task's own grace period].
    #[arg(long, value_name = "TIME", value_parser = span)]
    grace: Option<Duration>,
    /// Mark the agents gone once they are drained. Their hosts rejoin only as new agents, which
    /// stay deactivated until `tepui reactivate`.
    #[arg(long)]
    mark_gone: bool,
    /// Wait until the agents are drained.
    #[arg(short, long, group = "waits")]
    wait: bool,
    /// Move the tasks of apps first: stop each task only after its replacement is ready on another
    /// agent.
    #[arg(long, group = "waits")]
    start_first: bool,
    /// Stop waiting after this time and exit with code 124. The drain continues. With
    /// --start-first, this also limits the time for the moves (default 10m), after which no more
    /// tasks are stopped.
    #[arg(long, value_name = "TIME", value_parser = span, requires = "waits")]
    timeout: Option<Duration>,
    #[command(flatten)]
    agents: Agents,
}

impl Drain {
    pub fn to(&self) -> &To {
        &self.agents.to
    }
}

fn found(session: &mut Session<'_, '_>, names: &[String]) -> Result<Vec<AgentRow>, Failure> {
    names.iter().map(|name| named(session, name)).collect()
}

/// Resolves the name of an agent that a command changes.
pub fn named(session: &mut Session<'_, '_>, name: &str) -> Result<AgentRow, Failure> {
    if let Some((host, port)) = name.rsplit_once(':')
        && matches!(exact(session, FINDER, name, None)?, Lookup::Nothing)
        && let Some(agent) = at_address(session, host, port)?
    {
        return Ok(agent);
    }
    if let Ok(ip) = name.parse::<IpAddr>()
        && matches!(exact(session, FINDER, name, None)?, Lookup::Nothing)
    {
        let mut agents = at_ip(session, ip)?;
        match agents.len() {
            0 => {}
            1 => return Ok(agents.remove(0)),
            total => return Err(several(FINDER, name, &agents, total, session.now())),
        }
    }
    exactly_one(session, FINDER, name)
}

/// Resolves the name of a destination agent. A host that rejoined under a new id is also listed
/// under its old id, so the only active agent with this name is preferred.
pub fn named_as_target(session: &mut Session<'_, '_>, name: &str) -> Result<AgentRow, Failure> {
    let mut agents = match (exact(session, FINDER, name, None)?, name.parse::<IpAddr>()) {
        (Lookup::One(agent), _) => return Ok(agent),
        (Lookup::Several(agents, _), _) => agents,
        (Lookup::Nothing, Ok(ip)) => at_ip(session, ip)?,
        (Lookup::Nothing, Err(_)) => Vec::new(),
    };
    agents.retain(|agent| agent.state == AgentState::InUse);
    match agents.len() {
        1 => Ok(agents.remove(0)),
        _ => named(session, name),
    }
}

/// Returns the agents whose host name or address is this IP. Agents that are marked gone are
/// excluded.
fn at_ip(session: &mut Session<'_, '_>, ip: IpAddr) -> Result<Vec<AgentRow>, Failure> {
    let has_ip = |place: &str| {
        let host = place.rsplit_once(':').map_or("", |(host, _)| host);
        host.trim_matches(['[', ']']).parse::<IpAddr>() == Ok(ip)
    };
    let mut found: Vec<AgentRow> = Vec::new();
    for field in ["agent", "address"] {
        // Filters match substrings, so 10.0.0.3 also matches 110.0.0.3.
        let filter = format!("{} -state:gone", term(field, ':', &format!("{ip}:")));
        let (agents, _) =
            first::<AgentRow>(session, "agents", &ListRequest::first(&filter, SAME_HOST))?;
        for agent in agents {
            let detail: AgentDetail =
                session.view(&format!("agents/{}", encoded(&agent.agent_id)))?;
            let is_new = found.iter().all(|other| other.agent_id != agent.agent_id);
            if is_new && (has_ip(&agent.hostname) || has_ip(&detail.address)) {
                found.push(agent);
            }
        }
    }
    Ok(found)
}

/// Returns the only agent at this host and port. The host is a name or an IP. Agents that are
/// marked gone are excluded.
fn at_address(
    session: &mut Session<'_, '_>,
    host: &str,
    port: &str,
) -> Result<Option<AgentRow>, Failure> {
    let filter = format!("{} -state:gone", term("address", ':', &format!(":{port}")));
    let filters = [
        format!("{} {filter}", term("agent", '=', host)),
        format!("{} {filter}", term("address", ':', &format!("{host}:"))),
    ];
    for filter in filters {
        let asked = ListRequest::first(&filter, SAME_HOST);
        let (agents, _) = first::<AgentRow>(session, "agents", &asked)?;
        let mut found = None;
        for agent in agents {
            // Fetch the agent's address and compare it exactly, because the filter matches
            // substrings: port 5051 also matches 50510.
            let path = format!("agents/{}", encoded(&agent.agent_id));
            let detail: AgentDetail = session.view(&path)?;
            let is_here = detail.address.rsplit_once(':').is_some_and(|(ip, own)| {
                own == port && (ip == host || agent.hostname.eq_ignore_ascii_case(host))
            });
            if is_here && found.replace(agent).is_some() {
                return Ok(None);
            }
        }
        if found.is_some() {
            return Ok(found);
        }
    }
    Ok(None)
}

fn ids(agents: &[AgentRow]) -> Vec<String> {
    agents
        .iter()
        .map(|agent| agent.agent_id.to_string())
        .collect()
}

/// Applies the same change to every agent named on the command line.
pub fn each(
    session: &mut Session<'_, '_>,
    flags: &Agents,
    act: fn(Vec<String>) -> Act,
) -> Result<(), Failure> {
    let agents = found(session, &flags.agents)?;
    change(session, &act(ids(&agents)), flags.consent).map(drop)
}

pub fn drain(session: &mut Session<'_, '_>, flags: &Drain) -> Result<(), Failure> {
    let agents = found(session, &flags.agents.agents)?;
    let request = DrainRequest {
        agents: ids(&agents),
        grace: flags.grace,
        mark_gone: flags.mark_gone,
        start_first: flags.start_first,
        timeout: flags.timeout,
        consent: flags.agents.consent,
    };
    match request.run(session)? {
        Some(used) if flags.wait => wait(session, agents, flags.timeout, used),
        _ => Ok(()),
    }
}

/// Waits until the agents are drained, and reports how many tasks are left.
fn wait(
    session: &mut Session<'_, '_>,
    mut agents: Vec<AgentRow>,
    timeout: Option<Duration>,
    used: Duration,
) -> Result<(), Failure> {
    let left = timeout.map(|timeout| timeout.saturating_sub(used));
    let mut changes = Changes::new(session, left);
    // A caught signal does not end a read of the event stream.
    changes.polls = true;
    // The leader takes a moment to start the drain. Until then, the agent still shows as in use.
    let mut has_begun = vec![false; agents.len()];
    loop {
        // Reset the position, so that the event stream starts from the first response read below
        // and no later change is missed.
        changes.at = None;
        for (agent, has_begun) in agents.iter_mut().zip(&mut has_begun) {
            if is_drained(agent.state) {
                continue;
            }
            let path = format!("agents/{}", encoded(&agent.agent_id));
            match session.view::<AgentDetail>(&path) {
                Ok(newest) => {
                    changes.at.get_or_insert_with(|| newest.at.to_string());
                    *has_begun |= newest.row.state == AgentState::Draining;
                    report(session, agent, &newest.row, *has_begun)?;
                    *agent = newest.row;
                }
                Err(failure) => changes.excuse(session, failure)?,
            }
        }
        if agents.iter().all(|agent| is_drained(agent.state)) {
            return Ok(());
        }
        changes.wait(session)?;
        if session.around.world.interrupts() > 0 {
            let code = session.around.world.interrupt_code();
            return Err(Failure::new(code, "interrupted. The drain continues"));
        }
    }
}

/// Prints the progress of an agent that is being drained.
fn report(
    session: &mut Session<'_, '_>,
    before: &AgentRow,
    now: &AgentRow,
    has_begun: bool,
) -> Result<(), Failure> {
    let host = short(now.shown());
    if matches!(
        now.state,
        AgentState::InUse | AgentState::DiskFull | AgentState::Unlisted
    ) && has_begun
    {
        let text = format!("{host} is in use again: its drain was cancelled");
        return Err(Failure::new(code::FAILED, text));
    }
    let at = session.now().clock();
    if is_drained(now.state) {
        session.say(format_args!("{at} {host} is drained"))?;
    } else if now.tasks == 0 && before.tasks > 0 {
        session.say(format_args!(
            "{at} {host}: all tasks have stopped. The drain completes when their schedulers \
             acknowledge this; `tepui frameworks` shows which are disconnected"
        ))?;
    } else if now.tasks != before.tasks {
        session.say(format_args!(
            "{at} {host}: {} left",
            counted(now.tasks as usize, "tasks")
        ))?;
    }
    Ok(session.around.out.flush()?)
}

fn is_drained(state: AgentState) -> bool {
    matches!(
        state,
        AgentState::Drained | AgentState::Gone | AgentState::Down
    )
}
