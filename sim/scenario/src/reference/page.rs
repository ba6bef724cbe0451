//! Renders the schema as a Markdown reference page.

use serde_json::Value;
use std::collections::BTreeSet;
use std::fmt::Write;

const HEAD: &str = "# Scenario keys

<!-- Written by the test in sim/scenario/src/reference. -->

[Write scenarios](scenarios.md) explains how to use them. For completion and validation in an
editor, run `tepui sim schema > scenario.schema.json`, and start each scenario with this line:

```yaml
# yaml-language-server: $schema=scenario.schema.json
```

A setting such as `leading.offer_timeout` is written `leading: { offer_timeout: 5s }`. A workload's
own keys, such as `instances` and `command`, replace the defaults of the settings that they concern.
";

/// Renders one section for each type, in the order in which the page first links to them.
pub fn of(schema: &Value) -> String {
    let mut page = Page {
        text: HEAD.into(),
        open: Vec::new(),
        seen: BTreeSet::new(),
    };
    page.section("Scenario", schema, &schema["definitions"]);
    page.text
}

struct Page {
    text: String,
    /// The types that the current section links to for the first time.
    open: Vec<String>,
    seen: BTreeSet<String>,
}

/// Converts a type name to a heading: `StepEntry` becomes `step`, and `AgentGroup` becomes `agent
/// group`.
fn title(name: &str) -> String {
    let mut title = String::new();
    for letter in name.trim_end_matches("Entry").chars() {
        if letter.is_uppercase() && !title.is_empty() {
            title.push(' ');
        }
        title.extend(letter.to_lowercase());
    }
    title
}

fn choices(schema: &Value) -> Option<&Vec<Value>> {
    let keys = ["anyOf", "oneOf", "allOf"];
    keys.iter().find_map(|key| schema[key].as_array())
}

impl Page {
    fn section(&mut self, name: &str, schema: &Value, types: &Value) {
        let mut rows = Vec::new();
        let _ = write!(self.text, "\n## {}\n\n", title(name));
        if name.ends_with("Settings") && schema.get("description").is_none() {
            self.text += "| setting | default |\n|---|---|\n";
            return self.settings("", schema);
        }
        self.rows(schema, &mut rows);
        if rows.is_empty() {
            let form = self.form(schema);
            let meaning = schema["description"].as_str();
            let _ = writeln!(self.text, "{} Form: {form}.", meaning.expect(name));
        } else {
            self.text += &rows.concat();
        }
        for name in std::mem::take(&mut self.open) {
            self.section(&name, &types[&name], types);
        }
    }

    /// Adds a row for each key, and for each enumerated value.
    fn rows(&mut self, schema: &Value, rows: &mut Vec<String>) {
        let row = |key: &str, form: &str, meaning: &Value| {
            let meaning = meaning
                .as_str()
                .unwrap_or_else(|| panic!("the key `{key}` needs a comment"));
            match form {
                "" => format!("- `{key}`: {meaning}\n"),
                _ => format!("- `{key}` ({form}): {meaning}\n"),
            }
        };
        if let Some(word) = schema["const"].as_str() {
            rows.push(row(word, "", &schema["description"]));
        }
        let required = schema["required"].as_array();
        let keys = schema["properties"].as_object();
        for (key, value) in keys.into_iter().flatten() {
            let mut form = self.form(value);
            // If a variant has a single key, the variant's description documents that key.
            let meaning = value.get("description").unwrap_or(&schema["description"]);
            if let Some(default) = value.get("default").filter(|one| !one.is_null()) {
                let _ = write!(form, "; default `{default}`");
            } else if value.get("description").is_some()
                && required.is_some_and(|all| all.iter().any(|one| one == key))
            {
                form += "; required";
            }
            rows.push(row(key, &form, meaning));
        }
        for choice in schema["oneOf"].as_array().into_iter().flatten() {
            if choice.get("allOf").is_some() {
                let form = self.form(choice);
                let meaning = choice["description"].as_str();
                rows.push(format!("- {form}: {}\n", meaning.unwrap_or_default()));
            }
            self.rows(choice, rows);
        }
    }

    fn settings(&mut self, prefix: &str, schema: &Value) {
        for (name, value) in schema["properties"].as_object().into_iter().flatten() {
            match value.get("default") {
                Some(default) => _ = writeln!(self.text, "| `{prefix}{name}` | `{default}` |"),
                None if value.get("$ref").is_some() => {
                    let link = self.form(value);
                    let _ = writeln!(self.text, "| `{prefix}{name}` | {link} |");
                }
                None => self.settings(&format!("{prefix}{name}."), value),
            }
        }
    }

    /// A short description of a value's type.
    fn form(&mut self, schema: &Value) -> String {
        if let Some((_, name)) = schema["$ref"].as_str().and_then(|to| to.rsplit_once('/')) {
            if self.seen.insert(name.into()) {
                self.open.push(name.into());
            }
            let title = title(name);
            return format!("[{title}](#{})", title.replace(' ', "-"));
        }
        if let Some(choices) = choices(schema) {
            let choices = choices.iter().filter(|one| one["type"] != "null");
            let forms: Vec<String> = choices.map(|one| self.form(one)).collect();
            return forms.join(" or ");
        }
        if let Some(words) = schema["enum"].as_array() {
            let words = words.iter().filter_map(Value::as_str);
            return Vec::from_iter(words.map(|word| format!("`{word}`"))).join(", ");
        }
        // An optional value has a list of types, which ends with `null`.
        let kind = schema["type"].as_str().or(schema["type"][0].as_str());
        match (kind, &schema["items"]) {
            (Some("array"), Value::Array(items)) => {
                let forms: Vec<String> = items.iter().map(|one| self.form(one)).collect();
                format!("\\[{}\\]", forms.join(", "))
            }
            (Some("array"), item) => format!("list of {}", self.form(item)),
            (Some("object"), _) => self.map(schema),
            (Some("string"), _) => "string".into(),
            (Some("boolean"), _) => "`true` or `false`".into(),
            (Some(kind), _) => kind.into(),
            (None, _) => "any value".into(),
        }
    }

    fn map(&mut self, schema: &Value) -> String {
        if let Some(keys) = schema["properties"].as_object() {
            let keys = keys
                .iter()
                .map(|(key, value)| format!("`{key}`: {}", self.form(value)));
            return format!("{{ {} }}", Vec::from_iter(keys).join(", "));
        }
        let names = schema.get("propertyNames");
        let names = names.map_or_else(|| "name".into(), |names| self.form(names));
        format!(
            "{{ {names}: {} }}",
            self.form(&schema["additionalProperties"])
        )
    }
}
