//! Reads the fields of a JSON object as loosely as Chronos does: numbers and booleans may be
//! strings, strings may be numbers, and `null` counts as missing.

use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::fmt::Display;
use serde_json::{Map, Value};

/// A JSON object. Fields that are never read are ignored.
#[derive(Clone, Copy)]
pub struct Fields<'a>(&'a Map<String, Value>);

/// A string, a number or a boolean as text.
pub(super) fn text_of(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.clone()),
        Value::Number(_) | Value::Bool(_) => Some(value.to_string()),
        _ => None,
    }
}

fn number_of(value: &Value) -> Option<f64> {
    let number = value
        .as_f64()
        .or_else(|| value.as_str()?.trim().parse().ok());
    number.filter(|number| number.is_finite())
}

impl<'a> Fields<'a> {
    /// Wraps a value that must be an object. `what` describes it in the error.
    pub(super) fn of(value: &'a Value, what: &str) -> Result<Fields<'a>, String> {
        let fields = value.as_object().map(Fields);
        fields.ok_or_else(|| format!("{what} must be a JSON object"))
    }

    /// Returns a field's value. An empty string counts as missing, because web forms send one for a
    /// blank field.
    pub(super) fn get(self, key: &str) -> Option<&'a Value> {
        let value = self.0.get(key);
        value.filter(|value| !value.is_null() && **value != "")
    }

    fn read<T>(
        self,
        key: &str,
        expected: &str,
        read: impl FnOnce(&'a Value) -> Option<T>,
    ) -> Result<Option<T>, String> {
        let invalid = |value: &Value| {
            let start: String = value.to_string().chars().take(40).collect();
            format!("'{key}' must be {expected}, but is {start}")
        };
        let read = |value| read(value).ok_or_else(|| invalid(value));
        self.get(key).map(read).transpose()
    }

    /// Reads a string field; empty if it is missing.
    pub(super) fn text(self, key: &str) -> Result<String, String> {
        Ok(self.optional_text(key)?.unwrap_or_default())
    }

    pub(super) fn optional_text(self, key: &str) -> Result<Option<String>, String> {
        self.read(key, "a string", text_of)
    }

    pub(super) fn required_text(self, key: &str) -> Result<String, String> {
        let text = self.optional_text(key)?;
        text.ok_or_else(|| format!("'{key}' is missing"))
    }

    /// Reads the string in the field `key` and converts it with `parse`. Returns `None` if the
    /// field is missing.
    pub(super) fn parsed<T, E: Display>(
        self,
        key: &str,
        parse: impl FnOnce(&str) -> Result<T, E>,
    ) -> Result<Option<T>, String> {
        let parsed = self.optional_text(key)?.map(|text| parse(&text));
        parsed.transpose().map_err(|why| format!("'{key}': {why}"))
    }

    pub(super) fn flag(self, key: &str, default: bool) -> Result<bool, String> {
        let read = |value: &Value| match value.as_i64() {
            Some(number) => Some(number != 0),
            None => text_of(value)?.trim().to_lowercase().parse().ok(),
        };
        Ok(self.read(key, "true or false", read)?.unwrap_or(default))
    }

    /// Reads a non-negative number.
    pub(super) fn amount(self, key: &str) -> Result<Option<f64>, String> {
        let read = |value| number_of(value).filter(|number| *number >= 0.0);
        self.read(key, "a number from 0 on", read)
    }

    pub(super) fn whole<T: TryFrom<i64>>(self, key: &str) -> Result<Option<T>, String> {
        let read = |value| {
            let number = number_of(value).filter(|number| number % 1.0 == 0.0)?;
            T::try_from(number as i64).ok()
        };
        self.read(key, "a whole number in its range", read)
    }

    /// Reads the field `key`, which must be one of the names in `choices`, ignoring case, and
    /// returns the value for that name. If the field is missing, returns the first choice's value.
    pub(super) fn choice<T: Copy>(self, key: &str, choices: &[(&str, T)]) -> Result<T, String> {
        let names: Vec<&str> = choices.iter().map(|(name, _)| *name).collect();
        let read = |value: &Value| {
            let text = value.as_str()?;
            names
                .iter()
                .position(|name| name.eq_ignore_ascii_case(text))
        };
        let chosen = self.read(key, &format!("one of {}", names.join(", ")), read)?;
        Ok(choices[chosen.unwrap_or(0)].1)
    }

    /// Reads a list field; empty if it is missing.
    pub(super) fn list<T>(
        self,
        key: &str,
        read: impl Fn(&'a Value) -> Result<T, String>,
    ) -> Result<Vec<T>, String> {
        let items = self.read(key, "a list", Value::as_array)?;
        let read = |(index, item)| read(item).map_err(|why| format!("{key}[{index}]: {why}"));
        items.into_iter().flatten().enumerate().map(read).collect()
    }

    pub(super) fn texts(self, key: &str) -> Result<Vec<String>, String> {
        self.list(key, |item| Ok(text_of(item).ok_or("it must be a string")?))
    }

    pub(super) fn objects<T>(
        self,
        key: &str,
        read: impl Fn(Fields<'a>) -> Result<T, String>,
    ) -> Result<Vec<T>, String> {
        self.list(key, |item| read(Fields::of(item, "it")?))
    }

    /// Reads the field `key` as a list of objects, and returns the fields `name_key` and `value` of
    /// each object as a pair.
    pub(super) fn pairs(self, key: &str, name_key: &str) -> Result<Vec<(String, String)>, String> {
        self.objects(key, |pair| {
            Ok((pair.required_text(name_key)?, pair.text("value")?))
        })
    }

    /// Rejects the field `key`, which Tepui does not support, unless it is empty.
    pub(super) fn unsupported(self, key: &str, remedy: &str) -> Result<(), String> {
        match self.get(key) {
            None => Ok(()),
            Some(Value::Array(items)) if items.is_empty() => Ok(()),
            Some(_) => Err(format!("'{key}' is not supported: {remedy}")),
        }
    }
}

/// The value of a [plain key](crate::plain) in Chronos' JSON.
pub(crate) trait Loose {
    /// Takes the value of `key`, unless it is missing.
    fn read(&mut self, fields: Fields<'_>, key: &str) -> Result<(), String>;

    fn to_json(&self) -> Value;
}

macro_rules! loose {
    ($($type:ty: $read:expr;)+) => {$(
        impl Loose for $type {
            fn read(&mut self, fields: Fields<'_>, key: &str) -> Result<(), String> {
                let read: fn(Fields<'_>, &str) -> Result<$type, String> = $read;
                if fields.get(key).is_some() {
                    *self = read(fields, key)?;
                }
                Ok(())
            }

            fn to_json(&self) -> Value {
                serde_json::json!(self)
            }
        }
    )+};
}

loose! {
    bool: |fields, key| fields.flag(key, false);
    u32: |fields, key| fields.whole(key).map(Option::unwrap_or_default);
    String: |fields, key| fields.text(key);
    Vec<String>: |fields, key| fields.texts(key);
}
