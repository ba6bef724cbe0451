//! URLs for templates. They are percent-encoded, so they need no escaping.

use askama::filters::Safe;
use tepui_api::link;
use tepui_api::view::TaskRow;

pub use tepui_api::link::{encoded, pair, term};

#[must_use]
pub fn to(parts: &[&str]) -> Safe<String> {
    Safe(link::to(parts))
}

#[must_use]
pub fn task(framework_id: &str, task_id: &str) -> Safe<String> {
    Safe(link::task(framework_id, task_id))
}

#[must_use]
pub fn agent(id: &str) -> Safe<String> {
    Safe(link::agent(id))
}

#[must_use]
pub fn framework(id: &str) -> Safe<String> {
    Safe(link::framework(id))
}

#[must_use]
pub fn role(name: &str) -> Safe<String> {
    Safe(link::role(name))
}

#[must_use]
pub fn list(page: &str, filter: impl AsRef<str>) -> Safe<String> {
    Safe(link::list(page, filter))
}

/// The page of the app, job, submission or framework that a task belongs to.
#[must_use]
pub fn owner(task: &TaskRow) -> Safe<String> {
    Safe(task.owner_link())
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
