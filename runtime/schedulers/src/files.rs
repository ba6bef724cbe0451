//! Reads definitions as the two APIs do, for programs that run no API.

use crate::chronos::{self, Defaults};
use crate::hints::Hints;
use crate::marathon;
use serde_json::Value;
use std::sync::Arc;
use tepui_core::time::Wall;
use tepui_jobs::Job;
use tepui_services::{Change, Mode, PathId};

/// Reads an app, a pod or a group as the change that creates or replaces it. Also returns the
/// API's hints.
///
/// # Errors
/// Each invalid field, with its path.
pub fn app_or_group(definition: &Value) -> Result<(Change, Vec<String>), String> {
    let (hints, mode) = (Hints::default(), Mode::Put);
    let one = |body: &Value, hints: &Hints| match body.get("containers") {
        Some(_) => marathon::new_pod(body, None, hints),
        None => marathon::new_app(body, hints),
    };
    let change = match definition
        .get("apps")
        .or(definition.get("groups"))
        .or(definition.get("pods"))
    {
        Some(_) => marathon::group_change(definition, &PathId::root(), mode, &hints),
        None => one(definition, &hints).map(|app| Change::Apps {
            apps: vec![app],
            mode,
        }),
    };
    let read = change.map(|change| (change, hints.list()));
    read.map_err(|error| {
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let details = error.body["details"].as_array().into_iter().flatten();
        let one = |item: &Value| format!("{}: {}", text(&item["path"]), text(&item["errors"][0]));
        let all = details.map(one).collect::<Vec<_>>().join("; ");
        // Marathon's clients expect these codes, but this text is for people.
        all.replace("error.expected.js", "expected a JSON ")
            .replace("error.expected.int", "expected a whole number")
            .replace("error.path.missing", "is missing")
    })
}

/// Reads a job, with the defaults of `tepui cron`. One without a trigger is due at `now`. Also
/// returns the API's hints.
///
/// # Errors
/// The first invalid field.
pub fn job(definition: &Value, now: Wall) -> Result<(Job, Vec<String>), String> {
    let post = chronos::read_job(definition, &Defaults::default(), now)?;
    let hints = Hints::default();
    chronos::add_hints(definition, &post.job, &hints);
    Ok((Arc::unwrap_or_clone(post.job), hints.list()))
}
