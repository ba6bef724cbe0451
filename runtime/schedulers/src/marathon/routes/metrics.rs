//! `/metrics`. It is not forwarded, so that followers can be monitored too. Only the leader reports
//! apps and tasks.

use super::Api;
use super::domains::earliest_expiry;
use crate::marathon::write::routing::all_alerts;
use axum::http::header;
use axum::response::{IntoResponse, Response};
use serde_json::{Map, json};
use std::sync::Arc;
use tepui_apps::{RoutingAlertKind, Services};
use tepui_http::server::prometheus::{head, sample};
use tepui_process::access::Caller;

/// The prefix of metric names up to Marathon 1.6.
const OLD: &str = "service.mesosphere.marathon";

/// A metric. `name` is its name since Marathon 1.7, which ends with `.gauge` or `.counter`.
struct Metric {
    name: &'static str,
    old_name: Option<&'static str>,
    value: u64,
}

async fn collect(api: &Api) -> Vec<Metric> {
    let mut metrics = Vec::new();
    let mut add = |name, old_name, value| {
        metrics.push(Metric {
            name,
            old_name,
            value,
        });
    };
    let events = api.events.hub().counts();
    let uptime = api.started.elapsed();
    add("marathon.uptime.gauge.seconds", None, uptime.as_secs());
    add(
        "marathon.leader.gauge",
        None,
        u64::from(api.instance.leads()),
    );
    add(
        "marathon.http.event-streams.active.gauge",
        None,
        events.streams as u64,
    );
    add(
        "marathon.http.event-streams.cut-off.counter",
        None,
        events.streams_cut_off,
    );
    add(
        "marathon.http.callbacks.overflows.counter",
        None,
        events.callback_overflows,
    );
    if let Ok(all) = api.instance.read(|services, _| services.statistics()).await {
        add("marathon.tasks.launched.counter", None, all.launched);
        let gauges = [
            ("marathon.apps.active.gauge", Some("app.count"), all.apps),
            (
                "marathon.groups.active.gauge",
                Some("group.count"),
                all.groups,
            ),
            ("marathon.deployments.active.gauge", None, all.deployments),
            (
                "marathon.instances.running.gauge",
                Some("task.running.count"),
                all.tasks.running,
            ),
            (
                "marathon.instances.staged.gauge",
                Some("task.staged.count"),
                all.tasks.staged,
            ),
            ("marathon.instances.healthy.gauge", None, all.tasks.healthy),
            (
                "marathon.instances.unhealthy.gauge",
                None,
                all.tasks.unhealthy,
            ),
            ("marathon.instances.waiting.gauge", None, all.waiting),
        ];
        for (name, old_name, value) in gauges {
            add(name, old_name, value as u64);
        }
    }
    metrics.extend(of_routing(api).await);
    metrics
}

/// The number of routing alerts of each kind, and the earliest expiry of a certificate.
async fn of_routing(api: &Api) -> Vec<Metric> {
    use RoutingAlertKind::{Certificate, Network, Route};
    let unchecked = Arc::clone(&api.unchecked);
    let read = move |services: &Services, now| {
        let alerts = all_alerts(services, now, &unchecked);
        (alerts, earliest_expiry(services))
    };
    let mut metrics = Vec::new();
    let Ok((alerts, expiry)) = api.instance.read(read).await else {
        return metrics;
    };
    for (name, kind) in [
        ("marathon.alerts.network.gauge", Network),
        ("marathon.alerts.route.gauge", Route),
        ("marathon.alerts.certificate.gauge", Certificate),
    ] {
        metrics.push(Metric {
            name,
            old_name: None,
            value: alerts.iter().filter(|alert| alert.kind == kind).count() as u64,
        });
    }
    if let Some(expiry) = expiry {
        metrics.push(Metric {
            name: "marathon.certificates.earliest-expiry.gauge.seconds",
            old_name: None,
            value: u64::try_from(expiry.0 / 1_000).unwrap_or(0),
        });
    }
    metrics
}

pub async fn as_json(api: &Api) -> Response {
    let mut gauges = Map::new();
    let mut counters = Map::new();
    let uptime = api.started.elapsed().as_millis();
    gauges.insert(format!("{OLD}.uptime"), json!({ "value": uptime }));
    for Metric {
        name,
        old_name,
        value,
    } in collect(api).await
    {
        if name.ends_with(".counter") {
            counters.insert(name.to_owned(), json!({ "count": value }))
        } else {
            gauges.insert(name.to_owned(), json!({ "value": value }))
        };
        if let Some(name) = old_name {
            gauges.insert(format!("{OLD}.{name}"), json!({ "value": value }));
        }
    }
    let all = json!({
        "version": "3.0.0", "gauges": gauges, "counters": counters,
        "histograms": {}, "meters": {}, "timers": {},
    });
    axum::Json(all).into_response()
}

pub async fn as_text(api: &Api, caller: Caller) -> Response {
    let mut text = String::new();
    for Metric { name, value, .. } in collect(api).await {
        let kind = if name.ends_with(".counter") {
            "counter"
        } else {
            "gauge"
        };
        let name = name.replace(['.', '-'], "_");
        text.extend([head(&name, kind, None), sample(&name, &[], &value)]);
    }
    if api.instance.leads() {
        let usage = api.settings.usage.clone();
        let of_apps = tepui_spawn::spawn_blocking(move || usage.prometheus(&caller));
        text += &of_apps.await.unwrap_or_default();
    }
    ([(header::CONTENT_TYPE, "text/plain; version=0.0.4")], text).into_response()
}
