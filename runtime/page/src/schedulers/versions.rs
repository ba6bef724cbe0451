//! Summarizes what each version of an app changed, so that an operator can choose one to roll back
//! to.

use super::definitions::definition;
use super::differences::{below, different_keys};
use super::{AppDetail, Connection, Stop, pods};
use serde_json::Value;

/// The number of newest versions that are fetched. Each needs a separate request.
const READ_MAX: usize = 8;

/// The maximum number of changed settings listed for one version.
const NAMED: usize = 5;

/// Fetches the app's newest versions from the scheduler, and lists the settings that each version
/// changed in [`AppDetail::changes`].
pub(crate) fn describe_versions(to: &mut Connection<'_>, view: &mut AppDetail) -> Result<(), Stop> {
    if view.versions.len() < 2 {
        return Ok(());
    }
    let calls = view
        .versions
        .iter()
        .take(READ_MAX)
        .map(|version| pods::version(&view.app.id, version, view.app.progress.pod));
    let replies = to.ask_all(calls.collect())?;
    // Stop at the first reply that cannot be read, instead of failing. The scheduler may have
    // removed the oldest version since it listed the versions.
    let read = replies.iter().map_while(|reply| reply.read().ok());
    let read: Vec<Value> = read.map(definition).collect();
    let changes = read.windows(2).map(|pair| changes(&pair[1], &pair[0]));
    view.changes = changes.collect();
    Ok(())
}

/// Summarizes the changes, as in `image shop:v2 to shop:v3, instances from 2 to 3, labels`. Other
/// string values are not shown, because they can be long or secret.
fn changes(old: &Value, new: &Value) -> String {
    let keys = different_keys(old, new).into_iter();
    let all: Vec<_> = keys.flat_map(|key| below(key, [old, new], true)).collect();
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
    use serde_json::json;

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
