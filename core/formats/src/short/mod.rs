//! Expands the short forms that apps and jobs share, such as `image` and `mem: 512Mi`, into the
//! long forms of Marathon and Chronos. The readers call this first, and stored definitions and
//! responses have only long forms.
//!
//! Both APIs ignore unknown keys, so a working definition may use one of these keys for something
//! else. A short key is therefore ignored, with a warning, if its value has another shape, or if
//! the long form is given too. Only a value of the right shape can be an error.

mod amounts;
mod app;
mod check;
mod env;
mod job;
mod volumes;

pub(crate) use app::expand_onto;

use crate::marathon::PROBLEMS_MAX;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use serde_json::{Map, Value, json};
use tepui_apps::Problem;

/// What a definition defines.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the names say it")]
pub enum Kind {
    App,
    Pod,
    Group,
    Job,
}

/// A definition in the long form. All paths are those of the definition as it was written, in the
/// format of [`Problem::path`].
#[derive(Clone, Debug)]
pub struct Expanded {
    /// The long form. Expanding it again changes nothing. Do not use it if there are errors.
    pub definition: Value,
    /// The short keys that have no effect, each with the reason.
    pub ignored: Vec<Problem>,
    /// The values that are valid, but probably not what was meant.
    pub unlikely: Vec<Problem>,
    kind: Kind,
    /// Invalid short forms, other than amounts.
    pub(crate) invalid: Vec<Problem>,
    /// Amounts that cannot be read. They stay in `definition`.
    bad_amounts: Vec<Problem>,
    /// For each part of the long form that was generated, its path and that of its short form.
    origins: Vec<(String, String)>,
    /// Whether a short form uses a secret.
    pub(crate) uses_secrets: bool,
    /// Whether the definition has `secrets` of its own.
    declares_secrets: bool,
    /// The `secrets` of the app that a partial update changes.
    inherited_secrets: Map<String, Value>,
}

/// Expands the short forms in a definition.
#[must_use]
pub fn expand(kind: Kind, definition: &Value) -> Expanded {
    let mut expanded = Expanded::new(kind, definition);
    if definition.is_object() {
        match kind {
            Kind::App => expanded.app(None),
            Kind::Pod => expanded.pod(),
            Kind::Group => expanded.group(),
            Kind::Job => expanded.job(),
        }
    }
    expanded
}

/// What is wrong with a size, and how to write it.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct InvalidSize(String);

/// Reads a size, with or without a unit, as a whole number of MiB.
///
/// # Errors
/// If the value is no size, or is negative.
pub fn whole_mib(value: &Value) -> Result<u64, InvalidSize> {
    let number = amounts::Unit::WholeMib.read(value).map_err(InvalidSize)?;
    number.as_u64().ok_or_else(|| {
        let value = shown(value);
        InvalidSize(format!(
            "{value} is out of range: write a size such as 10Gi"
        ))
    })
}

/// Writes a path as in a file: `/volumes(0)/size` becomes `volumes[0].size`.
#[must_use]
pub fn key_name(path: &str) -> String {
    let convert = |c: char| match c {
        '/' => '.',
        '(' => '[',
        ')' => ']',
        other => other,
    };
    path.trim_start_matches('/').chars().map(convert).collect()
}

/// A mistake as `key: message`. The key is left out if the mistake is in the whole definition.
#[must_use]
pub fn describe(problem: &Problem) -> String {
    match key_name(&problem.path) {
        key if key.is_empty() => problem.message.clone(),
        key => format!("{key}: {}", problem.message),
    }
}

impl Expanded {
    fn new(kind: Kind, definition: &Value) -> Expanded {
        Expanded {
            definition: definition.clone(),
            ignored: Vec::new(),
            unlikely: Vec::new(),
            kind,
            invalid: Vec::new(),
            bad_amounts: Vec::new(),
            origins: Vec::new(),
            uses_secrets: false,
            declares_secrets: !is_blank(&definition["secrets"]),
            inherited_secrets: Map::new(),
        }
    }

    /// The invalid short forms.
    pub fn errors(&self) -> impl Iterator<Item = &Problem> {
        self.bad_amounts.iter().chain(&self.invalid)
    }

    /// A warning for each ignored key, as a sentence without a full stop.
    pub fn warnings(&self) -> impl Iterator<Item = String> {
        let warning =
            |one: &Problem| format!("{} is ignored: {}", key_name(&one.path), one.message);
        self.ignored.iter().map(warning)
    }

    fn refuse(&mut self, path: &str, message: impl Into<String>) {
        if self.invalid.len() < PROBLEMS_MAX {
            self.invalid.push(Problem::new(path, message));
        }
    }

    fn ignore(&mut self, key: &str, why: impl Into<String>) {
        self.ignored.push(Problem::new(format!("/{key}"), why));
    }

    fn add_origin(&mut self, long: &str, short: &str) {
        self.origins.push((long.into(), short.into()));
    }

    /// Removes a top-level key, and returns its value unless that is blank.
    fn take(&mut self, key: &str) -> Option<Value> {
        let value = self.definition.as_object_mut()?.remove(key)?;
        (!is_blank(&value)).then_some(value)
    }

    /// Like [`Self::take`], for a string. `example` shows the expected form.
    fn take_text(&mut self, key: &str, example: &str) -> Option<String> {
        match self.take(key)? {
            Value::String(text) => Some(text),
            _ => {
                self.ignore(key, format!("write it as in `{key}: {example}`"));
                None
            }
        }
    }

    /// Drops `rollout` and `autoscale` if they have no keys, as in `autoscale: true`.
    fn drop_bare_policies(&mut self) {
        for (key, example) in [
            ("rollout", "{deadlineSeconds: 300}"),
            ("autoscale", "{maxInstances: 4, cpu: 0.7}"),
        ] {
            if !self.definition[key].is_object() && self.take(key).is_some() {
                self.ignore(key, format!("write it as in `{key}: {example}`"));
            }
        }
    }

    /// Writes the value of the short `key` at the path `long`, unless that has a value already.
    /// Returns whether it did.
    fn put(&mut self, key: &str, long: &str, value: Value) -> bool {
        if self
            .definition
            .pointer(long)
            .is_some_and(|own| !is_blank(own))
        {
            self.ignore(key, format!("{} is given too", key_name(long)));
            return false;
        }
        *self.slot(long) = value;
        self.add_origin(long, &format!("/{key}"));
        true
    }

    /// The value at a path of keys. Creates the objects that lead to it.
    fn slot(&mut self, path: &str) -> &mut Value {
        let mut value = &mut self.definition;
        for key in path.split('/').skip(1) {
            if !value.is_object() {
                *value = json!({});
            }
            value = &mut value[key];
        }
        value
    }

    /// Whether short forms can be added to `container`. If not, the reader refuses the definition.
    fn has_usable_container(&self) -> bool {
        let container = &self.definition["container"];
        let volumes = &container["volumes"];
        (container.is_object() || is_blank(container)) && (volumes.is_array() || is_blank(volumes))
    }

    /// Expands `image` and its settings into the object at the path `parent`. Returns whether
    /// `image` took effect.
    fn image(&mut self, parent: &str) -> bool {
        let long = format!("{parent}/image");
        // This is what remains of an unset variable in a template.
        if self.definition["image"] == "" {
            self.ignore("image", "it is empty. Name an image, or remove the key");
        }
        let image = self.take_text("image", "nginx:1.27");
        let has_spaces = image
            .as_ref()
            .is_some_and(|name| name.contains(char::is_whitespace));
        let is_short = image.is_some_and(|image| self.put("image", &long, image.into()));
        if is_short {
            self.use_own_runtime();
        }
        // An app's own validation has this rule. A job's long form has always accepted any text.
        if is_short && has_spaces && self.kind == Kind::Job {
            self.refuse("/image", "must not contain spaces");
        }
        let has_image = self
            .definition
            .pointer(&long)
            .is_some_and(|own| !is_blank(own));
        match self.take("forcePullImage") {
            None => {}
            Some(flag @ Value::Bool(_)) if has_image => {
                self.put("forcePullImage", &format!("{parent}/forcePullImage"), flag);
            }
            Some(_) => self.ignore("forcePullImage", "it needs an image, and true or false"),
        }
        if let Some(name) = self.take_text("pullSecret", "shop/registry") {
            let login = json!({ "secret": name });
            if !has_image {
                self.ignore("pullSecret", "it needs an image");
            } else if self.put("pullSecret", &format!("{parent}/pullConfig"), login) {
                self.use_secret(&name, "/pullSecret");
            }
        }
        is_short
    }

    /// Selects the built-in runtime, unless the container has a type.
    fn use_own_runtime(&mut self) {
        let kind = self.slot("/container/type");
        if is_blank(kind) {
            *kind = json!("MESOS");
        }
    }

    /// Lets the short form at `path` use the secret `name`, by adding the name to `secrets` as its
    /// own alias.
    fn use_secret(&mut self, name: &str, path: &str) {
        self.uses_secrets = true;
        // In a definition with aliases, an unknown word is more likely a misspelled alias, which
        // the scheduler then refuses.
        let is_alias = if self.declares_secrets {
            self.definition["secrets"].get(name).is_some() || !name.contains('/')
        } else {
            self.inherited_secrets.contains_key(name)
        };
        if is_alias {
            return;
        }
        let secrets = &mut self.definition["secrets"];
        if !self.declares_secrets && is_blank(secrets) {
            *secrets = Value::Object(self.inherited_secrets.clone());
        }
        if let Some(secrets) = secrets.as_object_mut() {
            secrets.insert(name.into(), json!({ "source": name }));
            self.add_origin(&format!("/secrets/{name}"), path);
        }
    }

    /// Turns a `cmd` that is a list of words into a command line.
    fn command_line(&mut self) {
        let Some(words) = self.definition["cmd"].as_array() else {
            return;
        };
        match words.iter().map(scalar_text).collect::<Option<Vec<_>>>() {
            Some(words) if !words.is_empty() => {
                let words: Vec<String> = words.iter().map(|word| quoted(word)).collect();
                // With `exec`, signals reach the program instead of the shell.
                self.definition["cmd"] = format!("exec {}", words.join(" ")).into();
            }
            _ => {
                self.take("cmd");
                self.refuse(
                    "/cmd",
                    "must be a command line, or a list such as [sleep, 60]",
                );
            }
        }
    }
}

/// Whether a value stands for "not set". Forms and clients send empty values for that.
pub(crate) fn is_blank(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::String(text) => text.is_empty(),
        Value::Array(items) => items.is_empty(),
        Value::Object(keys) => keys.is_empty(),
        Value::Bool(_) | Value::Number(_) => false,
    }
}

/// A string, a boolean or an integer as text. A fraction is left out, because JSON does not keep
/// its spelling: `1.10` would become `1.1`.
fn scalar_text(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.clone()),
        Value::Number(number) if number.is_f64() => None,
        Value::Number(_) | Value::Bool(_) => Some(value.to_string()),
        _ => None,
    }
}

/// Quotes a word for a shell, if it needs that. Apps store the result, so other quotes, such as
/// those of `shlex`, would restart them.
#[must_use]
pub fn quoted(word: &str) -> String {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_./:=,+@%".contains(c);
    if !word.is_empty() && word.chars().all(is_plain) {
        word.into()
    } else {
        format!("'{}'", word.replace('\'', r"'\''"))
    }
}

/// The start of a value as JSON, for a message.
fn shown(value: &Value) -> String {
    const CHARS_MAX: usize = 40;
    value.to_string().chars().take(CHARS_MAX).collect()
}
