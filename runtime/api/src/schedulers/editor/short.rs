//! Connects the form's fields, most of which point into a definition's long form, with short keys
//! such as `image` and `port`.

use super::Filled;
use super::field::{Field, Kind};
use crate::schedulers::Api;
use crate::schedulers::pods::is_pod;
use serde_json::Value;
use tepui_formats::short;

/// The image's short key.
const IMAGE: Field = Field {
    name: "short-image",
    label: "",
    hint: "",
    pointer: "/image",
    kind: Kind::Text,
};

/// The definition in its long form. An invalid one stays as it is, and the preview shows its error.
pub(super) fn expanded(api: Api, definition: &Value) -> Value {
    let kind = match api {
        Api::Marathon if is_pod(definition) => short::Kind::Pod,
        Api::Marathon => short::Kind::App,
        Api::Chronos => short::Kind::Job,
    };
    let long = short::expand(kind, definition);
    if long.errors().next().is_some() || !long.ignored.is_empty() {
        return definition.clone();
    }
    long.definition
}

/// Whether the field's value is at its pointer in the definition as the user wrote it.
fn is_direct(field: &Field, definition: &Value, long: &Value) -> bool {
    let key = field.top_key();
    let own = &definition[key];
    match field.kind {
        Kind::Volumes => true,
        _ if *own == long[key] => true,
        Kind::Text | Kind::Number if field.pointer[1..] == *key => !own.is_null(),
        Kind::Map => own.is_object(),
        _ => false,
    }
}

pub(super) fn read(field: &Field, definition: &Value, long: &Value) -> String {
    if field.name == "image" && definition.get("image").is_some() {
        return IMAGE.read(definition);
    }
    // A one-line field cannot show the long form of a key such as `publish`.
    let is_nested = |value: &Value| value.is_array() || value.is_object();
    if matches!(field.kind, Kind::Text) && definition.pointer(field.pointer).is_some_and(is_nested)
    {
        return String::new();
    }
    match is_direct(field, definition, long) {
        true => field.read(definition),
        false => field.read(long),
    }
}

/// Writes an edit into the definition. Its short keys stay, unless one of them would contradict the
/// edit.
pub(super) fn write(edit: &Filled, definition: &mut Value, api: Api) {
    let long = expanded(api, definition);
    // A first image gets the short key. The long form would choose Docker Engine or Mesos'
    // conventions, and no `port` could go with it.
    let is_short = definition.get("image").is_some() || long.pointer(edit.field.pointer).is_none();
    if edit.field.name == "image" && is_short {
        return IMAGE.write(definition, &edit.value);
    }
    if !is_direct(edit.field, definition, &long) {
        *definition = long;
    }
    edit.field.write(definition, &edit.value);
}
