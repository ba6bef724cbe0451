//! Reads the bodies of requests as changes for the scheduler.

use super::app::{self, Surroundings};
use super::{Field, Problems, pod};
use crate::hints::Hints;
use crate::marathon::error::Error;
use serde_json::Value;
use std::collections::BTreeSet;
use std::sync::Arc;
use tepui_core::ids::TaskId;
use tepui_services::{App, AppChange, Change, GroupUpdate, Mode, Patch, PathId, Problem, Version};

/// The body of `POST /v2/apps`.
pub fn new_app(body: &Value, hints: &Hints) -> Result<(PathId, AppChange), Error> {
    let problems = Problems::with(hints);
    let json = problems.root(body).required();
    let mut app = App::new(PathId::root());
    if json.object().is_some() {
        app.id = id(&json, &PathId::root());
        app::apply(&json, &mut app, Surroundings::default());
    }
    problems.or((app.id.clone(), AppChange::Replace(Arc::new(app))))
}

/// The body of a request for a pod. `path` is the id in the URL.
pub fn new_pod(
    body: &Value,
    path: Option<PathId>,
    hints: &Hints,
) -> Result<(PathId, AppChange), Error> {
    let problems = Problems::with(hints);
    let json = problems.root(body).required();
    json.object();
    let is_named = path.is_none() || !json.at("id").is_missing();
    let named = is_named.then(|| id(&json, &PathId::root()));
    if path.is_some() && named.is_some() && path != named {
        json.at("id").invalid("must be the id in the URL");
    }
    let app = pod::read(&json, path.or(named).unwrap_or_else(PathId::root));
    problems.or((app.id.clone(), AppChange::Replace(Arc::new(app))))
}

/// One app of a `PUT` or `PATCH`. `path` is the id in the URL, which wins over that of the body. If
/// `is_partial`, missing fields keep their values.
pub fn app_change(json: &Field<'_>, path: Option<PathId>, is_partial: bool) -> (PathId, AppChange) {
    json.object();
    let id = path.unwrap_or_else(|| id(json, &PathId::root()));
    // An app that was read and is sent back contains its version, too. Some clients drop
    // `versionInfo`, but they send a complete definition.
    let has = |key| json.value().get(key).is_some_and(|value| !value.is_null());
    let is_complete = ["cpus", "mem", "instances"].into_iter().all(has)
        && ["cmd", "args", "container"].into_iter().any(has);
    let is_whole = has("versionInfo") || is_complete;
    if !is_whole && let Some(version) = version(json) {
        return (id, AppChange::Revert(version));
    }
    // Types do not depend on the current definition, and they have an error of their own. Rules do:
    // they are checked within the scheduler's step.
    json.check_types(|json| app::apply(json, &mut App::new(id.clone()), Surroundings::default()));
    let (body, new) = (json.value().clone(), App::new(id.clone()));
    let hints = json.hints();
    let apply = move |current: Option<&App>| {
        let problems = Problems::with(&hints);
        let mut app = current.filter(|_| is_partial).unwrap_or(&new).clone();
        let is_scaling = |key: &String| key == "id" || key == "instances";
        let mut keys = body.as_object().into_iter().flat_map(serde_json::Map::keys);
        if app.pod.is_some() && !keys.all(is_scaling) {
            let text = "This is a pod: change it with PUT /v2/pods/ID, or send only instances.";
            return Err(vec![Problem::new("/", text)]);
        }
        if app.pod.is_some() {
            let instances = problems.root(&body).at("instances").count();
            app.instances = instances.unwrap_or(app.instances);
        } else {
            let listed = None;
            app::apply(
                &problems.root(&body),
                &mut app,
                Surroundings { current, listed },
            );
        }
        let found = problems.into_list();
        if found.is_empty() {
            Ok(app)
        } else {
            Err(found)
        }
    };
    // A replay has no body, so the result is recorded.
    let patch = Patch::new(move |current| tepui_recorder::tape::through(|| apply(current)));
    (id, AppChange::Patch(patch))
}

/// The body of a request for the group at `path`.
pub fn group_change(
    body: &Value,
    path: &PathId,
    mode: Mode,
    hints: &Hints,
) -> Result<Change, Error> {
    let problems = Problems::with(hints);
    let json = problems.root(body).required();
    json.object();
    // `POST` names the parent in the URL. `PUT /v2/groups` with an id must not empty the root.
    let names_group = !json.at("id").is_missing() && (mode == Mode::Create || path.is_root());
    let id = match names_group {
        true => id(&json, path),
        false => path.clone(),
    };
    let has_members = ["apps", "groups", "pods"]
        .iter()
        .any(|key| !json.at(key).is_missing());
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
    let group = group(&json, id, &listed);
    problems.or(Change::Group { group, mode })
}

/// The body of `POST /v2/tasks/delete`.
pub fn task_ids(body: &Value) -> Result<Vec<TaskId>, Error> {
    let problems = Problems::default();
    let texts = problems.root(body).at("ids").required().strings();
    let read = |text: &String| {
        let id = TaskId::new(text)
            .ok()
            .filter(|id| PathId::of_task(id).is_some());
        let text = tepui_http::excerpt(text);
        id.ok_or_else(|| Error::bad_request(format!("Invalid task id '{text}'.")))
    };
    problems.or(texts)?.iter().map(read).collect()
}

/// The object's id, relative to `group`.
fn id(json: &Field<'_>, group: &PathId) -> PathId {
    let field = json.at("id").required();
    let is_relative = |text: &str| text.ends_with("/.") || text.ends_with("..");
    if field.text().is_some_and(is_relative) {
        field.invalid("must not end with '.' or '..'");
    }
    let id = field.text().map(|text| group.join(text));
    let id = id.and_then(|id| id.map_err(|error| field.invalid(error.to_string())).ok());
    id.unwrap_or_else(|| group.clone())
}

/// The version to return to, if the object names one.
fn version(json: &Field<'_>) -> Option<Version> {
    let field = json.at("version");
    let version = Version::parse(field.text()?);
    if version.is_none() {
        field.wrong_shape("error.expected.date");
    }
    alone(json, "version");
    version
}

fn alone(json: &Field<'_>, key: &str) {
    let is_other =
        |(name, value): (&str, Field<'_>)| name != key && name != "id" && !value.is_missing();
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

/// serde_json limits the depth of documents, and so that of this recursion.
fn group(json: &Field<'_>, own: PathId, listed: &BTreeSet<PathId>) -> GroupUpdate {
    // Marathon ignores this list in requests, and its clients send an empty one for any group.
    let pods = json.at("pods").if_set();
    let pod = |item: Field<'_>| pod::read(&item, id(&item, &own));
    let app = |item: Field<'_>| {
        let mut app = App::new(id(&item, &own));
        let (current, listed) = (None, Some(listed));
        app::apply(&item, &mut app, Surroundings { current, listed });
        app
    };
    let inner = |item: Field<'_>| group(&item, id(&item, &own), listed);
    let dependency = |item: Field<'_>| {
        let text = item.text()?;
        // A group cannot depend on its own members, so `db` can only be a neighbour.
        let start = own.parent().filter(|_| !text.starts_with(".."));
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
        id: own,
    }
}
