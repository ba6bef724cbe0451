//! Decodes JSON into a message, in one pass and without a tree in between.

use super::scalar::{BASE64, Number, is_number, parse_number};
use crate::limits::Budget;
use crate::reflect::{self, Field, FieldInfo, Kind, Label, Message, Read, Reflect, Scalar};
use base64::Engine as _;
use serde::de::{DeserializeSeed, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde_json::Deserializer;
use std::cell::RefCell;
use std::fmt;
use thiserror::Error;

/// How many missing fields an error lists at most.
const MISSING_NAMED_MAX: usize = 16;

/// How many bytes of the request's body an error quotes at most.
const QUOTED_BYTES_MAX: usize = 256;

/// Why a body is not a valid message. The error messages are the same as in Mesos.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum JsonError {
    /// The body is not JSON.
    #[error("Failed to parse body into JSON: {0}")]
    Syntax(String),
    /// The body is valid JSON, but does not match the message type.
    #[error("Failed to convert JSON into {name} protobuf: {problem}")]
    Convert {
        /// The name of the message.
        name: &'static str,
        /// What is wrong.
        problem: String,
    },
}

/// Decodes a message.
///
/// # Errors
/// If the bytes are not JSON, a field has the wrong type, or a required field is missing.
pub fn decode<M: Message>(bytes: &[u8]) -> Result<M, JsonError> {
    let mut message = M::default();
    read_one(&mut message, bytes)?;
    Ok(message)
}

/// Decodes an array of messages.
///
/// # Errors
/// See [`decode`].
pub fn decode_list<M: Message>(bytes: &[u8]) -> Result<Vec<M>, JsonError> {
    let mut messages: Vec<M> = Vec::new();
    read_list(&mut messages, M::NAME, bytes)?;
    Ok(messages)
}

// `read_one` and its counterpart for lists are not generic, so that the parser is compiled only
// once.
fn read_one(message: &mut dyn Reflect, bytes: &[u8]) -> Result<(), JsonError> {
    let context = &Context::default();
    let name = message.name();
    read(Root { message, context }, context, bytes, name)?;
    check_missing(message)
}

fn read_list(messages: &mut dyn Field, name: &'static str, bytes: &[u8]) -> Result<(), JsonError> {
    let context = &Context::default();
    read(List { messages, context }, context, bytes, name)?;
    let mut outcome = Ok(());
    messages.each(&mut |_, value| {
        if let (Ok(()), Read::Message(message)) = (&outcome, value) {
            outcome = check_missing(message);
        }
    });
    outcome
}

fn check_missing(message: &dyn Reflect) -> Result<(), JsonError> {
    if reflect::is_complete(message) {
        return Ok(());
    }
    let missing = reflect::missing(message, MISSING_NAMED_MAX);
    Err(JsonError::Convert {
        name: message.name(),
        problem: format!("Missing required fields: {}", missing.join(", ")),
    })
}

/// The state that all parts of one decoding share.
#[derive(Default)]
struct Context {
    budget: RefCell<Budget>,
    /// What is wrong with a field. The message is stored here, because serde would add a position
    /// to it, and Mesos' messages contain none.
    problem: RefCell<Option<String>>,
}

impl Context {
    fn problem<E: serde::de::Error>(&self, text: String) -> E {
        let error = E::custom(&text);
        *self.problem.borrow_mut() = Some(text);
        error
    }

    fn unexpected<E: serde::de::Error>(&self, what: &str, info: &FieldInfo) -> E {
        self.problem(format!(
            "Not expecting a JSON {what} for field '{}'",
            info.name
        ))
    }

    fn spend<E: serde::de::Error>(&self, bytes: usize) -> Result<(), E> {
        match self.budget.borrow_mut().spend(bytes) {
            true => Ok(()),
            false => Err(self.problem("The message would need too much memory".to_owned())),
        }
    }
}

fn read<'a>(
    seed: impl DeserializeSeed<'a, Value = ()>,
    context: &Context,
    bytes: &'a [u8],
    name: &'static str,
) -> Result<(), JsonError> {
    let mut deserializer = Deserializer::from_slice(bytes);
    let outcome = seed.deserialize(&mut deserializer);
    let problem = context.problem.borrow_mut().take();
    match (outcome, problem) {
        (Ok(()), _) => deserializer.end().map_err(|_| {
            let text = "Parsed JSON included non-whitespace trailing characters";
            JsonError::Syntax(text.to_owned())
        }),
        (Err(_), Some(problem)) => match serde_json::from_slice::<IgnoredAny>(bytes) {
            // A syntax error takes precedence over an invalid field.
            Err(error) => Err(syntax(&error, bytes)),
            Ok(_) => Err(JsonError::Convert { name, problem }),
        },
        (Err(error), None) => Err(syntax(&error, bytes)),
    }
}

fn syntax(error: &serde_json::Error, bytes: &[u8]) -> JsonError {
    let line = error.line().max(1);
    let column = error.column().max(1);
    let text = bytes.split(|byte| *byte == b'\n').nth(line - 1);
    let near = match (error.is_eof(), text) {
        (false, Some(text)) => text.get(column - 1..).unwrap_or_default(),
        _ => &[],
    };
    let near = String::from_utf8_lossy(&near[..near.len().min(QUOTED_BYTES_MAX)]).into_owned();
    JsonError::Syntax(format!("syntax error at line {line} near: {near}"))
}

/// Decodes the top-level JSON value of a body into the single message `message`.
struct Root<'a> {
    message: &'a mut dyn Reflect,
    context: &'a Context,
}

/// Decodes a JSON body that consists of an array of messages.
struct List<'a> {
    messages: &'a mut dyn Field,
    context: &'a Context,
}

macro_rules! not_a {
    ($text:literal) => {
        fn visit_unit<E: serde::de::Error>(self) -> Result<(), E> {
            Err(self.context.problem($text.to_owned()))
        }

        fn visit_bool<E: serde::de::Error>(self, _: bool) -> Result<(), E> {
            self.visit_unit()
        }

        fn visit_i64<E: serde::de::Error>(self, _: i64) -> Result<(), E> {
            self.visit_unit()
        }

        fn visit_u64<E: serde::de::Error>(self, _: u64) -> Result<(), E> {
            self.visit_unit()
        }

        fn visit_f64<E: serde::de::Error>(self, _: f64) -> Result<(), E> {
            self.visit_unit()
        }

        fn visit_str<E: serde::de::Error>(self, _: &str) -> Result<(), E> {
            self.visit_unit()
        }
    };
}

impl<'de> DeserializeSeed<'de> for Root<'_> {
    type Value = ();

    fn deserialize<D: serde::Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Root<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    not_a!("Expecting a JSON object");

    fn visit_seq<A: SeqAccess<'de>>(self, _: A) -> Result<(), A::Error> {
        self.visit_unit()
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<(), A::Error> {
        fill(self.message, map, self.context)
    }
}

impl<'de> DeserializeSeed<'de> for List<'_> {
    type Value = ();

    fn deserialize<D: serde::Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for List<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an array")
    }

    not_a!("Expecting a JSON array");

    fn visit_map<A: MapAccess<'de>>(self, _: A) -> Result<(), A::Error> {
        self.visit_unit()
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<(), A::Error> {
        let List { messages, context } = self;
        loop {
            let element = Element(List { messages, context });
            if list.next_element_seed(element)?.is_none() {
                return Ok(());
            }
        }
    }
}

/// The next message of a list. It is added only if the array has another element.
struct Element<'a>(List<'a>);

impl<'de> DeserializeSeed<'de> for Element<'_> {
    type Value = ();

    fn deserialize<D: serde::Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        let List { messages, context } = self.0;
        let (message, size) = messages.message("").expect("the list is one of messages");
        context.spend(size)?;
        Root { message, context }.deserialize(deserializer)
    }
}

/// Fills a message from a JSON object.
fn fill<'de, A: MapAccess<'de>>(
    message: &mut dyn Reflect,
    mut map: A,
    context: &Context,
) -> Result<(), A::Error> {
    while let Some(info) = map.next_key_seed(Name(message.fields()))? {
        let field = info.and_then(|info| Some((message.field_mut(info.number)?, info)));
        let Some((field, info)) = field else {
            map.next_value::<IgnoredAny>()?;
            continue;
        };
        // Clear the field first, so that the last value wins if its name occurs twice.
        field.clear();
        map.next_value_seed(Value {
            field,
            info,
            key: None,
            context,
        })?;
    }
    Ok(())
}

/// Reads the name of a field, and finds the field in this list.
struct Name(&'static [FieldInfo]);

impl<'de> DeserializeSeed<'de> for Name {
    type Value = Option<&'static FieldInfo>;

    fn deserialize<D: serde::Deserializer<'de>>(
        self,
        deserializer: D,
    ) -> Result<Self::Value, D::Error> {
        deserializer.deserialize_str(self)
    }
}

impl Visitor<'_> for Name {
    type Value = Option<&'static FieldInfo>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a name")
    }

    fn visit_str<E: serde::de::Error>(self, name: &str) -> Result<Self::Value, E> {
        Ok(self.0.iter().find(|info| info.name == name))
    }
}

/// Decodes a JSON value into one field of a message.
struct Value<'a> {
    field: &'a mut dyn Field,
    info: &'a FieldInfo,
    /// The key, if the value belongs to one entry of a map. `None` for the map itself and for all
    /// other fields.
    key: Option<&'a str>,
    context: &'a Context,
}

impl<'de> DeserializeSeed<'de> for Value<'_> {
    type Value = ();

    fn deserialize<D: serde::Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Value<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "a value of field '{}'", self.info.name)
    }

    fn visit_unit<E: serde::de::Error>(self) -> Result<(), E> {
        Ok(())
    }

    fn visit_bool<E: serde::de::Error>(self, value: bool) -> Result<(), E> {
        match self.scalar_kind() {
            Some(Kind::Bool) => self.put(Scalar::Bool(value)),
            _ => Err(self.context.unexpected("boolean", self.info)),
        }
    }

    fn visit_i64<E: serde::de::Error>(self, value: i64) -> Result<(), E> {
        self.number(Number::Whole(i128::from(value)))
    }

    fn visit_u64<E: serde::de::Error>(self, value: u64) -> Result<(), E> {
        self.number(Number::Whole(i128::from(value)))
    }

    fn visit_f64<E: serde::de::Error>(self, value: f64) -> Result<(), E> {
        self.number(Number::Double(value))
    }

    fn visit_str<E: serde::de::Error>(self, text: &str) -> Result<(), E> {
        let Some(kind) = self.scalar_kind() else {
            return Err(self.context.unexpected("string", self.info));
        };
        match kind {
            Kind::Str => self.put(Scalar::Str(text)),
            Kind::Bytes => self.bytes(text),
            Kind::Enumeration(all) => match all.iter().find(|(name, _)| *name == text) {
                Some((_, number)) => self.put(Scalar::Enumeration(*number)),
                None if self.info.label == Label::Required => {
                    let problem = format!("Failed to find enum for '{text}'");
                    Err(self.context.problem(problem))
                }
                None => Ok(()),
            },
            Kind::Bool => match text.trim() {
                "true" => self.put(Scalar::Bool(true)),
                "false" => self.put(Scalar::Bool(false)),
                _ => Err(self.unreadable(text, "boolean")),
            },
            _ => match parse_number(text.trim(), kind) {
                Some(number) => self.number(number),
                None => Err(self.unreadable(text, "number")),
            },
        }
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<(), A::Error> {
        let many = matches!(self.info.label, Label::Repeated | Label::Map);
        if !many || self.key.is_some() {
            return Err(self.context.unexpected("array", self.info));
        }
        loop {
            let value = Value {
                field: &mut *self.field,
                info: self.info,
                key: None,
                context: self.context,
            };
            if list.next_element_seed(value)?.is_none() {
                return Ok(());
            }
        }
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<(), A::Error> {
        if self.info.label == Label::Map && self.key.is_none() {
            while let Some(key) = map.next_key::<String>()? {
                self.context.spend(key.len())?;
                self.field.remove(&key);
                map.next_value_seed(Value {
                    field: &mut *self.field,
                    info: self.info,
                    key: Some(&key),
                    context: self.context,
                })?;
            }
            return Ok(());
        }
        match self.field.message(self.key.unwrap_or_default()) {
            Some((message, size)) => {
                self.context.spend(size)?;
                fill(message, map, self.context)
            }
            None => Err(self.context.unexpected("object", self.info)),
        }
    }
}

impl Value<'_> {
    /// Which kind of scalar this value may be. `None` if the value must be a message or a whole
    /// map.
    fn scalar_kind(&self) -> Option<Kind> {
        match (self.info.label, self.key, self.info.kind) {
            (_, _, Kind::Message) | (Label::Map, None, _) => None,
            (_, _, kind) => Some(kind),
        }
    }

    fn put<E: serde::de::Error>(self, scalar: Scalar<'_>) -> Result<(), E> {
        self.field.put(self.key.unwrap_or_default(), scalar);
        Ok(())
    }

    fn unreadable<E: serde::de::Error>(&self, text: &str, what: &str) -> E {
        let name = self.info.name;
        let problem = format!("Failed to parse '{text}' as a JSON {what} for field '{name}'");
        self.context.problem(problem)
    }

    fn number<E: serde::de::Error>(self, number: Number) -> Result<(), E> {
        let Some(kind) = self.scalar_kind().filter(|kind| is_number(*kind)) else {
            return Err(self.context.unexpected("number", self.info));
        };
        match number.of_kind(kind) {
            Some(scalar) => self.put(scalar),
            None => {
                let name = self.info.name;
                let problem = format!("Number {number} is out of range for field '{name}'");
                Err(self.context.problem(problem))
            }
        }
    }

    fn bytes<E: serde::de::Error>(self, text: &str) -> Result<(), E> {
        match BASE64.decode(text) {
            Ok(bytes) => self.put(Scalar::Bytes(&bytes)),
            Err(error) => {
                let name = self.info.name;
                let problem = format!("Failed to base64 decode bytes field '{name}': {error}");
                Err(self.context.problem(problem))
            }
        }
    }
}
