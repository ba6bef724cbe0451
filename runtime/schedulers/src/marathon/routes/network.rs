//! `/v2/network`: the settings and the state of the cluster network, and the polls of its hosts.

use super::call::{Answer, Call, aside, json};
use super::rights::sees;
use super::setup;
use crate::marathon::error::Error;
use crate::marathon::write::routing::all_alerts;
use axum::http::{StatusCode, header};
use axum::response::IntoResponse;
use serde_json::Value;
use std::sync::Arc;
use tepui_api::change::setup::NetworkSettings;
use tepui_api::schedulers::Report;
use tepui_api::schedulers::network::{App, Host, Network};
use tepui_apps::{NetworkChange, RoutingAlertKind, Services, SetupChange};
use tepui_core::access::{self, Action, HostId};
use tepui_core::model::HostRef;
use tepui_core::time::Now;
use tepui_formats::marathon::{self, read::Problems};
use tepui_network::{Poll, Subnet, Tunnel};
use tepui_process::access::{Caller, How};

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

pub async fn network(call: &Call) -> Result<Network, Error> {
    let caller = call.caller.clone();
    let unchecked = Arc::clone(&call.api.unchecked);
    call.read(move |services, now| {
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
    })
    .await
}

pub async fn show(call: &Call) -> Answer {
    let overview = network(call).await?;
    let size = 200 * (overview.hosts.len() + overview.apps.len());
    let body = aside(size, move || overview.to_json());
    Ok(json(body.await?))
}

/// The change that gives the network these settings.
pub fn change(call: &Call, given: &NetworkSettings) -> Result<NetworkChange, Error> {
    let mut change = NetworkChange {
        port: given.port,
        mtu: given.mtu,
        ..NetworkChange::default()
    };
    if let Some(name) = &given.tunnel {
        let unknown = || Error::invalid_at("/tunnel", "must be one of wireguard, vxlan");
        change.tunnel = Some(Tunnel::parse(name).ok_or_else(unknown)?);
    }
    if let Some(text) = &given.subnet {
        let subnet = tepui_http::excerpt(text).parse::<Subnet>();
        let subnet = subnet.map_err(|error| Error::invalid_at("/subnet", error.to_string()))?;
        change.subnet = Some(subnet);
    }
    let instance = &call.api.instance;
    change.servers.push(instance.address().to_owned());
    change.servers.extend(instance.status().master);
    let masters = call.api.settings.master.split(',');
    change.servers.extend(masters.map(str::to_owned));
    Ok(change)
}

fn read_settings(body: &Value) -> Result<NetworkSettings, marathon::Error> {
    let problems = Problems::default();
    let root = problems.root(body).required();
    root.object();
    problems.or(NetworkSettings {
        tunnel: root.at("tunnel").text().map(str::to_owned),
        subnet: root.at("subnet").text().map(str::to_owned),
        port: root.at("port").whole(u16::MAX.into()),
        mtu: root.at("mtu").whole(u16::MAX.into()),
    })
}

pub async fn enable(call: &Call) -> Answer {
    let mut change = change(call, &call.body(read_settings).await?)?;
    // This route promises that every omitted field keeps its value.
    change.keeps_default_port = true;
    setup::apply_now(call, SetupChange::EnableNetwork(change)).await?;
    show(call).await
}

pub async fn disable(call: &Call) -> Answer {
    setup::apply_now(call, SetupChange::DisableNetwork).await?;
    show(call).await
}

/// Takes a host off the network. `wanted` is its name, its address or its subnet.
pub async fn forget(call: &Call, wanted: &str) -> Answer {
    setup::apply_now(call, SetupChange::ForgetHost(wanted.into())).await?;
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
