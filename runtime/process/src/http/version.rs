//! Version information in the format that Mesos' tools expect.

use super::reply;
use crate::cli::exposure;
use axum::response::Response;
use serde_json::{Map, Value, json};
use std::sync::OnceLock;
use std::time::UNIX_EPOCH;
use tepui_mesos::convert::agent::MESOS_VERSION;
use tepui_mesos::v1;

/// The prefix before Tepui's version in the `git_branch` field of Mesos' version information.
pub const BRANCH_PREFIX: &str = "tepui-";

static COMMIT: OnceLock<&str> = OnceLock::new();

/// Stores the commit from which the program was built. Only the first call has an effect.
pub fn set_commit(commit: &'static str) {
    COMMIT.get_or_init(|| commit);
}

/// The commit from which the program was built; empty if it is unknown.
#[must_use]
pub fn commit() -> &'static str {
    COMMIT.get().copied().unwrap_or_default()
}

/// When the program was built, in seconds since the Unix epoch. This is when its file was last
/// modified.
fn built_at() -> f64 {
    static BUILT_AT: OnceLock<f64> = OnceLock::new();
    *BUILT_AT.get_or_init(|| {
        let file = std::env::current_exe().and_then(std::fs::metadata);
        let modified = file.and_then(|file| file.modified()).ok();
        let since = modified.and_then(|time| time.duration_since(UNIX_EPOCH).ok());
        since.map_or(0.0, |since| since.as_secs() as f64)
    })
}

/// The supported version of Mesos' API, and the version of this program.
#[must_use]
pub fn info() -> v1::VersionInfo {
    v1::VersionInfo {
        version: Some(MESOS_VERSION.to_owned()),
        build_date: Some(date(built_at() as i64)),
        build_time: Some(built_at()),
        build_user: Some(String::new()),
        git_sha: Some(commit().to_owned()),
        git_branch: Some(format!("{BRANCH_PREFIX}{}", env!("CARGO_PKG_VERSION"))),
        git_tag: None,
    }
}

/// The version and build information, under the field names that Mesos' classic JSON endpoints use.
#[must_use]
pub fn fields() -> [(&'static str, Value); 6] {
    let info = info();
    [
        ("build_date", json!(info.build_date)),
        ("build_time", json!(info.build_time)),
        ("build_user", json!(info.build_user)),
        ("git_branch", json!(info.git_branch)),
        ("git_sha", json!(info.git_sha)),
        ("version", json!(info.version)),
    ]
}

/// Builds the JSON body of the `/version` endpoint.
#[must_use]
pub fn page() -> Value {
    let fields = fields().into_iter();
    Value::Object(
        fields
            .map(|(name, value)| (name.to_owned(), value))
            .collect::<Map<_, _>>(),
    )
}

/// Formats a time in UTC, e.g. `2026-11-20 03:54:12`.
fn date(seconds: i64) -> String {
    let time = jiff::Timestamp::from_second(seconds).unwrap_or_default();
    time.strftime("%Y-%m-%d %H:%M:%S").to_string()
}

/// Handles `/version`.
pub async fn answer(asked: reply::Parameters) -> Response {
    let mut page = page();
    // Add the key only if it is true, so that the response normally has only Mesos' keys.
    if exposure::is_exposed() {
        page[exposure::VERSION_KEY] = json!(true);
    }
    reply::json(&page, asked.jsonp())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dates_are_those_of_the_calendar() {
        assert_eq!(date(0), "1970-01-01 00:00:00");
        assert_eq!(date(951_782_399), "2000-02-28 23:59:59");
        assert_eq!(date(951_782_400), "2000-02-29 00:00:00");
        assert_eq!(date(1_795_146_852), "2026-11-20 03:54:12");
        assert_eq!(date(-1), "1969-12-31 23:59:59");
    }

    #[test]
    fn clients_find_a_version_that_they_can_compare() {
        let version = info().version.unwrap();
        let numbers: Vec<u32> = version.split('.').map(|n| n.parse().unwrap()).collect();
        assert_eq!(numbers.len(), 3);
        assert_eq!(page()["version"], json!(version));
    }
}
