//! Judges the progress of a deployment: its deadline, its crashes and its canaries.
//!
//! Nothing here is stored. A new leader restarts the deadline and the canaries' time.

use super::held::is_new;
use super::tasks::Condition;
use super::{Context, Service, Timer};
use crate::api::{ActionKind, Outcome, Phase, RolloutView, Setback, Task};
use crate::definition::{Definition, Rollout};
use alloc::boxed::Box;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use core::time::Duration;
use serde::{Deserialize, Serialize};
use tepui_core::time::{Now, Time};

/// Tasks that serve and fail in turns would never miss the deadline.
const LAPSES_MAX: usize = 3;
/// A large app may have one crash for this many instances, if that is more than [`LAPSES_MAX`].
const INSTANCES_PER_CRASH: usize = 10;

/// What the deployment asks of an app.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct RolloutPlan {
    /// Without canaries unless they need a promotion, and the default in a rollback.
    pub rules: Rollout,
    pub is_paused: bool,
    pub is_return: bool,
    /// The last version that served, if the upgrade is held and replaces its tasks.
    pub fallback: Option<Arc<Definition>>,
    /// The app's instances before the deployment.
    pub instances_before: u32,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct RolloutState {
    pub plan: RolloutPlan,
    /// The most wanted tasks that have served at once.
    most_serving: usize,
    /// From when the deadline counts; `None` while the app waits for nothing that can fail.
    stalled_since: Option<Time>,
    /// See [`Service::deadline_extension`].
    extension: Duration,
    /// Since when all canaries serve.
    proven_since: Option<Time>,
    /// How often the canaries have stopped serving.
    lapses: usize,
    /// How many new tasks have ended by themselves after they had served.
    crashes: usize,
}

/// How far an app is at the moment.
#[derive(Clone, Copy)]
struct Progress {
    /// The tasks that serve and are not to be replaced.
    serving: usize,
    canaries_serve: bool,
    all_serve: bool,
}

/// What the deployment must do for an app.
pub enum Verdict {
    Promote,
    /// With the cause, as the end of a sentence.
    Fail(String),
}

impl RolloutState {
    fn fails_at(&self) -> Option<Time> {
        Some(self.stalled_since? + self.plan.rules.deadline? + self.extension)
    }

    fn promotes_at(&self) -> Option<Time> {
        Some(self.proven_since? + self.plan.rules.auto_promote?)
    }

    fn record(&mut self, progress: Progress, now: Time) {
        if progress.canaries_serve {
            self.proven_since.get_or_insert(now);
        } else if self.proven_since.take().is_some() {
            self.lapses += 1;
        }
        if progress.canaries_serve || progress.all_serve {
            // Waiting for a promotion, or for old tasks to stop, is not the new version's fault.
            self.stalled_since = None;
        } else if progress.serving > self.most_serving || self.stalled_since.is_none() {
            // Progress restarts the deadline.
            self.stalled_since = Some(now);
        }
        self.most_serving = self.most_serving.max(progress.serving);
    }

    fn is_overdue(&self, now: Time) -> bool {
        self.fails_at().is_some_and(|at| at <= now)
    }

    /// Why the deployment has failed. Only one with a deadline can.
    fn failure(&self, wanted: usize, now: Time) -> Option<String> {
        let seconds = self.plan.rules.deadline?.as_secs_f64();
        if self.lapses >= LAPSES_MAX {
            Some(format!("its canaries stopped serving {LAPSES_MAX} times"))
        } else if self.crashes >= LAPSES_MAX.max(wanted / INSTANCES_PER_CRASH) {
            Some(format!("{} new tasks crashed", self.crashes))
        } else if self.is_overdue(now) {
            Some(format!("no further task began to serve within {seconds} s"))
        } else {
            None
        }
    }
}

impl Service {
    /// Whether the app has an action, and [`Self::guide`] was not called for it.
    pub fn needs_guidance(&self) -> bool {
        self.action.is_some() && self.rolling.is_none()
    }

    /// Call this when the deployment was paused, resumed or promoted.
    pub fn forget_guidance(&mut self) {
        self.rolling = None;
    }

    pub fn guide(&mut self, plan: RolloutPlan) {
        self.rolling = Some(Box::new(RolloutState {
            plan,
            ..RolloutState::default()
        }));
    }

    /// The number of instances beyond which a paused deployment launches none.
    pub fn paused_at(&self) -> Option<usize> {
        let plan = &self.rolling.as_ref()?.plan;
        // What the load asks for is no part of the deployment.
        if plan.is_paused && self.scaled.is_none() {
            Some(plan.instances_before as usize)
        } else {
            None
        }
    }

    pub fn is_paused(&self) -> bool {
        self.rolling.as_ref().is_some_and(|one| one.plan.is_paused)
    }

    /// How many canaries must serve before the promotion.
    pub fn canaries(&self) -> usize {
        match &self.rolling {
            Some(rollout) => self.wanted().min(rollout.plan.rules.canaries as usize),
            None => 0,
        }
    }

    pub(super) fn new_serving(&self) -> usize {
        (self.tasks).count(|class| is_new(class) && class.condition == Condition::Serving)
    }

    pub fn canaries_serve(&self) -> bool {
        self.new_serving() >= self.canaries()
    }

    /// Call this when a task has ended by itself, or because it was unhealthy.
    pub(super) fn note_crash(&mut self, task: &Task) {
        let was_healthy = task.health.iter().all(|one| one.first_success.is_some());
        let has_served =
            task.started_at.is_some() && was_healthy && task.is_ready && !task.is_on_trial;
        // Tasks that never served are no progress, so the deadline covers them.
        if self.action() == Some(ActionKind::Restart)
            && has_served
            && !task.is_outdated
            && task.unreachable_since.is_none()
            && let Some(rollout) = &mut self.rolling
        {
            rollout.crashes += 1;
        }
    }

    fn progress(&self) -> Progress {
        let is_old = self.old();
        let serving = (self.tasks).count(|c| !is_old(c) && c.condition == Condition::Serving);
        let is_everywhere = self.active.as_ref().is_some_and(|one| one.app.every_agent);
        Progress {
            serving,
            canaries_serve: self.canaries() > 0 && self.canaries_serve(),
            all_serve: !is_everywhere && serving >= self.wanted(),
        }
    }

    /// Call this after the app was steered, if its action is not finished.
    pub fn judge(&mut self, cx: &mut Context<'_>) -> Option<Verdict> {
        let progress = self.progress();
        let wanted = self.wanted();
        let now = cx.now.mono;
        let rollout = self.rolling.as_mut()?;
        // A wait for the app's data is not the new version's fault.
        if rollout.plan.is_paused || !cx.shared.is_informed || self.data_hold.is_some() {
            rollout.stalled_since = None;
            rollout.proven_since = None;
            return None;
        }
        rollout.record(progress, now);
        rollout.extension = Duration::ZERO;
        // This visits tasks, so it is only computed when it matters.
        if rollout.is_overdue(now) {
            let extension = self.deadline_extension(&cx.shared.config);
            self.rolling.as_mut()?.extension = extension;
        }
        let rollout = self.rolling.as_ref()?;
        if let Some(cause) = rollout.failure(wanted, now) {
            return Some(Verdict::Fail(cause));
        }
        if rollout.promotes_at().is_some_and(|at| at <= now) {
            return Some(Verdict::Promote);
        }
        if let Some(at) = rollout.fails_at().or(rollout.promotes_at()) {
            cx.shared.timers.set(Timer::Rollout(self.id.clone()), at);
        }
        None
    }

    pub fn rollout(&self, now: Now) -> Option<RolloutView> {
        let rollout = self.rolling.as_ref()?;
        let canaries = self.canaries();
        let phase = if rollout.plan.is_paused {
            Phase::Paused
        } else if rollout.plan.is_return {
            Phase::Returning
        } else if canaries > 0 && self.canaries_serve() {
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
            canaries_serving: self.new_serving().min(canaries),
            time_left: rollout.fails_at().map(|at| at.since(now.mono)),
            promotes_in: rollout.promotes_at().map(|at| at.since(now.mono)),
        })
    }

    /// Why the deployment waits, if it is not for tasks.
    pub fn why_on_hold(&self, now: Now) -> Option<String> {
        let view = self.rollout(now)?;
        let id = &self.id;
        Some(match (view.phase, view.promotes_in) {
            (Phase::Paused, _) => format!("Its deployment is paused: tepui resume {id}"),
            (Phase::AwaitingPromotion, Some(left)) => format!(
                "Its canaries serve, and are promoted in {} s if they keep serving.",
                left.as_millis().div_ceil(1000)
            ),
            (Phase::AwaitingPromotion, None) => {
                format!("Its canaries serve: tepui promote {id}, or tepui rollback {id}")
            }
            (Phase::Canaries | Phase::Rolling | Phase::Returning, _) => return None,
        })
    }

    pub fn setback(&self) -> Option<&Arc<Setback>> {
        self.setback.as_ref()
    }

    pub fn set_setback(&mut self, setback: Setback, cx: &mut Context<'_>) {
        self.setback = Some(Arc::new(setback));
        self.store(cx);
    }

    /// Call this when a user has sent the definition that the app has already.
    pub fn dismiss_setback(&mut self, cx: &mut Context<'_>) {
        let Some(setback) = &self.setback else {
            return;
        };
        let is_over = match setback.outcome {
            Outcome::Reverted(_) => true,
            // This is the definition that failed, so it must have recovered.
            Outcome::Failed => {
                let outdated = self.tasks.count(|c| c.is_instance() && c.is_outdated);
                outdated == 0 && self.new_serving() >= self.wanted()
            }
            Outcome::Cancelled | Outcome::Superseded => false,
        };
        if is_over && !setback.is_dismissed {
            let mut dismissed = Setback::clone(setback);
            dismissed.is_dismissed = true;
            self.set_setback(dismissed, cx);
        }
    }
}
