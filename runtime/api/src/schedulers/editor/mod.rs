//! An editor that shows a definition both as a form and as text. The user can edit either.
//!
//! The text, which is YAML or JSON, is authoritative. The form submits each field together with its
//! original value, and only the fields that changed are written into the text. Keys that have no
//! form field are therefore never lost.

mod field;
mod forms;
mod merge;
mod short;
mod volumes;
mod yaml;

pub use field::Field;

use super::Api;
use super::pods::is_pod;
use crate::answer::Parameters;
use crate::text::symbol;
use serde::Serialize;
use serde_json::{Value, json};

/// The settings of apps and pods whose defaults depend on others, such as `volumes`.
const DEPENDENT_SETTINGS: [&[&str]; 6] = [
    &["upgradeStrategy", "minimumHealthCapacity"],
    &["upgradeStrategy", "maximumOverCapacity"],
    &["unreachableStrategy"],
    &["scheduling", "upgrade", "minimumHealthCapacity"],
    &["scheduling", "upgrade", "maximumOverCapacity"],
    &["scheduling", "unreachableStrategy"],
];

/// A form field of the editor, with the value that is displayed in it.
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[cfg_attr(test, schemars(rename = "EditorField"))]
pub struct Filled {
    #[serde(flatten)]
    pub field: &'static Field,
    pub value: String,
    /// The field's value according to the text. A submitted value that differs from it is an edit.
    pub was: String,
}

impl Filled {
    pub fn is(&self, choice: &str) -> bool {
        self.value == choice
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Syntax {
    Json,
    Yaml,
}

/// What an editor is for.
#[derive(Clone, Copy, Debug)]
pub struct Subject {
    pub api: Api,
    /// Whether the app or job is being created. Only then does the form have fields for short keys.
    pub is_new: bool,
}

/// The editor's state: the form and the text.
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Editor {
    pub fields: Vec<Filled>,
    /// The definition that is being edited.
    pub text: String,
    #[serde(skip)]
    pub syntax: Syntax,
    /// The parsed definition, or an error if `text` is not exactly one object.
    #[serde(skip)]
    pub definition: Result<Value, String>,
}

/// Whether a value is equivalent to an absent one.
pub(crate) fn is_empty(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::String(text) => text.is_empty(),
        Value::Array(items) => items.is_empty(),
        Value::Object(keys) => keys.is_empty(),
        _ => false,
    }
}

/// Formats an app's definition as YAML.
pub fn as_yaml(definition: &Value) -> String {
    in_order(Api::Marathon, definition, Syntax::Yaml)
}

/// Formats the definition with the form's keys first, in the form's order. The other keys are
/// mostly defaults.
fn in_order(api: Api, definition: &Value, syntax: Syntax) -> String {
    let fields = forms::of(Subject { api, is_new: true }, is_pod(definition));
    let place = |key: &str| {
        let is_own = |field: &&Field| match field.name {
            "image" => ["image", "container"].contains(&key),
            _ => field.top_key() == key,
        };
        fields.iter().position(is_own).unwrap_or(usize::MAX)
    };
    let mut keys: Vec<_> = definition.as_object().into_iter().flatten().collect();
    keys.sort_by_cached_key(|(key, _)| place(key));
    if syntax == Syntax::Yaml {
        return yaml::document(keys.into_iter());
    }
    let entries = keys
        .into_iter()
        .map(|(key, value)| format!("\n{}: {value:#}", json!(key)).replace('\n', "\n  "));
    format!("{{{}\n}}", entries.collect::<Vec<_>>().join(","))
}

/// Reads the text with the same reader as `tepui run`.
fn parse(text: &str, syntax: Syntax) -> Result<Value, String> {
    if text.trim().is_empty() {
        return Ok(json!({}));
    }
    let name = match syntax {
        Syntax::Json => "JSON",
        Syntax::Yaml => "YAML",
    };
    let documents = tepui_documents::read(text.as_bytes());
    let documents = documents.map_err(|error| format!("The {name} is invalid: {error}."))?;
    match <[Value; 1]>::try_from(documents) {
        Ok([definition @ Value::Object(_)]) => Ok(definition),
        _ => Err(format!(
            "The {name} must contain exactly one definition. For several, use `tepui run FILE`."
        )),
    }
}

/// An app or a pod as its scheduler returns it, without the defaults that an edit can change. They
/// would contradict the edit.
pub(crate) fn editable_app(mut definition: Value) -> Value {
    if let Ok(stored) = tepui_formats::apps(&definition) {
        for path in DEPENDENT_SETTINGS {
            let mut without = definition.clone();
            field::set(&mut without, path, Value::Null);
            if tepui_formats::apps(&without).is_ok_and(|read| read == stored) {
                definition = without;
            }
        }
    }
    definition
}

/// Adds to `edited` what others have changed between `base`, which the form was opened with, and
/// `current`. Returns sentences about those changes.
pub(crate) fn merge(api: Api, edited: &mut Value, base: &Value, current: &Value) -> Vec<String> {
    if merge::is_same(Some(base), Some(current)) {
        return Vec::new();
    }
    let long = short::expanded(api, edited);
    let sides = merge::Sides {
        base: Some(base),
        edited: Some(&long),
        current: Some(current),
    };
    let mut others = merge::OthersChanges::default();
    *edited = others.merge("", sides).unwrap_or_else(|| json!({}));
    others.sentences()
}

impl Editor {
    /// Creates an editor for a new app or job.
    pub fn blank(subject: Subject, syntax: Syntax) -> Editor {
        let definition = match subject.api {
            Api::Marathon => json!({ "instances": 1, "cpus": 0.1, "mem": 128 }),
            Api::Chronos => json!({ "cpus": 0.1, "mem": 128 }),
        };
        Editor::of(subject, definition, syntax)
    }

    pub fn of(subject: Subject, definition: Value, syntax: Syntax) -> Editor {
        let long = short::expanded(subject.api, &definition);
        let fields = forms::of(subject, is_pod(&definition)).into_iter();
        let fields = fields.map(|field| {
            let value = short::read(field, &definition, &long);
            Filled {
                field,
                was: value.clone(),
                value,
            }
        });
        Editor {
            fields: fields.collect(),
            text: in_order(subject.api, &definition, syntax),
            syntax,
            definition: Ok(definition),
        }
    }

    /// Restores the editor from a submitted form.
    pub fn sent(subject: Subject, form: &Parameters) -> Editor {
        // Browsers submit line endings as CR LF.
        let read = |name: &str| form.get(name).replace("\r\n", "\n");
        let text = read("definition");
        let syntax = match text.trim_start().starts_with(['{', '[']) {
            true => Syntax::Json,
            false => Syntax::Yaml,
        };
        let parsed = parse(&text, syntax);
        // Keep showing the pod form while the text has a syntax error.
        let has_containers = |_| text.contains("\"containers\"") || text.contains("containers:");
        let fields = forms::of(subject, parsed.as_ref().map_or_else(has_containers, is_pod));
        let fields = fields.into_iter().map(|field| Filled {
            field,
            value: read(field.name),
            was: read(&format!("was-{}", field.name)),
        });
        let mut fields: Vec<Filled> = fields.collect();
        let Ok(mut definition) = parsed else {
            return Editor {
                fields,
                text,
                syntax,
                definition: parsed,
            };
        };
        fields.retain(|one| one.value != one.was);
        for changed in &fields {
            short::write(changed, &mut definition, subject.api);
        }
        let mut editor = Editor::of(subject, definition, syntax);
        // Keep the user's comments and layout, unless a page would replace some characters.
        let is_visible = |c: char| c == '\n' || symbol(c).is_none();
        if syntax == Syntax::Yaml && fields.is_empty() && text.chars().all(is_visible) {
            editor.text = text;
        }
        editor
    }

    /// The form's fields, in groups with their titles. The first group has the most common fields.
    pub fn groups(&self) -> Vec<(&'static str, Vec<&Filled>)> {
        let mut groups = Vec::new();
        for (title, names) in forms::GROUPS {
            let mut fields: Vec<&Filled> = self.fields.iter().collect();
            fields.retain(|one| names.contains(&one.field.name));
            fields.sort_by_key(|one| names.iter().position(|name| *name == one.field.name));
            if !fields.is_empty() {
                groups.push((title, fields));
            }
        }
        groups
    }
}
