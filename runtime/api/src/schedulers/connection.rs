//! Finds a scheduler and exchanges requests with it, without doing IO.
//!
//! A handler is rerun from the start after each `Need::Calls`. The server passes all replies so
//! far, and [`Connection::ask`] returns them in order. A handler must therefore make the same calls
//! given the same replies.

use super::absent::{absent_schedulers, is_early};
use super::protocol::STATUS_OUTDATED;
use crate::answer::{Context, Given, Refusal, Stop};
use crate::error::{ErrorCode, InvalidField};
use crate::model::{Cluster, Framework, FrameworkState};
use crate::query::start;
use crate::text::ended;
use crate::time::Moment;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The maximum number of JSON values in one reply. This bounds memory, since a two-byte value takes
/// far more once parsed.
const VALUES_MAX: usize = 500_000;

/// The maximum length of a scheduler's error message, in bytes. Longer ones are truncated.
const MESSAGE_MAX: usize = 2000;

/// The maximum number of other schedulers listed on a page.
const OTHERS_MAX: usize = 10;

/// The REST API that a framework serves at its `webui_url`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Api {
    Marathon,
    Chronos,
}

impl Api {
    /// The API of the scheduler stored as `service/NAME` or `cron/NAME`. Returns `None` unless the
    /// framework is named `NAME`, which ensures that framework names are unique per API.
    #[must_use]
    pub fn of_stored(stored: &str, framework: &str) -> Option<Api> {
        match stored
            .split_once('/')
            .filter(|(_, name)| *name == framework)?
        {
            ("service", _) => Some(Api::Marathon),
            ("cron", _) => Some(Api::Chronos),
            _ => None,
        }
    }

    /// The API's name, which is also the default name of its framework.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Api::Marathon => "marathon",
            Api::Chronos => "chronos",
        }
    }

    #[must_use]
    pub fn named(name: &str) -> Option<Api> {
        let mut all = [Api::Marathon, Api::Chronos].into_iter();
        all.find(|api| api.name() == name)
    }

    /// The frameworks that serve this API. The first is the default scheduler.
    #[must_use]
    pub fn schedulers(self, cluster: &Cluster) -> Vec<&Framework> {
        let mut all: Vec<&Framework> = cluster
            .frameworks()
            .values()
            .filter(|one| one.api == Some(self) && one.state != FrameworkState::Ended)
            .collect();
        all.sort_by_key(|one| (&*one.name != self.name(), one.registered_at, &one.id));
        all
    }

    /// `apps` or `jobs`, which is also the path of their list.
    #[must_use]
    pub const fn things(self) -> &'static str {
        match self {
            Api::Marathon => "apps",
            Api::Chronos => "jobs",
        }
    }

    /// The `tepui` command that starts a scheduler with this API.
    #[must_use]
    pub const fn command(self) -> &'static str {
        match self {
            Api::Marathon => "tepui service",
            Api::Chronos => "tepui cron",
        }
    }
}

/// A request to a scheduler.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Call {
    pub method: &'static str,
    /// The path and the query, encoded.
    pub path: String,
    /// The JSON body, or an empty string.
    pub body: String,
}

impl Call {
    pub(crate) fn new(method: &'static str, path: String, body: Option<&Value>) -> Call {
        Call {
            method,
            path,
            body: body.map(Value::to_string).unwrap_or_default(),
        }
    }

    pub(crate) fn get(path: String) -> Call {
        Call::new("GET", path, None)
    }
}

/// Requests to one scheduler.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Calls {
    /// The scheduler's `host:port`, as reported by its framework.
    pub address: String,
    pub calls: Vec<Call>,
    /// Whether the page can be rendered without the replies. If so, the server waits only briefly,
    /// and does not forward the caller's password.
    pub is_optional: bool,
}

/// A scheduler's answer.
#[derive(Clone, Debug, Default)]
pub struct Reply {
    pub status: u16,
    pub body: Vec<u8>,
}

impl Reply {
    pub(crate) const fn is_success(&self) -> bool {
        matches!(self.status, 200..300)
    }

    /// Fails with the scheduler's own message unless the request succeeded.
    pub(crate) fn check(&self) -> Result<(), Refusal> {
        if self.is_success() {
            return Ok(());
        }
        let text = self.message();
        let body: Value = self.parse().unwrap_or_default();
        let next = start(body["next"].as_str().unwrap_or_default(), MESSAGE_MAX);
        Err(match self.status {
            400 | 409 | 422 => match body["reason"].as_str() {
                Some("deploying") => Refusal::DeploymentInProgress(text),
                Some("conflict") => Refusal::Rejected(text),
                Some("ambiguous") => Refusal::NotFound(text, String::new()),
                _ => Refusal::Invalid(text),
            },
            403 => Refusal::Forbidden(text),
            401 => Refusal::Unauthenticated,
            404 if ErrorCode::of_message(404, &text) == ErrorCode::UnknownRoute => {
                Refusal::UnknownRoute(text, String::new())
            }
            404 => Refusal::NotFound(text, next.to_string()),
            // A follower has not reached its leader.
            502 | 503 if ErrorCode::of_message(502, &text) == ErrorCode::SchedulerUnreachable => {
                Refusal::SchedulerUnreachable(text)
            }
            _ => Refusal::Failed(text),
        })
    }

    /// Like [`Self::check`], for the change of a group.
    pub(crate) fn check_group(&self) -> Result<(), Refusal> {
        self.check().map_err(|refusal| match refusal {
            Refusal::Invalid(text) => {
                Refusal::InvalidGroup(text, invalid_fields(&self.parse().unwrap_or_default()))
            }
            other => other,
        })
    }

    /// The body of a request that succeeded.
    pub(crate) fn read<T: DeserializeOwned>(&self) -> Result<T, Refusal> {
        self.check()?;
        self.parse()
    }

    pub fn parse<T: DeserializeOwned>(&self) -> Result<T, Refusal> {
        let values = self.body.iter().filter(|byte| b",[{".contains(byte));
        if values.count() > VALUES_MAX {
            let text = "The scheduler's response is too large to show. Use its own API.";
            return Err(Refusal::Failed(text.to_string()));
        }
        // Hide serde's message: it quotes the body, which could come from any server that the
        // master can reach.
        serde_json::from_slice(&self.body).map_err(|_| unreadable())
    }

    /// Extracts the error message from a Marathon or Chronos response, and appends Marathon's
    /// validation details.
    fn message(&self) -> String {
        let body: Value = self.parse().unwrap_or_default();
        let Some(message) = body["message"].as_str() else {
            return format!("The scheduler returned status {}.", self.status);
        };
        let mut text = ended(message);
        for InvalidField { path, error } in invalid_fields(&body) {
            text.push_str(&format!(" {path}: {}", ended(&error)));
        }
        start(&text, MESSAGE_MAX).to_string()
    }
}

/// Marathon's validation details.
fn invalid_fields(body: &Value) -> Vec<InvalidField> {
    let mut fields = Vec::new();
    for detail in body["details"].as_array().into_iter().flatten().take(20) {
        let errors = detail["errors"].as_array().into_iter().flatten();
        for error in errors.filter_map(Value::as_str).take(5) {
            // The error for an invalid id quotes Marathon's regular expression, followed by an
            // explanation. Show only the explanation.
            let error = error.split_once("$': ").map_or(error, |(_, words)| words);
            let mismatch = tepui_formats::marathon::Mismatch::of_code(error);
            let error = mismatch.map_or(error, |mismatch| mismatch.in_words());
            fields.push(InvalidField {
                path: start(detail["path"].as_str().unwrap_or_default(), 200).to_string(),
                error: start(error, MESSAGE_MAX).to_string(),
            });
        }
    }
    fields
}

pub(crate) fn unreadable() -> Refusal {
    let text = "The scheduler's response has an unknown format. It may be running a different \
             version.";
    Refusal::Failed(text.to_string())
}

/// The scheduler that handled a request.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Scheduler {
    pub framework_id: String,
    pub name: String,
    /// The value of the `framework` query parameter that selects this scheduler. Empty for the
    /// default scheduler.
    pub selector: String,
    /// Id and name of the other frameworks with the same API.
    pub others: Vec<(String, String)>,
}

impl Scheduler {
    /// The URL of a page of the web UI that keeps this scheduler selected.
    #[must_use]
    pub fn link(&self, parts: &[&str], parameters: &[(&str, &str)]) -> String {
        let address = super::with_query(&crate::link::to(parts), parameters);
        super::with_query(&address, &[("framework", &self.selector)])
    }
}

/// The calls to one scheduler, and their replies, during one request.
pub struct Connection<'a> {
    scheduler: Scheduler,
    framework: &'a Framework,
    cluster: &'a Cluster,
    now: Moment,
    /// The replies that the handler has not read yet.
    replies: &'a [Result<Reply, String>],
}

impl<'a> Connection<'a> {
    /// Selects a scheduler. `selector` is its framework's id or name, or empty for the default
    /// scheduler. Returns `None` if there is no such scheduler.
    pub fn open(context: &Context<'a>, api: Api, selector: &str) -> Option<Connection<'a>> {
        let mut all = api.schedulers(context.cluster);
        let is_selected = |one: &&Framework| [&*one.id, &*one.name, ""].contains(&selector);
        let framework = all.remove(all.iter().position(is_selected)?);
        let others = all
            .iter()
            .take(OTHERS_MAX)
            .map(|one| (one.id.to_string(), one.name.to_string()));
        Some(Connection {
            scheduler: Scheduler {
                framework_id: framework.id.to_string(),
                name: framework.name.to_string(),
                selector: selector.to_string(),
                others: others.collect(),
            },
            framework,
            cluster: context.cluster,
            now: context.request.now,
            replies: match context.request.given {
                Some(Given::Replies(replies)) => replies,
                _ => &[],
            },
        })
    }

    /// Like [`Self::open`], but fails if there is no such scheduler.
    pub fn to(context: &Context<'a>, api: Api, selector: &str) -> Result<Connection<'a>, Refusal> {
        let absent = || {
            let mut all = absent_schedulers(context.cluster).filter(|one| one.api == api);
            match all.find(|one| ["", one.name].contains(&selector) || is_early(context)) {
                Some(scheduler) => scheduler.refusal(context),
                None => Refusal::NoScheduler(api, selector.to_string()),
            }
        };
        Connection::open(context, api, selector).ok_or_else(absent)
    }

    /// Selects the scheduler that the request's parameter `framework` names, or the default one.
    pub fn selected(context: &Context<'a>, api: Api) -> Result<Connection<'a>, Refusal> {
        Connection::to(context, api, context.parameters.get("framework"))
    }

    pub const fn scheduler(&self) -> &Scheduler {
        &self.scheduler
    }

    pub const fn framework(&self) -> &'a Framework {
        self.framework
    }

    pub const fn cluster(&self) -> &'a Cluster {
        self.cluster
    }

    pub const fn now(&self) -> Moment {
        self.now
    }

    /// Skips the reply to a call that the handler sent to another scheduler.
    pub fn skip_reply(&mut self) {
        self.replies = self.replies.get(1..).unwrap_or_default();
    }

    pub fn has_address(&self) -> bool {
        address(&self.framework.webui_url).is_some()
    }

    pub fn is_connected(&self) -> bool {
        self.framework.state == FrameworkState::Connected
    }

    /// Returns the scheduler's reply to each of `calls`, including replies with an HTTP error
    /// status.
    pub fn ask<const N: usize>(&mut self, calls: [Call; N]) -> Result<[&'a Reply; N], Stop> {
        let replies = self.ask_all(calls.into())?;
        Ok(std::array::from_fn(|index| replies[index]))
    }

    /// As [`Self::ask`], for any number of calls.
    pub fn ask_all(&mut self, calls: Vec<Call>) -> Result<Vec<&'a Reply>, Stop> {
        let name = start(&self.framework.name, 100);
        let Some((replies, later)) = self.replies.split_at_checked(calls.len()) else {
            let next = "Check that one of its instances is running.";
            let unusable = || Refusal::Failed(format!("{name} has no valid address. {next}"));
            let address = address(&self.framework.webui_url).ok_or_else(unusable)?;
            return Err(Stop::Calls(Calls {
                address: address.to_string(),
                calls,
                is_optional: false,
            }));
        };
        self.replies = later;
        let replies = replies.iter().zip(&calls).map(|(reply, call)| {
            let next = match call.applies() {
                true => "The change may have been applied: check before you try again.",
                false => "Its tasks keep running. Check that one of its instances is running.",
            };
            let failed = |why| {
                Refusal::SchedulerUnreachable(format!("{name} does not answer: {why}. {next}"))
            };
            match reply.as_ref().map_err(failed)? {
                reply if reply.status == STATUS_OUTDATED => {
                    let api = self.framework.api.unwrap_or(Api::Marathon);
                    Err(Refusal::OutdatedScheduler(api, name.to_string()))
                }
                reply => Ok(reply),
            }
        });
        Ok(replies.collect::<Result<_, Refusal>>()?)
    }
}

impl Framework {
    /// The `host:port` of the scheduler's API, if its framework has reported a valid address.
    #[must_use]
    pub fn address(&self) -> Option<&str> {
        address(&self.webui_url)
    }
}

/// The `host:port` of a URL. URLs with a path are rejected, since a framework could otherwise
/// direct the master's requests to any resource.
fn address(url: &str) -> Option<&str> {
    let address = url.strip_prefix("http://").or(url.strip_prefix("https://"));
    let address = address?.trim_end_matches('/');
    let (host, port) = address.rsplit_once(':')?;
    let is_valid = |c: char| c.is_ascii_alphanumeric() || "-_.:[]".contains(c);
    let is_valid = !host.is_empty() && host.chars().all(is_valid) && port.parse::<u16>().is_ok();
    is_valid.then_some(address)
}
