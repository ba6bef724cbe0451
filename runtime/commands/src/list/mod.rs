//! Lists that the master filters and sorts, printed as a table or JSON, once or on every change.

mod flags;
mod shown;
mod watch;

pub(crate) use flags::span;
pub use flags::{Format, Listing, Output, Terms, term};
pub use shown::{Only, Shown, refuse_before_subcommand};

use crate::changes::Changes;
use crate::failure::Failure;
use crate::leader;
use crate::session::{Session, encoded};
use crate::table::{Cell, Head, Table};
use crate::text::{clock, cut, json_line, plain};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::value::RawValue;
use tepui_api::query::LIMIT_MAX;
use tepui_api::routes::operations::LeftOut;
use tepui_api::time::{DAY, Moment};
use tepui_api::view::Overview;

/// The default number of rows on a terminal.
const ROWS: usize = 100;

/// The maximum length of a name when only names are listed on a terminal.
const NAME_MAX: usize = 1000;

/// A column of a list.
pub struct Column<R: 'static> {
    pub title: &'static str,
    pub is_number: bool,
    /// Whether the column is shown only with `--wide`.
    pub is_wide: bool,
    pub cell: fn(&R, Moment) -> Cell,
}

// Deriving `Clone` and `Copy` would require them of the row type too.
impl<R> Clone for Column<R> {
    fn clone(&self) -> Column<R> {
        *self
    }
}

impl<R> Copy for Column<R> {}

/// Creates a column whose cells contain text rather than numbers.
pub const fn text<R>(title: &'static str, cell: fn(&R, Moment) -> Cell) -> Column<R> {
    Column {
        title,
        is_number: false,
        is_wide: false,
        cell,
    }
}

/// A column with numbers.
pub const fn number<R>(title: &'static str, cell: fn(&R, Moment) -> Cell) -> Column<R> {
    Column {
        is_number: true,
        ..text(title, cell)
    }
}

/// The same column, shown with `--wide` only.
pub const fn wide<R>(column: Column<R>) -> Column<R> {
    Column {
        is_wide: true,
        ..column
    }
}

/// Describes one kind of list that the API returns, such as tasks: its path, and how to display its
/// rows.
#[derive(Clone, Copy)]
pub struct Kind<R: 'static> {
    /// The URL path of the list, relative to [`crate::session::API`].
    pub path: &'static str,
    /// The plural noun for messages, as in `No tasks`.
    pub things: &'static str,
    pub columns: &'static [Column<R>],
    /// Returns the row's name, as other commands accept it.
    pub name: fn(&R) -> &str,
}

/// One page of a list, with its items as raw JSON.
#[derive(Debug, Deserialize)]
pub struct Page<'a> {
    #[serde(borrow)]
    pub items: Vec<&'a RawValue>,
    #[serde(default)]
    pub total: Option<usize>,
    #[serde(default)]
    pub next: Option<String>,
    #[serde(default)]
    pub at: Option<String>,
    /// The schedulers whose rows are missing. Only a list with rows of schedulers has this field.
    #[serde(default)]
    pub left_out: Option<Vec<LeftOut>>,
}

impl Page<'_> {
    /// Whether no rows can be missing.
    fn is_complete(&self) -> bool {
        self.left_out.as_ref().is_none_or(Vec::is_empty)
    }

    pub fn show_left_out(&self, session: &mut Session<'_, '_>) {
        for one in self.left_out.iter().flatten() {
            session.hint(format_args!("{}", plain(&one.text)));
        }
    }
}

/// The filter, order and page to request from a list.
#[derive(Clone, Copy, Debug, Default)]
pub struct ListRequest<'a> {
    pub filter: &'a str,
    pub sort: Option<&'a str>,
    pub limit: usize,
    pub after: Option<&'a str>,
}

impl<'a> ListRequest<'a> {
    /// The first rows that match, in the list's own order.
    pub fn first(filter: &'a str, limit: usize) -> ListRequest<'a> {
        ListRequest {
            filter,
            limit,
            sort: None,
            after: None,
        }
    }

    /// Sorts the result by this field.
    pub fn by(self, field: &'a str) -> ListRequest<'a> {
        ListRequest {
            sort: Some(field),
            ..self
        }
    }
}

/// The path of a list with its query.
pub fn path(list: &str, asked: &ListRequest<'_>) -> String {
    let mut path = format!("{list}?limit={}", asked.limit);
    let fields = [
        ("q", Some(asked.filter)),
        ("sort", asked.sort),
        ("after", asked.after),
    ];
    for (name, value) in fields {
        if let Some(value) = value.filter(|value| !value.is_empty()) {
            path += &format!("&{name}={}", encoded(value));
        }
    }
    path
}

/// Requests the first page of the API list `list`, as specified by `asked`. Returns the page's
/// rows, and the total number of matching rows.
pub fn first<R: DeserializeOwned>(
    session: &mut Session<'_, '_>,
    list: &str,
    asked: &ListRequest<'_>,
) -> Result<(Vec<R>, usize), Failure> {
    let body = session.get(&path(list, asked))?;
    let page: Page<'_> = session.parsed(&body)?;
    let rows = page
        .items
        .iter()
        .map(|item| session.parsed(item.get().as_bytes()))
        .collect::<Result<Vec<R>, Failure>>()?;
    let total = page.total.unwrap_or(rows.len());
    Ok((rows, total))
}

/// Writes rows in the selected output format.
struct Writer<'k, R: 'static> {
    kind: &'k Kind<R>,
    format: Format,
    columns: Vec<Column<R>>,
    table: Table,
}

impl<'k, R: DeserializeOwned> Writer<'k, R> {
    fn new(kind: &'k Kind<R>, format: Format, session: &Session<'_, '_>) -> Writer<'k, R> {
        let columns: Vec<Column<R>> = kind
            .columns
            .iter()
            .filter(|column| format == Format::Wide || !column.is_wide)
            .copied()
            .collect();
        let heads = columns.iter().map(|column| Head {
            title: column.title,
            is_number: column.is_number,
        });
        let screen = session.around.screen.map(|screen| screen.columns);
        let table = Table::new(heads.collect(), screen, session.around.has_colour);
        Writer {
            kind,
            format,
            columns,
            table,
        }
    }

    fn write(&mut self, session: &mut Session<'_, '_>, items: &[&RawValue]) -> Result<(), Failure> {
        if self.format == Format::Json {
            return items
                .iter()
                .try_for_each(|item| session.say(format_args!("{}", json_line(item.get()))));
        }
        let rows = items
            .iter()
            .map(|item| session.parsed::<R>(item.get().as_bytes()))
            .collect::<Result<Vec<R>, Failure>>()?;
        self.write_rows(session, &rows)
    }

    fn write_rows(&mut self, session: &mut Session<'_, '_>, rows: &[R]) -> Result<(), Failure> {
        if self.format == Format::Name {
            // Scripts get full names. On a terminal, an overlong name must not hide the others.
            let longest = session.around.screen.map_or(usize::MAX, |_| NAME_MAX);
            return rows.iter().try_for_each(|row| {
                let name = cut((self.kind.name)(row), longest);
                session.say(format_args!("{}", plain(&name)))
            });
        }
        let now = session.now();
        let cells = rows.iter().map(|row| {
            let cells = self.columns.iter().map(|column| (column.cell)(row, now));
            cells.collect()
        });
        Ok(self.table.write(session.around.out, cells.collect())?)
    }
}

/// Prints rows that have already been fetched.
pub fn write_rows<R: DeserializeOwned>(
    session: &mut Session<'_, '_>,
    kind: &Kind<R>,
    format: Format,
    rows: &[R],
) -> Result<(), Failure> {
    Writer::new(kind, format, session).write_rows(session, rows)
}

/// Prints a list once, when `--until` is met, or on every change, according to its flags.
pub fn list<R: DeserializeOwned>(
    session: &mut Session<'_, '_>,
    kind: &Kind<R>,
    listing: &Listing,
    filter: &Terms,
) -> Result<(), Failure> {
    if listing.watch {
        return watch::watch(session, kind, listing, filter.text());
    }
    if let Some(condition) = &listing.until {
        watch::wait(session, kind, listing, filter.text(), condition)?;
    }
    once(session, kind, listing, filter.text())
}

fn once<R: DeserializeOwned>(
    session: &mut Session<'_, '_>,
    kind: &Kind<R>,
    listing: &Listing,
    filter: &str,
) -> Result<(), Failure> {
    let format = listing.output.format();
    let is_short = session.around.screen.is_some() && format != Format::Json;
    let mut left = listing
        .limit
        .unwrap_or(if is_short { ROWS } else { usize::MAX });
    let mut writer = Writer::new(kind, format, session);
    writer.table.keep_reasons();
    let mut after = None;
    let mut shown = 0;
    loop {
        let limit = left.min(LIMIT_MAX);
        let sort = listing.sort.as_deref();
        let asked = ListRequest {
            filter,
            sort,
            limit,
            after: after.as_deref(),
        };
        let body = leader::get(session, &path(kind.path, &asked))?;
        let page: Page<'_> = session.parsed(&body)?;
        if after.is_none() {
            page.show_left_out(session);
        }
        let items = &page.items[..page.items.len().min(left)];
        let total = page.total.unwrap_or(page.items.len());
        shown += items.len();
        left -= items.len();
        if shown == 0 {
            // The list may be empty only because this master has no leader.
            if leader::check(session)? {
                return once(session, kind, listing, filter);
            }
            if format != Format::Json {
                explain_none(session, kind, filter)?;
            }
            return Ok(());
        }
        writer.write(session, items)?;
        after = page.next.clone();
        if after.is_none() || left == 0 || items.is_empty() {
            if total > shown && listing.limit.is_none() {
                session.hint(format_args!(
                    "{shown} of {total} {}: see --limit",
                    kind.things
                ));
            }
            return Ok(());
        }
    }
}

fn explain_none<R>(
    session: &mut Session<'_, '_>,
    kind: &Kind<R>,
    filter: &str,
) -> Result<(), Failure> {
    let things = kind.things;
    match filter {
        "" => session.hint(format_args!("There are no {things}.")),
        filter => session.hint(format_args!("No {things} match: {}", plain(filter))),
    }
    if things != "tasks" {
        return Ok(());
    }
    // A new leader learns about running tasks from their agents, but not about finished ones, so
    // the list may be incomplete after an election.
    let view: Overview = session.view("overview")?;
    let since = view.masters.since;
    let now = session.now();
    if !filter.is_empty() && now.since(since) < DAY {
        let since = clock(since, now);
        session.hint(format_args!(
            "Tasks that ended before {since} UTC, when the leader was elected, are only in \
             `tepui events`."
        ));
    }
    Ok(())
}

/// Creates a change watcher with the list's `--timeout`.
fn changes(session: &Session<'_, '_>, listing: &Listing) -> Changes {
    Changes::new(session, listing.timeout)
}
