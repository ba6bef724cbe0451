//! The definitions in the user's file.

use crate::strip::{self, items};
use serde_json::{Value, json};
use tepui_page::schedulers;
use tepui_services::{App, PathId};

/// The definitions of a file, which may be a list.
pub fn definitions(file: &Value) -> &[Value] {
    file.as_array()
        .map_or(std::slice::from_ref(file), Vec::as_slice)
}

/// Whether a file defines a job. `tepui run` decides in the same way.
pub fn is_job(definition: &Value) -> bool {
    definition.get("id").is_none() && definition.get("name").is_some()
}

/// A sentence about misspelt keys of a file, which change nothing.
pub fn ignored_keys(definition: Value) -> Option<String> {
    match is_job(&definition) {
        true => schedulers::Change::PutJob { definition }.ignored_keys(),
        false => schedulers::Change::put_app_or_group(definition).ignored_keys(),
    }
}

pub fn is_group(definition: &Value) -> bool {
    definition
        .get("apps")
        .or(definition.get("groups"))
        .or(definition.get("pods"))
        .is_some()
}

/// Whether the settings that are stripped, and that replace instances, are equal.
pub fn same_program(old: &App, new: &App) -> bool {
    let parts = |app: &App| {
        let checks = Vec::from_iter(app.health_checks.iter().map(|one| {
            let path = one.path.as_deref().filter(|path| *path != "/");
            (path, &one.command, one.ignore_http_1xx, one.ipv6)
        }));
        let labels = Vec::from_iter(app.ports.iter().map(|port| &port.labels));
        let user = app.user.as_deref().unwrap_or_default();
        let launch = (
            &app.cmd,
            &app.args,
            user,
            &app.env,
            &app.fetch,
            &app.executor,
        );
        let container = (
            &app.container,
            &app.network,
            &app.linux,
            app.tty,
            &app.secrets,
            &app.pod,
        );
        format!("{launch:?}{container:?}{checks:?}{labels:?}")
    };
    parts(old) == parts(new)
}

/// Strips an app, or a group with all that it contains. The reader has accepted it. `read` returns
/// each app as it is afterwards, and its command.
pub fn stripped<'a>(
    definition: &Value,
    parent: &PathId,
    read: &dyn Fn(&PathId) -> Option<(&'a App, &'static str)>,
) -> Value {
    let id = parent.join(definition["id"].as_str().unwrap_or_default());
    let id = id.unwrap_or_else(|_| parent.clone());
    if let Some((app, command)) = read(&id).filter(|_| !is_group(definition)) {
        let pod = app.pod.as_ref().map(|_| strip::pod_as_app(definition, app));
        let mut stripped = strip::apps()(pod.as_ref().unwrap_or(definition), command);
        strip::settle(&mut stripped, app);
        return stripped;
    }
    let mut group = json!({ "id": id.as_str() });
    for key in ["apps", "groups", "dependencies"] {
        let pods = items(&definition["pods"]).iter().filter(|_| key == "apps");
        let members = items(&definition[key])
            .iter()
            .chain(pods)
            .map(|one| match key {
                "apps" => stripped(one, &id, read),
                // A group without members would be taken for an app.
                "groups" if is_group(one) => stripped(one, &id, read),
                "groups" => json!({ "id": one["id"] }),
                _ => one.clone(),
            });
        group[key] = members.collect();
    }
    group
}
