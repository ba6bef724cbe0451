use super::description;
use super::schemas::REFERENCE;
use crate::routes::Body;
use crate::routes::act::ActRequest;
use crate::routes::change::ChangeRequest;
use serde::Serialize;
use serde_json::{Value, json};

/// Formats JSON with each short value on one line.
fn formatted(value: &Value, indent: &str) -> String {
    let line = value.to_string();
    let inner = format!("{indent} ");
    match value {
        Value::Object(fields) if line.len() > 140 => {
            let lines = fields
                .iter()
                .map(|(key, field)| format!("{inner}{}: {}", json!(key), formatted(field, &inner)));
            format!("{{\n{}\n{indent}}}", Vec::from_iter(lines).join(",\n"))
        }
        Value::Array(items) if line.len() > 140 && items[0].is_object() => {
            let lines = items.iter().map(|item| format!("{inner}{item}"));
            format!("[\n{}\n{indent}]", Vec::from_iter(lines).join(",\n"))
        }
        _ => line,
    }
}

#[test]
fn the_served_description_is_current() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/openapi.json");
    let generated = formatted(&description(), "") + "\n";
    if std::env::var_os("TEPUI_REWRITE").is_some() {
        std::fs::write(path, &generated).unwrap();
    }
    let is_current = std::fs::read_to_string(path).unwrap() == generated;
    assert!(
        is_current,
        "run this test with TEPUI_REWRITE=1, and review the difference"
    );
    let with_rust_path = generated.lines().find(|line| line.contains("::"));
    assert_eq!(with_rust_path, None, "users read this doc comment");
}

fn resolved<'a>(schemas: &'a Value, schema: &'a Value) -> &'a Value {
    match schema["$ref"].as_str() {
        Some(reference) => &schemas[reference.trim_start_matches(REFERENCE)],
        None => schema,
    }
}

/// A value that has every field of the schema, none with its default.
fn example(schemas: &Value, schema: &Value) -> Value {
    let schema = resolved(schemas, schema);
    if let Some(first) = schema["oneOf"].get(0) {
        return example(schemas, first);
    }
    match schema["type"].as_str().unwrap() {
        _ if schema["const"].is_string() => schema["const"].clone(),
        "string" => json!("2027-01-01T00:00:00Z"),
        "integer" => json!(1),
        "number" => json!(1.5),
        "boolean" => json!(true),
        "array" => json!([example(schemas, &schema["items"])]),
        _ => {
            let properties = schema["properties"].as_object().into_iter().flatten();
            let fields = properties.map(|(name, field)| (name.clone(), example(schemas, field)));
            fields.collect()
        }
    }
}

fn assert_read_as_described<T: Body + Serialize>(schemas: &Value, name: &str) {
    let read = |body: &Value| T::read(&body.to_string()).map(|request| json!(request));
    for action in schemas[name]["oneOf"].as_array().unwrap() {
        let action = resolved(schemas, action);
        let full = example(schemas, action);
        assert_eq!(read(&full).unwrap(), full);
        for field in full.as_object().unwrap().keys() {
            let mut body = full.clone();
            body[field] = json!([[[]], 0]);
            let is_free_form = field == "definition" || field == "earlier";
            assert!(is_free_form || read(&body).is_err(), "{body}");
            body.as_object_mut().unwrap().remove(field);
            let is_required = action["required"]
                .as_array()
                .unwrap()
                .contains(&json!(field));
            assert_eq!(read(&body).is_err(), is_required, "{field} in {full}");
        }
        let mut longer = full;
        longer["undescribed"] = json!(1);
        assert!(read(&longer).is_err(), "{longer}");
    }
}

#[test]
fn requests_are_read_as_described() {
    let schemas = &description()["components"]["schemas"];
    assert_read_as_described::<ChangeRequest>(schemas, "ChangeRequest");
    assert_read_as_described::<ActRequest>(schemas, "ActRequest");
}
