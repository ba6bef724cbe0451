//! Read-only queries of the scheduler's state.

use super::Services;
use crate::api::{
    AppHistory, AppView, DeploymentView, Error, LoadView, Outcome, QueueEntry, RolloutView,
    Statistics, Task,
};
use crate::definition::{Definition, Group, PathId, Version};
use crate::service::Service;
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use tepui_core::ids::{FrameworkId, TaskId};
use tepui_core::time::Now;
use tepui_workload::Explanation;

/// The maximum number of agents whose offers are examined for one read request, summed over all
/// apps.
const EXAMINED_MAX: usize = 200_000;
/// The maximum number of an app's stored versions that are decoded for one read request.
const HISTORY_MAX: usize = 100;

impl Services {
    /// The app with this id.
    #[must_use]
    pub fn app(&self, id: &PathId) -> Option<AppView> {
        if id.is_named_volume() {
            return None;
        }
        self.view(self.catalog.app(id)?)
    }

    /// All apps in a group and its subgroups, ordered by id. The cost of this call does not depend
    /// on the number of tasks.
    #[must_use]
    pub fn apps(&self, group: &PathId) -> Vec<AppView> {
        let apps = self.catalog.apps(group);
        apps.filter_map(|app| self.view(app)).collect()
    }

    /// Builds a read-only view of an app from its latest definition and its runtime state (its
    /// `Service`). The API's responses about apps are built from this view.
    fn view(&self, definition: &Arc<Definition>) -> Option<AppView> {
        let id = &definition.app.id;
        let service = self.services.get(id)?;
        // Until its deployment step starts, the app still autoscales by the rules of the previous
        // version.
        let is_autoscaled =
            definition.app.autoscale.is_some() && service.active() == Some(definition);
        let is_active = service.active() == Some(definition);
        let has_failed = service.why_step_failed().is_some();
        Some(AppView {
            instances: if is_autoscaled {
                service.wanted() as u32
            } else {
                definition.app.instances
            },
            failed_deployment: service.failed_deployment().cloned(),
            secret_warning: service.secret_warning(definition, &self.shared.secrets),
            definition: Arc::clone(definition),
            counts: service.tasks().counts(),
            tasks: Arc::clone(service.tasks().all()),
            deployment: self
                .deployments
                .plan_locking(id)
                .map(|plan| plan.id.clone()),
            last_failure: service.last_failure().cloned(),
            notices: self.notices.get(id).cloned(),
            completed: if is_active && !has_failed {
                service.completed()
            } else {
                0
            },
            is_pending: self.deployments.is_pending(id),
            step_run: service.step_run().cloned(),
            step_outcome: service.step_outcome(),
        })
    }

    /// The counts by which new volumes are spread over agents. `None` if they are not spread.
    #[must_use]
    pub fn volume_counts(&self) -> Option<&tepui_workload::VolumeCounts> {
        self.shared.pool.volume_counts()
    }

    /// The stored versions of an app, newest first. `None` if the app is unknown.
    #[must_use]
    pub fn app_versions(&self, id: &PathId) -> Option<Vec<Version>> {
        let versions = self.catalog.app_versions(id)?;
        Some(versions.iter().rev().copied().collect())
    }

    /// Reports which of the app's newest 100 versions never had a ready task, and which version a
    /// rollback would deploy. The API shows this with the app's versions, so that users can choose
    /// one to roll back to.
    #[must_use]
    pub fn app_history(&self, now: Now, id: &PathId) -> Option<AppHistory> {
        let current = self.catalog.app(id)?;
        let versions = self.catalog.app_versions(id)?;
        // Unproven configurations never had a ready task. Distrusted ones failed, or were never
        // approved.
        let unproven = self.services.get(id)?.unproven(now, &self.shared.config);
        let distrusted = self.services.get(id)?.distrusted();
        let newest = versions.iter().rev().take(HISTORY_MAX);
        let mut history = AppHistory::default();
        for definition in newest.filter_map(|version| self.catalog.archive.get(id, *version)) {
            let config = definition.last_config_change_at;
            if definition.app.instances > 0 && unproven.contains(&config) {
                history.never_ready.push(definition.version);
            } else if definition.app != current.app && !distrusted.contains(&config) {
                history.rollback_to.get_or_insert(definition.version);
            }
        }
        Some(history)
    }

    /// One version of an app.
    ///
    /// # Errors
    /// If it never existed, or is not kept any more.
    pub fn app_at(&self, id: &PathId, version: Version) -> Result<Arc<Definition>, Error> {
        let definition = self.catalog.archive.get(id, version);
        let definition = definition.filter(|_| !id.is_named_volume());
        definition.ok_or_else(|| Error::NoAppVersion(id.clone(), version))
    }

    /// A group with everything in it. The root always exists.
    #[must_use]
    pub fn group(&self, id: &PathId) -> Option<Group> {
        self.catalog.group(id)
    }

    /// The versions of a group that are kept, newest first.
    #[must_use]
    pub fn group_versions(&self, id: &PathId) -> Option<Vec<Version>> {
        self.catalog.group_versions(id)
    }

    /// Returns a group as it was at `version`, which is a version of either this group or the root
    /// group.
    ///
    /// # Errors
    /// If the group did not exist at that version, or the version is no longer stored.
    pub fn group_at(&self, id: &PathId, version: Version) -> Result<Group, Error> {
        self.catalog.group_at(id, version)
    }

    /// A task that has not ended. Its app may have been removed.
    #[must_use]
    pub fn task(&self, task_id: &TaskId) -> Option<&Arc<Task>> {
        let service = self.services.get(&PathId::of_task(task_id)?)?;
        service.tasks().all().get(task_id)
    }

    /// The deployments that have not ended, oldest first. Each view has the current step and the
    /// results of readiness checks, so that the API can show the deployment's progress.
    #[must_use]
    pub fn deployments(&self) -> Vec<DeploymentView> {
        self.deployments.views(self.apps_for_deployments())
    }

    /// The apps with tasks that are not launched yet, ordered by id. Each entry explains what the
    /// app waits for.
    #[must_use]
    pub fn queue(&self, now: Now) -> Vec<QueueEntry> {
        // Share the limit on examined offers among the apps, to bound the time of this read.
        let agents_max = EXAMINED_MAX / self.shared.queue.len().max(1);
        let entry = |(id, service): (&PathId, &Service)| {
            let launching = self.launching_entry(service, now, agents_max.max(10));
            launching.or_else(|| self.waiting_for_step_entry(id, service))
        };
        self.services.iter().filter_map(entry).collect()
    }

    /// Returns the entry that [`Self::queue`] lists for the app `id`, or `None` if the app is not
    /// in the launch queue.
    #[must_use]
    pub fn queue_entry(&self, now: Now, id: &PathId) -> Option<QueueEntry> {
        let service = self.services.get(id)?;
        let launching = self.launching_entry(service, now, EXAMINED_MAX);
        launching.or_else(|| self.waiting_for_step_entry(id, service))
    }

    fn launching_entry(
        &self,
        service: &Service,
        now: Now,
        agents_max: usize,
    ) -> Option<QueueEntry> {
        let shared = &self.shared;
        let mut entry =
            service.queue_entry(now, shared, &self.routing, &self.volumes, agents_max)?;
        let app = &entry.definition.app;
        if app.has_mounts()
            && let Some(wait) = self.volumes.data_wait(&app.id, self.apps_for_volumes())
        {
            entry.explanation.sentence = wait.text;
        }
        Some(entry)
    }

    /// Returns the queue entry of an app that lacks tasks because its deployment step has not
    /// started. Such an app requests no offers yet. The entry exists so that users who read the
    /// launch queue see why its tasks are missing.
    fn waiting_for_step_entry(&self, id: &PathId, service: &Service) -> Option<QueueEntry> {
        let apps = self.apps_for_deployments();
        let sentence = self.deployments.why_waiting_for_step(id, apps)?;
        let definition = self.catalog.app(id)?;
        let existing = service.tasks().all().len();
        let count = (definition.app.instances as usize).saturating_sub(existing);
        if count == 0 {
            return None;
        }
        Some(QueueEntry {
            definition: Arc::clone(definition),
            count,
            delay_left: core::time::Duration::ZERO,
            explanation: Explanation {
                sentence,
                since: definition.version.0,
                ..Explanation::default()
            },
        })
    }

    /// Explains to users why an app differs from its definition: the first reason that applies,
    /// followed by any warnings about failed secrets, an unapproved version and a replaced volume.
    /// Returns `None` if it matches, or does not exist. `id` may be that of a named volume.
    #[must_use]
    pub fn why(&self, now: Now, id: &PathId) -> Option<String> {
        let service = self.services.get(id)?;
        let apps = self.apps_for_volumes();
        let state = self
            .volumes
            .why_data_wait(id, apps)
            .or_else(|| service.why_on_hold(now))
            .or_else(|| self.why_pending(now, id))
            .or_else(|| self.volumes.why_data_conflict(id, apps))
            .or_else(|| self.why_failed(id, service))
            .or_else(|| service.why_scaled(now))
            .or_else(|| self.volumes.why_no_backup(id, apps));
        let latest = self.catalog.app(id);
        let warning =
            latest.and_then(|definition| service.secret_warning(definition, &self.shared.secrets));
        let undecided = self.volumes.why_undecided(id);
        let parts = [state, warning, service.why_unapproved(), undecided];
        let parts: Vec<String> = parts.into_iter().flatten().collect();
        if parts.is_empty() {
            None
        } else {
            Some(parts.join(" "))
        }
    }

    /// Explains a failed deployment, or else a failed run of a step. If the deployment has failed
    /// in another app, its message does not mention the step's run, so this explains both.
    fn why_failed(&self, id: &PathId, service: &Service) -> Option<String> {
        let failed_in = service.failed_deployment().and_then(|one| one.failed_in());
        match (service.why_step_failed(), self.why_deployment_failed(id)) {
            (Some(step), Some(deployment)) if failed_in != Some(id.as_str()) => {
                Some(format!("{step} {deployment}"))
            }
            (step, deployment) => deployment.or(step),
        }
    }

    /// Explains why the app's last deployment failed or was rolled back. Returns `None` if there
    /// was no such deployment, or if the app has been changed since.
    fn why_deployment_failed(&self, id: &PathId) -> Option<String> {
        let failed_deployment = self.services.get(id)?.failed_deployment()?;
        let current = self.catalog.app(id)?;
        let why = &failed_deployment.why;
        if !failed_deployment.is_current(current.version) {
            return None;
        }
        match failed_deployment.outcome {
            Outcome::Reverted(to) => Some(format!("It was rolled back to version {to}. {why}")),
            Outcome::Failed => Some(why.clone()),
            Outcome::Cancelled | Outcome::Superseded => None,
        }
    }

    /// The progress of an app's deployment, if it has `rollout` settings, is paused or is a
    /// rollback.
    #[must_use]
    pub fn rollout(&self, now: Now, id: &PathId) -> Option<RolloutView> {
        self.services.get(id)?.rollout(now)
    }

    /// The measured load of an app with autoscaling.
    #[must_use]
    pub fn load(&self, now: Now, id: &PathId) -> Option<LoadView> {
        self.services.get(id)?.load(now)
    }

    /// Explains what an app's tasks are waiting for. Returns the first reason that applies. The
    /// text is for users: it appears in the app's status, and in the message of a failed
    /// deployment. `None` means that no reason was found.
    pub(super) fn why_pending(&self, now: Now, id: &PathId) -> Option<String> {
        let service = self.services.get(id)?;
        let entry = || self.launching_entry(service, now, EXAMINED_MAX);
        let data_wait = || self.volumes.data_wait(id, self.apps_for_volumes());
        self.deployments
            .why_waiting_for_step(id, self.apps_for_deployments())
            .or_else(|| data_wait().map(|wait| wait.text))
            .or_else(|| self.why_unplaced(now, id))
            .or_else(|| entry().map(|entry| entry.explanation.sentence))
            // Check for a missing secret or image separately, because a rolling update that must
            // kill a task before it can launch one has no entry in the launch queue.
            .or_else(|| service.action().and(service.why_unprepared(&self.shared)))
            .or_else(|| service.why_not_mounting(&self.shared))
            .or_else(|| service.why_undersized())
            .or_else(|| service.why_unsettled(&self.shared.balancers))
    }

    /// The registered load balancers, each with the number of kills that wait for it.
    #[must_use]
    pub fn balancers(&self) -> BTreeMap<Arc<str>, usize> {
        self.shared.balancers.list()
    }

    /// The URLs that receive all events.
    #[must_use]
    pub fn callbacks(&self) -> Vec<String> {
        if self.shared.config.is_trial {
            return Vec::new();
        }
        self.callbacks.iter().cloned().collect()
    }

    /// The framework's id, once this leader has subscribed.
    #[must_use]
    pub fn framework_id(&self) -> Option<&FrameworkId> {
        self.framework_id.as_ref()
    }

    /// Returns the totals of apps, groups, deployments and tasks for the metrics. The running time
    /// of this call does not depend on the number of tasks.
    #[must_use]
    pub fn statistics(&self) -> Statistics {
        let mut totals = Statistics {
            apps: self.catalog.app_count(),
            groups: self.catalog.group_count(),
            deployments: self.deployments.len(),
            launched: self.shared.launched,
            ..Statistics::default()
        };
        for service in self.services.values() {
            let counts = service.tasks().counts();
            totals.tasks.staged += counts.staged;
            totals.tasks.running += counts.running;
            totals.tasks.healthy += counts.healthy;
            totals.tasks.unhealthy += counts.unhealthy;
            totals.waiting += service.missing();
        }
        totals
    }
}
