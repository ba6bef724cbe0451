//! What the versions of an app have changed, so that an operator can choose one to return to.

use super::apps::{definition, path};
use super::{AppDetail, Call, Connection, Stop};
use crate::html::link::encoded;
use crate::query::start;
use serde_json::Value;
use std::collections::BTreeSet;

/// How many of the newest versions are read. Each costs a request.
const READ_MAX: usize = 8;

/// The most settings that are named for one version.
const NAMED: usize = 5;

/// Fills in [`AppDetail::changes`].
pub(crate) fn describe_versions(to: &mut Connection<'_>, view: &mut AppDetail) -> Result<(), Stop> {
    if view.versions.len() < 2 {
        return Ok(());
    }
    let path = path("apps", &view.app.id);
    let calls = view.versions.iter().take(READ_MAX);
    let calls = calls.map(|version| Call::get(format!("{path}/versions/{}", encoded(version))));
    let replies = to.ask_all(calls.collect())?;
    // The scheduler may have removed the oldest version meanwhile.
    let read = replies.iter().map_while(|reply| reply.read().ok());
    let read: Vec<Value> = read.map(definition).collect();
    let changes = read.windows(2).map(|pair| changes(&pair[1], &pair[0]));
    view.changes = changes.collect();
    Ok(())
}

/// The keys in which two stored definitions differ.
pub(super) fn different_keys<'a>(old: &'a Value, new: &'a Value) -> BTreeSet<&'a String> {
    let both = [old, new].into_iter().filter_map(Value::as_object);
    let keys = both.flat_map(serde_json::Map::keys);
    keys.filter(|key| old[*key] != new[*key]).collect()
}

/// As in `instances from 2 to 3, labels`. Texts are not shown, because they can be long or secret.
fn changes(old: &Value, new: &Value) -> String {
    let keys = different_keys(old, new);
    let each = keys.iter().take(NAMED).map(|key| {
        let name = start(key, 40);
        match (old[*key].as_f64(), new[*key].as_f64()) {
            (Some(before), Some(after)) => format!("{name} from {before} to {after}"),
            _ => name.to_string(),
        }
    });
    let text = each.collect::<Vec<_>>().join(", ");
    match keys.len() {
        0 => String::from("the same settings"),
        1..=NAMED => text,
        count => format!("{text}, and {} more", count - NAMED),
    }
}

impl AppDetail {
    /// Each version with what it has changed. That text is empty if it was not read.
    pub fn history(&self) -> impl Iterator<Item = (&str, &str)> {
        let changes = self.changes.iter().map(String::as_str);
        let versions = self.versions.iter().map(String::as_str);
        versions.zip(changes.chain(std::iter::repeat("")))
    }
}
