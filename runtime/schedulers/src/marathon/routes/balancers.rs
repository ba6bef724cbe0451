//! `/v2/balancers`: registers load balancers, which must stop routing to a task before the
//! scheduler kills it, and marks the hosts that run one. Marathon has no such path.

use super::call::{Answer, Call, json};
use super::setup;
use super::usage::read_requests;
use crate::marathon::error::Error;
use axum::http::StatusCode;
use axum::response::IntoResponse;
use serde_json::Value;
use tepui_api::change::setup::BalancerSettings;
use tepui_api::schedulers::Report;
use tepui_api::schedulers::network::{Balancers, MarkedHost, Registered};
use tepui_apps::{
    BalancerReport, PathId, Request, RoutingRequest, ServedCertificate, SetupChange, Traffic,
    Validity,
};
use tepui_core::access::HostId;
use tepui_core::ids::{AgentId, TaskId};
use tepui_core::model::{BalancerHost, HostRef};
use tepui_core::time::Wall;
use tepui_formats::marathon;
use tepui_formats::marathon::read::{Field, Problems};

const NAME_BYTES_MAX: usize = 255;

/// The end of the year 9999, which is the latest time that a certificate can have.
const SECONDS_MAX: f64 = 253_402_300_799.0;

pub async fn all(call: &Call) -> Result<Balancers, Error> {
    call.read(|services, _| {
        let mut all = Balancers::default();
        for (name, unconfirmed) in services.balancers() {
            all.balancers.push(Registered {
                notes: services.balancer_notes(&name).to_vec(),
                name: name.to_string(),
                unconfirmed_tasks: unconfirmed,
            });
        }
        for (host, balancer) in &services.host_services().balancers {
            let (host_id, agent_id) = match host {
                HostRef::Certificate(id) => (Some(HostId(*id).to_string()), None),
                HostRef::Agent(id) => (None, Some(id.to_string())),
            };
            all.hosts.push(MarkedHost {
                name: balancer.hostname.clone(),
                host_id,
                agent_id,
                ip: balancer.ip.clone(),
                http_port: balancer.http_port,
                https_port: balancer.https_port,
                trusted_proxies: balancer.trusted_proxies.clone(),
            });
        }
        all
    })
    .await
}

pub async fn list(call: &Call) -> Answer {
    Ok(json(all(call).await?.to_json()))
}

/// The identity under which a host polls: its certificate in a secure cluster, and otherwise its
/// agent's id.
fn identity(call: &Call, given: &BalancerSettings) -> Result<HostRef, Error> {
    if !call.caller.is_open() || tepui_http::secure::is_on() {
        let text = given.host_id.as_deref().unwrap_or_default();
        let rule = "must be an id from `tepui hosts`, because the cluster is secure";
        let HostId(id) = text
            .parse()
            .map_err(|_| Error::invalid_at("/hostId", rule))?;
        return Ok(HostRef::Certificate(id));
    }
    if call.api.settings.has_password {
        let text = "A load balancer that an agent starts cannot send the password of \
                    --http_credentials. Secure the cluster with `tepui security enable`, or run \
                    `tepui haproxy` yourself.";
        return Err(Error::invalid_at("/", text));
    }
    let rule = "must be an id from `tepui agents`, because the cluster is not secure";
    let id = AgentId::new(given.agent_id.as_deref().unwrap_or_default());
    let id = id.map_err(|_| Error::invalid_at("/agentId", rule))?;
    Ok(HostRef::Agent(id))
}

/// The change that makes a host run a load balancer with these settings.
pub fn addition(call: &Call, given: BalancerSettings) -> Result<SetupChange, Error> {
    // The name is a segment of the path that removes the mark.
    if !(1..=NAME_BYTES_MAX).contains(&given.host.len()) || given.host.contains('/') {
        let rule = format!("must be a host name of 1 to {NAME_BYTES_MAX} bytes");
        return Err(Error::invalid_at("/name", rule));
    }
    Ok(SetupChange::AddBalancer {
        host: identity(call, &given)?,
        settings: BalancerHost {
            hostname: given.host,
            ip: given.ip,
            http_port: given.http_port.unwrap_or(80),
            https_port: given.https_port.unwrap_or(443),
            trusted_proxies: given.trusted_proxies,
        },
        only_new: given.only_new,
    })
}

fn read_settings(body: &Value) -> Result<BalancerSettings, marathon::Error> {
    let problems = Problems::default();
    let root = problems.root(body);
    let id = |key: &str| root.at(key).value().as_str().map(str::to_owned);
    let settings = BalancerSettings {
        host: root.at("name").required().string().unwrap_or_default(),
        host_id: id("hostId"),
        agent_id: id("agentId"),
        ip: root.at("ip").name(),
        http_port: root.at("httpPort").whole(u16::MAX.into()),
        https_port: root.at("httpsPort").whole(u16::MAX.into()),
        trusted_proxies: root.at("trustedProxies").strings(),
        only_new: false,
    };
    problems.or(settings)
}

/// Makes a host run a load balancer, or changes its settings.
pub async fn mark(call: &Call) -> Answer {
    let change = addition(call, call.body(read_settings).await?)?;
    setup::apply_now(call, change).await?;
    list(call).await
}

/// Stops the load balancer on a host. `wanted` is the host's name or id.
pub async fn unmark(call: &Call, wanted: &str) -> Answer {
    setup::apply_now(call, SetupChange::RemoveBalancer(wanted.into())).await?;
    list(call).await
}

/// Reads the problems and certificates that a load balancer reports. `None` if the request leaves
/// the previous report in place.
///
/// Entries with an invalid app or time are skipped. Rejecting the request would also discard its
/// confirmations, which kills wait for.
fn read_report(root: &Field<'_>) -> Option<BalancerReport> {
    let problems = root.at("problems");
    if problems.is_missing() {
        return None;
    }
    // Earlier releases ignored `notes`, so a value of another type is no error.
    let notes = root.at("notes").value().as_array().into_iter().flatten();
    let mut report = BalancerReport {
        notes: notes.filter_map(Value::as_str).map(str::to_owned).collect(),
        ..BalancerReport::default()
    };
    for problem in problems.objects() {
        let text = problem.at("text").required().string().unwrap_or_default();
        if let Ok(app) = problem.at("app").text().map(PathId::parse).transpose() {
            report.problems.push((app, text));
        }
    }
    let certificates = root.at("certificates");
    let certificates = certificates
        .objects()
        .filter_map(|one| read_certificate(&one));
    report.certificates.extend(certificates);
    Some(report)
}

fn read_certificate(certificate: &Field<'_>) -> Option<ServedCertificate> {
    let time = |key: &str| {
        let seconds = certificate.at(key).value().as_f64()?;
        Some(Wall(seconds.clamp(0.0, SECONDS_MAX) as i64 * 1_000))
    };
    Some(ServedCertificate {
        app: PathId::parse(certificate.at("app").text()?).ok()?,
        domain: certificate.at("domain").string()?,
        validity: Validity {
            from: time("from")?,
            until: time("until")?,
        },
    })
}

pub async fn report(call: &Call) -> Answer {
    call.require_balancer()?;
    call.refuse_dry_run()?;
    let request = call.body(|body| {
        let problems = Problems::default();
        let root = problems.root(body);
        let name = root.at("name").required().string().unwrap_or_default();
        let removed = root.at("removed").strings();
        // Skip invalid task ids instead of rejecting the request. The ids of finished tasks are
        // ignored too.
        let removed = removed
            .iter()
            .filter_map(|id| TaskId::new(id).ok())
            .collect();
        let traffic = root.at("traffic");
        let apps = traffic.entries().filter_map(|(id, one)| {
            let rate = one.object()?.at("requestsPerSecond");
            let rate = rate.required().within(0.0, 1e12)?;
            let traffic = Traffic {
                rate_milli: (rate * 1000.0).ceil() as u64,
                open: one.at("open").count().unwrap_or(0).into(),
            };
            Some((PathId::parse(id).ok()?, traffic))
        });
        let apps = Vec::from_iter(apps);
        problems.or((
            name,
            removed,
            apps,
            read_report(&root),
            read_requests(&root),
        ))
    });
    let (name, removed, apps, report, requests) = request.await?;
    let report = report.map(|report| RoutingRequest::BalancerReport {
        name: name.clone(),
        report,
    });
    let traffic = (!apps.is_empty()).then(|| Request::Traffic {
        name: name.clone(),
        apps,
    });
    let registration = Request::Balancer {
        name: name.clone(),
        removed,
    };
    call.ask(registration).await?;
    if let Some(requests) = requests {
        call.api.settings.usage.count_requests(&name, requests);
    }
    if let Some(traffic) = traffic {
        call.ask(traffic).await?;
    }
    if let Some(report) = report {
        call.route(report).await?;
    }
    Ok(StatusCode::NO_CONTENT.into_response())
}
