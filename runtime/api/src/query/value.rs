use crate::model::Port;
use crate::time::Moment;
use std::sync::Arc;

/// The value of one field in a row of a list, in the form that filters and sorting use.
#[derive(Clone, Copy, Debug)]
pub enum Value<'a> {
    Nothing,
    Text(&'a str),
    /// Two names of one thing. The first is used for sorting.
    Either(&'a str, &'a str),
    /// Alternative names for the same value. The first is used for sorting.
    Names(&'static [&'static str]),
    Texts(&'a [Arc<str>]),
    /// Labels or attributes: `key=value` in a filter matches a pair.
    Pairs(&'a [(Arc<str>, Arc<str>)]),
    Ports(&'a [Port]),
    Number(f64),
    Time(Moment),
}

/// The type of a field, which determines the filter terms that it supports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Text,
    Number,
    /// A size in MiB.
    Size,
    Time,
}

/// A field by which the rows of a list can be filtered.
#[derive(Clone, Copy, Debug)]
pub struct Field {
    pub name: &'static str,
    pub kind: Kind,
    /// Whether free-text terms, which name no field, are matched against this field.
    pub searched: bool,
    /// An example of a term, for the help page.
    pub example: &'static str,
}

impl Field {
    /// A string field that free-text search includes.
    #[must_use]
    pub const fn searched(name: &'static str, example: &'static str) -> Field {
        Field {
            name,
            kind: Kind::Text,
            searched: true,
            example,
        }
    }

    #[must_use]
    pub const fn of(name: &'static str, kind: Kind, example: &'static str) -> Field {
        Field {
            name,
            kind,
            searched: false,
            example,
        }
    }
}

/// A row of a list.
pub trait Row: Copy {
    /// The fields that can be used in filters and sort orders. `since` and `until` apply to the
    /// first field of kind [`Kind::Time`].
    const FIELDS: &'static [Field];

    /// This row's value for the field with the name `field`.
    fn value(&self, field: &str) -> Value<'_>;

    /// The value by which this row is sorted, if the list is sorted by `field`.
    fn sort_value(&self, field: &str) -> Value<'_> {
        self.value(field)
    }

    /// The key that identifies the row within its list.
    fn id(&self) -> [&str; 2];

    /// Whether no row of the list contains the word in this field. Called once per search, so that
    /// an expensive field can be skipped for every row.
    fn none_has(&self, _field: &str, _word: &str) -> bool {
        false
    }
}
