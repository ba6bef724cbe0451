//! Reads a request that updates an app. The resulting definition depends on the app's current one.

use super::app::{self, ReadContext};
use super::{Field, Problems, change};
use crate::Hints;
use alloc::vec;
use alloc::vec::Vec;
use serde_json::Value;
use tepui_apps::{App, PathId, Problem, Version};

/// The change that a `PUT` or `PATCH` request makes to one app.
#[derive(Clone, Debug)]
pub enum AppUpdate {
    /// Reverts the app to an earlier version.
    Revert(Version),
    /// Sets the app's fields to the values in the request.
    Patch(AppPatch),
}

/// The fields that a request sets. Their types are checked already.
#[derive(Clone, Debug)]
pub struct AppPatch {
    id: PathId,
    body: Value,
    is_partial: bool,
}

/// Reads the update of one app. `path` is the id in the URL, which takes precedence over the
/// body's. If `is_partial` is set, missing fields keep their values.
pub fn app_update(json: &Field<'_>, path: Option<PathId>, is_partial: bool) -> (PathId, AppUpdate) {
    json.object();
    let id = path.unwrap_or_else(|| change::id(json, &PathId::root()));
    // A `version` usually requests a revert, but an app that was read and sent back contains its
    // version too. Recognize that case by `versionInfo` or, because some clients drop that key, by
    // a complete definition.
    let has = |key| json.value().get(key).is_some_and(|value| !value.is_null());
    let is_complete = ["cpus", "mem", "instances"].into_iter().all(has)
        && ["cmd", "args", "container"].into_iter().any(has);
    let is_whole = has("versionInfo") || is_complete;
    if !is_whole && let Some(version) = change::version(json) {
        return (id, AppUpdate::Revert(version));
    }
    // Check the JSON types of the fields now: they do not depend on the app's current definition,
    // and wrong types are reported as a separate kind of error. The other rules are checked when
    // the patch is applied.
    json.check_types(|json| app::apply(json, &mut App::new(id.clone()), ReadContext::default()));
    let patch = AppPatch {
        id: id.clone(),
        body: json.value().clone(),
        is_partial,
    };
    (id, AppUpdate::Patch(patch))
}

impl AppPatch {
    /// Applies the patch to the app's `current` definition, and returns the new definition.
    /// `current` is `None` if the app does not exist.
    ///
    /// # Errors
    /// Returns a problem for each field that breaks a rule.
    pub fn apply(&self, current: Option<&App>, hints: &mut Hints) -> Result<App, Vec<Problem>> {
        let mut app = match current {
            Some(current) if self.is_partial => current.clone(),
            _ => App::new(self.id.clone()),
        };
        let problems = Problems::default();
        let json = problems.root(&self.body);
        if app.pod.is_none() {
            let listed = None;
            app::apply(&json, &mut app, ReadContext { current, listed });
        } else if self.only_scales() {
            app.instances = json.at("instances").count().unwrap_or(app.instances);
        } else {
            let text = "This is a pod: change it with PUT /v2/pods/ID, or send only instances.";
            return Err(vec![Problem::new("/", text)]);
        }
        problems.move_hints(hints);
        let found = problems.into_list();
        if found.is_empty() {
            Ok(app)
        } else {
            Err(found)
        }
    }

    fn only_scales(&self) -> bool {
        let mut keys = self
            .body
            .as_object()
            .into_iter()
            .flat_map(serde_json::Map::keys);
        keys.all(|key| key == "id" || key == "instances")
    }
}
