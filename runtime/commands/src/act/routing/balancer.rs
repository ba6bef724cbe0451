//! `tepui balancer`: the hosts whose agents run a load balancer.

use super::{HostWait, alerts, failed_with, write_json, write_problems, write_table};
use crate::act::Consent;
use crate::act::agents::{host_names, named_as_target, names_of_hosts};
use crate::act::setup;
use crate::act::steps::{advised, after, done, failed, until};
use crate::contexts::To;
use crate::failure::Failure;
use crate::list::{Only, Shown, refuse_before_subcommand};
use crate::session::{Session, encoded};
use crate::table::Cell;
use crate::text::{Tone, command};
use clap::{Args, Subcommand};
use serde_json::{Value, json};
use std::net::IpAddr;
use std::ops::ControlFlow;
use tepui_api::change::Change;
use tepui_api::change::setup::BalancerSettings;
use tepui_api::change::words::routing::BALANCER_EFFECTS;
use tepui_api::schedulers::network::{Balancers, MarkedHost};
use tepui_api::schedulers::{RoutingAlert, RoutingAlertKind};
use tepui_api::time::SECOND;
use tepui_api::view::AgentRow;

/// How long the reports of a load balancer that already runs may still describe its previous
/// settings, in milliseconds.
const RESTART: u64 = 6 * SECOND;

/// How long a load balancer must be registered without a problem, in milliseconds. It registers
/// before it opens its ports.
const STARTUP: u64 = 2 * SECOND;

/// Flags of `tepui balancer`.
#[derive(Clone, Debug, Args)]
pub struct Flags {
    #[command(subcommand)]
    verb: Option<Verb>,
    /// Print one JSON object per line.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    shown: Shown,
    #[command(flatten)]
    only: Only,
    #[command(flatten)]
    pub to: To,
}

#[derive(Clone, Debug, Subcommand)]
enum Verb {
    /// Run a load balancer on a host, and wait until it serves. It needs HAProxy 2.4 or later.
    ///
    /// The host may then view all apps, and read their certificates with the private keys. Repeat
    /// the command to replace the settings.
    Add(Add),
    /// Stop the load balancer on a host.
    Remove {
        /// The host's name, IP address or agent ID.
        #[arg(value_name = "AGENT")]
        host: String,
        #[command(flatten)]
        consent: Consent,
    },
}

#[derive(Clone, Debug, Args)]
struct Add {
    /// The host's name, IP address or agent ID.
    #[arg(value_name = "AGENT")]
    host: String,
    /// The address to listen on. :: means all IPv4 and IPv6 addresses, and 0.0.0.0 only those of
    /// IPv4 [default: ::].
    #[arg(long)]
    ip: Option<IpAddr>,
    /// The port for HTTP.
    #[arg(long = "http_port", value_name = "PORT", default_value_t = 80)]
    http_port: u16,
    /// The port for HTTPS.
    #[arg(long = "https_port", value_name = "PORT", default_value_t = 443)]
    https_port: u16,
    /// The addresses or subnets of load balancers in front of this one. Their X-Forwarded-Proto and
    /// X-Forwarded-For headers are trusted.
    #[arg(long = "trusted_proxies", value_name = "SUBNET", value_delimiter = ',')]
    trusted_proxies: Vec<String>,
    /// Refuse to replace the settings of an existing load balancer.
    #[arg(long = "only_new")]
    only_new: bool,
    #[command(flatten)]
    wait: HostWait,
    #[command(flatten)]
    consent: Consent,
}

pub fn run(session: &mut Session<'_, '_>, flags: &Flags) -> Result<(), Failure> {
    let Some(verb) = &flags.verb else {
        return flags
            .shown
            .list(session, flags.json, &["name"], &mut |session, as_json| {
                let mut all: Balancers = session.view("balancers")?;
                if flags.only != Only::default() {
                    let names = names_of_hosts(session);
                    flags
                        .only
                        .retain(&mut all.hosts, "load balancer on", |host, name| {
                            host.name == name
                                || names.get(&host.name).is_some_and(|own| own == name)
                        })?;
                    let hosts = &all.hosts;
                    all.balancers
                        .retain(|one| hosts.iter().any(|host| host.name == one.host()));
                }
                list(session, &all, as_json)
            });
    };
    refuse_before_subcommand(&flags.shown)?;
    refuse_before_subcommand(&flags.only)?;
    let all: Balancers = session.view("balancers")?;
    match verb {
        Verb::Add(flags) => add(session, &all, flags),
        Verb::Remove { host, consent } => remove(session, &all, host, *consent),
    }
}

/// The problems of load balancers that concern no single app.
fn host_alerts(session: &mut Session<'_, '_>) -> Result<Vec<RoutingAlert>, Failure> {
    let mut alerts = alerts(session)?;
    alerts.retain(|alert| alert.kind == RoutingAlertKind::Route && alert.app.is_none());
    Ok(alerts)
}

fn list(session: &mut Session<'_, '_>, all: &Balancers, as_json: bool) -> Result<(), Failure> {
    let state = |host: &MarkedHost| {
        if all.is_registered(&host.name) {
            Cell::from("running")
        } else {
            Cell::new("not running", Tone::Bad)
        }
    };
    if as_json {
        for host in &all.hosts {
            let mut json = json!(host);
            json["state"] = json!(state(host).text);
            write_json(session, &json)?;
        }
        return Ok(());
    }
    if all.hosts.is_empty() {
        session.hint(format_args!(
            "No host is marked as a load balancer. Mark one with: tepui balancer add HOST"
        ));
    } else {
        let names = host_names(session);
        let rows = all.hosts.iter().map(|host| {
            [
                Cell::from(names.get(&host.name).unwrap_or(&host.name)),
                state(host),
                Cell::from(host.addresses()),
                Cell::from(host.http_port.to_string()),
                Cell::from(host.https_port.to_string()),
                Cell::from(host.trusted_proxies.join(", ")),
            ]
        });
        let titles = ["HOST", "STATE", "IP", "HTTP", "HTTPS", "TRUSTED PROXIES"];
        write_table(session, titles, rows)?;
    }
    for one in &all.balancers {
        if all.hosts.iter().all(|host| host.name != one.host()) {
            let name = session.shown(&one.name);
            session.hint(format_args!("Also registered, but not marked: {name}"));
        }
        for note in &one.notes {
            let text = format!("On {}, {note}.", one.host());
            let text = session.shown(&text);
            session.hint(format_args!("{text}"));
        }
    }
    let mut problems = Vec::new();
    for alert in alerts(session)? {
        if alert.kind == RoutingAlertKind::Route {
            problems.push(match alert.app {
                Some(app) => format!("App {app}: {}", alert.text),
                None => alert.text,
            });
        }
    }
    write_problems(session, &problems)
}

/// The name and id under which an agent's host is marked, without settings. The id is that of its
/// certificate if it has one.
fn identify(session: &mut Session<'_, '_>, agent: &AgentRow) -> Result<BalancerSettings, Failure> {
    let path = format!("/slaves?slave_id={}", encoded(&agent.agent_id));
    let listed: Value = session.call(&path, None::<&()>)?;
    let mut agents = listed["slaves"].as_array().into_iter().flatten();
    let Some(found) = agents.find(|one| one["id"] == *agent.agent_id) else {
        return Err(failed(format!(
            "the agent on {} is not connected: start it, and try again",
            agent.hostname
        )));
    };
    let mut host = BalancerSettings {
        // Not the name in `agent`, to which the master may have appended the port.
        host: found["hostname"].as_str().unwrap_or_default().to_owned(),
        host_id: found["host_id"].as_str().map(str::to_owned),
        ..BalancerSettings::default()
    };
    if host.host_id.is_none() {
        host.agent_id = Some(agent.agent_id.to_string());
    }
    Ok(host)
}

fn add(session: &mut Session<'_, '_>, all: &Balancers, flags: &Add) -> Result<(), Failure> {
    let agent = named_as_target(session, &flags.host)?;
    let settings = BalancerSettings {
        ip: flags.ip.map(|ip| ip.to_string()),
        http_port: Some(flags.http_port),
        https_port: Some(flags.https_port),
        trusted_proxies: flags.trusted_proxies.clone(),
        only_new: flags.only_new,
        ..identify(session, &agent)?
    };
    let name = &settings.host;
    let change = Change::AddBalancer(settings.clone());
    let Some(preview) = setup::confirm(session, &change, flags.consent)? else {
        return Ok(());
    };
    let mut marked = all.hosts.iter();
    let is_new =
        !marked.any(|one| one.host_id == settings.host_id && one.agent_id == settings.agent_id);
    let mut of_others = host_alerts(session)?;
    if !is_new {
        of_others.retain(|alert| alert.balancer.as_ref() != Some(name));
    }
    let applied = setup::apply(session, &change, &preview.expect)?;
    if flags.wait.no_wait {
        return done(session, flags.consent, &applied.done);
    }
    let began = session.now();
    let end = after(session, flags.wait.timeout);
    let mut unregistered_at = began;
    let problems = until(session, end, |session| {
        let is_registered = session.view::<Balancers>("balancers")?.is_registered(name);
        let mut problems = host_alerts(session)?;
        problems.retain(|alert| of_others.iter().all(|other| other.text != alert.text));
        let is_current = is_new || session.now().since(began) >= RESTART;
        if !is_registered {
            unregistered_at = session.now();
        }
        let has_started = session.now().since(unregistered_at) >= STARTUP;
        if is_current && (has_started || !problems.is_empty()) {
            return Ok(ControlFlow::Break(problems));
        }
        let why = format!("The load balancer on {name} has not started yet.");
        Ok(ControlFlow::Continue(why))
    });
    let advice = "The host stays marked: see `tepui balancer`";
    let problems = problems.map_err(|failure| advised(&failure, advice))?;
    if !problems.is_empty() {
        let undo = command(&["balancer", "remove", name]);
        let summary = format!(
            "{name} is marked, but its load balancer has a problem. It retries automatically, \
             until you run `{undo}`."
        );
        let texts: Vec<String> = problems.into_iter().map(|alert| alert.text).collect();
        return Err(failed_with(&summary, &texts));
    }
    let mut text = format!(
        "The load balancer on {name} listens on port {} for HTTP and port {} for HTTPS.",
        flags.http_port, flags.https_port
    );
    // Without a prompt, the user has not seen which settings were reset.
    for reset in preview.effects.iter().skip(BALANCER_EFFECTS) {
        text += &format!(" {reset}");
    }
    done(session, flags.consent, &text)
}

fn remove(
    session: &mut Session<'_, '_>,
    all: &Balancers,
    given: &str,
    consent: Consent,
) -> Result<(), Failure> {
    let mut host = given.to_owned();
    // Try the stored names first, because the host's agent may be gone.
    if !all.hosts.iter().any(|marked| marked.is_named(given)) {
        let agent = named_as_target(session, given)?;
        host = identify(session, &agent)?.host;
    }
    setup::make(session, &Change::RemoveBalancer { host }, consent)
}
