//! Deployments.

use super::{Object, Timestamp, app, task};
use std::collections::BTreeMap;
use std::sync::Arc;
use tepui_services::{Action, AppDifference, Definition, Deployment, DeploymentView, PathId};

/// The plan of a deployment of more apps has no definitions. It is repeated in several events, and
/// would exceed what may wait for a subscriber.
const PLAN_APPS_MAX: usize = 200;

/// The answer to a change.
pub fn started(json: &mut Object<'_>, deployment: &Deployment) {
    json.put("version", Timestamp::from(deployment.version));
    json.put("deploymentId", deployment.id.as_str());
}

pub fn steps(json: &mut Object<'_>, deployment: &Deployment) {
    json.objects("steps", &deployment.steps, |json, actions| {
        step(json, actions);
    });
}

pub fn step(json: &mut Object<'_>, actions: &[Action]) {
    json.objects("actions", actions, action);
}

fn action(json: &mut Object<'_>, action: &Action) {
    json.put("action", action.kind.name());
    json.put("app", action.app.as_str());
}

/// An item of `/v2/deployments`.
pub fn running(json: &mut Object<'_>, view: &DeploymentView) {
    let deployment = &*view.deployment;
    json.put("id", deployment.id.as_str());
    json.put("version", Timestamp::from(deployment.version));
    json.values(
        "affectedApps",
        deployment.apps.iter().map(|app| app.id.as_str()),
    );
    json.empty_list("affectedPods");
    steps(json, deployment);
    let mut results: BTreeMap<&PathId, Vec<_>> = BTreeMap::new();
    for (app, result) in &view.readiness {
        results.entry(app).or_default().push(result);
    }
    let current = deployment.steps.get(view.step).into_iter().flatten();
    json.objects("currentActions", current, |json, current| {
        action(json, current);
        let results = results.remove(&current.app).unwrap_or_default();
        json.objects("readinessCheckResults", results, task::readiness);
    });
    json.put("currentStep", view.step + 1);
    json.put("totalSteps", deployment.steps.len());
}

/// The plan in events. Marathon's `original` and `target` contain all apps of the cluster. Here
/// they contain those that the deployment changes.
pub fn plan(json: &mut Object<'_>, deployment: &Deployment, with_definitions: bool) {
    json.put("id", deployment.id.as_str());
    json.put("version", Timestamp::from(deployment.version));
    steps(json, deployment);
    if !with_definitions {
        return;
    }
    let mut root = |key, side: fn(&AppDifference) -> Option<&Arc<Definition>>| {
        let apps = deployment
            .apps
            .iter()
            .filter(|_| deployment.apps.len() <= PLAN_APPS_MAX);
        json.object(key, |json| {
            json.put("id", "/");
            json.objects("apps", apps.filter_map(side), |json, one| {
                app::definition(json, one);
            });
            json.empty_list("groups");
            json.empty_list("pods");
            json.empty_list("dependencies");
            json.put("version", Timestamp::from(deployment.version));
        });
    };
    root("original", |app| app.before.as_ref());
    root("target", |app| app.after.as_ref());
}
