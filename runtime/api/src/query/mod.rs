//! Filtering, sorting and paging of lists.
//!
//! A filter is a list of terms, all of which must match: `state:failed since:1h cpus>4
//! -framework:spark cart`. The web UI, the JSON API and the command line use the same syntax.
//!
//! | term | matches |
//! |---|---|
//! | `cart`, `"two words"` | any searched field contains it |
//! | `role:web`, `state:failed,error` | the field contains the text, or one of several |
//! | `role=web` | the field equals the text |
//! | `cpus>4`, `mem<=2g` | comparisons; memory and disk in MiB, or with `g` or `t` |
//! | `since:1h`, `until:14:00`, `since:2026-12-17T14:00Z` | the time of the last change |
//! | `-term` | what the term does not match |
//!
//! Matching is case-insensitive.

mod list;
mod parse;
mod text;
mod value;

pub use list::{LIMIT, LIMIT_MAX, ListRequest, ResultPage, find};
pub use parse::{Problem, Query};
pub use text::{contains, natural, start};
pub use value::{Field, Kind, Row, Value};

#[cfg(test)]
mod tests;
