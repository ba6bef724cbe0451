//! Decides which tasks are killed and how many are launched.
//!
//! Tasks are *old* if they are to be replaced, and *kept* otherwise. With `n` instances:
//!
//! - An old task that serves is killed only while more than `min_healthy(n)` tasks serve.
//!   A new task may serve only after its [minimum uptime](super::uptime).
//! - A task is launched only while fewer than `capacity(n)` tasks exist. A task exists until it has
//!   ended, not until its kill is sent.
//! - If both limits are equal, nothing could move. Then one more task may exist. An app with
//!   persistent volumes has one fewer serving instead.

use super::tasks::{Class, Condition, empty_census};
use super::{Context, Service};
use crate::api::{ActionKind, KillCause, Task};
use crate::definition::{App, KillSelection};
use crate::placement::UpgradeLimits;
use alloc::collections::{BTreeMap, BinaryHeap};
use alloc::sync::Arc;
use alloc::vec::Vec;
use tepui_core::ids::TaskId;
use tepui_workload::{Census, Operator};

impl Service {
    /// Kills tasks, and updates the number of missing ones. Returns whether the action that a
    /// deployment waits for is finished.
    pub fn steer(&mut self, cx: &mut Context<'_>) -> bool {
        let Some(active) = self.active.clone() else {
            let is_alive = |class: Class| class.condition != Condition::Ending;
            let order = KillSelection::default();
            self.kill_some(usize::MAX, is_alive, (order, KillCause::Removed), cx);
            self.missing = 0;
            self.dequeue(cx.shared);
            return self.action.is_some() && self.tasks.all().is_empty();
        };
        self.note_secrets(false, cx);
        self.review_secrets(cx);
        if self.has_old_secret(&cx.shared.secrets) {
            cx.shared.with_old_secrets.insert(self.id.clone());
        }
        self.is_refilling = false;
        let app = &*active.app;
        let is_finished = if app.every_agent && app.instances > 0 {
            self.steer_every_agent(app, cx)
        } else {
            self.steer_instances(app, cx)
        };
        self.update_queue(&self.refill().cloned().unwrap_or(active), cx);
        self.action.is_some() && is_finished && !self.is_paused()
    }

    /// Tells for a class whether its tasks are to be replaced.
    pub(super) fn old(&self) -> impl Fn(Class) -> bool + Copy + use<> {
        let is_restart = self.action() == Some(ActionKind::Restart);
        move |class| class.must_move || (class.is_outdated && is_restart)
    }

    fn steer_instances(&mut self, app: &App, cx: &mut Context<'_>) -> bool {
        let wanted = self.wanted();
        let is_old = self.old();
        let limits = UpgradeLimits::of(app, wanted);
        let capacity = limits.capacity;
        let mut min_healthy = limits.min_healthy;
        if self.is_held() {
            self.steer_held(app, min_healthy, cx);
            return false;
        }
        let is_restart = self.action() == Some(ActionKind::Restart);
        if !is_restart {
            min_healthy = self.floor_of_moves(min_healthy, capacity);
        }
        let is_kept = |class: Class| class.is_instance() && !is_old(class);
        if cx.shared.is_informed {
            let surplus = self.tasks.count(is_kept).saturating_sub(wanted);
            self.kill_surplus(surplus, is_kept, app, cx);
            self.kill_old(min_healthy, app.kill_selection, cx);
        }
        let kept = self.tasks.count(is_kept);
        let old = self.tasks.count(|c| c.is_instance() && is_old(c));
        let ending = self.tasks.count(|c| c.condition == Condition::Ending);
        let pending = (self.tasks).count(|c| is_kept(c) && c.condition != Condition::Serving);
        let goal = self.paused_at().map_or(wanted, |most| most.min(wanted));
        self.missing = goal.saturating_sub(kept);
        if is_restart || old > 0 || app.is_resident() || app.is_single_instance() {
            let is_stuck = old > 0 && ending + pending == 0 && kept + old >= capacity;
            let limit = capacity + usize::from(is_stuck && limits.allows_one_more);
            self.missing = self.missing.min(limit.saturating_sub(kept + old + ending));
        }
        // A task that only waits to leave its agent does not hold a deployment up.
        let is_moving = |class: Class| class.must_move && !(class.is_outdated && is_restart);
        let moving = (self.tasks).count(|c| is_moving(c) && c.condition == Condition::Serving);
        let is_unwanted = |c: Class| c.is_instance() && c.is_outdated && is_restart;
        kept - pending + moving >= wanted
            && kept <= wanted
            && ending + self.tasks.count(is_unwanted) == 0
    }

    /// How many tasks must serve while some are moved. A move is not urgent, so it starts first
    /// wherever the strategy has room for that.
    pub(super) fn floor_of_moves(&self, min_healthy: usize, capacity: usize) -> usize {
        match !self.moves.is_empty() && capacity > self.wanted() {
            true => self.wanted(),
            false => min_healthy,
        }
    }

    /// Kills old tasks, as far as `min_healthy` others remain.
    pub(super) fn kill_old(
        &mut self,
        min_healthy: usize,
        order: KillSelection,
        cx: &mut Context<'_>,
    ) {
        if !self.is_held() {
            self.kill_replaced(self.old(), usize::MAX, (min_healthy, order), cx);
        }
    }

    /// Kills at most `most` tasks of some classes, as far as `min_healthy` others remain.
    pub(super) fn kill_replaced(
        &mut self,
        is_old: impl Fn(Class) -> bool + Copy,
        mut most: usize,
        (min_healthy, order): (usize, KillSelection),
        cx: &mut Context<'_>,
    ) {
        // No new task could take their place.
        if !self.can_start(cx.shared) || !self.too_small().is_empty() {
            return;
        }
        let how = (order, KillCause::Replaced);
        let is_idle =
            |c: Class| c.condition > Condition::Ending && c.condition < Condition::Running;
        most -= self.kill_some(most, |c| is_old(c) && is_idle(c), how, cx);
        // An old task that is not healthy may still answer some requests, so it is kept until a new
        // one serves in its place.
        let is_failing = |c: Class| is_old(c) && c.condition == Condition::Running;
        let serving = self.tasks.count(|c| c.condition == Condition::Serving);
        let spare = (serving + self.tasks.count(is_failing)).saturating_sub(min_healthy);
        most -= self.kill_some(spare.min(most), is_failing, how, cx);
        let spare = serving.saturating_sub(min_healthy);
        self.kill_some(
            spare.min(most),
            |c| is_old(c) && c.condition == Condition::Serving,
            how,
            cx,
        );
    }

    /// Kills up to `count` tasks of some classes, the least useful ones first. Returns how many.
    pub(super) fn kill_some(
        &mut self,
        count: usize,
        wanted: impl Fn(Class) -> bool,
        (order, cause): (KillSelection, KillCause),
        cx: &mut Context<'_>,
    ) -> usize {
        let count = count.min(*cx.budget);
        for killed in 0..count {
            let Some(task_id) = self.tasks.victim(&wanted, order) else {
                return killed;
            };
            self.kill(&task_id, cause, cx);
        }
        count
    }

    /// Kills `count` tasks, the least useful ones first. Among equal ones it keeps the groups of
    /// `GROUP_BY` even, and then follows the kill selection.
    fn kill_surplus(
        &mut self,
        count: usize,
        wanted: impl Fn(Class) -> bool,
        app: &App,
        cx: &mut Context<'_>,
    ) {
        let order = app.kill_selection;
        // Only the comparison of groups needs to visit all tasks.
        if !(app.constraints.iter()).any(|one| one.operator == Operator::GroupBy) {
            self.kill_some(count, wanted, (order, KillCause::Scaled), cx);
            return;
        }
        let mut left = count.min(*cx.budget);
        while left > 0 {
            let victims = self.most_crowded(left, &wanted, order);
            if victims.is_empty() {
                return;
            }
            left -= victims.len();
            for task_id in victims {
                self.kill(&task_id, KillCause::Scaled, cx);
            }
        }
    }

    /// Up to `count` tasks of the least useful class.
    fn most_crowded(
        &self,
        count: usize,
        wanted: impl Fn(Class) -> bool,
        order: KillSelection,
    ) -> Vec<TaskId> {
        let (Some(active), Some(members)) = (&self.active, self.tasks.least_useful(wanted)) else {
            return Vec::new();
        };
        let mut census = empty_census(&active.app);
        let all = self.tasks.all().values();
        for task in all.filter(|task| Class::of(task).is_instance()) {
            census.add(&task.agent);
        }
        let members = members.iter().filter_map(|(_, id)| self.tasks.get(id));
        let mut tasks: Vec<&Arc<Task>> = members.collect();
        if order == KillSelection::OldestFirst {
            tasks.reverse();
        }
        // Tasks with the same values of all `GROUP_BY` fields are equally crowded. Each list ends
        // with the rank of its next victim.
        let constraints = active.app.constraints.iter();
        let groupings: Vec<_> = constraints
            .filter(|c| c.operator == Operator::GroupBy)
            .collect();
        let mut groups: BTreeMap<Vec<Option<&str>>, Vec<usize>> = BTreeMap::new();
        for (rank, task) in tasks.iter().enumerate() {
            let values = groupings.iter().map(|one| task.agent.field(&one.field));
            groups.entry(values.collect()).or_default().push(rank);
        }
        let entry = |mut ranks: Vec<usize>, census: &Census| {
            let rank = ranks.pop()?;
            Some((census.crowding(&tasks[rank].agent), rank, ranks))
        };
        let entries = groups
            .into_values()
            .filter_map(|ranks| entry(ranks, &census));
        let mut heap: BinaryHeap<_> = entries.collect();
        let mut victims = Vec::new();
        while let Some((crowding, rank, rest)) = heap.pop().filter(|_| victims.len() < count) {
            let task = tasks[rank];
            // The crowding only falls, so an entry is corrected when it comes first.
            let present = census.crowding(&task.agent);
            if present < crowding {
                heap.push((present, rank, rest));
            } else {
                census.remove(&task.agent);
                victims.push(task.id.clone());
                heap.extend(entry(rest, &census));
            }
        }
        victims
    }
}
