//! `/metrics` in the text format of Prometheus. The same metrics have Mesos' names in
//! `/metrics/snapshot`.

use crate::histogram::Histogram;
use axum::http::header;
use axum::response::{IntoResponse, Response};
use std::collections::{BTreeMap, BTreeSet};
use tepui_http::server::prometheus::{head, sample};

/// Prefixes of metric names that are followed by variable segments, and the labels that those
/// segments become.
const LABELS: [(&str, &[&str]); 5] = [
    ("master/frameworks/", &["framework", "framework_id"]),
    ("allocator/headroom/", &["shape"]),
    ("allocator/mesos/quota/roles/", &["role"]),
    ("allocator/mesos/offer_filters/roles/", &["role"]),
    ("allocator/mesos/roles/", &["role"]),
];

/// The segments that can follow a role in a metric's name. They show where the role ends, because a
/// role may itself contain slashes.
const AFTER_ROLES: [&str; 4] = ["/resources/", "/shares/", "/active", "/suppressed"];

/// The name suffixes of Mesos' summary statistics for durations. The Prometheus output has
/// histograms instead of these metrics.
const STATISTICS: [&str; 9] = [
    "/p50", "/p90", "/p95", "/p99", "/p999", "/p9999", "/min", "/max", "/count",
];

/// Suffixes that Prometheus reserves or spells differently, and their replacements.
const ENDINGS: [(&str, &str); 4] = [
    ("_total", ""),
    ("_secs", "_seconds"),
    ("_ms", "_last_milliseconds"),
    ("_percent", "_ratio"),
];

/// Builds the response from metrics with Mesos' names, from histograms, and from `others`, which
/// are already in Prometheus' format.
pub fn answer(
    metrics: &BTreeMap<String, f64>,
    histograms: &[&Histogram],
    others: &str,
) -> Response {
    let kind = [(
        header::CONTENT_TYPE,
        "text/plain; version=0.0.4; charset=utf-8",
    )];
    let text = text(metrics, histograms) + others;
    (kind, text).into_response()
}

fn text(metrics: &BTreeMap<String, f64>, histograms: &[&Histogram]) -> String {
    // Prometheus requires all samples of a metric to be adjacent.
    let mut groups: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    let mut sources: BTreeMap<String, String> = BTreeMap::new();
    for (name, value) in metrics {
        if STATISTICS.iter().any(|ending| name.ends_with(ending)) || name.ends_with("_ms") {
            continue;
        }
        let (plain, labels) = without_label(name);
        let own = own_name(&plain);
        let line = sample(&own, &labels, value);
        groups.entry(own.clone()).or_default().insert(line);
        sources.entry(own).or_insert(plain);
    }
    let mut text = String::new();
    for (name, lines) in groups {
        let help = format!("{} in /metrics/snapshot.", sources[&name]);
        text += &head(&name, "gauge", Some(&help));
        text.extend(lines);
    }
    for histogram in histograms {
        histogram.write(&mut text);
    }
    text
}

/// Moves the variable segments of a name into labels: `a/roles/web/x` becomes `a/roles/x` and
/// `{role="web"}`.
fn without_label(name: &str) -> (String, Vec<(&str, &str)>) {
    for (prefix, labels) in LABELS {
        let Some(mut rest) = name.strip_prefix(prefix) else {
            continue;
        };
        let mut named = Vec::new();
        for label in labels {
            // A role may contain slashes, so it ends at the next known segment.
            let role_end = match *label {
                "role" => AFTER_ROLES.iter().find_map(|word| rest.find(word)),
                _ => None,
            };
            let Some(end) = role_end.or(rest.find('/')) else {
                break;
            };
            named.push((*label, &rest[..end]));
            rest = &rest[end + 1..];
        }
        if named.len() == labels.len() {
            return (format!("{prefix}{rest}"), named);
        }
    }
    (name.to_owned(), Vec::new())
}

/// Converts a metric's Mesos name to its Prometheus name.
fn own_name(name: &str) -> String {
    let allowed = |letter: char| match letter.is_ascii_alphanumeric() {
        true => letter.to_ascii_lowercase(),
        false => '_',
    };
    let mut own: String = "tepui_".chars().chain(name.chars().map(allowed)).collect();
    for (old, new) in ENDINGS {
        if let Some(stem) = own.strip_suffix(old) {
            own = format!("{stem}{new}");
            break;
        }
    }
    own
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn things_become_labels() {
        let metrics = [
            (
                "allocator/mesos/quota/roles/a/b/resources/cpus/consumed",
                2.0,
            ),
            (
                "allocator/mesos/quota/roles/x\"y/resources/cpus/consumed",
                1.0,
            ),
            ("master/frameworks/shop/1-0000/offers/sent", 5.0),
            ("allocator/headroom/shapes", 4.0),
            ("allocator/headroom/cpus_0.5/fits", 3.0),
            ("master/cpus_total", 7.5),
            ("master/uptime_secs", 1.0),
            ("registrar/state_store_ms/p99", 1.0),
        ];
        let metrics = metrics.map(|(name, value)| (name.to_owned(), value)).into();
        let text = text(&metrics, &[]);
        for line in [
            "tepui_allocator_mesos_quota_roles_resources_cpus_consumed{role=\"a/b\"} 2",
            "tepui_allocator_mesos_quota_roles_resources_cpus_consumed{role=\"x\\\"y\"} 1",
            "tepui_master_frameworks_offers_sent{framework=\"shop\",framework_id=\"1-0000\"} 5",
            "tepui_allocator_headroom_shapes 4",
            "tepui_allocator_headroom_fits{shape=\"cpus_0.5\"} 3",
            "tepui_master_cpus 7.5",
            "tepui_master_uptime_seconds 1",
        ] {
            assert!(text.lines().any(|found| found == line), "{line}: {text}");
        }
        assert!(!text.contains("p99"));
    }
}
