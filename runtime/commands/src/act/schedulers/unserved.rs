//! Tells the author of deployed apps what the load balancers do not serve.

use crate::act::steps::absolute;
use crate::session::Session;
use crate::show::schedulers::Scheduler;
use crate::text::plain;
use serde_json::Value;
use std::time::Duration;
use tepui_api::change::Change;
use tepui_api::schedulers::{AppsWithAlerts, RoutingAlert, RoutingAlertKind};

/// How long load balancers get to apply a change and to report what they have left out. They do not
/// confirm a change that they accept, so there is no event to wait for.
const VERDICT_TIME: Duration = Duration::from_secs(2);

/// The maximum number of alerts that are printed.
const SHOWN: usize = 10;

/// Whether an app, a pod, or a member of a group asks for a load balancer.
fn uses_balancers(definition: &Value) -> bool {
    let labels = definition["labels"].as_object().into_iter().flatten();
    let mut keys = labels.map(|(key, _)| key);
    let lists = ["apps", "pods", "groups"].map(|key| definition[key].as_array());
    let mut members = lists.into_iter().flatten().flatten();
    !definition["publish"].is_null()
        || keys.any(|key| key.starts_with("HAPROXY_") || key == "TEPUI_PUBLISH")
        || members.any(uses_balancers)
}

/// Whether an alert concerns one of these apps or groups. A load balancer's own problem does.
fn concerns(alert: &RoutingAlert, ids: &[String]) -> bool {
    let Some(app) = &alert.app else {
        return alert.kind == RoutingAlertKind::Route;
    };
    let app = format!("{app}/");
    ids.iter()
        .any(|id| app.starts_with(&format!("{}/", id.trim_end_matches('/'))))
}

/// Prints warnings about the apps of `changes`, which have been deployed. This never fails the
/// command, because the deployment has succeeded.
pub fn warn(session: &mut Session<'_, '_>, of: &Scheduler, changes: &[Change], has_changed: bool) {
    let mut ids = Vec::new();
    for change in changes {
        if let Change::PutApp { definition }
        | Change::PutPod { definition }
        | Change::PutGroup { definition } = change
            && uses_balancers(definition)
        {
            ids.push(absolute(change.name()));
        }
    }
    if ids.is_empty() {
        return;
    }
    // Only a list that is filtered by status has alerts.
    let path = format!("apps?status=degraded&limit=1&{}", of.query());
    let first = session.view::<AppsWithAlerts>(&format!("{path}&balancers=true"));
    if !first.is_ok_and(|list| list.balancers.is_some_and(|count| count > 0)) {
        return;
    }
    if has_changed {
        session.around.world.sleep(VERDICT_TIME);
    }
    let Ok(list) = session.view::<AppsWithAlerts>(&path) else {
        return;
    };
    let all = list.routing_alerts.iter();
    let mut alerts = all.filter(|alert| concerns(alert, &ids));
    for alert in alerts.by_ref().take(SHOWN) {
        let text = plain(&alert.text);
        match &alert.app {
            Some(app) => session.hint(format_args!("Warning: {}: {text}", plain(app))),
            None => session.hint(format_args!("Warning: {text}")),
        }
    }
    let more = alerts.count();
    if more > 0 {
        session.hint(format_args!("And {more} more: see `tepui domains`."));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn only_definitions_that_use_a_load_balancer_wait_for_it() {
        let labelled = json!({ "labels": { "HAPROXY_0_VHOST": "a.example" } });
        let group = json!({ "groups": [{ "apps": [{ "id": "db" }, labelled] }] });
        assert!(uses_balancers(&group));
        assert!(uses_balancers(&json!({ "publish": ["a.example"] })));
        assert!(!uses_balancers(&json!({ "labels": { "team": "shop" } })));
    }

    #[test]
    fn alerts_of_other_apps_are_left_out() {
        let shows = |app: &str| {
            let alert = json!({ "kind": "route", "app": app, "text": "" });
            concerns(&serde_json::from_value(alert).unwrap(), &["/shop".into()])
        };
        let apps = ["/shop", "/shop/web", "/shopping"];
        assert_eq!(apps.map(shows), [true, true, false]);
    }
}
