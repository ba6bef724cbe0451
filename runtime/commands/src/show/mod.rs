//! List and detail views of the cluster's tasks, agents and other objects.

pub mod agents;
pub mod frameworks;
pub mod instances;
pub mod masters;
pub mod offers;
pub mod operations;
pub mod queue;
pub mod releases;
pub mod roles;
pub mod schedulers;
pub mod tasks;
mod usage;
pub mod volumes;

use crate::failure::Failure;
use crate::find::{Finder, Lookup, find, nothing};
use crate::list::{Format, ListRequest, Listing, first, term};
use crate::session::Session;
use crate::table::Cell;
use crate::text::{Tone, cut, json_line, plain, toned, wrapped};
use serde::de::DeserializeOwned;
use tepui_api::model::AgentState;

/// The maximum length of a value in a detail view. The JSON has the full value.
const TEXT_MAX: usize = 2000;

/// The maximum number of lines that are shown for one value.
const LINES_MAX: usize = 100;

/// Returns the name if the arguments select a single object rather than a list.
fn asks_for_one<'a>(words: &'a [String], listing: &Listing) -> Option<&'a str> {
    let is_list = listing.watch || listing.until.is_some() || listing.sort.is_some();
    let is_list = is_list || listing.output.format() == Format::Name;
    match words {
        [word] if !is_list => Some(word),
        _ => None,
    }
}

/// Returns the single object that an argument names, or `None` if the argument is a filter for
/// several.
///
/// # Errors
/// If a plain word matches nothing.
fn named<R: DeserializeOwned>(
    session: &mut Session<'_, '_>,
    finder: &Finder<R>,
    word: &str,
) -> Result<Option<R>, Failure> {
    match find(session, finder, word)? {
        Lookup::One(row) => return Ok(Some(row)),
        Lookup::Several(..) => return Ok(None),
        Lookup::Nothing => {}
    }
    if is_name(word) && count(session, finder, word)? == 0 {
        return Err(nothing(finder.thing, finder.kind.path, word));
    }
    Ok(None)
}

/// Whether an argument is a full or partial name, as opposed to a filter term.
fn is_name(word: &str) -> bool {
    !word.contains([':', '=', '<', '>', ' ', '"', ',']) && !word.starts_with('-')
}

/// Builds the filter for a command's arguments. If they are all names of the same kind, as in
/// `cart.1 cart.2`, the filter matches any of them. Otherwise each argument narrows the list, as in
/// `marathon agent-0007`.
fn words<R: DeserializeOwned>(
    session: &mut Session<'_, '_>,
    finder: &Finder<R>,
    words: &[String],
) -> Result<Vec<String>, Failure> {
    if words.len() < 2 || !words.iter().all(|word| is_name(word)) {
        return Ok(words.to_vec());
    }
    let mut ids = Vec::new();
    for word in words {
        match find(session, finder, word)? {
            Lookup::One(row) => ids.push((finder.names)(&row)[0].to_string()),
            Lookup::Several(..) | Lookup::Nothing => break,
        }
    }
    if ids.len() == words.len() {
        return Ok(vec![term(finder.fields[0], '=', &ids.join(","))]);
    }
    for field in finder.fields {
        let mut matching = 0;
        for word in words {
            matching += usize::from(count(session, finder, &term(field, ':', word))? > 0);
        }
        if matching == words.len() {
            return Ok(vec![term(field, ':', &words.join(","))]);
        }
    }
    for word in words {
        if count(session, finder, word)? == 0 {
            return Err(nothing(finder.thing, finder.kind.path, word));
        }
    }
    Ok(words.to_vec())
}

fn count<R: DeserializeOwned>(
    session: &mut Session<'_, '_>,
    finder: &Finder<R>,
    filter: &str,
) -> Result<usize, Failure> {
    let asked = ListRequest::first(filter, 1);
    Ok(first::<R>(session, finder.kind.path, &asked)?.1)
}

/// The detail view of one object: a title and labelled lines.
struct Facts {
    title: String,
    facts: Vec<(&'static str, String)>,
}

impl Facts {
    /// Creates an empty list of facts. `title` is printed unchanged, so untrusted text in it must
    /// already be escaped.
    fn new(title: String) -> Facts {
        Facts {
            title,
            facts: Vec::new(),
        }
    }

    /// Adds a labelled line, unless `text` is empty.
    fn add(&mut self, name: &'static str, text: impl Into<String>) {
        let text = text.into();
        if !text.is_empty() {
            self.facts.push((name, text));
        }
    }

    fn write(&self, session: &mut Session<'_, '_>) -> Result<(), Failure> {
        let has_colour = session.around.has_colour;
        let columns = session
            .around
            .screen
            .map_or(usize::MAX, |screen| screen.columns.max(80));
        session.say(format_args!("{}", self.title))?;
        let names = self.facts.iter().map(|(name, _)| name.len());
        let indent = names.max().unwrap_or(0) + 4;
        for (name, text) in &self.facts {
            let text = cut(text, TEXT_MAX);
            let name = format!("  {name:<width$}", width = indent - 2);
            let name = toned(&name, Tone::Quiet, has_colour);
            let lines = text
                .lines()
                .map(str::trim_end)
                .filter(|line| !line.is_empty())
                .take(LINES_MAX)
                .flat_map(|line| wrapped(&plain(line), columns.saturating_sub(indent)));
            for (at, line) in lines.enumerate() {
                match at {
                    0 => session.say(format_args!("{name}{line}"))?,
                    _ => session.say(format_args!("{:indent$}{line}", ""))?,
                }
            }
        }
        Ok(())
    }
}

/// Writes an answer of the API as one line of JSON.
pub fn write_json(session: &mut Session<'_, '_>, body: &[u8]) -> Result<(), Failure> {
    let text = String::from_utf8_lossy(body);
    session.say(format_args!("{}", json_line(text.trim())))
}

/// An agent's state, as spelled in filters.
pub fn agent_state(state: AgentState) -> Cell {
    let tone = match state {
        AgentState::InUse => Tone::Plain,
        AgentState::DiskFull | AgentState::Draining | AgentState::Disconnected => Tone::Warning,
        AgentState::Missing | AgentState::Unreachable => Tone::Unseen,
        _ => Tone::Quiet,
    };
    Cell::new(state.names()[0], tone)
}

/// The build that a master or an agent runs.
fn release(release: Option<&tepui_api::model::Release>) -> Cell {
    or_dash(release, ToString::to_string)
}

/// Formats a value with `show`, or returns a dash if it is missing.
fn or_dash<T>(value: Option<T>, show: impl FnOnce(T) -> String) -> Cell {
    value.map_or("-".to_owned(), show).into()
}
