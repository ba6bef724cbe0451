//! Describes prepared changes as the effects and the basis of a plan.

use super::Services;
use super::changes::Prepared;
use super::intents::rescaled_app;
use crate::api::{ActionKind, AppDifference, Change, Changed, Effect, Intent, RollingLimits};
use crate::definition::{App, Definition, PathId};
use crate::placement::UpgradeLimits;
use crate::service::Service;
use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use tepui_core::model::TaskState;
use tepui_workload::Basis;

impl Services {
    pub(super) fn effects(
        &self,
        intent: &Intent,
        prepared: &Prepared,
        changed: &Changed,
    ) -> Vec<Effect> {
        let mut effects = Vec::new();
        let undone = self.deployments.undone_by(&intent.changes);
        for id in &prepared.cancelled {
            if undone.is_some_and(|plan| plan.id == *id) {
                effects.push(Effect::RollBack(id.clone()));
            } else {
                effects.push(Effect::TakeOver(id.clone()));
            }
        }
        let proposal = &prepared.proposal;
        for (id, before) in &proposal.groups_before {
            effects.push(match before {
                None => Effect::CreateGroup(id.clone()),
                Some(_) if proposal.removes_group(id) => Effect::RemoveGroup(id.clone()),
                Some(_) => Effect::UpdateGroup(id.clone()),
            });
        }
        let deployment = &changed.deployment;
        let restarted = restarted_apps(changed);
        let runs: BTreeSet<&PathId> = deployment.steps_to_run().collect();
        let rescaled = rescaled_app(intent);
        for app in &deployment.apps {
            let id = &app.id;
            effects.extend(definition_effect(app, self.running_tasks(id, None)));
            if runs.contains(id) {
                effects.push(Effect::RunStep(id.clone()));
            } else if let (Some(_), Some(after)) = (&app.before, &app.after) {
                let is_rescaled = rescaled == Some(id);
                effects.extend(self.task_effect(after, restarted.contains(id), is_rescaled));
            }
        }
        let stops = self.stops_for_steps(deployment).into_iter();
        effects.extend(stops.map(|(app, step)| Effect::StopForStep { app, step }));
        // The definition may already have the number, while autoscaling has chosen another.
        if deployment.apps.is_empty()
            && let Some(id) = rescaled
            && let Some(active) = self.services.get(id).and_then(Service::active)
        {
            effects.extend(self.task_effect(active, false, true));
        }
        if let [Change::KillAndScale(selection)] = &intent.changes[..] {
            let tasks = self.select(selection).unwrap_or_default();
            let alive = tasks.iter().filter(|task| task.kill.is_none());
            effects.extend(alive.map(|task| Effect::Kill(task.id.clone())));
        }
        effects.extend(proposal.members().filter_map(backup_effect));
        effects
    }

    /// What becomes of the tasks of an existing app when its version `after` is activated.
    fn task_effect(
        &self,
        after: &Definition,
        is_restarted: bool,
        is_rescaled: bool,
    ) -> Option<Effect> {
        let app = after.app.id.clone();
        let service = &self.services[&app];
        let from = service.instances();
        let to = if is_rescaled {
            after.app.instances
        } else {
            service.instances_in(after)
        };
        let running = self.running_tasks(&app, None);
        // Without an order to run, a step has no task that a new version could replace.
        if is_restarted && !after.app.is_step() {
            let has_own_volumes = service.active().is_some_and(|old| old.app.is_resident());
            return Some(Effect::Replace {
                from,
                to,
                running,
                outdated: running - self.running_tasks(&app, Some(after)),
                limits: rolling_limits(&after.app, to, has_own_volumes),
                app,
            });
        }
        (from != to).then_some(Effect::Scale {
            app,
            from,
            to,
            running,
        })
    }

    /// Counts the tasks of an app that run and are not being killed: all, or only those that can
    /// keep running under the version `adopted_by`.
    fn running_tasks(&self, id: &PathId, adopted_by: Option<&Definition>) -> u32 {
        let Some(service) = self.services.get(id) else {
            return 0;
        };
        let mut count = 0;
        for task in service.tasks().all().values() {
            let runs = task.state() == TaskState::Running;
            if runs && adopted_by.is_none_or(|after| after.adopts(&task.definition)) {
                count += 1;
            }
        }
        count
    }

    /// The fingerprint of everything that makes the same intent a different decision.
    pub(super) fn basis(&self, intent: &Intent, prepared: &Prepared, changed: &Changed) -> Basis {
        let proposal = &prepared.proposal;
        let restarted = restarted_apps(changed);
        let runs: BTreeSet<&PathId> = changed.deployment.steps_to_run().collect();
        let mut members = Vec::new();
        for member in proposal.members() {
            let id = &member.id;
            let before = member.before.as_deref();
            let after = member.after.as_deref();
            let actions = [restarted.contains(id), runs.contains(id)];
            // The deployment waits for an unchanged dependency only while that is down. One that
            // keeps crashing must not make every plan stale.
            let is_same = before.map(|one| &one.app) == after.map(|one| &one.app);
            if is_same && actions == [false; 2] {
                continue;
            }
            let instances = after.map(|one| one.app.instances);
            let pins = after.map(|one| &one.app.pins);
            members.push((id, before.map(|one| one.version), instances, pins, actions));
        }
        // Scaling can have an effect without a new version.
        let rescaled = rescaled_app(intent).and_then(|id| self.catalog.app(id));
        let groups = (&proposal.groups_before, &proposal.enforced_before);
        let data = (&changed.data.left_behind, &changed.data.start_empty);
        let locks = (&prepared.conflicts, changed.is_paused);
        Basis::of(&(
            members,
            rescaled.map(|one| one.version),
            groups,
            data,
            locks,
            self.stops_for_steps(&changed.deployment),
        ))
    }
}

fn restarted_apps(changed: &Changed) -> BTreeSet<&PathId> {
    let actions = changed.deployment.steps.iter().flatten();
    let restarts = actions.filter(|action| action.kind == ActionKind::Restart);
    restarts.map(|action| &action.app).collect()
}

fn definition_effect(difference: &AppDifference, running: u32) -> Option<Effect> {
    let app = difference.id.clone();
    match (&difference.before, &difference.after) {
        (_, None) => Some(Effect::Remove { app, running }),
        (None, Some(after)) => Some(Effect::Create {
            app,
            instances: after.app.instances,
        }),
        (Some(before), Some(after)) if before.app.differs_only_in_instances(&after.app) => None,
        (Some(_), Some(_)) => Some(Effect::Update(app)),
    }
}

fn rolling_limits(app: &App, instances: u32, has_own_volumes: bool) -> RollingLimits {
    let limits = UpgradeLimits::of(app, instances as usize);
    let most = if limits.allows_one_more {
        limits.capacity + 1
    } else {
        limits.capacity
    };
    let stops_first = has_own_volumes || app.is_bound_to_host() || app.naming.has_identity;
    RollingLimits {
        least_ready: limits.min_healthy as u32,
        most: most as u32,
        has_downtime: stops_first && most == 1,
    }
}

fn backup_effect(difference: &AppDifference) -> Option<Effect> {
    let old = difference.before.as_ref()?.app.backup.as_ref()?;
    let owner = difference.id.clone();
    let Some(new) = &difference.after.as_ref()?.app.backup else {
        return Some(Effect::EndBackups(owner));
    };
    // With a shorter interval, the same number of newer backups exists sooner.
    let expires_sooner = new.keep < old.keep || new.every < old.every;
    expires_sooner.then_some(Effect::ShortenBackups {
        owner,
        keep: new.keep,
    })
}
