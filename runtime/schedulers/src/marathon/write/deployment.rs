//! Writes deployments as Marathon's JSON.

use super::{Object, Timestamp, app, pod, task};
use std::collections::BTreeMap;
use std::sync::Arc;
use tepui_apps::{Action, AppDifference, Definition, Deployment, DeploymentView, PathId};

/// Above this many apps, a deployment's plan omits the definitions. The plan is repeated in several
/// events, and would overflow a subscriber's mailbox.
const PLAN_APPS_MAX: usize = 200;

/// Writes the response to a change, which identifies the deployment that it started.
pub fn started(json: &mut Object<'_>, deployment: &Deployment) {
    json.put("version", Timestamp::from(deployment.version));
    json.put("deploymentId", deployment.id.as_str());
}

/// Writes a deployment's steps. In this and the following functions, `as_apps` means that pods are
/// written as if they were apps.
pub fn steps(json: &mut Object<'_>, deployment: &Deployment, as_apps: bool) {
    json.objects("steps", &deployment.steps, |json, actions| {
        step(json, deployment, actions, as_apps);
    });
}

pub fn step(json: &mut Object<'_>, plan: &Deployment, actions: &[Action], as_apps: bool) {
    json.objects("actions", actions, |json, one| {
        action(json, plan, one, as_apps);
    });
}

fn action(json: &mut Object<'_>, plan: &Deployment, action: &Action, as_apps: bool) {
    let found = plan.apps.binary_search_by(|one| one.id.cmp(&action.app));
    if !as_apps && found.is_ok_and(|index| plan.apps[index].is_pod()) {
        json.put("action", action.kind.name().replace("Application", "Pod"));
        json.put("pod", action.app.as_str());
    } else {
        json.put("action", action.kind.name());
        json.put("app", action.app.as_str());
    }
}

/// Writes a running deployment as an item of the JSON response of `/v2/deployments`.
pub fn running(json: &mut Object<'_>, view: &DeploymentView, as_apps: bool) {
    let deployment = &*view.deployment;
    json.put("id", deployment.id.as_str());
    json.put("version", Timestamp::from(deployment.version));
    for (key, are_pods) in [("affectedApps", false), ("affectedPods", true)] {
        let own = deployment
            .apps
            .iter()
            .filter(|app| (app.is_pod() && !as_apps) == are_pods);
        json.values(key, own.map(|app| app.id.as_str()));
    }
    steps(json, deployment, as_apps);
    let mut results: BTreeMap<&PathId, Vec<_>> = BTreeMap::new();
    for (app, result) in &view.readiness {
        results.entry(app).or_default().push(result);
    }
    let current = deployment.steps.get(view.step).into_iter().flatten();
    json.objects("currentActions", current, |json, current| {
        action(json, deployment, current, as_apps);
        let results = results.remove(&current.app).unwrap_or_default();
        json.objects("readinessCheckResults", results, task::readiness);
    });
    json.put("currentStep", view.step + 1);
    json.put("totalSteps", deployment.steps.len());
}

/// Writes the deployment plan that events include. In Marathon, `original` and `target` contain all
/// apps of the cluster. Here they contain only the apps that the deployment changes.
pub fn plan(json: &mut Object<'_>, deployment: &Deployment, with_definitions: bool) {
    json.put("id", deployment.id.as_str());
    json.put("version", Timestamp::from(deployment.version));
    steps(json, deployment, false);
    if !with_definitions {
        return;
    }
    let mut root = |key, side: fn(&AppDifference) -> Option<&Arc<Definition>>| {
        let is_too_large = deployment.apps.len() > PLAN_APPS_MAX;
        let apps = if is_too_large {
            [].iter()
        } else {
            deployment.apps.iter()
        };
        json.object(key, |json| {
            json.put("id", "/");
            let (pods, apps): (Vec<_>, Vec<_>) =
                apps.filter_map(side).partition(|one| one.app.pod.is_some());
            json.objects("apps", apps, |json, one| {
                app::definition(json, one);
            });
            json.empty_list("groups");
            json.objects("pods", pods, |json, one| pod::definition(json, one));
            json.empty_list("dependencies");
            json.put("version", Timestamp::from(deployment.version));
        });
    };
    root("original", |app| app.before.as_ref());
    root("target", |app| app.after.as_ref());
}
