//! Authorization for Marathon's API: who may call each route, and view or change each app.

use super::Api;
use super::call::Call;
use super::hosts::Hosts;
use super::pending::PendingChange;
use crate::marathon::error::Error;
use crate::marathon::guarded_name;
use crate::marathon::request::Route;
use crate::rights::may_launch;
use axum::http::request::Parts;
use axum::http::{Method, StatusCode};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tepui_core::access::{Action, Launch, Object, Rights};
use tepui_process::access::{Caller, Need};
use tepui_services::{Affected, Change, Group, PathId, Selection};
use tepui_workload::TaskSpec;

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

/// The permission that the request gate requires. [`Call::check`] and the handlers check the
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

/// The name that a permission pattern must match to cover everything in the group.
fn all_in(group: &PathId) -> String {
    format!("{}/%", group.as_str().trim_end_matches('/'))
}

fn forbidden(why: String) -> Error {
    Error::new(StatusCode::FORBIDDEN, why)
}

/// Whether the caller may see this app or named volume.
pub fn sees(caller: &Caller, id: &PathId) -> bool {
    caller.may(Action::ViewApps, &Object::app(&guarded_name(id)))
}

/// Refuses a request that affects the app `id`, which the caller may not see. Only the audit log
/// names the app.
fn refuse_hidden(caller: &Caller, id: &PathId) -> String {
    let what = "change a deployment that includes another team's app";
    caller.forbid(Action::UpdateApps, &Object::app(id.as_str()), what)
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
    if caller.may(Action::ViewApps, &Object::app(&all_in(&group.id))) {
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
        let decided = self.caller.decide(action, &Object::app(&guarded_name(id)));
        decided.map_err(|refusal| forbidden(refusal.message))
    }

    pub fn require_group(&self, action: Action, id: &PathId) -> Result<(), Error> {
        let decided = self.caller.decide(action, &Object::app(&all_in(id)));
        decided.map_err(|refusal| forbidden(refusal.message))
    }

    /// Checks for administrator permission and writes the audit log entry. The request gate has
    /// already restricted these routes to administrators.
    pub fn require_admin(&self) -> Result<(), Error> {
        let decided = self.caller.decide(Action::Administer, &Object::CLUSTER);
        decided.map_err(|refusal| forbidden(refusal.message))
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
            let decided = self.caller.decide(action, &Object::CLUSTER);
            return decided.map_err(|refusal| forbidden(refusal.message));
        }
        if let Some(name) = self.caller.name()
            && self.api.audited_reports.is_due(name)
        {
            self.caller.record_as(action, "a load balancer's reports");
        }
        Ok(())
    }

    /// Checks the permissions for the ids in a change. This runs first, so that scheduler errors
    /// cannot reveal anything about other teams' apps.
    pub async fn check(&self, change: &PendingChange) -> Result<(), Error> {
        let action = Action::UpdateApps;
        let change = match change {
            PendingChange::Complete(change) => change,
            PendingChange::Updates { apps, .. } => {
                return apps.iter().try_for_each(|(id, _)| self.require(action, id));
            }
        };
        match change {
            Change::Apps { apps, .. } => {
                apps.iter().try_for_each(|(id, _)| self.require(action, id))
            }
            Change::DeleteApp(id) | Change::Restart(id) => self.require(action, id),
            Change::KillAndScale(tasks) => self.require_tasks(action, tasks),
            Change::Group { group, .. } => self.require_group(action, &group.id),
            Change::ScaleGroup(id, _) | Change::RevertGroup(id, _) | Change::DeleteGroup(id) => {
                self.require_group(action, id)
            }
            Change::Rollback(id) | Change::AutoRevert(id) => self.check_deployment(id).await,
            Change::Attach { volumes, replace } => {
                (volumes.iter().chain(replace)).try_for_each(|key| self.require_volume(key))
            }
        }
    }

    /// Checks that the caller may change all apps of a deployment. That set of apps never changes.
    pub async fn check_deployment(&self, id: &tepui_services::DeploymentId) -> Result<(), Error> {
        if self.caller.is_open() {
            return Ok(());
        }
        let all = self.read(|services, _| services.deployments()).await?;
        let found = all
            .into_iter()
            .find(|view| view.deployment.id == *id)
            .ok_or_else(|| tepui_services::Error::NoDeployment(id.clone()))?;
        for app in &found.deployment.apps {
            if !sees(&self.caller, &app.id) {
                return Err(forbidden(refuse_hidden(&self.caller, &app.id)));
            }
            self.require(Action::UpdateApps, &app.id)?;
        }
        Ok(())
    }

    /// Returns the [`Guard`] that checks the effects of a change, or `None` if the caller has all
    /// permissions.
    pub async fn guard(&self) -> Result<Option<Guard>, Error> {
        if self.caller.rights().is_admin() {
            return Ok(None);
        }
        let hosts = self.read(|services, _| Hosts::of(services)).await?;
        Ok(Some(Guard {
            caller: self.caller.clone(),
            hosts,
            api: Arc::clone(&self.api),
        }))
    }
}

/// Decides whether a caller with limited permissions may cause all the effects of a change.
pub struct Guard {
    caller: Caller,
    hosts: Hosts,
    api: Arc<Api>,
}

impl Guard {
    pub fn rights(&self) -> Arc<Rights> {
        Arc::clone(&self.caller.identity().rights)
    }

    pub(crate) fn check(&self, affected: &Affected) -> Result<(), String> {
        match affected {
            Affected::App {
                id,
                outlines,
                certificates,
            } => {
                if !sees(&self.caller, id) {
                    return Err(refuse_hidden(&self.caller, id));
                }
                self.check_app(id, outlines)?;
                self.check_certificates(id, certificates)
            }
            Affected::Volume(name) => self.check_volume(name),
            Affected::Data { id, effect } => self.check_data(id, effect),
            Affected::Roles => self.check_app(&PathId::root(), &[]).map_err(|why| {
                format!("Choosing roles requires the permission to change all apps: {why}")
            }),
        }
    }

    fn check_volume(&self, name: &str) -> Result<(), String> {
        if self.caller.rights().may_mount(name) {
            return Ok(());
        }
        let what = format!(
            "define or mount the volume {name}: that needs the permission to deploy all apps of \
             its group"
        );
        let object = Object::app(name);
        Err(self.caller.forbid(Action::UpdateApps, &object, &what))
    }

    fn check_data(&self, id: &PathId, effect: &str) -> Result<(), String> {
        let name = guarded_name(id);
        let object = Object::app(&name);
        if self.caller.may(Action::ManageData, &object) {
            return Ok(());
        }
        let id = id.shown();
        let what = format!(
            "make this change, because it would {effect} of {id}: that needs the verb 'run' there"
        );
        Err(self.caller.forbid(Action::ManageData, &object, &what))
    }

    /// Load balancers do not check whether an app's author may use a certificate's secret.
    fn check_certificates(&self, id: &PathId, secrets: &[String]) -> Result<(), String> {
        let launch = Launch {
            secrets: secrets.to_vec(),
            ..Launch::default()
        };
        let object = Object::app(id.as_str());
        self.caller.rights().may_launch(&launch).map_err(|what| {
            let what = format!("{what} in {object}");
            self.caller.forbid(Action::RunTasks, &object, &what)
        })
    }

    fn check_app(&self, id: &PathId, outlines: &[TaskSpec]) -> Result<(), String> {
        let object = Object::app(id.as_str());
        // `Call::check` has already audited the change. Call `decide`, which writes to the audit
        // log, only for a refusal.
        if !self.caller.may(Action::UpdateApps, &object) {
            let decided = self.caller.decide(Action::UpdateApps, &object);
            return decided.map_err(|refusal| refusal.message);
        }
        for outline in outlines {
            may_launch(
                &self.caller,
                &object,
                outline,
                &self.api.settings.config.user,
            )?;
            self.hosts.check(&self.caller, id, outline)?;
        }
        Ok(())
    }
}
