//! Writes JSON directly into bytes. A tree of values would take several times as long for 10,000
//! apps.

use alloc::vec::Vec;
use core::time::Duration;
use serde::{Serialize, Serializer};
use tepui_apps::Version;
use tepui_core::time::Wall;

/// Writes the keys and values of one JSON object to a buffer.
#[derive(Debug)]
pub struct Object<'a> {
    out: &'a mut Vec<u8>,
    is_empty: bool,
}

/// Returns the bytes of a JSON document that consists of one object. The closure `keys` writes the
/// object's fields.
pub fn object(keys: impl FnOnce(&mut Object<'_>)) -> Vec<u8> {
    let mut out = Vec::new();
    write_object(&mut out, keys);
    out
}

/// Serializes `items` as a JSON array with one object for each item. `keys` writes the contents of
/// each object.
pub fn array<T>(
    items: impl IntoIterator<Item = T>,
    keys: impl FnMut(&mut Object<'_>, T),
) -> Vec<u8> {
    let mut out = Vec::new();
    write_array(&mut out, items, keys);
    out
}

fn write_object(out: &mut Vec<u8>, keys: impl FnOnce(&mut Object<'_>)) {
    out.push(b'{');
    let is_empty = true;
    keys(&mut Object { out, is_empty });
    out.push(b'}');
}

fn write_array<T>(
    out: &mut Vec<u8>,
    items: impl IntoIterator<Item = T>,
    mut keys: impl FnMut(&mut Object<'_>, T),
) {
    out.push(b'[');
    for (index, item) in items.into_iter().enumerate() {
        if index > 0 {
            out.push(b',');
        }
        write_object(out, |object| keys(object, item));
    }
    out.push(b']');
}

impl Object<'_> {
    /// Writes `key` with `value`, which can be of any serializable type.
    pub fn put(&mut self, key: &'static str, value: impl Serialize) {
        let written = serde_json::to_writer(self.key(key), &value);
        written.expect("the keys of all maps are strings, and writing to a Vec cannot fail");
    }

    /// Writes `key` with `value`, or omits the key if `value` is `None`.
    pub fn put_some(&mut self, key: &'static str, value: Option<impl Serialize>) {
        if let Some(value) = value {
            self.put(key, value);
        }
    }

    /// Writes `key` with the value `null`.
    pub fn null(&mut self, key: &'static str) {
        self.key(key).extend_from_slice(b"null");
    }

    /// Writes `key` with an empty list (`[]`) as its value.
    pub fn empty_list(&mut self, key: &'static str) {
        self.key(key).extend_from_slice(b"[]");
    }

    /// Writes `key` with a JSON array of `items` as its value.
    pub fn values(&mut self, key: &'static str, items: impl IntoIterator<Item: Serialize>) {
        let written = serde_json::Serializer::new(self.key(key)).collect_seq(items);
        written.expect("the keys of all maps are strings, and writing to a Vec cannot fail");
    }

    /// Writes the key `key` with an object as its value. `keys` writes the contents of that object.
    pub fn object(&mut self, key: &'static str, keys: impl FnOnce(&mut Object<'_>)) {
        write_object(self.key(key), keys);
    }

    /// Writes a JSON list under `key`, with one object for each of `items`.
    pub fn objects<T>(
        &mut self,
        key: &'static str,
        items: impl IntoIterator<Item = T>,
        keys: impl FnMut(&mut Object<'_>, T),
    ) {
        write_array(self.key(key), items, keys);
    }

    /// Writes a key, which must be a literal that needs no escaping.
    fn key(&mut self, key: &'static str) -> &mut Vec<u8> {
        if !core::mem::take(&mut self.is_empty) {
            self.out.push(b',');
        }
        self.out.push(b'"');
        self.out.extend_from_slice(key.as_bytes());
        self.out.extend_from_slice(b"\":");
        self.out
    }
}

/// A number that is written without a fraction if it is whole. Clients in Go read many numbers as
/// integers, and fail on `1.0`.
#[derive(Clone, Copy, Debug)]
pub struct Number(pub f64);

impl Number {
    /// A duration in seconds.
    pub fn seconds(duration: Duration) -> Number {
        // One division, so that 1.14 s is not written as 1.1400000000000001.
        Number(duration.as_nanos() as f64 / 1e9)
    }
}

impl Serialize for Number {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if self.0 % 1.0 == 0.0 {
            serializer.serialize_i64(self.0 as i64)
        } else {
            serializer.serialize_f64(self.0)
        }
    }
}

/// A time in UTC with milliseconds.
#[derive(Clone, Copy, Debug)]
pub struct Timestamp(pub Wall);

impl From<Version> for Timestamp {
    fn from(version: Version) -> Timestamp {
        Timestamp(version.0)
    }
}

impl Serialize for Timestamp {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(&Version(self.0))
    }
}
