use crate::wire::{VERSION, decode, decode_exact, encode, encoded_len};
use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;
use proptest::collection::{btree_map, vec};
use proptest::option;
use proptest::prelude::*;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Nothing;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct One(u32);

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Two(i64, String);

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
enum Choice {
    Unit,
    One(Two),
    Two(One, Option<bool>),
    Named { nothing: Nothing, text: String },
}

type Signed = (i8, i16, i32, i64, i128);
type Unsigned = (u8, u16, u32, u64, u128);

/// All kinds of data that serde distinguishes.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct All {
    signed: Signed,
    unsigned: Unsigned,
    floats: (f32, f64),
    letter: char,
    #[serde(with = "crate::wire::bytes")]
    bytes: Vec<u8>,
    choices: Vec<Choice>,
    map: BTreeMap<String, Option<Option<Choice>>>,
    result: Result<One, Nothing>,
    inner: Option<Box<All>>,
    unit: (),
}

fn choices() -> impl Strategy<Value = Choice> {
    prop_oneof![
        Just(Choice::Unit),
        any::<(i64, String)>().prop_map(|(x, text)| Choice::One(Two(x, text))),
        any::<(u32, Option<bool>)>().prop_map(|(x, y)| Choice::Two(One(x), y)),
        "[a-z]{0,200}".prop_map(|text| Choice::Named {
            nothing: Nothing,
            text
        }),
    ]
}

fn flat() -> impl Strategy<Value = All> {
    (
        any::<(Signed, Unsigned, (f32, f64), char, Vec<u8>)>(),
        vec(choices(), 0..4),
        btree_map(".{0,3}", option::of(option::of(choices())), 0..3),
        option::of(any::<u32>()),
    )
        .prop_map(|(plain, choices, map, one)| All {
            signed: plain.0,
            unsigned: plain.1,
            floats: plain.2,
            letter: plain.3,
            bytes: plain.4,
            choices,
            map,
            result: one.map(One).ok_or(Nothing),
            inner: None,
            unit: (),
        })
}

fn all() -> impl Strategy<Value = All> {
    flat().prop_recursive(3, 3, 1, |inner| {
        (flat(), inner).prop_map(|(outer, inner)| All {
            inner: Some(Box::new(inner)),
            ..outer
        })
    })
}

/// Types as an older build defines them. The tests compare them with the same types in a newer
/// build.
mod old {
    use super::*;

    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    pub struct Part {
        pub x: u32,
    }

    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    pub enum Message {
        Parts { first: Part, rest: Vec<Part> },
        One(Part),
    }
}

mod new {
    use super::*;

    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    pub struct Part {
        pub x: u32,
        #[serde(default)]
        pub text: String,
        #[serde(default)]
        pub inner: Option<Box<Part>>,
    }

    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    pub enum Message {
        Parts {
            first: Part,
            rest: Vec<Part>,
            #[serde(default)]
            more: Vec<Part>,
            #[serde(default)]
            most: u64,
        },
        One(Part),
    }
}

fn parts() -> impl Strategy<Value = new::Part> {
    let flat = any::<(u32, String)>().prop_map(|(x, text)| new::Part {
        x,
        text,
        inner: None,
    });
    flat.prop_recursive(2, 2, 1, |inner| {
        (any::<u32>(), inner).prop_map(|(x, inner)| new::Part {
            x,
            text: String::new(),
            inner: Some(Box::new(inner)),
        })
    })
}

fn messages() -> impl Strategy<Value = new::Message> {
    let many = (
        parts(),
        vec(parts(), 0..4),
        vec(parts(), 0..4),
        any::<u64>(),
    );
    prop_oneof![
        parts().prop_map(new::Message::One),
        many.prop_map(|(first, rest, more, most)| new::Message::Parts {
            first,
            rest,
            more,
            most
        }),
    ]
}

/// Converts a message to what an older build would decode from it, by dropping the parts that the
/// older build does not know.
fn older(message: &new::Message) -> old::Message {
    let part = |part: &new::Part| old::Part { x: part.x };
    match message {
        new::Message::Parts { first, rest, .. } => old::Message::Parts {
            first: part(first),
            rest: rest.iter().map(part).collect(),
        },
        new::Message::One(one) => old::Message::One(part(one)),
    }
}

/// The value that a newer build is expected to decode from a message that an older build wrote.
fn newer(message: &old::Message) -> new::Message {
    let part = |part: &old::Part| new::Part {
        x: part.x,
        text: String::new(),
        inner: None,
    };
    match message {
        old::Message::Parts { first, rest } => new::Message::Parts {
            first: part(first),
            rest: rest.iter().map(part).collect(),
            more: Vec::new(),
            most: 0,
        },
        old::Message::One(one) => new::Message::One(part(one)),
    }
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..Default::default() })]

    #[test]
    fn all_kinds_of_data_are_read_back(all in all()) {
        let bytes = encode(&all);
        prop_assert_eq!(encoded_len(&all), bytes.len() - 2);
        prop_assert_eq!(decode_exact::<All>(&bytes), Ok(all));
    }

    #[test]
    fn every_cut_is_refused(all in flat()) {
        let bytes = encode(&all);
        for end in 0..bytes.len() {
            prop_assert!(decode::<All>(&bytes[..end]).is_err(), "cut at {}", end);
        }
    }

    #[test]
    fn no_bytes_panic(
        all in flat(),
        changes in vec(any::<(prop::sample::Index, u8)>(), 1..4),
        noise in any::<Vec<u8>>(),
    ) {
        let mut bytes = encode(&all);
        for (at, byte) in changes {
            // Do not damage the first two bytes. They contain the version, and with an invalid
            // version the rest would not be decoded.
            let at = 2 + at.index(bytes.len() - 2);
            bytes[at] = byte;
        }
        let _ = decode::<All>(&bytes);
        let noise = [&VERSION.to_le_bytes()[..], &noise].concat();
        let _ = decode::<All>(&noise);
        let _ = decode::<new::Message>(&noise);
    }

    #[test]
    fn an_older_and_a_newer_build_read_each_other(message in messages()) {
        let old = older(&message);
        prop_assert_eq!(decode::<old::Message>(&encode(&message)), Ok(old.clone()));
        prop_assert_eq!(decode::<new::Message>(&encode(&old)), Ok(newer(&old)));
    }
}
