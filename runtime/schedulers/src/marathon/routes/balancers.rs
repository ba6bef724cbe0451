//! `/v2/balancers`: registers load balancers, which must stop routing to a task before the
//! scheduler kills it, and marks the hosts that run one. Marathon has no such path.

use super::call::{Answer, Call, json};
use super::usage::read_requests;
use crate::marathon::error::Error;
use axum::http::StatusCode;
use axum::response::IntoResponse;
use serde_json::Value;
use tepui_api::schedulers::Report;
use tepui_api::schedulers::network::{Balancers, MarkedHost, Registered};
use tepui_core::access::HostId;
use tepui_core::ids::{AgentId, TaskId};
use tepui_core::model::{BalancerHost, HostRef};
use tepui_core::time::Wall;
use tepui_formats::marathon;
use tepui_formats::marathon::read::{Field, Problems};
use tepui_services::{
    BalancerReport, PathId, Request, RoutingRequest, ServedCertificate, Traffic, Validity,
};

const NAME_BYTES_MAX: usize = 255;

/// The end of the year 9999, which is the latest time that a certificate can have.
const SECONDS_MAX: f64 = 253_402_300_799.0;

pub async fn list(call: &Call) -> Answer {
    let read = call.read(|services, _| {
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
                HostRef::Certificate(_) => (Some(id_of(host)), None),
                HostRef::Agent(_) => (None, Some(id_of(host))),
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
    });
    Ok(json(read.await?.to_json()))
}

fn id_of(host: &HostRef) -> String {
    match host {
        HostRef::Certificate(id) => HostId(*id).to_string(),
        HostRef::Agent(id) => id.to_string(),
    }
}

/// Reads the identity under which a host polls: its certificate in a secure cluster, and otherwise
/// its agent's id.
fn read_host(root: &Field<'_>, is_secure: bool) -> Option<HostRef> {
    if is_secure {
        let field = root.at("hostId");
        let id = field.text().and_then(|text| text.parse::<HostId>().ok());
        if id.is_none() {
            field.invalid("must be an id from `tepui hosts`, because the cluster is secure");
        }
        id.map(|id| HostRef::Certificate(id.0))
    } else {
        let field = root.at("agentId");
        let id = field.text().and_then(|text| AgentId::new(text).ok());
        if id.is_none() {
            field.invalid("must be an id from `tepui agents`, because the cluster is not secure");
        }
        id.map(HostRef::Agent)
    }
}

fn read_mark(body: &Value, is_secure: bool) -> Result<(HostRef, BalancerHost), marathon::Error> {
    let problems = Problems::default();
    let root = problems.root(body);
    let hostname = root.at("name").required().string().unwrap_or_default();
    // The name is a segment of the path that removes the mark.
    if !(1..=NAME_BYTES_MAX).contains(&hostname.len()) || hostname.contains('/') {
        let rule = format!("must be a host name of 1 to {NAME_BYTES_MAX} bytes");
        root.at("name").invalid(rule);
    }
    let balancer = BalancerHost {
        hostname,
        ip: root.at("ip").name(),
        http_port: root.at("httpPort").whole(u16::MAX.into()).unwrap_or(80),
        https_port: root.at("httpsPort").whole(u16::MAX.into()).unwrap_or(443),
        trusted_proxies: root.at("trustedProxies").strings(),
    };
    let host = problems.or(read_host(&root, is_secure))?;
    Ok((host.expect("a missing id is a problem"), balancer))
}

/// Makes a host run a load balancer, or changes its settings.
pub async fn mark(call: &Call) -> Answer {
    call.require_cluster_change("add a load balancer")?;
    call.require_host_services()?;
    let is_secure = !call.caller.is_open() || tepui_http::secure::is_on();
    if !is_secure && call.api.settings.has_password {
        let text = "A load balancer that an agent starts cannot send the password of \
                    --http_credentials. Secure the cluster with `tepui security enable`, or run \
                    `tepui haproxy` yourself.";
        return Err(Error::invalid_at("/", text));
    }
    let (host, balancer) = call.body(move |body| read_mark(body, is_secure)).await?;
    // The host gets the keys of all certificates, so the audit log must say which host it is.
    let name = tepui_http::excerpt(&balancer.hostname);
    let what = format!("add a load balancer on {name} ({host})");
    call.caller.specify(&what);
    let request = RoutingRequest::SetBalancer(host, Some(balancer));
    call.route(request).await?;
    list(call).await
}

/// Stops the load balancer on a host. `wanted` is the host's name or id.
pub async fn unmark(call: &Call, wanted: &str) -> Answer {
    let quoted = tepui_http::excerpt(wanted);
    call.require_cluster_change(&format!("remove the load balancer on {quoted}"))?;
    let marked = call.read(|services, _| services.host_services().clone());
    let mut hosts = Vec::new();
    for (host, balancer) in marked.await?.balancers {
        if balancer.hostname.eq_ignore_ascii_case(wanted) || id_of(&host) == wanted {
            hosts.push(host);
        }
    }
    match &hosts[..] {
        [host] => {
            let request = RoutingRequest::SetBalancer(host.clone(), None);
            call.route(request).await?;
            list(call).await
        }
        [] => Err(Error::not_found(format!(
            "No load balancer's host has the name or id '{quoted}'. `tepui balancer` lists them."
        ))),
        several => {
            let ids: Vec<String> = several.iter().map(id_of).collect();
            let message = format!(
                "Several hosts have the name '{quoted}'. Give one of their ids instead: {}.",
                ids.join(", ")
            );
            Err(Error::new(StatusCode::CONFLICT, message))
        }
    }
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
