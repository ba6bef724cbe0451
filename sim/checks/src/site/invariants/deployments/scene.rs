//! The rules for one launch and for one kill.
//!
//! The limits are computed here, from the definitions alone. Readiness comes from the ground truth:
//! a task counts only if its process has started and has passed its checks.

use super::placement::{broken_constraint, is_uneven};
use super::truth::Truth;
use crate::operator::model::Verdict;
use crate::site::generator::deployers::apps::build_of;
use std::sync::Arc;
use std::time::Duration;
use tepui_apps::{ActionKind, App, AppView, DeploymentView, KillCause, KillSelection, Task, Tasks};
use tepui_core::model::TaskState;
use tepui_workload::{Agent, Operator};

/// The state of one app after a scheduler step, against which launches and kills are checked.
pub(crate) struct Scene<'a> {
    pub view: &'a AppView,
    pub wanted: &'a App,
    pub deployment: Option<&'a DeploymentView>,
    /// Whether the app is waiting for its deployment step, and therefore still follows its previous
    /// definition.
    pub is_held: bool,
    pub truth: &'a Truth,
    pub now: Duration,
}

fn percent(ratio: tepui_apps::Ratio) -> usize {
    (ratio.to_f64() * 100.0).round() as usize
}

pub(crate) fn is_alive(task: &Task) -> bool {
    task.kill.is_none() && task.reported != TaskState::Killing && !task.is_inactive
}

impl Scene<'_> {
    fn count(&self, wanted: impl Fn(&Task) -> bool) -> usize {
        self.view.tasks.values().filter(|task| wanted(task)).count()
    }

    /// Whether the task matches the app's current definition.
    fn is_current(&self, task: &Task) -> bool {
        let is_restarted = self.truth.restarted.contains(&self.wanted.id)
            && task.definition.version < self.view.definition.restarted_at;
        let app = &task.definition.app;
        // A task of a configuration that was rolled back is not current even if its build matches,
        // because it may have received a secret value that the app no longer uses.
        let config = (app.id.clone(), task.definition.last_config_change_at);
        if task.is_outdated && self.truth.undone.contains(&config) {
            return false;
        }
        // Compare the ports as well as the build, because a removed app that is restored may
        // receive another service port.
        build_of(app) == build_of(self.wanted) && app.ports == self.wanted.ports && !is_restarted
    }

    /// Whether the task may be killed in order to move it. If it is marked as misplaced,
    /// [`Self::misplace`] has already verified that. Evacuations are legitimate only in runs with
    /// maintenance.
    fn may_move(&self, task: &Task) -> bool {
        task.is_misplaced || (task.is_evacuating && !self.truth.is_steady)
    }

    /// Checks a task that the leader has marked as violating a constraint. The conflicting task may
    /// have been given up later in the same step, so the `earlier` tasks count too.
    pub fn misplace(&self, task: &Task, earlier: &Tasks) -> Verdict {
        let app = &task.definition.app;
        let is_equal = |other: &&Arc<Task>| {
            other.id != task.id && build_of(&other.definition.app) == build_of(app)
        };
        let mut all = (**earlier).clone();
        all.extend((*self.view.tasks).clone());
        let others: Vec<&Agent> = all
            .values()
            .filter(is_equal)
            .map(|other| &*other.agent)
            .collect();
        let found = || format!("{} must move, but breaks no constraint", task.id);
        let broken = broken_constraint(app, &task.agent, &others).map(drop);
        broken.ok_or_else(|| ("services.no-needless-restart", found()))
    }

    fn is_kept(&self, task: &Task) -> bool {
        self.is_current(task) && is_alive(task) && !self.may_move(task)
    }

    fn is_upgrading(&self) -> bool {
        let mut actions = self
            .deployment
            .map(|one| &one.deployment.steps[one.step])
            .into_iter()
            .flatten();
        let is_named = actions.any(|a| a.app == self.wanted.id && a.kind == ActionKind::Restart);
        is_named && self.count(|task| is_alive(task) && !self.is_current(task)) > 0
    }

    fn min_healthy(&self, instances: usize) -> usize {
        (instances * percent(self.wanted.upgrade.minimum_health_capacity)).div_ceil(100)
    }

    pub fn launch(&self, task: &Task) -> Verdict {
        let is_latest = task.definition.version == self.view.definition.version;
        // While a rolling update is paused or waits for promotion, lost tasks are relaunched from a
        // version that has been ready.
        let config = (
            self.wanted.id.clone(),
            self.view.definition.last_config_change_at,
        );
        let may_hold = self.wanted.rollout.canaries > 0
            || match self.deployment {
                Some(deployment) => deployment.is_paused,
                None => self.truth.held.contains(&config),
            };
        if may_hold && !is_latest && self.truth.have_served(&task.definition.app) > 0 {
            return Ok(());
        }
        if is_latest == self.is_held {
            let found = format!("{} has the version {}", task.id, task.definition.version);
            return Err(("services.deployments-keep-their-order", found));
        }
        if self.is_held {
            return Ok(());
        }
        self.dependencies()?;
        let is_counted = |other: &&Arc<Task>| self.is_current(other) && !other.is_inactive;
        let others: Vec<&Agent> = self
            .view
            .tasks
            .values()
            .filter(is_counted)
            .filter(|other| other.id != task.id && !other.is_misplaced)
            .map(|other| &*other.agent)
            .collect();
        if let Some(found) = broken_constraint(self.wanted, &task.agent, &others) {
            return Err(("services.constraints-hold", found));
        }
        if self.wanted.every_agent {
            return Ok(());
        }
        let instances = self.wanted.instances as usize;
        let kept = self.count(|task| self.is_kept(task));
        let total = instances + self.count(|task| self.is_current(task) && !self.is_kept(task));
        if self.truth.is_calm && is_uneven(self.wanted, &task.agent, &others, total) {
            let found = format!("{} is in a rack that has its share", task.id);
            return Err(("services.constraints-hold", found));
        }
        if kept > instances {
            let found = format!("{} is task {kept} of {instances} equal ones", task.id);
            return Err(("services.no-needless-restart", found));
        }
        let over = percent(self.wanted.upgrade.maximum_over_capacity);
        // A rolling update needs one extra task to make progress. Apps with volumes get no extra
        // task.
        let spare = if self.wanted.is_resident() { 0 } else { 1 };
        let most = (instances * (100 + over) / 100).max(self.min_healthy(instances) + spare);
        let present = self.count(|task| !task.is_inactive);
        if self.is_upgrading() && present > most {
            let found = format!("{present} tasks exist, and {most} are allowed");
            return Err(("services.never-more-than-allowed", found));
        }
        Ok(())
    }

    fn dependencies(&self) -> Verdict {
        let changed = self.deployment.iter().flat_map(|one| &one.deployment.apps);
        for other in changed.filter(|other| self.wanted.dependencies.contains(&other.id)) {
            let Some(after) = other.after.as_ref().map(|after| &after.app) else {
                continue;
            };
            let before = other.before.as_ref().map(|before| build_of(&before.app));
            let served = self.truth.have_served(after);
            if before != Some(build_of(after)) && served < after.instances as usize {
                let found = format!(
                    "it starts while {served} tasks of {} have been ready",
                    other.id
                );
                return Err(("services.deployments-keep-their-order", found));
            }
        }
        Ok(())
    }

    /// Checks the choice of the killed task. Among equivalent tasks, one that is not ready goes
    /// first. Then `killSelection` decides.
    pub fn selection(&self, task: &Task, earlier: &Tasks) -> Verdict {
        let is_chosen = matches!(task.kill, Some(KillCause::Scaled | KillCause::Replaced));
        let mut constraints = self.wanted.constraints.iter();
        let is_balanced = constraints.any(|one| one.operator == Operator::GroupBy);
        let is_free = !self.is_held && !is_balanced && !self.wanted.every_agent;
        let spared = Task {
            kill: None,
            ..task.clone()
        };
        if !is_chosen || !is_free || self.truth.is_doomed(task) || !spared.is_ready() {
            return Ok(());
        }
        let kind = |t: &Task| {
            (
                t.is_outdated,
                t.is_abandoned,
                t.is_evacuating,
                t.is_misplaced,
            )
        };
        // One input may cause several steps, and a task's readiness may have changed after the kill
        // was decided. So compare only with tasks whose readiness this input has not changed.
        let is_unchanged = |one: &Task| {
            earlier
                .get(&one.id)
                .is_some_and(|before| before.is_ready() == one.is_ready())
        };
        for other in self.view.tasks.values() {
            if !is_alive(other) || kind(other) != kind(task) || !is_unchanged(other) {
                continue;
            }
            let comes_first = match self.wanted.kill_selection {
                _ if !other.is_ready() => true,
                KillSelection::YoungestFirst => other.staged_at > task.staged_at,
                KillSelection::OldestFirst => other.staged_at < task.staged_at,
            };
            if comes_first {
                let found = format!("{} is killed in place of {}", task.id, other.id);
                return Err(("services.kills-follow-the-selection", found));
            }
        }
        Ok(())
    }

    pub fn kill(&self, task: &Task, before: &Task) -> Verdict {
        let life = &self.truth.lives[&task.id];
        let has_failed = match task.kill {
            Some(KillCause::Unhealthy) => life.has_failed_checks(self.truth.is_calm),
            Some(KillCause::LaunchTimeout) => before.started_at.is_none(),
            _ => false,
        };
        if has_failed || self.truth.is_doomed(task) || self.wanted.instances == 0 {
            return Ok(());
        }
        if self.is_held {
            // While the app waits for its deployment step, no task may be killed to be replaced.
            // The scheduler may kill only the surplus tasks of a cancelled deployment, a task that
            // must move, or an abandoned one, which the approved version replaces.
            let is_replaced = task.kill == Some(KillCause::Replaced) && !before.is_abandoned;
            return match is_replaced && !self.may_move(task) {
                true => Err(("services.deployments-keep-their-order", task.id.to_string())),
                false => Ok(()),
            };
        }
        let instances = match self.wanted.every_agent {
            true => self.count(|task| !task.is_inactive),
            false => self.wanted.instances as usize,
        };
        let was_needed = self.is_current(task) && !self.may_move(task);
        let is_surplus = task.kill == Some(KillCause::Scaled) && self.count(is_alive) >= instances;
        if was_needed && !is_surplus {
            let why = task.kill.map_or("", KillCause::explanation);
            let found = format!("{} is still needed, but is killed. {why}", task.id);
            return Err(("services.no-needless-restart", found));
        }
        let mut least = self.min_healthy(instances);
        if self.wanted.is_resident() || self.wanted.every_agent {
            least = least.min(instances.saturating_sub(1));
        }
        let serves = |task: &Task| {
            let is_shown = task.state() == TaskState::Running && task.is_healthy() != Some(false);
            is_shown && self.truth.may_serve(&task.id, self.now)
        };
        let left = self.count(serves);
        let is_double = self.wanted.every_agent && task.is_misplaced;
        // In the step that kills the task, the scheduler may also have learnt that the task is no
        // longer ready. The kill then removes no ready instance.
        let has_served = before.is_ready() && task.reported == TaskState::Running;
        if !has_served || task.is_healthy() == Some(false) || is_double {
            return Ok(());
        }
        let has_lasted =
            |task: &Task| (self.truth).has_lasted(&self.truth.lives[&task.id], self.now);
        let lasting = self.count(|task| serves(task) && has_lasted(task));
        let (promise, count, what) = match () {
            () if left < least => ("services.never-fewer-than-allowed", left, "serve"),
            () if lasting < least => ("services.crashes-replace-nothing", lasting, "have lasted"),
            () => return Ok(()),
        };
        let id = &task.id;
        let found = format!("after the kill of {id}, {count} of {least} tasks {what}");
        Err((promise, found))
    }
}
