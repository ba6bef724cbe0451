//! Authorization for Marathon's API: who may call each route, and view or change each app.

use super::call::Call;
use crate::marathon::error::Error;
use crate::marathon::request::Route;
use axum::http::Method;
use axum::http::request::Parts;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};
use tepui_apps::{Group, PathId, Selection};
use tepui_core::access::{Action, Object};
use tepui_process::access::{Caller, Need};

/// One example path for each [`Route`], for the server's list of routes.
pub const PATHS: [&str; 61] = [
    "/v2/apps",
    "/v2/apps/{id}",
    "/v2/apps/{id}/*",
    "/v2/apps/{id}/restart",
    "/v2/apps/{id}/tasks",
    "/v2/apps/{id}/tasks/{task}",
    "/v2/apps/{id}/versions",
    "/v2/apps/{id}/versions/{version}",
    "/v2/groups/{id}",
    "/v2/groups/{id}/apps",
    "/v2/groups/{id}/versions",
    "/v2/groups/{id}/versions/{version}",
    "/v2/tasks",
    "/v2/tasks/delete",
    "/v2/deployments",
    "/v2/deployments/{id}",
    "/v2/deployments/{id}/pause",
    "/v2/deployments/{id}/resume",
    "/v2/deployments/{id}/promote",
    "/v2/moves",
    "/v2/volumes",
    "/v2/volumes/attach",
    "/v2/volumes/{id}",
    "/v2/volumes/{id}/set-aside",
    "/v2/usage",
    "/v2/usage/{id}",
    "/v2/backups",
    "/v2/backups/{id}",
    "/v2/backups/{id}/verify",
    "/v2/backup-place",
    "/v2/backup-place/save",
    "/v2/backup-place/recovery",
    "/v2/operations",
    "/v2/operations/{id}",
    "/v2/operations/{id}/cancel",
    "/v2/operations/{id}/renew",
    "/v2/operations/{id}/uploaded",
    "/v2/queue",
    "/v2/queue/{id}/delay",
    "/v2/events",
    "/v2/eventSubscriptions",
    "/v2/balancers",
    "/v2/balancers/hosts",
    "/v2/balancers/hosts/{name}",
    "/v2/network",
    "/v2/network/hosts/{host}",
    "/v2/network/poll",
    "/v2/domains",
    "/v2/acme",
    "/v2/acme/retry",
    "/v2/info",
    "/v2/leader",
    "/v2/leader/self",
    "/v2/plugins",
    "/v2/pods",
    "/v2/pods/::status",
    "/v2/pods/{id}",
    "/ping",
    "/metrics",
    "/metrics/prometheus",
    "/tepui/v1/{name}",
];

/// The permission that the request gate requires. The scheduler and the handlers check the
/// individual apps.
pub fn need(head: &Parts) -> Option<Need> {
    let reads = matches!(head.method, Method::GET | Method::HEAD);
    Some(match Route::of(head.uri.path())? {
        Route::Ping | Route::Leads if reads => Need::Public,
        Route::Metrics | Route::Prometheus if reads => Need::Whole(Action::GetEndpoints),
        Route::Leader | Route::Info | Route::Plugins if reads => Need::Partly(Action::ViewCluster),
        Route::Network | Route::Domains | Route::Acme if reads => Need::Partly(Action::ViewApps),
        // The response names apps of all teams.
        Route::BackupPlace if reads => Need::Whole(Action::ViewApps),
        // An agent has no permissions. The handler requires the certificate of a host.
        Route::NetworkPoll => Need::Named,
        // These routes are only for administrators, apart from the reads allowed above. A callback
        // subscription, for example, receives the events of all apps, and makes the scheduler send
        // requests.
        Route::Subscriptions
        | Route::Ping
        | Route::Leads
        | Route::Metrics
        | Route::Prometheus
        | Route::Leader
        | Route::Info
        | Route::Plugins
        | Route::BalancerHosts
        | Route::BalancerHost(_)
        | Route::Network
        | Route::NetworkHost(_)
        | Route::Domains
        | Route::Acme
        | Route::BackupPlace
        | Route::SaveState
        | Route::Recovery
        | Route::AcmeRetry => return None,
        // The response has the history of all apps.
        Route::UsageHistory => Need::Whole(Action::ViewApps),
        // A load balancer needs to view all apps. `Call::require_balancer` checks its reports.
        Route::Balancers => Need::Whole(Action::ViewApps),
        // Check the permission to manage data up front. The usual check is for the permission to
        // kill tasks, so its error would name a permission that is not enough for these routes.
        Route::Volumes | Route::Volume(_) | Route::SetAside(_) | Route::Attach if !reads => {
            Need::Partly(Action::ManageData)
        }
        Route::Backups | Route::Backup(_) if reads => Need::Partly(Action::ViewApps),
        // A requested backup replaces no other, so the permission to deploy the app suffices.
        Route::Backups => Need::Partly(Action::UpdateApps),
        Route::Backup(_) | Route::VerifyBackup(_) => Need::Partly(Action::ManageData),
        Route::Operations | Route::Operation(_) | Route::OperationControl(..) => match reads {
            true => Need::Partly(Action::ViewApps),
            false => Need::Partly(Action::ManageData),
        },
        Route::Apps
        | Route::App(_)
        | Route::AppsBelow(_)
        | Route::Restart(_)
        | Route::AppTasks(_)
        | Route::AppTask(..)
        | Route::AppVersions(_)
        | Route::AppVersion(..)
        | Route::Group(_)
        | Route::GroupApps(_)
        | Route::GroupVersions(_)
        | Route::GroupVersion(..)
        | Route::Tasks
        | Route::DeleteTasks
        | Route::Deployments
        | Route::Deployment(_)
        | Route::Control(..)
        | Route::Moves
        | Route::Volumes
        | Route::Volume(_)
        | Route::SetAside(_)
        | Route::Attach
        | Route::Usage(_)
        | Route::Queue
        | Route::Delay(_)
        | Route::Events
        | Route::Pods
        | Route::PodStatuses
        | Route::Native(_)
        | Route::Pod(..) => match reads {
            true => Need::Partly(Action::ViewApps),
            // Require only the permission to kill tasks here, because every other permission that
            // changes apps includes it.
            false => Need::Partly(Action::KillTasks),
        },
    })
}

/// Whether the caller may see this app or named volume.
pub fn sees(caller: &Caller, id: &PathId) -> bool {
    caller.may(Action::ViewApps, &Object::app(&id.guarded_name()))
}

/// When a load balancer's report was last audited, for each caller. Balancers report every few
/// seconds, so a line for each report would push all other changes out of the audit log.
#[derive(Debug, Default)]
pub struct AuditedReports(Mutex<BTreeMap<String, Instant>>);

impl AuditedReports {
    const INTERVAL: Duration = Duration::from_secs(3_600);

    /// Whether to audit this caller's report. If so, the caller's next interval begins.
    fn is_due(&self, caller: &str) -> bool {
        let mut all = self.0.lock();
        let is_recent = |at: &Instant| at.elapsed() < AuditedReports::INTERVAL;
        if all.get(caller).is_some_and(is_recent) {
            return false;
        }
        all.retain(|_, at| is_recent(at));
        all.insert(caller.to_owned(), Instant::now());
        true
    }
}

/// Removes the apps that the caller may not see, and the groups that become empty. Returns whether
/// anything is left.
fn prune(caller: &Caller, group: &mut Group) -> bool {
    if caller.may(Action::ViewApps, &Object::app(&group.id.guarded_members())) {
        return true;
    }
    group.volumes.clear();
    group.apps.retain(|one| sees(caller, &one.app.id));
    group.groups.retain_mut(|one| prune(caller, one));
    !(group.apps.is_empty() && group.groups.is_empty())
}

impl Call {
    /// Removes what the caller may not see. Refuses the request if nothing is left, except for the
    /// root group.
    pub fn prune(&self, group: &mut Group) -> Result<(), Error> {
        match prune(&self.caller, group) || group.id.is_root() {
            true => Ok(()),
            false => self.require_group(Action::ViewApps, &group.id),
        }
    }

    pub fn require(&self, action: Action, id: &PathId) -> Result<(), Error> {
        let name = id.guarded_name();
        Ok(self.caller.decide(action, &Object::app(&name))?)
    }

    pub fn require_group(&self, action: Action, id: &PathId) -> Result<(), Error> {
        let members = id.guarded_members();
        Ok(self.caller.decide(action, &Object::app(&members))?)
    }

    /// Checks for administrator permission and writes the audit log entry. The request gate has
    /// already restricted these routes to administrators.
    pub fn require_admin(&self) -> Result<(), Error> {
        Ok(self.caller.decide(Action::Administer, &Object::CLUSTER)?)
    }

    /// Checks a change of the cluster's network, load balancers or CA. `what` describes the change
    /// in the audit log.
    pub fn require_cluster_change(&self, what: &str) -> Result<(), Error> {
        self.require_admin()?;
        self.caller.specify(what);
        self.refuse_dry_run()
    }

    pub fn require_tasks(&self, action: Action, tasks: &Selection) -> Result<(), Error> {
        match tasks {
            Selection::Task(id, _) | Selection::App { id, .. } => self.require(action, id),
            Selection::Tasks(ids) => ids.iter().try_for_each(|task| {
                // An id in any other format matches no task, so there is nothing to check.
                PathId::of_task(task).map_or(Ok(()), |id| self.require(action, &id))
            }),
        }
    }

    pub fn require_volume(&self, key: &str) -> Result<(), Error> {
        let id = PathId::of_volume(key)
            .ok_or_else(|| Error::unknown("Volume", tepui_http::excerpt(key)))?;
        self.require(Action::ManageData, &id)
    }

    /// Checks that the caller may report as a load balancer. The request gate has already required
    /// the permission to view all apps, which suffices without `--require_balance_permission`.
    pub fn require_balancer(&self) -> Result<(), Error> {
        let action = Action::ReportTraffic;
        let is_required = self.api.settings.requires_balance_permission;
        if is_required && !self.caller.may(action, &Object::CLUSTER) {
            return Ok(self.caller.decide(action, &Object::CLUSTER)?);
        }
        if let Some(name) = self.caller.name()
            && self.api.audited_reports.is_due(name)
        {
            self.caller.record_as(action, "a load balancer's reports");
        }
        Ok(())
    }
}
