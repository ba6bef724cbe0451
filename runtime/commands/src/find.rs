//! Resolves a full or partial name to a task, agent or framework.

use crate::failure::Failure;
use crate::list::{Kind, ListRequest, first, term};
use crate::session::Session;
use crate::text::{cut, plain, width};
use serde::de::DeserializeOwned;
use tepui_api::query::LIMIT_MAX;
use tepui_api::time::Moment;

/// The maximum number of matches listed for an ambiguous name.
const LISTED: usize = 10;

/// The maximum length of a name quoted in an error.
const SHOWN: usize = 60;

/// A function that tests whether one particular field of a row equals the given value.
type Equals<R> = fn(&R, &str) -> bool;

/// Describes how to look up one kind of object by name.
pub struct Finder<R: 'static> {
    pub kind: &'static Kind<R>,
    /// The kind of object, such as `task`.
    pub thing: &'static str,
    /// The field that sorts the objects by name.
    pub sort: &'static str,
    /// Filters to try in order, with the name in place of `{}`. Exact matches come first, so that
    /// `cart.1` is found even if `cart.10` exists.
    pub steps: &'static [&'static str],
    /// The fields against which a list of names can be matched, starting with the id.
    pub fields: &'static [&'static str],
    /// Returns an object's id and name.
    pub names: fn(&R) -> [&str; 2],
    /// Returns details that distinguish an object from others with the same name.
    pub beside: fn(&R, Moment) -> String,
    /// The fields that identify an object exactly, starting with the id. Each has a function that
    /// tests the same field on a fetched row.
    pub whole: &'static [(&'static str, Equals<R>)],
    /// The filter that selects the objects that can still be changed.
    pub live: &'static str,
    /// The phrase that messages use for an object that can no longer be changed, such as `is gone
    /// already`.
    pub over: &'static str,
}

/// The result of looking up a name.
pub enum Lookup<R> {
    Nothing,
    One(R),
    /// More than one object matches. Holds the first matches, and the total number of matches.
    Several(Vec<R>, usize),
}

/// Looks up the objects that match a name.
pub fn find<R: DeserializeOwned>(
    session: &mut Session<'_, '_>,
    finder: &Finder<R>,
    name: &str,
) -> Result<Lookup<R>, Failure> {
    find_among(session, finder, name, None)
}

/// Looks up the objects that match `name`. If `test` is given, only the objects for which it
/// returns true are included.
pub fn find_among<R: DeserializeOwned>(
    session: &mut Session<'_, '_>,
    finder: &Finder<R>,
    name: &str,
    test: Option<&dyn Fn(&R) -> bool>,
) -> Result<Lookup<R>, Failure> {
    // The test runs in the client, so all rows must be fetched.
    let limit = if test.is_some() { LIMIT_MAX } else { LISTED };
    let quoted = format!("\"{}\"", name.replace('"', ""));
    let wanted = name.to_lowercase();
    for step in finder.steps {
        let filter = step.replace("{}", &quoted);
        let asked = ListRequest::first(&filter, limit).by(finder.sort);
        let (mut rows, total) = first::<R>(session, finder.kind.path, &asked)?;
        // Check the rows again, because a comma in the name means "or" in a filter.
        let is_meant = |row: &R| {
            let mut names = (finder.names)(row).into_iter();
            names.any(|other| other.to_lowercase().contains(&wanted))
                || finder.whole.iter().any(|(_, is_same)| is_same(row, name))
        };
        rows.retain(|row| is_meant(row) && test.is_none_or(|test| test(row)));
        let total = if total > limit { total } else { rows.len() };
        match (rows.len(), total) {
            (0, _) => {}
            (1, 1) => return Ok(Lookup::One(rows.remove(0))),
            _ => {
                // Prefer a match on the id's whole last segment: `S7` is also a prefix of `S70`.
                let is_last = |row: &R| {
                    let id = (finder.names)(row)[0].to_lowercase();
                    id.strip_suffix(&wanted)
                        .is_some_and(|rest| rest.ends_with('-'))
                };
                let mut last = rows.iter().enumerate().filter(|(_, row)| is_last(row));
                if let (Some((at, _)), None) = (last.next(), last.next()) {
                    return Ok(Lookup::One(rows.swap_remove(at)));
                }
                return Ok(Lookup::Several(rows, total));
            }
        }
    }
    Ok(Lookup::Nothing)
}

/// Looks up the object to change. Unlike [`find`], it never accepts a partial match, because
/// repeating the command could then change a different object.
///
/// # Errors
/// If the object has already finished or is gone.
pub fn exact<R: DeserializeOwned>(
    session: &mut Session<'_, '_>,
    finder: &Finder<R>,
    name: &str,
    test: Option<&dyn Fn(&R) -> bool>,
) -> Result<Lookup<R>, Failure> {
    for (at, (field, is_same)) in finder.whole.iter().enumerate() {
        let test = |row: &R| is_same(row, name) && test.is_none_or(|test| test(row));
        let term = term(field, '=', name);
        let mut rows = all(session, finder, &format!("{term} {}", finder.live), &test)?;
        match rows.len() {
            0 => {}
            1 => {
                let row = rows.remove(0);
                if at == 0 {
                    warn_of_namesakes(session, finder, name, &row)?;
                }
                return Ok(Lookup::One(row));
            }
            total => return Ok(Lookup::Several(rows, total)),
        }
        if let Some(row) = all(session, finder, &term, &test)?.first() {
            let thing = finder.thing;
            let id = short((finder.names)(row)[0]);
            let beside = (finder.beside)(row, session.now());
            let text = format!("{thing} {id} ({beside}) {}", finder.over);
            return Err(Failure::missing(text));
        }
    }
    Ok(Lookup::Nothing)
}

/// Fetches the rows that match `filter` from the master, and returns those for which `test` is
/// true.
fn all<R: DeserializeOwned>(
    session: &mut Session<'_, '_>,
    finder: &Finder<R>,
    filter: &str,
    test: &dyn Fn(&R) -> bool,
) -> Result<Vec<R>, Failure> {
    let asked = ListRequest::first(filter, LIMIT_MAX).by(finder.sort);
    let (mut rows, _) = first::<R>(session, finder.kind.path, &asked)?;
    rows.retain(test);
    Ok(rows)
}

/// If `name` is the id of the object found and also the name of another object, tells the user
/// which one will be changed. A malicious framework can choose such a name.
fn warn_of_namesakes<R: DeserializeOwned>(
    session: &mut Session<'_, '_>,
    finder: &Finder<R>,
    name: &str,
    found: &R,
) -> Result<(), Failure> {
    let id = |row: &R| (finder.names)(row).map(str::to_string);
    let own = id(found);
    let Some((field, is_same)) = finder.whole.get(1) else {
        return Ok(());
    };
    let is_other = |row: &R| is_same(row, name) && id(row)[0] != own[0];
    if !all(session, finder, &term(field, '=', name), &is_other)?.is_empty() {
        let name = short(name);
        let thing = finder.thing;
        let beside = (finder.beside)(found, session.now());
        session.hint(format_args!(
            "{name} is the id of one {thing} and the name of another. Using the one with this \
             id: {beside}."
        ));
    }
    Ok(())
}

/// Resolves a name to exactly one object, for a command that changes it.
pub fn exactly_one<R: DeserializeOwned>(
    session: &mut Session<'_, '_>,
    finder: &Finder<R>,
    name: &str,
) -> Result<R, Failure> {
    match exact(session, finder, name, None)? {
        Lookup::One(row) => Ok(row),
        Lookup::Nothing => Err(only_similar(session, finder, name)?),
        Lookup::Several(rows, total) => Err(several(finder, name, &rows, total, session.now())),
    }
}

/// Builds the failure for a name with only partial matches, and lists them.
pub fn only_similar<R: DeserializeOwned>(
    session: &mut Session<'_, '_>,
    finder: &Finder<R>,
    name: &str,
) -> Result<Failure, Failure> {
    let rows = match find(session, finder, name)? {
        Lookup::Nothing => return Ok(nothing(finder.thing, finder.kind.path, name)),
        Lookup::One(row) => vec![row],
        Lookup::Several(rows, _) => rows,
    };
    let text = format!(
        "no {} has the exact id or name {}, which changes require. Similar:",
        finder.thing,
        short(name)
    );
    Ok(Failure::missing(
        text + &lines(finder, &rows, session.now()),
    ))
}

/// Builds the failure for an ambiguous name, and lists the matches.
pub fn several<R>(
    finder: &Finder<R>,
    name: &str,
    rows: &[R],
    total: usize,
    now: Moment,
) -> Failure {
    let things = finder.kind.things;
    let text = format!("{} matches {total} {things}:", short(name));
    Failure::missing(text + &lines(finder, rows, now))
}

/// Formats the first matches, one per line, with their ids and distinguishing details.
fn lines<R>(finder: &Finder<R>, rows: &[R], now: Moment) -> String {
    let mut text = String::new();
    let rows = rows.iter().take(LISTED);
    let lines: Vec<(String, String)> = rows
        .map(|row| (short((finder.names)(row)[0]), (finder.beside)(row, now)))
        .collect();
    let widest = lines.iter().map(|(id, _)| width(id)).max().unwrap_or(0);
    for (id, beside) in &lines {
        let gap = widest - width(id) + 2;
        text += &format!("\n  {id}{:gap$}{beside}", "");
    }
    text
}

pub fn nothing(thing: &str, list: &str, name: &str) -> Failure {
    let text = format!("there is no {thing} {}: see `tepui {list}`", short(name));
    Failure::missing(text)
}

/// Escapes and shortens a name for use in a message.
pub fn short(name: &str) -> String {
    plain(&cut(name, SHOWN)).into_owned()
}
