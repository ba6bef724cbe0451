//! The handlers that list secrets, principals, tokens and the audit log.
//!
//! They call the routes under `/security/` on behalf of the caller, as the commands do. So the same
//! code checks permissions, validates changes and writes the audit log.

pub mod audit;
pub mod principals;
pub mod secrets;
pub mod tokens;
pub mod users;

use crate::answer::{Context, Given, Need, Refusal, ServerCall, ServerKind, Stop};
use crate::model::{Framework, FrameworkState};
use crate::query::{contains, start};
use crate::schedulers::{Api, Call, Reply};
use crate::text::ended;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

/// The maximum number of rows in a list.
const ROWS_MAX: usize = 500;

/// The maximum number of schedulers with the same API that are queried.
const SCHEDULERS_MAX: usize = 8;

/// The maximum length of a server's error message, in bytes.
const MESSAGE_MAX: usize = 1000;

/// The calls of one request. As with schedulers, a handler is rerun after each batch of calls, and
/// must then make the same calls again.
pub struct Servers<'a> {
    /// The address of the master that handles the request, which is the leader.
    pub leader: &'a str,
    /// The replies that the handler has not read yet.
    replies: &'a [Result<Reply, String>],
}

impl<'a> Servers<'a> {
    #[must_use]
    pub fn new(context: &Context<'a>) -> Servers<'a> {
        Servers {
            leader: &context.cluster.about.address,
            replies: match context.request.given {
                Some(Given::Replies(replies)) => replies,
                _ => &[],
            },
        }
    }

    fn ask(&mut self, calls: Vec<ServerCall>) -> Result<&'a [Result<Reply, String>], Stop> {
        let Some((replies, later)) = self.replies.split_at_checked(calls.len()) else {
            return Err(Need::Requests(calls).into());
        };
        self.replies = later;
        Ok(replies)
    }

    pub fn get<T: DeserializeOwned>(&mut self, path: &str) -> Result<T, Stop> {
        let reply = self.ask_leader(Call::get(path.to_owned()))?;
        Ok(reply.parse()?)
    }

    pub fn post(&mut self, path: &str, body: &impl Serialize) -> Result<&'a Reply, Stop> {
        let body = serde_json::to_value(body).unwrap_or_default();
        self.ask_leader(Call::new("POST", path.to_owned(), Some(&body)))
    }

    /// Returns the leader's reply if the call has succeeded.
    fn ask_leader(&mut self, call: Call) -> Result<&'a Reply, Stop> {
        let next = match call.method {
            "GET" => "Try again.",
            _ => "The change may have been applied: check before you try again.",
        };
        let replies = self.ask(vec![ServerCall {
            kind: ServerKind::Master,
            address: self.leader.to_owned(),
            call,
            is_optional: false,
        }])?;
        let refusal = match &replies[0] {
            Ok(reply) if reply.is_success() => return Ok(reply),
            Ok(reply) => match reply.status {
                403 => Refusal::Forbidden(message(reply)),
                404 => Refusal::NotFound(message(reply), String::new()),
                400..500 => Refusal::Invalid(message(reply)),
                300..400 => Refusal::Failed(String::from("The leader has changed. Try again.")),
                _ => Refusal::Failed(message(reply)),
            },
            Err(why) => Refusal::Failed(format!("The leader does not answer: {why}. {next}")),
        };
        Err(refusal.into())
    }
}

/// The error in a master's reply, which is plain text or JSON.
fn message(reply: &Reply) -> String {
    let json: Value = reply.parse().unwrap_or_default();
    let plain = String::from_utf8_lossy(&reply.body);
    let text = json["error"].as_str().unwrap_or(&plain);
    ended(start(text.trim(), MESSAGE_MAX))
}

/// The schedulers with this API that the caller may see.
fn schedulers<'a>(context: &Context<'a>, api: Api) -> impl Iterator<Item = &'a Framework> {
    let all = context.cluster.frameworks().values();
    all.filter(move |one| one.api == Some(api) && one.state != FrameworkState::Ended)
        .take(SCHEDULERS_MAX)
}

/// The first rows of a list that match the request's filter.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[cfg_attr(test, schemars(rename = "{T}Matches"))]
pub struct Filtered<T> {
    pub items: Vec<T>,
    /// The number of rows that match, including those beyond the first 500.
    pub total: usize,
    #[serde(skip)]
    pub filter: String,
}

impl<T> Filtered<T> {
    /// Keeps the items whose `text` contains every word of the parameter `q`.
    fn new(context: &Context<'_>, mut items: Vec<T>, text: impl Fn(&T) -> String) -> Filtered<T> {
        let filter = filter_words(context);
        let lower = filter.to_lowercase();
        items.retain(|item| {
            let text = text(item);
            lower.split_whitespace().all(|word| contains(&text, word))
        });
        let total = items.len();
        items.truncate(ROWS_MAX);
        Filtered {
            items,
            total,
            filter: filter.to_owned(),
        }
    }
}

fn filter_words<'c>(context: &'c Context<'_>) -> &'c str {
    const BYTES_MAX: usize = 200;
    start(context.parameters.get("q").trim(), BYTES_MAX)
}
