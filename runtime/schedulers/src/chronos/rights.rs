//! Authorization for Chronos' API: who may call each route, and view or change each job.

use super::error::Refusal;
use super::route::{Change, Query, Route};
use super::{Api, PREFIXES, queue};
use crate::rights::may_launch;
use axum::http::StatusCode;
use axum::http::request::Parts;
use tepui_core::access::{Action, Object, one_off};
use tepui_core::wire;
use tepui_jobs::{Error, Job, JobName, Jobs, Request, Trigger};
use tepui_process::access::{Caller, Need};

/// One example path for each route, relative to the prefixes.
const BELOW: [&str; 31] = [
    "iso8601",
    "dependency",
    "check",
    "job/{name}",
    "job/{name}/runs",
    "job/{name}/release",
    "job/success/{name}",
    "job/{name}/task/{id}/progress",
    "task/kill/{name}",
    "task/all",
    "task/{id}",
    "jobs",
    "jobs/search",
    "jobs/summary",
    "job/stat/{name}",
    "stats/median",
    "graph/dot",
    "graph/csv",
    "metrics",
    "metrics/prometheus",
    "status",
    "status/{name}",
    "calendar",
    "preview",
    "queue",
    "queue/{id}",
    "queue/{id}/cancel",
    "queue/{id}/retry",
    "queue/{id}/release",
    "ping",
    "leader",
];

/// Returns one example path for each route, for the server's list of routes.
pub fn paths() -> impl Iterator<Item = String> {
    let all = PREFIXES
        .into_iter()
        .flat_map(|prefix| BELOW.map(|path| format!("{prefix}/{path}")));
    all.chain(["/metrics", "/metrics/prometheus", "/ping", "/leader"].map(String::from))
}

/// The permission that the request gate requires. [`Api::check`] and the handlers check the
/// individual jobs.
pub fn need(head: &Parts) -> Option<Need> {
    let path = head.uri.path();
    let below = PREFIXES.iter().find_map(|prefix| path.strip_prefix(prefix));
    match below.unwrap_or(path) {
        "/ping" if head.method.is_safe() => return Some(Need::Public),
        "/leader" => return Some(Need::Partly(Action::ViewCluster)),
        _ => {}
    }
    Some(match Route::of(&head.method, path).ok()? {
        Route::Query(Query::Metrics | Query::Prometheus) => Need::Whole(Action::GetEndpoints),
        Route::Query(_)
        | Route::Change(Change::Check)
        | Route::Queue(queue::Route::List | queue::Route::Show(_)) => {
            Need::Partly(Action::ViewJobs)
        }
        // Require only the permission to run jobs here, because every other permission that changes
        // jobs includes it.
        Route::Change(_) | Route::Queue(_) => Need::Partly(Action::RunJobs),
    })
}

/// Whether the caller may see this job.
pub fn sees(caller: &Caller, name: &JobName) -> bool {
    caller.may(Action::ViewJobs, &Object::job(name.as_str()))
}

fn forbidden(why: String) -> Refusal {
    Refusal(StatusCode::FORBIDDEN, why)
}

impl Api {
    pub(super) fn require(&self, action: Action, name: &JobName) -> Result<(), Refusal> {
        self.caller
            .decide(action, &Object::job(name.as_str()))
            .map_err(|refusal| forbidden(refusal.message))
    }

    /// Checks that all nodes would enforce this job's segments.
    pub(super) fn check_segments(&self, job: &Job) -> Result<(), Refusal> {
        if !job.segments.is_empty() && self.instance.status().has_nodes_before(wire::OF_0_4 + 1) {
            return Err(Refusal::from(format!(
                "job {} cannot have segments while a node of release 0.4.0 would ignore them. \
                 Upgrade all masters, agents and instances of `tepui cron` first",
                job.name
            )));
        }
        Ok(())
    }

    /// Checks that the caller may define what this job runs.
    pub(super) fn check_job(&self, job: &Job) -> Result<(), Refusal> {
        self.require(Action::UpdateJobs, &job.name)?;
        if self.caller.rights().is_admin() {
            return Ok(());
        }
        // A child's runs reveal when its parents succeeded, so the caller must be allowed to view
        // them.
        if let Trigger::Parents(parents) = &job.trigger {
            parents
                .iter()
                .try_for_each(|parent| self.require(Action::ViewJobs, parent))?;
        }
        // On the cluster network, the job can connect to every app of the top-level group.
        // A one-off command in the group of its app reaches no more than the app does.
        let group = job.network_group.as_deref().unwrap_or_default();
        if let Some(zone) = job.network_zone()
            && !one_off::is_in_group(job.name.as_str(), group)
        {
            let apps = format!("{}/%", zone.as_str().trim_end_matches('/'));
            let apps_object = Object::app(&apps);
            if !self.caller.may(Action::UpdateApps, &apps_object) {
                let what = format!(
                    "give job {} a networkGroup in {zone}, which requires the permission to \
                     change the apps {apps}",
                    job.name
                );
                let why = self.caller.forbid(Action::UpdateApps, &apps_object, &what);
                return Err(forbidden(why));
            }
        }
        let object = Object::job(job.name.as_str());
        let default = &self.settings.default_user;
        may_launch(&self.caller, &object, &job.outline(), default).map_err(forbidden)
    }

    /// Checks that the caller may mount the job's named volumes. Call this after
    /// [`Self::check_job`], which checks the permission on the app of a one-off command.
    pub(super) async fn check_mounts(&self, job: &Job) -> Result<(), Refusal> {
        let mut others = job.mounts().to_vec();
        others.retain(|mount| !self.caller.rights().may_mount(&mount.volume));
        if !others.is_empty()
            && let Some(app) = one_off::app_of(job.name.as_str())
        {
            let volumes = self.instance.read(|jobs: &Jobs, _| jobs.volumes().clone());
            let volumes = volumes.await?;
            others.retain(|mount| !volumes.is_mounted_by(&app, mount));
        }
        let Some(mount) = others.first() else {
            return Ok(());
        };
        let what = format!(
            "mount the volume {:.255} in job {}, which requires the permission to change all apps \
             of the volume's group",
            mount.volume, job.name
        );
        let object = Object::app(&mount.volume);
        let why = self.caller.forbid(Action::UpdateApps, &object, &what);
        Err(forbidden(why))
    }

    /// Checks the permissions for a deletion. It also changes the job's children, which lose a
    /// parent or inherit its schedule.
    async fn check_delete(&self, name: &JobName) -> Result<(), Refusal> {
        self.require(Action::UpdateJobs, name)?;
        let caller = self.caller.clone();
        let parent = name.clone();
        let has_others = move |jobs: &Jobs, _| {
            let may =
                |child: &JobName| caller.may(Action::UpdateJobs, &Object::job(child.as_str()));
            !jobs.children(&parent).all(may)
        };
        if !self.instance.read(has_others).await? {
            return Ok(());
        }
        let what = format!("delete job {name}, because another user's job depends on it");
        let object = Object::job(name.as_str());
        Err(forbidden(self.caller.forbid(
            Action::UpdateJobs,
            &object,
            &what,
        )))
    }

    /// Checks that the caller may make this request.
    pub(super) async fn check(&self, request: &Request) -> Result<(), Refusal> {
        if let Request::Post(posts) = request {
            (posts.iter()).try_for_each(|post| self.check_segments(&post.job))?;
        }
        if self.caller.is_open() {
            return Ok(());
        }
        let whole = |action| {
            self.caller
                .decide(action, &Object::CLUSTER)
                .map_err(|refusal| forbidden(refusal.message))
        };
        match request {
            Request::Post(posts) => {
                for post in posts {
                    self.check_job(&post.job)?;
                    self.check_mounts(&post.job).await?;
                }
                Ok(())
            }
            Request::Delete { name, .. } => self.check_delete(name).await,
            // Arguments become part of the shell command, so they require the permission to define
            // the job.
            Request::Run { name, arguments } if !arguments.is_empty() => {
                self.require(Action::RunJobs, name)?;
                let name = name.clone();
                let find = move |jobs: &Jobs, _| jobs.job(name.as_str()).cloned().ok_or(name);
                let status = self.instance.read(find).await?.map_err(Error::UnknownJob)?;
                self.check_job(status.job())?;
                self.check_mounts(status.job()).await
            }
            Request::Run { name, .. }
            | Request::MarkSuccess { name }
            | Request::Kill { name }
            | Request::Release { name } => self.require(Action::RunJobs, name),
            Request::Complete { task_id, .. } | Request::Progress { task_id, .. } => {
                let id = task_id.clone();
                let find = move |jobs: &Jobs, _| jobs.job_of_task(&id).cloned().ok_or(id);
                let status = self
                    .instance
                    .read(find)
                    .await?
                    .map_err(Error::UnknownTask)?;
                self.require(Action::RunJobs, &status.job().name)
            }
            Request::KillAll => whole(Action::RunJobs),
            // The routes of the queue check their own requests.
            Request::Secrets(_)
            | Request::ChangedSecrets(_)
            | Request::StoreSettings { .. }
            | Request::Queue(_) => whole(Action::Administer),
        }
    }
}
