use super::{Context, FileError, Need, Response, json};
use crate::act::Preview;
use crate::error::{ErrorBody, ErrorCode, InvalidField, Mismatch};
use crate::query::Problem;
use crate::rights::{Object, Verb};
use crate::routes::Method;
use crate::schedulers::{Api, Calls};

/// Why a handler returned early.
#[derive(Debug)]
pub enum Stop {
    /// The server must send these calls to a scheduler, and then run the handler again.
    Calls(Calls),
    /// The server must perform this operation.
    Needs(Box<Need>),
    Refused(Refusal),
}

impl From<Calls> for Stop {
    fn from(calls: Calls) -> Stop {
        Stop::Calls(calls)
    }
}

impl From<Need> for Stop {
    fn from(need: Need) -> Stop {
        Stop::Needs(Box::new(need))
    }
}

impl From<Refusal> for Stop {
    fn from(refusal: Refusal) -> Stop {
        Stop::Refused(refusal)
    }
}

/// Why a request failed. Each variant has an [`ErrorCode`].
#[derive(Clone, Debug)]
pub enum Refusal {
    /// The object does not exist. Holds the message, and advice on what to do next.
    NotFound(String, String),
    /// The master or a scheduler has no such route. Holds the message, and advice.
    UnknownRoute(String, String),
    /// The path has only these methods.
    WrongMethod(Vec<Method>),
    /// A list's filter, sort order or cursor is invalid.
    Filter(Problem),
    /// A form or its JSON is not valid.
    Invalid(String),
    /// A group's definition is not valid. Holds the message, and the mistakes that it lists.
    InvalidGroup(String, Vec<InvalidField>),
    /// The request's JSON has an action or a field that this release does not have.
    Unsupported(String),
    /// A deployment locks the app, and the change is not forced.
    DeploymentInProgress(String),
    /// The confirmation of a change does not match its current preview.
    Unconfirmed(Mismatch, Box<Preview>),
    /// An error from an agent or scheduler.
    Failed(String),
    File(FileError),
    /// No scheduler with this API has subscribed. Holds the requested name, which may be empty.
    NoScheduler(Api, String),
    SchedulerUnreachable(String),
    /// The leader is new, and a scheduler with this API has not subscribed to it yet.
    AwaitsScheduler(Api),
    /// The leading instance of the scheduler with this name runs an earlier release.
    OutdatedScheduler(Api, String),
    NoLeader,
    /// The leader did not apply a change. Holds the reason.
    Rejected(String),
    /// A scheduler rejected the request because it requires a user name and password.
    Unauthenticated,
    /// The caller lacks this permission.
    Denied(Verb, Object),
    /// A server found that the caller lacks a permission. Holds its message.
    Forbidden(String),
}

impl Refusal {
    /// The refusal of a body that serde cannot read. `text` is the message for the client.
    pub(crate) fn of_body(error: &serde_json::Error, text: String) -> Refusal {
        // Serde has no kind of error for an unknown variant or field.
        match ErrorCode::of_message(400, &error.to_string()) {
            ErrorCode::Unsupported => Refusal::Unsupported(text),
            _ => Refusal::Invalid(text),
        }
    }

    #[must_use]
    pub const fn code(&self) -> ErrorCode {
        match self {
            Refusal::NotFound(..) => ErrorCode::NotFound,
            Refusal::UnknownRoute(..) => ErrorCode::UnknownRoute,
            Refusal::WrongMethod(_) => ErrorCode::MethodNotAllowed,
            Refusal::Filter(_) => ErrorCode::InvalidFilter,
            Refusal::Invalid(_)
            | Refusal::InvalidGroup(..)
            | Refusal::File(FileError::Invalid(_)) => ErrorCode::InvalidRequest,
            Refusal::Unsupported(_) => ErrorCode::Unsupported,
            Refusal::DeploymentInProgress(_) => ErrorCode::DeploymentInProgress,
            Refusal::Unconfirmed(mismatch, _) => mismatch.code(),
            Refusal::File(FileError::NotFound) => ErrorCode::FileNotFound,
            Refusal::Failed(_) | Refusal::File(FileError::Failed(_)) => ErrorCode::UpstreamFailed,
            Refusal::NoScheduler(..) => ErrorCode::NoScheduler,
            Refusal::SchedulerUnreachable(_) => ErrorCode::SchedulerUnreachable,
            Refusal::NoLeader | Refusal::AwaitsScheduler(_) => ErrorCode::NoLeader,
            Refusal::OutdatedScheduler(..) => ErrorCode::Unavailable,
            Refusal::Rejected(_) => ErrorCode::Rejected,
            Refusal::Unauthenticated => ErrorCode::SchedulerPasswordRequired,
            Refusal::Denied(..)
            | Refusal::Forbidden(_)
            | Refusal::File(FileError::Forbidden(_)) => ErrorCode::PermissionDenied,
        }
    }

    /// The message, if a form should show it and keep what the user has typed.
    #[must_use]
    pub fn form_problem(&self) -> Option<&str> {
        match self {
            Refusal::Invalid(text)
            | Refusal::InvalidGroup(text, _)
            | Refusal::DeploymentInProgress(text)
            | Refusal::Failed(text)
            | Refusal::SchedulerUnreachable(text)
            | Refusal::NotFound(text, _)
            | Refusal::UnknownRoute(text, _) => Some(text),
            _ => None,
        }
    }

    /// Says what has failed, and what to do next.
    #[must_use]
    pub fn body(&self, context: &Context<'_>) -> ErrorBody {
        let error = |text: &str| ErrorBody::new(self.code(), text);
        match self {
            Refusal::NotFound(text, next) | Refusal::UnknownRoute(text, next) => {
                error(text).with_next(next)
            }
            Refusal::WrongMethod(methods) => {
                let text = format!("This URL supports only {}.", names(methods, " and "));
                error(&text).with_next("")
            }
            Refusal::Filter(problem) => ErrorBody {
                filter: Some(problem.clone()),
                ..error(&problem.to_string())
            },
            Refusal::Invalid(text)
            | Refusal::Unsupported(text)
            | Refusal::DeploymentInProgress(text) => {
                error(text).with_next("Go back and correct it.")
            }
            Refusal::InvalidGroup(text, fields) => ErrorBody {
                fields: fields.clone(),
                ..Refusal::Invalid(text.clone()).body(context)
            },
            Refusal::Unconfirmed(mismatch, preview) => ErrorBody {
                preview: Some(preview.clone()),
                ..error(mismatch.text())
            },
            Refusal::Failed(text)
            | Refusal::SchedulerUnreachable(text)
            | Refusal::Forbidden(text)
            | Refusal::Rejected(text) => error(text).with_next(""),
            Refusal::File(why) => error(&why.to_string()).with_next(""),
            Refusal::NoScheduler(api, name) if name.is_empty() => {
                let master = &context.cluster.about.address;
                error(&format!("No scheduler of {} has subscribed.", api.things()))
                    .with_next(&format!("Start one: {} --master={master}", api.command()))
            }
            Refusal::NoScheduler(api, name) => {
                let text = format!("There is no scheduler of {} named {name}.", api.things());
                error(&text).with_next("See the list of frameworks.")
            }
            Refusal::AwaitsScheduler(api) => {
                let text = format!(
                    "The scheduler of {} has not found the new leader yet.",
                    api.things()
                );
                error(&text).with_next("Try again in a few seconds.")
            }
            Refusal::OutdatedScheduler(api, name) => {
                let text = format!("The scheduler {name} runs an earlier release than the master.");
                error(&text).with_next(&format!(
                    "Upgrade an instance of `{}`, which then takes over. Tasks keep running.",
                    api.command()
                ))
            }
            Refusal::NoLeader => error("There is no leader.").with_next(&format!(
                "{}. Tasks keep running, but nothing can be shown or changed.",
                crate::view::masters(context.cluster).absence()
            )),
            Refusal::Unauthenticated => {
                let next = "Browsers prompt for it. Commands read USER:PASSWORD from the variable \
                            TEPUI_HTTP_CREDENTIALS.";
                error("The scheduler requires the password of its --http_credentials.")
                    .with_next(next)
            }
            Refusal::Denied(verb, object) => {
                let name = context.request.caller.name.as_deref();
                let name = name.unwrap_or("Without an account, you");
                let next = format!("This requires the permission {} on {object}.", verb.name());
                error(&format!("{name} may not do this.")).with_next(&next)
            }
        }
    }

    /// Adds the headers that belong to this refusal.
    pub(super) fn with_headers(&self, response: Response, method: Method) -> Response {
        match self {
            Refusal::WrongMethod(methods) => response.with("allow", names(methods, ", ")),
            Refusal::NoLeader if method == Method::Get => response.until_a_master_leads(),
            Refusal::Unauthenticated => {
                response.with("www-authenticate", "Basic realm=\"scheduler\"")
            }
            _ => response,
        }
    }

    /// The response for a client that reads JSON.
    #[must_use]
    pub fn as_json(&self, context: &Context<'_>) -> Response {
        json(self.code().status(), &self.body(context))
    }
}

fn names(methods: &[Method], separator: &str) -> String {
    Vec::from_iter(methods.iter().map(|method| method.name())).join(separator)
}
