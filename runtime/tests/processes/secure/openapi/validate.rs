//! Validates JSON against the schemas of the OpenAPI description. Unlike JSON Schema, it rejects
//! fields that a schema does not list. It panics at a keyword that it does not implement.

use serde_json::Value;
use tepui_api::time::Moment;

/// Follows a `$ref`, if `value` has one.
pub fn resolved<'a>(document: &'a Value, value: &'a Value) -> &'a Value {
    match value["$ref"].as_str() {
        Some(reference) => document.pointer(&reference[1..]).expect(reference),
        None => value,
    }
}

fn has_type(value: &Value, name: &Value) -> bool {
    match name.as_str() {
        Some("null") => value.is_null(),
        Some("boolean") => value.is_boolean(),
        Some("integer") => value.is_i64() || value.is_u64(),
        Some("number") => value.is_number(),
        Some("string") => value.is_string(),
        Some("array") => value.is_array(),
        Some("object") => value.is_object(),
        _ => name
            .as_array()
            .unwrap()
            .iter()
            .any(|one| has_type(value, one)),
    }
}

/// The error names the path to the first violation.
pub fn validate(document: &Value, schema: &Value, value: &Value) -> Result<(), String> {
    let schema = resolved(document, schema);
    if schema.is_boolean() {
        return match schema == true {
            true => Ok(()),
            false => Err(String::from(" is not allowed")),
        };
    }
    if let Some(choices) = schema["anyOf"].as_array().or(schema["oneOf"].as_array()) {
        let results = choices.iter().map(|one| validate(document, one, value));
        let errors = Vec::from_iter(results.filter_map(Result::err));
        return match errors.len() < choices.len() {
            true => Ok(()),
            false => Err(errors.join(", or ")),
        };
    }
    for (keyword, rule) in schema.as_object().unwrap() {
        let length = value.as_array().map(|items| items.len() as u64);
        let is_met = match keyword.as_str() {
            "type" => has_type(value, rule),
            "const" => value == rule,
            "enum" => rule.as_array().unwrap().contains(value),
            "minimum" => !value.is_number() || value.as_f64() >= rule.as_f64(),
            "maximum" => value.as_f64() <= rule.as_f64(),
            "minItems" => length >= rule.as_u64(),
            "maxItems" => length <= rule.as_u64(),
            "format" if rule == "date-time" => value
                .as_str()
                .is_none_or(|text| Moment::parse(text).is_some()),
            "required" => {
                let mut names = rule.as_array().unwrap().iter();
                names.all(|name| value.get(name.as_str().unwrap()).is_some())
            }
            "description" | "format" => true,
            // These are checked below.
            "properties" | "additionalProperties" | "items" | "prefixItems" => true,
            _ => panic!("implement the keyword {keyword}"),
        };
        if !is_met {
            return Err(format!(" violates {keyword} {rule}: {value}"));
        }
    }
    for (index, item) in value.as_array().into_iter().flatten().enumerate() {
        let inner = schema["prefixItems"].get(index).unwrap_or(&schema["items"]);
        validate(document, inner, item).map_err(|error| format!("/{index}{error}"))?;
    }
    for (name, field) in value.as_object().into_iter().flatten() {
        let inner = schema["properties"].get(name);
        let inner = inner.or(schema.get("additionalProperties"));
        let inner = inner.ok_or_else(|| format!("/{name} is not described"))?;
        validate(document, inner, field).map_err(|error| format!("/{name}{error}"))?;
    }
    Ok(())
}
