//! Parses a path into a route.
//!
//! Ids contain slashes and can be followed by words such as `tasks`, so axum's patterns cannot tell
//! the routes apart. Empty segments are ignored, because clients append `/a/b` to `/v2/apps/`.

use crate::instance::unescaped;

/// A resource of the API. Ids are absolute paths that were not validated yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Route {
    Apps,
    App(String),
    /// All applications below a group.
    AppsBelow(String),
    Restart(String),
    AppTasks(String),
    AppTask(String, String),
    AppVersions(String),
    AppVersion(String, String),
    Group(String),
    GroupApps(String),
    GroupVersions(String),
    GroupVersion(String, String),
    Tasks,
    DeleteTasks,
    Deployments,
    Deployment(String),
    /// A deployment id, and the action: `pause`, `resume` or `promote`.
    Control(String, String),
    Moves,
    Volumes,
    Volume(String),
    Attach,
    SetAside(String),
    Backups,
    Backup(String),
    VerifyBackup(String),
    BackupPlace,
    SaveState,
    Recovery,
    Operations,
    Operation(String),
    /// An operation id, and the action: `cancel`, `renew` or `uploaded`.
    OperationControl(String, String),
    Usage(String),
    /// The history of all apps, which followers copy.
    UsageHistory,
    Queue,
    Delay(String),
    Events,
    Subscriptions,
    Balancers,
    BalancerHosts,
    BalancerHost(String),
    Network,
    /// A host's name, address or subnet.
    NetworkHost(String),
    NetworkPoll,
    Domains,
    Acme,
    AcmeRetry,
    Info,
    Leader,
    /// The endpoint that reports whether this scheduler instance is the leader.
    Leads,
    Plugins,
    Pods,
    PodStatuses,
    Pod(String, PodPart),
    Ping,
    Metrics,
    Prometheus,
    /// A request of the masters, with the last part of its path.
    Native(String),
}

/// The part of a pod that a URL path addresses, with the text that follows `::` after the pod's id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PodPart {
    Definition,
    Status,
    Versions,
    Version(String),
    Instances,
    Instance(String),
}

impl Route {
    pub fn of(path: &str) -> Option<Route> {
        let path = unescaped(&path.replace('+', "%2B"));
        let segments: Vec<&str> = path.split('/').filter(|part| !part.is_empty()).collect();
        // `..` could escape a group, bypassing a proxy that allows only that group's path.
        if segments.iter().any(|part| matches!(*part, "." | "..")) {
            return None;
        }
        // Strip the prefix that the DC/OS command line adds.
        let segments = segments.trim_prefix(&["service", "marathon"]);
        Some(match segments {
            ["ping"] => Route::Ping,
            ["metrics"] => Route::Metrics,
            ["metrics", "prometheus"] => Route::Prometheus,
            ["tepui", "v1", name] => Route::Native((*name).to_owned()),
            ["v2", "apps", rest @ ..] => Route::of_apps(rest),
            ["v2", "groups", rest @ ..] => Route::of_groups(rest),
            ["v2", "tasks"] => Route::Tasks,
            ["v2", "tasks", "delete"] => Route::DeleteTasks,
            ["v2", "deployments"] => Route::Deployments,
            ["v2", "deployments", id] => Route::Deployment((*id).to_owned()),
            [
                "v2",
                "deployments",
                id,
                verb @ ("pause" | "resume" | "promote"),
            ] => Route::Control((*id).to_owned(), (*verb).to_owned()),
            ["v2", "moves"] => Route::Moves,
            ["v2", "volumes"] => Route::Volumes,
            ["v2", "volumes", "attach"] => Route::Attach,
            ["v2", "volumes", id] => Route::Volume((*id).to_owned()),
            ["v2", "volumes", id, "set-aside"] => Route::SetAside((*id).to_owned()),
            ["v2", "usage"] => Route::UsageHistory,
            ["v2", "usage", id @ ..] => Route::Usage(joined(id)),
            ["v2", "backups"] => Route::Backups,
            ["v2", "backups", id, "verify"] => Route::VerifyBackup((*id).to_owned()),
            ["v2", "backup-place"] => Route::BackupPlace,
            ["v2", "backup-place", "save"] => Route::SaveState,
            ["v2", "backup-place", "recovery"] => Route::Recovery,
            ["v2", "backups", id] => Route::Backup((*id).to_owned()),
            ["v2", "operations"] => Route::Operations,
            ["v2", "operations", id] => Route::Operation((*id).to_owned()),
            [
                "v2",
                "operations",
                id,
                verb @ ("cancel" | "renew" | "uploaded"),
            ] => Route::OperationControl((*id).to_owned(), (*verb).to_owned()),
            ["v2", "queue"] => Route::Queue,
            ["v2", "queue", id @ .., "delay"] => Route::Delay(joined(id)),
            ["v2", "events"] => Route::Events,
            ["v2", "eventSubscriptions"] => Route::Subscriptions,
            ["v2", "balancers"] => Route::Balancers,
            ["v2", "balancers", "hosts"] => Route::BalancerHosts,
            ["v2", "balancers", "hosts", name] => Route::BalancerHost((*name).to_owned()),
            ["v2", "network"] => Route::Network,
            ["v2", "network", "poll"] => Route::NetworkPoll,
            ["v2", "network", "hosts", host] => Route::NetworkHost((*host).to_owned()),
            ["v2", "network", "hosts", address, prefix] => {
                Route::NetworkHost(format!("{address}/{prefix}"))
            }
            ["v2", "domains"] => Route::Domains,
            ["v2", "acme"] => Route::Acme,
            ["v2", "acme", "retry"] => Route::AcmeRetry,
            ["v2", "info"] => Route::Info,
            ["v2", "leader"] | ["leader"] => Route::Leader,
            ["v2", "leader", "self"] => Route::Leads,
            ["v2", "plugins"] => Route::Plugins,
            ["v2", "pods"] => Route::Pods,
            ["v2", "pods", "::status"] => Route::PodStatuses,
            ["v2", "pods", rest @ ..] => Route::of_pod(&joined(rest))?,
            _ => return None,
        })
    }

    fn of_apps(segments: &[&str]) -> Route {
        match segments {
            [] => Route::Apps,
            [id @ .., "*"] => Route::AppsBelow(joined(id)),
            [_] => Route::App(joined(segments)),
            [id @ .., "restart"] => Route::Restart(joined(id)),
            [id @ .., "tasks"] => Route::AppTasks(joined(id)),
            [id @ .., "versions"] => Route::AppVersions(joined(id)),
            [id @ .., "tasks", task] if !id.is_empty() => {
                Route::AppTask(joined(id), (*task).to_owned())
            }
            [id @ .., "versions", version] if !id.is_empty() => {
                Route::AppVersion(joined(id), (*version).to_owned())
            }
            _ => Route::App(joined(segments)),
        }
    }

    fn of_pod(path: &str) -> Option<Route> {
        let (id, rest) = path.split_once("::").unwrap_or((path, ""));
        let part = match rest.split_once('/').unwrap_or((rest, "")) {
            ("", "") => PodPart::Definition,
            ("status", "") => PodPart::Status,
            ("versions", "") => PodPart::Versions,
            ("versions", version) => PodPart::Version(version.to_owned()),
            ("instances", "") => PodPart::Instances,
            ("instances", instance) => PodPart::Instance(instance.to_owned()),
            _ => return None,
        };
        Some(Route::Pod(id.to_owned(), part))
    }

    fn of_groups(segments: &[&str]) -> Route {
        match segments {
            [id @ .., "apps"] => Route::GroupApps(joined(id)),
            [id @ .., "versions"] => Route::GroupVersions(joined(id)),
            [id @ .., "versions", version] => {
                Route::GroupVersion(joined(id), (*version).to_owned())
            }
            _ => Route::Group(joined(segments)),
        }
    }

    /// The route for a method other than `GET` or `HEAD`. A group's app list is read-only, so for
    /// changes a trailing `apps` means a group with that name.
    pub fn for_change(self) -> Route {
        match self {
            Route::GroupApps(id) => Route::Group(format!("{}/apps", id.trim_end_matches('/'))),
            other => other,
        }
    }

    pub fn allows(&self, method: &str) -> bool {
        self.methods().split(", ").any(|own| own == method)
    }

    /// The value of the header `Allow`.
    pub fn methods(&self) -> &'static str {
        match self {
            Route::Apps => "GET, HEAD, POST, PUT, PATCH",
            Route::App(_) => "GET, HEAD, PUT, PATCH, DELETE",
            Route::Group(_) => "GET, HEAD, POST, PUT, PATCH, DELETE",
            Route::GroupVersion(..) => "GET, HEAD, PUT",
            Route::Pod(_, PodPart::Definition) => "GET, HEAD, PUT, DELETE",
            Route::Pod(_, PodPart::Instances | PodPart::Instance(_)) => "DELETE",
            Route::Restart(_)
            | Route::DeleteTasks
            | Route::Control(..)
            | Route::OperationControl(..)
            | Route::Moves
            | Route::SetAside(_)
            | Route::NetworkPoll
            | Route::AcmeRetry
            | Route::VerifyBackup(_)
            | Route::SaveState
            | Route::Attach => "POST",
            Route::Network | Route::Acme | Route::BackupPlace => "GET, HEAD, PUT, DELETE",
            Route::Recovery => "PUT, POST",
            Route::BalancerHosts => "PUT",
            Route::BalancerHost(_) | Route::NetworkHost(_) => "DELETE",
            Route::AppTask(..) | Route::Delay(_) | Route::Volume(_) | Route::Backup(_) => "DELETE",
            Route::AppTasks(_) | Route::Deployment(_) | Route::Leader => "GET, HEAD, DELETE",
            Route::Balancers
            | Route::Pods
            | Route::Volumes
            | Route::Backups
            | Route::Native(_)
            | Route::Operations => "GET, HEAD, POST",
            Route::Subscriptions => "GET, HEAD, POST, DELETE",
            _ => "GET, HEAD",
        }
    }
}

fn joined(segments: &[&str]) -> String {
    format!("/{}", segments.join("/"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_with_slashes_are_separated_from_what_follows() {
        let id = || String::from("/a/b");
        let cases = [
            ("/v2/apps/", Route::Apps),
            ("/v2/apps//a/b/", Route::App(id())),
            ("/v2/apps/%2Fa%2Fb", Route::App(id())),
            ("/service/marathon/v2/apps/a/b/*", Route::AppsBelow(id())),
            ("/v2/apps/a/b/restart", Route::Restart(id())),
            ("/v2/apps/a/b/tasks/x", Route::AppTask(id(), "x".into())),
            ("/v2/apps/tasks/x", Route::App("/tasks/x".into())),
            ("/v2/apps/a/b/versions", Route::AppVersions(id())),
            ("/v2/groups", Route::Group("/".into())),
            ("/v2/groups/versions", Route::GroupVersions("/".into())),
            ("/v2/queue//a/b/delay", Route::Delay(id())),
        ];
        for (path, route) in cases {
            assert_eq!(Route::of(path), Some(route), "{path}");
        }
        assert_eq!(Route::of("/v2/nothing"), None);
        assert_eq!(Route::of("/v2/groups/a/%2e%2e"), None);
    }
}
