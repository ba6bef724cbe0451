//! Generates the manual's reference of apps, pods, groups and jobs from `keys.txt`, and checks each
//! example with the readers that the APIs use.

use crate::keys::{DEFINITION_KINDS, Key, Kind, ObjectKind, TABLE, Type};
use crate::{read_yaml, unknown_keys};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::fmt::Write;
use std::fs;
use std::path::Path;
use tepui_core::time::Wall;

/// The alias under which examples list a secret.
const SECRET_ALIAS: &str = "my-secret";

/// The endpoint that the checks in the examples of pods refer to.
const ENDPOINT: &str = "http";

/// A key, and the kind of object that it is in.
#[derive(Clone, Copy)]
struct Step {
    object: &'static ObjectKind,
    key: &'static Key,
}

/// The type of the items of a list or the entries of a map; otherwise the type itself.
fn element(value_type: Type) -> Type {
    value_type
        .item()
        .or(value_type.entry())
        .unwrap_or(value_type)
}

/// If the value of `key` is an object, or a list or map of objects, returns the name and the
/// description of that kind of object.
fn nested(key: &Key) -> Option<(&'static str, &'static ObjectKind)> {
    let mut alternatives = element(key.value_type).alternatives();
    alternatives.find_map(|name| Some((name, TABLE.get(name)?)))
}

fn parse(example: &str) -> Value {
    serde_json::from_str(example).unwrap_or_else(|error| panic!("{example}: {error}"))
}

/// Wraps the example `object` in a list or a map if the value of `key` has such a type. Otherwise
/// returns it unchanged.
fn wrap(key: &Key, object: Value) -> Value {
    if key.value_type.item().is_some() {
        json!([object])
    } else if key.value_type.0 == "{secret}" {
        json!({ SECRET_ALIAS: object })
    } else if key.value_type.0 == "{group-volume}" {
        json!({ "data": object })
    } else if key.name == "ulimits" {
        json!({ "nofile": object })
    } else if key.value_type.entry().is_some() {
        json!({ "PASSWORD": object })
    } else {
        object
    }
}

/// Builds an example fragment of a definition that contains the last key of `path`, nested in the
/// keys before it.
fn example(path: &[Step]) -> Value {
    let (Step { key, .. }, rest) = path.split_first().expect("a path has a key");
    let value = if let Some(next) = rest.first() {
        let mut object = match next.key.example.strip_prefix("= ") {
            Some(whole) => parse(whole),
            None => parse(next.object.example),
        };
        object[next.key.name] = example(rest)[next.key.name].take();
        wrap(key, object)
    } else if let Some(whole) = key.example.strip_prefix("= ") {
        parse(whole)[key.name].take()
    } else if key.example.is_empty() {
        let (_, kind) = nested(key).unwrap_or_else(|| panic!("{} needs an example", key.name));
        wrap(key, parse(kind.example))
    } else {
        parse(key.example)
    };
    json!({ key.name: value })
}

/// Writes a value that fits on one line of YAML. `None` for objects, and for lists of objects.
fn inline_yaml(value: &Value) -> Option<String> {
    match value {
        Value::Object(_) => None,
        Value::Array(items) => {
            let items: Option<Vec<String>> = items.iter().map(inline_yaml).collect();
            Some(format!("[{}]", items?.join(", ")))
        }
        Value::String(text) if !needs_quotes(text) => Some(text.clone()),
        other => Some(other.to_string()),
    }
}

fn needs_quotes(text: &str) -> bool {
    let starts_plainly = text.starts_with(|c: char| c.is_alphabetic() || "/.".contains(c));
    !starts_plainly || text.contains(['[', '>', ';'])
}

/// Formats an object as lines in YAML's block style. Its keys appear in the order in which `kind`
/// lists them.
fn yaml_lines(object: &Value, kind: Option<&ObjectKind>) -> Vec<String> {
    let keys = kind.map_or(&[][..], |kind| &kind.keys);
    let mut entries: Vec<_> = object.as_object().expect("an object").iter().collect();
    entries.sort_by_key(|(name, _)| keys.iter().position(|key| key.name == *name));

    let mut lines = Vec::new();
    for (name, value) in entries {
        if let Some(text) = inline_yaml(value) {
            lines.push(format!("{name}: {text}"));
            continue;
        }
        lines.push(format!("{name}:"));
        let key = keys.iter().find(|key| key.name == name);
        let inner = key.and_then(nested).map(|(_, kind)| kind);
        let Some(items) = value.as_array() else {
            lines.extend(
                yaml_lines(value, inner)
                    .iter()
                    .map(|line| format!("  {line}")),
            );
            continue;
        };
        for item in items {
            for (index, line) in yaml_lines(item, inner).iter().enumerate() {
                let bullet = if index == 0 { '-' } else { ' ' };
                lines.push(format!("  {bullet} {line}"));
            }
        }
    }
    lines
}

fn describe(value_type: Type) -> String {
    if let Some(item) = value_type.single_item() {
        return format!("list, or a single item; each item: {}", describe(item));
    }
    if let Some(item) = value_type.item() {
        return format!("list of {}", describe(item));
    }
    if let Some(entry) = value_type.entry() {
        let map = format!("map; each value: {}", describe(entry));
        return match value_type.allows_assignments() {
            true => format!("list of `NAME=VALUE`, or {map}"),
            false => map,
        };
    }
    let mut names = Vec::new();
    for alternative in value_type.alternatives() {
        match alternative {
            "text" => names.push(String::from("string")),
            "count" => names.push(String::from("integer")),
            "amount" => names.push(String::from("number, with or without a unit")),
            "flag" => names.push(String::from("boolean")),
            "number" | "any" => names.push(alternative.to_owned()),
            kind if DEFINITION_KINDS.contains(&kind) => {
                names.push(format!("[{kind}]({kind}-fields.md)"));
            }
            other => match other.strip_prefix('=') {
                Some(words) => names.extend(words.split(',').map(|word| format!("`{word}`"))),
                None => names.push(String::from("object")),
            },
        }
    }
    names.join(" or ")
}

fn title(path: &[Step]) -> String {
    Vec::from_iter(path.iter().map(|step| step.key.name)).join(".")
}

/// The reference page for one of [`DEFINITION_KINDS`], while it is being generated.
struct Page {
    kind: Kind,
    root: &'static ObjectKind,
    text: String,
    /// The examples on this page that the parser of definitions rejects.
    problems: Vec<String>,
    /// For each kind of nested object that this page or an earlier one describes, a link to there.
    described: Described,
}

type Described = BTreeMap<&'static str, String>;

impl Page {
    /// Adds a section for each key of `object`. `parents` is the path of keys from the top of the
    /// definition to `object`.
    fn add_keys(&mut self, object: &'static ObjectKind, parents: &[Step]) {
        for key in &object.keys {
            let mut path = parents.to_vec();
            path.push(Step { object, key });
            self.add_section(&path);
            // Apps and pods in a group have their own pages.
            let inner = nested(key).filter(|(name, _)| !DEFINITION_KINDS.contains(name));
            let Some((name, inner)) = inner else { continue };
            let Some(link) = self.described.get(name) else {
                let title = title(&path);
                let anchor = title.to_lowercase().replace('.', "");
                let link = format!("[`{title}`]({}-fields.md#{anchor})", Type::of(self.kind).0);
                self.described.insert(name, link);
                self.add_keys(inner, &path);
                continue;
            };
            let _ = writeln!(
                self.text,
                "
It has the same keys as {link}."
            );
            // Their examples must be valid here too.
            let length = self.text.len();
            self.add_keys(inner, &path);
            self.text.truncate(length);
        }
    }

    fn add_section(&mut self, path: &[Step]) {
        let title = title(path);
        let level = if path.len() == 1 { "##" } else { "###" };
        let key = path[path.len() - 1].key;
        let _ = writeln!(self.text, "\n{level} {title}\n\n{}", key.description);
        if key.description.starts_with("Not supported") {
            return;
        }
        let yaml = yaml_lines(&example(path), Some(self.root)).join("\n");
        let type_name = describe(key.value_type);
        let _ = writeln!(self.text, "\nType: {type_name}.\n\n```yaml\n{yaml}\n```");
        if let Err(problem) = self.check(&yaml) {
            self.problems.push(format!("{title}: {problem}\n{yaml}"));
        }
    }

    /// Validates the YAML example `yaml` by merging it into a small, complete definition and
    /// parsing the result.
    fn check(&self, yaml: &str) -> Result<(), String> {
        let mut definition = parse(self.root.example);
        let documents = read_yaml(yaml).map_err(|error| error.to_string())?;
        for (name, value) in documents[0].as_object().expect("an object") {
            definition[name] = value.clone();
        }
        if self.kind == Kind::Pod && definition["containers"][0].get("endpoints").is_none() {
            definition["containers"][0]["endpoints"] = json!([{ "name": ENDPOINT, "hostPort": 0 }]);
        }
        if let Some(warning) = unknown_keys(self.kind, &definition) {
            return Err(warning);
        }
        if let Some(keys) = definition.as_object_mut() {
            // `tepui run` replaces these before a scheduler reads the definition.
            keys.retain(|key, _| key != "sealedEnv" && key != "sealedFiles");
        }
        if self.kind == Kind::Job {
            use tepui_formats::chronos::read::{Defaults, post};
            let read = post(&definition, &Defaults::default(), Wall::default());
            read.map_err(|error| error.to_string())?;
        } else {
            tepui_formats::app_or_group(&definition).map_err(|error| error.to_string())?;
        }
        Ok(())
    }
}

fn page(kind: Kind, guide: &str, described: Described) -> Page {
    let name = Type::of(kind).0;
    let root = &TABLE[name];
    let title = name[..1].to_uppercase() + &name[1..];
    let links: Vec<String> = root
        .keys
        .iter()
        .map(|key| format!("[{}](#{})", key.name, key.name.to_lowercase()))
        .collect();
    let text = format!(
        "# {title} fields\n\n\
         <!-- Generated from core/formats/documents/src/keys.txt. Do not edit. -->\n\n\
         {} This page lists every field of its definition, in YAML or JSON. Start with\n\
         [the guide](../apps/{guide}.md). `tepui schema` prints the same list as a JSON schema for \
         editors.\n\n{}\n",
        root.description,
        links.join(",\n"),
    );
    let mut page = Page {
        kind,
        root,
        text,
        problems: Vec::new(),
        described,
    };
    page.add_keys(root, &[]);
    page
}

#[test]
fn the_reference_is_up_to_date_and_its_examples_are_valid() {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../runtime/docs/reference");
    let pages = [
        (Kind::App, "deploy"),
        (Kind::Pod, "pods"),
        (Kind::Group, "deploy"),
        (Kind::Job, "jobs"),
    ];
    let mut problems = Vec::new();
    let mut described = Described::new();
    for (kind, guide) in pages {
        let page = page(kind, guide, described);
        described = page.described;
        problems.extend(page.problems);
        let path = directory.join(format!("{}-fields.md", Type::of(kind).0));
        if std::env::var_os("TEPUI_REWRITE").is_some() {
            fs::write(&path, &page.text).unwrap();
        }
        if fs::read_to_string(&path).unwrap_or_default() != page.text {
            let path = path.display();
            problems.push(format!(
                "{path} is out of date: run this test with TEPUI_REWRITE=1"
            ));
        }
    }
    assert!(problems.is_empty(), "{}", problems.join("\n\n"));
}
