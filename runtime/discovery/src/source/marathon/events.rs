//! Finds out from server-sent events which apps have changed.

use serde_json::Value;
use std::collections::BTreeSet;

/// The events that concern tasks, their health, or labels, ports and routes.
const TYPES: [&str; 10] = [
    "status_update_event",
    "health_status_changed_event",
    "instance_health_changed_event",
    "api_post_event",
    "app_terminated_event",
    "group_change_success",
    "pod_created_event",
    "pod_updated_event",
    "pod_deleted_event",
    "routes_changed_event",
];
/// If more than this many apps have changed, all apps are read again.
const APPS_MAX: usize = 1_000;
/// The maximum length of a line in the stream. The rest of a longer line is skipped, and all apps
/// are read again.
const LINE_BYTES_MAX: usize = 1 << 20;

pub fn path() -> String {
    let filters = TYPES.map(|name| format!("&event_type={name}"));
    format!("/v2/events?plan-format=light{}", filters.concat())
}

#[derive(Debug, PartialEq, Eq)]
pub enum Changes {
    Apps(BTreeSet<String>),
    All,
}

impl Default for Changes {
    fn default() -> Changes {
        Changes::Apps(BTreeSet::new())
    }
}

impl Changes {
    /// The IDs of the changed apps. `None` if so many of the `count` apps have changed that one
    /// request for all of them is faster.
    pub fn few_of(self, count: usize) -> Option<BTreeSet<String>> {
        match self {
            Changes::Apps(ids) if ids.len() <= (count / 10).max(16) => Some(ids),
            _ => None,
        }
    }

    /// Records the changes that the Marathon event in `data` reports. Returns whether the event is
    /// relevant.
    fn add(&mut self, data: &[u8]) -> bool {
        let event: Value = serde_json::from_slice(data).unwrap_or_default();
        // Check the event type here too, because older servers ignore the filter in the request.
        if (event["eventType"].as_str()).is_some_and(|name| !TYPES.contains(&name)) {
            return false;
        }
        let places = [
            &event["appId"],
            &event["runSpecId"],
            &event["appDefinition"]["id"],
        ];
        let id = places.into_iter().find_map(Value::as_str);
        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"/.-_".contains(&byte);
        let id = id.filter(|id| id.starts_with('/') && id.bytes().all(is_plain));
        match (&mut *self, id) {
            (Changes::Apps(ids), Some(id)) if ids.len() < APPS_MAX => {
                ids.insert(id.to_owned());
            }
            _ => *self = Changes::All,
        }
        true
    }
}

/// Splits the stream of server-sent events into lines. Holds the line that is not complete yet.
#[derive(Default)]
pub struct Lines(Vec<u8>);

impl Lines {
    /// Reads the next `bytes` of the event stream, and passes the data of each complete event to
    /// `changes`. Returns whether any of these events reported a relevant change.
    pub fn read(&mut self, bytes: &[u8], changes: &mut Changes) -> bool {
        let mut is_changed = false;
        for piece in bytes.split_inclusive(|byte| *byte == b'\n') {
            self.0
                .extend(piece.iter().take(LINE_BYTES_MAX - self.0.len()));
            if piece.ends_with(b"\n") {
                if let Some(data) = self.0.strip_prefix(b"data:") {
                    is_changed |= changes.add(data);
                }
                self.0.clear();
            }
        }
        is_changed
    }
}
