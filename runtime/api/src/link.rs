//! URLs of pages. Names are percent-encoded, so that they cannot change the path.

use crate::query::start;
use askama::filters::Safe;

/// Longer names are truncated in URLs, which breaks the link. Mesos limits ids to 255 bytes.
const BYTES_MAX: usize = 2000;

/// Percent-encodes a name. A name that is too long for a URL is truncated first.
#[must_use]
pub fn encoded(text: &str) -> String {
    crate::encoded(start(text, BYTES_MAX))
}

/// The URL of the page with these path segments, under `/ui`.
#[must_use]
pub fn to(parts: &[&str]) -> Safe<String> {
    let mut path = String::from("/ui");
    for part in parts {
        path.push('/');
        path.push_str(&encoded(part));
    }
    Safe(path)
}

#[must_use]
pub fn task(framework_id: &str, task_id: &str) -> Safe<String> {
    to(&["tasks", framework_id, task_id])
}

#[must_use]
pub fn agent(id: &str) -> Safe<String> {
    to(&["agents", id])
}

#[must_use]
pub fn framework(id: &str) -> Safe<String> {
    to(&["frameworks", id])
}

#[must_use]
pub fn role(name: &str) -> Safe<String> {
    to(&["roles", name])
}

/// The URL of the list page `page`, with `filter` as its query unless the filter is empty.
#[must_use]
pub fn list(page: &str, filter: impl AsRef<str>) -> Safe<String> {
    let filter = filter.as_ref();
    let Safe(mut path) = to(&[page]);
    if !filter.is_empty() {
        path.push_str("?q=");
        path.push_str(&encoded(filter));
    }
    Safe(path)
}

/// Builds a filter term that matches exactly this value.
#[must_use]
pub fn term(field: &str, value: &str) -> String {
    let value = value.replace('"', "");
    // Shorten a long value, because filters also have a length limit. A prefix is enough to find
    // the value.
    if value.len() > 200 {
        return format!("{field}:\"{}\"", start(&value, 200));
    }
    if value.contains(|c: char| c.is_whitespace() || ":=<>,".contains(c)) {
        format!("{field}=\"{value}\"")
    } else {
        format!("{field}={value}")
    }
}

/// Builds a filter term that matches exactly this label or attribute.
#[must_use]
pub fn pair(field: &str, key: &str, value: &str) -> String {
    format!(
        "{field}=\"{}={}\"",
        key.replace('"', ""),
        value.replace('"', "")
    )
}

/// A link to a port on an agent's host. A host with an invalid name gets no link.
#[must_use]
pub fn port(hostname: &str, number: u16) -> Safe<String> {
    // An agent without a host name is displayed as `IP:PORT`, so strip that port first.
    let hostname = match hostname.rsplit_once(':') {
        Some((host, own)) if own.parse::<u16>().is_ok() && !host.ends_with(':') => host,
        _ => hostname,
    };
    let is_valid = |c: char| c.is_ascii_alphanumeric() || "-.:[]".contains(c);
    if hostname.is_empty() || hostname.len() > 253 || !hostname.chars().all(is_valid) {
        return Safe("#".to_string());
    }
    Safe(format!("http://{hostname}:{number}/"))
}

/// Validates a URL that a framework chose. Returns `None` unless it is HTTP or HTTPS, because other
/// schemes could run scripts.
#[must_use]
pub fn outside(address: &str) -> Option<Safe<String>> {
    let lower = address.get(..8)?.to_ascii_lowercase();
    let is_web = lower.starts_with("http://") || lower == "https://";
    let is_valid = |c: char| c.is_ascii_graphic() && !"<>\"'`\\".contains(c);
    let is_valid = is_web && address.len() <= 2000 && address.chars().all(is_valid);
    is_valid.then(|| Safe(address.replace('&', "&amp;")))
}
