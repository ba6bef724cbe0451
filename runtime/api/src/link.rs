//! URLs of pages. Names are percent-encoded, so that they cannot change the path.

use crate::query::start;

/// Longer names are truncated in URLs, which breaks the link. Mesos limits ids to 255 bytes.
const BYTES_MAX: usize = 2000;

/// Percent-encodes a name. A name that is too long for a URL is truncated first.
#[must_use]
pub fn encoded(text: &str) -> String {
    crate::encoded(start(text, BYTES_MAX))
}

/// The URL of the page with these path segments, under `/ui`.
#[must_use]
pub fn to(parts: &[&str]) -> String {
    let mut path = String::from("/ui");
    for part in parts {
        path.push('/');
        path.push_str(&encoded(part));
    }
    path
}

#[must_use]
pub fn task(framework_id: &str, task_id: &str) -> String {
    to(&["tasks", framework_id, task_id])
}

#[must_use]
pub fn agent(id: &str) -> String {
    to(&["agents", id])
}

#[must_use]
pub fn framework(id: &str) -> String {
    to(&["frameworks", id])
}

#[must_use]
pub fn role(name: &str) -> String {
    to(&["roles", name])
}

/// The URL of the list page `page`, with `filter` as its query unless the filter is empty.
#[must_use]
pub fn list(page: &str, filter: impl AsRef<str>) -> String {
    let filter = filter.as_ref();
    let mut path = to(&[page]);
    if !filter.is_empty() {
        path.push_str("?q=");
        path.push_str(&encoded(filter));
    }
    path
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
