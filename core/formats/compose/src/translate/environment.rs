//! A service's variables, and the guard against variables that have gone missing.

use super::{Context, Draft};
use crate::files::FileKind;
use crate::load::dotenv;
use crate::node::{Node, Value};
use crate::project::VARIABLES_LABEL;
use crate::remark::Remark;
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};

pub(super) fn apply(draft: &mut Draft, cx: &mut Context<'_>) -> Result<(), Remark> {
    let service = draft.node.clone();
    let mut own = BTreeMap::new();
    for (name, node) in service.entries_of("environment")? {
        own.insert(name.to_owned(), value(name, node, cx)?);
    }
    let mut variables = BTreeMap::new();
    for item in service.items_of("env_file")? {
        read_file(item, &own, &mut variables, cx)?;
    }
    for (name, value) in own {
        match value {
            Some(value) => variables.insert(name, value),
            None => variables.remove(&name),
        };
    }
    if let Some(origin) = service.get("environment").or(service.get("env_file"))
        && !variables.is_empty()
    {
        draft.set("sealedEnv", json!(variables), origin);
    }
    Ok(())
}

/// The value of a variable or a build argument. Without one, it has that of the project.
pub(super) fn value(
    name: &str,
    node: &Node,
    cx: &mut Context<'_>,
) -> Result<Option<String>, Remark> {
    match &node.value {
        Value::Null => Ok(cx.usage.get(node, name, true)),
        Value::Plain(text) => {
            let converted = as_compose_writes(text);
            if converted
                .as_ref()
                .is_some_and(|converted| converted != text)
            {
                cx.note(
                    node,
                    "changes its spelling, because Compose reads it as a number or a boolean. \
                     Put it in quotes to keep it",
                );
            }
            Ok(Some(converted.unwrap_or_else(|| text.clone())))
        }
        _ => Ok(Some(node.text()?.into())),
    }
}

/// What a program has always got under Compose for an unquoted number or boolean.
fn as_compose_writes(text: &str) -> Option<String> {
    if matches!(text, "True" | "TRUE" | "False" | "FALSE") {
        return Some(text.to_ascii_lowercase());
    }
    if !text.starts_with(|c: char| c.is_ascii_digit() || "+-.".contains(c)) {
        return None;
    }
    let plain = text.replace('_', "");
    let digits = plain.trim_start_matches(['+', '-']);
    let (radix, body) = match digits.as_bytes() {
        [b'0', b'x' | b'X', ..] => (16, &digits[2..]),
        [b'0', b'o' | b'O', ..] => (8, &digits[2..]),
        [b'0', b'b' | b'B', ..] => (2, &digits[2..]),
        [b'0', _, ..] => (8, digits),
        _ => (10, digits),
    };
    if let Ok(number) = u64::from_str_radix(body, radix)
        && plain.len() <= digits.len() + 1
    {
        let sign = if plain.starts_with('-') && number != 0 {
            "-"
        } else {
            ""
        };
        return Some(format!("{sign}{number}"));
    }
    let number: f64 = plain
        .parse()
        .ok()
        .filter(|number: &f64| number.is_finite())?;
    let scientific = format!("{number:e}");
    let (mantissa, exponent) = scientific.split_once('e')?;
    Some(match exponent.parse::<i32>().ok()? {
        -4..6 => number.to_string(),
        exponent => format!("{mantissa}e{exponent:+03}"),
    })
}

fn read_file(
    item: &Node,
    own: &BTreeMap<String, Option<String>>,
    variables: &mut BTreeMap<String, String>,
    cx: &mut Context<'_>,
) -> Result<(), Remark> {
    let written = if item.is_map() {
        item.only_keys(&["path", "required", "format"])?;
        item.required("path")?
    } else {
        item.text()?
    };
    let path = item.path(&cx.options.with_home(written));
    let shown = cx.scope.shown(&path);
    if item.flag_of("required")? == Some(false) {
        if cx.scope.kind(&path) == Ok(FileKind::Missing) {
            cx.usage.unset.insert(shown, (item.remark(""), true));
            return Ok(());
        }
        cx.usage.set.insert(shown.clone());
    }
    let text = cx.scope.text(&path).map_err(|why| item.remark(why))?;
    let name = shown.trim_prefix("./").to_owned();
    let mut lookup = |name: &str, has_default: bool| {
        let of_service = own.get(name).cloned().flatten();
        cx.usage
            .get(item, name, has_default || of_service.is_some())
            .or(of_service)
    };
    dotenv::read(
        &name,
        &text,
        item.text_of("format")? == Some("raw"),
        &mut lookup,
        variables,
    )?;
    if !cx.files.contains(&name) {
        cx.files.push(name);
    }
    Ok(())
}

/// Warns about unset variables, and refuses those that the running version had: that is a pipeline
/// without its `.env`. Records the set ones for the next time.
pub(super) fn record_variables(drafts: &mut [Draft], cx: &mut Context<'_>) {
    let labels = cx
        .deployed
        .apps
        .values()
        .filter_map(|app| app["labels"][VARIABLES_LABEL].as_str());
    let had = BTreeSet::from_iter(labels.flat_map(|names| names.split(',')));
    for (name, (place, has_default)) in &cx.usage.unset {
        let remark = |text: String| Remark {
            text,
            ..place.clone()
        };
        if had.contains(name.as_str())
            && !cx.usage.set.contains(name)
            && !cx.options.may_be_unset.contains(name)
        {
            cx.refusals.push(remark(format!(
                "the running version had {name}, which is missing now. Provide it again, or \
                 confirm with `--unset {name}`"
            )));
        } else if !has_default {
            cx.notes.push(remark(format!(
                "the variable {name} is not set, and counts as empty"
            )));
        }
    }
    let names = Vec::from_iter(cx.usage.set.iter().map(String::as_str)).join(",");
    for draft in drafts.iter_mut().filter(|_| !names.is_empty()) {
        draft.app["labels"][VARIABLES_LABEL] = json!(names);
    }
}
