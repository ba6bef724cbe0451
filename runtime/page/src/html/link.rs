//! Addresses of pages. Names within them are encoded, so that they cannot lead elsewhere.

use crate::query::start;
use askama::filters::Safe;

/// Longer names are cut in addresses, which then lead nowhere. Mesos limits ids to 255 bytes.
const BYTES_MAX: usize = 2000;

/// Encodes a name, or the beginning of one that is too long for an address.
#[must_use]
pub fn encoded(text: &str) -> String {
    crate::encoded(start(text, BYTES_MAX))
}

/// The page at the path that these parts make, below `/ui`.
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

/// A list with a filter.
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

/// A term of a filter for exactly this value.
#[must_use]
pub fn term(field: &str, value: &str) -> String {
    let value = value.replace('"', "");
    // A filter has a limit as well. The beginning of a text is enough to find it.
    if value.len() > 200 {
        return format!("{field}:\"{}\"", start(&value, 200));
    }
    if value.contains(|c: char| c.is_whitespace() || ":=<>,".contains(c)) {
        format!("{field}=\"{value}\"")
    } else {
        format!("{field}={value}")
    }
}

/// A term of a filter for exactly this label or attribute.
#[must_use]
pub fn pair(field: &str, key: &str, value: &str) -> String {
    format!(
        "{field}=\"{}={}\"",
        key.replace('"', ""),
        value.replace('"', "")
    )
}

/// A port of an agent's host. A host whose name is not valid gets no address.
#[must_use]
pub fn port(hostname: &str, number: u16) -> Safe<String> {
    // Agents without a name are shown with their own port.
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

/// An address that a framework chose. `None` unless it is one of the web: others could run scripts.
#[must_use]
pub fn outside(address: &str) -> Option<Safe<String>> {
    let lower = address.get(..8)?.to_ascii_lowercase();
    let is_web = lower.starts_with("http://") || lower == "https://";
    let is_valid = |c: char| c.is_ascii_graphic() && !"<>\"'`\\".contains(c);
    let is_valid = is_web && address.len() <= 2000 && address.chars().all(is_valid);
    is_valid.then(|| Safe(address.replace('&', "&amp;")))
}
