//! Rewrites the schemas that schemars derives, so that they are exact, and so that generators make
//! simple types from them.

use super::Generators;
use serde_json::{Map, Value, json};

pub(super) const REFERENCE: &str = "#/components/schemas/";

/// The types of responses that requests also contain, with their names in requests.
const SHARED: [(&str, &str); 2] = [("Amounts", "QuotaGuarantee"), ("Limit", "QuotaLimit")];

/// All named schemas.
pub(super) fn components(generators: &mut Generators) -> Map<String, Value> {
    let mut requests = Value::from(generators.requests.take_definitions(true)).to_string();
    for (name, new_name) in SHARED {
        requests = requests.replace(&format!("/{name}\""), &format!("/{new_name}\""));
        requests = requests.replace(&format!("\"{name}\":"), &format!("\"{new_name}\":"));
    }
    let mut requests: Map<String, Value> = serde_json::from_str(&requests).unwrap();
    name_actions(&mut requests, "ChangeRequest", "Change");
    name_actions(&mut requests, "ActRequest", "Act");
    let mut all = generators.responses.take_definitions(true);
    for (name, schema) in requests {
        if let Some(other) = all.insert(name.clone(), schema) {
            assert_eq!(other, all[&name], "add {name} to SHARED");
        }
    }
    for (name, schema) in &mut all {
        let is_numbered = name.ends_with(|last: char| last.is_ascii_digit());
        assert!(
            !is_numbered,
            "{name}: give the type a unique name with schemars(rename)"
        );
        simplify(schema);
    }
    all
}

/// Makes a named schema of each action of a request, which includes the options of all actions.
fn name_actions(schemas: &mut Map<String, Value>, request: &str, prefix: &str) {
    let options = schemas[request]["properties"].as_object().unwrap().clone();
    let actions = schemas[request]["oneOf"].as_array().unwrap().clone();
    let mut references = Vec::new();
    let mut mapping = Map::new();
    for mut action in actions {
        let tag = action["properties"]["do"]["const"]
            .as_str()
            .unwrap()
            .to_string();
        let words = tag
            .split('-')
            .map(|word| word[..1].to_uppercase() + &word[1..]);
        let name = format!("{prefix}{}", String::from_iter(words));
        action["properties"]
            .as_object_mut()
            .unwrap()
            .extend(options.clone());
        action["additionalProperties"] = false.into();
        references.push(json!({ "$ref": format!("{REFERENCE}{name}") }));
        mapping.insert(tag, format!("{REFERENCE}{name}").into());
        schemas.insert(name, action);
    }
    schemas[request] = json!({
        "description": schemas[request]["description"],
        "oneOf": references,
        "discriminator": { "propertyName": "do", "mapping": mapping },
    });
}

fn simplify(schema: &mut Value) {
    assert!(
        schema != true,
        "give each `Value` a type with schemars(with)"
    );
    let Some(fields) = schema.as_object_mut() else {
        return;
    };
    // Generated clients would send the defaults, and responses need none.
    fields.remove("default");
    if let Some(Value::String(text)) = fields.get_mut("description") {
        *text = text
            .replace('\n', " ")
            .replace("[`", "`")
            .replace("`]", "`");
        *text = text.replace("`None`", "Null");
    }
    bound_integer(fields);
    join_constants(fields);
    let required = fields.get("required").cloned().unwrap_or(json!([]));
    for (key, value) in fields {
        match (key.as_str(), value) {
            ("properties", Value::Object(properties)) => {
                for (name, property) in properties {
                    if !required.as_array().unwrap().contains(&json!(name)) {
                        forbid_null(property);
                    }
                    simplify(property);
                }
            }
            ("anyOf" | "oneOf" | "prefixItems", Value::Array(all)) => {
                all.iter_mut().for_each(simplify);
            }
            ("items", inner) | ("additionalProperties", inner @ Value::Object(_)) => {
                simplify(inner);
            }
            _ => {}
        }
    }
}

/// Replaces Rust's formats of integers by the two that OpenAPI has.
fn bound_integer(schema: &mut Map<String, Value>) {
    let format = match schema.get("format").and_then(Value::as_str) {
        Some("uint8" | "uint16") => "int32",
        Some("uint32") => {
            schema.insert("maximum".into(), u32::MAX.into());
            "int64"
        }
        Some("uint" | "uint64") => "int64",
        _ => return,
    };
    schema.insert("format".into(), format.into());
}

/// Turns a choice of constants into one `enum`, and lists their meanings in its description.
fn join_constants(schema: &mut Map<String, Value>) {
    let Some(Value::Array(choices)) = schema.get("oneOf") else {
        return;
    };
    if choices.iter().any(|choice| choice["type"] != "string") {
        return;
    }
    let text = schema.get("description").and_then(Value::as_str);
    let mut lines = Vec::from_iter(text.map(str::to_string));
    let mut values = Vec::new();
    for choice in choices {
        values.extend(choice["enum"].as_array().into_iter().flatten().cloned());
        if let Some(name) = choice["const"].as_str() {
            values.push(name.into());
            let meaning = choice["description"].as_str().unwrap_or_default();
            lines.push(format!("- `{name}`: {}", meaning.replace('\n', " ")));
        }
    }
    schema.remove("oneOf");
    schema.insert("type".into(), "string".into());
    schema.insert("enum".into(), values.into());
    schema.insert("description".into(), lines.join("\n").into());
}

/// An optional field is omitted if it is `None`, so it is never null.
fn forbid_null(property: &mut Value) {
    let Some(fields) = property.as_object_mut() else {
        return;
    };
    if let Some(Value::Array(types)) = fields.get("type") {
        fields["type"] = types[0].clone();
    }
    if fields
        .get("anyOf")
        .is_some_and(|all| all[1]["type"] == "null")
    {
        let choices = fields.remove("anyOf").unwrap();
        fields.extend(choices[0].as_object().unwrap().clone());
    }
    if let Some(Value::String(text)) = fields.get_mut("description") {
        *text = text.replace("`None`", "Absent");
    }
}
