//! Decides the next step of an app: how many tasks to kill, or how many to launch. The scheduler
//! and the previews both use [`next_step`].
//!
//! With `n` instances:
//!
//! - A ready old task is killed only while more than `min_healthy(n)` tasks are ready.
//! - A task is launched only while fewer than `capacity(n)` tasks exist. A task exists until it has
//!   stopped, not until its kill is sent.
//! - If both limits are equal, no task could be replaced, so one more task may exist. See
//!   [`UpgradeLimits`].
//! - While a rolling update is on [`Hold`], the new version gets no more tasks than its canaries.
//!   Other missing tasks start in the previous version.

use super::UpgradeLimits;

/// What is to become of a task.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Group {
    /// The task stays, unless the app has too many.
    Kept,
    /// The task is to be replaced. During a [`Hold`], it keeps running until the approval.
    Old,
    /// Only during a [`Hold`]: the task must move to another agent, and is replaced even so.
    Moving,
    /// Only during a [`Hold`]: the task's version was never approved, and it is replaced even so.
    Abandoned,
}

/// The tasks of one [`Group`] that are not being killed, by how useful they are.
#[derive(Clone, Copy, Debug, Default)]
pub struct Tally {
    /// Tasks that have been unreachable for so long that they no longer count as instances.
    pub inactive: usize,
    /// Tasks that are starting or unreachable.
    pub not_running: usize,
    /// Tasks that run, but are not ready.
    pub running: usize,
    /// Tasks that are ready.
    pub ready: usize,
    /// Whether some of the `running` tasks may be waiting for a quorum. See [`Reason::NoQuorum`].
    pub may_lack_quorum: bool,
}

/// The tasks of an app.
#[derive(Clone, Copy, Debug, Default)]
pub struct Counts {
    /// See [`Group::Kept`].
    pub kept: Tally,
    /// See [`Group::Old`].
    pub old: Tally,
    /// See [`Group::Moving`].
    pub moving: Tally,
    /// See [`Group::Abandoned`].
    pub abandoned: Tally,
    /// Tasks that are being killed, and still count against the capacity.
    pub ending: usize,
    /// Only during a [`Hold`]: idle volumes that the new version has used. It may have changed
    /// their data, so they do not go back to the previous version.
    pub upgraded_volumes: usize,
    /// Only during a [`Hold`]: how many of the ending tasks will leave such a volume.
    pub ending_upgraded: usize,
}

/// What an app wants, and what it may do now.
#[derive(Clone, Copy, Debug, Default)]
pub struct Limits {
    /// The desired number of instances.
    pub wanted: usize,
    /// The limits of the upgrade strategy for `wanted` instances.
    pub upgrade: UpgradeLimits,
    /// Whether a rolling update is in progress.
    pub is_updating: bool,
    /// Whether a user has requested to move tasks.
    pub has_moves: bool,
    /// Whether stopping tasks count against the capacity even if no task is being replaced.
    pub waits_for_ends: bool,
    /// The number of instances beyond which a paused deployment does not scale up.
    pub paused_at: Option<usize>,
    /// Set while the rolling update waits for approval.
    pub hold: Option<Hold>,
    /// Whether surplus tasks may be killed now.
    pub may_scale_down: bool,
    /// Whether tasks may be killed now in order to replace them.
    pub may_replace: bool,
}

/// A rolling update that waits for approval: it is paused, waits for the promotion of its canaries,
/// or lost its deployment in one of these states.
#[derive(Clone, Copy, Debug)]
pub struct Hold {
    /// How many tasks of the new version are tried before the promotion.
    pub canaries: usize,
    /// Whether the deployment is paused.
    pub is_paused: bool,
    /// Whether the deployment still exists.
    pub has_deployment: bool,
    /// Whether there is a previous version that is known to work.
    pub has_fallback: bool,
    /// Whether canaries start before the missing tasks of the previous version. Set while that
    /// version is in backoff: if it crashes immediately, it would otherwise take every launch.
    pub prefers_canaries: bool,
}

/// Why tasks are killed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reason {
    /// The app has too many tasks.
    Surplus,
    /// The tasks are replaced.
    Replaced,
    /// The tasks are replaced regardless of the minimum, because they wait for a quorum that a
    /// single new task could not form either. The count is only a limit: the caller decides which
    /// running tasks these are, and then clears [`Tally::may_lack_quorum`].
    NoQuorum,
}

/// What to do next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// Kill this many tasks of the group, at least one, and the least useful first. Then count
    /// again, and ask for the next step.
    Kill(usize, Group, Reason),
    /// Nothing is to be killed now. Launch this many tasks of the active version, possibly none.
    Launch(usize),
    /// Like [`Step::Launch`], but of the previous version, whose tasks were lost during a [`Hold`].
    Refill(usize),
}

/// Decides what an app with these tasks does next.
#[must_use]
pub fn next_step(counts: &Counts, limits: &Limits) -> Step {
    let step = match &limits.hold {
        None => scale_down(counts, limits)
            .or_else(|| replace_old(counts, limits))
            .unwrap_or_else(|| launch(counts, limits)),
        Some(hold) => replace_on_hold(counts, limits, hold)
            .or_else(|| scale_down_on_hold(counts, limits, hold))
            .unwrap_or_else(|| launch_on_hold(counts, limits, hold)),
    };
    match (step, limits.paused_at) {
        (Step::Launch(count), Some(most)) => {
            Step::Launch(count.min(most.saturating_sub(counts.kept.instances())))
        }
        _ => step,
    }
}

impl Tally {
    /// A group whose tasks are all ready.
    #[must_use]
    pub fn all_ready(ready: usize) -> Tally {
        Tally {
            ready,
            ..Tally::default()
        }
    }

    fn pending(&self) -> usize {
        self.not_running + self.running
    }

    fn instances(&self) -> usize {
        self.pending() + self.ready
    }
}

impl Counts {
    fn of(&self, group: Group) -> &Tally {
        match group {
            Group::Kept => &self.kept,
            Group::Old => &self.old,
            Group::Moving => &self.moving,
            Group::Abandoned => &self.abandoned,
        }
    }

    fn ready(&self) -> usize {
        self.kept.ready + self.old.ready + self.moving.ready + self.abandoned.ready
    }

    /// The tasks that count against the capacity.
    fn existing(&self) -> usize {
        let staying = self.kept.instances() + self.old.instances();
        staying + self.moving.instances() + self.abandoned.instances() + self.ending
    }

    /// Whether a task is about to stop or to become ready, without any further launch. Starting
    /// tasks of the old version do not count, because they may never be ready.
    fn expects_progress(&self) -> bool {
        self.ending + self.kept.pending() > 0
    }
}

impl Limits {
    /// How many tasks must stay ready while tasks move. A move that a user requested is not urgent,
    /// so all instances stay ready, provided that the capacity allows an extra task.
    fn min_ready_during_moves(&self) -> usize {
        if self.has_moves && self.upgrade.capacity > self.wanted {
            self.wanted
        } else {
            self.upgrade.min_healthy
        }
    }
}

impl Hold {
    /// A deployment that waits for the promotion of this many canaries.
    #[must_use]
    pub fn for_canaries(canaries: usize) -> Hold {
        Hold {
            canaries,
            is_paused: false,
            has_deployment: true,
            has_fallback: true,
            prefers_canaries: false,
        }
    }

    /// How many tasks the new version should have: its canaries, or as many as it already has.
    fn new_version_target(&self, counts: &Counts, wanted: usize) -> usize {
        let canaries = if self.is_paused { 0 } else { self.canaries };
        let current = counts.kept.instances() + counts.upgraded_volumes;
        canaries.max(current).min(wanted)
    }
}

fn kill(count: usize, group: Group, reason: Reason) -> Option<Step> {
    (count > 0).then_some(Step::Kill(count, group, reason))
}

fn scale_down(counts: &Counts, limits: &Limits) -> Option<Step> {
    if !limits.may_scale_down {
        return None;
    }
    let surplus = counts.kept.instances().saturating_sub(limits.wanted);
    kill(surplus, Group::Kept, Reason::Surplus)
}

fn replace_old(counts: &Counts, limits: &Limits) -> Option<Step> {
    if !limits.may_replace {
        return None;
    }
    let min_ready = if limits.is_updating {
        limits.upgrade.min_healthy
    } else {
        limits.min_ready_during_moves()
    };
    replace(counts, Group::Old, usize::MAX, min_ready)
}

/// Kills up to `most` tasks of a group to free capacity for their replacements, as long as
/// `min_ready` tasks of the app remain ready.
fn replace(counts: &Counts, group: Group, most: usize, min_ready: usize) -> Option<Step> {
    let own = counts.of(group);
    let useless = own.inactive + own.not_running;
    if useless > 0 {
        return kill(useless.min(most), group, Reason::Replaced);
    }
    if own.may_lack_quorum && own.running > 0 {
        return kill(own.running.min(most), group, Reason::NoQuorum);
    }
    // A task that is not ready may still handle some requests, so it is kept until a new one is
    // ready in its place.
    let spare = (counts.ready() + own.running).saturating_sub(min_ready);
    kill(
        spare.min(own.instances()).min(most),
        group,
        Reason::Replaced,
    )
}

fn launch(counts: &Counts, limits: &Limits) -> Step {
    let missing = limits.wanted.saturating_sub(counts.kept.instances());
    let has_old = counts.old.instances() > 0;
    if !limits.is_updating && !has_old && !limits.waits_for_ends {
        return Step::Launch(missing);
    }
    let mut capacity = limits.upgrade.capacity;
    let is_stuck = has_old && !counts.expects_progress() && counts.existing() >= capacity;
    if is_stuck && limits.upgrade.allows_one_more {
        capacity += 1;
    }
    Step::Launch(missing.min(capacity.saturating_sub(counts.existing())))
}

/// Kills the tasks that are replaced even during a hold: those that must move, abandoned ones, and
/// as many old ones as the canaries need slots.
fn replace_on_hold(counts: &Counts, limits: &Limits, hold: &Hold) -> Option<Step> {
    if !limits.may_replace {
        return None;
    }
    let min_healthy = limits.upgrade.min_healthy;
    let mut in_the_way = 0;
    // No canaries are launched during a pause, or without a deployment.
    if hold.has_deployment && !hold.is_paused {
        let slots = limits.upgrade.capacity - hold.new_version_target(counts, limits.wanted);
        in_the_way = counts.old.instances().saturating_sub(slots);
    }
    replace(
        counts,
        Group::Moving,
        usize::MAX,
        limits.min_ready_during_moves(),
    )
    .or_else(|| replace(counts, Group::Abandoned, usize::MAX, min_healthy))
    .or_else(|| replace(counts, Group::Old, in_the_way, min_healthy))
}

/// First reduces the old and the new version each to the wanted number of tasks. If there are still
/// too many in total, kills tasks of the new version, so that its share does not rise.
fn scale_down_on_hold(counts: &Counts, limits: &Limits, hold: &Hold) -> Option<Step> {
    if !limits.may_scale_down {
        return None;
    }
    let Counts { kept, old, .. } = counts;
    let wanted = limits.wanted;
    if old.instances() > wanted {
        return kill(old.instances() - wanted, Group::Old, Reason::Surplus);
    }
    if kept.instances() > wanted {
        return scale_down(counts, limits);
    }
    let most = if !hold.has_deployment {
        wanted
    } else if hold.is_paused {
        limits.upgrade.capacity.max(limits.upgrade.min_healthy + 1)
    } else {
        // The canaries stay. `replace_on_hold` removes old tasks for them.
        return None;
    };
    let surplus = (kept.instances() + old.instances()).saturating_sub(most);
    // Ready tasks are killed only as long as `wanted` tasks stay ready.
    let spare_ready = (kept.ready + old.ready).saturating_sub(wanted);
    let spare = kept.pending() + spare_ready.min(kept.ready);
    kill(surplus.min(spare), Group::Kept, Reason::Surplus)
}

/// Chooses between the lost tasks of the previous version, which normally come first, and the
/// missing canaries.
fn launch_on_hold(counts: &Counts, limits: &Limits, hold: &Hold) -> Step {
    let target = hold.new_version_target(counts, limits.wanted);
    let missing_canaries = target.saturating_sub(counts.kept.instances());
    let slots = slots_on_hold(counts, limits.upgrade);
    // The replacement of an ending canary waits for its volume. On another volume, it would take a
    // second instance from the previous version.
    let startable = missing_canaries.saturating_sub(counts.ending_upgraded);
    let on_own_volumes = missing_canaries.min(counts.upgraded_volumes);
    let canaries = startable.max(on_own_volumes).min(slots);
    let lost = lost_on_hold(counts, limits, hold);
    if lost == 0 || (hold.prefers_canaries && !hold.is_paused && canaries > 0) {
        return Step::Launch(canaries);
    }
    let mut slots_for_lost = slots.saturating_sub(counts.upgraded_volumes);
    if counts.abandoned.instances() > 0 {
        // Abandoned tasks stay until their replacements are ready. If that never happens, both
        // together would use up the slots that the canaries need, so set those aside.
        slots_for_lost = slots_for_lost.saturating_sub(missing_canaries);
        if slots_for_lost == 0 {
            return Step::Launch(canaries);
        }
    }
    if slots_for_lost == 0 && on_own_volumes.min(slots) > 0 {
        // The lost tasks wait for ending ones, and cannot use the canaries' volumes.
        return Step::Launch(on_own_volumes.min(slots));
    }
    Step::Refill(lost.min(slots_for_lost))
}

/// How many more tasks may exist during a hold.
fn slots_on_hold(counts: &Counts, upgrade: UpgradeLimits) -> usize {
    let mut capacity = upgrade.capacity;
    if upgrade.min_healthy == capacity && !counts.expects_progress() {
        capacity += 1;
    }
    capacity.saturating_sub(counts.existing())
}

/// How many tasks the previous version lacks. It provides the instances that the new version does
/// not, within the capacity that the new version leaves.
fn lost_on_hold(counts: &Counts, limits: &Limits, hold: &Hold) -> usize {
    let provided_by_new = if hold.has_fallback {
        counts.kept.ready
    } else {
        counts.kept.instances()
    };
    let slots = limits.upgrade.capacity - hold.new_version_target(counts, limits.wanted);
    let goal = limits.wanted.saturating_sub(provided_by_new).min(slots);
    goal.saturating_sub(counts.old.instances())
}

#[cfg(test)]
mod tests;
