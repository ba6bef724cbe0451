use super::parse::unknown;
use super::text::{BYTES, natural, start};
use super::value::{Row, Value};
use super::{Problem, Query};
use crate::time::Moment;
use serde::{Deserialize, Serialize};
use std::cmp::Ordering;
use std::hash::{DefaultHasher, Hash, Hasher};

/// The default number of rows per page.
pub const LIMIT: usize = 100;

/// The maximum number of rows per page.
pub const LIMIT_MAX: usize = 1000;

/// The filter, sort order and page requested from a list.
#[derive(Clone, Copy, Debug, Default)]
pub struct ListRequest<'a> {
    pub filter: &'a str,
    /// The field to sort by, prefixed with `-` for descending order.
    pub sort: &'a str,
    /// The page size. Zero means [`LIMIT`].
    pub limit: usize,
    /// The cursor after which the page starts, from [`ResultPage::next`].
    pub after: &'a str,
}

impl<'a> ListRequest<'a> {
    /// Applies a default sort order, unless the user chose one.
    #[must_use]
    pub fn or_sorted_by(self, usual: &'a str) -> ListRequest<'a> {
        let sort = Some(self.sort).filter(|sort| !sort.is_empty());
        ListRequest {
            sort: sort.unwrap_or(usual),
            ..self
        }
    }
}

/// One page of a list.
#[derive(Clone, Debug)]
pub struct ResultPage<R> {
    pub rows: Vec<R>,
    /// The total number of matching rows, across all pages.
    pub total: usize,
    /// The cursor for requesting the next page, if there is one.
    pub next: Option<String>,
}

/// A pagination cursor: the sort field's value, the row's name, and a number that distinguishes
/// rows with the same name. It stays valid as rows are added and removed, so that no row is skipped
/// or shown twice.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Place(Key<String>, String, u64);

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(untagged)]
enum Key<T> {
    Number(f64),
    Text(T),
    Nothing,
}

impl<T: AsRef<str>> Key<T> {
    fn cmp<U: AsRef<str>>(&self, other: &Key<U>) -> Ordering {
        match (self, other) {
            (Key::Nothing, Key::Nothing) => Ordering::Equal,
            (Key::Nothing, _) => Ordering::Less,
            (_, Key::Nothing) => Ordering::Greater,
            (Key::Number(a), Key::Number(b)) => a.total_cmp(b),
            (Key::Number(_), Key::Text(_)) => Ordering::Less,
            (Key::Text(_), Key::Number(_)) => Ordering::Greater,
            (Key::Text(a), Key::Text(b)) => natural(a.as_ref(), b.as_ref()),
        }
    }
}

/// The sort order of a list: the field to sort by, and the direction.
#[derive(Clone, Copy)]
struct Order {
    field: &'static str,
    is_reversed: bool,
}

impl Place {
    fn parse(text: &str) -> Result<Place, Problem> {
        let message = "`after` is not from a list's `next`";
        serde_json::from_str(text).map_err(|_| wrong(text, message.to_string()))
    }
}

/// Builds the error for an invalid request parameter other than the filter, such as `after`. The
/// error marks the parameter's value, `text`, as invalid.
fn wrong(text: &str, message: String) -> Problem {
    let filter = start(text, 200).to_string();
    Problem {
        from: 0,
        to: filter.len(),
        filter,
        message,
    }
}

impl Order {
    /// Parses a sort order: a field name, prefixed with `-` for descending order.
    fn parse<R: Row>(text: &str) -> Result<Order, Problem> {
        let name = text.trim_start_matches('-');
        let field = R::FIELDS
            .iter()
            .find(|field| field.name == name)
            .ok_or_else(|| wrong(text, unknown(start(name, 40), R::FIELDS)))?;
        Ok(Order {
            field: field.name,
            is_reversed: text.starts_with('-'),
        })
    }

    fn compare<R: Row>(self, a: &R, b: &R) -> Ordering {
        let keys = self.key(a).cmp(&self.key(b));
        let keys = if self.is_reversed {
            keys.reverse()
        } else {
            keys
        };
        // Compare lazily: the hashes are only needed for the few rows that tie on both the sort
        // field and the name.
        let names = || natural(name(a), name(b));
        keys.then_with(names)
            .then_with(|| number(a).cmp(&number(b)))
    }

    fn is_after<R: Row>(self, row: &R, place: &Place) -> bool {
        let keys = self.key(row).cmp(&place.0);
        let keys = if self.is_reversed {
            keys.reverse()
        } else {
            keys
        };
        let names = || natural(name(row), &place.1);
        keys.then_with(names)
            .then_with(|| number(row).cmp(&place.2))
            .is_gt()
    }

    fn place<R: Row>(self, row: &R) -> Place {
        let key = match self.key(row) {
            Key::Number(number) => Key::Number(number),
            Key::Text(text) => Key::Text(text.to_string()),
            Key::Nothing => Key::Nothing,
        };
        Place(key, name(row).to_string(), number(row))
    }

    fn key<R: Row>(self, row: &R) -> Key<&str> {
        let text = |text| Key::Text(start(text, BYTES / 8));
        match row.sort_value(self.field) {
            Value::Text(value) | Value::Either(value, _) => text(value),
            Value::Names(names) => names.first().map_or(Key::Nothing, |name| text(name)),
            Value::Texts(texts) => texts.first().map_or(Key::Nothing, |first| text(first)),
            Value::Pairs(pairs) => pairs.first().map_or(Key::Nothing, |(_, value)| text(value)),
            Value::Ports(ports) => ports
                .first()
                .map_or(Key::Nothing, |port| Key::Number(f64::from(port.number))),
            Value::Number(number) if number.is_finite() => Key::Number(number),
            Value::Time(at) => Key::Number(at.0 as f64),
            Value::Number(_) | Value::Nothing => Key::Nothing,
        }
    }
}

fn name<R: Row>(row: &R) -> &str {
    start(row.id()[1], BYTES / 8)
}

/// Hashes a row's full id for the pagination cursor. The cursor contains only a prefix of the row's
/// name, so the hash distinguishes rows that share that prefix.
fn number<R: Row>(row: &R) -> u64 {
    let mut hasher = DefaultHasher::new();
    row.id().hash(&mut hasher);
    // Keep 53 bits, because larger JSON numbers are not exact.
    hasher.finish() >> 11
}

/// Returns one page of the matching rows.
///
/// # Errors
/// If the filter, sort order or cursor is invalid.
pub fn find<R: Row>(
    rows: impl Iterator<Item = R>,
    asked: &ListRequest<'_>,
    now: Moment,
) -> Result<ResultPage<R>, Problem> {
    let mut query = Query::parse::<R>(asked.filter, now)?;
    let order = Order::parse::<R>(asked.sort)?;
    let after = match asked.after {
        "" => None,
        text => Some(Place::parse(text)?),
    };
    let limit = if asked.limit == 0 {
        LIMIT
    } else {
        asked.limit.min(LIMIT_MAX)
    };
    let mut total = 0;
    let mut kept: Vec<R> = Vec::new();
    // Once the page is full, most rows sort after its last row and can be skipped quickly.
    let mut last: Option<R> = None;
    let mut rows = rows.peekable();
    if let Some(row) = rows.peek() {
        query.prepare(row);
    }
    for row in rows.filter(|row| query.matches(row)) {
        total += 1;
        let is_wanted = after
            .as_ref()
            .is_none_or(|place| order.is_after(&row, place))
            && last
                .as_ref()
                .is_none_or(|last| order.compare(&row, last).is_lt());
        if !is_wanted {
            continue;
        }
        kept.push(row);
        if kept.len() > 4 * (limit + 1) {
            kept.select_nth_unstable_by(limit, |a, b| order.compare(a, b));
            kept.truncate(limit + 1);
            last = kept.last().copied();
        }
    }
    kept.sort_unstable_by(|a, b| order.compare(a, b));
    let has_more = kept.len() > limit;
    kept.truncate(limit);
    let last = if has_more { kept.last() } else { None };
    let next = last
        .map(|last| order.place(last))
        .and_then(|place| serde_json::to_string(&place).ok());
    Ok(ResultPage {
        rows: kept,
        total,
        next,
    })
}
