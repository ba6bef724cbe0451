//! What can be read without a step.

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

/// How many agents' offers one read examines, over all apps.
const EXAMINED_MAX: usize = 200_000;
/// How many versions of an app one read decodes.
const HISTORY_MAX: usize = 100;

impl Services {
    /// The app with this id.
    #[must_use]
    pub fn app(&self, id: &PathId) -> Option<AppView> {
        self.view(self.catalog.app(id)?)
    }

    /// All apps in a group and below it, ordered by id. The time does not depend on the number of
    /// tasks.
    #[must_use]
    pub fn apps(&self, group: &PathId) -> Vec<AppView> {
        let apps = self.catalog.apps(group);
        apps.filter_map(|app| self.view(app)).collect()
    }

    fn view(&self, definition: &Arc<Definition>) -> Option<AppView> {
        let id = &definition.app.id;
        let service = self.services.get(id)?;
        // Until its step begins, the app follows the rules of the former version.
        let is_scaled = definition.app.autoscale.is_some() && service.active() == Some(definition);
        Some(AppView {
            instances: match is_scaled {
                true => service.wanted() as u32,
                false => definition.app.instances,
            },
            setback: service.setback().cloned(),
            secret_warning: service.secret_warning(definition, &self.shared.secrets),
            definition: Arc::clone(definition),
            counts: service.tasks().counts(),
            tasks: Arc::clone(service.tasks().all()),
            deployment: self.deployments.locking(id).map(|one| one.plan.id.clone()),
            last_failure: service.last_failure().cloned(),
        })
    }

    /// The versions of an app that are kept, newest first.
    #[must_use]
    pub fn app_versions(&self, id: &PathId) -> Option<Vec<Version>> {
        let versions = self.catalog.app_versions(id)?;
        Some(versions.iter().rev().copied().collect())
    }

    /// Which of the app's newest 100 versions have never served, and which one a rollback deploys.
    #[must_use]
    pub fn app_history(&self, now: Now, id: &PathId) -> Option<AppHistory> {
        let current = self.catalog.app(id)?;
        let versions = self.catalog.app_versions(id)?;
        let unserved = self.services.get(id)?.unserved(now, &self.shared.config);
        let distrusted = self.services.get(id)?.distrusted();
        let newest = versions.iter().rev().take(HISTORY_MAX);
        let mut history = AppHistory::default();
        for one in newest.filter_map(|version| self.catalog.archive.get(id, *version)) {
            if one.app.instances > 0 && unserved.contains(&one.last_config_change_at) {
                history.never_served.push(one.version);
            } else if one.app != current.app && !distrusted.contains(&one.last_config_change_at) {
                history.rollback_to.get_or_insert(one.version);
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

    /// A group as it was at one of its versions, or at one of the root.
    ///
    /// # Errors
    /// If it did not exist then, or the version is not kept any more.
    pub fn group_at(&self, id: &PathId, version: Version) -> Result<Group, Error> {
        self.catalog.group_at(id, version)
    }

    /// A task that has not ended. Its app may have been removed.
    #[must_use]
    pub fn task(&self, task_id: &TaskId) -> Option<&Arc<Task>> {
        let service = self.services.get(&PathId::of_task(task_id)?)?;
        service.tasks().all().get(task_id)
    }

    /// The deployments that have not ended, oldest first.
    #[must_use]
    pub fn deployments(&self) -> Vec<DeploymentView> {
        let mut views = Vec::new();
        for running in self.deployments.iter() {
            let services = running.open().filter_map(|id| self.services.get(id));
            views.push(DeploymentView {
                deployment: Arc::clone(&running.plan),
                step: running.step(),
                is_paused: running.brakes.is_paused,
                readiness: services.flat_map(Service::readiness_results).collect(),
            });
        }
        views.sort_by_key(|view| view.deployment.version);
        views
    }

    /// The apps with tasks that are not launched yet, ordered by id.
    #[must_use]
    pub fn queue(&self, now: Now) -> Vec<QueueEntry> {
        let agents_max = EXAMINED_MAX / self.shared.queue.len().max(1);
        let entry = |(id, service): (&PathId, &Service)| {
            let launching = service.queue_entry(now, &self.shared, agents_max.max(10));
            launching.or_else(|| self.held_entry(id, service))
        };
        self.services.iter().filter_map(entry).collect()
    }

    /// One app's entry in [`Self::queue`].
    #[must_use]
    pub fn queue_entry(&self, now: Now, id: &PathId) -> Option<QueueEntry> {
        let service = self.services.get(id)?;
        let launching = service.queue_entry(now, &self.shared, EXAMINED_MAX);
        launching.or_else(|| self.held_entry(id, service))
    }

    /// The entry of an app whose step has not begun.
    fn held_entry(&self, id: &PathId, service: &Service) -> Option<QueueEntry> {
        let sentence = self.why_held(id)?;
        let definition = self.catalog.app(id)?;
        let present = service.tasks().all().len();
        let count = (definition.app.instances as usize).saturating_sub(present);
        (count > 0).then(|| QueueEntry {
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

    fn why_held(&self, id: &PathId) -> Option<String> {
        let running = self.deployments.locking(id)?;
        let active = self.services.get(id)?.active().map(|active| active.version);
        if active == self.catalog.app(id).map(|wanted| wanted.version) {
            return None;
        }
        let mut open = running.open();
        let first = open.next()?;
        let others = match open.len() {
            0 => String::new(),
            more => format!(" and {more} more"),
        };
        let step = running.step() + 1;
        let steps = running.plan.steps.len();
        Some(format!(
            "It waits for a dependency: its deployment is in step {step} of {steps}, which is not \
             finished for {first}{others}."
        ))
    }

    /// Why an app is not as it is defined; `None` if it is, or does not exist.
    #[must_use]
    pub fn why(&self, now: Now, id: &PathId) -> Option<String> {
        let service = self.services.get(id)?;
        let state = (service.data_wait(&self.shared).map(|wait| wait.text))
            .or_else(|| service.why_on_hold(now))
            .or_else(|| self.why_pending(now, id))
            .or_else(|| self.why_data_conflict(id))
            .or_else(|| self.why_set_back(id))
            .or_else(|| service.why_scaled(now));
        let latest = self.catalog.app(id);
        let warning = latest.and_then(|one| service.secret_warning(one, &self.shared.secrets));
        let parts = [state, warning, service.why_unapproved()];
        let parts: Vec<String> = parts.into_iter().flatten().collect();
        (!parts.is_empty()).then(|| parts.join(" "))
    }

    /// Explains a failed deployment, until the app is changed again.
    fn why_set_back(&self, id: &PathId) -> Option<String> {
        let setback = self.services.get(id)?.setback()?;
        let current = self.catalog.app(id)?;
        let why = &setback.why;
        match setback.outcome {
            _ if !setback.is_current(current.version) => None,
            Outcome::Reverted(to) => Some(format!("It has returned to version {to}. {why}")),
            Outcome::Failed => Some(why.clone()),
            Outcome::Cancelled | Outcome::Superseded => None,
        }
    }

    /// An app's deployment, if that is guarded, paused or a return.
    #[must_use]
    pub fn rollout(&self, now: Now, id: &PathId) -> Option<RolloutView> {
        self.services.get(id)?.rollout(now)
    }

    /// The load of an app that scales by it.
    #[must_use]
    pub fn load(&self, now: Now, id: &PathId) -> Option<LoadView> {
        self.services.get(id)?.load(now)
    }

    /// What the tasks of an app wait for.
    pub(super) fn why_pending(&self, now: Now, id: &PathId) -> Option<String> {
        let service = self.services.get(id)?;
        let entry = || service.queue_entry(now, &self.shared, EXAMINED_MAX);
        (self.why_held(id))
            .or_else(|| service.data_wait(&self.shared).map(|wait| wait.text))
            .or_else(|| entry().map(|entry| entry.explanation.sentence))
            // An upgrade that must kill first has no entry in the queue.
            .or_else(|| service.action().and(service.why_no_secret(&self.shared)))
            .or_else(|| service.why_too_small())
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
        self.callbacks.iter().cloned().collect()
    }

    /// The framework's id, once this leader has subscribed.
    #[must_use]
    pub fn framework_id(&self) -> Option<&FrameworkId> {
        self.framework_id.as_ref()
    }

    /// Totals for metrics. The time does not depend on the number of tasks.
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
