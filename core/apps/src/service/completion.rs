//! Apps whose tasks may exit for good: steps, and apps that restart only after a failure.

use super::tasks::{Class, Condition};
use super::{Context, Service};
use crate::api::{KillCause, StepOutcome, StepRun, Task};
use crate::definition::{Awaited, Definition, Restart, Version};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};
use tepui_core::ids::TaskId;
use tepui_core::model::TaskState;
use tepui_core::time::Wall;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Completion {
    run: Option<StepRun>,
    /// With [`Restart::OnFailure`]: how many up-to-date tasks have exited with 0.
    exits: u32,
    /// An order that was open when the masters were restored from a backup. It may have run since
    /// that backup, so it counts as a run with an unknown outcome.
    #[serde(default)]
    doubtful_order: Option<Version>,
    /// When the step's latest run ended. Release 0.4.0 did not record that.
    #[serde(default)]
    ended_at: Option<Wall>,
    /// When a run of the step first succeeded. Release 0.4.0 did not record that.
    #[serde(default)]
    first_success_at: Option<Wall>,
    /// For a service: whether a step was launched on its volume since it was stopped for steps.
    #[serde(default)]
    follows_step: bool,
}

/// Where a step stands in its current deployment.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    NotOrdered,
    /// It must be launched, once the task of an earlier order has ended.
    Due,
    Running,
    Ended(StepOutcome),
}

impl Service {
    pub fn step_run(&self) -> Option<&StepRun> {
        self.completion.run.as_ref()
    }

    pub fn step_outcome(&self) -> Option<StepOutcome> {
        if self.completion.doubtful_order.is_some() {
            return Some(StepOutcome::Unknown);
        }
        self.step_run()?.outcome
    }

    /// Until when the step has last worked. `None` if it was never launched.
    pub fn step_worked_until(&self, now: Wall) -> Option<Wall> {
        let run = self.step_run()?;
        Some(match run.outcome {
            Some(_) => self.completion.ended_at.unwrap_or(run.order.0),
            None => now,
        })
    }

    pub fn first_step_success(&self) -> Option<Wall> {
        self.completion.first_success_at
    }

    /// The task of a step that is at work, or may be.
    pub fn step_task(&self) -> Option<&Task> {
        let task = self.tasks.get(&self.step_run()?.task_id)?;
        task.kill.is_none().then_some(&**task)
    }

    /// Whether the step has never succeeded, or has yet to finish the run that its `latest` version
    /// orders.
    pub fn has_work_left(&self, latest: &Definition) -> bool {
        let is_reached = self
            .active()
            .is_some_and(|one| one.version == latest.version);
        let has_succeeded = self.first_step_success().is_some()
            || self.step_outcome() == Some(StepOutcome::Succeeded);
        !has_succeeded
            || matches!(self.stage(), Stage::Due | Stage::Running)
            || (!is_reached && latest.run_order.is_some())
    }

    pub fn follows_step(&self) -> bool {
        self.completion.follows_step
    }

    pub(super) fn set_follows_step(&mut self, follows_step: bool, cx: &mut Context<'_>) {
        if self.completion.follows_step != follows_step {
            self.completion.follows_step = follows_step;
            self.store(cx);
        }
    }

    /// Keeps the step from being launched for `order`, after a restore of the masters.
    pub fn doubt_order(&mut self, order: Version, cx: &mut Context<'_>) {
        // If the backup has the launch, the task's status gives the outcome.
        if self.step_run().is_none_or(|run| run.order != order) {
            self.completion.doubtful_order = Some(order);
            self.store(cx);
        }
    }

    pub(super) fn is_step(&self) -> bool {
        self.active.as_ref().is_some_and(|one| one.app.is_step())
    }

    fn stage(&self) -> Stage {
        // Only a deployment runs a step, so a cancelled order lapses.
        let (Some(active), Some(_)) = (&self.active, self.action) else {
            return Stage::NotOrdered;
        };
        let Some(order) = active.run_order else {
            return Stage::NotOrdered;
        };
        let is_restarted_by_user = active.restarted_at == order;
        match self.step_run() {
            Some(run) if run.order == order => run.outcome.map_or(Stage::Running, Stage::Ended),
            _ if self.completion.doubtful_order == Some(order) => {
                Stage::Ended(StepOutcome::Unknown)
            }
            // The earlier run was lost after this order had been accepted.
            _ if self.step_outcome() == Some(StepOutcome::Unknown) && !is_restarted_by_user => {
                Stage::Ended(StepOutcome::Unknown)
            }
            _ => Stage::Due,
        }
    }

    /// Whether the deployment has ordered this step to run, and has not launched it yet.
    pub fn is_step_due(&self) -> bool {
        self.stage() == Stage::Due
    }

    /// How many of the defined instances need no task.
    pub fn completed(&self) -> u32 {
        let Some(active) = &self.active else { return 0 };
        let instances = active.app.instances;
        match active.app.lifecycle.restart {
            Restart::Always => 0,
            Restart::OnFailure => self.completion.exits.min(instances),
            Restart::Step if self.is_step_due() || !self.tasks.all().is_empty() => 0,
            Restart::Step => instances,
        }
    }

    /// Like [`Self::converge`], for a step. Returns whether the deployment may continue.
    pub(super) fn converge_step(&mut self, cx: &mut Context<'_>) -> bool {
        // Never stop a step in the middle of its work. Only tasks from before the app became a
        // step would not end on their own.
        let endless = self
            .tasks
            .all()
            .values()
            .filter(|task| !task.definition.app.is_step());
        let endless: Vec<TaskId> = endless.map(|task| task.id.clone()).collect();
        for task_id in endless.iter().take(*cx.budget) {
            self.kill(task_id, KillCause::Replaced, cx);
        }
        let stage = self.stage();
        let may_launch = stage == Stage::Due && self.tasks.all().is_empty() && !self.is_paused();
        self.missing = if may_launch { 1 } else { 0 };
        matches!(
            stage,
            Stage::NotOrdered | Stage::Ended(StepOutcome::Succeeded)
        )
    }

    /// Stores the launch of a step's task.
    pub(super) fn record_run(&mut self, task: &Task, cx: &mut Context<'_>) {
        let Some(order) = task.definition.run_order else {
            return;
        };
        assert!(self.tasks.all().is_empty(), "a step has at most one task");
        self.completion.doubtful_order = None;
        self.completion.run = Some(StepRun {
            order,
            task_id: task.id.clone(),
            outcome: None,
        });
        self.store(cx);
    }

    /// Records what the end of `task`, which has its final state, means for later launches.
    pub(super) fn record_completion(&mut self, task: &Task, cx: &mut Context<'_>) {
        let has_succeeded = task.reported == TaskState::Finished && task.kill.is_none();
        if let Some(run) = &mut self.completion.run
            && run.task_id == task.id
        {
            run.outcome = Some(match task.reported {
                _ if has_succeeded => StepOutcome::Succeeded,
                // A program that is told to stop may exit with 0 before it has done its work.
                TaskState::Finished | TaskState::Failed | TaskState::Error | TaskState::Killed => {
                    StepOutcome::Failed
                }
                _ => StepOutcome::Unknown,
            });
            self.completion.ended_at = Some(cx.now.wall);
            if has_succeeded {
                self.completion.first_success_at.get_or_insert(cx.now.wall);
            }
            if task.reported == TaskState::Dropped && task.started_at.is_none() {
                // The program has never started, so the order is still open.
                self.completion.run = None;
            }
        } else if has_succeeded && !task.is_outdated && may_complete(task) {
            self.completion.exits = self.completion.exits.saturating_add(1);
        } else {
            return;
        }
        if has_succeeded {
            let config: Version = task.definition.last_config_change_at;
            self.unproven.retain(|other| *other != config);
        }
        self.store(cx);
    }

    /// Lets completed instances run again, unless the active version has the tasks of `before`.
    pub(super) fn review_completion(&mut self, before: Option<&Definition>) {
        let versions = self.active.as_deref().zip(before);
        if !versions.is_some_and(|(after, before)| after.adopts(before)) {
            self.completion.exits = 0;
        }
    }

    /// Whether a task of the active version runs, for the dependencies that wait only for that.
    pub fn has_started(&self) -> bool {
        let is_running = |class: Class| class.condition >= Condition::Running && !class.is_outdated;
        !self.is_step() && !self.awaits_approval() && self.tasks.count(is_running) > 0
    }

    /// Whether an app that awaits this one would have to wait, although it is not being changed.
    pub fn lacks(&self, state: Awaited) -> bool {
        match state {
            Awaited::Started => !self.is_step() && self.wanted() > 0 && !self.has_started(),
            Awaited::Healthy => {
                let ready = self
                    .tasks
                    .count(|class| class.condition == Condition::Ready);
                !self.is_step() && self.wanted() > 0 && ready == 0
            }
            Awaited::Completed => false,
        }
    }

    /// Why the deployment fails in this step, as the end of a sentence.
    pub(super) fn step_failure(&self) -> Option<String> {
        match self.stage() {
            Stage::Ended(outcome) => self.describe_failure(outcome),
            _ => None,
        }
    }

    /// Explains a step whose latest run has not succeeded, unless a rollback has left the version
    /// that failed.
    pub fn why_step_failed(&self) -> Option<String> {
        let active = self.active.as_ref()?;
        let outcome = self.step_outcome()?;
        let is_left = |run: &StepRun| active.last_config_change_at > run.order;
        let is_reverted = outcome == StepOutcome::Failed
            && active.run_order.is_none()
            && self.step_run().is_some_and(is_left);
        if !self.is_step() || active.app.instances == 0 || is_reverted {
            return None;
        }
        Some(format!(
            "In its last run, {}.",
            self.describe_failure(outcome)?
        ))
    }

    fn describe_failure(&self, outcome: StepOutcome) -> Option<String> {
        let id = &self.id;
        if self.completion.doubtful_order.is_some() {
            return Some(format!(
                "the masters were restored from a backup, and the step may have run since. Check \
                 what it has done, and then run it again with `tepui restart {id}`"
            ));
        }
        let run = self.step_run()?;
        let failure = self
            .last_failure
            .as_ref()
            .filter(|last| last.task_id == run.task_id);
        let message = failure.map_or("it was killed", |last| last.message.trim_end_matches('.'));
        match outcome {
            StepOutcome::Succeeded => None,
            StepOutcome::Failed => Some(format!(
                "the step failed ({message}). `tepui logs {}` shows its output",
                run.task_id
            )),
            StepOutcome::Unknown => Some(format!(
                "the step was lost, so its outcome is unknown. Check what it has done, and then \
                 run it again with `tepui restart {id}`"
            )),
        }
    }
}

/// Whether the exit of this task with 0 is no failure.
pub(super) fn may_complete(task: &Task) -> bool {
    task.definition.app.lifecycle.restart != Restart::Always
}
