//! Writes the fields of a protobuf message.

use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

/// The wire types.
pub(super) const VARINT: u64 = 0;
pub(super) const FIXED_64: u64 = 1;
pub(super) const DELIMITED: u64 = 2;
pub(super) const FIXED_32: u64 = 5;

/// A message that is being written. Each method appends the field with the given number.
#[derive(Default)]
pub(super) struct Writer(Vec<u8>);

impl Writer {
    fn varint(&mut self, mut value: u64) {
        while value >= 0x80 {
            self.0.push(value as u8 | 0x80);
            value >>= 7;
        }
        self.0.push(value as u8);
    }

    /// An integer, a boolean or a value of an enumeration.
    pub(super) fn number(&mut self, field: u64, value: impl Into<u64>) {
        self.varint(field << 3 | VARINT);
        self.varint(value.into());
    }

    pub(super) fn double(&mut self, field: u64, value: f64) {
        self.varint(field << 3 | FIXED_64);
        self.0.extend(value.to_le_bytes());
    }

    pub(super) fn bytes(&mut self, field: u64, value: &[u8]) {
        self.varint(field << 3 | DELIMITED);
        self.varint(value.len() as u64);
        self.0.extend_from_slice(value);
    }

    pub(super) fn text(&mut self, field: u64, value: &str) {
        self.bytes(field, value.as_bytes());
    }

    pub(super) fn optional(&mut self, field: u64, value: Option<&str>) {
        if let Some(value) = value {
            self.text(field, value);
        }
    }

    pub(super) fn message(&mut self, field: u64, write: impl FnOnce(&mut Writer)) {
        let mut inner = Writer::default();
        write(&mut inner);
        self.bytes(field, &inner.0);
    }

    /// A message whose only field is a text, such as an id.
    pub(super) fn wrapped(&mut self, field: u64, value: &str) {
        self.message(field, |wrapper| wrapper.text(1, value));
    }

    /// A `Label`, a `Parameter` or a `Variable`.
    pub(super) fn pair(&mut self, field: u64, key: &str, value: Option<&str>) {
        self.message(field, |pair| {
            pair.text(1, key);
            pair.optional(2, value);
        });
    }

    /// `Labels`, unless there are none.
    pub(super) fn labels<'a>(
        &mut self,
        field: u64,
        labels: impl Iterator<Item = (&'a str, Option<&'a str>)>,
    ) {
        let mut list = Writer::default();
        labels.for_each(|(key, value)| list.pair(1, key, value));
        if !list.0.is_empty() {
            self.bytes(field, &list.0);
        }
    }

    pub(super) fn finish(self) -> Arc<[u8]> {
        Arc::from(self.0)
    }
}

/// An entry of a map as [`Writer::labels`] takes it.
pub(super) fn label<'a>((key, value): (&'a String, &'a String)) -> (&'a str, Option<&'a str>) {
    (key, Some(value))
}
