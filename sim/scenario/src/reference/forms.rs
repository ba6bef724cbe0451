//! JSON schemas for the types that implement `Deserialize` by hand.

use crate::entry::{StepEntry, When};
use crate::masters::MastersEntry;
use crate::operator::OperatorEntry;
use crate::partition::PartitionEntry;
use crate::units::{Chance, Span, SpanRange, UNITS, show_duration};
use crate::*;
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Serialize, Serializer};
use serde_json::{Value, json};
use std::borrow::Cow;
use tepui_core::allocator::AgentOrder;

macro_rules! form {
    ($type:ty as $name:literal, |$types:pat_param| $schema:tt) => {
        impl JsonSchema for $type {
            fn schema_name() -> Cow<'static, str> {
                $name.into()
            }
            fn json_schema($types: &mut SchemaGenerator) -> Schema {
                json_schema!($schema)
            }
        }
    };
}

macro_rules! written_as {
    ($($type:ty => $entry:ty),*) => {$(
        impl JsonSchema for $type {
            fn schema_name() -> Cow<'static, str> {
                <$entry>::schema_name()
            }
            fn json_schema(types: &mut SchemaGenerator) -> Schema {
                <$entry>::json_schema(types)
            }
        }
    )*};
}

written_as!(Step => StepEntry, MastersStep => MastersEntry);
written_as!(OperatorStep => OperatorEntry, Partition => PartitionEntry);

// The schema includes the default of a key only if its type implements `Serialize`.
impl Serialize for Span {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&show_duration(self.0))
    }
}

impl Serialize for Agents {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_u32(self.count())
    }
}

/// A placeholder type for the schema of `at_most` and `at_least`.
pub(crate) struct Counts;

/// A placeholder type for the schema of `agent_order`.
pub(crate) struct Order;

/// The schema of a value that is one of `names`, written either as a string or as the only key of a
/// map.
fn named(names: &[&str], value: &Schema) -> Value {
    json!([
        { "enum": names },
        {
            "type": "object",
            "propertyNames": { "enum": names },
            "additionalProperties": value,
            "maxProperties": 1,
        },
    ])
}

form!(Span as "Duration", |_| {
    "description": "Numbers with units, such as `500ms`, `1.5s`, `1min30s`, `2h` or `1d`.",
    "type": "string",
    "pattern": format!("^ *([0-9.]+({}) *)+$", UNITS.map(|(name, _)| name).join("|")),
});

form!(SpanRange as "Range", |types| {
    "description": "One duration, or a minimum and a maximum, such as `[5s, 10s]`.",
    "anyOf": [types.subschema_for::<Span>(), types.subschema_for::<(Span, Span)>()],
});

form!(Chance as "Probability", |_| {
    "description": "A fraction, such as `0.01` or `1%`.",
    "anyOf": [
        { "type": "number", "minimum": 0, "maximum": 1 },
        { "type": "string", "pattern": "% *$" },
    ],
});

form!(Target as "Target", |types| {
    "description": format!("Nodes: {}.", target::FORMS),
    "anyOf": [{ "type": "string" }, types.subschema_for::<Vec<Target>>()],
});

form!(Settings as "Changes", |_| {
    "description": "Settings by name. The error for an unknown setting lists the valid ones.",
    "type": "object",
});

form!(Agents as "Agents", |types| {
    "description": "A number of identical agents, or a list of agent groups.",
    "anyOf": [{ "type": "integer", "minimum": 0 }, types.subschema_for::<Vec<AgentGroup>>()],
});

form!(Order as "AgentOrder", |_| {
    "description": "A placement policy.",
    "enum": Vec::from_iter(AgentOrder::all().map(String::from)),
});

form!(When as "Occurrence", |types| {
    "description": "An event, with an optional count. With a count, `task-running` refers to the \
                    tasks that run at the same time.",
    "anyOf": named(OCCURRENCES, &types.subschema_for::<u64>()),
});

form!(Eventually as "Goal", |types| {
    "description": "A goal that the cluster must reach, optionally with its own time limit.",
    "anyOf": named(GOALS, &types.subschema_for::<Within>()),
});

form!(Counts as "Counts", |types| {
    "description": "Bounds on the counters of the whole run.",
    "type": "object",
    "properties": Value::from_iter(COUNTS.iter().map(|name| {
        let mut forms = vec![types.subschema_for::<u64>()];
        forms.extend(name.ends_with("_ms").then(|| types.subschema_for::<Span>()));
        (*name, json!({ "description": meaning(name), "anyOf": forms }))
    })),
    "additionalProperties": false,
});

/// The description of a counter, taken from the comment above its name in `COUNTS`.
fn meaning(count: &str) -> &'static str {
    let lines = Vec::from_iter(include_str!("../expect.rs").lines().map(str::trim));
    let pair = lines
        .windows(2)
        .find(|two| two[1] == format!("\"{count}\","));
    let comment = pair.and_then(|two| two[0].strip_prefix("// "));
    comment.unwrap_or_else(|| panic!("the count `{count}` needs a comment"))
}
