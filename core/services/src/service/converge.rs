//! Decides which tasks are killed and how many are launched.
//!
//! Tasks are *old* if they are to be replaced, and *kept* otherwise. With `n` instances:
//!
//! - A ready old task is killed only while more than `min_healthy(n)` tasks are ready. A new task
//!   may count as ready only after its [minimum uptime](super::uptime).
//! - A task is launched only while fewer than `capacity(n)` tasks exist. A task exists until it has
//!   stopped, not until its kill is sent.
//! - If both limits are equal, no task could be replaced, so one more task may exist. An app with
//!   persistent volumes or an [identity](super::identity) allows one fewer ready task instead.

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
    /// Compares the app's tasks with its active definition, and acts on the difference: kills
    /// surplus and old tasks, and queues the app for offers if tasks are missing. Runs after every
    /// change to the app. Returns true if a deployment waits for an action of this app, and that
    /// action is now finished.
    pub fn converge(&mut self, cx: &mut Context<'_>) -> bool {
        let Some(active) = self.active.clone() else {
            // The app was removed, so kill all its tasks.
            let is_alive = |class: Class| class.condition != Condition::Ending;
            let order = KillSelection::default();
            self.kill_some(usize::MAX, is_alive, order, KillCause::Removed, cx);
            self.missing = 0;
            self.dequeue(cx.shared);
            return self.action.is_some() && self.tasks.all().is_empty();
        };
        // Update the records of secrets, and request a restart if tasks have an outdated value.
        self.record_secret_versions(false, cx);
        self.review_secrets(cx);
        if self.has_old_secret(&cx.shared.secrets) {
            cx.shared.with_old_secrets.insert(self.id.clone());
        }
        // Only a rolling update that waits for approval sets this flag again, to launch from the
        // previous version.
        self.is_refilling = false;
        let app = &*active.app;
        let is_finished = if app.every_agent && app.instances > 0 {
            self.converge_every_agent(app, cx)
        } else if app.naming.has_identity {
            self.converge_numbers(cx);
            let is_finished = self.converge_instances(app, cx);
            self.missing = self.missing.min(self.free_number_count());
            is_finished
        } else {
            self.converge_instances(app, cx)
        };
        self.update_queue(&self.refill_version().cloned().unwrap_or(active), cx);
        self.action.is_some() && is_finished && !self.is_paused()
    }

    /// Returns a filter for the tasks that are to be replaced: those that must move, and outdated
    /// ones during a rolling update.
    pub(super) fn old_task_filter(&self) -> impl Fn(Class) -> bool + Copy + use<> {
        let is_restart = self.action() == Some(ActionKind::Restart);
        move |class| class.must_move || (class.is_outdated && is_restart)
    }

    /// Converges an app that has a number of instances, as opposed to one task on every agent.
    /// Kills surplus and old tasks within the upgrade strategy, and sets `self.missing` to the
    /// number of tasks to launch now. Returns whether enough tasks are ready, and none remains to
    /// be stopped.
    ///
    /// A task is *old* if it is to be replaced, and *kept* otherwise.
    fn converge_instances(&mut self, app: &App, cx: &mut Context<'_>) -> bool {
        let wanted = self.wanted();
        // If the app has enough tasks, its idle volumes are surplus. Mark them before any task is
        // killed. Skip a suspended app, so that it resumes on a volume that was restored meanwhile.
        if self.reservations.idle().len() > 0
            && self.tasks.count(Class::is_instance) >= wanted.max(1)
        {
            self.stop_idle_reservations(cx);
        }
        let is_old = self.old_task_filter();
        let limits = UpgradeLimits::of(app, wanted);
        let capacity = limits.capacity;
        let mut min_healthy = limits.min_healthy;
        if self.awaits_approval() {
            // The rolling update is paused or waits for a promotion, so it cannot finish yet.
            self.converge_until_approval(app, min_healthy, cx);
            return false;
        }
        let is_restart = self.action() == Some(ActionKind::Restart);
        if !is_restart {
            min_healthy = self.min_ready_during_moves(min_healthy, capacity);
        }
        let is_kept = |class: Class| class.is_instance() && !is_old(class);
        // Kill nothing until reconciliation has shown which tasks still run.
        if cx.shared.is_reconciled {
            let surplus = self.tasks.count(is_kept).saturating_sub(wanted);
            self.kill_surplus(surplus, is_kept, app, cx);
            self.kill_old(min_healthy, app.kill_selection, cx);
        }
        let kept = self.tasks.count(is_kept);
        let old = self.tasks.count(|c| c.is_instance() && is_old(c));
        let ending = self.awaited_ends();
        let pending = self
            .tasks
            .count(|c| is_kept(c) && c.condition != Condition::Ready);
        // A paused deployment does not scale up beyond the previous number of instances.
        let goal = self
            .instance_limit_while_paused()
            .map_or(wanted, |limit| limit.min(wanted));
        self.missing = goal.saturating_sub(kept);
        // While tasks are replaced, or if a task must not overlap with its predecessor, stopping
        // tasks count against the capacity too.
        if is_restart || old > 0 || app.is_resident() || app.is_single_instance() {
            let is_stuck = old > 0 && ending + pending == 0 && kept + old >= capacity;
            let limit = if is_stuck && limits.allows_one_more {
                // No task is about to stop or become ready, so only an extra task makes progress.
                capacity + 1
            } else {
                capacity
            };
            self.missing = self.missing.min(limit.saturating_sub(kept + old + ending));
        }
        // Count ready tasks that are only waiting to be moved to another agent, so that they do not
        // delay the deployment.
        let is_moving = |class: Class| class.must_move && !(class.is_outdated && is_restart);
        let moving = self
            .tasks
            .count(|c| is_moving(c) && c.condition == Condition::Ready);
        let is_unwanted = |c: Class| c.is_instance() && c.is_outdated && is_restart;
        let has_enough_ready = kept - pending + moving >= wanted;
        let has_leftovers = kept > wanted || ending > 0 || self.tasks.count(is_unwanted) > 0;
        has_enough_ready && !has_leftovers
    }

    /// The number of stopping tasks for which a deployment waits.
    fn awaited_ends(&self) -> usize {
        let is_ending = |class: Class| class.condition == Condition::Ending;
        if !self.has_identity() {
            return self.tasks.count(is_ending);
        }
        let ending = self.tasks.members(is_ending);
        ending
            .filter(|task| !self.holds_number_in_absence(task))
            .count()
    }

    /// Returns how many tasks must stay ready while tasks are replaced: normally `min_healthy`. A
    /// move to another agent that a user requested is not urgent, so during such a move all
    /// instances stay ready, provided that `capacity` allows an extra task.
    pub(super) fn min_ready_during_moves(&self, min_healthy: usize, capacity: usize) -> usize {
        if !self.moves.is_empty() && capacity > self.wanted() {
            self.wanted()
        } else {
            min_healthy
        }
    }

    /// Kills tasks that are to be replaced, as long as `min_healthy` tasks remain. Does nothing
    /// while a rolling update waits for approval.
    ///
    /// This is the step of a rolling update, or of a move to another agent, that frees capacity for
    /// the replacements. `order` selects whether the oldest or the youngest tasks go first.
    pub(super) fn kill_old(
        &mut self,
        min_healthy: usize,
        order: KillSelection,
        cx: &mut Context<'_>,
    ) {
        if !self.awaits_approval() {
            self.kill_replaced(self.old_task_filter(), usize::MAX, min_healthy, order, cx);
        }
    }

    /// Kills up to `limit` of the tasks that `is_old` accepts, as long as `min_healthy` tasks
    /// remain. Tasks that are not running go first, then those that are not ready, then ready ones.
    ///
    /// This frees capacity for replacements during a rolling update or a move, without taking the
    /// app below its minimum of ready tasks.
    pub(super) fn kill_replaced(
        &mut self,
        is_old: impl Fn(Class) -> bool + Copy,
        mut limit: usize,
        min_healthy: usize,
        order: KillSelection,
        cx: &mut Context<'_>,
    ) {
        // Kill nothing while a replacement could not start: a secret or its data is missing, or a
        // reservation has yet to grow.
        if !self.can_start(cx.shared) || !self.undersized_reservations().is_empty() {
            return;
        }
        let cause = KillCause::Replaced;
        let is_not_running =
            |c: Class| c.condition > Condition::Ending && c.condition < Condition::Running;
        limit -= self.kill_some(limit, |c| is_old(c) && is_not_running(c), order, cause, cx);
        limit -= self.kill_without_quorum(is_old, limit, cx);
        // An old task that is not healthy may still handle some requests, so it is kept until a new
        // one is ready in its place.
        let is_failing = |c: Class| is_old(c) && c.condition == Condition::Running;
        let ready = self.tasks.count(|c| c.condition == Condition::Ready);
        let spare = (ready + self.tasks.count(is_failing)).saturating_sub(min_healthy);
        limit -= self.kill_some(spare.min(limit), is_failing, order, cause, cx);
        let spare = ready.saturating_sub(min_healthy);
        self.kill_some(
            spare.min(limit),
            |c| is_old(c) && c.condition == Condition::Ready,
            order,
            cause,
            cx,
        );
    }

    /// Kills up to `count` of the tasks that `filter` accepts, least useful first, within the
    /// step's budget. Returns how many it killed.
    ///
    /// A task is less useful the further it is from being ready, and `order` breaks ties by age.
    /// With an identity, the highest number goes first instead. The budget limits the launches and
    /// kills of one scheduler step, so that the step stays small.
    pub(super) fn kill_some(
        &mut self,
        count: usize,
        filter: impl Fn(Class) -> bool,
        order: KillSelection,
        cause: KillCause,
        cx: &mut Context<'_>,
    ) -> usize {
        let count = count.min(*cx.budget);
        for killed in 0..count {
            let victim = if self.has_identity() {
                self.numbered_victim(&filter)
            } else {
                self.tasks.victim(&filter, order)
            };
            let Some(task_id) = victim else {
                return killed;
            };
            self.kill(&task_id, cause, cx);
        }
        count
    }

    /// Scales down by `count` tasks, least useful first. Among equally useful tasks, it keeps
    /// `GROUP_BY` groups balanced, and then follows the app's kill selection.
    ///
    /// Only tasks that `filter` accepts are killed. A task is less useful the further it is from
    /// being ready.
    fn kill_surplus(
        &mut self,
        count: usize,
        filter: impl Fn(Class) -> bool,
        app: &App,
        cx: &mut Context<'_>,
    ) {
        let order = app.kill_selection;
        // Without `GROUP_BY`, take the fast path that does not iterate over all tasks.
        if !app
            .constraints
            .iter()
            .any(|constraint| constraint.operator == Operator::GroupBy)
        {
            self.kill_some(count, filter, order, KillCause::Scaled, cx);
            return;
        }
        let mut left = count.min(*cx.budget);
        while left > 0 {
            let victims = self.most_crowded(left, &filter, order);
            if victims.is_empty() {
                return;
            }
            left -= victims.len();
            for task_id in victims {
                self.kill(&task_id, KillCause::Scaled, cx);
            }
        }
    }

    /// Chooses up to `count` tasks to kill in a scale-down, so that the groups of the app's
    /// `GROUP_BY` constraints (such as racks) stay balanced. The candidates are the tasks of the
    /// least useful class that `filter` accepts. Each choice comes from the group that has the most
    /// instances left, and `order` breaks ties.
    fn most_crowded(
        &self,
        count: usize,
        filter: impl Fn(Class) -> bool,
        order: KillSelection,
    ) -> Vec<TaskId> {
        let Some(active) = &self.active else {
            return Vec::new();
        };
        let Some(members) = self.tasks.least_useful(filter) else {
            return Vec::new();
        };
        // Count the app's instances for each value of its `GROUP_BY` fields, to find the most
        // crowded values.
        let mut census = empty_census(&active.app);
        let all = self.tasks.all().values();
        for task in all.filter(|task| Class::of(task).is_instance()) {
            census.add(&task.agent);
        }
        let members = members.iter().filter_map(|(_, id)| self.tasks.get(id));
        let mut tasks: Vec<&Arc<Task>> = members.collect();
        // Order the candidates so that the one to kill first is last.
        if order == KillSelection::OldestFirst {
            tasks.reverse();
        }
        // Tasks with the same values in all `GROUP_BY` fields are equally crowded, so they form one
        // heap entry. The last index in each list is the next task to kill.
        let constraints = active.app.constraints.iter();
        let groupings: Vec<_> = constraints
            .filter(|c| c.operator == Operator::GroupBy)
            .collect();
        let mut groups: BTreeMap<Vec<Option<&str>>, Vec<usize>> = BTreeMap::new();
        for (rank, task) in tasks.iter().enumerate() {
            let values = groupings
                .iter()
                .map(|constraint| task.agent.field(&constraint.field));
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
        while victims.len() < count
            && let Some((crowding, rank, rest)) = heap.pop()
        {
            let task = tasks[rank];
            // Recompute the crowding of this entry, because the victims chosen so far may have
            // lowered it. Crowding never rises, so it is enough to correct an entry when it reaches
            // the top of the heap.
            let current = census.crowding(&task.agent);
            if current < crowding {
                heap.push((current, rank, rest));
            } else {
                census.remove(&task.agent);
                victims.push(task.id.clone());
                heap.extend(entry(rest, &census));
            }
        }
        victims
    }
}
