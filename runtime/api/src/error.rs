//! Error responses. Clients decide by an error's [`ErrorCode`], never by its message.

use crate::act::Preview;
use crate::query::Problem;
use serde::{Deserialize, Serialize};

/// The kind of an error. A code keeps its name and its meaning in later releases. Each one is
/// listed in `runtime/docs/reference/api.md`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum ErrorCode {
    /// A parameter, the body or a definition is invalid, or the change is impossible now.
    InvalidRequest,
    /// A list's filter, sort order or cursor is invalid.
    InvalidFilter,
    /// The body has an action or a field that the master's release does not have.
    Unsupported,
    /// A deployment locks the app. Wait for it, or send `force`.
    DeploymentInProgress,
    /// `typed` is not the name that the preview asks for.
    WrongConfirmation,
    /// The cluster is secure, and the request has no token.
    TokenRequired,
    /// The token, password or certificate is invalid.
    Unauthenticated,
    /// The scheduler requires the password of its `--http_credentials`.
    SchedulerPasswordRequired,
    /// The caller lacks a permission.
    PermissionDenied,
    /// The object does not exist, or the caller may not see it.
    NotFound,
    /// The master or the scheduler has no such path. It may run an earlier release.
    UnknownRoute,
    /// No such scheduler has subscribed. After an election, this can last a few seconds.
    NoScheduler,
    /// The sandbox has no such file.
    FileNotFound,
    /// The path does not support the method.
    MethodNotAllowed,
    /// The body did not arrive in time.
    RequestTimeout,
    /// The leader did not apply the change.
    Rejected,
    /// The effects of the change no longer match `expect`.
    PreviewOutdated,
    /// The requested part of the output is no longer kept.
    OutputDeleted,
    /// The body is too large.
    TooLarge,
    /// The leader refuses this master. Try another one.
    WrongMaster,
    /// The caller has reached a limit. Try again later.
    TooManyRequests,
    /// An agent or a scheduler has failed, or its response cannot be read.
    UpstreamFailed,
    /// The scheduler does not answer. A change may still have been applied.
    SchedulerUnreachable,
    /// No master leads.
    NoLeader,
    /// The leader is changing, unreachable or busy, or a scheduler awaits its upgrade. Try again.
    Unavailable,
    /// Any other error. A client also reads the codes of later releases as this one.
    #[serde(other)]
    Unknown,
}

/// How the messages for an unknown path begin.
const UNKNOWN_ROUTE: [&str; 2] = ["There is no such page.", "URI not found"];

/// How the messages for a missing scheduler begin.
const NO_SCHEDULER: [&str; 2] = ["No scheduler of ", "There is no scheduler of "];

/// What precedes the name of an action, a permission or a setting that a server cannot decode.
const UNKNOWN_NAMES: [&str; 2] = ["unknown variant `", "unknown field `"];

/// Stands between the name of an unreachable server and the reason, in an error without a code.
/// Released commands retry after such an error, so the words must not change.
pub const NO_ANSWER: &str = " does not answer: ";

impl ErrorCode {
    /// The HTTP status of an error with this code.
    #[must_use]
    pub const fn status(self) -> u16 {
        match self {
            ErrorCode::InvalidRequest
            | ErrorCode::InvalidFilter
            | ErrorCode::Unsupported
            | ErrorCode::DeploymentInProgress
            | ErrorCode::WrongConfirmation => 400,
            ErrorCode::TokenRequired
            | ErrorCode::Unauthenticated
            | ErrorCode::SchedulerPasswordRequired => 401,
            ErrorCode::PermissionDenied => 403,
            ErrorCode::NotFound
            | ErrorCode::UnknownRoute
            | ErrorCode::NoScheduler
            | ErrorCode::FileNotFound => 404,
            ErrorCode::MethodNotAllowed => 405,
            ErrorCode::RequestTimeout => 408,
            ErrorCode::Rejected | ErrorCode::PreviewOutdated => 409,
            ErrorCode::OutputDeleted => 410,
            ErrorCode::TooLarge => 413,
            ErrorCode::WrongMaster => 421,
            ErrorCode::TooManyRequests => 429,
            ErrorCode::Unknown => 500,
            ErrorCode::UpstreamFailed | ErrorCode::SchedulerUnreachable => 502,
            ErrorCode::NoLeader | ErrorCode::Unavailable => 503,
        }
    }

    /// Classifies an error that has no code: one from a scheduler, or in plain text. Only this
    /// module decides by the wording of an error.
    #[must_use]
    pub fn of_message(status: u16, text: &str) -> ErrorCode {
        let begins = |starts: &[&str]| starts.iter().any(|start| text.starts_with(start));
        if unknown_name(text).is_some() || begins(&["The body is not the JSON of this route"]) {
            return ErrorCode::Unsupported;
        }
        match status {
            400 | 422 => ErrorCode::InvalidRequest,
            401 if text.contains("is secure") => ErrorCode::TokenRequired,
            401 => ErrorCode::Unauthenticated,
            403 => ErrorCode::PermissionDenied,
            404 if begins(&UNKNOWN_ROUTE) || text.ends_with("404 Not Found.") => {
                ErrorCode::UnknownRoute
            }
            404 if begins(&NO_SCHEDULER) => ErrorCode::NoScheduler,
            404 => ErrorCode::NotFound,
            405 => ErrorCode::MethodNotAllowed,
            408 => ErrorCode::RequestTimeout,
            409 => ErrorCode::Rejected,
            410 => ErrorCode::OutputDeleted,
            413 => ErrorCode::TooLarge,
            421 => ErrorCode::WrongMaster,
            429 => ErrorCode::TooManyRequests,
            502 if text.contains(NO_ANSWER) => ErrorCode::SchedulerUnreachable,
            502 if text.contains("no such file") => ErrorCode::FileNotFound,
            502 => ErrorCode::UpstreamFailed,
            503 if begins(&["No master leads."]) => ErrorCode::NoLeader,
            503 => ErrorCode::Unavailable,
            _ => ErrorCode::Unknown,
        }
    }
}

/// The action or field that an [`ErrorCode::Unsupported`] error is about, if its message names one.
#[must_use]
pub fn unknown_name(text: &str) -> Option<&str> {
    let rest = text.trim_start_matches("The change is invalid: ");
    let mut starts = UNKNOWN_NAMES.iter();
    let rest = starts.find_map(|start| rest.strip_prefix(start))?;
    Some(rest.split_once('`')?.0)
}

/// The body of an error response.
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[cfg_attr(test, schemars(rename = "Error"))]
pub struct ErrorBody {
    /// The kind of the error.
    #[cfg_attr(test, schemars(with = "ErrorCode"))]
    pub code: Option<ErrorCode>,
    /// What has failed. The wording can change.
    pub error: String,
    /// The invalid term, for the code `invalid_filter`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub filter: Option<Problem>,
    /// The invalid keys of a group's definition.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub fields: Vec<InvalidField>,
    /// What to do next. It can be empty.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
    /// The current preview, for the codes `preview_outdated` and `wrong_confirmation`.
    #[serde(flatten, skip_deserializing)]
    pub preview: Option<Box<Preview>>,
}

/// One mistake in a definition.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct InvalidField {
    /// The key's place, such as `/apps(0)/publish(1)`.
    pub path: String,
    /// What is wrong. The wording can change.
    pub error: String,
}

impl ErrorBody {
    #[must_use]
    pub fn new(code: ErrorCode, error: &str) -> ErrorBody {
        ErrorBody {
            code: Some(code),
            error: error.to_string(),
            filter: None,
            fields: Vec::new(),
            next: None,
            preview: None,
        }
    }

    #[must_use]
    pub fn with_next(mut self, next: &str) -> ErrorBody {
        self.next = Some(next.to_string());
        self
    }

    /// The error's code. Routes outside the API send none, so it is derived from their message.
    #[must_use]
    pub fn code_at(&self, status: u16) -> ErrorCode {
        self.code
            .unwrap_or_else(|| ErrorCode::of_message(status, &self.error))
    }
}

/// How the confirmation of a change differs from its preview.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mismatch {
    /// The effects have changed since the client saw them.
    Outdated,
    WrongName,
}

impl Mismatch {
    #[must_use]
    pub const fn code(self) -> ErrorCode {
        match self {
            Mismatch::Outdated => ErrorCode::PreviewOutdated,
            Mismatch::WrongName => ErrorCode::WrongConfirmation,
        }
    }

    #[must_use]
    pub const fn text(self) -> &'static str {
        match self {
            Mismatch::Outdated => "This has changed since you saw it. Please review it again.",
            Mismatch::WrongName => "The name that you typed does not match.",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn code(status: u16, body: serde_json::Value) -> ErrorCode {
        ErrorBody::deserialize(body).unwrap().code_at(status)
    }

    #[test]
    fn the_wording_counts_only_without_a_code() {
        for (status, error, expected) in [
            (
                502,
                "marathon does not answer: refused.",
                ErrorCode::SchedulerUnreachable,
            ),
            (502, "There is no such file.", ErrorCode::FileNotFound),
            (
                404,
                "No scheduler of apps has subscribed.",
                ErrorCode::NoScheduler,
            ),
            (404, "There is no such page.", ErrorCode::UnknownRoute),
            (404, "There is no app /web.", ErrorCode::NotFound),
            (
                400,
                "unknown field `wipe`, expected `app`.",
                ErrorCode::Unsupported,
            ),
            (400, "no app 'unknown field `x`'", ErrorCode::InvalidRequest),
        ] {
            assert_eq!(code(status, json!({ "error": error })), expected, "{error}");
            let coded = json!({ "error": error, "code": "rejected" });
            assert_eq!(code(status, coded), ErrorCode::Rejected);
        }
        let later = json!({ "error": "", "code": "of_a_later_release" });
        assert_eq!(code(400, later), ErrorCode::Unknown);
    }

    #[test]
    fn the_reference_lists_every_code_with_its_status() {
        let page = include_str!("../../docs/reference/api.md");
        let source = include_str!("error.rs");
        let (_, variants) = source.split_once("pub enum ErrorCode {").unwrap();
        let (variants, _) = variants.split_once('}').unwrap();
        let variants = variants.lines().filter(|line| line.ends_with(','));
        let (_, table) = page.split_once("| code | status |").unwrap();
        let rows = table.lines().skip(2).take_while(|line| !line.is_empty());
        let mut listed = Vec::new();
        for row in rows {
            let cells = Vec::from_iter(row.split('|').map(|cell| cell.trim_matches([' ', '`'])));
            let code = ErrorCode::deserialize(json!(cells[1])).unwrap();
            assert_eq!(code.status().to_string(), cells[2], "{row}");
            listed.push(format!("    {code:?},"));
        }
        assert_eq!(listed, Vec::from_iter(variants));
    }
}
