//! Names the versions of an app and summarizes what each one changed, so that an operator can
//! choose one to roll back to.

use super::AppDetail;
use crate::change::differences::{below, different_keys, with_short_digest};
use crate::time::Moment;
use serde_json::Value;
use tepui_apps::Definition;

/// The maximum number of changed settings listed for one version.
const NAMED: usize = 5;

/// The short name of an app's version, such as `v17a8fb` for `2026-12-17T14:05:33.123Z`.
///
/// The name is a hash, so it stays the same when older versions are deleted. Users keep these names
/// in notes and scripts, so the hash must not change. A version that is not a time is returned as
/// it is.
#[must_use]
pub fn short_version(version: &str) -> String {
    let Some(Moment(millis)) = Moment::parse(version) else {
        return version.to_owned();
    };
    // Fibonacci hashing gives clearly different names to times that are close together.
    let hash = millis.wrapping_mul(0x9e37_79b9_7f4a_7c15);
    format!("v{:06x}", hash >> 40)
}

/// Whether `text` has the form of a [`short_version`].
#[must_use]
pub fn is_short_version(text: &str) -> bool {
    text.strip_prefix('v')
        .is_some_and(|digits| digits.len() == 6 && digits.bytes().all(|b| b.is_ascii_hexdigit()))
}

/// Summarizes the changes, as in `image shop:v2 to shop:v3, instances from 2 to 3, labels`. Other
/// string values are not shown, because they can be long or secret.
#[must_use]
pub fn changes(old: &Value, new: &Value) -> String {
    let keys = different_keys(old, new).into_iter();
    let all: Vec<_> = keys.flat_map(|key| below(key, [old, new])).collect();
    let each = all.iter().take(NAMED).map(|one| {
        let numbers = one.old.as_f64().zip(one.new.as_f64());
        match numbers {
            Some((before, after)) if !one.may_be_secret() => {
                format!("{} from {before} to {after}", one.path)
            }
            _ => one.of_image().unwrap_or_else(|| one.path.clone()),
        }
    });
    let text = each.collect::<Vec<_>>().join(", ");
    match all.len() {
        0 => String::from("the same settings"),
        1..=NAMED => text,
        count => format!("{text}, and {} more", count - NAMED),
    }
}

/// Like [`changes`], but also names the tags that have moved.
#[must_use]
pub fn between(old: &Definition, new: &Definition) -> String {
    let [before, after] = [old, new].map(super::definitions::written);
    let mut parts = Vec::new();
    for (name, digest) in &new.app.pins {
        if old
            .app
            .pins
            .get(name)
            .is_some_and(|earlier| earlier != digest)
        {
            let moved = format!("{name}@{digest}");
            parts.push(format!("image {}", with_short_digest(&moved)));
        }
    }
    if parts.is_empty() || !different_keys(&before, &after).is_empty() {
        parts.push(changes(&before, &after));
    }
    parts.join(", ")
}

impl AppDetail {
    /// Each version with a summary of its changes, if they were read, and whether it never became
    /// ready.
    pub fn history(&self) -> impl Iterator<Item = (&str, String)> {
        self.versions.iter().enumerate().map(|(index, version)| {
            let changes = self.changes.get(index).map_or("", String::as_str);
            let text = match (self.never_served.contains(version), changes) {
                (false, _) => changes.to_string(),
                (true, "") => String::from("never ready"),
                (true, _) => format!("{changes} (never ready)"),
            };
            (version.as_str(), text)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::{is_short_version, short_version};
    use serde_json::json;

    #[test]
    fn a_short_name_is_stable() {
        let versions = ["2026-12-17T14:05:33.123Z", "2026-12-17T14:05:33.124Z"];
        let names = versions.map(short_version);
        assert_eq!(names, ["v17a8fb", "vb5e075"]);
        assert!(is_short_version(&names[0]) && !is_short_version(versions[0]));
    }

    #[test]
    fn a_version_names_its_image_and_hides_its_secrets() {
        let app = |tag: u32| {
            let docker = json!({ "image": format!("shop:v{tag}") });
            let ports = json!([{ "containerPort": 78 + tag }]);
            json!({
                "container": { "docker": docker, "portMappings": ports },
                "env": { "KEY": tag, "SAME": "" },
            })
        };
        assert_eq!(
            super::changes(&app(2), &app(3)),
            "image shop:v2 to shop:v3, container.portMappings[0].containerPort from 80 to 81, \
             env.KEY"
        );
    }
}
