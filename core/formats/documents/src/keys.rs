//! The keys of definitions, from the table in `keys.txt`, and their JSON schema.

use serde_json::{Map, Value, json};
use std::collections::BTreeMap;
use std::sync::LazyLock;

/// The kinds of object that a file can define.
pub const DEFINITION_KINDS: [&str; 4] = ["app", "pod", "group", "job"];

/// Keys of an app that are not part of its definition, or that repeat another key in an older
/// spelling.
pub const REDUNDANT_APP_KEYS: [&str; 16] = [
    "version",
    "versionInfo",
    "tasks",
    "tasksStaged",
    "tasksRunning",
    "tasksHealthy",
    "tasksUnhealthy",
    "deployments",
    "lastTaskFailure",
    "readinessCheckResults",
    "taskStats",
    "tepui",
    "uris",
    "ports",
    "ipAddress",
    "residency",
];

/// Keys of a job that are not part of its definition.
pub const JOB_STATUS_KEYS: [&str; 6] = [
    "successCount",
    "errorCount",
    "errorsSinceLastSuccess",
    "lastSuccess",
    "lastError",
    "nextRun",
];

/// What a document defines.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// An app of Marathon.
    App,
    /// A pod of Marathon.
    Pod,
    /// A Marathon group of apps.
    Group,
    /// A job of Chronos.
    Job,
}

impl Kind {
    /// The kind of a definition, by its keys. A job has a name and no id.
    #[must_use]
    pub fn of(definition: &Value) -> Kind {
        if definition.get("id").is_none() && definition.get("name").is_some() {
            return Kind::Job;
        }
        Kind::in_marathon(definition)
    }

    /// The kind's name, such as "an app".
    #[must_use]
    pub fn with_article(self) -> &'static str {
        match self {
            Kind::App => "an app",
            Kind::Pod => "a pod",
            Kind::Group => "a group",
            Kind::Job => "a job",
        }
    }

    /// The kind of a definition that is known not to be a job.
    #[must_use]
    pub fn in_marathon(definition: &Value) -> Kind {
        let has = |key: &str| definition.get(key).is_some();
        if has("apps") || has("groups") {
            Kind::Group
        } else if has("cmd") || has("args") || has("container") {
            // An app with a stray key of a pod or a group stays an app, and gets a warning.
            Kind::App
        } else if has("pods") || has("enforceRole") || has_only_volumes(definition) {
            Kind::Group
        } else if has("containers") {
            Kind::Pod
        } else {
            Kind::App
        }
    }
}

/// Whether a key holds a YAML anchor or a setting of another program.
#[must_use]
pub fn is_for_others(key: &str) -> bool {
    key.starts_with("x-")
}

/// Whether a definition without members is a group, because it has only named volumes.
#[must_use]
pub fn has_only_volumes(definition: &Value) -> bool {
    let is_of_group = |key: &String| {
        matches!(key.as_str(), "id" | "volumes" | "dependencies") || is_for_others(key)
    };
    let is_name = |item: &Value| item.as_str().is_some_and(|text| !text.contains(':'));
    let has_volumes = match &definition["volumes"] {
        // An app can have a single mount instead of a list.
        Value::Object(keys) => !keys.get("path").is_some_and(Value::is_string),
        Value::Array(items) => !items.is_empty() && items.iter().all(is_name),
        _ => false,
    };
    let mut entries = definition.as_object().into_iter().flatten();
    has_volumes && entries.all(|(key, _)| is_of_group(key))
}

/// The type of a value, as it is written in `keys.txt`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Type(pub &'static str);

/// A kind of object, such as an app or a health check.
pub(crate) struct ObjectKind {
    pub description: &'static str,
    /// A small valid object, as JSON.
    #[cfg_attr(not(test), expect(dead_code, reason = "a test writes the manual"))]
    pub example: &'static str,
    /// The keys that such an object may have, in the order in which `keys.txt` lists them.
    pub keys: Vec<Key>,
}

/// One key of an [`ObjectKind`].
pub(crate) struct Key {
    pub name: &'static str,
    pub value_type: Type,
    pub description: &'static str,
    /// An example value, in the notation that `keys.txt` describes. Empty if the key has no example
    /// of its own.
    #[cfg_attr(not(test), expect(dead_code, reason = "a test writes the manual"))]
    pub example: &'static str,
}

/// All kinds of object, by their names.
pub(crate) static TABLE: LazyLock<BTreeMap<&str, ObjectKind>> = LazyLock::new(|| {
    let mut kinds: Vec<(&str, ObjectKind)> = Vec::new();
    for line in include_str!("keys.txt").lines() {
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let (line, example) = line.split_once(" || ").unwrap_or((line, ""));
        if let Some(key_line) = line.strip_prefix("  ") {
            let (name, rest) = key_line.split_once(' ').expect("a key has a type");
            let (value_type, description) = rest.split_once(' ').expect("a key has a description");
            let (_, kind) = kinds.last_mut().expect("a key follows its kind");
            kind.keys.push(Key {
                name,
                value_type: Type(value_type),
                description,
                example,
            });
        } else {
            let (name, description) = line.split_once(' ').unwrap_or((line, ""));
            let kind = ObjectKind {
                description,
                example,
                keys: Vec::new(),
            };
            kinds.push((name, kind));
        }
    }
    kinds.into_iter().collect()
});

impl Type {
    pub const ANY: Type = Type("any");

    pub fn of(kind: Kind) -> Type {
        Type(match kind {
            Kind::App => "app",
            Kind::Pod => "pod",
            Kind::Group => "group",
            Kind::Job => "job",
        })
    }

    fn within(self, [open, close]: [char; 2]) -> Option<Type> {
        self.0.strip_prefix(open)?.strip_suffix(close).map(Type)
    }

    /// The type of a list's items.
    pub fn item(self) -> Option<Type> {
        self.within(['[', ']']).or(self.single_item())
    }

    /// For a list that can also be written as its only item: the type of that item.
    pub fn single_item(self) -> Option<Type> {
        self.within(['(', ')'])
    }

    /// For a map (an object with arbitrary keys): the type of its values.
    pub fn entry(self) -> Option<Type> {
        self.within(['{', '}']).or(self.within(['<', '>']))
    }

    /// Whether this is a map that can also be written as a list of `NAME=VALUE`.
    pub fn allows_assignments(self) -> bool {
        self.0.starts_with('<')
    }

    /// Whether `name` is one of the [alternatives](Self::alternatives).
    pub fn allows(self, name: &str) -> bool {
        self.alternatives().any(|own| own == name)
    }

    /// Whether a value may be a number.
    pub fn is_number(self) -> bool {
        self.allows("number") || self.allows("count") || self.allows("amount")
    }

    /// The keys that an object of this type may have.
    pub fn key_names(self) -> impl Iterator<Item = &'static str> {
        let kinds = self.alternatives().filter_map(|name| TABLE.get(name));
        kinds.flat_map(|kind| &kind.keys).map(|key| key.name)
    }

    /// The alternative types that a value may have. Empty if it must be a list or a map.
    pub fn alternatives(self) -> impl Iterator<Item = &'static str> {
        let is_simple = !self.0.starts_with(['[', '{', '<']);
        let Type(names) = self.single_item().unwrap_or(self);
        names.split('|').filter(move |_| is_simple)
    }

    /// The type of a key's value. `None` if an object of this type has no such key.
    pub fn of_key(self, key: &str) -> Option<Type> {
        let Some(kind) = self.alternatives().find_map(|name| TABLE.get(name)) else {
            return Some(self.entry().unwrap_or(Type::ANY));
        };
        if let Some(listed) = kind.keys.iter().find(|listed| listed.name == key) {
            return Some(listed.value_type);
        }
        if is_for_others(key) || read_only_keys(self.0).contains(&key) {
            return Some(Type::ANY);
        }
        None
    }

    /// Returns the JSON schema of this type. If `is_loose` is set, numbers and booleans are allowed
    /// where a string is expected, because the YAML reader reads `8080` or `true` there as a
    /// string.
    fn schema(self, is_loose: bool) -> Value {
        if let Some(item) = self.item() {
            let list = json!({ "type": ["array", "null"], "items": item.schema(true) });
            return match self.single_item() {
                // Released schemas have `type` at this level, and programs may read it.
                Some(Type("text")) => json!({
                    "type": ["string", "number", "boolean", "array", "null"],
                    "items": item.schema(true),
                }),
                Some(item) => json!({ "anyOf": [list, item.schema(true)] }),
                None => list,
            };
        }
        if let Some(entry) = self.entry() {
            let values = entry.schema(true);
            let mut map = json!({ "type": ["object", "null"], "additionalProperties": values });
            if self.allows_assignments() {
                map["type"] = json!(["object", "array", "null"]);
                map["items"] = json!({ "type": "string", "pattern": "=" });
            }
            return map;
        }
        let each = self.alternatives().map(|name| match name {
            "any" => json!({}),
            "text" if is_loose => json!({ "type": ["string", "number", "boolean", "null"] }),
            "text" => json!({ "type": ["string", "null"] }),
            "flag" => json!({ "type": ["boolean", "null"] }),
            "number" => json!({ "type": ["number", "null"], "minimum": 0 }),
            "amount" => json!({
                "type": ["number", "string", "null"], "minimum": 0,
                "pattern": "^ *[0-9.]+ *([kKmMgGtT][iI]?[bB]?)? *$",
                "patternErrorMessage": "Write a number, or an amount such as 512Mi or 500m.",
            }),
            "count" => json!({ "type": ["integer", "null"], "minimum": 0 }),
            _ => match name.strip_prefix('=') {
                Some(words) => choice(words),
                // Wrap the reference in `allOf`, because JSON Schema draft 7 ignores a
                // `description` next to a `$ref`.
                None => json!({ "allOf": [reference(name)] }),
            },
        });
        match <[Value; 1]>::try_from(each.collect::<Vec<_>>()) {
            Ok([only]) => only,
            Err(several) => json!({ "anyOf": several }),
        }
    }
}

/// Keys that the API includes in responses but ignores in requests. They are accepted, because
/// users post back what they fetched.
fn read_only_keys(kind: &str) -> &'static [&'static str] {
    match kind {
        "app" => &REDUNDANT_APP_KEYS,
        "job" => &JOB_STATUS_KEYS,
        "autoscale" => &["currentInstances"],
        _ => &[],
    }
}

fn reference(kind: &str) -> Value {
    json!({ "$ref": format!("#/definitions/{kind}") })
}

/// The schema of one of several words. JSON schemas cannot ignore case, so this uses a pattern, and
/// lists the words as examples for editors to complete.
fn choice(words: &str) -> Value {
    let letters = words.chars().map(|c| match c {
        ',' => "|".to_string(),
        _ if !c.is_alphabetic() => c.to_string(),
        _ => format!("[{}{}]", c.to_uppercase(), c.to_lowercase()),
    });
    json!({
        "type": ["string", "null"],
        "examples": Value::from_iter(words.split(',')),
        "pattern": format!("^({})$", letters.collect::<String>()),
        "patternErrorMessage": format!("Write one of: {}", words.replace(',', ", ")),
    })
}

/// Returns the JSON schema of one of [`DEFINITION_KINDS`]. If `kind` is `None`, the schema infers
/// the kind from the keys in the file.
#[must_use]
pub fn definition_schema(kind: Option<&str>) -> Value {
    let kinds = TABLE.iter().map(|(name, kind)| {
        let read_only_keys = read_only_keys(name).iter();
        let ignored = json!({ "description": "The scheduler writes this key, and ignores it." });
        let mut keys: Map<_, _> = read_only_keys
            .map(|key| (key.to_string(), ignored.clone()))
            .collect();
        for key in &kind.keys {
            let mut schema = key
                .value_type
                .schema(["value", "user", "owner", "mode"].contains(&key.name));
            // Released schemas have `anyOf` for these keys, and programs may read it.
            if *name == "job" && key.value_type == Type("amount") {
                schema = json!({ "anyOf": [schema] });
            }
            schema["description"] = json!(key.description);
            keys.insert(key.name.to_owned(), schema);
        }
        let mut schema = json!({
            "type": ["object", "null"], "properties": keys, "additionalProperties": false,
            "patternProperties": { "^x-": {} },
        });
        if DEFINITION_KINDS.contains(name) {
            schema["description"] = json!(kind.description);
            schema["required"] = json!([if *name == "job" { "name" } else { "id" }]);
        }
        (*name, schema)
    });
    let by_keys = |rest, (kind, keys): (&str, &[&str])| {
        let any = Value::from_iter(keys.iter().map(|key| json!({ "required": [key] })));
        json!({ "if": { "anyOf": any }, "then": reference(kind), "else": rest })
    };
    // The keys that identify each kind of definition. If several kinds match, the last one applies.
    // If none matches, the definition is a job.
    let signs: [(&str, &[&str]); 3] = [
        ("app", &["id"]),
        ("pod", &["containers"]),
        ("group", &["apps", "groups", "pods", "enforceRole"]),
    ];
    let only_volumes = json!({
        "required": ["id", "volumes"],
        "propertyNames": { "pattern": "^(id|volumes|dependencies|x-.*)$" },
        "properties": { "volumes": { "type": "object" } },
    });
    let any = || {
        let mut schema = signs.into_iter().fold(reference("job"), by_keys);
        let of_group = schema["if"]["anyOf"].as_array_mut();
        of_group
            .expect("the last sign is a group's")
            .push(only_volumes);
        schema
    };
    json!({
        "$schema": "http://json-schema.org/draft-07/schema#",
        "title": format!("Tepui {}", kind.unwrap_or("definition")),
        "type": "object",
        "allOf": [kind.map_or_else(any, reference)],
        "definitions": Value::from_iter(kinds),
    })
}

#[test]
fn every_key_has_a_known_type_and_a_sentence() {
    for key in TABLE.values().flat_map(|kind| &kind.keys) {
        for name in key
            .value_type
            .0
            .trim_matches(['[', ']', '(', ')', '{', '}', '<', '>'])
            .split('|')
        {
            let is_simple = ["text", "number", "count", "amount", "flag", "any"].contains(&name);
            let is_known = is_simple || name.starts_with('=') || TABLE.contains_key(name);
            assert!(is_known && key.description.ends_with('.'), "{}", key.name);
        }
    }
}
