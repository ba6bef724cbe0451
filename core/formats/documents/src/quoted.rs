//! Converts quoted numbers and booleans. Templates and some editors put every value in quotes.

use crate::keys::{Kind, Type};
use serde_json::{Number, Value};

/// Converts each string in a definition, or a list of them, whose key allows only a number or a
/// boolean. Other strings are left for the readers of definitions to report.
pub(crate) fn unquote(document: &mut Value) {
    match document {
        Value::Array(definitions) => definitions.iter_mut().for_each(unquote),
        definition => convert(definition, Type::of(Kind::of(definition))),
    }
}

/// The recursion is bounded, because both parsers limit the depth of documents.
fn convert(value: &mut Value, of: Type) {
    match value {
        Value::Array(items) => {
            if let Some(inner) = of.item() {
                items.iter_mut().for_each(|item| convert(item, inner));
            }
        }
        Value::Object(keys) => {
            for (key, value) in keys {
                match of.of_key(key) {
                    None | Some(Type::ANY) => {}
                    Some(inner) => convert(value, inner),
                }
            }
        }
        Value::String(text) if !of.allows("text") => {
            let text = text.trim();
            if of.is_number()
                && let Some(number) = number(text)
            {
                *value = number.into();
            } else if of.allows("flag")
                && let Ok(flag) = text.to_lowercase().parse::<bool>()
            {
                *value = flag.into();
            }
        }
        _ => {}
    }
}

/// Reads a finite number.
pub(crate) fn number(text: &str) -> Option<Number> {
    let whole = text.parse::<i64>().ok().map(Number::from);
    whole.or_else(|| Number::from_f64(text.parse().ok()?))
}
