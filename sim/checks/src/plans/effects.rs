//! Derives the effects of an intent from what users can read before and after it, and compares them
//! with its plan.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::Arc;
use tepui_apps::{
    ActionKind, App, AppView, Change, Changed, Command, Control, DataFate, Deployment, Effect,
    Event, Group, Intent, PathId, Plan, Services, Task, VolumeState,
};
use tepui_core::model::TaskState;
use tepui_core::time::Now;

type Compared = Result<(), String>;

/// The step that has applied an intent.
pub(super) struct Outcome<'a> {
    pub before: &'a Services,
    pub after: &'a Services,
    pub events: &'a [Event],
    pub now: Now,
}

fn same<T: PartialEq + Debug>(what: &str, observed: &T, planned: &T) -> Compared {
    if observed == planned {
        return Ok(());
    }
    Err(format!("{what} is {observed:?} instead of {planned:?}"))
}

/// Requires that `observed` are the effects of the plan that `is_relevant` accepts, in any order.
fn same_effects(observed: &[Effect], plan: &Plan, is_relevant: fn(&Effect) -> bool) -> Compared {
    if let Some(missing) = observed.iter().find(|one| !plan.effects.contains(one)) {
        return Err(format!("{missing:?} has happened"));
    }
    let mut planned = plan.effects.iter().filter(|one| is_relevant(one));
    match planned.find(|one| !observed.contains(one)) {
        Some(surplus) => Err(format!("{surplus:?} has not happened")),
        None => Ok(()),
    }
}

fn running(view: &AppView) -> impl Iterator<Item = &Arc<Task>> {
    let tasks = view.tasks.values();
    tasks.filter(|task| task.reported == TaskState::Running && task.kill.is_none())
}

/// The dependencies of each group, and whether it enforces its role.
fn groups(services: &Services) -> BTreeMap<PathId, (Vec<PathId>, bool)> {
    let mut all = BTreeMap::new();
    let mut open: Vec<Group> = Vec::from_iter(services.group(&PathId::root()));
    while let Some(group) = open.pop() {
        all.insert(group.id, (group.dependencies, group.enforce_role));
        open.extend(group.groups);
    }
    all
}

impl Outcome<'_> {
    pub fn compare(&self, intent: &Intent, plan: &Plan) -> Compared {
        let own = plan.changed.as_ref().map(|changed| &*changed.deployment);
        if self.has_automatic_change(own) {
            return Ok(());
        }
        let release = plan.changed.as_ref().and_then(|one| one.release.as_ref());
        if release.is_some_and(|one| one.is_fetching) {
            // Its effects follow once hosts have its images.
            let [before, after] = [self.before, self.after].map(|at| at.group(&PathId::root()));
            return same("the catalog of a waiting release", &after, &before);
        }
        self.compare_definitions(plan)?;
        self.compare_deployments(intent, plan, own)?;
        for after in self.after.apps(&PathId::root()) {
            if let Some(before) = self.before.app(&after.definition.app.id) {
                let compared = self.compare_tasks(&before, &after, plan);
                compared.map_err(|found| format!("{}: {found}", after.definition.app.id))?;
            }
        }
        for effect in &plan.effects {
            if let Effect::Kill(id) = effect {
                let is_alive = |task: &Arc<Task>| task.kill.is_none();
                let lives = [self.before, self.after].map(|at| at.task(id).is_some_and(is_alive));
                same("the life of a killed task", &lives, &[true, false])?;
            }
        }
        match &plan.changed {
            Some(changed) => self.compare_data(changed),
            None => Ok(()),
        }
    }

    /// Whether the scheduler has made a change of its own in the same step, such as a restart for a
    /// secret that had waited for the end of a deployment.
    fn has_automatic_change(&self, own: Option<&Deployment>) -> bool {
        let running = self.before.deployments();
        self.events.iter().any(|event| {
            let (Event::StepStarted(other, _) | Event::DeploymentSucceeded(other)) = event else {
                return false;
            };
            own.is_none_or(|own| own.id != other.id)
                && running.iter().all(|view| view.deployment.id != other.id)
        })
    }

    fn compare_definitions(&self, plan: &Plan) -> Compared {
        let mut observed = Vec::new();
        for before in self.before.apps(&PathId::root()) {
            let app = before.definition.app.id.clone();
            if self.after.app(&app).is_none() {
                let running = running(&before).count() as u32;
                observed.push(Effect::Remove { app, running });
            }
        }
        for after in self.after.apps(&PathId::root()) {
            let new = &after.definition;
            let (app, instances) = (new.app.id.clone(), new.app.instances);
            let old = self.before.app(&app).map(|view| view.definition);
            if new.run_order.is_some()
                && old.as_ref().and_then(|old| old.run_order) != new.run_order
            {
                observed.push(Effect::RunStep(app.clone()));
            }
            let Some(old) = old else {
                observed.push(Effect::Create { app, instances });
                continue;
            };
            if old.app.backup.is_some() && new.app.backup.is_none() {
                observed.push(Effect::EndBackups(app.clone()));
            }
            let mut scaled = App::clone(&old.app);
            scaled.instances = instances;
            if scaled != *new.app {
                observed.push(Effect::Update(app));
            }
        }
        let [old, new] = [self.before, self.after].map(groups);
        for id in old.keys().filter(|id| !new.contains_key(*id)) {
            observed.push(Effect::RemoveGroup(id.clone()));
        }
        for (id, settings) in &new {
            match old.get(id) {
                None => observed.push(Effect::CreateGroup(id.clone())),
                Some(earlier) if earlier != settings => {
                    observed.push(Effect::UpdateGroup(id.clone()));
                }
                Some(_) => {}
            }
        }
        same_effects(&observed, plan, |effect| match effect {
            Effect::EndBackups(owner) => !owner.is_named_volume(),
            Effect::Create { .. }
            | Effect::Update(_)
            | Effect::Remove { .. }
            | Effect::RunStep(_)
            | Effect::CreateGroup(_)
            | Effect::UpdateGroup(_)
            | Effect::RemoveGroup(_) => true,
            _ => false,
        })
    }

    fn compare_deployments(
        &self,
        intent: &Intent,
        plan: &Plan,
        own: Option<&Deployment>,
    ) -> Compared {
        let mut observed = Vec::new();
        for event in self.events {
            let Event::DeploymentFailed(ended, _) = event else {
                continue;
            };
            let id = ended.id.clone();
            observed.push(match (&intent.command, &intent.changes[..]) {
                // A deployment of an app that keeps crashing may fail as soon as it continues.
                _ if own.is_some_and(|own| own.id == id) => continue,
                (Some(Command::Control(steered, _)), _) if *steered == id => continue,
                (Some(_), _) => Effect::Cancel(id),
                (None, [Change::Rollback(undone)]) if *undone == id => Effect::RollBack(id),
                // Its step is given up when its volume is replaced, like any unreachable task.
                (None, [Change::Attach { .. }]) if self.has_unreachable_step(ended) => continue,
                (None, _) => Effect::TakeOver(id),
            });
        }
        if let Some(Command::Cancel(id)) = &intent.command {
            // A release that waits for its images has no deployment yet.
            let waits =
                |at: &Services| at.fetching_releases().any(|(one, _)| one.deployment == *id);
            if waits(self.before) && !waits(self.after) {
                observed.push(Effect::Cancel(id.clone()));
            }
        }
        let later = self.after.deployments();
        for view in self.before.deployments() {
            let id = view.deployment.id.clone();
            let is_paused = match later.iter().find(|one| one.deployment.id == id) {
                Some(continued) => continued.is_paused,
                // Its end hides whether it was paused or resumed first.
                None if plan.effects.contains(&Effect::Pause(id.clone())) => true,
                None if plan.effects.contains(&Effect::Resume(id.clone())) => false,
                None => view.is_paused,
            };
            match (view.is_paused, is_paused) {
                (false, true) => observed.push(Effect::Pause(id)),
                (true, false) => observed.push(Effect::Resume(id)),
                _ => {}
            }
        }
        if let Some(Command::Control(_, Control::Promote { .. })) = intent.command {
            for view in self.before.apps(&PathId::root()) {
                let id = &view.definition.app.id;
                let has_canaries = |services: &Services| {
                    let rollout = services.rollout(self.now, id);
                    rollout.is_some_and(|rollout| rollout.canaries > 0)
                };
                if has_canaries(self.before) && !has_canaries(self.after) {
                    observed.push(Effect::Promote(id.clone()));
                }
            }
        }
        same_effects(&observed, plan, |effect| {
            matches!(
                effect,
                Effect::TakeOver(_)
                    | Effect::RollBack(_)
                    | Effect::Cancel(_)
                    | Effect::Pause(_)
                    | Effect::Resume(_)
                    | Effect::Promote(_)
            )
        })
    }

    fn has_unreachable_step(&self, deployment: &Deployment) -> bool {
        let views = (deployment.apps.iter()).filter_map(|app| self.before.app(&app.id));
        let mut steps = views.filter(|view| view.definition.app.is_step());
        steps.any(|step| (step.tasks.values()).any(|task| task.unreachable_since.is_some()))
    }

    /// Whether a deployment that the step has started replaces the app's tasks.
    fn starts_rolling_update(&self, id: &PathId, plan: &Plan) -> bool {
        let Some(own) = plan.changed.as_ref().map(|changed| &changed.deployment.id) else {
            return false;
        };
        self.events.iter().any(|event| match event {
            Event::StepStarted(started, 0) if started.id == *own => {
                let mut actions = started.steps.iter().flatten();
                actions.any(|action| action.app == *id && action.kind == ActionKind::Restart)
            }
            _ => false,
        })
    }

    fn compare_tasks(&self, before: &AppView, after: &AppView, plan: &Plan) -> Compared {
        let (old, new) = (&before.definition, &after.definition);
        let id = &new.app.id;
        if new.app.is_step() {
            return Ok(());
        }
        let mut counts = None;
        let mut planned_outdated = None;
        for effect in &plan.effects {
            match effect {
                Effect::Scale {
                    app,
                    from,
                    to,
                    running,
                } if app == id => counts = Some([*from, *to, *running]),
                Effect::Replace {
                    app,
                    from,
                    to,
                    running,
                    outdated,
                    ..
                } if app == id => {
                    counts = Some([*from, *to, *running]);
                    planned_outdated = Some(*outdated);
                }
                _ => {}
            }
        }
        let has_other_tasks = !old.app.same_tasks(&new.app) || old.restarted_at != new.restarted_at;
        let replaces =
            (has_other_tasks && new.app.instances > 0) || self.starts_rolling_update(id, plan);
        same("the replacement", &replaces, &planned_outdated.is_some())?;
        if let Some([_, _, planned]) = counts {
            same(
                "the running tasks",
                &(running(before).count() as u32),
                &planned,
            )?;
        }
        // Views show the latest version, which an app that waits for its step does not run yet.
        // They also leave out completed instances of an autoscaled app.
        if before.deployment.is_some() || before.completed + after.completed > 0 {
            return Ok(());
        }
        let is_active = self.after.launched_versions(id).len() == 1;
        if !is_active && new.app.autoscale.is_some() {
            return Ok(());
        }
        let planned = counts.map_or([before.instances; 2], |[from, to, _]| [from, to]);
        same(
            "the scaling",
            &[before.instances, after.instances],
            &planned,
        )?;
        if !replaces && counts.is_some() && before.instances == after.instances {
            return Err("its tasks stay as they are".into());
        }
        if is_active && let Some(planned) = planned_outdated {
            let later = running(before).filter_map(|task| self.after.task(&task.id));
            let outdated = later.filter(|task| task.is_outdated).count() as u32;
            same("the outdated tasks", &outdated, &planned)?;
        }
        Ok(())
    }

    /// Checks that the plan lists all volumes that are detached and kept, and calls none deleted.
    fn compare_data(&self, changed: &Changed) -> Compared {
        let earlier = self.before.volumes();
        for volume in self.after.volumes() {
            let was_attached = (earlier.iter())
                .any(|one| one.key == volume.key && one.state == VolumeState::Attached);
            if !was_attached || volume.state != VolumeState::Kept {
                continue;
            }
            let is_listed = changed.data.left_behind.iter().any(|left| {
                left.fate != DataFate::Deleted
                    && left.copies.iter().any(|(key, _)| *key == volume.key)
            });
            if !is_listed {
                return Err(format!(
                    "{} is kept, unlike in {:?}",
                    volume.key, changed.data
                ));
            }
        }
        Ok(())
    }
}
