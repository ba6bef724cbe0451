//! Writes `publish`, `allowFrom` and `timeouts`. A setting that has its default is omitted.

use super::{Number, Object, array, object};
use crate::marathon::read::{ALL_GROUPS, ALLOW_FROM_LABEL, PUBLISH_LABEL, TIMEOUTS_LABEL};
use alloc::vec::Vec;
use serde_json::json;
use tepui_apps::{Listener, PathId, Publication, Routing, Site, TargetPort, Tls};

/// Writes the settings as keys of an app or a pod.
pub fn keys(json: &mut Object<'_>, routing: &Routing) {
    if !routing.published.is_empty() {
        json.objects("publish", &routing.published, publication);
    }
    let groups = allowed_groups(routing);
    if !groups.is_empty() {
        json.put("allowFrom", groups);
    }
    if has_timeouts(routing) {
        json.object("timeouts", |json| timeouts(json, routing));
    }
}

/// The labels that stand for the settings, each with its JSON.
pub fn labels(routing: &Routing) -> Vec<(&'static str, Vec<u8>)> {
    let mut labels = Vec::new();
    if !routing.published.is_empty() {
        labels.push((PUBLISH_LABEL, array(&routing.published, publication)));
    }
    let groups = allowed_groups(routing);
    if !groups.is_empty() {
        let text = serde_json::to_vec(&groups).expect("a list of strings is valid JSON");
        labels.push((ALLOW_FROM_LABEL, text));
    }
    if has_timeouts(routing) {
        labels.push((TIMEOUTS_LABEL, object(|json| timeouts(json, routing))));
    }
    labels
}

fn publication(json: &mut Object<'_>, publication: &Publication) {
    match &publication.listener {
        Listener::Domain(own) => site(json, own),
        Listener::Tcp(port) => json.put("tcpPort", port),
    }
    match &publication.target {
        TargetPort::First => {}
        TargetPort::Name(name) => json.put("port", name),
        TargetPort::Number(number) => json.put("port", number),
    }
}

fn site(json: &mut Object<'_>, site: &Site) {
    json.put("domain", &site.domain);
    json.put_some("path", site.path.as_ref());
    if site.strips_prefix {
        json.put("stripPrefix", true);
    }
    json.put_some("redirect", site.redirect.as_ref());
    if site.is_http2 {
        json.put("protocol", "h2c");
    }
    match &site.tls {
        Tls::Automatic => {}
        Tls::Off => json.put("tls", "none"),
        Tls::Secret(name) => json.put("tls", json!({ "secret": name })),
    }
    if site.allows_http {
        json.put("redirectToHttps", false);
    }
    if !site.shared_with.is_empty() {
        json.values("shareWith", site.shared_with.iter().map(PathId::as_str));
    }
}

fn allowed_groups(routing: &Routing) -> Vec<&str> {
    let mut groups = Vec::new();
    if routing.is_open {
        groups.push(ALL_GROUPS);
    }
    groups.extend(routing.allowed.iter().map(PathId::as_str));
    groups
}

fn has_timeouts(routing: &Routing) -> bool {
    routing.response_timeout.is_some()
        || routing.idle_timeout.is_some()
        || routing.drain_timeout.is_some()
}

fn timeouts(json: &mut Object<'_>, routing: &Routing) {
    for (key, timeout) in [
        ("responseSeconds", routing.response_timeout),
        ("idleSeconds", routing.idle_timeout),
        ("drainSeconds", routing.drain_timeout),
    ] {
        json.put_some(key, timeout.map(Number::seconds));
    }
}
