//! Lists, creates and deletes tokens.

use super::{Deletion, back_to, form_page, is_confirmed, problem, submitted};
use crate::html as h;
use crate::pages::{Frame, html, page};
use askama::Template;
use tepui_api::routes::access::tokens::{self, purpose};
use tepui_api::routes::access::{Filtered, Servers};
use tepui_api::text::command;
use tepui_api::time::{Moment, parse_span};
use tepui_api::{Context, Parameters, Refusal, Response, Stop};
use tepui_security::api::{self, Id, Issued, ListedPrincipal, ListedToken, NewToken, Purpose};

#[derive(Template)]
#[template(path = "access/tokens.html")]
struct ListPage<'a> {
    frame: Frame<'a>,
    list: &'a Filtered<ListedToken>,
}

#[derive(Template)]
#[template(path = "access/token.html")]
struct Form<'a> {
    frame: Frame<'a>,
    /// The values of the field `for`, each with its label.
    choices: Vec<(String, String)>,
    form: &'a Parameters,
    problem: &'a str,
}

impl Form<'_> {
    fn is_chosen(&self, value: &str) -> bool {
        self.form.get("for") == value
    }
}

#[derive(Template)]
#[template(path = "access/issued.html")]
struct IssuedPage<'a> {
    frame: Frame<'a>,
    id: &'a str,
    expires: Option<Moment>,
    /// The token, or the join command that contains it.
    secret: String,
    next: &'a str,
}

fn moment(seconds: impl h::Plain<u64>) -> Moment {
    Moment(seconds.plain().saturating_mul(1000))
}

fn has_expired(token: &ListedToken, now: impl h::Plain<Moment>) -> bool {
    let now = now.plain();
    token.expires.is_some_and(|end| moment(end) <= now)
}

fn below_list<'a>(context: &'a Context<'_>, title: String) -> Frame<'a> {
    let frame = Frame::new(context, "access", title);
    frame.below("Tokens", h::link::to(&["tokens"]))
}

pub fn list(context: &Context<'_>) -> Result<Response, Stop> {
    page(&ListPage {
        list: &tokens::list(context)?,
        frame: Frame::new(context, "access", "Tokens"),
    })
}

pub fn add(context: &Context<'_>) -> Result<Response, Stop> {
    let servers = &mut Servers::new(context);
    let problem = match submitted(context).map(|form| request_in(&form)) {
        None => String::new(),
        Some(Err(refusal)) => problem(refusal.into())?,
        Some(Ok(request)) => match create(context, servers, &request) {
            Ok(answer) => return Ok(answer),
            Err(stop) => problem(stop)?,
        },
    };
    let principals: Vec<ListedPrincipal> = servers.get(api::PRINCIPALS)?;
    let mut choices = Vec::new();
    for ListedPrincipal { name, .. } in principals {
        choices.push((format!("principal:{name}"), format!("The principal {name}")));
    }
    choices.push(("agent".into(), "Joining agents".into()));
    choices.push(("master".into(), "Joining a master".into()));
    let page = Form {
        frame: below_list(context, String::from("New token")),
        choices,
        form: &context.parameters,
        problem: &problem,
    };
    Ok(form_page(&problem, &page))
}

fn request_in(form: &Parameters) -> Result<NewToken, Refusal> {
    let chosen = form.get("for");
    let principal = chosen.strip_prefix("principal:");
    let purpose = match chosen {
        "agent" => Purpose::Agent,
        "master" => Purpose::Master,
        _ if principal.is_some() => Purpose::Principal,
        _ => return Err(Refusal::Invalid("Choose what the token is for.".into())),
    };
    let uses = match form.get("uses").trim() {
        "" => None,
        text => match text.parse() {
            Ok(uses @ 1..) if principal.is_none() => Some(uses),
            _ => {
                let text = "Only a join token has a number of hosts, which must be at least 1.";
                return Err(Refusal::Invalid(text.into()));
            }
        },
    };
    Ok(NewToken {
        purpose,
        principal: principal.map(str::to_owned),
        ttl_seconds: lifetime(form)?,
        uses,
        note: form.get("note").trim().to_owned(),
    })
}

/// Reads the field `ttl`, in seconds.
pub(super) fn lifetime(form: &Parameters) -> Result<Option<u64>, Refusal> {
    let text = form.get("ttl").replace(' ', "");
    if text.is_empty() {
        return Ok(None);
    }
    match parse_span(&text) {
        Some(millis @ 1000..) => Ok(Some(millis / 1000)),
        _ => Err(Refusal::Invalid(format!(
            "The lifetime {text} is invalid. Write it as 2h or 90d."
        ))),
    }
}

/// Creates a token, and renders the only page that shows it.
pub(super) fn create(
    context: &Context<'_>,
    servers: &mut Servers<'_>,
    request: &NewToken,
) -> Result<Response, Stop> {
    let issued: Issued = servers.post(api::TOKENS, request)?.parse()?;
    let (title, secret, next) = match &request.principal {
        Some(name) => (
            format!("Token for {name}"),
            issued.token,
            "Give it to tepui login, or set TEPUI_TOKEN to it:",
        ),
        None => (
            String::from("Join token"),
            command(["join", servers.leader, &issued.token]),
            "Run this on the new host:",
        ),
    };
    let page = IssuedPage {
        frame: below_list(context, title),
        id: &issued.id,
        expires: issued.expires.map(moment),
        secret,
        next,
    };
    let mut response = html(200, &page);
    response
        .headers
        .retain(|(name, _)| *name != "cache-control");
    Ok(response.with("cache-control", "no-store"))
}

pub fn delete(context: &Context<'_>) -> Result<Response, Stop> {
    let id = context.parameters.get("id");
    let servers = &mut Servers::new(context);
    if is_confirmed(context, None)? {
        let id = id.to_owned();
        servers.post(api::DELETE_TOKEN, &Id { id })?;
        return Ok(back_to("tokens"));
    }
    let all: Vec<ListedToken> = servers.get(api::TOKENS)?;
    let Some(token) = all.iter().find(|token| token.id == id) else {
        let text = String::from("There is no such token.");
        return Err(Refusal::NotFound(text, String::new()).into());
    };
    let effect = match token.purpose {
        Purpose::Agent | Purpose::Master => "Hosts that have joined with it are not affected.",
        _ => "It stops working, and so do the web UI sessions that were created with it.",
    };
    let page = Deletion {
        frame: below_list(context, format!("Delete the token {id}?")),
        effects: vec![format!("It is for {}.", purpose(token)), effect.to_owned()],
        typed: None,
        list: h::link::to(&["tokens"]),
    };
    Ok(html(200, &page))
}
