//! `/v2/network`: the settings and the state of the cluster network, and the polls of its hosts.

use super::call::{Answer, Call, aside, json};
use super::rights::sees;
use crate::marathon::addresses::ipv4;
use crate::marathon::error::Error;
use crate::marathon::write::routing::all_alerts;
use axum::http::{StatusCode, header};
use axum::response::IntoResponse;
use serde_json::Value;
use std::net::Ipv4Addr;
use std::sync::Arc;
use tepui_api::schedulers::Report;
use tepui_api::schedulers::network::{App, Host, Network};
use tepui_core::access::{self, Action, HostId};
use tepui_core::model::HostRef;
use tepui_core::time::Now;
use tepui_formats::marathon::{self, read::Problems};
use tepui_network::{Poll, Settings, Subnet, Tunnel};
use tepui_process::access::{Caller, How};
use tepui_services::{PathId, Problem, Request, RoutingAlertKind, RoutingRequest, Services};

/// Enough for a host that lists all others as unresponsive, in the largest network.
const POLL_BYTES_MAX: usize = 512 << 10;

/// What a caller may see of the network, without its problems.
fn overview(services: &Services, now: Now, caller: &Caller) -> Network {
    let view = services.network();
    let is_visible = |id: &str| caller.may(Action::ViewApps, &access::Object::app(id));
    let mut hosts = services.network_hosts(now);
    if !caller.sees_all() {
        for host in &mut hosts {
            let instances = view.instances_on(host.subnet);
            host.instances = instances.filter(|(_, one)| is_visible(&one.app)).count();
        }
    }
    let hosts = hosts.into_iter().map(|host| Host {
        name: host.hostname,
        agent_id: host.agent_id.to_string(),
        address: host.address,
        subnet: host.subnet.to_string(),
        instances: host.instances,
        polling: host.is_polling,
        problem: host.problem,
    });
    let mut apps = Vec::new();
    for (id, entry) in view.apps().iter().filter(|(id, _)| is_visible(id)) {
        let mut allow_from = Vec::from_iter(entry.allowed.iter().map(|zone| zone.as_str().into()));
        if entry.is_open {
            allow_from.push(String::from("*"));
        }
        apps.push(App {
            id: id.to_string(),
            name: full_name(id),
            address: entry.address().to_string(),
            instances: view.instances_of(id).count(),
            ready: view
                .instances_of(id)
                .filter(|(_, one)| one.is_ready)
                .count(),
            allow_from,
        });
    }
    let settings = view.settings();
    Network {
        enabled: settings.is_some(),
        tunnel: settings.map(|one| one.tunnel.name().into()),
        subnet: settings.map(|one| one.subnet.to_string()),
        port: settings.map(|one| one.port),
        mtu: settings.map(|one| one.mtu),
        name_server: settings.map(|one| one.name_server().to_string()),
        hosts: hosts.collect(),
        apps,
        problems: Vec::new(),
    }
}

/// The DNS name under which all groups find an app, such as `db.shop` for `/shop/db`.
fn full_name(id: &str) -> String {
    let parts: Vec<&str> = id.rsplit('/').filter(|part| !part.is_empty()).collect();
    parts.join(".")
}

pub async fn show(call: &Call) -> Answer {
    let caller = call.caller.clone();
    let unchecked = Arc::clone(&call.api.unchecked);
    let read = call.read(move |services, now| {
        let mut overview = overview(services, now, &caller);
        let alerts = all_alerts(services, now, &unchecked).into_iter();
        for alert in alerts.filter(|alert| alert.kind == RoutingAlertKind::Network) {
            match &alert.app {
                None => overview.problems.push(alert.text),
                Some(id) if sees(&caller, id) => {
                    overview.problems.push(format!("{id}: {}", alert.text));
                }
                Some(_) => {}
            }
        }
        overview
    });
    let overview = read.await?;
    let size = 200 * (overview.hosts.len() + overview.apps.len());
    let body = aside(size, move || overview.to_json());
    Ok(json(body.await?))
}

/// The body of `PUT /v2/network`.
struct SettingsUpdate {
    tunnel: Option<Tunnel>,
    subnet: Option<Subnet>,
    port: Option<u16>,
    mtu: Option<u16>,
}

impl SettingsUpdate {
    fn read(body: &Value) -> Result<SettingsUpdate, marathon::Error> {
        let problems = Problems::default();
        let root = problems.root(body).required();
        root.object();
        let tunnels = [Tunnel::WireGuard, Tunnel::Vxlan].map(|one| (one.name(), one));
        let mut subnet = None;
        if let Some(text) = root.at("subnet").text() {
            match tepui_http::excerpt(text).parse::<Subnet>() {
                Ok(parsed) => subnet = Some(parsed),
                Err(error) => root.at("subnet").invalid(error.to_string()),
            }
        }
        problems.or(SettingsUpdate {
            tunnel: root.at("tunnel").choice(&tunnels),
            subnet,
            port: root.at("port").whole(u16::MAX.into()),
            mtu: root.at("mtu").whole(u16::MAX.into()),
        })
    }

    fn apply_to(&self, current: Option<Settings>) -> Settings {
        let defaults = Settings::new(self.tunnel.unwrap_or(Tunnel::WireGuard));
        let current = current.unwrap_or(defaults);
        Settings {
            tunnel: self.tunnel.unwrap_or(current.tunnel),
            subnet: self.subnet.unwrap_or(current.subnet),
            port: self.port.unwrap_or(current.port),
            mtu: self.mtu.unwrap_or(current.mtu),
        }
    }
}

/// Finds an address in `subnet` that a master, a scheduler or an agent has. `servers` are written
/// as `host:port`.
///
/// Hosts check their own routes too, but that misses a peer which they reach by the default route.
fn host_within(subnet: Subnet, services: &Services, servers: &[String]) -> Option<Ipv4Addr> {
    let mut addresses = Vec::new();
    for server in servers {
        addresses.extend(server.rsplit_once(':').and_then(|(host, _)| ipv4(host)));
    }
    for host in services.network().hosts().values() {
        addresses.extend(ipv4(&host.address));
    }
    for app in services.apps(&PathId::root()) {
        let tasks = app.tasks.values();
        addresses.extend(tasks.filter_map(|task| ipv4(&task.agent.hostname)));
    }
    addresses.into_iter().find(|one| subnet.contains(*one))
}

pub async fn enable(call: &Call) -> Answer {
    call.require_cluster_change("enable or change the cluster network")?;
    call.require_host_services()?;
    let update = call.body(SettingsUpdate::read).await?;
    let instance = &call.api.instance;
    let mut servers = vec![instance.address().to_owned()];
    servers.extend(instance.status().master);
    servers.extend(call.api.settings.master.split(',').map(str::to_owned));
    let prepare = move |services: &Services, _| {
        let current = services.network().settings().copied();
        let settings = update.apply_to(current);
        if current.map(|one| one.subnet) != Some(settings.subnet)
            && settings.validate().is_ok()
            && let Some(address) = host_within(settings.subnet, services, &servers)
        {
            let text = format!(
                "The subnet {} contains {address}, which is the address of a host of this cluster. \
                 Choose a range that your network does not use, with `--subnet`.",
                settings.subnet
            );
            let problems = vec![Problem::new("/subnet", text)];
            return Err(Err(tepui_services::Error::Invalid(problems)));
        }
        Ok(Request::Routing(RoutingRequest::SetNetwork(Some(settings))))
    };
    instance.ask_prepared(prepare).await??;
    show(call).await
}

pub async fn disable(call: &Call) -> Answer {
    call.require_cluster_change("disable the cluster network")?;
    // Store nothing in a cluster that has never used the network.
    let read = call.read(|services, _| services.network().settings().is_some());
    if read.await? {
        call.route(RoutingRequest::SetNetwork(None)).await?;
    }
    show(call).await
}

/// Takes a host off the network. `wanted` is its name, its address or its subnet.
pub async fn forget(call: &Call, wanted: &str) -> Answer {
    let quoted = tepui_http::excerpt(wanted);
    call.require_cluster_change(&format!("forget the host {quoted} of the cluster network"))?;
    let hosts = call.read(Services::network_hosts).await?;
    let mut subnets = Vec::new();
    for host in hosts {
        if host.hostname.eq_ignore_ascii_case(wanted)
            || host.address == wanted
            || wanted.parse::<Subnet>() == Ok(host.subnet)
        {
            subnets.push(host.subnet);
        }
    }
    match subnets[..] {
        [subnet] => call.route(RoutingRequest::ForgetHost(subnet)).await?,
        [] => {
            return Err(Error::not_found(format!(
                "No host on the cluster network has the name, address or subnet '{quoted}'. \
                 `tepui network` lists the hosts."
            )));
        }
        [first, ..] => {
            let message = format!(
                "{} hosts have the name or address '{quoted}'. Give the subnet instead, such as \
                 {first}.",
                subnets.len()
            );
            return Err(Error::new(StatusCode::CONFLICT, message));
        }
    }
    show(call).await
}

pub async fn poll(call: &Call) -> Answer {
    let certified = certified_host(&call.caller);
    if certified.is_none() && !call.caller.is_open() {
        let what = "poll the cluster network: that needs the certificate of a host";
        let cluster = &access::Object::CLUSTER;
        let why = call.caller.forbid(Action::Administer, cluster, what);
        return Err(Error::new(StatusCode::FORBIDDEN, why));
    }
    call.refuse_dry_run()?;
    let body = call.raw_body();
    if body.len() > POLL_BYTES_MAX {
        let message = format!("A poll must have at most {POLL_BYTES_MAX} bytes.");
        return Err(Error::new(StatusCode::PAYLOAD_TOO_LARGE, message));
    }
    let poll: Poll = serde_json::from_slice(body)
        .map_err(|error| Error::malformed(tepui_http::excerpt(&error.to_string())))?;
    let host = match certified {
        Some(HostId(id)) => HostRef::Certificate(id),
        None => HostRef::Agent(poll.report.agent_id.clone()),
    };
    let update = call.api.polls.answer(host, poll).await?;
    Ok(([(header::CONTENT_TYPE, "application/json")], update).into_response())
}

/// The host whose own certificate the caller has presented. Unlike [`Caller::host`], this also
/// works for a request that a follower has forwarded.
fn certified_host(caller: &Caller) -> Option<HostId> {
    let identity = caller.identity();
    // A scheduler's certificate is issued for a token, and has the name of a principal.
    if identity.how != How::Certificate || identity.token.is_some() {
        return None;
    }
    match identity.name.split_once('/')? {
        ("agent" | "master", id) => id.parse().ok(),
        _ => None,
    }
}
