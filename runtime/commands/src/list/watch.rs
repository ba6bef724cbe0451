//! Implements `--watch`, which shows a list again when it changes, and `--until`, which waits for a
//! condition.

use super::flags::condition;
use super::{Format, Kind, ListRequest, Listing, Page, ROWS, Writer, changes, path};
use crate::changes::CLEAR;
use crate::failure::{Failure, code};
use crate::session::Session;
use crate::text::counted;
use serde::de::DeserializeOwned;
use serde_json::value::RawValue;
use std::collections::HashSet;
use std::hash::{DefaultHasher, Hash, Hasher};
use tepui_api::query::LIMIT_MAX;

/// Waits until the number of matching rows satisfies the condition.
pub fn wait<R: DeserializeOwned>(
    session: &mut Session<'_, '_>,
    kind: &Kind<R>,
    listing: &Listing,
    filter: &str,
    text: &str,
) -> Result<(), Failure> {
    let (condition, count) = condition(text)?;
    let filter = format!("{filter} {condition}");
    let mut changes = changes(session, listing);
    let mut newest = None;
    loop {
        let asked = ListRequest::first(filter.trim(), 1);
        match session.get(&path(kind.path, &asked)) {
            Ok(body) => {
                let page: Page<'_> = session.parsed(&body)?;
                let total = page.total.unwrap_or(page.items.len());
                if count.holds(total) && page.is_complete() {
                    return Ok(());
                }
                newest = Some(total);
                changes.polls = page.left_out.is_some();
                changes.at = page.at;
            }
            Err(failure) if newest.is_none() => return Err(failure),
            Err(failure) => changes.excuse(session, failure)?,
        }
        changes
            .wait(session)
            .map_err(|failure| match (failure.code, newest) {
                (code::TIMEOUT, Some(total)) => {
                    let things = counted(total, kind.things);
                    let verb = if total == 1 { "matches" } else { "match" };
                    let text = format!("{}: {things} {verb} '{text}'", failure.message);
                    Failure::new(code::TIMEOUT, text)
                }
                _ => failure,
            })?;
    }
}

/// Shows a list whenever it has changed, until the user or `--timeout` ends it.
pub fn watch<R: DeserializeOwned>(
    session: &mut Session<'_, '_>,
    kind: &Kind<R>,
    listing: &Listing,
    filter: &str,
) -> Result<(), Failure> {
    let format = listing.output.format();
    let screen = if format == Format::Json {
        None
    } else {
        session.around.screen
    };
    let limit = match screen {
        // Leave space for the header and the cursor line.
        Some(screen) => screen.rows.saturating_sub(2).clamp(1, ROWS),
        None => LIMIT_MAX,
    };
    let limit = listing.limit.unwrap_or(limit);
    let mut changes = changes(session, listing);
    let mut writer = Writer::new(kind, format, session);
    let mut printed = PrintedRows::default();
    let mut has_begun = false;
    let mut was_complete = true;
    loop {
        let sort = listing.sort.as_deref();
        let asked = ListRequest {
            filter,
            sort,
            limit,
            after: None,
        };
        match session.get(&path(kind.path, &asked)) {
            Ok(body) => {
                has_begun = true;
                let mut page: Page<'_> = session.parsed(&body)?;
                changes.polls = page.left_out.is_some();
                changes.at = page.at.take();
                if screen.is_some() {
                    write!(session.around.out, "{CLEAR}")?;
                    writer = Writer::new(kind, format, session);
                } else {
                    printed.keep_new(&mut page.items);
                }
                writer.write(session, &page.items)?;
                session.around.out.flush()?;
                if screen.is_some() || was_complete {
                    page.show_left_out(session);
                }
                was_complete = page.is_complete();
            }
            Err(failure) if !has_begun => return Err(failure),
            Err(failure) => changes.excuse(session, failure)?,
        }
        changes.wait(session)?;
    }
}

/// The hashes of the rows that were already printed.
#[derive(Default)]
struct PrintedRows(HashSet<u64>);

impl PrintedRows {
    /// Removes the rows that were already printed, leaving only new and changed rows.
    fn keep_new(&mut self, items: &mut Vec<&RawValue>) {
        let number = |item: &RawValue| {
            let mut hasher = DefaultHasher::new();
            item.get().hash(&mut hasher);
            hasher.finish()
        };
        let now: HashSet<u64> = items.iter().map(|item| number(item)).collect();
        items.retain(|item| !self.0.contains(&number(item)));
        self.0 = now;
    }
}
