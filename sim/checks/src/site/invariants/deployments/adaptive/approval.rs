//! Checks that forcibly ending a paused or unpromoted deployment does not approve its version.

use super::super::scene::{Scene, is_alive};
use super::super::truth::Truth;
use super::rollouts::Rollouts;
use crate::operator::model::Verdict;
use crate::site::Context;
use std::collections::{BTreeMap, BTreeSet};
use tepui_apps::{AppView, Outcome, PathId, RolloutView, Services, Task, Version};
use tepui_core::ids::TaskId;

const PROMISE: &str = "services.forced-changes-approve-nothing";

/// The approval state of the apps, as observed during the current leader's term.
#[derive(Debug, Default)]
pub struct Approvals {
    /// The apps that had canaries after the last step.
    with_canaries: BTreeSet<PathId>,
    unapproved: BTreeMap<PathId, Unapproved>,
}

/// A rolling update whose deployment ended before it was promoted.
#[derive(Debug, Default)]
struct Unapproved {
    config: Version,
    canaries: BTreeSet<TaskId>,
}

impl Approvals {
    pub fn on_step(
        &mut self,
        cx: &mut Context<'_>,
        leader: &Services,
        [before, view]: [&AppView; 2],
        rollouts: &Rollouts,
        truth: &mut Truth,
    ) -> Verdict {
        let id = &view.definition.app.id;
        let had_canaries = self.with_canaries.remove(id);
        if view.failed_deployment != before.failed_deployment {
            keeps_pause(cx, leader, [before, view], rollouts)?;
            if had_canaries {
                let config = before.definition.last_config_change_at;
                let tasks = before.tasks.values();
                let canaries = tasks.filter(|one| one.definition.last_config_change_at == config);
                let unapproved = self.unapproved.entry(id.clone()).or_default();
                unapproved.config = config;
                (unapproved.canaries).extend(canaries.map(|task| task.id.clone()));
            }
        }
        let rollout = cx.leader_now().and_then(|now| leader.rollout(now, id));
        let has_canaries = rollout.is_some_and(|one| one.canaries > 0);
        // Also accept a finished deployment as a promotion: if all instances are canaries,
        // promoting them completes the deployment in the same step.
        let has_succeeded =
            before.deployment.is_some() && view.failed_deployment == before.failed_deployment;
        if has_canaries {
            self.with_canaries.insert(id.clone());
        } else if view.deployment.is_some() || view.definition != before.definition || has_succeeded
        {
            // The user has promoted the version, or has deployed one without canaries.
            self.unapproved.remove(id);
        }
        if has_canaries || is_paused(leader, view) {
            let config = view.definition.last_config_change_at;
            truth.held.insert((id.clone(), config));
        }
        match rollout {
            Some(rollout) => self.replaced_canaries_end(view, &rollout),
            None => Ok(()),
        }
    }

    fn replaced_canaries_end(&self, view: &AppView, rollout: &RolloutView) -> Verdict {
        let app = &view.definition.app;
        let Some(unapproved) = self.unapproved.get(&app.id) else {
            return Ok(());
        };
        // The rollout's timers run only while the leader has up-to-date task states and is allowed
        // to kill. So a running timer shows that the leader is in that state.
        let is_informed = rollout.time_left.is_some() || rollout.promotes_in.is_some();
        let serving = view.tasks.values().filter(|task| task.is_ready()).count();
        // Skip apps with secrets, because a new leader kills none of their tasks before it has
        // received the list of secrets.
        let may_kill = is_informed && app.secrets.is_empty() && !app.is_resident();
        if !may_kill || serving <= view.instances as usize {
            return Ok(());
        }
        for task in view.tasks.values() {
            let is_moving = task.is_evacuating || task.is_misplaced;
            if unapproved.canaries.contains(&task.id)
                && task.is_outdated
                && is_alive(task)
                && !is_moving
            {
                return Err((PROMISE, format!("the replaced canary {} stays", task.id)));
            }
        }
        Ok(())
    }

    pub fn launch(&self, cx: &mut Context<'_>, scene: &Scene<'_>, task: &Task) -> Verdict {
        let Some(unapproved) = self.unapproved.get(&scene.wanted.id) else {
            return Ok(());
        };
        // Apps with volumes are exempt: once the new version has run on a volume, later tasks on
        // that volume keep that version.
        if scene.deployment.is_some() || scene.wanted.is_resident() {
            return Ok(());
        }
        if task.definition.last_config_change_at == unapproved.config {
            let found = format!("{} has a version that was never promoted", task.id);
            return Err((PROMISE, found));
        }
        cx.probe("services.approved-version-launched");
        Ok(())
    }
}

fn is_paused(leader: &Services, view: &AppView) -> bool {
    let mut all = leader.deployments().into_iter();
    all.any(|one| one.is_paused && view.deployment.as_ref() == Some(&one.deployment.id))
}

/// Checks that a paused rolling update stays paused after a change that deploys no new version.
fn keeps_pause(
    cx: &mut Context<'_>,
    leader: &Services,
    [before, view]: [&AppView; 2],
    rollouts: &Rollouts,
) -> Verdict {
    let Some(failed_deployment) = &view.failed_deployment else {
        return Ok(());
    };
    let old = &before.definition;
    let new = &view.definition;
    let is_superseded =
        failed_deployment.outcome == Outcome::Superseded && view.deployment.is_some();
    let is_upgrading = before
        .tasks
        .values()
        .any(|task| task.is_outdated && is_alive(task));
    let continues = new.app.instances > 0 && old.app.instances > 0 && new.app.same_tasks(&old.app);
    // A rollback needs no approval. So if its successor leaves the app out, nothing holds a later
    // deployment back, such as a restart for a changed secret.
    let is_left = view.deployment != failed_deployment.successor
        && rollouts.rollbacks.contains(&failed_deployment.deployment);
    if !is_superseded
        || is_left
        || !is_upgrading
        || !continues
        || !rollouts.stays_paused(&failed_deployment.deployment)
    {
        return Ok(());
    }
    cx.probe("services.pause-superseded");
    if is_paused(leader, view)
        || !rollouts.replaced_tasks(&failed_deployment.deployment, &new.app.id)
    {
        return Ok(());
    }
    Err((
        PROMISE,
        format!("a change of {} has ended its pause", new.app.id),
    ))
}
