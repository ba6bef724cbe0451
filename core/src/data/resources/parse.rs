//! The text form of resources, as agents' flags and `tepui execute` take it.

use super::name;
use super::ranges::{Range, Ranges, RangesError};
use super::resource::{KindError, Reservation, Resource, ResourceKind};
use super::role::{Role, RoleError};
use super::scalar::{Scalar, ScalarError};
use super::set::{Set, SetError};
use super::sum::{Resources, ResourcesError};
use super::value::Value;
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::str::FromStr;
use thiserror::Error;

/// Why a string cannot be parsed as resources or attributes, and where the error is.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("'{item}' at byte {offset}: {why}")]
pub struct ParseError {
    /// The byte offset in the text at which the item starts.
    pub offset: usize,
    /// The invalid item, which is the text between two semicolons.
    pub item: String,
    /// Why the item is invalid.
    pub why: ParseProblem,
}

/// Why one item is invalid.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum ParseProblem {
    /// The colon between the resource's name and its value is missing.
    #[error("expected NAME:VALUE, such as cpus:4")]
    Colon,
    /// The role in parentheses is malformed.
    #[error("expected NAME(ROLE):VALUE, such as cpus(web):2")]
    Parenthesis,
    /// A closing bracket is missing.
    #[error("expected '{0}' at the end")]
    Unclosed(char),
    /// A range is not of the form `first-last` in whole numbers.
    #[error("'{0}' is not a range: write FIRST-LAST in whole numbers, such as 31000-32000")]
    Range(String),
    /// One name is used with values of different types.
    #[error("'{0}' is a {1} here but was a {2} before: a resource can have only one type")]
    Type(String, &'static str, &'static str),
    /// The role name is invalid. See [`RoleError`].
    #[error(transparent)]
    Role(#[from] RoleError),
    /// A scalar value is invalid; [`ScalarError`] says why.
    #[error(transparent)]
    Scalar(#[from] ScalarError),
    /// See [`RangesError`].
    #[error(transparent)]
    Ranges(#[from] RangesError),
    /// A set value is invalid. [`SetError`] says why.
    #[error(transparent)]
    Set(#[from] SetError),
    /// See [`KindError`].
    #[error(transparent)]
    Kind(#[from] KindError),
    /// The resource could not be added to the collection of parsed resources; see
    /// [`ResourcesError`].
    #[error(transparent)]
    Sum(#[from] ResourcesError),
}

/// The items between semicolons with their byte offsets, without blank ones.
pub(super) fn items(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let base = text.as_ptr() as usize;
    text.split(';').filter_map(move |raw| {
        let item = raw.trim();
        (!item.is_empty()).then(|| (item.as_ptr() as usize - base, item))
    })
}

impl Resources {
    /// Parses the text form, such as
    /// `cpus:4;mem:4096;ports:[31000-32000,33000-33010];zones:{a,b};cpus(web):2`. Items without a
    /// role are reserved for `default_role`, unless that is `*`.
    ///
    /// # Errors
    /// When an item is invalid. The error contains its position and the reason.
    pub fn parse(text: &str, default_role: &Role) -> Result<Resources, ParseError> {
        let mut sum = Resources::EMPTY;
        for (offset, item) in items(text) {
            resource(item, default_role)
                .and_then(|resource| {
                    check_type(&sum, &resource)?;
                    Ok(sum.include(&resource)?)
                })
                .map_err(|why| ParseError {
                    offset,
                    item: item.to_string(),
                    why,
                })?;
        }
        Ok(sum)
    }
}

impl FromStr for Resources {
    type Err = ParseError;
    fn from_str(text: &str) -> Result<Resources, ParseError> {
        Resources::parse(text, &Role::any())
    }
}

fn check_type(sum: &Resources, new: &Resource) -> Result<(), ParseProblem> {
    let name = new.name();
    let now = new.value.type_name();
    let before = sum.iter().find(|item| item.name() == name);
    match before.map(|item| item.value.type_name()) {
        Some(before) if before != now => Err(ParseProblem::Type(name.to_string(), now, before)),
        _ => Ok(()),
    }
}

fn resource(item: &str, default_role: &Role) -> Result<Resource, ParseProblem> {
    // Read the name and the role first, since a role may contain colons.
    let head_end = item.find(['(', ':']).ok_or(ParseProblem::Colon)?;
    let name = item[..head_end].trim();
    let mut rest = &item[head_end..];
    let mut role = default_role.clone();
    if let Some(after) = rest.strip_prefix('(') {
        let (inside, after) = after.split_once(')').ok_or(ParseProblem::Parenthesis)?;
        role = Role::new(inside.trim())?;
        rest = after.trim_start();
    }
    let value = rest.strip_prefix(':').ok_or(ParseProblem::Parenthesis)?;
    let mut kind = ResourceKind::plain(name);
    if !role.is_any() {
        kind.reservations.push(Reservation::fixed(role));
    }
    kind.validate()?;
    Ok(Resource::new(kind, parse_value(value.trim())?))
}

/// Parses a scalar, `[ranges]` or `{set}`.
pub(super) fn parse_value(text: &str) -> Result<Value, ParseProblem> {
    let inside = |rest: &str, close: char| {
        let inside = rest.strip_suffix(close);
        inside
            .map(ToString::to_string)
            .ok_or(ParseProblem::Unclosed(close))
    };
    if let Some(rest) = text.strip_prefix('[') {
        return Ok(Value::Ranges(parse_ranges(&inside(rest, ']')?)?));
    }
    if let Some(rest) = text.strip_prefix('{') {
        let inside = inside(rest, '}')?;
        let items = inside.split(',').map(str::trim);
        let items: Vec<Arc<str>> = match inside.trim() {
            "" => Vec::new(),
            _ => items.map(Arc::from).collect(),
        };
        return Ok(Value::Set(Set::new(items)?));
    }
    Ok(Value::Scalar(Scalar::parse(text)?))
}

fn parse_ranges(inside: &str) -> Result<Ranges, ParseProblem> {
    if inside.trim().is_empty() {
        return Ok(Ranges::default());
    }
    let parse_one = |text: &str| {
        let bad = || ParseProblem::Range(text.trim().to_string());
        let (begin, end) = text.split_once('-').ok_or_else(bad)?;
        let number = |text: &str| {
            let text = text.trim();
            // Accept only digits, because `parse` alone would also accept a leading plus sign.
            if !text.bytes().all(|b| b.is_ascii_digit()) {
                return Err(bad());
            }
            text.parse::<u64>().map_err(|_| bad())
        };
        Ok(Range {
            begin: number(begin)?,
            end: number(end)?,
        })
    };
    let ranges: Result<Vec<Range>, ParseProblem> = inside.split(',').map(parse_one).collect();
    Ok(Ranges::new(ranges?)?)
}

/// Checks the name of an attribute.
pub(super) fn check_name(text: &str) -> Result<(), ParseProblem> {
    Ok(name::validate(text).map_err(KindError::Name)?)
}
