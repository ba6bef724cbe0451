//! Finds the thing that a user means by a part of its name.

use crate::failure::Failure;
use crate::list::{Asked, Kind, first, term};
use crate::session::Session;
use crate::text::{cut, plain, width};
use serde::de::DeserializeOwned;
use tepui_page::query::LIMIT_MAX;
use tepui_page::time::Moment;

/// How many things are listed if several fit.
const LISTED: usize = 10;

/// How much of a name an error repeats.
const SHOWN: usize = 60;

/// Whether a field of a row has this value.
type Equals<R> = fn(&R, &str) -> bool;

/// How things of one kind are found.
pub struct Finder<R: 'static> {
    pub kind: &'static Kind<R>,
    /// As in `task`.
    pub thing: &'static str,
    /// The field that orders them by name.
    pub sort: &'static str,
    /// Filters to try one after another, with the name in place of `{}`. Whole names come first, so
    /// that `cart.1` is found although `cart.10` exists.
    pub steps: &'static [&'static str],
    /// The fields that several names can have in common, the one of the id first.
    pub fields: &'static [&'static str],
    /// Everything that names the thing, its id first.
    pub names: fn(&R) -> [&str; 2],
    /// What tells it from others of the same name.
    pub beside: fn(&R, Moment) -> String,
    /// Fields whose whole value names the thing for a change, the one of the id first, each with
    /// the same comparison for a row.
    pub whole: &'static [(&'static str, Equals<R>)],
    /// The filter for things that can still be changed.
    pub live: &'static str,
    /// What is true of the others, as in `is gone already`.
    pub over: &'static str,
}

/// What a name means.
pub enum Found<R> {
    Nothing,
    One(R),
    /// The first ones, and how many there are.
    Several(Vec<R>, usize),
}

/// Looks for things that the name can mean.
pub fn find<R: DeserializeOwned>(
    session: &mut Session<'_, '_>,
    finder: &Finder<R>,
    name: &str,
) -> Result<Found<R>, Failure> {
    find_among(session, finder, name, None)
}

/// Looks for things that the name can mean, and that pass a test.
pub fn find_among<R: DeserializeOwned>(
    session: &mut Session<'_, '_>,
    finder: &Finder<R>,
    name: &str,
    test: Option<&dyn Fn(&R) -> bool>,
) -> Result<Found<R>, Failure> {
    // The test is made here, so that all rows are needed.
    let limit = if test.is_some() { LIMIT_MAX } else { LISTED };
    let quoted = format!("\"{}\"", name.replace('"', ""));
    let wanted = name.to_lowercase();
    for step in finder.steps {
        let filter = step.replace("{}", &quoted);
        let asked = Asked::first(&filter, limit).by(finder.sort);
        let (mut rows, total) = first::<R>(session, finder.kind.path, &asked)?;
        // In a filter, a comma separates several names.
        let is_meant = |row: &R| {
            let mut names = (finder.names)(row).into_iter();
            names.any(|other| other.to_lowercase().contains(&wanted))
        };
        rows.retain(|row| is_meant(row) && test.is_none_or(|test| test(row)));
        let total = if total > limit { total } else { rows.len() };
        match (rows.len(), total) {
            (0, _) => {}
            (1, 1) => return Ok(Found::One(rows.remove(0))),
            _ => {
                // `S7` is the whole last part of one id, and the beginning of others.
                let is_last = |row: &R| {
                    let id = (finder.names)(row)[0].to_lowercase();
                    id.strip_suffix(&wanted)
                        .is_some_and(|rest| rest.ends_with('-'))
                };
                let mut last = rows.iter().enumerate().filter(|(_, row)| is_last(row));
                if let (Some((at, _)), None) = (last.next(), last.next()) {
                    return Ok(Found::One(rows.swap_remove(at)));
                }
                return Ok(Found::Several(rows, total));
            }
        }
    }
    Ok(Found::Nothing)
}

/// Finds what a change is about. Unlike [`find`], it never takes a thing that only contains the
/// name: the same command a second time would change another thing.
///
/// # Errors
/// If the thing is over already.
pub fn exact<R: DeserializeOwned>(
    session: &mut Session<'_, '_>,
    finder: &Finder<R>,
    name: &str,
    test: Option<&dyn Fn(&R) -> bool>,
) -> Result<Found<R>, Failure> {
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
                return Ok(Found::One(row));
            }
            total => return Ok(Found::Several(rows, total)),
        }
        if let Some(row) = all(session, finder, &term, &test)?.first() {
            let thing = finder.thing;
            let id = short((finder.names)(row)[0]);
            let beside = (finder.beside)(row, session.now());
            let text = format!("{thing} {id} ({beside}) {}", finder.over);
            return Err(Failure::missing(text));
        }
    }
    Ok(Found::Nothing)
}

/// All rows that match a filter and pass a test.
fn all<R: DeserializeOwned>(
    session: &mut Session<'_, '_>,
    finder: &Finder<R>,
    filter: &str,
    test: &dyn Fn(&R) -> bool,
) -> Result<Vec<R>, Failure> {
    let asked = Asked::first(filter, LIMIT_MAX).by(finder.sort);
    let (mut rows, _) = first::<R>(session, finder.kind.path, &asked)?;
    rows.retain(test);
    Ok(rows)
}

/// Tells which thing is changed if its id is the name of another. A hostile framework can choose
/// such a name.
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
            "{name} is the id of one {thing} and the name of another. The one with the id is \
             meant: {beside}."
        ));
    }
    Ok(())
}

/// Finds exactly one thing for a change.
pub fn exactly_one<R: DeserializeOwned>(
    session: &mut Session<'_, '_>,
    finder: &Finder<R>,
    name: &str,
) -> Result<R, Failure> {
    match exact(session, finder, name, None)? {
        Found::One(row) => Ok(row),
        Found::Nothing => Err(only_similar(session, finder, name)?),
        Found::Several(rows, total) => Err(several(finder, name, (&rows, total), session.now())),
    }
}

/// The failure of a name that is at most a part of others, with these.
pub fn only_similar<R: DeserializeOwned>(
    session: &mut Session<'_, '_>,
    finder: &Finder<R>,
    name: &str,
) -> Result<Failure, Failure> {
    let rows = match find(session, finder, name)? {
        Found::Nothing => return Ok(nothing(finder.thing, finder.kind.path, name)),
        Found::One(row) => vec![row],
        Found::Several(rows, _) => rows,
    };
    let text = format!(
        "no {} has the whole id or name {}, and changes need a whole one. Similar:",
        finder.thing,
        short(name)
    );
    Ok(Failure::missing(
        text + &lines(finder, &rows, session.now()),
    ))
}

/// The failure of a name that several things have, with what tells them apart.
pub fn several<R>(
    finder: &Finder<R>,
    name: &str,
    (rows, total): (&[R], usize),
    now: Moment,
) -> Failure {
    let things = finder.kind.things;
    let text = format!("{} can be one of {total} {things}:", short(name));
    Failure::missing(text + &lines(finder, rows, now))
}

/// A line for each of the first things: its id, and what tells it from others.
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

/// A name for a sentence.
pub fn short(name: &str) -> String {
    plain(&cut(name, SHOWN)).into_owned()
}
