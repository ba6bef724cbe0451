//! `tepui notify`: messages about the cluster's problems.

use super::confirm;
use crate::contexts::To;
use crate::failure::{Failure, code};
use crate::list::span;
use crate::list::{Only, Shown, refuse_before_subcommand};
use crate::session::Session;
use crate::table::{Cell, Head, Table};
use crate::text::{Tone, day_clock, json_line, plain};
use clap::builder::{PossibleValue, PossibleValuesParser};
use clap::{Args, Subcommand, ValueEnum};
use std::io::{self, Read};
use std::time::Duration;
use tepui_api::problems::meanings;
use tepui_api::problems::notes::UNCHECKED;
use tepui_api::time::{self, SECOND};
use tepui_http::Url;
use tepui_notify::Format;
use tepui_notify::api::{self, Request, Settings, Tested};

/// The most that is read from standard input. The masters refuse far shorter addresses.
const INPUT_BYTES_MAX: u64 = 64 << 10;

/// Flags of `tepui notify`.
#[derive(Clone, Debug, Args)]
pub struct Flags {
    #[command(subcommand)]
    verb: Option<Verb>,
    #[command(flatten)]
    list: ListFlags,
    /// Skip the confirmation prompt of a protected context. Also requires --context.
    #[arg(short, long, global = true)]
    yes: bool,
    #[command(flatten)]
    pub to: To,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Args)]
struct ListFlags {
    /// Print one JSON object.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    shown: Shown,
    #[command(flatten)]
    only: Only,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Form {
    /// A JSON object that lists the problems.
    Webhook,
    /// An incoming webhook of Slack or Mattermost.
    Slack,
    /// A topic of ntfy.
    Ntfy,
}

#[derive(Clone, Debug, Subcommand)]
enum Verb {
    /// Send a message to this address when a problem begins or ends. Sends a test message first.
    Add {
        /// An HTTP or HTTPS URL, which may contain USER:PASSWORD@. `-` reads it from standard
        /// input.
        url: String,
        /// The receiver's name. A receiver with the same name is replaced [default: its format].
        #[arg(long)]
        name: Option<String>,
        /// The form of the messages [default: slack for hooks.slack.com, ntfy for a host whose name
        /// begins with ntfy, or else webhook].
        #[arg(long, value_enum)]
        format: Option<Form>,
        /// Send only critical problems, and no warnings.
        #[arg(long)]
        only_critical: bool,
        /// Refuse to replace a receiver with the same name.
        #[arg(long = "only_new")]
        only_new: bool,
    },
    /// List the receivers, the ping and the silences. No command shows an address.
    List(ListFlags),
    /// Stop sending messages to a receiver.
    Remove {
        /// The receiver's name.
        name: String,
    },
    /// Send a test message.
    Test {
        /// The receiver's name [default: all].
        name: Option<String>,
    },
    /// Let the leader request an address regularly, so that another service notices a dead cluster.
    Ping {
        /// An HTTP or HTTPS URL. `-` reads it from standard input.
        #[arg(required_unless_present = "off", conflicts_with = "off")]
        url: Option<String>,
        /// The time between two requests.
        #[arg(long, value_name = "TIME", value_parser = span, default_value = "1m")]
        every: Duration,
        /// Stop the requests.
        #[arg(long)]
        off: bool,
    },
    /// Send no message about new problems for a while. Those that remain are sent afterwards.
    Silence {
        /// The conditions to silence [default: all].
        #[arg(value_name = "CONDITION", value_parser = conditions(), hide_possible_values = true)]
        conditions: Vec<String>,
        /// For how long.
        #[arg(long = "for", value_name = "TIME", value_parser = span, default_value = "1h")]
        length: Duration,
        /// Why, for other administrators.
        #[arg(long, value_name = "TEXT")]
        reason: Option<String>,
        /// End all silences.
        #[arg(long, conflicts_with_all = ["conditions", "length", "reason"])]
        off: bool,
    },
    /// Set how long a warning, or the end of a problem, must last before it is sent.
    Delay {
        /// The time. It is 1m at first.
        #[arg(value_name = "TIME", value_parser = span)]
        length: Duration,
    },
    /// Show the latest messages.
    Log {
        /// Print one JSON object per line.
        #[arg(long)]
        json: bool,
    },
}

fn conditions() -> PossibleValuesParser {
    let ids = meanings().map(|(id, _)| id).chain([UNCHECKED]);
    PossibleValuesParser::new(ids.map(PossibleValue::new))
}

fn length(seconds: u64) -> String {
    time::span(seconds.saturating_mul(SECOND))
}

pub fn run(session: &mut Session<'_, '_>, flags: &Flags) -> Result<(), Failure> {
    let Some(verb) = flags.verb.clone() else {
        return list(session, &flags.list);
    };
    refuse_before_subcommand(&flags.list)?;
    let (request, done) = match verb {
        Verb::List(flags) => return list(session, &flags),
        Verb::Log { json } => return log(session, json),
        Verb::Test { name } => return test(session, name.as_deref()),
        Verb::Add {
            url,
            name,
            format,
            only_critical,
            only_new,
        } => {
            let url = address(url)?;
            let format = format_of(&url, format)?;
            let name = match name {
                Some(name) if only_new => unused_name(session, &name)?,
                Some(name) => name,
                None => unused_name(session, word(format))?,
            };
            let request = Request::Add {
                name: name.clone(),
                url,
                format,
                only_critical,
            };
            change(session, &request, flags.yes)?;
            session.say(format_args!("Added the receiver {name}."))?;
            return test(session, Some(&name));
        }
        Verb::Remove { name } => {
            let done = format!("Removed the receiver {}.", plain(&name));
            (Request::Remove(name), done)
        }
        Verb::Ping { url: None, .. } => {
            (Request::StopPing, String::from("The leader sends no ping."))
        }
        Verb::Ping {
            url: Some(url),
            every,
            ..
        } => {
            let every_seconds = every.as_secs();
            let done = format!(
                "The leader requests that address every {}. `tepui notify` shows the result.",
                length(every_seconds)
            );
            (
                Request::Ping {
                    url: address(url)?,
                    every_seconds,
                },
                done,
            )
        }
        Verb::Silence { off: true, .. } => {
            (Request::Unsilence, String::from("Nothing is silenced."))
        }
        Verb::Silence {
            conditions,
            length: time,
            reason,
            ..
        } => {
            let seconds = time.as_secs();
            let done = format!(
                "Silenced {} for {}. To end that: tepui notify silence --off",
                silenced(&conditions),
                length(seconds)
            );
            (
                Request::Silence {
                    conditions,
                    seconds,
                    reason: reason.unwrap_or_default(),
                },
                done,
            )
        }
        Verb::Delay { length: time } => (Request::Delay(time.as_secs()), delay(time.as_secs())),
    };
    change(session, &request, flags.yes)?;
    session.say(format_args!("{done}"))
}

fn change(session: &mut Session<'_, '_>, request: &Request, yes: bool) -> Result<(), Failure> {
    if session.target.is_protected {
        confirm(session, String::from("Change the notifications?"), yes)?;
    }
    session.call::<Settings>(api::PATH, Some(request)).map(drop)
}

fn read(session: &mut Session<'_, '_>) -> Result<Settings, Failure> {
    session.call(api::PATH, None::<&()>)
}

fn silenced(conditions: &[String]) -> String {
    if conditions.is_empty() {
        String::from("all conditions")
    } else {
        plain(&conditions.join(", ")).into_owned()
    }
}

fn delay(seconds: u64) -> String {
    format!(
        "A warning, or the end of a problem, is sent once it has lasted {}.",
        length(seconds)
    )
}

fn address(argument: String) -> Result<String, Failure> {
    if argument != "-" {
        return Ok(argument);
    }
    let unreadable = |why: String| Failure::usage(format!("cannot read standard input: {why}"));
    let mut bytes = Vec::new();
    let read = io::stdin().take(INPUT_BYTES_MAX).read_to_end(&mut bytes);
    read.map_err(|error| unreadable(error.to_string()))?;
    let text = tepui_documents::text(&bytes).map_err(|error| unreadable(error.to_string()))?;
    Ok(text.trim().into())
}

fn format_of(url: &str, given: Option<Form>) -> Result<Format, Failure> {
    let invalid = |_| Failure::usage("the address is not an http:// or https:// URL");
    let (url, _) = Url::with_login(url).map_err(invalid)?;
    Ok(match given {
        Some(Form::Slack) => Format::Slack,
        Some(Form::Ntfy) => Format::Ntfy,
        None if url.host == "hooks.slack.com" => Format::Slack,
        None if url.host.starts_with("ntfy.") => Format::Ntfy,
        Some(Form::Webhook) | None => Format::Webhook,
    })
}

const fn word(format: Format) -> &'static str {
    match format {
        Format::Webhook => "webhook",
        Format::Slack => "slack",
        Format::Ntfy => "ntfy",
    }
}

/// The name of the format. Fails if it is taken, because only the user can tell whether the new
/// address replaces that receiver.
fn unused_name(session: &mut Session<'_, '_>, name: &str) -> Result<String, Failure> {
    if read(session)?.receivers.iter().any(|one| one.name == name) {
        return Err(Failure::usage(format!(
            "there is a receiver {name} already: use `tepui notify add URL --name {name}` to \
             replace it, or another name to keep both"
        )));
    }
    Ok(name.into())
}

fn test(session: &mut Session<'_, '_>, name: Option<&str>) -> Result<(), Failure> {
    let results: Vec<Tested> = session.call(api::TEST, Some(&name))?;
    if results.is_empty() {
        return Err(Failure::missing(
            "there is no such receiver: see `tepui notify list`",
        ));
    }
    let mut failures = Vec::new();
    for Tested { name, failure } in results {
        let name = plain(&name);
        match failure {
            None => session.say(format_args!("{name} has accepted a test message."))?,
            Some(why) => failures.push(format!(
                "the leader cannot reach {name}: {}. Correct its address with `tepui notify add \
                 URL --name {name}`",
                plain(&why)
            )),
        }
    }
    if failures.is_empty() {
        Ok(())
    } else {
        Err(Failure::new(code::FAILED, failures.join("\n")))
    }
}

fn write_json(session: &mut Session<'_, '_>, value: &impl serde::Serialize) -> Result<(), Failure> {
    let json = serde_json::to_string(value).expect("plain data");
    session.say(format_args!("{}", json_line(&json)))
}

fn list(session: &mut Session<'_, '_>, flags: &ListFlags) -> Result<(), Failure> {
    flags
        .shown
        .list(session, flags.json, &["name"], &mut |session, as_json| {
            print_list(session, &flags.only, as_json)
        })
}

fn print_list(session: &mut Session<'_, '_>, only: &Only, as_json: bool) -> Result<(), Failure> {
    let mut settings = read(session)?;
    only.retain(&mut settings.receivers, "receiver", |one, name| {
        one.name == name
    })?;
    if as_json {
        return write_json(session, &settings);
    }
    let now = session.now();
    let rows = Vec::from_iter(settings.receivers.iter().map(|one| {
        let gets = if one.only_critical {
            "critical problems"
        } else {
            "all problems"
        };
        let state = match &one.failure {
            Some(why) => Cell::new(format!("fails: {why}"), Tone::Bad),
            None => Cell::new("no failure", Tone::Quiet),
        };
        let texts = [&*one.name, word(one.format), &one.host, gets];
        texts
            .map(|text| Cell::from(text.to_owned()))
            .into_iter()
            .chain([state])
            .collect()
    }));
    if rows.is_empty() {
        session.say(format_args!(
            "No address gets messages about problems. Add one with: tepui notify add URL"
        ))?;
    } else {
        let is_number = false;
        let heads =
            ["RECEIVER", "FORMAT", "HOST", "GETS", "STATE"].map(|title| Head { title, is_number });
        let screen = session.around.screen.map(|screen| screen.columns);
        let mut table = Table::new(heads.into(), screen, session.around.has_colour);
        table.keep_reasons();
        table.write(session.around.out, rows)?;
        session.say(format_args!("{}", delay(settings.delay_seconds)))?;
    }
    let ping = match &settings.ping {
        None => String::from("No ping reveals a dead cluster. Set one with: tepui notify ping URL"),
        Some(ping) => {
            let result = match (&ping.failure, ping.succeeded_at) {
                (Some(why), _) => format!("fails: {why}"),
                (None, Some(at)) => format!("last succeeded at {} UTC", day_clock(at.into(), now)),
                (None, None) => String::from("is about to be sent"),
            };
            format!(
                "The ping to {} every {} {result}.",
                ping.host,
                length(ping.every_seconds)
            )
        }
    };
    session.say(format_args!("{}", plain(&ping)))?;
    for silence in &settings.silences {
        let until = day_clock(silence.until.into(), now);
        let text = format!(
            "Silenced until {until} UTC: {}. {}",
            silenced(&silence.conditions),
            silence.reason
        );
        session.say(format_args!("{}", plain(text.trim_end())))?;
    }
    Ok(())
}

fn log(session: &mut Session<'_, '_>, as_json: bool) -> Result<(), Failure> {
    let settings = read(session)?;
    let now = session.now();
    for message in &settings.messages {
        if as_json {
            write_json(session, message)?;
            continue;
        }
        let is_critical = message.changes.iter().any(|one| one.problem.is_critical);
        let receivers = settings.receivers.iter();
        let waiting = receivers
            .filter(|one| one.delivered < message.number && (is_critical || !one.only_critical));
        let waiting = Vec::from_iter(waiting.map(|one| &*one.name));
        let mut head = format!(
            "{} UTC  {}",
            day_clock(message.at.into(), now),
            message.summary()
        );
        if !waiting.is_empty() {
            head += &format!(" (not yet delivered to {})", waiting.join(", "));
        }
        session.say(format_args!("{}", plain(&head)))?;
        for change in &message.changes {
            session.say(format_args!("  {}", plain(&change.line())))?;
        }
    }
    if settings.messages.is_empty() {
        session.hint(format_args!("No message about a problem was sent yet."));
    }
    Ok(())
}
