//! Explains the errors with which a server of an earlier release rejects a newer request.

use crate::text::{cut, plain};
use serde_json::Value;
use tepui_api::error::{ErrorCode, refuses_external_volume, unknown_name};

/// The longest name that is shown, in columns.
const NAME_MAX: usize = 60;

/// The message to show instead of `error`, if `cause` says that `server` does not know a request.
pub fn explain(server: &str, cause: ErrorCode, error: &str) -> Option<String> {
    if !matches!(cause, ErrorCode::UnknownRoute | ErrorCode::Unsupported) {
        return None;
    }
    let unsupported = match unknown_name(error) {
        Some(name) => format!("'{}'", plain(&cut(name, NAME_MAX))),
        None => String::from("this request"),
    };
    Some(format!(
        "{server} does not support {unsupported}, probably because it runs an earlier release. \
         Upgrade all masters and schedulers first."
    ))
}

/// The message to show instead of `error`, if the scheduler does not know the named volumes that
/// `change` mounts.
pub fn explain_mounts(change: &Value, error: &str) -> Option<&'static str> {
    let providers = volume_providers(change);
    let has_only_named = !providers.is_empty() && providers.iter().all(|one| *one == "tepui");
    (has_only_named && refuses_external_volume(error)).then_some(
        "The scheduler does not support named volumes, because it runs an earlier release. \
         Upgrade all masters, agents and schedulers first.",
    )
}

/// The provider of each external volume in a definition.
fn volume_providers(value: &Value) -> Vec<&Value> {
    match value {
        Value::Array(items) => items.iter().flat_map(volume_providers).collect(),
        Value::Object(_) if value["external"].is_object() => vec![&value["external"]["provider"]],
        Value::Object(fields) => fields.values().flat_map(volume_providers).collect(),
        _ => Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    /// Explains an error that has no code.
    fn explained(error: &str) -> Option<String> {
        explain("m1:5050", ErrorCode::of_message(404, error), error)
    }

    #[test]
    fn the_errors_of_release_0_2_0_advise_an_upgrade() {
        for (error, unsupported) in [
            ("There is no such page.", "this request"),
            ("URI not found", "this request"),
            (
                "The body is not the JSON of this route: see line 1, column 39.",
                "this request",
            ),
            (
                "The change is invalid: unknown variant `submit`, expected one of `put-app`.",
                "'submit'",
            ),
            (
                "The change is invalid: unknown field `wipe`, expected `app`.",
                "'wipe'",
            ),
            (
                "unknown variant `preemptible`, expected one of `kill`, `drain`.",
                "'preemptible'",
            ),
        ] {
            let message = explained(error).unwrap();
            let start = format!("m1:5050 does not support {unsupported}, ");
            assert!(message.starts_with(&start), "{message}");
            assert!(message.contains("Upgrade"), "{message}");
        }
    }

    #[test]
    fn a_named_volume_that_is_taken_for_an_external_one_advises_an_upgrade() {
        let group = |provider: &str| {
            let volume = json!({ "external": { "provider": provider, "name": "data" } });
            json!({ "apps": [{ "container": { "volumes": [volume] } }] })
        };
        for error in [
            "/apps(0)/container/volumes(0): External volumes are not supported: mount it on",
            "container: volumes: 'external' is not supported: mount a 'hostPath'",
        ] {
            assert!(explain_mounts(&group("tepui"), error).is_some());
            assert_eq!(explain_mounts(&group("dvdi"), error), None);
        }
        assert_eq!(explain_mounts(&group("tepui"), "cpus: too few"), None);
    }

    #[test]
    fn other_errors_stay_as_they_are() {
        for error in ["There is no app /web.", "no app 'unknown field `x`'", ""] {
            assert_eq!(explained(error), None);
        }
    }
}
