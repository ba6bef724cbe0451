//! Carries out the kills that [`next_step`] decides, and records how many tasks are to be launched.
//!
//! Tasks are *old* if they are to be replaced, and *kept* otherwise. A new task may count as ready
//! only after its [minimum uptime](super::uptime).

use super::held::{group_on_hold, is_new};
use super::mounts::is_absent_writer;
use super::tasks::{Class, Condition, empty_census};
use super::{Context, Service};
use crate::api::{ActionKind, KillCause, Task};
use crate::definition::{App, KillSelection, UnreachableStrategy};
use crate::placement::UpgradeLimits;
use crate::placement::step::{Counts, Group, Limits, Reason, Step, Tally, next_step};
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
            // An earlier kill may wait for load balancers, which no longer see its task.
            for task_id in self.tasks.all().keys() {
                cx.shared.skip_load_balancers(task_id, cx.now);
            }
            self.missing = 0;
            self.freed.clear();
            self.dequeue(cx.shared);
            let mut tasks = self.tasks.all().values();
            return self.action.is_some() && tasks.all(|task| is_absent_writer(task));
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
        self.stop_if_held(cx);
        self.stop_for_step(cx);
        let app = &*active.app;
        let is_finished = if app.is_step() {
            self.converge_step(cx)
        } else if app.every_agent && app.instances > 0 {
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
        let is_restart = self.action() == Some(ActionKind::Restart);
        let is_rolling = is_restart && !self.is_paused();
        if is_rolling && app.has_mounts() && cx.shared.is_reconciled && self.can_replace(cx) {
            self.stop_previous_writers(app, cx);
        }
        let mut limits = Limits {
            wanted,
            upgrade: UpgradeLimits::of(app, wanted),
            is_updating: is_restart,
            has_moves: !self.moves.is_empty(),
            waits_for_ends: app.is_resident()
                || app.is_single_instance()
                || app.writes_without_overlap(),
            hold: self.approval_hold(cx.now),
            ..Limits::default()
        };
        if limits.hold.is_none() {
            limits.paused_at = self.instance_limit_while_paused();
        }
        match self.kill_within(limits, app.kill_selection, cx) {
            Step::Launch(count) => self.missing = count,
            Step::Refill(_) if is_rolling && self.cannot_refill(app, cx.shared) => {
                self.missing = self.canaries().saturating_sub(self.tasks.count(is_new));
            }
            Step::Refill(_) if self.needs_new_writer(app) => self.missing = 1,
            Step::Refill(count) => {
                self.missing = count;
                self.is_refilling = true;
            }
            Step::Kill(..) => unreachable!("all kills were carried out"),
        }
        if app.unreachable == UnreachableStrategy::Disabled {
            self.missing = self.missing.saturating_sub(self.unhealthy_ends(&limits));
        }
        if limits.hold.is_some() {
            // The rolling update is paused or waits for a promotion, so it cannot finish yet.
            return false;
        }
        let is_old = self.old_task_filter();
        let is_kept = |class: Class| class.is_instance() && !is_old(class);
        let kept_ready = self
            .tasks
            .count(|c| is_kept(c) && c.condition == Condition::Ready);
        // Count ready tasks that are only waiting to be moved to another agent, so that they do not
        // delay the deployment.
        let is_moving = |class: Class| class.must_move && !(class.is_outdated && is_restart);
        let moving = self
            .tasks
            .count(|c| is_moving(c) && c.condition == Condition::Ready);
        let is_unwanted = |c: Class| c.is_instance() && c.is_outdated && is_restart;
        let has_enough_ready = kept_ready + moving >= wanted;
        let has_leftovers = self.tasks.count(is_kept) > wanted
            || self.awaited_ends() > 0
            || self.tasks.count(is_unwanted) > 0;
        has_enough_ready && !has_leftovers
    }

    /// The number of tasks that were killed for failing the leader's probes, and have not ended.
    /// Their host may only be cut off, so they may still run.
    ///
    /// Leaves out the tasks that already count against the capacity in `limits`. Counted twice,
    /// such a task would also block the restart of another instance.
    fn unhealthy_ends(&self, limits: &Limits) -> usize {
        let awaits_ends = limits.waits_for_ends && limits.upgrade.capacity <= limits.wanted;
        let ending = self
            .tasks
            .members(|class| class.condition == Condition::Ending);
        ending
            .filter(|task| task.kill == Some(KillCause::Unhealthy))
            .filter(|task| !awaits_ends || is_absent_writer(task))
            .count()
    }

    /// The number of stopping tasks for which a deployment waits.
    fn awaited_ends(&self) -> usize {
        let is_ending = |class: Class| class.condition == Condition::Ending;
        if !self.has_identity() && !self.has_mounts() {
            return self.tasks.count(is_ending);
        }
        let ending = self.tasks.members(is_ending);
        ending
            .filter(|task| !self.holds_number_in_absence(task) && !is_absent_writer(task))
            .count()
    }

    /// Kills tasks that are to be replaced, as long as `min_healthy` tasks remain. Does nothing
    /// while a rolling update waits for approval. `order` selects whether the oldest or the
    /// youngest tasks go first.
    pub(super) fn kill_old(
        &mut self,
        min_healthy: usize,
        order: KillSelection,
        cx: &mut Context<'_>,
    ) {
        if self.awaits_approval() {
            return;
        }
        let limits = Limits {
            // No task is surplus.
            wanted: usize::MAX,
            upgrade: UpgradeLimits {
                min_healthy,
                ..UpgradeLimits::default()
            },
            ..Limits::default()
        };
        self.kill_within(limits, order, cx);
    }

    /// Kills tasks until the next step is a launch, and returns that step. Sets the permissions to
    /// kill in `limits` itself.
    fn kill_within(
        &mut self,
        mut limits: Limits,
        order: KillSelection,
        cx: &mut Context<'_>,
    ) -> Step {
        let is_held = limits.hold.is_some();
        let group_of = self.task_groups(is_held);
        let mut quorum_checked = Vec::new();
        loop {
            // Kill nothing until reconciliation has shown which tasks still run.
            let may_kill = cx.shared.is_reconciled && *cx.budget > 0;
            limits.may_scale_down = may_kill;
            limits.may_replace = may_kill && self.can_replace(cx);
            let counts = self.step_counts(is_held, &quorum_checked);
            let step = next_step(&counts, &limits);
            let Step::Kill(count, group, reason) = step else {
                return step;
            };
            let filter = |class: Class| group_of(class) == Some(group);
            match reason {
                Reason::Surplus if is_held => {
                    self.kill_some(count, filter, order, KillCause::Scaled, cx);
                }
                Reason::Surplus => self.kill_surplus(count, filter, order, cx),
                Reason::Replaced => {
                    self.kill_some(count, filter, order, KillCause::Replaced, cx);
                }
                Reason::NoQuorum => {
                    self.kill_without_quorum(filter, count, cx);
                    quorum_checked.push(group);
                }
            }
        }
    }

    /// Whether a replacement could start. It cannot while a secret or its data is missing, or while
    /// a reservation has yet to grow. Other writers of its named volumes do not count, because two
    /// apps that exchange their volumes would wait for each other.
    fn can_replace(&self, cx: &Context<'_>) -> bool {
        let named = &cx.shared.named;
        let mut active = self.active.iter();
        self.has_prerequisites(cx.shared)
            && active.all(|active| named.check_volumes(&active.app).is_ok())
            && self.undersized_reservations().is_empty()
    }

    /// Returns a function that assigns tasks to groups. Tasks that are being killed have no group,
    /// and neither have inactive tasks that are not to be replaced now.
    fn task_groups(&self, is_held: bool) -> impl Fn(Class) -> Option<Group> + Copy + use<> {
        let is_old = self.old_task_filter();
        let replaces_abandoned = is_held && self.replaces_abandoned();
        move |class| {
            if class.condition == Condition::Ending {
                None
            } else if is_held {
                group_on_hold(class, replaces_abandoned)
            } else if is_old(class) {
                Some(Group::Old)
            } else {
                class.is_instance().then_some(Group::Kept)
            }
        }
    }

    /// Counts the tasks for [`next_step`]. `quorum_checked` has the groups whose tasks without a
    /// quorum were just killed.
    fn step_counts(&self, is_held: bool, quorum_checked: &[Group]) -> Counts {
        let group_of = self.task_groups(is_held);
        let tally = |group: Group| {
            let count = |least: Condition, most: Condition| {
                let is_in_range = |class: Class| (least..=most).contains(&class.condition);
                self.tasks
                    .count(|c| is_in_range(c) && group_of(c) == Some(group))
            };
            Tally {
                inactive: count(Condition::Inactive, Condition::Inactive),
                not_running: count(Condition::Unreachable, Condition::Starting),
                running: count(Condition::Running, Condition::Running),
                ready: count(Condition::Ready, Condition::Ready),
                may_lack_quorum: self.has_identity() && !quorum_checked.contains(&group),
            }
        };
        let mut counts = Counts {
            kept: tally(Group::Kept),
            old: tally(Group::Old),
            ..Counts::default()
        };
        if is_held {
            counts.moving = tally(Group::Moving);
            counts.abandoned = tally(Group::Abandoned);
            counts.ending = self.tasks.count(|c| c.condition == Condition::Ending);
            counts.upgraded_volumes = self.upgraded_idle_count();
            counts.ending_upgraded = self.upgraded_ending_count();
        } else {
            counts.ending = self.awaited_ends();
        }
        counts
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
    /// `GROUP_BY` groups balanced, and then follows `order`.
    ///
    /// Only tasks that `filter` accepts are killed. A task is less useful the further it is from
    /// being ready.
    fn kill_surplus(
        &mut self,
        count: usize,
        filter: impl Fn(Class) -> bool,
        order: KillSelection,
        cx: &mut Context<'_>,
    ) {
        let mut constraints = self.active.iter().flat_map(|one| &one.app.constraints);
        // Without `GROUP_BY`, take the fast path that does not iterate over all tasks.
        if !constraints.any(|constraint| constraint.operator == Operator::GroupBy) {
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
