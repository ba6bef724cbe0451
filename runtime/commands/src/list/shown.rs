//! The flags that all lists share, for the lists that a command prints itself. The lists that a
//! master filters have the same flags in [`super::Listing`].

use super::{Format, span};
use crate::changes::{CLEAR, Changes};
use crate::failure::Failure;
use crate::find::short;
use crate::session::Session;
use crate::text::plain;
use crate::world::{Captured, Environment};
use clap::Args;
use serde_json::Value;
use std::collections::HashSet;
use std::time::Duration;

/// Prints a list, as JSON if the second argument is true.
pub type Print<'a> = &'a mut dyn FnMut(&mut Session<'_, '_>, bool) -> Result<(), Failure>;

/// The flags of a list's format, beside the command's own `--json`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Args)]
#[command(next_help_heading = "Output")]
pub struct Shown {
    /// Do not shorten cells to fit the terminal.
    #[arg(long)]
    wide: bool,
    /// The output format.
    #[arg(short = 'o', long = "output", value_name = "FORM", conflicts_with_all = ["json", "wide"])]
    form: Option<Format>,
    /// Refresh the list whenever it changes. In a pipe, print only the changed rows.
    #[arg(short, long)]
    watch: bool,
    /// Stop watching after this time and exit with code 124.
    #[arg(long, value_name = "TIME", value_parser = span, requires = "watch")]
    timeout: Option<Duration>,
}

/// The flag of the lists that take no name as an argument.
#[derive(Clone, Debug, Default, PartialEq, Eq, Args)]
#[command(next_help_heading = "Output")]
pub struct Only {
    /// Show only the entry with this name.
    #[arg(long, value_name = "NAME")]
    only: Option<String>,
}

impl Only {
    /// Keeps the items for which `is_named` accepts the flag's value. `thing` is their kind.
    ///
    /// # Errors
    /// If the flag is given and no item is left.
    pub fn retain<T>(
        &self,
        items: &mut Vec<T>,
        thing: &str,
        is_named: impl Fn(&T, &str) -> bool,
    ) -> Result<(), Failure> {
        let Some(name) = &self.only else {
            return Ok(());
        };
        items.retain(|item| is_named(item, name));
        if items.is_empty() {
            let text = format!("there is no {thing} {}", short(name));
            return Err(Failure::missing(text));
        }
        Ok(())
    }
}

/// Refuses the flags of a command's own list if a subcommand follows, which would ignore them.
pub fn refuse_before_subcommand<T: Default + PartialEq>(flags: &T) -> Result<(), Failure> {
    if *flags == T::default() {
        Ok(())
    } else {
        Err(Failure::usage("put the flags after the subcommand"))
    }
}

impl Shown {
    /// Prints a list as the flags ask. `keys` are the paths in its JSON that may hold a row's
    /// name; the first that is not empty is used.
    pub fn list(
        &self,
        session: &mut Session<'_, '_>,
        is_json: bool,
        keys: &[&str],
        print: Print<'_>,
    ) -> Result<(), Failure> {
        let format = match self.form {
            Some(form) => form,
            None if is_json => Format::Json,
            None if self.wide => Format::Wide,
            None => Format::Table,
        };
        let mut once = |session: &mut Session<'_, '_>| match format {
            Format::Table => print(session, false),
            Format::Json => print(session, true),
            Format::Wide => {
                let screen = session.around.screen.take();
                let result = print(session, false);
                session.around.screen = screen;
                result
            }
            Format::Name => names(session, keys, print),
        };
        if !self.watch {
            return once(session);
        }
        let clears = session.around.screen.is_some() && format != Format::Json;
        watch(session, self.timeout, clears, &mut once)
    }
}

type Once<'a> = &'a mut dyn FnMut(&mut Session<'_, '_>) -> Result<(), Failure>;

fn capture(session: &mut Session<'_, '_>, work: Once<'_>) -> Captured {
    let target = &session.target;
    let timeout = session.timeout;
    session.around.capture(&mut |around: &mut Environment<'_>| {
        work(&mut Session {
            around,
            target: target.clone(),
            timeout,
        })
    })
}

fn names(session: &mut Session<'_, '_>, keys: &[&str], print: Print<'_>) -> Result<(), Failure> {
    let captured = capture(session, &mut |session| print(session, true));
    captured.result?;
    for line in String::from_utf8_lossy(&captured.out).lines() {
        let object: Value = session.parsed(line.as_bytes())?;
        // `tepui notify` prints one object for all receivers.
        let rows = object["receivers"].as_array();
        for row in rows.map_or(std::slice::from_ref(&object), Vec::as_slice) {
            let name = keys
                .iter()
                .find_map(|key| match row.pointer(&format!("/{key}"))? {
                    Value::String(name) if !name.is_empty() => Some(name.clone()),
                    Value::Number(number) => Some(number.to_string()),
                    _ => None,
                });
            session.say(format_args!("{}", plain(&name.unwrap_or_default())))?;
        }
    }
    Ok(())
}

/// Repeats `once`, and shows its output whenever that has changed.
fn watch(
    session: &mut Session<'_, '_>,
    timeout: Option<Duration>,
    clears: bool,
    once: Once<'_>,
) -> Result<(), Failure> {
    let mut changes = Changes::new(session, timeout);
    // The masters' stream of events does not cover these lists.
    changes.polls = true;
    let mut previous: Option<Captured> = None;
    loop {
        let latest = capture(session, once);
        match (&latest.result, &previous) {
            (Err(failure), None) => return Err(failure.clone()),
            (Err(failure), Some(_)) => changes.excuse(session, failure.clone())?,
            (Ok(()), Some(old)) if old.out == latest.out && old.errors == latest.errors => {}
            (Ok(()), old) => {
                let (out, errors) = match old {
                    Some(old) if !clears => (
                        new_lines(&old.out, &latest.out),
                        new_lines(&old.errors, &latest.errors),
                    ),
                    _ => (latest.out.clone(), latest.errors.clone()),
                };
                if clears {
                    write!(session.around.out, "{CLEAR}")?;
                }
                session.around.out.write_all(&out)?;
                session.around.out.flush()?;
                // The command still does its work if standard error is closed.
                let _ = session.around.errors.write_all(&errors);
                previous = Some(latest);
            }
        }
        changes.wait(session)?;
    }
}

/// The lines of `new` that `old` lacks. A line whose columns have only moved is not new.
fn new_lines(old: &[u8], new: &[u8]) -> Vec<u8> {
    let words = |line: &str| Vec::from_iter(line.split_whitespace()).join(" ");
    let old: HashSet<String> = String::from_utf8_lossy(old).lines().map(words).collect();
    let new = String::from_utf8_lossy(new);
    let lines = new.split_inclusive('\n');
    String::from_iter(lines.filter(|line| !old.contains(&words(line)))).into_bytes()
}
