//! An editor that shows a definition both as a form and as JSON. The user can edit either.
//!
//! The JSON is authoritative. The form submits each field together with its original value, and
//! only the fields that changed are written into the JSON. Keys that have no form field are
//! therefore never lost.

mod field;
mod forms;
mod volumes;

pub use field::Field;

use super::Api;
use super::pods::is_pod;
use crate::answer::Parameters;
use serde::Serialize;
use serde_json::{Value, json};

/// A form field of the editor, with the value that is displayed in it.
#[derive(Clone, Debug, Serialize)]
pub struct Filled {
    #[serde(flatten)]
    pub field: &'static Field,
    pub value: String,
    /// The field's value according to the JSON. A submitted value that differs from it is an edit.
    pub was: String,
}

impl Filled {
    pub fn is(&self, choice: &str) -> bool {
        self.value == choice
    }
}

/// The editor's state: the form and the JSON.
#[derive(Clone, Debug, Serialize)]
pub struct Editor {
    pub fields: Vec<Filled>,
    /// The definition that is being edited, as JSON text.
    pub text: String,
    /// The parsed definition, or an error if `text` is not a JSON object.
    #[serde(skip)]
    pub definition: Result<Value, String>,
}

/// Whether a value is equivalent to an absent one.
pub(super) fn is_empty(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::String(text) => text.is_empty(),
        Value::Array(items) => items.is_empty(),
        Value::Object(keys) => keys.is_empty(),
        _ => false,
    }
}

/// Formats the JSON with the form's keys first, in the form's order. The other keys are mostly
/// defaults.
fn in_order(api: Api, definition: &Value) -> String {
    let place = |key: &str| {
        let is_own = |field: &Field| field.pointer.split('/').nth(1) == Some(key);
        forms::of(api, is_pod(definition))
            .position(is_own)
            .unwrap_or(usize::MAX)
    };
    let mut keys: Vec<_> = definition.as_object().into_iter().flatten().collect();
    keys.sort_by_cached_key(|(key, _)| place(key));
    let entries = keys
        .into_iter()
        .map(|(key, value)| format!("\n{}: {value:#}", json!(key)).replace('\n', "\n  "));
    format!("{{{}\n}}", entries.collect::<Vec<_>>().join(","))
}

impl Editor {
    /// Creates an editor for a new app or job.
    pub fn blank(api: Api) -> Editor {
        let definition = match api {
            Api::Marathon => json!({ "instances": 1, "cpus": 0.1, "mem": 128 }),
            Api::Chronos => json!({ "cpus": 0.1, "mem": 128 }),
        };
        Editor::of(api, definition)
    }

    pub fn of(api: Api, definition: Value) -> Editor {
        let fields = forms::of(api, is_pod(&definition)).map(|field| Filled {
            field,
            value: field.read(&definition),
            was: field.read(&definition),
        });
        Editor {
            fields: fields.collect(),
            text: in_order(api, &definition),
            definition: Ok(definition),
        }
    }

    /// Restores the editor from a submitted form.
    pub fn sent(api: Api, form: &Parameters) -> Editor {
        // Browsers submit line endings as CR LF.
        let text = |name: &str| form.get(name).replace("\r\n", "\n");
        let parsed = serde_json::from_str(form.get("definition"));
        // Keep showing the pod form while the JSON has a syntax error.
        let has_containers = |_| form.get("definition").contains("\"containers\"");
        let fields =
            forms::of(api, parsed.as_ref().map_or_else(has_containers, is_pod)).map(|field| {
                Filled {
                    field,
                    value: text(field.name),
                    was: text(&format!("was-{}", field.name)),
                }
            });
        let error = match parsed {
            Ok(mut definition @ Value::Object(_)) => {
                for changed in fields.filter(|one| one.value != one.was) {
                    changed.field.write(&mut definition, &changed.value);
                }
                return Editor::of(api, definition);
            }
            Ok(_) => "The JSON must be an object.".to_string(),
            Err(error) => format!("The JSON is invalid: {error}."),
        };
        Editor {
            fields: fields.collect(),
            text: text("definition"),
            definition: Err(error),
        }
    }
}
