//! Tracks the progress of a deployment in one app: its deadline, crashes and canaries.
//!
//! Nothing here is stored. A new leader restarts the deadline and the time until automatic
//! promotion.

use super::held::is_new;
use super::tasks::Condition;
use super::{Context, Service, Timer};
use crate::api::{ActionKind, FailedDeployment, Outcome, Phase, RolloutView, Task};
use crate::definition::{Definition, PathId, Rollout};
use alloc::boxed::Box;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use core::time::Duration;
use serde::{Deserialize, Serialize};
use tepui_core::ids::TaskId;
use tepui_core::model::TaskState;
use tepui_core::time::{Now, Time};

/// A deployment fails after this many task crashes, or after its canaries have stopped being ready
/// this many times. Without this limit, tasks that alternate between ready and failing would never
/// miss the deployment's deadline.
const LAPSES_MAX: usize = 3;
/// A deployment tolerates one crash for every this many instances of the app, if that gives a
/// higher limit than [`LAPSES_MAX`].
const INSTANCES_PER_CRASH: usize = 10;

/// The rules that the current deployment applies to one app.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct RolloutPlan {
    /// The app's `rollout` settings, with `canaries` set to 0 if no promotion is needed. A rollback
    /// uses the defaults.
    pub rules: Rollout,
    pub is_paused: bool,
    #[serde(rename = "is_return")]
    pub is_rollback: bool,
    /// The version from which missing tasks are launched while the rolling update waits for
    /// approval.
    pub fallback: Option<Arc<Definition>>,
    /// The app's instance count before the deployment began.
    pub instances_before: u32,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename = "RolloutState")]
pub(super) struct RolloutTracker {
    pub plan: RolloutPlan,
    /// The highest number of up-to-date tasks that were ready at the same time.
    #[serde(rename = "most_serving")]
    most_ready: usize,
    /// When the deadline started counting; `None` while the app waits for nothing that can fail.
    stalled_since: Option<Time>,
    /// Extra time that is added to the rollout's deadline. See [`Service::deadline_extension`].
    extension: Duration,
    /// Since when all canaries have been ready.
    proven_since: Option<Time>,
    /// How many times the canaries have stopped being ready.
    lapses: usize,
    /// How many new tasks have crashed after they were ready.
    crashes: usize,
}

/// An app's current progress in its deployment.
#[derive(Clone, Copy)]
struct Progress {
    /// The number of ready tasks that are not going to be replaced.
    ready: usize,
    canaries_are_ready: bool,
    all_are_ready: bool,
}

/// What must happen to a deployment because of one app's progress.
pub enum Verdict {
    Promote,
    /// The app is optional and not working, so other apps stop waiting for it.
    Bypass,
    /// The deployment fails. The string is the cause, phrased as the end of a sentence.
    Fail(String),
}

pub fn why_paused(id: &PathId) -> String {
    format!("Its deployment is paused: tepui resume {id}")
}

impl RolloutTracker {
    fn fails_at(&self) -> Option<Time> {
        Some(self.stalled_since? + self.plan.rules.deadline? + self.extension)
    }

    fn promotes_at(&self) -> Option<Time> {
        Some(self.proven_since? + self.plan.rules.auto_promote?)
    }

    /// Updates the clocks of a rolling update from its current progress. The time until automatic
    /// promotion runs while all canaries are ready. The deadline, after which the deployment fails,
    /// restarts whenever more tasks are ready than ever before.
    fn record(&mut self, progress: Progress, now: Time) {
        if progress.canaries_are_ready {
            self.proven_since.get_or_insert(now);
        } else if self.proven_since.take().is_some() {
            // The canaries were ready, and no longer are. Too many such lapses fail the deployment.
            self.lapses += 1;
        }
        if progress.canaries_are_ready || progress.all_are_ready {
            // Waiting for a promotion, or for old tasks to stop, is not the new version's fault.
            self.stalled_since = None;
        } else if progress.ready > self.most_ready || self.stalled_since.is_none() {
            // Restart the time until the deadline, because more tasks are ready than ever before,
            // or because it was not running.
            self.stalled_since = Some(now);
        }
        self.most_ready = self.most_ready.max(progress.ready);
    }

    fn is_overdue(&self, now: Time) -> bool {
        self.fails_at().is_some_and(|at| at <= now)
    }

    /// Returns why the deployment has failed, if it has. Only a deployment with a deadline can
    /// fail. `wanted` is the app's number of instances: a larger app tolerates more crashes. The
    /// text ends the failure message that users see.
    fn failure(&self, wanted: usize, now: Time) -> Option<String> {
        let seconds = self.plan.rules.deadline?.as_secs_f64();
        if self.lapses >= LAPSES_MAX {
            Some(format!(
                "its canaries stopped being ready {LAPSES_MAX} times"
            ))
        } else if self.crashes >= LAPSES_MAX.max(wanted / INSTANCES_PER_CRASH) {
            Some(format!("{} new tasks crashed", self.crashes))
        } else if self.is_overdue(now) {
            Some(format!("no further task became ready within {seconds} s"))
        } else {
            None
        }
    }
}

impl Service {
    /// Whether the app has a deployment action, but no rollout plan for it yet.
    pub fn needs_rollout_plan(&self) -> bool {
        self.action.is_some() && self.rollout_tracker.is_none()
    }

    /// Discards the rollout plan and its deadlines, so that both are recomputed. Call this when the
    /// deployment was paused, resumed or promoted.
    pub fn reset_rollout_plan(&mut self) {
        self.rollout_tracker = None;
    }

    /// Starts tracking the app's current deployment action under the rules in `plan`, with fresh
    /// deadlines and counters.
    pub fn set_rollout_plan(&mut self, plan: RolloutPlan) {
        self.rollout_tracker = Some(Box::new(RolloutTracker {
            plan,
            ..RolloutTracker::default()
        }));
    }

    /// If the deployment is paused, returns the number of instances that the app had before it. No
    /// task is launched beyond that number until the deployment is resumed.
    pub fn instance_limit_while_paused(&self) -> Option<usize> {
        let plan = &self.rollout_tracker.as_ref()?.plan;
        // Autoscaling is not part of the deployment, so a pause does not limit it.
        if plan.is_paused && self.scaled.is_none() {
            Some(plan.instances_before as usize)
        } else {
            None
        }
    }

    pub fn is_paused(&self) -> bool {
        self.rollout_tracker
            .as_ref()
            .is_some_and(|tracker| tracker.plan.is_paused)
    }

    /// How many canaries must be ready before the promotion; 0 if no promotion is pending.
    pub fn canaries(&self) -> usize {
        match &self.rollout_tracker {
            Some(rollout) => self.canaries_in(&rollout.plan),
            None => 0,
        }
    }

    pub fn canaries_in(&self, plan: &RolloutPlan) -> usize {
        self.wanted().min(plan.rules.canaries as usize)
    }

    /// The number of ready tasks that are up to date and need not move.
    pub fn new_ready_count(&self) -> usize {
        self.tasks
            .count(|class| is_new(class) && class.condition == Condition::Ready)
    }

    pub fn canaries_are_ready(&self) -> bool {
        self.new_ready_count() >= self.canaries()
    }

    /// Counts a crash towards the failure of the current rolling update. Call this when a task
    /// exited unexpectedly, or was killed as unhealthy.
    pub(super) fn record_crash(&mut self, task: &Task) {
        let was_healthy = task
            .health
            .iter()
            .all(|health| health.first_success.is_some());
        let was_ready = task.started_at.is_some()
            && was_healthy
            && task.passed_readiness_check
            && !task.awaits_min_uptime;
        // Count a crash only if the task had been ready. A task that was never ready did not
        // restart the deployment's deadline, so that deadline already detects its failure.
        if self.action() == Some(ActionKind::Restart)
            && was_ready
            && !task.is_outdated
            && task.unreachable_since.is_none()
            && let Some(rollout) = &mut self.rollout_tracker
        {
            rollout.crashes += 1;
        }
    }

    /// Keeps the preemption of a task from failing the current deployment: the deadline starts
    /// again, and a lost canary is not held against the new version. Call this before the task is
    /// removed.
    pub(super) fn excuse_preemption(&mut self, task_id: &TaskId) {
        let Some((task, rollout)) = self.tasks.get(task_id).zip(self.rollout_tracker.as_mut())
        else {
            return;
        };
        rollout.stalled_since = None;
        if task.is_outdated {
            return;
        }
        // The task's replacement counts as progress.
        rollout.most_ready = rollout.most_ready.saturating_sub(1);
        let were_canaries_ready = rollout.proven_since.take().is_some();
        if !were_canaries_ready && task.reported == TaskState::Killing {
            // The lapse was counted when the task's grace period began.
            rollout.lapses = rollout.lapses.saturating_sub(1);
        }
    }

    /// Counts the ready tasks that will stay, and compares them with the canaries and the wanted
    /// instances. The result decides whether the deployment's deadline restarts or stops, and
    /// whether the time until automatic promotion runs. *Canaries* are the first tasks of a new
    /// version, which must be ready before the other tasks are replaced.
    fn progress(&self) -> Progress {
        let is_old = self.old_task_filter();
        let ready = self
            .tasks
            .count(|c| !is_old(c) && c.condition == Condition::Ready);
        let is_every_agent = self
            .active
            .as_ref()
            .is_some_and(|definition| definition.app.every_agent);
        Progress {
            ready,
            canaries_are_ready: self.canaries() > 0 && self.canaries_are_ready(),
            // An every-agent app has no fixed number of instances to reach.
            // A step that runs has not finished.
            all_are_ready: !is_every_agent && !self.is_step() && ready >= self.wanted(),
        }
    }

    /// Records the progress of the app's deployment, and returns a verdict if the deployment must
    /// now fail or be promoted. Otherwise returns `None`, and sets a timer for when that is due.
    /// Call this after [`Self::converge`] if the action is not finished.
    pub fn evaluate_rollout(&mut self, cx: &mut Context<'_>) -> Option<Verdict> {
        if !self.is_optional()
            && let Some(cause) = self.step_failure()
        {
            return Some(Verdict::Fail(cause));
        }
        let progress = self.progress();
        let wanted = self.wanted();
        let now = cx.now.mono;
        let awaits_data = self.data_hold.is_some()
            || !self.held_volumes.is_empty()
            || self.awaits_named_data(cx.shared);
        let rollout = self.rollout_tracker.as_mut()?;
        // Reset the rollout's timers while the deployment is paused, tasks are being reconciled, or
        // the app waits for its data. Such a delay is not the new version's fault.
        if rollout.plan.is_paused || !cx.shared.is_reconciled || awaits_data {
            rollout.stalled_since = None;
            rollout.proven_since = None;
            return None;
        }
        rollout.record(progress, now);
        rollout.extension = Duration::ZERO;
        // A new task that only lacks its minimum uptime extends the deadline. Finding one iterates
        // over tasks, so do it only when the deadline has passed.
        if rollout.is_overdue(now) {
            let extension = self.deadline_extension(&cx.shared.config);
            self.rollout_tracker.as_mut()?.extension = extension;
        }
        let rollout = self.rollout_tracker.as_ref()?;
        if let Some(cause) = rollout.failure(wanted, now) {
            return Some(Verdict::Fail(cause));
        }
        if rollout.promotes_at().is_some_and(|at| at <= now) {
            return Some(Verdict::Promote);
        }
        if let Some(at) = rollout.fails_at().or(rollout.promotes_at()) {
            cx.shared.timers.set(Timer::Rollout(self.id.clone()), at);
        }
        if self.is_optional() && self.is_failing(cx.now) {
            return Some(Verdict::Bypass);
        }
        None
    }

    /// Whether a deployment continues if it fails in this app.
    pub fn is_optional(&self) -> bool {
        // A restart for a changed secret must fail, or it would be requested again forever.
        let has_new_secrets = self.is_replacing_tasks() && self.is_secret_restart();
        let active = self.active.as_ref();
        active.is_some_and(|active| active.app.lifecycle.is_optional) && !has_new_secrets
    }

    /// Whether an instance runs another version than the active one.
    pub fn has_outdated_tasks(&self) -> bool {
        self.tasks
            .count(|class| class.is_instance() && class.is_outdated)
            > 0
    }

    /// Whether a rolling update still has old tasks to replace.
    pub fn is_replacing_tasks(&self) -> bool {
        self.action() == Some(ActionKind::Restart) && self.has_outdated_tasks()
    }

    /// Whether the active version has failed as a step, is crashing, or has an unhealthy task.
    fn is_failing(&self, now: Now) -> bool {
        let mut current = self.tasks.all().values().filter(|task| !task.is_outdated);
        self.step_failure().is_some()
            || !self.delay_left(now).is_zero()
            || current.any(|task| task.health.iter().any(|one| one.alive == Some(false)))
    }

    /// Describes the app's deployment for users. `None` for a plain deployment without `rollout`
    /// settings. The view contains the phase, the number of ready canaries, and the time until the
    /// deployment fails or is promoted. Also `None` if the app is not being deployed.
    pub fn rollout(&self, now: Now) -> Option<RolloutView> {
        let rollout = self.rollout_tracker.as_ref()?;
        let canaries = self.canaries();
        let phase = if rollout.plan.is_paused {
            Phase::Paused
        } else if rollout.plan.is_rollback {
            Phase::RollingBack
        } else if canaries > 0 && self.canaries_are_ready() {
            Phase::AwaitingPromotion
        } else if canaries > 0 {
            Phase::Canaries
        } else if self.active.as_ref()?.app.rollout != Rollout::default() {
            Phase::Rolling
        } else {
            return None;
        };
        Some(RolloutView {
            phase,
            canaries,
            canaries_ready: self.new_ready_count().min(canaries),
            time_left: rollout.fails_at().map(|at| at.since(now.mono)),
            promotes_in: rollout.promotes_at().map(|at| at.since(now.mono)),
        })
    }

    /// Explains that the deployment is paused or waits for a promotion, if it does. The sentence is
    /// shown to users as the reason why the app's deployment is not finished, with the command that
    /// continues it, if one is needed.
    pub fn why_on_hold(&self, now: Now) -> Option<String> {
        let view = self.rollout(now)?;
        let id = &self.id;
        Some(match (view.phase, view.promotes_in) {
            (Phase::Paused, _) => why_paused(id),
            (Phase::AwaitingPromotion, Some(left)) => format!(
                "Its canaries are ready, and will be promoted in {} s if they stay ready.",
                left.as_millis().div_ceil(1000)
            ),
            (Phase::AwaitingPromotion, None) => {
                format!("Its canaries are ready: tepui promote {id}, or tepui rollback {id}")
            }
            (Phase::Canaries | Phase::Rolling | Phase::RollingBack, _) => return None,
        })
    }

    pub fn failed_deployment(&self) -> Option<&Arc<FailedDeployment>> {
        self.failed_deployment.as_ref()
    }

    pub fn set_failed_deployment(
        &mut self,
        failed_deployment: FailedDeployment,
        cx: &mut Context<'_>,
    ) {
        self.failed_deployment = Some(Arc::new(failed_deployment));
        self.store(cx);
    }

    /// Dismisses the warning about the last failed deployment if the app has recovered. Call this
    /// when a user submits the app's current definition again.
    pub fn dismiss_failed_deployment(&mut self, cx: &mut Context<'_>) {
        let Some(failed_deployment) = &self.failed_deployment else {
            return;
        };
        let is_over = match failed_deployment.outcome {
            Outcome::Reverted(_) => true,
            // The app still has the definition that failed, so all its tasks must be up to date and
            // ready.
            Outcome::Failed => {
                let outdated = self.tasks.count(|c| c.is_instance() && c.is_outdated);
                outdated == 0 && self.new_ready_count() >= self.wanted()
            }
            Outcome::Cancelled | Outcome::Superseded => false,
        };
        if is_over && !failed_deployment.is_dismissed {
            let mut dismissed = FailedDeployment::clone(failed_deployment);
            dismissed.is_dismissed = true;
            self.set_failed_deployment(dismissed, cx);
        }
    }
}
