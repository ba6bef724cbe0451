//! Definitions, in the form that users write.

use super::apps::unknown;
use super::protocol::Question;
use super::{Api, Call, Connection, Progress, Rows, Stop, Wanted, absolute, pods};
use crate::answer::Refusal;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use tepui_documents::REDUNDANT_APP_KEYS;
use tepui_formats::marathon::read::LIFECYCLE_LABEL;
use tepui_formats::marathon::write::{app, object, pod};
use tepui_formats::options;
use tepui_services::Definition;

/// Settings that the scheduler encodes as JSON in a label, unless the request has `embed=tepui`.
const IN_LABELS: [(&str, &str); 9] = [
    ("rollout", "TEPUI_ROLLOUT"),
    ("autoscale", "TEPUI_AUTOSCALE"),
    ("publish", "TEPUI_PUBLISH"),
    ("allowFrom", "TEPUI_ALLOW_FROM"),
    ("timeouts", "TEPUI_TIMEOUTS"),
    ("backup", "TEPUI_BACKUP"),
    ("stableIdentity", "TEPUI_STABLE_IDENTITY"),
    ("aliases", "TEPUI_ALIASES"),
    ("segments", "TEPUI_SEGMENTS"),
];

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
        Ok(keys) => return Ok(Value::Object(keys)),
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

/// Returns the definitions of many apps or jobs in one response, for `tepui rehearse`.
pub(crate) fn definitions(
    to: &mut Connection<'_>,
    api: Api,
    wanted: &Wanted<'_>,
) -> Result<Rows<ListedDefinition>, Stop> {
    let list = match api {
        Api::Marathon => "/v2/apps?embed=tepui&",
        Api::Chronos => "/scheduler/jobs/search?",
    };
    // Request one extra item to find out whether there is a next page.
    let offset = wanted.offset;
    let limit = wanted.limit + 1;
    let [reply] = to.ask([Call::get(format!("{list}offset={offset}&limit={limit}"))])?;
    let listed = match reply.read()? {
        Value::Object(mut keys) => keys.remove("apps").unwrap_or_default(),
        jobs => jobs,
    };
    let Value::Array(listed) = listed else {
        return Err(super::connection::unreadable().into());
    };
    let total = reply.total.unwrap_or(offset.saturating_add(listed.len()));
    let items = listed.into_iter().map(|mut one| match api {
        Api::Marathon => {
            // Include the progress, because a rehearsal starts from the current instance count of
            // an autoscaled app.
            let progress = one.get_mut("tepui").map(Value::take);
            ListedDefinition {
                definition: definition(one),
                progress: Some(progress.unwrap_or_default()),
            }
        }
        Api::Chronos => ListedDefinition {
            definition: one,
            progress: None,
        },
    });
    Ok(wanted.rows(to.scheduler(), items.collect(), total))
}

/// Moves settings that are encoded in labels to their own top-level keys.
pub(crate) fn lift_labels(app: &mut Value) {
    for (key, label) in IN_LABELS {
        let text = app["labels"][label].as_str();
        let settings = text.and_then(|text| serde_json::from_str(text).ok());
        if let Some((settings, labels)) = settings.zip(app.get_mut("labels")) {
            labels.as_object_mut().map(|labels| labels.remove(label));
            if app[key].is_null() {
                app[key] = settings;
            }
        }
    }
    lift_keys(app, options::LABEL);
    lift_keys(app, LIFECYCLE_LABEL);
}

/// Like [`lift_labels`], for a label that has several keys.
fn lift_keys(app: &mut Value, label: &str) {
    let text = app["labels"][label].as_str();
    let Some(Value::Object(keys)) = text.and_then(|text| serde_json::from_str(text).ok()) else {
        return;
    };
    if let Some(labels) = app["labels"].as_object_mut() {
        labels.remove(label);
    }
    for (key, value) in keys {
        if app[&key].is_null() {
            app[key] = value;
        }
    }
}

/// The number of instances in the definition of an autoscaled app, from the scheduler's response.
pub(crate) fn defined_instances(app: &Value) -> Option<u32> {
    let progress = Progress::deserialize(&app["tepui"]).ok()?;
    progress.autoscale?.defined_instances
}

/// Reduces an app to what a user would write: no status, and each setting in only one form. With
/// two forms, editing one would contradict the other.
pub(crate) fn definition(mut app: Value) -> Value {
    let defined = defined_instances(&app);
    if let Some(pod) = app.pointer_mut("/tepui/spec") {
        app = pod.take();
    }
    lift_labels(&mut app);
    // The response contains the current autoscaled count. Sending back a count of 0 would suspend
    // the app.
    let at = pods::instances_at(&app);
    if let Some((defined, instances)) = defined.zip(app.pointer_mut(at)) {
        *instances = defined.into();
    }
    without_duplicates(app)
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
