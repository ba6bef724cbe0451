//! Converges an app whose rolling update is *held*, which means that it waits for approval: it is
//! paused, waits for the promotion of its canaries, or lost its deployment in one of these states.
//!
//! The new version gets no more tasks than its canaries. Other missing tasks start in the last
//! version that is known to work.

use super::tasks::{Class, Condition};
use super::{Context, Service};
use crate::api::{ActionKind, KillCause};
use crate::definition::{App, Definition};
use alloc::sync::Arc;
use tepui_core::time::Now;

/// Whether the tasks of this class are up-to-date instances that need not move.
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
    /// Whether the app's rolling update waits for approval: it is paused, or its canaries are not
    /// promoted yet. Until then, outdated tasks keep running, and are relaunched if they exit.
    ///
    /// Canaries are the first few tasks of the new version. Promoting them lets the update
    /// continue.
    pub fn awaits_approval(&self) -> bool {
        match self.action() {
            Some(ActionKind::Restart) => self.is_paused() || self.canaries() > 0,
            Some(_) => false,
            // A rolling update that lost its deployment before its approval still waits for it.
            None => self.wanted() > 0 && self.fallback().is_some(),
        }
    }

    /// Returns the previous version if the next tasks are to be launched from it, to replace lost
    /// tasks while a rolling update waits for approval. `None` if they use the active version.
    pub fn refill_version(&self) -> Option<&Arc<Definition>> {
        if self.is_refilling && self.awaits_approval() {
            self.fallback()
        } else {
            None
        }
    }

    /// Converges an app whose rolling update waits for approval (it is paused, or not promoted
    /// yet): kills the tasks that must go even so, and decides how many tasks to launch from which
    /// version. Nothing is killed until reconciliation has shown which tasks still run.
    pub(super) fn converge_until_approval(
        &mut self,
        app: &App,
        min_healthy: usize,
        cx: &mut Context<'_>,
    ) {
        if cx.shared.is_reconciled {
            self.kill_replaced_until_approval(app, min_healthy, cx);
            self.kill_surplus_until_approval(app, min_healthy, cx);
        }
        self.plan_launches_until_approval(app, min_healthy, cx.now);
    }

    /// How many tasks the new version should have while its rolling update waits for approval: its
    /// canaries, or as many as it already has.
    ///
    /// Canaries are the first few tasks of a new version, which are tried before the rest is
    /// replaced. The result limits the launches of the new version until the approval.
    fn new_version_target(&self) -> usize {
        let canaries = if self.is_paused() { 0 } else { self.canaries() };
        // Idle volumes that the new version has used count too. It may have changed their data, so
        // they do not go back to the old version.
        let current = self.tasks.count(is_new) + self.upgraded_idle_count();
        canaries.max(current).min(self.wanted())
    }

    /// Whether abandoned tasks are replaced by the approved version. They are not during a pause,
    /// or if they have volumes, which that version may be unable to read.
    fn replaces_abandoned(&self, app: &App) -> bool {
        !self.is_paused() && !app.is_resident()
    }

    /// Returns a filter for the outdated tasks that keep running until the rolling update is
    /// approved.
    fn staying_task_filter(&self, app: &App) -> impl Fn(Class) -> bool + Copy + use<> {
        let replaces_abandoned = self.replaces_abandoned(app);
        move |class| is_outdated(class) && !(class.is_abandoned && replaces_abandoned)
    }

    /// Kills the tasks that are replaced even while a rolling update waits for approval: those that
    /// must move to another agent, those of an earlier version that was never approved
    /// ("abandoned"), and as many old ones as the canaries need slots. At least `min_healthy` tasks
    /// remain.
    fn kill_replaced_until_approval(
        &mut self,
        app: &App,
        min_healthy: usize,
        cx: &mut Context<'_>,
    ) {
        let order = app.kill_selection;
        let capacity = app.upgrade.capacity(self.wanted());
        let floor = self.min_ready_during_moves(min_healthy, capacity);
        self.kill_replaced(|c| c.must_move, usize::MAX, floor, order, cx);
        if self.replaces_abandoned(app) {
            self.kill_replaced(is_abandoned, usize::MAX, min_healthy, order, cx);
        }
        // No canaries are launched during a pause, or without a deployment.
        if self.is_paused() || self.action.is_none() {
            return;
        }
        // Kill old tasks if the canaries would otherwise exceed the upgrade strategy's capacity.
        let is_staying = self.staying_task_filter(app);
        let slots = capacity - self.new_version_target();
        let excess = self.tasks.count(is_staying).saturating_sub(slots);
        self.kill_replaced(is_staying, excess, min_healthy, order, cx);
    }

    /// Kills surplus tasks while a rolling update waits for approval, for example after a
    /// scale-down. First the old and the new version are each reduced to at most the wanted number
    /// of tasks. If there are still too many in total, tasks of the new version are killed, so that
    /// its share does not rise.
    fn kill_surplus_until_approval(&mut self, app: &App, min_healthy: usize, cx: &mut Context<'_>) {
        let wanted = self.wanted();
        assert!(cx.shared.is_reconciled, "task states must be current");
        // The outdated tasks that keep running until the approval.
        let is_staying = self.staying_task_filter(app);
        let order = app.kill_selection;
        let old_surplus = self.tasks.count(is_staying).saturating_sub(wanted);
        self.kill_some(old_surplus, is_staying, order, KillCause::Scaled, cx);
        let new_surplus = self.tasks.count(is_new).saturating_sub(wanted);
        self.kill_some(new_surplus, is_new, order, KillCause::Scaled, cx);
        let limit = if self.action.is_none() {
            wanted
        } else if self.is_paused() {
            app.upgrade.capacity(wanted).max(min_healthy + 1)
        } else {
            // The canaries stay. `kill_replaced_until_approval` removes old tasks for them.
            return;
        };
        // If both versions together exceed the limit, remove new tasks: first those that are not
        // ready, then ready ones as long as `wanted` tasks stay ready.
        let is_counted = |c: Class| is_new(c) || is_staying(c);
        let is_ready = |c: Class| c.condition == Condition::Ready;
        let mut surplus = self.tasks.count(is_counted).saturating_sub(limit);
        surplus -= self.kill_some(
            surplus,
            |c| is_new(c) && !is_ready(c),
            order,
            KillCause::Scaled,
            cx,
        );
        let ready = self.tasks.count(|c| is_counted(c) && is_ready(c));
        let spare = ready.saturating_sub(wanted);
        self.kill_some(surplus.min(spare), is_new, order, KillCause::Scaled, cx);
    }

    /// Decides what to launch while a rolling update waits for approval. Sets `self.missing` to the
    /// number of tasks, and `self.is_refilling` if they replace lost tasks of the previous version.
    /// Otherwise they are canaries of the new version. Lost tasks normally come first.
    ///
    /// The previous version is the *fallback*: the last version that is known to work. An
    /// *abandoned* task is from a version in between, which was never approved.
    fn plan_launches_until_approval(&mut self, app: &App, min_healthy: usize, now: Now) {
        let wanted = self.wanted();
        let capacity = app.upgrade.capacity(wanted);
        // The canaries, or more if the new version already has more tasks or volumes.
        let goal = self.new_version_target();
        let new = self.tasks.count(is_new);
        // Count the instances that the new version already provides. If the app has a fallback
        // version, only new tasks that are ready count.
        let covered = match self.fallback() {
            Some(_) => self.new_ready_count(),
            None => new,
        };
        // The previous version provides the instances that the new one does not cover.
        let old_goal = wanted.saturating_sub(covered).min(capacity - goal);
        let lost = old_goal.saturating_sub(self.tasks.count(self.staying_task_filter(app)));
        let taken = self.tasks.count(|c| c.condition != Condition::Inactive);
        let slots = self.task_limit(min_healthy, capacity).saturating_sub(taken);
        let missing_canaries = goal.saturating_sub(new);
        // Compute how many lost tasks of the old version can be replaced. Idle volumes that the new
        // version has already used do not count, because the old version may not use them.
        let mut slots_for_lost = slots.saturating_sub(self.upgraded_idle_count());
        // Set slots aside for the missing canaries. Abandoned tasks stay until their replacements
        // are ready. If the replacements never become ready, they and the abandoned tasks would use
        // up the slots that the canaries need.
        let reserves_slots = self.replaces_abandoned(app) && self.tasks.count(is_abandoned) > 0;
        if reserves_slots {
            slots_for_lost = slots_for_lost.saturating_sub(missing_canaries);
        }
        let canaries_need_all_slots = reserves_slots && slots_for_lost == 0;
        // While the previous version is in backoff, launch the missing canaries instead of
        // replacing that version's lost tasks. Otherwise a previous version that crashes
        // immediately would take every launch.
        let can_launch_canary = missing_canaries.min(slots) > 0 && !self.is_paused();
        let yields_to_canaries = can_launch_canary && self.is_previous_delayed(now);

        self.is_refilling = lost > 0 && !canaries_need_all_slots && !yields_to_canaries;
        self.missing = if self.is_refilling {
            lost.min(slots_for_lost)
        } else {
            missing_canaries.min(slots)
        };
    }

    /// Returns how many tasks may exist while a rolling update waits for approval: normally
    /// `capacity`. If that equals `min_healthy` and no task is about to stop or become ready, no
    /// task could be replaced, so one more is allowed. Starting tasks of the old version do not
    /// count as about to become ready, because they may never be.
    ///
    /// The caller subtracts the existing tasks from the result, to see how many it may launch.
    fn task_limit(&self, min_healthy: usize, capacity: usize) -> usize {
        // A pending task will free a slot or become ready without any further launch.
        let is_pending = |c: Class| match c.condition {
            Condition::Ending => true,
            condition => is_new(c) && condition != Condition::Ready,
        };
        let is_stuck = min_healthy == capacity && self.tasks.count(is_pending) == 0;
        if is_stuck { capacity + 1 } else { capacity }
    }
}
