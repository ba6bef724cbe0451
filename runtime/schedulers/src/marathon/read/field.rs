//! A position in a JSON document, which records problems with their paths.
//!
//! Reading continues after a problem, with a default in place of the value, so that one answer
//! reports all problems. `null` counts as missing. Unknown keys are ignored, as in Marathon.

use crate::hints::Hints;
use crate::marathon::error::{Error, PROBLEMS_MAX};
use serde_json::Value;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Duration;
use tepui_core::resources::Scalar;
use tepui_services::{PathId, Problem, Ratio};

/// About 30 years.
const SECONDS_MAX: f64 = 1e9;

/// The problems of one document.
#[derive(Debug, Default)]
pub struct Problems {
    wrong_shape: RefCell<Vec<Problem>>,
    invalid: RefCell<Vec<Problem>>,
    hints: RefCell<Hints>,
}

impl Problems {
    /// Reading adds to `hints`.
    pub fn with(hints: &Hints) -> Problems {
        Problems {
            hints: RefCell::new(hints.clone()),
            ..Problems::default()
        }
    }

    /// The whole document.
    pub fn root<'a>(&'a self, value: &'a Value) -> Field<'a> {
        Field {
            value,
            path: String::new(),
            problems: self,
        }
    }

    pub fn into_list(self) -> Vec<Problem> {
        [self.wrong_shape.take(), self.invalid.take()].concat()
    }

    /// Returns `read` if there was no problem.
    pub fn or<T>(&self, read: T) -> Result<T, Error> {
        let (wrong_shape, invalid) = (self.wrong_shape.take(), self.invalid.take());
        // The defaults in place of wrong values may break rules that the client did not break.
        if !wrong_shape.is_empty() {
            return Err(Error::wrong_shape(wrong_shape));
        }
        match invalid.is_empty() {
            true => Ok(read),
            false => Err(Error::invalid(invalid)),
        }
    }
}

/// A value that may be missing.
#[derive(Clone, Debug)]
pub struct Field<'a> {
    value: &'a Value,
    path: String,
    problems: &'a Problems,
}

impl<'a> Field<'a> {
    /// Runs `read`, and records only the values that have the wrong type.
    pub fn check_types(&self, read: impl FnOnce(&Field<'a>)) {
        let earlier = self.problems.invalid.take();
        let hints = self.problems.hints.take();
        read(self);
        self.problems.invalid.replace(earlier);
        self.problems.hints.replace(hints);
    }

    pub fn hints(&self) -> Hints {
        self.problems.hints.borrow().clone()
    }

    /// Records that a valid setting of `app` does not have the effect that it seems to have.
    pub fn hint(&self, app: &PathId, text: &str) {
        self.hints().add(&format!("{app}: {text}."));
    }

    pub fn value(&self) -> &'a Value {
        self.value
    }

    pub fn at(&self, key: &str) -> Field<'a> {
        Field {
            value: self.value.get(key).unwrap_or(&Value::Null),
            path: format!("{}/{key}", self.path),
            problems: self.problems,
        }
    }

    pub fn is_missing(&self) -> bool {
        self.value.is_null()
    }

    /// Whether it is missing, or an empty text, list or object.
    pub fn is_empty(&self) -> bool {
        match self.value {
            Value::Null => true,
            Value::String(text) => text.is_empty(),
            Value::Array(items) => items.is_empty(),
            Value::Object(entries) => entries.is_empty(),
            Value::Bool(_) | Value::Number(_) => false,
        }
    }

    /// Makes an empty value of any type, and `false`, count as missing.
    pub fn if_set(mut self) -> Field<'a> {
        if self.is_empty() || *self.value == false {
            self.value = &Value::Null;
        }
        self
    }

    /// Records a problem if the value is missing.
    pub fn required(self) -> Field<'a> {
        if self.is_missing() {
            self.wrong_shape("error.path.missing");
        }
        self
    }

    pub fn object(&self) -> Option<&Field<'a>> {
        let object = self.expect("error.expected.jsobject", Value::as_object);
        object.map(|_| self)
    }

    pub fn text(&self) -> Option<&'a str> {
        self.expect("error.expected.jsstring", Value::as_str)
    }

    pub fn string(&self) -> Option<String> {
        self.text().map(str::to_owned)
    }

    /// An empty text counts as missing.
    pub fn name(&self) -> Option<String> {
        self.string().filter(|text| !text.is_empty())
    }

    pub fn flag(&self) -> Option<bool> {
        self.expect("error.expected.jsboolean", Value::as_bool)
    }

    pub fn number(&self) -> Option<f64> {
        self.expect("error.expected.jsnumber", Value::as_f64)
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
        if number.fract() != 0.0 {
            self.wrong_shape("error.expected.int");
            return None;
        }
        T::try_from(number as u64).ok()
    }

    /// The amount of a resource.
    pub fn amount(&self) -> Option<Scalar> {
        Scalar::from_f64(self.within(0.0, 1e12)?).ok()
    }

    pub fn count(&self) -> Option<u32> {
        self.whole(u32::MAX)
    }

    pub fn seconds(&self) -> Option<Duration> {
        // `abs` turns -0.0 into 0.0.
        Some(Duration::from_secs_f64(
            self.within(0.0, SECONDS_MAX)?.abs(),
        ))
    }

    pub fn ratio(&self, max: f64) -> Option<Ratio> {
        Ratio::from_f64(self.within(0.0, max)?)
    }

    pub fn port(&self) -> Option<u16> {
        self.whole(u32::from(u16::MAX))
    }

    /// The meaning of a text that must be one of `choices`, in any case.
    pub fn choice<T: Copy>(&self, choices: &[(&str, T)]) -> Option<T> {
        let text = self.text()?;
        let found = choices
            .iter()
            .find(|(name, _)| name.eq_ignore_ascii_case(text));
        if found.is_none() {
            let names: Vec<&str> = choices.iter().map(|(name, _)| *name).collect();
            let (text, names) = (tepui_http::excerpt(text), names.join(", "));
            self.invalid(format!("got '{text}', expected one of {names}"));
        }
        found.map(|(_, meaning)| *meaning)
    }

    /// The items of a list. There are none if the list is missing.
    pub fn items(&self) -> impl Iterator<Item = Field<'a>> {
        let items = self.expect("error.expected.jsarray", Value::as_array);
        items
            .into_iter()
            .flatten()
            .enumerate()
            .map(|(index, value)| {
                let item = Field {
                    value,
                    path: match self.path.is_empty() {
                        true => format!("/({index})"),
                        false => format!("{}({index})", self.path),
                    },
                    problems: self.problems,
                };
                item.required()
            })
    }

    /// The items of a list of objects.
    pub fn objects(&self) -> impl Iterator<Item = Field<'a>> {
        self.items().filter(|item| item.object().is_some())
    }

    pub fn strings(&self) -> Vec<String> {
        self.items().filter_map(|item| item.string()).collect()
    }

    /// The entries of an object. There are none if the object is missing.
    pub fn entries(&self) -> impl Iterator<Item = (&'a str, Field<'a>)> {
        let entries = self.expect("error.expected.jsobject", Value::as_object);
        let keys = entries.into_iter().flat_map(serde_json::Map::keys);
        keys.map(|key| (key.as_str(), self.at(key)))
    }

    /// An object whose values are texts.
    pub fn texts_by_name(&self) -> BTreeMap<String, String> {
        self.entries()
            .filter_map(|(key, value)| Some((key.to_owned(), value.required().string()?)))
            .collect()
    }

    /// Records that the value breaks a rule.
    pub fn invalid(&self, error: impl Into<String>) {
        self.record(&self.problems.invalid, error.into());
    }

    /// Records that the value has the wrong type.
    pub fn wrong_shape(&self, error: &str) {
        self.record(&self.problems.wrong_shape, error.to_owned());
    }

    fn expect<T>(&self, error: &str, convert: impl FnOnce(&'a Value) -> Option<T>) -> Option<T> {
        let converted = convert(self.value);
        if converted.is_none() && !self.is_missing() {
            self.wrong_shape(error);
        }
        converted
    }

    fn record(&self, list: &RefCell<Vec<Problem>>, error: String) {
        let path = if self.path.is_empty() {
            "/"
        } else {
            &self.path
        };
        let problem = Problem::new(path, error);
        let mut list = list.borrow_mut();
        if list.len() < PROBLEMS_MAX && !list.contains(&problem) {
            list.push(problem);
        }
    }
}
