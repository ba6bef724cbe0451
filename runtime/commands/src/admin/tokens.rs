//! Implements `tepui token`, which manages the cluster's tokens.

use super::{Asking, Changing, ListFlags, get, masters, send, time};
use crate::failure::Failure;
use crate::list::{Only, refuse_before_subcommand, span};
use crate::session::Session;
use crate::text::command;
use clap::{ArgGroup, Args, Subcommand};
use serde_json::json;
use std::time::Duration;
use tepui_security::api::{self, Issued, ListedToken, NewToken, Purpose};

const EXAMPLES: &str = "\
Examples:
  tepui token create --join agent --uses 50 --ttl 2h
  tepui token create --join master
  tepui token create --principal ci --ttl 90d --note 'build server' >ci.token";

#[derive(Clone, Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct Flags {
    #[command(subcommand)]
    verb: Option<Verb>,
    #[command(flatten)]
    list: ListFlags,
    #[command(flatten)]
    pub(super) how: Changing,
}

#[derive(Clone, Debug, Subcommand)]
enum Verb {
    /// Create a token. Prints the token, or the join command that contains it, only once.
    Create(New),
    /// List the tokens, without their secrets.
    List(ListFlags),
    /// Delete a token and the login sessions created with it. Hosts that joined with it are not
    /// affected.
    Delete {
        /// The token's ID, as listed by `tepui token list`.
        id: String,
    },
}

#[derive(Clone, Debug, Args)]
#[command(after_help = EXAMPLES, group = ArgGroup::new("purpose").required(true))]
struct New {
    /// Create a join token for hosts of this kind.
    #[arg(long, group = "purpose", value_parser = ["agent", "master"], value_name = "AS")]
    join: Option<String>,
    /// Create a token that authenticates as this principal.
    #[arg(long, group = "purpose", value_name = "NAME")]
    principal: Option<String>,
    /// How long the token is valid [default: 1d for join tokens, forever for principals].
    #[arg(long, value_name = "TIME", value_parser = seconds)]
    ttl: Option<u64>,
    /// How many hosts may join with it [default: one master, or any number of agents].
    #[arg(long, conflicts_with = "principal", value_name = "COUNT")]
    #[arg(value_parser = clap::value_parser!(u32).range(1..))]
    uses: Option<u32>,
    /// A description, shown by `tepui token list`.
    #[arg(long, value_name = "TEXT")]
    note: Option<String>,
}

/// Parses a token lifetime, and returns it in seconds.
pub(super) fn seconds(text: &str) -> Result<u64, String> {
    match span(text).as_ref().map(Duration::as_secs)? {
        0 => Err(String::from("the minimum is 1s")),
        seconds => Ok(seconds),
    }
}

impl Flags {
    pub(super) fn run(&self, session: &mut Session<'_, '_>) -> Result<(), Failure> {
        if self.verb.is_some() {
            refuse_before_subcommand(&self.list)?;
        }
        match &self.verb {
            None => self.list.run(session, &self.how.asking, "id", list),
            Some(Verb::List(flags)) => flags.run(session, &self.how.asking, "id", list),
            Some(Verb::Create(new)) => {
                self.how.protect(session, "Create a token?".into())?;
                let purpose = match new.join.as_deref() {
                    Some("agent") => Purpose::Agent,
                    Some(_) => Purpose::Master,
                    None => Purpose::Principal,
                };
                let request = NewToken {
                    purpose,
                    principal: new.principal.clone(),
                    ttl_seconds: new.ttl,
                    uses: new.uses,
                    note: new.note.clone().unwrap_or_default(),
                };
                create(session, &self.how, &request)
            }
            Some(Verb::Delete { id }) => {
                // If the user passed a whole token, keep only its id, so that the secret never
                // reaches messages or the audit log.
                let id = id.split('_').nth(3).unwrap_or(id).to_owned();
                self.how.protect(session, format!("Delete token {id}?"))?;
                let done = format!("Deleted token {id}.");
                send(session, api::DELETE_TOKEN, &api::Id { id })?;
                self.how.asking.done(session, &done)
            }
        }
    }
}

fn list(session: &mut Session<'_, '_>, only: &Only, asking: &Asking) -> Result<(), Failure> {
    let mut tokens: Vec<ListedToken> = get(session, api::TOKENS)?;
    only.retain(&mut tokens, "token", |token, id| token.id == id)?;
    tokens.sort_by_key(|token| token.created);
    let now = session.now();
    let titles = ["TOKEN", "FOR", "CREATED", "EXPIRES", "USES LEFT", "NOTE"];
    asking.list(session, &tokens, titles, |token| {
        let name = token.principal.as_deref().unwrap_or_default();
        let purpose = match token.purpose {
            Purpose::Agent => String::from("join as agent"),
            Purpose::Master => String::from("join as master"),
            Purpose::Principal => name.to_owned(),
            Purpose::Login => format!("link for {name}"),
        };
        let expires = match token.expires {
            None => String::from("never"),
            Some(end) if end <= now.0 / 1_000 => String::from("expired"),
            Some(end) => time(end, now),
        };
        let uses = token.uses.map_or("-".into(), |uses| uses.to_string());
        let id = token.id.clone();
        let created = time(token.created, now);
        [id, purpose, created, expires, uses, token.note.clone()]
    })
}

/// Creates a token. Only the token or the join command goes to standard output, for use in scripts.
pub(super) fn create(
    session: &mut Session<'_, '_>,
    how: &Changing,
    request: &NewToken,
) -> Result<(), Failure> {
    // Look up the leader before creating the token. If the lookup failed afterwards, the new token
    // would never be printed.
    let leader = match request.purpose {
        Purpose::Principal => None,
        _ => masters(session)?.into_iter().next(),
    };
    let issued: Issued = session.call(api::TOKENS, Some(request))?;
    let join = leader.map(|leader| command(&["join", &leader, &issued.token]));
    let until = |end| format!("until {} UTC", time(end, session.now()));
    let until = issued.expires.map_or("until it is deleted".into(), until);
    let next = match join {
        Some(_) => "Run this on the new host",
        None => "Give it to `tepui login`, or set TEPUI_TOKEN",
    };
    if !how.asking.json {
        let id = session.shown(&issued.id);
        session.hint(format_args!(
            "Token {id} is valid {until}, and is not shown again. {next}:"
        ));
    }
    let mut json = json!(issued);
    json["join"] = json!(join);
    how.asking
        .show(session, &json, &join.unwrap_or(issued.token))
}
