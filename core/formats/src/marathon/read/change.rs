//! Reads the bodies of requests as changes for the scheduler.

use super::app::{self, ReadContext};
use super::{Field, GroupContext, Problems, pod, volumes};
use crate::Hints;
use crate::marathon::{Error, Mismatch};
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::ToString;
use alloc::sync::Arc;
use alloc::vec;
use serde_json::Value;
use tepui_apps::{App, AppChange, Change, GroupUpdate, Mode, PathId, Version};

/// Reads an app, a pod or a group as the change that creates or replaces it.
///
/// # Errors
/// Each invalid field.
pub fn definition(json: &Value) -> Result<(Change, Hints), Error> {
    let mut hints = Hints::default();
    let mode = Mode::Put;
    if ["apps", "groups", "pods"]
        .iter()
        .any(|key| json.get(key).is_some())
        || tepui_documents::has_only_volumes(json)
    {
        let context = GroupContext {
            is_complete: true,
            existing: None,
        };
        let change = group_change(json, &PathId::root(), mode, context, &mut hints)?;
        return Ok((change, hints));
    }
    let app = if json.get("containers").is_some() {
        new_pod(json, None, &mut hints)?
    } else if json["tepui"]["pod"] == true {
        // `GET /v2/apps?embed=tepui` lists a pod as an app, with its real definition inside.
        new_pod(&json["tepui"]["spec"], None, &mut hints)?
    } else {
        new_app(json, &mut hints)?
    };
    let apps = vec![app];
    Ok((Change::Apps { apps, mode }, hints))
}

/// Parses the body of `POST /v2/apps`.
///
/// # Errors
/// If any field is invalid. The error lists all such fields.
pub fn new_app(body: &Value, hints: &mut Hints) -> Result<(PathId, AppChange), Error> {
    let problems = Problems::default();
    let json = problems.root(body).required();
    let mut app = App::new(PathId::root());
    if json.object().is_some() {
        app.id = id(&json, &PathId::root());
        app::apply(&json, &mut app, ReadContext::default());
    }
    problems.move_hints(hints);
    problems.or((app.id.clone(), AppChange::Replace(Arc::new(app))))
}

/// Parses the body of a request that defines a pod. `path` is the pod's id from the URL.
///
/// # Errors
/// If any field is invalid. The error lists each invalid field.
pub fn new_pod(
    body: &Value,
    path: Option<PathId>,
    hints: &mut Hints,
) -> Result<(PathId, AppChange), Error> {
    let problems = Problems::default();
    let json = problems.root(body).required();
    json.object();
    let is_named = path.is_none() || !json.at("id").is_missing();
    let named = is_named.then(|| id(&json, &PathId::root()));
    if path.is_some() && named.is_some() && path != named {
        json.at("id").invalid("must be the id in the URL");
    }
    let app = pod::read(&json, path.or(named).unwrap_or_else(PathId::root));
    problems.move_hints(hints);
    problems.or((app.id.clone(), AppChange::Replace(Arc::new(app))))
}

/// Parses the body of a request for the group at `path` into a change.
///
/// # Errors
/// If any fields are invalid. The error lists all of them.
pub fn group_change(
    body: &Value,
    path: &PathId,
    mode: Mode,
    context: GroupContext<'_>,
    hints: &mut Hints,
) -> Result<Change, Error> {
    let problems = Problems::default();
    let json = problems.root(body).required();
    json.object();
    // Use the id in the body for a `POST`, whose URL names the parent group. Also use it for `PUT
    // /v2/groups`, which would otherwise replace the whole root group.
    let names_group = !json.at("id").is_missing() && (mode == Mode::Create || path.is_root());
    let id = if names_group {
        id(&json, path)
    } else {
        path.clone()
    };
    // A file needs `groups: []` to be read as a group, so that alone does not empty it.
    let has_members = json.at("groups").objects().next().is_some()
        || (["apps", "pods", "volumes"].iter()).any(|key| !json.at(key).is_missing());
    if let Some(factor) = json.at("scaleBy").ratio(1e6) {
        alone(&json, "scaleBy");
        if mode == Mode::Create {
            json.at("scaleBy")
                .invalid("needs a group that exists: use PUT");
        }
        return problems.or(Change::ScaleGroup(id, factor));
    }
    if mode != Mode::Create
        && !has_members
        && let Some(version) = version(&json)
    {
        return problems.or(Change::RevertGroup(id, version));
    }
    let mut listed = BTreeSet::new();
    list_ids(&json, &id, &mut listed);
    let mut group = group(&json, id, &listed);
    volumes::apply(&json, &mut group, context);
    problems.move_hints(hints);
    problems.or(Change::Group { group, mode })
}

/// Reads the `id` field of a JSON object, and resolves it relative to `group`. If the id is missing
/// or invalid, records the problem and returns `group`.
pub(super) fn id(json: &Field<'_>, group: &PathId) -> PathId {
    let field = json.at("id").required();
    let is_relative = |text: &str| text.ends_with("/.") || text.ends_with("..");
    if field.text().is_some_and(is_relative) {
        field.invalid("must not end with '.' or '..'");
    }
    let id = field.text().map(|text| group.join(text));
    let id = id.and_then(|id| id.map_err(|error| field.invalid(error.to_string())).ok());
    id.unwrap_or_else(|| group.clone())
}

/// Returns the version to revert to, if the object specifies one.
pub(super) fn version(json: &Field<'_>) -> Option<Version> {
    let field = json.at("version");
    let version = Version::parse(field.text()?);
    if version.is_none() {
        field.wrong_type(Mismatch::NotTime);
    }
    alone(json, "version");
    version
}

fn alone(json: &Field<'_>, key: &str) {
    let is_other = |(name, value): (&str, Field<'_>)| match name {
        "groups" => !value.is_empty(),
        _ => name != key && name != "id" && !value.is_missing(),
    };
    if json.entries().any(is_other) {
        json.invalid(format!(
            "The '{key}' field may only be combined with the 'id' field."
        ));
    }
}

fn list_ids(json: &Field<'_>, group: &PathId, listed: &mut BTreeSet<PathId>) {
    for list in [json.at("apps"), json.at("pods").if_set()] {
        listed.extend(list.objects().map(|app| id(&app, group)));
    }
    for inner in json.at("groups").objects() {
        let id = id(&inner, group);
        list_ids(&inner, &id, listed);
        listed.insert(id);
    }
}

/// Reads a group recursively. The recursion is bounded, because serde_json limits the depth of
/// documents.
fn group(json: &Field<'_>, own: PathId, listed: &BTreeSet<PathId>) -> GroupUpdate {
    // Marathon ignores a group's `pods` list in requests, and Marathon's clients send an empty
    // `pods` list for any group.
    let pods = json.at("pods").if_set();
    let pod = |item: Field<'_>| pod::read(&item, id(&item, &own));
    let app = |item: Field<'_>| {
        let mut app = App::new(id(&item, &own));
        let current = None;
        let listed = Some(listed);
        app::apply(&item, &mut app, ReadContext { current, listed });
        app
    };
    let inner = |item: Field<'_>| group(&item, id(&item, &own), listed);
    let dependency = |item: Field<'_>| {
        let text = item.text()?;
        // Resolve a relative id such as `db` against the parent group, so that it names a sibling:
        // a group cannot depend on its own members. An id that starts with `..` is resolved against
        // the group itself.
        let start = if text.starts_with("..") {
            None
        } else {
            own.parent()
        };
        let id = start.as_ref().unwrap_or(&own).join(text);
        id.map_err(|error| item.invalid(error.to_string())).ok()
    };
    let given = |key| Some(json.at(key)).filter(|field| !field.is_missing());
    GroupUpdate {
        apps: given("apps").map(|list| list.objects().map(app).collect()),
        groups: given("groups").map(|list| list.objects().map(inner).collect()),
        dependencies: given("dependencies")
            .map(|list| list.items().filter_map(dependency).collect()),
        pods: (!pods.is_missing()).then(|| pods.objects().map(pod).collect()),
        enforce_role: Some(json.at("enforceRole"))
            .filter(|one| !one.is_empty())
            .and_then(|one| one.flag()),
        volumes: None,
        id: own,
    }
}
