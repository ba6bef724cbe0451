//! The commands that administer a secure cluster, over the routes of [`tepui_security::api`].

mod audit;
mod ca_advice;
mod cluster;
mod hosts;
mod login;
mod principals;
mod tokens;

use crate::act::confirm;
use crate::command::with;
use crate::contexts::To;
use crate::failure::Failure;
use crate::list::{Only, Shown};
use crate::session::Session;
use crate::table::{Cell, Head, Table};
use crate::text::{clock, json_line, plain};
use crate::world::Environment;
use clap::{Args, Subcommand};
use serde::Serialize;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::json;
use tepui_api::time::Moment;

#[derive(Clone, Debug, Subcommand)]
pub enum Command {
    /// Log in to a secure cluster. Stores your token, or prints a login link for the web UI.
    ///
    /// For an image registry, set an app's `pullSecret` instead.
    Login(Box<login::Flags>),
    /// Show your identity and permissions.
    Whoami(Box<Asking>),
    /// List the principals that are permitted an action.
    WhoCan(Box<principals::WhoCan>),
    /// Manage principals (users and service accounts).
    Principal(Box<principals::Flags>),
    /// Manage access tokens and join tokens.
    Token(Box<tokens::Flags>),
    /// List, remove, replace or revoke the hosts that have joined.
    Hosts(Box<hosts::Hosts>),
    /// Print or rotate the cluster's CA certificate.
    #[command(visible_alias = "ca")]
    Authority(Box<cluster::Authority>),
    /// Show the security status, or secure a running cluster.
    Security(Box<cluster::Security>),
    /// Show the audit log. It lists changes and refused requests, with times in UTC.
    Audit(Box<audit::Flags>),
}

impl Command {
    pub fn run(&self, around: &mut Environment<'_>) -> Result<(), Failure> {
        use Command as C;
        match self {
            C::Login(flags) => login::run(around, flags),
            C::Whoami(flags) => with(around, &flags.to, |at| principals::whoami(at, flags)),
            C::WhoCan(flags) => with(around, &flags.asking.to, |at| flags.run(at)),
            C::Principal(flags) => with(around, &flags.how.asking.to, |at| flags.run(at)),
            C::Token(flags) => with(around, &flags.how.asking.to, |at| flags.run(at)),
            C::Hosts(flags) => with(around, &flags.how.asking.to, |at| flags.run(at)),
            C::Authority(flags) => with(around, &flags.how.asking.to, |at| flags.run(at)),
            C::Security(flags) => with(around, &flags.to(), |at| flags.run(at)),
            C::Audit(flags) => with(around, &flags.asking.to, |at| flags.run(at)),
        }
    }
}

/// Flags shared by all administration commands.
#[derive(Clone, Debug, Args)]
pub struct Asking {
    /// Print one JSON object per line.
    #[arg(long, global = true)]
    json: bool,
    #[command(flatten)]
    to: To,
}

/// Flags of the administration commands that make changes.
#[derive(Clone, Debug, Args)]
struct Changing {
    /// Skip the confirmation prompt. A protected context also requires --context.
    #[arg(short, long, global = true)]
    yes: bool,
    #[command(flatten)]
    asking: Asking,
}

/// Flags of the lists of hosts, principals and tokens.
#[derive(Clone, Debug, Default, PartialEq, Eq, Args)]
struct ListFlags {
    #[command(flatten)]
    shown: Shown,
    #[command(flatten)]
    only: Only,
}

type PrintList = fn(&mut Session<'_, '_>, &Only, &Asking) -> Result<(), Failure>;

impl ListFlags {
    /// Prints a list whose rows have their names in the field `key`.
    fn run(
        &self,
        session: &mut Session<'_, '_>,
        asking: &Asking,
        key: &str,
        print: PrintList,
    ) -> Result<(), Failure> {
        self.shown
            .list(session, asking.json, &[key], &mut |session, json| {
                let to = asking.to.clone();
                print(session, &self.only, &Asking { json, to })
            })
    }
}

impl Asking {
    /// Prints `value` with `--json`, and `lines` otherwise.
    fn show(
        &self,
        session: &mut Session<'_, '_>,
        value: &impl Serialize,
        lines: &str,
    ) -> Result<(), Failure> {
        if self.json {
            let json = serde_json::to_string(value).expect("plain data");
            return session.say(format_args!("{}", json_line(&json)));
        }
        let mut lines = lines.lines();
        lines.try_for_each(|line| session.say(format_args!("{}", plain(line))))
    }

    fn done(&self, session: &mut Session<'_, '_>, text: &str) -> Result<(), Failure> {
        self.show(session, &json!({ "done": text }), text)
    }

    fn list<T: Serialize, const N: usize>(
        &self,
        session: &mut Session<'_, '_>,
        items: &[T],
        titles: [&'static str; N],
        row: impl Fn(&T) -> [String; N],
    ) -> Result<(), Failure> {
        if self.json {
            return items.iter().try_for_each(|one| self.show(session, one, ""));
        }
        let is_number = false;
        let heads = titles.map(|title| Head { title, is_number });
        let screen = session.around.screen.map(|screen| screen.columns);
        let mut table = Table::new(heads.into(), screen, session.around.has_colour);
        table.keep_reasons();
        let rows = items.iter().map(|one| row(one).map(Cell::from).into());
        Ok(table.write(session.around.out, rows.collect())?)
    }
}

impl Changing {
    /// Prompts before a change that is hard to undo.
    fn confirm(&self, session: &mut Session<'_, '_>, question: String) -> Result<(), Failure> {
        confirm(session, question, self.yes)
    }

    /// Prompts for confirmation, but only in a protected context.
    fn protect(&self, session: &mut Session<'_, '_>, question: String) -> Result<(), Failure> {
        let is_free = !session.target.is_protected;
        confirm(session, question, self.yes || is_free)
    }
}

fn get<T: DeserializeOwned>(session: &mut Session<'_, '_>, path: &str) -> Result<T, Failure> {
    session.call(path, None::<&()>)
}

fn send(session: &mut Session<'_, '_>, path: &str, body: &impl Serialize) -> Result<(), Failure> {
    session.call::<IgnoredAny>(path, Some(body)).map(drop)
}

/// Formats an API timestamp, which is in seconds.
fn time(seconds: u64, now: Moment) -> String {
    clock(Moment(seconds.saturating_mul(1_000)), now)
}

/// Formats labelled values, one per line, skipping empty ones.
fn facts<const N: usize>(all: [(&str, String); N]) -> String {
    let all = all.into_iter().filter(|(_, text)| !text.is_empty());
    all.map(|(name, text)| [&format!("{name:<12}"), &*plain(&text), "\n"].concat())
        .collect()
}

/// The addresses of the masters, the leader first.
fn masters(session: &mut Session<'_, '_>) -> Result<Vec<String>, Failure> {
    let mut masters = session.view::<tepui_api::view::Masters>("masters")?.items;
    masters.sort_by_key(|row| !row.master.leads);
    Ok(Vec::from_iter(
        masters.iter().map(|row| row.master.address.to_string()),
    ))
}
