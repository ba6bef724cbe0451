//! Steers an upgrade that is not approved: it is paused, waits for the promotion of its canaries,
//! or has lost its deployment in one of these states.
//!
//! The new version gets no more tasks than its canaries. Other missing tasks start in the last
//! version that served.

use super::tasks::{Class, Condition};
use super::{Context, Service};
use crate::api::{ActionKind, KillCause};
use crate::definition::{App, Definition};
use alloc::sync::Arc;
use tepui_core::time::Now;

pub(super) fn is_new(class: Class) -> bool {
    class.is_instance() && !class.is_outdated && !class.must_move
}

fn is_outdated(class: Class) -> bool {
    class.is_instance() && class.is_outdated && !class.must_move
}

fn is_abandoned(class: Class) -> bool {
    is_outdated(class) && class.is_abandoned
}

impl Service {
    /// Whether outdated tasks stay for now, and are launched again if they end.
    pub fn is_held(&self) -> bool {
        match self.action() {
            Some(ActionKind::Restart) => self.is_paused() || self.canaries() > 0,
            Some(_) => false,
            None => self.wanted() > 0 && self.fallback().is_some(),
        }
    }

    /// The previous version, while missing tasks are launched from it.
    pub fn refill(&self) -> Option<&Arc<Definition>> {
        if self.is_refilling && self.is_held() {
            self.fallback()
        } else {
            None
        }
    }

    pub(super) fn steer_held(&mut self, app: &App, min_healthy: usize, cx: &mut Context<'_>) {
        if cx.shared.is_informed {
            self.kill_replaced_while_held(app, min_healthy, cx);
            self.kill_surplus_while_held(app, min_healthy, cx);
        }
        self.count_missing_while_held(app, min_healthy, cx.now);
    }

    /// How many tasks the new version should have.
    fn new_goal(&self) -> usize {
        let canaries = if self.is_paused() { 0 } else { self.canaries() };
        // The new version may have changed the data, so its volumes do not return to the old one.
        let present = self.tasks.count(is_new) + self.upgraded_idle();
        canaries.max(present).min(self.wanted())
    }

    /// Whether abandoned tasks are replaced by the approved version. That version may be unable to
    /// read their volumes.
    fn ends_abandoned(&self, app: &App) -> bool {
        !self.is_paused() && !app.is_resident()
    }

    /// Tells for a class whether its tasks are outdated, and stay until the approval.
    fn staying(&self, app: &App) -> impl Fn(Class) -> bool + Copy + use<> {
        let ends_abandoned = self.ends_abandoned(app);
        move |class| is_outdated(class) && !(class.is_abandoned && ends_abandoned)
    }

    fn kill_replaced_while_held(&mut self, app: &App, min_healthy: usize, cx: &mut Context<'_>) {
        let order = app.kill_selection;
        let capacity = app.upgrade.capacity(self.wanted());
        let floor = self.floor_of_moves(min_healthy, capacity);
        self.kill_replaced(|c| c.must_move, usize::MAX, (floor, order), cx);
        if self.ends_abandoned(app) {
            self.kill_replaced(is_abandoned, usize::MAX, (min_healthy, order), cx);
        }
        if self.is_paused() || self.action.is_none() {
            return;
        }
        // The canaries need room.
        let is_staying = self.staying(app);
        let room = capacity - self.new_goal();
        let excess = self.tasks.count(is_staying).saturating_sub(room);
        self.kill_replaced(is_staying, excess, (min_healthy, order), cx);
    }

    /// Follows a lower number of instances, without raising the share of the new version.
    fn kill_surplus_while_held(&mut self, app: &App, min_healthy: usize, cx: &mut Context<'_>) {
        let wanted = self.wanted();
        let is_staying = self.staying(app);
        let how = (app.kill_selection, KillCause::Scaled);
        let old_surplus = self.tasks.count(is_staying).saturating_sub(wanted);
        self.kill_some(old_surplus, is_staying, how, cx);
        let new_surplus = self.tasks.count(is_new).saturating_sub(wanted);
        self.kill_some(new_surplus, is_new, how, cx);
        let most = if self.action.is_none() {
            wanted
        } else if self.is_paused() {
            app.upgrade.capacity(wanted).max(min_healthy + 1)
        } else {
            // Canaries stay, and old tasks make room for them.
            return;
        };
        let is_counted = |c: Class| is_new(c) || is_staying(c);
        let is_serving = |c: Class| c.condition == Condition::Serving;
        let mut surplus = self.tasks.count(is_counted).saturating_sub(most);
        surplus -= self.kill_some(surplus, |c| is_new(c) && !is_serving(c), how, cx);
        let serving = self.tasks.count(|c| is_counted(c) && is_serving(c));
        let spare = serving.saturating_sub(wanted);
        self.kill_some(surplus.min(spare), is_new, how, cx);
    }

    fn count_missing_while_held(&mut self, app: &App, min_healthy: usize, now: Now) {
        let wanted = self.wanted();
        let capacity = app.upgrade.capacity(wanted);
        let goal = self.new_goal();
        let new = self.tasks.count(is_new);
        let covered = match self.fallback() {
            Some(_) => self.new_serving(),
            None => new,
        };
        let old_goal = wanted.saturating_sub(covered).min(capacity - goal);
        let lost = old_goal.saturating_sub(self.tasks.count(self.staying(app)));
        let taken = self.tasks.count(|c| c.condition != Condition::Inactive);
        let room = self.task_limit(min_healthy, capacity).saturating_sub(taken);
        let missing_canaries = goal.saturating_sub(new);
        // A lost task waits for a volume whose task is still ending, and leaves the others.
        let mut room_for_lost = room.saturating_sub(self.upgraded_idle());
        self.is_refilling = lost > 0;
        // Abandoned tasks stay until others serve. If the previous version never does, the two
        // together would leave no room for the canaries.
        if self.ends_abandoned(app) && self.tasks.count(is_abandoned) > 0 {
            room_for_lost = room_for_lost.saturating_sub(missing_canaries);
            self.is_refilling &= room_for_lost > 0;
        }
        // A previous version that crashes at once would otherwise take every launch.
        if missing_canaries.min(room) > 0 && !self.is_paused() && self.is_previous_delayed(now) {
            self.is_refilling = false;
        }
        self.missing = if self.is_refilling {
            lost.min(room_for_lost)
        } else {
            missing_canaries.min(room)
        };
    }

    /// As in an upgrade that is not held, equal limits allow one more task. Old tasks are not
    /// waited for, because they may never serve.
    fn task_limit(&self, min_healthy: usize, capacity: usize) -> usize {
        let is_pending = |c: Class| match c.condition {
            Condition::Ending => true,
            condition => is_new(c) && condition != Condition::Serving,
        };
        let is_stuck = min_healthy == capacity && self.tasks.count(is_pending) == 0;
        if is_stuck { capacity + 1 } else { capacity }
    }
}
