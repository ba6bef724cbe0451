//! Holds an upgrade for its canaries or for a pause, and judges its progress.
//!
//! Nothing here is stored. A new leader begins the deadline and the canaries' time again.

use super::tasks::{Class, Condition};
use super::{Context, Service, Timer};
use crate::api::{ActionKind, Phase, RolloutView, Setback};
use crate::definition::{App, Definition, Rollout, Version};
use alloc::boxed::Box;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use serde::{Deserialize, Serialize};
use tepui_core::time::{Now, Time};

/// Canaries that serve and fail in turns would never miss the deadline.
const LAPSES_MAX: u32 = 3;

/// What the deployment asks of an app, and how far the app is.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Rolling {
    /// Without canaries after the promotion, and the default in a return.
    rules: Rollout,
    is_paused: bool,
    is_return: bool,
    /// The last version that served. Lost tasks are launched from it while the upgrade is held.
    fallback: Option<Arc<Definition>>,
    is_refilling: bool,
    /// The app's instances before the deployment.
    instances_before: u32,
    /// The most wanted tasks that have served at once.
    best: usize,
    /// From when the deadline counts; `None` while the app waits for nothing that can fail.
    stalled_since: Option<Time>,
    /// Since when all canaries serve.
    proven_since: Option<Time>,
    lapses: u32,
}

/// What the deployment must do for an app.
pub enum Verdict {
    Promote,
    /// With the cause, as the end of a sentence.
    Fail(String),
}

impl Rolling {
    pub fn new(rules: Rollout, is_paused: bool, is_return: bool) -> Rolling {
        Rolling {
            rules,
            is_paused,
            is_return,
            ..Rolling::default()
        }
    }

    fn fails_at(&self) -> Option<Time> {
        Some(self.stalled_since? + self.rules.deadline?)
    }

    fn promotes_at(&self) -> Option<Time> {
        Some(self.proven_since? + self.rules.auto_promote?)
    }
}

fn is_new(class: Class) -> bool {
    class.is_instance() && !class.is_outdated && !class.must_move
}

fn is_former(class: Class) -> bool {
    class.is_instance() && class.is_outdated && !class.must_move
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

    /// `served` is the last version that served. `instances` are those before the deployment.
    pub fn guide(&mut self, mut rolling: Rolling, served: Option<Arc<Definition>>, instances: u32) {
        let is_restart = self.action() == Some(ActionKind::Restart);
        rolling.fallback = served.filter(|one| is_restart && self.outdates(one));
        let both = self.active.as_ref().zip(rolling.fallback.as_ref());
        // Canaries protect a version that works from one that differs.
        if instances == 0 || both.is_none_or(|(active, served)| active.app.same_tasks(&served.app))
        {
            rolling.rules.canaries = 0;
        }
        rolling.instances_before = instances;
        self.rolling = Some(Box::new(rolling));
    }

    /// The number of instances beyond which a paused deployment launches none.
    pub(super) fn paused_at(&self) -> Option<usize> {
        let rolling = self.rolling.as_ref().filter(|one| one.is_paused)?;
        // What the load asks for is no part of the deployment.
        (self.scaled.is_none()).then_some(rolling.instances_before as usize)
    }

    pub fn is_paused(&self) -> bool {
        self.rolling.as_ref().is_some_and(|one| one.is_paused)
    }

    /// How many canaries must serve before the promotion.
    pub fn canaries(&self) -> usize {
        let canaries = self.rolling.as_ref().map_or(0, |one| one.rules.canaries);
        (canaries as usize).min(self.wanted())
    }

    /// Whether outdated tasks stay for now, although the action is to replace them.
    pub fn is_held(&self) -> bool {
        self.action() == Some(ActionKind::Restart) && (self.is_paused() || self.canaries() > 0)
    }

    fn new_serving(&self) -> usize {
        (self.tasks).count(|class| is_new(class) && class.condition == Condition::Serving)
    }

    pub fn canaries_serve(&self) -> bool {
        self.new_serving() >= self.canaries()
    }

    /// The former version, while missing tasks are launched from it.
    pub fn refill(&self) -> Option<&Arc<Definition>> {
        let rolling = self.rolling.as_ref().filter(|one| one.is_refilling)?;
        rolling.fallback.as_ref()
    }

    /// Steers an upgrade that is held. Old tasks are killed only to make room for canaries.
    pub(super) fn steer_held(&mut self, app: &App, min_healthy: usize, cx: &mut Context<'_>) {
        let (wanted, order) = (self.wanted(), app.kill_selection);
        let capacity = app.upgrade.capacity(wanted);
        let new = self.tasks.count(is_new);
        let canaries = if self.is_paused() { 0 } else { self.canaries() };
        // The new version may have changed the data, so its volumes do not return to the old one.
        let goal = canaries.max(new + self.upgraded_idle()).min(wanted);
        let former_max = capacity - goal;
        if cx.shared.is_informed {
            let floor = self.floor_of_moves(min_healthy, capacity);
            self.kill_replaced(|c| c.must_move, usize::MAX, (floor, order), cx);
            let excess = self.tasks.count(is_former).saturating_sub(former_max);
            let excess = if self.is_paused() { 0 } else { excess };
            self.kill_replaced(is_former, excess, (min_healthy, order), cx);
        }
        let has_fallback = (self.rolling.as_ref()).is_some_and(|one| one.fallback.is_some());
        let covered = if has_fallback {
            self.new_serving()
        } else {
            new
        };
        let lost = wanted.saturating_sub(covered).min(former_max);
        let lost = lost.saturating_sub(self.tasks.count(is_former));
        let present = self.tasks.count(|c| c.condition != Condition::Inactive);
        // As in an upgrade that is not held, equal limits allow one more task. Old tasks are not
        // waited for, because they may never serve.
        let is_pending = |c: Class| match c.condition {
            Condition::Ending => true,
            condition => is_new(c) && condition != Condition::Serving,
        };
        let is_stuck = min_healthy == capacity && self.tasks.count(is_pending) == 0;
        self.missing = if lost > 0 {
            lost
        } else {
            goal.saturating_sub(new)
        };
        // A lost task waits for a volume whose task is still ending, and leaves the others alone.
        let taken = present + if lost > 0 { self.upgraded_idle() } else { 0 };
        self.missing = (self.missing).min((capacity + usize::from(is_stuck)).saturating_sub(taken));
        if let Some(rolling) = &mut self.rolling {
            rolling.is_refilling = lost > 0;
        }
    }

    /// Call this after the app was steered, if its action is not finished.
    pub fn judge(&mut self, cx: &mut Context<'_>) -> Option<Verdict> {
        let (canaries, is_old) = (self.canaries(), self.old());
        let is_proven = canaries > 0 && self.canaries_serve() && cx.shared.is_informed;
        let serving = (self.tasks).count(|c| !is_old(c) && c.condition == Condition::Serving);
        let is_everywhere = self.active.as_ref()?.app.every_agent;
        // Then it only waits for old tasks to end, which is no fault of the new version.
        let is_complete = !is_everywhere && serving >= self.wanted();
        let (rolling, now) = (self.rolling.as_mut()?, cx.now.mono);
        if rolling.is_paused || !cx.shared.is_informed {
            (rolling.stalled_since, rolling.proven_since) = (None, None);
            return None;
        }
        rolling.lapses += u32::from(rolling.proven_since.is_some() && !is_proven);
        rolling.proven_since = rolling.proven_since.or(Some(now)).filter(|_| is_proven);
        let since = rolling.stalled_since.filter(|_| serving <= rolling.best);
        rolling.stalled_since = since.or(Some(now)).filter(|_| !is_proven && !is_complete);
        rolling.best = rolling.best.max(serving);
        if let Some(deadline) = rolling.rules.deadline {
            if rolling.lapses >= LAPSES_MAX {
                let cause = format!("its canaries stopped serving {LAPSES_MAX} times");
                return Some(Verdict::Fail(cause));
            }
            if rolling.fails_at().is_some_and(|at| at <= now) {
                let seconds = deadline.as_secs_f64();
                let cause = format!("no further task began to serve within {seconds} s");
                return Some(Verdict::Fail(cause));
            }
        }
        if rolling.promotes_at().is_some_and(|at| at <= now) {
            return Some(Verdict::Promote);
        }
        if let Some(at) = rolling.fails_at().or(rolling.promotes_at()) {
            cx.shared.timers.set(Timer::Rollout(self.id.clone()), at);
        }
        None
    }

    pub fn rollout(&self, now: Now) -> Option<RolloutView> {
        let (rolling, canaries) = (self.rolling.as_ref()?, self.canaries());
        let phase = match canaries {
            _ if rolling.is_paused => Phase::Paused,
            _ if rolling.is_return => Phase::Returning,
            0 if self.active.as_ref()?.app.rollout == Rollout::default() => return None,
            0 => Phase::Rolling,
            _ if self.canaries_serve() => Phase::AwaitingPromotion,
            _ => Phase::Canaries,
        };
        Some(RolloutView {
            phase,
            canaries,
            canaries_serving: self.new_serving().min(canaries),
            time_left: rolling.fails_at().map(|at| at.since(now.mono)),
            promotes_in: rolling.promotes_at().map(|at| at.since(now.mono)),
        })
    }

    /// Why the deployment waits, if it is not for tasks.
    pub fn why_on_hold(&self, now: Now) -> Option<String> {
        let (view, id) = (self.rollout(now)?, &self.id);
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

    /// The configurations that have failed, or were left before their promotion. Some of their
    /// tasks may have served, but no app returns to them.
    pub fn distrusted(&self) -> &[Version] {
        &self.distrusted
    }

    /// Adds the active configuration to [`Self::distrusted`], or removes it.
    pub fn set_trust(&mut self, is_trusted: bool, cx: &mut Context<'_>) {
        let Some(config) = self.active.as_ref().map(|one| one.last_config_change_at) else {
            return;
        };
        if self.distrusted.contains(&config) != is_trusted {
            return;
        }
        self.distrusted.retain(|other| *other != config);
        self.distrusted.extend((!is_trusted).then_some(config));
        let most = cx.shared.config.versions_max.max(1);
        let excess = self.distrusted.len().saturating_sub(most);
        self.distrusted.drain(..excess);
        self.store(cx);
    }
}
