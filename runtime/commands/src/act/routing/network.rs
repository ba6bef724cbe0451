//! `tepui network`: the network that connects containers on all hosts.

use super::{HostWait, failed_with, write_json, write_problems, write_table};
use crate::act::Consent;
use crate::act::agents::{host_names, names_of_hosts};
use crate::act::setup;
use crate::act::steps::{advised, after, done, until};
use crate::contexts::To;
use crate::failure::Failure;
use crate::list::{ListRequest, first};
use crate::session::Session;
use crate::table::Cell;
use crate::text::{Tone, counted, plain};
use clap::{Args, Subcommand};
use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::time::Duration;
use tepui_api::change::Change;
use tepui_api::change::setup::NetworkSettings;
use tepui_api::query::LIMIT_MAX;
use tepui_api::schedulers::network::Network;
use tepui_api::time::SECOND;
use tepui_api::view::AgentRow;
use tepui_network::Subnet;
use tepui_security::api::some_of;

/// How long the hosts' reports must stay the same to count, in milliseconds. A host reports a
/// problem only after it has got its subnet, and has tried to use it.
const SETTLE: u64 = 3 * SECOND;

/// The same for several hosts, which also have to probe each other.
const SETTLE_WITH_PEERS: u64 = 6 * SECOND;

const UNENCRYPTED: &str = "VXLAN neither encrypts nor authenticates packets. Allow its UDP port \
                           only between the cluster's hosts, on a network that you trust.";

const VXLAN_CHOICE: &str = "If hosts lack WireGuard and share a network that you trust, you can \
                            choose VXLAN, which is unencrypted: tepui network enable --tunnel \
                            vxlan";

/// Flags of `tepui network`.
#[derive(Clone, Debug, Args)]
pub struct Flags {
    #[command(subcommand)]
    verb: Option<Verb>,
    /// Print one JSON object.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    pub to: To,
}

#[derive(Clone, Debug, Subcommand)]
enum Verb {
    /// Enable the network or change its settings, and wait until the hosts have joined.
    ///
    /// Omitted settings keep their current value. If a host cannot join, the command exits with
    /// code 1, and the network stays enabled on the others.
    Enable(Enable),
    /// Disable the network. This is refused while an app uses it.
    Disable {
        #[command(flatten)]
        consent: Consent,
    },
    /// Free the subnet of a host that has left the cluster.
    Forget {
        /// The host's name, address or subnet, as `tepui network` lists it.
        #[arg(value_name = "AGENT")]
        host: String,
        #[command(flatten)]
        consent: Consent,
    },
}

#[derive(Clone, Debug, Args)]
struct Enable {
    /// How packets travel between hosts. VXLAN is unencrypted [default: wireguard].
    #[arg(long, value_parser = ["wireguard", "vxlan"])]
    tunnel: Option<String>,
    /// The network's addresses, from a /12 to a /22 [default: 10.60.0.0/14].
    #[arg(long)]
    subnet: Option<Subnet>,
    /// The tunnel's UDP port on every host [default: 51871 for WireGuard, 4793 for VXLAN].
    #[arg(long)]
    port: Option<u16>,
    /// The largest packet inside the network, in bytes [default: 1370].
    #[arg(long)]
    mtu: Option<u16>,
    #[command(flatten)]
    wait: HostWait,
    #[command(flatten)]
    consent: Consent,
}

/// The names of those `agents` whose hosts do not report to the scheduler.
fn missing_hosts(network: &Network, agents: &[AgentRow]) -> Vec<String> {
    let polling = network.hosts.iter().filter(|host| host.polling);
    let ids: BTreeSet<&str> = polling.map(|host| host.agent_id.as_str()).collect();
    let missing = agents.iter().filter(|one| !ids.contains(&*one.agent_id));
    missing.map(|agent| agent.hostname.to_string()).collect()
}

pub fn run(session: &mut Session<'_, '_>, flags: &Flags) -> Result<(), Failure> {
    let network: Network = session.view("network")?;
    match &flags.verb {
        None if flags.json => write_json(session, &network),
        None => show(session, &network),
        Some(Verb::Enable(flags)) => enable(session, flags),
        Some(Verb::Disable { consent }) if !network.enabled => {
            let text = "The cluster network is already disabled.";
            done(session, *consent, text)
        }
        Some(Verb::Disable { consent }) => {
            setup::make(session, &Change::DisableNetwork {}, *consent)
        }
        Some(Verb::Forget { host, consent }) => forget(session, &network, host, *consent),
    }
}

fn forget(
    session: &mut Session<'_, '_>,
    network: &Network,
    given: &str,
    consent: Consent,
) -> Result<(), Failure> {
    // The scheduler does not have the names that hosts got when they joined a secure cluster.
    let names = names_of_hosts(session);
    let mut all = network.hosts.iter();
    let named = all.find(|one| names.get(&one.agent_id).is_some_and(|name| name == given));
    let host = named.map_or(given, |one| &one.subnet).to_owned();
    let change = Change::ForgetHost { host };
    let Some(preview) = setup::confirm(session, &change, consent)? else {
        return Ok(());
    };
    setup::apply(session, &change, &preview.expect)?;
    let text = format!("Took {given} off the cluster network.");
    done(session, consent, &text)
}

fn show(session: &mut Session<'_, '_>, network: &Network) -> Result<(), Failure> {
    if !network.enabled {
        return session.say(format_args!(
            "The cluster network is disabled. Enable it with: tepui network enable"
        ));
    }
    let settings = network.settings();
    session.say(format_args!(
        "The cluster network is enabled: {}.",
        plain(&settings)
    ))?;
    write_problems(session, &network.problems)?;
    session.say(format_args!(""))?;
    let names = host_names(session);
    let hosts = network.hosts.iter().map(|host| {
        let state = match (host.polling, &host.problem) {
            (false, _) => Cell::new("not reporting", Tone::Unseen),
            (true, Some(_)) => Cell::new("failed", Tone::Bad),
            (true, None) => Cell::from("joined"),
        };
        [
            Cell::from(names.get(&host.agent_id).unwrap_or(&host.name)),
            state,
            Cell::from(&host.address),
            Cell::from(&host.subnet),
            Cell::from(host.instances.to_string()),
        ]
    });
    let titles = ["HOST", "STATE", "ADDRESS", "SUBNET", "INSTANCES"];
    write_table(session, titles, hosts)?;
    if network.apps.is_empty() {
        session.hint(format_args!(
            "No app uses it yet. Add this to a definition: networks: [{{mode: container}}]"
        ));
        return Ok(());
    }
    session.say(format_args!(""))?;
    let apps = network.apps.iter().map(|app| {
        [
            Cell::from(&app.id),
            Cell::from(&app.name),
            Cell::from(&app.address),
            Cell::from(format!("{} of {}", app.ready, app.instances)),
            Cell::from(app.allow_from.join(", ")),
        ]
    });
    let titles = ["APP", "NAME", "ADDRESS", "READY", "ALLOWS"];
    write_table(session, titles, apps)
}

/// The agents that are connected to the leader.
fn connected_agents(session: &mut Session<'_, '_>) -> Result<Vec<AgentRow>, Failure> {
    let request = ListRequest::first("-state:gone -state:away -state:down", LIMIT_MAX);
    Ok(first(session, "agents", &request)?.0)
}

fn enable(session: &mut Session<'_, '_>, flags: &Enable) -> Result<(), Failure> {
    let change = Change::EnableNetwork(NetworkSettings {
        tunnel: flags.tunnel.clone(),
        subnet: flags.subnet.map(|subnet| subnet.to_string()),
        port: flags.port,
        mtu: flags.mtu,
    });
    let Some(preview) = setup::confirm(session, &change, flags.consent)? else {
        return Ok(());
    };
    setup::apply(session, &change, &preview.expect)?;
    let network: Network = session.view("network")?;
    if !network.is_wireguard() {
        session.hint(format_args!("{UNENCRYPTED}"));
    }
    let mut text = format!("The cluster network is enabled: {}.", network.settings());
    if !flags.wait.no_wait {
        let network = until_settled(session, flags.wait.timeout)?;
        let joined = verdict(&network)?;
        text += &format!(" {} joined.", counted(joined, "hosts"));
    }
    done(session, flags.consent, &text)
}

/// Waits until every connected agent reports, and the problems have stopped changing.
fn until_settled(session: &mut Session<'_, '_>, timeout: Duration) -> Result<Network, Failure> {
    let end = after(session, timeout);
    let mut progress = String::new();
    let mut problems = Vec::new();
    let mut unchanged_since = session.now();
    let settled = until(session, end, |session| {
        let agents = connected_agents(session)?;
        let network: Network = session.view("network")?;
        let missing = missing_hosts(&network, &agents);
        let count = agents.len() - missing.len();
        let line = format!("{count} of {} reported.", counted(agents.len(), "hosts"));
        if line != progress || network.problems != problems {
            unchanged_since = session.now();
            problems.clone_from(&network.problems);
        }
        if line != progress {
            session.hint(format_args!("{line}"));
            progress = line;
        }
        if !missing.is_empty() {
            return Ok(ControlFlow::Continue(format!(
                "No report from {}. Check that the agent there can reach the app scheduler's port.",
                some_of(&missing)
            )));
        }
        let settle = match agents.len() {
            0 | 1 => SETTLE,
            _ => SETTLE_WITH_PEERS,
        };
        let now = session.now();
        if now.since(unchanged_since) >= settle || now >= end {
            return Ok(ControlFlow::Break(network));
        }
        let why = "Checking that the hosts reach each other.";
        Ok(ControlFlow::Continue(why.into()))
    });
    settled.map_err(|failure| {
        let mut failure = advised(&failure, "The network stays enabled: see `tepui network`");
        for problem in &problems {
            failure.message += &format!("\n  {}", plain(problem));
        }
        failure
    })
}

/// Returns the number of hosts that have joined, or fails with the problems of the others.
fn verdict(network: &Network) -> Result<usize, Failure> {
    if network.problems.is_empty() {
        return Ok(network.hosts.iter().filter(|host| host.polling).count());
    }
    let summary = "the cluster network is enabled, but does not work on all hosts. They retry \
                   automatically, and `tepui network` shows their state.";
    let mut failure = failed_with(summary, &network.problems);
    let has_failed_host = network.hosts.iter().any(|host| host.problem.is_some());
    let names_vxlan = failure.message.contains("--tunnel vxlan");
    if network.is_wireguard() && has_failed_host && !names_vxlan {
        failure.message += &format!("\n{VXLAN_CHOICE}");
    }
    Err(failure)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn network(tunnel: &str, problem: Option<&str>) -> Network {
        let json = json!({
            "enabled": true, "tunnel": tunnel, "problems": Vec::from_iter(problem),
            "hosts": [
                { "name": "a", "polling": true, "problem": problem },
                { "name": "removed", "polling": false },
            ],
        });
        serde_json::from_value(json).unwrap()
    }

    #[test]
    fn a_host_that_cannot_join_fails_the_command_and_vxlan_is_only_named() {
        assert_eq!(verdict(&network("wireguard", None)), Ok(1));
        let failure = verdict(&network("wireguard", Some("wg is missing\x1b"))).unwrap_err();
        assert!(failure.message.contains("\n  wg is missing"));
        assert!(!failure.message.contains('\x1b'));
        assert!(failure.message.ends_with("enable --tunnel vxlan"));
        let failure = verdict(&network("vxlan", Some("nft is missing"))).unwrap_err();
        assert!(!failure.message.contains("--tunnel"));
    }
}
