//! Explains the errors with which a server of an earlier release rejects a newer request.
//!
//! Released servers have no error type for that, so their messages are matched, which are fixed.

use crate::text::{cut, plain};

/// How the errors for an unknown path or body begin.
const UNKNOWN_REQUESTS: [&str; 3] = [
    "There is no such page.",
    "URI not found",
    "The body is not the JSON of this route",
];

/// What precedes the name of an action, a permission or a setting that a server cannot decode.
const UNKNOWN_NAMES: [&str; 2] = ["unknown variant `", "unknown field `"];

/// The longest name that is shown, in columns.
const NAME_MAX: usize = 60;

/// The message to show instead of `error`, if that says that `server` does not know a request.
pub fn explain(server: &str, error: &str) -> Option<String> {
    let is_unknown = UNKNOWN_REQUESTS.iter().any(|it| error.starts_with(it));
    let unsupported = if is_unknown {
        String::from("this request")
    } else {
        let rest = error.trim_start_matches("The change is invalid: ");
        let rest = UNKNOWN_NAMES
            .iter()
            .find_map(|prefix| rest.strip_prefix(prefix))?;
        let (name, _) = rest.split_once('`')?;
        format!("'{}'", plain(&cut(name, NAME_MAX)))
    };
    Some(format!(
        "{server} does not support {unsupported}, probably because it runs an earlier release. \
         Upgrade all masters and schedulers first."
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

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
            let message = explain("m1:5050", error).unwrap();
            let start = format!("m1:5050 does not support {unsupported}, ");
            assert!(message.starts_with(&start), "{message}");
            assert!(message.contains("Upgrade"), "{message}");
        }
    }

    #[test]
    fn other_errors_stay_as_they_are() {
        for error in ["There is no app /web.", "no app 'unknown field `x`'", ""] {
            assert_eq!(explain("m1:5050", error), None);
        }
    }
}
