//! Reads and writes complete definitions, for programs that do not provide an HTTP API.

use crate::{chronos, marathon};
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use serde_json::Value;
use tepui_apps::{App, AppChange, Change, GroupUpdate};
use tepui_core::time::Wall;
use tepui_jobs::{DefaultSize, Job};

/// Whether a definition is that of a job: it has a name and no id.
#[must_use]
pub fn is_job(definition: &Value) -> bool {
    definition.get("id").is_none() && definition.get("name").is_some()
}

/// Returns the definitions in a document, which may be a single one, a list, or a response of `GET
/// /v2/apps`.
#[must_use]
pub fn definitions(document: &Value) -> &[Value] {
    let mut inner = document;
    // Do not read a document without an id as a group: it would stand for the root group, and
    // replacing that would remove all other apps.
    if document.get("id").is_none() && document.get("groups").is_none() {
        inner = document
            .get("apps")
            .or(document.get("app"))
            .unwrap_or(document);
    }
    match inner {
        Value::Array(items) => items,
        one => core::slice::from_ref(one),
    }
}

/// Reads an app, a pod or a group as the change that creates or replaces it. Also returns the
/// API's hints.
///
/// # Errors
/// Each invalid field, with its path.
pub fn app_or_group(definition: &Value) -> Result<(Change, Vec<String>), marathon::Error> {
    let (change, hints) = marathon::read::definition(definition)?;
    Ok((change, hints.into_list()))
}

/// Reads the apps and pods in an app, a pod, a group, a list of them, or an answer of
/// `GET /v2/apps`.
///
/// # Errors
/// Each invalid field of the first invalid definition.
pub fn apps(document: &Value) -> Result<Vec<App>, marathon::Error> {
    let mut all = Vec::new();
    for definition in definitions(document) {
        match marathon::read::definition(definition)?.0 {
            Change::Group { group, .. } => add_members(group, &mut all),
            Change::Apps { apps, .. } => {
                for (_, change) in apps {
                    if let AppChange::Replace(app) = change {
                        all.push(Arc::unwrap_or_clone(app));
                    }
                }
            }
            // A group with `scaleBy` or `version` defines no app.
            _ => {}
        }
    }
    Ok(all)
}

fn add_members(group: GroupUpdate, all: &mut Vec<App>) {
    all.extend(group.apps.unwrap_or_default());
    all.extend(group.pods.unwrap_or_default());
    for inner in group.groups.unwrap_or_default() {
        add_members(inner, all);
    }
}

/// Reads a job, with the defaults of `tepui cron`. A job without a trigger runs once, at `now`.
/// Also returns the API's hints.
///
/// # Errors
/// The first invalid field.
pub fn job(definition: &Value, now: Wall) -> Result<(Job, Vec<String>), chronos::Error> {
    let (job, hints) = chronos::read::definition(definition, now)?;
    Ok((job, hints.into_list()))
}

/// Reads a job with the default resources `size`, or with the built-in defaults if that is `None`.
///
/// # Errors
/// The first invalid field.
pub fn job_with_size(
    definition: &Value,
    size: Option<DefaultSize>,
    now: Wall,
) -> Result<Job, chronos::Error> {
    let defaults = size.map(chronos::read::Defaults::with_size);
    let post = chronos::read::post(definition, &defaults.unwrap_or_default(), now)?;
    Ok(Arc::unwrap_or_clone(post.job))
}

/// The definition of an app or a pod, without a version. [`apps`] reads it back.
#[must_use]
pub fn write_app(app: &App) -> Value {
    let bytes = marathon::write::object(|json| match app.pod {
        Some(_) => marathon::write::pod::unversioned(json, app),
        None => marathon::write::app::unversioned(json, app),
    });
    serde_json::from_slice(&bytes).expect("the writer produces JSON")
}

/// The definition of a job, without its counters. [`job`] reads it back.
#[must_use]
pub fn write_job(job: &Job) -> Value {
    chronos::write::definition(job, "")
}
