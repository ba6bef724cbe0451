//! Declares what the schedulers report beyond Marathon's and Chronos' formats.
//!
//! One type has two JSON forms. A scheduler writes it with [`Report::write`], under the keys that
//! follow `=>`, in Marathon's and Chronos' APIs. Tepui never reads that form. Everywhere else,
//! serde writes and reads it under the names of its fields.

use crate::time::Moment;
use serde_json::Value;
use std::collections::BTreeMap;
use tepui_core::time::Wall;
use tepui_formats::marathon::write::{Number, Object, Timestamp, object};

/// A type that a scheduler writes as keys of a JSON object.
pub trait Report {
    fn write(&self, json: &mut Object<'_>);

    /// An object that has only these keys.
    fn to_json(&self) -> Vec<u8> {
        object(|json| self.write(json))
    }
}

/// A value of a [`Report`].
pub(crate) trait Field {
    fn put(&self, json: &mut Object<'_>, key: &'static str);
}

macro_rules! plain_fields {
    ($($type:ty),+) => {
        $(impl Field for $type {
            fn put(&self, json: &mut Object<'_>, key: &'static str) {
                json.put(key, self);
            }
        })+
    };
}

plain_fields!(bool, u16, u32, u64, usize, i32, String, Value, Vec<String>);
plain_fields!(BTreeMap<String, u32>, BTreeMap<String, String>, super::RoutingAlertKind);

impl Field for f64 {
    fn put(&self, json: &mut Object<'_>, key: &'static str) {
        json.put(key, Number(*self));
    }
}

fn timestamp(at: &Moment) -> Timestamp {
    Timestamp(Wall(i64::try_from(at.0).unwrap_or(i64::MAX)))
}

impl Field for Moment {
    fn put(&self, json: &mut Object<'_>, key: &'static str) {
        json.put(key, timestamp(self));
    }
}

impl Field for Vec<Moment> {
    fn put(&self, json: &mut Object<'_>, key: &'static str) {
        json.values(key, self.iter().map(timestamp));
    }
}

impl<T: Field> Field for Option<T> {
    fn put(&self, json: &mut Object<'_>, key: &'static str) {
        match self {
            Some(value) => value.put(json, key),
            None => json.null(key),
        }
    }
}

impl<T: Report> Field for T {
    fn put(&self, json: &mut Object<'_>, key: &'static str) {
        json.object(key, |json| self.write(json));
    }
}

impl<T: Report> Field for Vec<T> {
    fn put(&self, json: &mut Object<'_>, key: &'static str) {
        json.objects(key, self, |json, item| item.write(json));
    }
}

pub(crate) fn is_set<T: Default + PartialEq>(value: &T) -> bool {
    *value != T::default()
}

/// Declares a struct, and implements [`Report`] for it. What follows a field's type says how a
/// scheduler writes the field:
///
/// | after the type | the field is written |
/// |---|---|
/// | nothing | never: the master fills it in |
/// | `=> "key"` | always, as null if it is `None`, and without a fraction if it is a whole number |
/// | `=> "key" as float` | always, and with a fraction |
/// | `=> "key" if some` | unless it is `None` |
/// | `=> "key" if any` | unless it is empty |
/// | `=> "key" if set` | unless it is false or zero |
/// | `=> "key" if method` | if that method of the struct returns true |
/// | `= inline` | as keys of this object |
macro_rules! report {
    (@put $json:ident, $key:literal, $own:ident . $field:ident as float) => {
        $json.put($key, $own.$field)
    };
    (@put $json:ident, $key:literal, $own:ident . $field:ident) => {
        $crate::schedulers::report::Field::put(&$own.$field, $json, $key)
    };
    (@put $json:ident, $key:literal, $own:ident . $field:ident if $condition:ident) => {
        if report!(@if $own.$field, $condition) {
            report!(@put $json, $key, $own.$field);
        }
    };
    (@if $own:ident . $field:ident, some) => { $own.$field.is_some() };
    (@if $own:ident . $field:ident, any) => { !$own.$field.is_empty() };
    (@if $own:ident . $field:ident, set) => { $crate::schedulers::report::is_set(&$own.$field) };
    (@if $own:ident . $field:ident, $method:ident) => { $own.$method() };
    (@inline $json:ident, $own:ident . $field:ident, inline) => {
        $crate::schedulers::Report::write(&$own.$field, $json)
    };
    (
        $(#[$attribute:meta])*
        pub struct $name:ident {$(
            $(#[$field_attribute:meta])*
            pub $field:ident: $type:ty $(= $inline:ident)?
                $(=> $key:literal $(if $condition:ident)? $(as $form:ident)?)*,
        )+}
    ) => {
        $(#[$attribute])*
        pub struct $name {$(
            $(#[$field_attribute])*
            pub $field: $type,
        )+}

        impl $crate::schedulers::Report for $name {
            fn write(&self, json: &mut ::tepui_formats::marathon::write::Object<'_>) {$(
                $(report!(@inline json, self.$field, $inline);)?
                $(report!(@put json, $key, self.$field $(if $condition)? $(as $form)?);)*
            )+}
        }
    };
}

pub(crate) use report;
