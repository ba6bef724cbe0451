//! A position in a JSON document, which records problems with their paths.
//!
//! Reading continues after a problem, with a default in place of the value, so that one answer
//! reports all problems. `null` counts as missing. Unknown keys are ignored, as in Marathon.

use crate::Hints;
use crate::marathon::{Error, Mismatch, PROBLEMS_MAX, WrongType};
use alloc::borrow::ToOwned;
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::cell::RefCell;
use core::time::Duration;
use serde_json::Value;
use tepui_apps::{PathId, Problem, Ratio};
use tepui_core::resources::Scalar;
use tepui_documents::is_for_others;
use tepui_workload::Container;

/// The longest accepted duration, about 30 years.
const SECONDS_MAX: f64 = 1e9;

/// Collects the errors and hints that are found while one JSON document is read.
#[derive(Debug, Default)]
pub struct Problems {
    wrong_types: RefCell<Vec<WrongType>>,
    invalid: RefCell<Vec<Problem>>,
    hints: RefCell<Hints>,
    is_lenient: bool,
}

impl Problems {
    /// Creates a lenient reader, which converts between strings and numbers, rounds fractions up,
    /// and treats empty or missing values as defaults.
    pub(super) fn lenient() -> Problems {
        Problems {
            is_lenient: true,
            ..Problems::default()
        }
    }

    /// Wraps the whole document `value` as the root field, whose problems are collected in `self`.
    pub fn root<'a>(&'a self, value: &'a Value) -> Field<'a> {
        Field {
            value,
            path: String::new(),
            problems: self,
        }
    }

    /// All problems, as the API reports them.
    pub(super) fn into_list(self) -> Vec<Problem> {
        let wrong_types = self
            .wrong_types
            .into_inner()
            .into_iter()
            .map(WrongType::into_problem);
        wrong_types.chain(self.invalid.into_inner()).collect()
    }

    /// All problems, with messages for people.
    pub(crate) fn into_described(self) -> Vec<Problem> {
        let describe = |one: WrongType| Problem::new(one.path, one.mismatch.to_string());
        let wrong_types = self.wrong_types.into_inner().into_iter().map(describe);
        wrong_types.chain(self.invalid.into_inner()).collect()
    }

    /// Moves the hints that reading has found to `hints`.
    pub(crate) fn move_hints(&self, hints: &mut Hints) {
        hints.append(self.hints.take());
    }

    /// Returns the value `read` unless a problem was recorded while it was being read.
    ///
    /// # Errors
    /// The problems that reading has found.
    pub fn or<T>(&self, read: T) -> Result<T, Error> {
        let wrong_types = self.wrong_types.take();
        let invalid = self.invalid.take();
        // Report wrong types first: the defaults that replaced those values may break rules that
        // the client did not break.
        if !wrong_types.is_empty() {
            return Err(Error::WrongTypes(wrong_types));
        }
        if invalid.is_empty() {
            Ok(read)
        } else {
            Err(Error::Invalid(invalid))
        }
    }
}

/// A value that may be missing. A method that converts it returns `None` if it is missing. If it
/// has another type, the method also records a problem.
#[derive(Clone, Debug)]
pub struct Field<'a> {
    value: &'a Value,
    path: String,
    problems: &'a Problems,
}

impl<'a> Field<'a> {
    /// Runs `read`, but records only type errors. Other problems are discarded.
    pub(super) fn check_types(&self, read: impl FnOnce(&Field<'a>)) {
        let earlier = self.problems.invalid.take();
        let hints = self.problems.hints.take();
        read(self);
        self.problems.invalid.replace(earlier);
        self.problems.hints.replace(hints);
    }

    /// Records that a valid setting of `app` does not have the effect that it seems to have.
    pub(super) fn hint(&self, app: &PathId, text: &str) {
        let mut hints = self.problems.hints.borrow_mut();
        hints.add(&format!("{app}: {text}."));
    }

    /// Records a hint for each part of the container of `app` that every agent will reject.
    pub(super) fn hint_at_obstacles(&self, app: &PathId, container: &Container, maps_ports: bool) {
        let mut hints = self.problems.hints.borrow_mut();
        hints.add_of_container(app, container, maps_ports);
    }

    /// The same position with another value, such as the long form of a short definition.
    pub(super) fn with_value<'b>(&self, value: &'b Value) -> Field<'b>
    where
        'a: 'b,
    {
        Field {
            value,
            path: self.path.clone(),
            problems: self.problems,
        }
    }

    /// The field's raw JSON value, which is `null` if the field is missing.
    pub fn value(&self) -> &'a Value {
        self.value
    }

    /// The value of a key of this object.
    pub fn at(&self, key: &str) -> Field<'a> {
        Field {
            value: self.value.get(key).unwrap_or(&Value::Null),
            path: format!("{}/{key}", self.path),
            problems: self.problems,
        }
    }

    /// Whether the field is absent from the JSON, or is `null`.
    pub fn is_missing(&self) -> bool {
        self.value.is_null()
    }

    /// Whether the value is missing, or is an empty string, list or object.
    pub fn is_empty(&self) -> bool {
        match self.value {
            Value::Null => true,
            Value::String(text) => text.is_empty(),
            Value::Array(items) => items.is_empty(),
            Value::Object(entries) => entries.is_empty(),
            Value::Bool(_) | Value::Number(_) => false,
        }
    }

    /// Returns this field, treating `false` and an empty value of any type as missing.
    pub fn if_set(mut self) -> Field<'a> {
        if self.is_empty() || *self.value == false {
            self.value = &Value::Null;
        }
        self
    }

    /// Records a problem if the value is missing.
    pub fn required(self) -> Field<'a> {
        if self.is_missing() && !self.is_lenient() {
            self.wrong_type(Mismatch::Missing);
        }
        self
    }

    /// This field, if it is an object.
    pub fn object(&self) -> Option<&Field<'a>> {
        let object = self.expect(Mismatch::NotObject, Value::as_object);
        object.map(|_| self)
    }

    /// Reads this field as a string, borrowed from the document. `None` if it is not a string.
    pub fn text(&self) -> Option<&'a str> {
        self.expect(Mismatch::NotString, Value::as_str)
    }

    /// Reads the field as an owned string. In lenient mode, a number or a boolean is converted to
    /// text.
    pub fn string(&self) -> Option<String> {
        if self.is_lenient() && (self.value.is_number() || self.value.is_boolean()) {
            return Some(self.value.to_string());
        }
        self.text().map(str::to_owned)
    }

    /// Reads a string, and treats an empty one as missing.
    pub fn name(&self) -> Option<String> {
        self.string().filter(|text| !text.is_empty())
    }

    pub(crate) fn flag(&self) -> Option<bool> {
        self.expect(Mismatch::NotBoolean, Value::as_bool)
    }

    pub(super) fn number(&self) -> Option<f64> {
        if self.is_lenient()
            && let Some(Ok(number)) = self.value.as_str().map(str::parse)
        {
            return Some(number);
        }
        self.expect(Mismatch::NotNumber, Value::as_f64)
    }

    /// A number from `min` to `max`.
    pub fn within(&self, min: f64, max: f64) -> Option<f64> {
        let number = self.number()?;
        if (min..=max).contains(&number) {
            return Some(number);
        }
        self.invalid(format!("got {}, expected {min} to {max}", self.value));
        None
    }

    /// A whole number from 0 to `max`. `2.0` counts as whole.
    pub fn whole<T: TryFrom<u64>>(&self, max: u32) -> Option<T> {
        let number = self.within(0.0, f64::from(max))?;
        if number % 1.0 != 0.0 && !self.is_lenient() {
            self.wrong_type(Mismatch::NotWhole);
            return None;
        }
        T::try_from(libm::ceil(number) as u64).ok()
    }

    /// Reads the field as the amount of a resource: a number from 0 to 10^12.
    pub fn amount(&self) -> Option<Scalar> {
        Scalar::from_f64(self.within(0.0, 1e12)?).ok()
    }

    /// Reads a non-negative whole number.
    pub fn count(&self) -> Option<u32> {
        self.whole(u32::MAX)
    }

    pub(crate) fn seconds(&self) -> Option<Duration> {
        // `abs` turns -0.0 into 0.0.
        Some(Duration::from_secs_f64(
            self.within(0.0, SECONDS_MAX)?.abs(),
        ))
    }

    pub(super) fn ratio(&self, max: f64) -> Option<Ratio> {
        Ratio::from_f64(self.within(0.0, max)?)
    }

    pub(super) fn port(&self) -> Option<u16> {
        self.whole(u32::from(u16::MAX))
    }

    /// Reads a string that must be one of `choices`, ignoring case, and returns its value.
    pub fn choice<T: Copy>(&self, choices: &[(&str, T)]) -> Option<T> {
        let text = self.text()?;
        let found = choices
            .iter()
            .find(|(name, _)| name.eq_ignore_ascii_case(text));
        if found.is_none() {
            let names: Vec<&str> = choices.iter().map(|(name, _)| *name).collect();
            let text = excerpt(text);
            let names = names.join(", ");
            self.invalid(format!("got '{text}', expected one of {names}"));
        }
        found.map(|(_, meaning)| *meaning)
    }

    /// The items of a list. There are none if the list is missing.
    pub fn items(&self) -> impl Iterator<Item = Field<'a>> {
        let items = self.expect(Mismatch::NotArray, Value::as_array);
        items
            .into_iter()
            .flatten()
            .enumerate()
            .map(|(index, value)| {
                let item = Field {
                    value,
                    path: if self.path.is_empty() {
                        format!("/({index})")
                    } else {
                        format!("{}({index})", self.path)
                    },
                    problems: self.problems,
                };
                item.required()
            })
    }

    /// Iterates over the items of this list that are JSON objects.
    pub fn objects(&self) -> impl Iterator<Item = Field<'a>> {
        self.items().filter(|item| item.object().is_some())
    }

    /// Reads the field as a list of strings.
    pub fn strings(&self) -> Vec<String> {
        self.items().filter_map(|item| item.string()).collect()
    }

    /// The entries of an object. There are none if the object is missing.
    pub fn entries(&self) -> impl Iterator<Item = (&'a str, Field<'a>)> {
        let entries = self.expect(Mismatch::NotObject, Value::as_object);
        let keys = entries.into_iter().flat_map(serde_json::Map::keys);
        keys.map(|key| (key.as_str(), self.at(key)))
    }

    /// The entries of an object with fixed keys, without those for other programs.
    pub(super) fn own_entries(&self) -> impl Iterator<Item = (&'a str, Field<'a>)> {
        self.entries().filter(|(key, _)| !is_for_others(key))
    }

    /// Reports each key of this object that is not among the `known` ones.
    pub(super) fn refuse_unknown(&self, known: &[&str]) {
        for (_, field) in self.own_entries().filter(|(key, _)| !known.contains(key)) {
            field.invalid(format!("is unknown: use {}", known.join(", ")));
        }
    }

    /// Reads an object whose values are strings.
    pub fn texts_by_name(&self) -> BTreeMap<String, String> {
        self.entries()
            .filter_map(|(key, value)| Some((key.to_owned(), value.required().string()?)))
            .collect()
    }

    /// Records that the value breaks a rule.
    pub fn invalid(&self, error: impl Into<String>) {
        record(&self.problems.invalid, Problem::new(self.path(), error));
    }

    /// Records that the old and the new spelling of a field disagree. A lenient reader continues
    /// with the value `newer`.
    pub(super) fn conflict<T>(&self, error: &str, newer: T) -> Option<T> {
        self.invalid(error);
        self.is_lenient().then_some(newer)
    }

    pub(super) fn is_lenient(&self) -> bool {
        self.problems.is_lenient
    }

    pub(super) fn wrong_type(&self, mismatch: Mismatch) {
        let path = self.path().to_owned();
        record(&self.problems.wrong_types, WrongType { path, mismatch });
    }

    fn expect<T>(
        &self,
        otherwise: Mismatch,
        convert: impl FnOnce(&'a Value) -> Option<T>,
    ) -> Option<T> {
        let converted = convert(self.value);
        let is_absent = self.is_missing() || (self.is_lenient() && self.is_empty());
        if converted.is_none() && !is_absent {
            self.wrong_type(otherwise);
        }
        converted
    }

    fn path(&self) -> &str {
        if self.path.is_empty() {
            "/"
        } else {
            &self.path
        }
    }
}

fn record<P: PartialEq>(list: &RefCell<Vec<P>>, problem: P) {
    let mut list = list.borrow_mut();
    if list.len() < PROBLEMS_MAX && !list.contains(&problem) {
        list.push(problem);
    }
}

/// Shortens untrusted text and removes control characters, so that an error can quote it.
fn excerpt(text: &str) -> String {
    const CHARS_MAX: usize = 200;
    let plain = |c: char| if c.is_control() { ' ' } else { c };
    let mut short: String = text.chars().take(CHARS_MAX).map(plain).collect();
    if text.chars().nth(CHARS_MAX).is_some() {
        short.push_str("...");
    }
    short
}
