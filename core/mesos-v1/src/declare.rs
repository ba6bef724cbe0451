//! How a message is declared: once, with its names and numbers.
//!
//! ```text
//! message! {
//!     Filters {
//!         optional refuse_seconds: f64 = 1 [F64(5.0)];
//!     }
//! }
//! enumeration! {
//!     Source {
//!         Master = 0 => "SOURCE_MASTER",
//!     }
//! }
//! ```
//!
//! A field is `required`, `optional`, `repeated` or a `map` whose keys are strings. The value in
//! brackets is the field's default, which JSON prints if the field is absent. JSON prints the
//! fields in the order of their declaration.
//!
//! There are hundreds of messages, so each function in these macros is compiled hundreds of times.
//! Anything that can be written once with `Reflect` belongs into `reflect.rs`. Functions that are
//! derived or `#[inline]` become machine code only where they are called.

/// Declares messages of the API: the struct, and [`Reflect`](super::reflect::Reflect), through
/// which both codecs read and write it.
macro_rules! message {
    ($(
        $(#[$meta:meta])*
        $name:ident {
            $(
                $label:ident $field:ident: $($kind:ident)::+ $(<$inner:ty>)?
                    = $number:literal $([$default:expr])?;
            )*
        }
    )*) => { $(
        #[doc = concat!("Mesos' message `", stringify!($name), "`.")]
        #[doc = ""]
        $(#[$meta])*
        #[derive(Clone, Default, PartialEq)]
        pub struct $name {
            $(
                #[doc = concat!("Field ", $number, ", ", stringify!($label), ".")]
                pub $field: field_type!($label value_type!($($kind)::+ $(<$inner>)?)),
            )*
        }

        impl core::fmt::Debug for $name {
            #[inline]
            fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
                <dyn $crate::reflect::Reflect as core::fmt::Debug>::fmt(self, f)
            }
        }

        impl $crate::reflect::Reflect for $name {
            fn name(&self) -> &'static str {
                stringify!($name)
            }

            fn fields(&self) -> &'static [$crate::reflect::FieldInfo] {
                const FIELDS: &[$crate::reflect::FieldInfo] = &[$(
                    $crate::reflect::FieldInfo {
                        name: $crate::reflect::plain_name(stringify!($field)),
                        number: $number,
                        label: field_label!($label),
                        kind: <value_type!($($kind)::+ $(<$inner>)?) as $crate::reflect::Single>
                            ::KIND,
                        default: field_default!($($default)?),
                    }
                ),*];
                const _: () = assert!(FIELDS.len() <= 64, "`present` has one bit for each field");
                FIELDS
            }

            fn present(&self) -> u64 {
                let fields: &[bool] = &[$( !$crate::reflect::Field::is_absent(&self.$field) ),*];
                $crate::reflect::bits(fields)
            }

            fn has_required(&self) -> bool {
                true $( && is_satisfied!($label self.$field) )*
            }

            fn field(&self, number: u32) -> Option<&dyn $crate::reflect::Field> {
                match number {
                    $( $number => Some(&self.$field), )*
                    _ => None,
                }
            }

            fn field_mut(
                &mut self,
                number: u32,
            ) -> Option<&mut dyn $crate::reflect::Field> {
                match number {
                    $( $number => Some(&mut self.$field), )*
                    _ => None,
                }
            }
        }

        impl $crate::reflect::Single for $name {
            const KIND: $crate::reflect::Kind = $crate::reflect::Kind::Message;

            #[inline]
            fn read(&self) -> $crate::reflect::Read<'_> {
                $crate::reflect::Read::Message(self)
            }

            #[inline]
            fn blank() -> Option<Self> {
                Some(Self::default())
            }

            #[inline]
            fn as_message(&mut self) -> Option<&mut dyn $crate::reflect::Reflect> {
                Some(self)
            }
        }

        impl $crate::reflect::Message for $name {
            const NAME: &'static str = stringify!($name);
        }
    )* };
}

/// Declares an enumeration of the API: variants, numbers and names.
macro_rules! enumeration {
    (
        $(#[$meta:meta])*
        $name:ident { $( $variant:ident = $number:literal => $text:literal, )* }
    ) => {
        #[doc = concat!("Mesos' enumeration `", stringify!($name), "`.")]
        $(#[$meta])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[repr(i32)]
        pub enum $name {
            $(
                #[doc = concat!("`", $text, "`")]
                $variant = $number,
            )*
        }

        impl $name {
            /// The name and the number of each variant, in the order in which the variants are
            /// declared.
            pub const ALL: &'static [(&'static str, i32)] = &[$( ($text, $number), )*];

            /// The variant with this number.
            #[must_use]
            pub const fn from_number(number: i32) -> Option<Self> {
                match number {
                    $( $number => Some(Self::$variant), )*
                    _ => None,
                }
            }

            /// The variant's name in Mesos.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self {
                    $( Self::$variant => $text, )*
                }
            }
        }

        impl $crate::reflect::Single for $name {
            const KIND: $crate::reflect::Kind =
                $crate::reflect::Kind::Enumeration(Self::ALL);

            fn from_scalar(scalar: $crate::reflect::Scalar<'_>) -> Option<Self> {
                match scalar {
                    $crate::reflect::Scalar::Enumeration(number) => {
                        Self::from_number(number)
                    }
                    _ => None,
                }
            }

            fn read(&self) -> $crate::reflect::Read<'_> {
                $crate::reflect::Read::Enumeration(self.name(), *self as i32)
            }
        }
    };
}

/// Resolves the types of `alloc`, so that no module of messages has to import them.
macro_rules! value_type {
    (String) => { alloc::string::String };
    (Vec<$byte:ty>) => { alloc::vec::Vec<$byte> };
    (Box<$message:ty>) => { alloc::boxed::Box<$message> };
    ($other:ty) => { $other };
}

macro_rules! field_type {
    (optional $kind:ty) => { Option<$kind> };
    (required $kind:ty) => { Option<$kind> };
    (repeated $kind:ty) => { alloc::vec::Vec<$kind> };
    (map $kind:ty) => { alloc::collections::BTreeMap<alloc::string::String, $kind> };
}

macro_rules! field_label {
    (optional) => {
        $crate::reflect::Label::Optional
    };
    (required) => {
        $crate::reflect::Label::Required
    };
    (repeated) => {
        $crate::reflect::Label::Repeated
    };
    (map) => {
        $crate::reflect::Label::Map
    };
}

macro_rules! is_satisfied {
    (required $field:expr) => {
        $field.is_some()
    };
    ($label:ident $field:expr) => {
        true
    };
}

macro_rules! field_default {
    () => {
        None
    };
    ($default:expr) => {{
        #[allow(unused_imports)]
        use $crate::reflect::FieldDefault::*;
        Some($default)
    }};
}
