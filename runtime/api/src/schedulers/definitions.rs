//! Definitions, in the form that users write.

use super::apps::unknown;
use super::protocol::Question;
use super::{Connection, Rows, Stop, Wanted, absolute};
use crate::answer::Refusal;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use tepui_apps::Definition;
use tepui_documents::REDUNDANT_APP_KEYS;
use tepui_formats::marathon::write::{app, object, pod};

/// An item of a list of apps or jobs that was requested with `definitions=true`.
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ListedDefinition {
    #[cfg_attr(test, schemars(with = "crate::openapi::Definition"))]
    pub definition: Value,
    /// The scheduler's key `tepui`. Only apps have it.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "crate::openapi::SchedulerReport"))]
    pub progress: Option<Value>,
}

/// Asks for one page of the definitions of the apps that the caller may see.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ListDefinitions {
    pub offset: usize,
    pub limit: usize,
}

impl Question for ListDefinitions {
    const NAME: &'static str = "definitions";
    type Answer = ListedDefinitions;
}

#[derive(Debug, Serialize, Deserialize)]
pub struct ListedDefinitions {
    pub items: Vec<ListedDefinition>,
    /// The number of definitions on all pages.
    pub total: usize,
}

/// Returns the definitions of many apps in one response, for `tepui rehearse`.
pub(crate) fn of_apps(
    to: &mut Connection<'_>,
    wanted: &Wanted<'_>,
) -> Result<Rows<ListedDefinition>, Stop> {
    let Wanted { offset, limit, .. } = *wanted;
    let listed = to.query(&ListDefinitions { offset, limit })?;
    Ok(wanted.rows(to.scheduler(), listed.items, listed.total))
}

/// Asks for one version of an app or a pod, as [`written`] returns it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ShowDefinition {
    pub id: String,
    /// A version, its short name, or an empty string for the current one.
    pub version: String,
}

impl Question for ShowDefinition {
    const NAME: &'static str = "definition";
    type Answer = Map<String, Value>;
}

/// Fetches the app's definition at `version`, or its current definition if `version` is empty.
pub(crate) fn definition_at(
    to: &mut Connection<'_>,
    id: &str,
    version: &str,
) -> Result<Value, Stop> {
    let question = ShowDefinition {
        id: absolute(id),
        version: version.into(),
    };
    let refusal = match to.query(&question) {
        Ok(keys) if keys.contains_key("id") => return Ok(Value::Object(keys)),
        // A framework can report the address of any server, whose answer must not be shown.
        Ok(_) => super::connection::unreadable(),
        Err(Stop::Refused(Refusal::NotFound(..))) if version.is_empty() => unknown(id),
        Err(Stop::Refused(Refusal::NotFound(text, _))) => {
            let next = "The app's page and `tepui apps ID` list its versions.";
            Refusal::NotFound(text, next.into())
        }
        Err(stop) => return Err(stop),
    };
    Err(refusal.into())
}

/// An app or a pod as a user would write it. An autoscaled one has the number of instances of its
/// definition, because sending back a current count of 0 would suspend it.
#[must_use]
pub fn written(definition: &Definition) -> Value {
    match definition.app.pod {
        Some(_) => reduced(&object(|json| pod::shown(json, definition, true))),
        None => written_as_app(definition, definition.app.instances),
    }
}

/// Like [`written`], but with this number of instances, and in the form of an app even for a pod.
#[must_use]
pub fn written_as_app(definition: &Definition, instances: u32) -> Value {
    reduced(&object(|json| {
        app::shown(json, definition, instances, true);
    }))
}

fn reduced(json: &[u8]) -> Value {
    without_duplicates(serde_json::from_slice(json).expect("the writer produces JSON"))
}

/// Keeps each setting in only one form. With two forms, editing one would contradict the other.
pub(crate) fn without_duplicates(mut app: Value) -> Value {
    let has_mappings = app.pointer("/container/portMappings").is_some();
    let docker = app.pointer_mut("/container/docker");
    if let Some(docker) = docker.and_then(Value::as_object_mut) {
        docker.remove("portMappings");
        // `networks` cannot express the mode `NONE`, so keep it.
        if docker.get("network").is_some_and(|mode| mode != "NONE") {
            docker.remove("network");
        }
    }
    if let Some(keys) = app.as_object_mut() {
        keys.retain(|key, value| match key.as_str() {
            // Keep this key even if it is empty, unless the app has port mappings. Without it, the
            // app would get one port by default.
            "portDefinitions" => !has_mappings,
            key => !REDUNDANT_APP_KEYS.contains(&key) && !super::editor::is_empty(value),
        });
    }
    app
}
