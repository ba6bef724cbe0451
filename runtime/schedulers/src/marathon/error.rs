//! Errors in the formats that Marathon's clients expect.
//!
//! A client error never gets a 5xx status, because go-marathon would then mark the server as dead.

use crate::instance::Unavailable;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use serde_json::{Value, json};
use tepui_apps::{PathId, Problem, RefusalReason};
use tepui_formats::marathon::{self, PROBLEMS_MAX, WrongType};
use tepui_process::access::Forbidden;

/// Why a request is refused.
#[derive(Clone, Debug, PartialEq)]
pub struct Error {
    pub status: StatusCode,
    pub body: Value,
}

impl Error {
    pub fn new(status: StatusCode, message: impl Into<String>) -> Error {
        let message: String = message.into();
        Error {
            status,
            body: json!({ "message": message }),
        }
    }

    pub fn bad_request(message: impl Into<String>) -> Error {
        Error::new(StatusCode::BAD_REQUEST, message)
    }

    pub fn not_found(message: impl Into<String>) -> Error {
        Error::new(StatusCode::NOT_FOUND, message)
    }

    /// A 404 error. `kind` is `App`, `Group`, `Task` or `Pod`.
    pub fn unknown(kind: &str, id: impl std::fmt::Display) -> Error {
        Error::not_found(format!("{kind} '{id}' does not exist"))
    }

    /// The error for a version that does not exist.
    pub fn no_version(kind: &str, id: &PathId, version: &str) -> Error {
        let version = tepui_http::excerpt(version);
        Error::not_found(format!("{kind} '{id}' does not exist in version {version}"))
    }

    /// Creates the 400 error for a request whose body is not valid JSON.
    pub fn malformed(error: String) -> Error {
        let problem = Problem::new("/", error);
        Error::with_details(StatusCode::BAD_REQUEST, "Invalid JSON", vec![problem])
    }

    /// The error (HTTP 422) for a request body that is valid JSON, but fails validation.
    pub fn invalid(problems: Vec<Problem>) -> Error {
        let status = StatusCode::UNPROCESSABLE_ENTITY;
        Error::with_details(status, "Object is not valid", problems)
    }

    /// Creates the error for a request body in which the value at `path` fails validation.
    pub fn invalid_at(path: &str, error: impl Into<String>) -> Error {
        Error::invalid(vec![Problem::new(path, error)])
    }

    fn with_details(status: StatusCode, message: &str, problems: Vec<Problem>) -> Error {
        let mut by_path: Vec<(String, Vec<String>)> = Vec::new();
        for Problem {
            path,
            message: error,
        } in problems.into_iter().take(PROBLEMS_MAX)
        {
            match by_path.iter_mut().find(|(known, _)| *known == path) {
                Some((_, errors)) => errors.push(error),
                None => by_path.push((path, vec![error])),
            }
        }
        let details: Vec<Value> = by_path
            .iter()
            .map(|(path, errors)| json!({ "path": path, "errors": errors }))
            .collect();
        Error {
            status,
            body: json!({ "message": message, "details": details }),
        }
    }
}

impl From<marathon::Error> for Error {
    fn from(error: marathon::Error) -> Error {
        match error {
            marathon::Error::WrongTypes(all) => {
                let problems = all.into_iter().map(WrongType::into_problem).collect();
                Error::with_details(StatusCode::UNPROCESSABLE_ENTITY, "Invalid JSON", problems)
            }
            marathon::Error::Invalid(problems) => Error::invalid(problems),
        }
    }
}

impl From<Forbidden> for Error {
    fn from(refusal: Forbidden) -> Error {
        Error::new(StatusCode::FORBIDDEN, refusal.message)
    }
}

impl From<Unavailable> for Error {
    fn from(why: Unavailable) -> Error {
        Error::new(StatusCode::SERVICE_UNAVAILABLE, why.to_string())
    }
}

impl From<tepui_apps::Error> for Error {
    fn from(error: tepui_apps::Error) -> Error {
        use tepui_apps::Error as Rejected;
        let message = error.to_string();
        match error {
            Rejected::Invalid(problems) => Error::invalid(problems),
            Rejected::NoApp(id) if id.is_named_volume() => Error::unknown("Volume", id.shown()),
            Rejected::NoApp(_)
            | Rejected::NoAppVersion(..)
            | Rejected::NoGroup(_)
            | Rejected::NoGroupVersion(..)
            | Rejected::NoTask(_)
            | Rejected::NoVolume(_)
            | Rejected::NoRelease(..)
            | Rejected::NoDeployment(_) => Error::not_found(message),
            Rejected::Key(_) => Error::invalid_at("/key", message),
            Rejected::Image(_) => Error::new(StatusCode::UNPROCESSABLE_ENTITY, message),
            Rejected::AppExists(_) | Rejected::GroupExists(_) | Rejected::Stale(_) => {
                Error::new(StatusCode::CONFLICT, message)
            }
            Rejected::Locked(ids) => {
                let ids: Vec<Value> = ids.iter().map(|id| json!({ "id": id.as_str() })).collect();
                Error {
                    status: StatusCode::CONFLICT,
                    body: json!({ "message": message, "deployments": ids }),
                }
            }
            Rejected::Refused(reason, _) => {
                let (status, reason) = match reason {
                    RefusalReason::Missing => (StatusCode::NOT_FOUND, "missing"),
                    RefusalReason::Deploying => (StatusCode::CONFLICT, "deploying"),
                    RefusalReason::Conflict => (StatusCode::CONFLICT, "conflict"),
                    RefusalReason::Unavailable => (StatusCode::CONFLICT, "unavailable"),
                    RefusalReason::Ambiguous => (StatusCode::UNPROCESSABLE_ENTITY, "ambiguous"),
                    RefusalReason::Unfit => (StatusCode::UNPROCESSABLE_ENTITY, "unfit"),
                };
                let body = json!({ "message": message, "reason": reason });
                Error { status, body }
            }
            Rejected::TooManyDeployments(_) | Rejected::Forbidden(_) | Rejected::Denied(_) => {
                Error::new(StatusCode::FORBIDDEN, message)
            }
        }
    }
}

impl IntoResponse for Error {
    fn into_response(self) -> Response {
        (self.status, axum::Json(self.body)).into_response()
    }
}
