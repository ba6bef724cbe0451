//! The pages of secrets, principals, tokens and the audit log.
//!
//! They call the routes under `/security/` on behalf of the caller, as the commands do. So the same
//! code checks permissions, validates changes and writes the audit log.

pub mod principals;
pub mod secrets;
pub mod tokens;

use super::Frame;
use crate::answer::{
    Answer, Context, Given, Need, Parameters, Refusal, Response, ServerCall, ServerKind, html,
};
use crate::html as h;
use tepui_api::model::{Framework, FrameworkState};
use tepui_api::query::{contains, start};
use tepui_api::routes::Method;
use tepui_api::schedulers::{Api, Call, Reply};
use tepui_api::text::ended;
use askama::Template;
use askama::filters::Safe;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

/// The maximum number of rows that a page lists.
const ROWS_MAX: usize = 500;

/// The maximum number of schedulers with the same API that a page queries.
const SCHEDULERS_MAX: usize = 8;

/// The maximum length of a server's error message, in bytes.
const MESSAGE_MAX: usize = 1000;

/// Why a handler returned early.
enum Stop {
    Needs(Vec<ServerCall>),
    Refused(Refusal),
}

impl From<Refusal> for Stop {
    fn from(refusal: Refusal) -> Stop {
        Stop::Refused(refusal)
    }
}

/// The calls of one request. As with schedulers, a handler is rerun after each batch of calls, and
/// must then make the same calls again.
struct Servers<'a> {
    /// The address of the master that renders the page, which is the leader.
    leader: &'a str,
    /// The replies that the handler has not read yet.
    replies: &'a [Result<Reply, String>],
}

/// Runs a handler that calls servers.
fn served<'a>(
    context: &Context<'a>,
    handler: impl FnOnce(&mut Servers<'a>) -> Result<Answer, Stop>,
) -> Result<Answer, Refusal> {
    let mut servers = Servers {
        leader: &context.cluster.about.address,
        replies: match context.request.given {
            Some(Given::Replies(replies)) => replies,
            _ => &[],
        },
    };
    match handler(&mut servers) {
        Ok(answer) => Ok(answer),
        Err(Stop::Needs(calls)) => Ok(Answer::Needs(Need::Requests(calls))),
        Err(Stop::Refused(refusal)) => Err(refusal),
    }
}

impl<'a> Servers<'a> {
    fn ask(&mut self, calls: Vec<ServerCall>) -> Result<&'a [Result<Reply, String>], Stop> {
        let Some((replies, later)) = self.replies.split_at_checked(calls.len()) else {
            return Err(Stop::Needs(calls));
        };
        self.replies = later;
        Ok(replies)
    }

    fn get<T: DeserializeOwned>(&mut self, path: &str) -> Result<T, Stop> {
        let reply = self.ask_leader(Call::get(path.to_owned()))?;
        Ok(reply.parse()?)
    }

    fn post(&mut self, path: &str, body: &impl Serialize) -> Result<&'a Reply, Stop> {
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

/// The fields of a submitted form. They come only from the body, so that a link changes nothing.
fn submitted(context: &Context<'_>) -> Option<Parameters> {
    match context.request.method {
        Method::Post => Some(Parameters::parse(context.request.body)),
        Method::Get => None,
    }
}

/// Turns a rejected change into the text that its form shows.
fn problem(stop: Stop) -> Result<String, Stop> {
    match stop {
        Stop::Refused(
            Refusal::Invalid(text) | Refusal::Failed(text) | Refusal::NotFound(text, _),
        ) => Ok(text),
        other => Err(other),
    }
}

fn form_page(problem: &str, page: &impl Template) -> Answer {
    let status = if problem.is_empty() { 200 } else { 400 };
    html(status, page).into()
}

fn back_to(list: &str) -> Answer {
    Response::redirect(h::link::to(&[list]).0).into()
}

/// The first rows of a list that match the request's filter.
#[derive(Serialize)]
struct Filtered<T> {
    items: Vec<T>,
    /// The number of rows that match, including those beyond [`ROWS_MAX`].
    total: usize,
    #[serde(skip)]
    filter: String,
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

/// The form that confirms a deletion. It posts to its own URL.
#[derive(Template)]
#[template(path = "access/delete.html")]
struct Deletion<'a> {
    frame: Frame<'a>,
    effects: Vec<String>,
    /// The name that the user must type, if the deletion can stop work.
    typed: Option<&'a str>,
    list: Safe<String>,
}

/// Whether the request is a submitted [`Deletion`].
fn is_confirmed(context: &Context<'_>, typed: Option<&str>) -> Result<bool, Refusal> {
    let Some(form) = submitted(context) else {
        return Ok(false);
    };
    if typed.is_some_and(|name| name != form.get("typed").trim()) {
        let text = "The name that you typed does not match.";
        return Err(Refusal::Invalid(text.to_owned()));
    }
    Ok(form.get("confirmed") == "yes")
}
