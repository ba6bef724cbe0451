//! Checks canaries, pauses, rollbacks and moves against what users have requested.

use super::super::scene::{Scene, is_alive};
use super::super::truth::Truth;
use crate::operator::model::Verdict;
use crate::plans::{change_of, command_of};
use crate::site::Context;
use crate::site::generator::deployers::apps::{Behaviour, build_of};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tepui_apps::{
    ActionKind, AppView, Change, Command, Control, Definition, Deployment, DeploymentId, KillCause,
    Outcome, PathId, Request, Services, Task, Tasks, Version,
};
use tepui_core::ids::TaskId;

const CANARIES: &str = "services.canaries-wait";
const RETURNS: &str = "services.failed-upgrades-return";
/// How long a move request certainly stays in effect. This is slightly less than the scheduler's
/// lease on a move.
const MOVE_HOLDS: Duration = Duration::from_secs(55);

#[derive(Debug, Default)]
pub struct Rollouts {
    /// The deployments that were in progress after the leader's last step.
    open: Vec<Arc<Deployment>>,
    /// The deployments that need no promotion: those that a user has promoted, and rollbacks.
    free: BTreeSet<DeploymentId>,
    paused: BTreeSet<DeploymentId>,
    /// The rollbacks that a user has requested.
    pub rollbacks: BTreeSet<DeploymentId>,
    /// The configurations of good builds whose deployments have succeeded.
    proven: BTreeSet<(PathId, Version)>,
    /// The tasks whose moves the current leader has accepted, each with the time of the request.
    moves: BTreeMap<TaskId, Duration>,
    /// When the last request was sent, if that was during the term of this leader.
    sent_at: Option<Duration>,
    is_changing: bool,
    is_undoing: bool,
}

pub fn has_deadline(deployment: &Deployment) -> bool {
    let mut apps = deployment.apps.iter().filter_map(|app| app.after.as_ref());
    apps.any(|after| after.app.rollout.deadline.is_some())
}

impl Rollouts {
    pub fn on_request(&mut self, request: &Request, now: Duration) {
        (self.sent_at, self.is_changing, self.is_undoing) = (Some(now), false, false);
        match command_of(request) {
            Some(Command::Control(id, Control::Promote { .. })) => {
                self.free.insert(id.clone());
            }
            Some(Command::Control(id, Control::Resume)) => drop(self.paused.remove(id)),
            _ => {}
        }
        if let Some(change) = change_of(request) {
            self.is_changing = !matches!(change, Change::Apps { .. } | Change::Restart(_));
            self.is_undoing = matches!(change, Change::Rollback(_));
        }
    }

    pub fn on_accepted(&mut self, request: &Request) {
        if let Some(Command::Control(id, Control::Pause)) = command_of(request) {
            self.paused.insert(id.clone());
        }
        if let (Request::Move(moves), Some(at)) = (request, self.sent_at) {
            (self.moves).extend(moves.iter().map(|(id, _)| (id.clone(), at)));
        }
    }

    /// Whether a user has paused the deployment, and has not asked to resume it or roll it back.
    pub fn stays_paused(&self, id: &DeploymentId) -> bool {
        self.paused.contains(id) && !self.is_undoing
    }

    /// Whether the deployment, as it was after the leader's last step, includes replacing the app's
    /// tasks.
    pub fn replaced_tasks(&self, id: &DeploymentId, app: &PathId) -> bool {
        let found = self.open.iter().filter(|one| one.id == *id);
        let mut actions = found.flat_map(|one| one.steps.iter().flatten());
        actions.any(|action| action.app == *app && action.kind == ActionKind::Restart)
    }

    pub fn on_leader(&mut self) {
        self.moves.clear();
        self.sent_at = None;
    }

    pub fn on_step(&mut self, leader: &Services) {
        let open = leader.deployments().into_iter();
        self.open = open.map(|view| view.deployment).collect();
    }

    pub fn on_success(&mut self, deployment: &Deployment) {
        for after in deployment.apps.iter().filter_map(|app| app.after.as_ref()) {
            let app = &after.app;
            let config = after.last_config_change_at;
            let is_checked = !app.health_checks.is_empty() && !app.every_agent;
            let has_served = app.instances > 0 && is_checked && Behaviour::of(app).works();
            if has_served && config == after.version {
                self.proven.insert((app.id.clone(), config));
            }
        }
    }

    /// The app's definition before the deployment, if that definition was deployed successfully and
    /// the deployment replaces it with another build.
    fn replaced<'a>(&self, deployment: &'a Deployment, id: &PathId) -> Option<&'a Definition> {
        let app = deployment.apps.iter().find(|app| app.id == *id)?;
        let (before, after) = app.before.as_ref().zip(app.after.as_ref())?;
        let is_proven = (self.proven).contains(&(id.clone(), before.last_config_change_at));
        (is_proven && build_of(&before.app) != build_of(&after.app)).then_some(before)
    }

    pub fn may_remove(&self, id: &PathId) -> Verdict {
        if self.is_changing {
            return Ok(());
        }
        Err((RETURNS, format!("a rollback has removed {id}")))
    }

    /// Checks a newly failed deployment of an app. Call this before [`Self::on_step`].
    pub fn on_failed_deployment(
        &mut self,
        cx: &mut Context<'_>,
        view: &AppView,
        before: Option<&AppView>,
        truth: &Truth,
    ) -> Verdict {
        let app = &view.definition.app;
        let failed_deployment = view.failed_deployment.as_ref().expect("it is new");
        if !matches!(
            failed_deployment.outcome,
            Outcome::Reverted(_) | Outcome::Failed
        ) {
            // If the deployment was superseded by a change with the same build, its promotion
            // carries over to the new deployment.
            let is_same = before.is_some_and(|old| build_of(&old.definition.app) == build_of(app));
            if self.is_undoing {
                self.rollbacks.extend(failed_deployment.successor.clone());
            }
            if self.is_undoing || (is_same && self.free.contains(&failed_deployment.deployment)) {
                self.free.extend(failed_deployment.successor.clone());
            }
            return Ok(());
        }
        self.free.extend(failed_deployment.successor.clone());
        let failed = self
            .open
            .iter()
            .find(|one| one.id == failed_deployment.deployment);
        // If the deployment had removed the app, the app is restored unchanged, so there is nothing
        // to check.
        let Some((failed, before)) = failed.zip(before) else {
            return Ok(());
        };
        let id = &app.id;
        let build = build_of(app);
        let is_reverted = failed_deployment.outcome != Outcome::Failed;
        if is_reverted && truth.have_served(app) == 0 {
            let found = format!("{id} is rolled back to build {build}, which has never been ready");
            return Err((RETURNS, found));
        }
        let must =
            is_reverted || (failed.apps.len() == 1 && before.definition.app.rollout.auto_revert);
        if must
            && let Some(good) = self.replaced(failed, id)
            && build_of(&good.app) != build
        {
            let found = format!("{id} has build {build}, not {}", build_of(&good.app));
            return Err((RETURNS, found));
        }
        cx.probe(match is_reverted {
            true => "services.upgrade-returned",
            false => "services.upgrade-failed",
        });
        Ok(())
    }

    /// Checks that the replacement of a moving task starts on another agent, unless instances are
    /// missing.
    pub fn leave(&self, scene: &Scene<'_>, task: &Task, earlier: &Tasks) -> Verdict {
        let mut moving = scene.view.tasks.values().filter(|one| one.is_evacuating);
        let (Some(moving), None) = (moving.next(), moving.next()) else {
            return Ok(());
        };
        let mut asked_at = self.moves.get(&moving.id).into_iter();
        let staying = scene
            .view
            .tasks
            .values()
            .filter(|one| is_alive(one))
            .filter(|one| earlier.contains_key(&one.id))
            .count();
        // Skip the check if another move was requested recently. That task may have terminated
        // since, and its replacement may legitimately start on this agent.
        let has_other_moves = self
            .moves
            .iter()
            .any(|(id, at)| *id != moving.id && scene.now < *at + MOVE_HOLDS);
        if asked_at.any(|at| scene.now < *at + MOVE_HOLDS)
            && !has_other_moves
            && staying >= scene.view.instances as usize
            && !scene.is_held
            && task.agent.id == moving.agent.id
        {
            let found = format!("{} starts on the agent that {} leaves", task.id, moving.id);
            return Err(("services.moves-start-first", found));
        }
        Ok(())
    }

    pub fn launch(&self, cx: &mut Context<'_>, scene: &Scene<'_>, task: &Task) -> Verdict {
        let app = scene.wanted;
        let build = build_of(scene.wanted);
        let canaries = app.rollout.canaries as usize;
        let deployment = scene.deployment;
        let held = deployment.filter(|one| canaries > 0 && !self.free.contains(&one.deployment.id));
        let before = held.and_then(|one| self.replaced(&one.deployment, &app.id));
        if before.is_none_or(|before| before.app.instances == 0) || scene.is_held {
            return Ok(());
        }
        if build_of(&task.definition.app) != build {
            cx.probe("services.old-version-refilled");
            return Ok(());
        }
        let lives = scene.truth.lives.values();
        let mut served = lives.filter(|life| build_of(&life.app) == build && life.has_served());
        // Allow for drift of the leader's clock.
        let is_promoted = app.rollout.auto_promote.is_some_and(|after| {
            served.any(|life| life.launched_at + after.mul_f64(0.99) <= scene.now)
        });
        let is_new = |one: &&Arc<Task>| {
            let stays = is_alive(one) && !one.is_evacuating && !one.is_misplaced;
            stays && !one.is_outdated && build_of(&one.definition.app) == build
        };
        let count = scene.view.tasks.values().filter(is_new).count();
        if count > canaries && !is_promoted {
            let found = format!("{} is canary {count} of {canaries}", task.id);
            return Err((CANARIES, found));
        }
        cx.probe("services.canary-launched");
        Ok(())
    }

    pub fn kill(
        &self,
        cx: &mut Context<'_>,
        scene: &Scene<'_>,
        task: &Task,
        before: &Task,
    ) -> Verdict {
        if task.kill != Some(KillCause::Replaced) {
            return Ok(());
        }
        if let Some(id) = &scene.view.deployment {
            let is_early = self.paused.contains(id) && !task.is_evacuating && !task.is_misplaced;
            let found = || (CANARIES, format!("{} is replaced in a pause", task.id));
            return if is_early { Err(found()) } else { Ok(()) };
        }
        let asked_at = self.moves.get(&task.id);
        let instances = scene.wanted.instances as usize;
        if asked_at.is_none_or(|at| *at + MOVE_HOLDS < scene.now)
            || scene.wanted.upgrade.capacity(instances) == instances
            || !(before.is_ready() && task.reported == before.reported)
            || task.is_healthy() == Some(false)
        {
            return Ok(());
        }
        cx.probe("services.task-moved");
        let serves = |one: &&Arc<Task>| is_alive(one) && scene.truth.may_serve(&one.id, scene.now);
        let left = scene.view.tasks.values().filter(serves).count();
        if left < instances {
            let found = format!(
                "after {} has left, {left} of {instances} are ready",
                task.id
            );
            return Err(("services.moves-start-first", found));
        }
        Ok(())
    }
}
