//! How the values of [plain keys](crate::plain) look in Marathon's JSON.

use super::read::Field;
use super::write::{Number, Object};
use crate::plain::Key;
use alloc::string::String;
use core::convert::identity;
use core::time::Duration;
use tepui_core::resources::Scalar;

pub(crate) trait Plain {
    /// Takes the value of `field`, unless it is missing or invalid.
    fn read(&mut self, field: &Field<'_>);

    fn write(&self, json: &mut Object<'_>, key: &'static str);
}

macro_rules! plain {
    ($($type:ty: $read:expr, $write:expr;)+) => {$(
        impl Plain for $type {
            fn read(&mut self, field: &Field<'_>) {
                let read: fn(&Field<'_>) -> Option<$type> = $read;
                if let Some(value) = read(field) {
                    *self = value;
                }
            }

            fn write(&self, json: &mut Object<'_>, key: &'static str) {
                json.put(key, $write(self));
            }
        }
    )+};
}

plain! {
    bool: |field| field.flag(), identity;
    u32: |field| field.count(), identity;
    String: |field| field.string(), identity;
    Option<String>: |field| field.string().map(Some), identity;
    Scalar: |field| field.amount(), |amount: &Scalar| Number(amount.to_f64());
    Duration: |field| field.seconds(), |time: &Duration| Number::seconds(*time);
    Option<Duration>: |field| field.seconds().map(Some),
        |time: &Option<Duration>| time.map(Number::seconds);
}

impl Field<'_> {
    /// Reads these keys of this object into `all`.
    pub(crate) fn read_into<T>(&self, keys: &[Key<T, dyn Plain>], all: &mut T) {
        for key in keys {
            (key.get_mut)(all).read(&self.at(key.name));
        }
    }
}

impl Object<'_> {
    /// Writes these keys of `all`.
    pub(crate) fn put_all<T>(&mut self, keys: &[Key<T, dyn Plain>], all: &T) {
        for key in keys {
            (key.get)(all).write(self, key.name);
        }
    }
}
