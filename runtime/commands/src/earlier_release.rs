//! Explains the errors with which a master of an earlier release rejects a newer request.

use crate::text::{cut, plain};
use tepui_api::error::{ErrorCode, unknown_name};

/// The longest name that is shown, in columns.
const NAME_MAX: usize = 60;

/// The message to show instead of `error`, if `cause` says that `server` does not know a request.
pub fn explain(server: &str, cause: ErrorCode, error: &str) -> Option<String> {
    // The masters also use `Unsupported` for a limit, whose message has another remedy.
    let is_unreadable =
        cause == ErrorCode::Unsupported && ErrorCode::of_message(400, error) == cause;
    if cause != ErrorCode::UnknownRoute && !is_unreadable {
        return None;
    }
    let unsupported = match unknown_name(error) {
        Some(name) => format!("'{}'", plain(&cut(name, NAME_MAX))),
        None => String::from("this request"),
    };
    Some(format!(
        "{server} does not support {unsupported}, probably because it runs an earlier release. \
         Upgrade all masters first."
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Explains an error that has no code.
    fn explained(error: &str) -> Option<String> {
        explain("m1:5050", ErrorCode::of_message(404, error), error)
    }

    #[test]
    fn an_unknown_request_advises_an_upgrade() {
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
    fn other_errors_stay_as_they_are() {
        for error in ["There is no app /web.", "no app 'unknown field `x`'", ""] {
            assert_eq!(explained(error), None);
        }
        let limit = "Operations need one of the 16 records for replicated schedulers.";
        assert_eq!(explain("m1:5050", ErrorCode::Unsupported, limit), None);
    }
}
