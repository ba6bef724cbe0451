//! A service's variables, and the guard against variables that have gone missing.

use super::scalars::as_compose_writes;
use super::{Context, Draft};
use crate::budget;
use crate::files::FileKind;
use crate::load::{Variables, dotenv};
use crate::node::{Node, Value};
use crate::project::VARIABLES_LABEL;
use crate::remark::{Remark, quoted};
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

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
        let texts = variables
            .iter()
            .map(|(name, value)| (name.as_str(), &**value));
        draft.set("sealedEnv", texts.collect(), origin);
    }
    Ok(())
}

/// The value of a variable or a build argument. Without one, it has that of the project.
pub(super) fn value(
    name: &str,
    node: &Node,
    cx: &mut Context<'_>,
) -> Result<Option<Rc<str>>, Remark> {
    match &node.value {
        Value::Null => {
            let value = cx.usage.get(node, name, true);
            cx.budget
                .spend(value.as_deref().map_or(0, str::len), node)?;
            Ok(value)
        }
        Value::Plain(text) => {
            let converted = as_compose_writes(text);
            if converted
                .as_ref()
                .is_some_and(|converted| converted != text)
            {
                cx.note(
                    node,
                    "changes its spelling, because Compose reads it as a number, a boolean or a \
                     date. Put it in quotes to keep it",
                );
            }
            Ok(Some(converted.as_deref().unwrap_or(text).into()))
        }
        _ => Ok(Some(node.text()?.into())),
    }
}

fn read_file(
    item: &Node,
    own: &BTreeMap<String, Option<Rc<str>>>,
    variables: &mut Variables,
    cx: &mut Context<'_>,
) -> Result<(), Remark> {
    cx.budget.check()?;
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
            cx.usage.unset.insert(shown, (item.with(Value::Null), true));
            return Ok(());
        }
        cx.usage.set.insert(shown.clone());
    }
    let text = cx
        .scope
        .variables(&path, false)
        .map_err(|why| item.remark(why))?;
    let name = shown.trim_prefix("./").to_owned();
    let mut lookup = |name: &str, has_default: bool| {
        let of_service = own.get(name).cloned().flatten();
        cx.usage
            .get(item, name, has_default || of_service.is_some())
            .or(of_service)
    };
    let read = dotenv::read(
        &name,
        &text,
        item.text_of("format")? == Some("raw"),
        &mut lookup,
        variables,
    );
    // Each service would read the file again, and report the same mistake.
    let bytes = read.inspect_err(|mistake| cx.budget.stop(mistake))?;
    cx.budget.spend(bytes, item)?;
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
        if let Err(refusal) = cx.budget.spend(budget::overhead(place), place) {
            return cx.refusals.push(refusal);
        }
        if had.contains(name.as_str())
            && !cx.usage.set.contains(name)
            && !cx.options.may_be_unset.contains(name)
        {
            cx.refusals.push(place.remark(format!(
                "the running version had {name}, which is missing now. Provide it again, or \
                 confirm with `--unset {}`",
                quoted(name)
            )));
        } else if !has_default {
            cx.notes.push(place.remark(format!(
                "the variable {name} is not set, and counts as empty"
            )));
        }
    }
    let names = Vec::from_iter(cx.usage.set.iter().map(String::as_str)).join(",");
    for draft in drafts.iter_mut().filter(|_| !names.is_empty()) {
        if let Err(refusal) = cx.budget.spend(names.len(), &draft.node) {
            return cx.refusals.push(refusal);
        }
        draft.app["labels"][VARIABLES_LABEL] = json!(names);
    }
}
