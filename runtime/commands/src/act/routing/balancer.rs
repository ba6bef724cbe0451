//! `tepui balancer`: the hosts whose agents run a load balancer.

use super::{HostWait, alerts, consents_to_addition, failed_with, preview};
use super::{write_json, write_problems, write_table};
use crate::act::Consent;
use crate::act::agents::{host_names, named_as_target, names_of_hosts};
use crate::act::service::{Service, advised, after, consents, done, failed, until};
use crate::contexts::To;
use crate::failure::Failure;
use crate::find::short;
use crate::list::{Only, Shown, refuse_before_subcommand};
use crate::session::{Session, encoded};
use crate::table::Cell;
use crate::text::{Tone, command};
use clap::{Args, Subcommand};
use serde_json::{Value, json};
use std::net::IpAddr;
use std::ops::ControlFlow;
use tepui_api::schedulers::network::{Balancers, MarkedHost};
use tepui_api::schedulers::{RoutingAlert, RoutingAlertKind};
use tepui_api::time::SECOND;
use tepui_api::view::AgentRow;

const PATH: &str = "/v2/balancers";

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

/// A sentence for each setting that is reset, because `new` does not repeat its flag.
fn settings_missing_in(old: &MarkedHost, new: &MarkedHost) -> Vec<String> {
    let mut lost = Vec::new();
    let ip = old.addresses();
    if new.ip.is_none() && !ip.starts_with("all") {
        lost.push(format!("Without --ip {ip}, it listens on all addresses."));
    }
    if new.trusted_proxies.is_empty() && !old.trusted_proxies.is_empty() {
        let proxies = old.trusted_proxies.join(",");
        lost.push(format!(
            "Without --trusted-proxies {proxies}, it trusts no proxy."
        ));
    }
    lost
}

fn request_for(host: &MarkedHost) -> Value {
    let mut body = json!({
        "name": host.name, "httpPort": host.http_port, "httpsPort": host.https_port,
        "trustedProxies": host.trusted_proxies,
    });
    for (key, value) in [
        ("hostId", &host.host_id),
        ("agentId", &host.agent_id),
        ("ip", &host.ip),
    ] {
        if let Some(value) = value {
            body[key] = json!(value);
        }
    }
    body
}

pub fn run(session: &mut Session<'_, '_>, flags: &Flags) -> Result<(), Failure> {
    let mut service = Service::named(session, None)?;
    let Some(verb) = &flags.verb else {
        return flags
            .shown
            .list(session, flags.json, &["name"], &mut |session, as_json| {
                let mut all: Balancers = service.get(session, PATH)?;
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
    let all: Balancers = service.get(session, PATH)?;
    match verb {
        Verb::Add(flags) => add(session, &mut service, &all, flags),
        Verb::Remove { host, consent } => remove(session, &mut service, &all, host, *consent),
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
        if all.is_registered(host) {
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
fn identify(session: &mut Session<'_, '_>, agent: &AgentRow) -> Result<MarkedHost, Failure> {
    let path = format!("/slaves?slave_id={}", encoded(&agent.agent_id));
    let listed: Value = session.call(&path, None::<&()>)?;
    let mut agents = listed["slaves"].as_array().into_iter().flatten();
    let Some(found) = agents.find(|one| one["id"] == *agent.agent_id) else {
        return Err(failed(format!(
            "the agent on {} is not connected: start it, and try again",
            agent.hostname
        )));
    };
    let mut host = MarkedHost {
        // Not the name in `agent`, to which the master may have appended the port.
        name: found["hostname"].as_str().unwrap_or_default().to_owned(),
        host_id: found["host_id"].as_str().map(str::to_owned),
        ..MarkedHost::default()
    };
    if host.host_id.is_none() {
        host.agent_id = Some(agent.agent_id.to_string());
    }
    Ok(host)
}

fn add(
    session: &mut Session<'_, '_>,
    service: &mut Service,
    all: &Balancers,
    flags: &Add,
) -> Result<(), Failure> {
    let agent = named_as_target(session, &flags.host)?;
    let host = MarkedHost {
        ip: flags.ip.map(|ip| ip.to_string()),
        http_port: flags.http_port,
        https_port: flags.https_port,
        trusted_proxies: flags.trusted_proxies.clone(),
        ..identify(session, &agent)?
    };
    let name = &host.name;
    let ports = format!(
        "port {} for HTTP and port {} for HTTPS",
        host.http_port, host.https_port
    );
    let previous = all.hosts.iter().find(|one| one.is_same_host(&host));
    if flags.only_new && previous.is_some() {
        return Err(failed(format!(
            "a load balancer on {name} exists already. To change it, use `tepui balancer add`"
        )));
    }
    let mut preview = preview(
        format!("Run a load balancer on {name}?"),
        &[
            &format!("It listens on {ports}."),
            "The host may view all apps, and read their certificates with the private keys.",
        ],
    );
    let resets = previous.map_or_else(Vec::new, |old| settings_missing_in(old, &host));
    preview.effects.extend_from_slice(&resets);
    if !consents_to_addition(session, &preview, flags.consent)? {
        return Ok(());
    }
    let mut of_others = host_alerts(session)?;
    if previous.is_some() {
        of_others.retain(|alert| alert.balancer.as_ref() != Some(name));
    }
    service.call(
        session,
        "PUT",
        &format!("{PATH}/hosts"),
        &request_for(&host),
    )?;
    if flags.wait.no_wait {
        let text = format!("Marked {name} as a load balancer.");
        return done(session, flags.consent, &text);
    }
    let began = session.now();
    let end = after(session, flags.wait.timeout);
    let mut unregistered_at = began;
    let problems = until(session, end, |session| {
        let is_registered = service
            .get::<Balancers>(session, PATH)?
            .is_registered(&host);
        let mut problems = host_alerts(session)?;
        problems.retain(|alert| of_others.iter().all(|other| other.text != alert.text));
        let is_current = previous.is_none() || session.now().since(began) >= RESTART;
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
    let text = format!("The load balancer on {name} listens on {ports}.");
    done(
        session,
        flags.consent,
        &[vec![text], resets].concat().join(" "),
    )
}

fn remove(
    session: &mut Session<'_, '_>,
    service: &mut Service,
    all: &Balancers,
    given: &str,
    consent: Consent,
) -> Result<(), Failure> {
    let is_marked = |name: &str| all.hosts.iter().any(|host| host.is_named(name));
    let mut name = given.to_owned();
    // Try the stored names first, because the host's agent may be gone.
    if !is_marked(&name) {
        let agent = named_as_target(session, given)?;
        name = identify(session, &agent)?.name;
    }
    if !is_marked(&name) {
        return Err(Failure::missing(format!(
            "{} is not marked as a load balancer: see `tepui balancer`",
            short(given)
        )));
    }
    let mut effects = vec!["Clients that connect to this host are refused."];
    if all.hosts.len() == 1 {
        effects.push("It is the only marked host.");
    }
    let preview = preview(format!("Stop the load balancer on {name}?"), &effects);
    if !consents(session, &preview, consent)? {
        return Ok(());
    }
    let path = format!("{PATH}/hosts/{}", encoded(&name));
    service.call(session, "DELETE", &path, &Value::Null)?;
    let text = format!("{name} is no longer a load balancer.");
    done(session, consent, &text)
}
