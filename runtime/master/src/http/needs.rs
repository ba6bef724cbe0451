//! What each route of a master requires of its caller. Routes that are not listed here are
//! restricted to administrators: the registry, everything below `/debug`, and every new route.

use super::mesos::metrics::METRICS;
use axum::http::Method;
use axum::http::request::Parts;
use tepui_api::routes::{Access, LOCAL_ROUTES, PREFIX, ROUTES, methods};
use tepui_core::access::Action;
use tepui_process::access::Need;
use tepui_ui::routes::PAGES;
use tepui_ui::{assets, login};

/// Returns the permission that a caller needs for the request's route. `None` means that only
/// administrators may use the route.
#[must_use]
pub fn need(head: &Parts) -> Option<Need> {
    let path = head.uri.path();
    if path.starts_with("/security/") {
        return crate::security::need(head);
    }
    if path == super::host_addresses::PATH {
        return Some(Need::Node);
    }
    if let Some(need) = crate::images::need(path) {
        return Some(need);
    }
    if super::api::oci::is_own(path) {
        return Some(Need::Partly(Action::UpdateApps));
    }
    web_ui_need(path).or_else(|| mesos_need(&head.method, path))
}

/// The paths that the web UI and the API serve from a single handler. The router cannot enumerate
/// them, so they are added to the gate's list of routes from here.
pub fn pages() -> impl Iterator<Item = String> {
    let pages = tepui_ui::routes::all().map(|route| format!("/ui/{}", route.path));
    let api = tepui_ui::routes::all().map(|route| format!("{PREFIX}/{}", route.path));
    pages.chain(api).map(|path| path.replace('*', "{name}"))
}

fn web_ui_need(path: &str) -> Option<Need> {
    let below = path
        .strip_prefix(PREFIX)
        .and_then(|rest| rest.strip_prefix('/'));
    if let Some(route) = LOCAL_ROUTES.iter().find(|route| Some(route.path) == below) {
        return match route.access {
            Access::Public => Some(Need::Public),
            Access::Anybody => Some(Need::Anybody),
            Access::Viewers => Some(Need::Partly(Action::ViewCluster)),
            Access::Administrators => None,
        };
    }
    Some(match path {
        login::LOGIN | login::LOGOUT => Need::Anybody,
        _ if path.starts_with(assets::DIRECTORY) => Need::Anybody,
        _ if path == "/manual" || path.starts_with("/manual/") => Need::Named,
        // Each page checks its own permission, so that its refusal can offer a logout button.
        "/" | "/master/" => Need::Named,
        _ if path.starts_with("/ui/") || !methods(&[ROUTES, PAGES], path).is_empty() => Need::Named,
        _ => return None,
    })
}

fn mesos_need(method: &Method, path: &str) -> Option<Need> {
    let bare = path
        .strip_prefix("/master")
        .filter(|rest| rest.starts_with('/'))
        .unwrap_or(path);
    let is_read = matches!(*method, Method::GET | Method::HEAD);
    // For changes, the handler checks the permission on each object.
    let change = |action| match is_read {
        true => Need::Whole(Action::ViewCluster),
        false => Need::Partly(action),
    };
    Some(match bare.trim_suffix(".json") {
        "/health" | "/version" | "/redirect" => Need::Public,
        // Each call of the operator API has its own action, which the handler checks.
        "/api/v1" | "/api/v1/" | "/api/v1/operator" => Need::Named,
        "/api/v1/scheduler" => Need::Partly(Action::RegisterFrameworks),
        // Require only authentication: agents also read the list of masters, and they have no
        // permissions.
        "/masters" if is_read => Need::Named,
        "/state" | "/state-summary" | "/slaves" | "/frameworks" | "/tasks" | "/roles" => {
            Need::Whole(Action::ViewCluster)
        }
        tepui_export::PATH => Need::Whole(Action::ViewCluster),
        "/metrics" | "/stats" | METRICS => Need::Endpoint(METRICS),
        "/system/stats" => Need::Partly(Action::GetEndpoints),
        "/quota" => change(Action::UpdateQuotas),
        "/weights" => change(Action::UpdateWeights),
        "/maintenance/schedule" if is_read => Need::Whole(Action::GetMaintenanceSchedules),
        "/maintenance/schedule" => change(Action::UpdateMaintenanceSchedules),
        "/maintenance/status" => Need::Whole(Action::GetMaintenanceStatuses),
        "/machine/down" => Need::Partly(Action::StartMaintenances),
        "/machine/up" => Need::Partly(Action::StopMaintenances),
        "/teardown" => Need::Partly(Action::TeardownFrameworks),
        "/reserve" => Need::Partly(Action::ReserveResources),
        "/unreserve" => Need::Partly(Action::UnreserveResources),
        "/create-volumes" => Need::Partly(Action::CreateVolumes),
        "/destroy-volumes" => Need::Partly(Action::DestroyVolumes),
        "/flags" => Need::Whole(Action::ViewFlags),
        "/files/browse" | "/files/read" | "/files/download" => Need::Whole(Action::AccessMesosLogs),
        "/logging/toggle" => Need::Whole(Action::SetLogLevel),
        _ if bare.starts_with("/quota/") => change(Action::UpdateQuotas),
        // The files of Mesos' own web UI.
        _ if bare.starts_with("/app/") || bare.starts_with("/assets/") => {
            Need::Whole(Action::ViewCluster)
        }
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_form_under_the_prefix_of_the_api_checks_its_own_permission() {
        let form = "/tepui/v1/secrets/set";
        assert_eq!(web_ui_need(form), Some(Need::Named));
        assert!(pages().any(|path| path == form));
        assert_eq!(web_ui_need("/tepui/v1/unknown"), None);
    }
}
