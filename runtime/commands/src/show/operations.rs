use super::{Facts, asks_for_one, is_name, or_dash, write_json};
use crate::act::operations::Flags;
use crate::failure::Failure;
use crate::find::{nothing, short};
use crate::leader;
use crate::list::{Column, Kind, ListRequest, Page, Terms, list, number, path, term, text, wide};
use crate::session::Session;
use crate::table::Cell;
use crate::text::{Tone, age, clock, command, plain, toned};
use serde_json::json;
use tepui_api::query::LIMIT_MAX;
use tepui_api::schedulers::{AppDetail, with_query};
use tepui_api::view::{List, OperationRow};

const COLUMNS: &[Column<OperationRow>] = &[
    text("OPERATION", |row, _| (&*row.id).into()),
    wide(text("KIND", |row, _| (&*row.kind).into())),
    text("STATE", |row, _| Cell::new(&*row.state, tone(row))),
    text("PHASE", |row, _| {
        or_dash(row.is_running().then_some(&row.phase), Clone::clone)
    }),
    number("AGE", |row, now| age(now.since(row.started_at)).into()),
    text("BY", |row, _| or_dash(row.author.as_ref(), Clone::clone)),
    text("ABOUT", |row, _| row.about().into()),
    wide(text("LATEST", |row, _| row.latest().into())),
];

pub const KIND: &Kind<OperationRow> = &Kind {
    path: "operations",
    things: "operations",
    columns: COLUMNS,
    name: |row| &row.id,
};

fn tone(row: &OperationRow) -> Tone {
    if row.is_running() {
        Tone::Coming
    } else if row.has_failed() {
        Tone::Bad
    } else {
        Tone::Quiet
    }
}

pub fn run(session: &mut Session<'_, '_>, flags: &Flags) -> Result<(), Failure> {
    let is_filtered =
        flags.state.is_some() || flags.kind.is_some() || flags.listing.query.is_some();
    // An id begins with its kind, but a kind alone asks for a list.
    if let Some(word) = asks_for_one(&flags.words, &flags.listing)
        && is_name(word)
        && !is_filtered
    {
        let mut found = matching(session, word)?;
        let is_about = |row: &OperationRow| row.kind == word || !row.id.starts_with(word);
        if found.is_empty() {
            return Err(nothing("operation", KIND.path, word));
        }
        found.retain(|row| row.id == word || !is_about(row));
        if let Some(row) = only(&found, word) {
            if flags.listing.output.is_json() {
                return write_json(session, json!(row).to_string().as_bytes());
            }
            return show(session, row);
        }
    }
    let terms = Terms::of(&flags.words, &flags.listing)
        .with("state", '=', flags.state.as_ref())
        .with("kind", '=', flags.kind.as_ref());
    list(session, KIND, &flags.listing, &terms)
}

/// The operations that a search for `word` finds. If there are none, prints which schedulers were
/// not searched.
fn matching(session: &mut Session<'_, '_>, word: &str) -> Result<Vec<OperationRow>, Failure> {
    let filter = format!("\"{}\"", word.replace('"', ""));
    let body = leader::get(
        session,
        &path(KIND.path, &ListRequest::first(&filter, LIMIT_MAX)),
    )?;
    let page: Page<'_> = session.parsed(&body)?;
    if page.items.is_empty() {
        page.show_left_out(session);
    }
    let rows = page.items.iter();
    rows.map(|item| session.parsed(item.get().as_bytes()))
        .collect()
}

/// The operation with exactly this id, or else the only one.
fn only<'a>(rows: &'a [OperationRow], id: &str) -> Option<&'a OperationRow> {
    match rows {
        [row] => Some(row),
        _ => rows.iter().find(|row| row.id == id),
    }
}

/// Finds the operation whose id is `start`, or begins with it.
pub fn one(session: &mut Session<'_, '_>, start: &str) -> Result<OperationRow, Failure> {
    let mut found = matching(session, start)?;
    found.retain(|row| row.id.starts_with(start));
    match only(&found, start) {
        Some(row) => Ok(row.clone()),
        None if found.is_empty() => Err(nothing("operation", KIND.path, start)),
        None => Err(Failure::missing(format!(
            "{} matches {} operations: see `{}`",
            short(start),
            found.len(),
            command(&["operations", start])
        ))),
    }
}

/// Describes each running operation about the app's volumes. A failure is ignored.
pub fn of_app(session: &mut Session<'_, '_>, view: &AppDetail) -> Vec<String> {
    let filter = format!("state=running {}", term("subject", '=', &view.app.id));
    let list = path(KIND.path, &ListRequest::first(&filter, LIMIT_MAX));
    let list = with_query(&list, &[("framework", &view.scheduler.framework_id)]);
    let found: List<OperationRow> = session.view(&list).unwrap_or_default();
    let sentences = found.items.iter().map(|row| {
        let show = command(&["operations", &row.id]);
        format!(
            "The {} is running ({}): see `{show}`.",
            row.title(),
            row.phase
        )
    });
    sentences.collect()
}

fn show(session: &mut Session<'_, '_>, row: &OperationRow) -> Result<(), Failure> {
    let now = session.now();
    let state = plain(&row.state);
    let state = toned(&state, tone(row), session.around.has_colour);
    let mut facts = Facts::new(format!("{}  {state}", plain(&row.id)));
    facts.add("kind", &row.kind);
    facts.add("about", row.subjects.join(", "));
    let by = row.author.as_ref().map(|name| format!(" by {name}"));
    let started = clock(row.started_at, now);
    facts.add(
        "started",
        format!("{started} UTC{}", by.unwrap_or_default()),
    );
    facts.add("phase", &row.phase);
    let notes = row.notes.iter();
    let notes = notes.map(|note| format!("{}  {}", clock(note.at, now), note.text));
    // Each note is a value of its own, because a value's length is limited.
    for (index, note) in notes.enumerate() {
        facts.add(if index == 0 { "notes" } else { "" }, note);
    }
    if let Some(result) = &row.result {
        facts.add("ended", format!("{} UTC", clock(result.at, now)));
        facts.add("result", &result.text);
        return facts.write(session);
    }
    facts.add("waits for", row.waits_for.clone().unwrap_or_default());
    facts.add("deadline", format!("{} UTC", clock(row.deadline, now)));
    facts.add("watch", command(&["operations", "watch", &row.id]));
    if row.can_cancel {
        facts.add("cancel", command(&["operations", "cancel", &row.id]));
    }
    facts.write(session)
}
