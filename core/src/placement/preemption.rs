//! Chooses the agents for a claim, and the tasks that must stop there.
//!
//! Parts go first where they were promised, then where they fit, and then where the fewest and
//! youngest victims make room for one more. Finding the smallest set is NP-hard, so the search is
//! greedy. It guarantees that no single victim could be spared. A [`Group`] counts as one victim.

mod search;

pub use search::{SITES_COMPARED, choose};

use crate::model::{Limits, TaskInfo};
use crate::resources::{Quantities, Resources, Role, Scalar};
use crate::time::Wall;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;

/// Tasks of one framework that have the same value of this label end together, as those of a gang.
pub const GROUP_LABEL: &str = "tepui.ends_together";

/// The longest grace period of a preempted task. A task chooses its own, and must not be able to
/// keep a service waiting for days.
pub const PREEMPTION_GRACE_MAX: Duration = Duration::from_secs(5 * 60);

/// The value of [`shortfall`] for one resource that is missing completely.
const WHOLE: i128 = 1 << 20;

/// What a claim needs, and what it may take.
#[derive(Clone, Debug, PartialEq)]
pub struct Need {
    /// The amounts of one part.
    pub amounts: Quantities,
    /// The number of parts.
    pub count: u32,
    /// The maximum number of parts on one site.
    pub per_agent_max: Option<u32>,
    /// Whether all parts must fit, or none is placed.
    pub together: bool,
    /// Victims are chosen only while fewer parts than this are placed.
    pub preempt_max: u32,
    /// How much of [`Site::available`] may be taken on all sites together.
    pub free_max: Limits,
    /// For each top-level role with a guarantee, how much may be taken from it: see [`slack`].
    pub slack: BTreeMap<Role, Limits>,
    /// No further site is examined once this many are in [`Choice::fruitless`].
    pub fruitless_max: usize,
}

impl Need {
    /// Creates a need for independent parts, without limits.
    #[must_use]
    pub const fn new(amounts: Quantities, count: u32) -> Need {
        Need {
            amounts,
            count,
            per_agent_max: None,
            together: false,
            preempt_max: u32::MAX,
            free_max: Limits::NONE,
            slack: BTreeMap::new(),
            fruitless_max: usize::MAX,
        }
    }
}

/// An agent that is suitable for the claim.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Site {
    /// What is free, offered or about to be free, and not promised to other claims.
    pub available: Quantities,
    /// At least what victims can free on the site.
    pub preemptible: Quantities,
    /// The number of parts that an earlier choice has placed here.
    pub kept: u32,
}

/// A task that may be stopped, or all tasks of a pod.
#[derive(Clone, Debug, PartialEq)]
pub struct Victim {
    /// The role in which the tasks run.
    pub role: Role,
    /// What becomes free.
    pub amounts: Quantities,
    /// The number of tasks that would be stopped. Zero if they are being stopped anyway.
    pub tasks: u32,
    /// When the oldest of the tasks started.
    pub started_at: Wall,
    /// The group that ends with this task. Its cost counts instead of the task's.
    pub group: Option<Group>,
}

impl Victim {
    /// What the victim's role loses on all agents.
    fn loss(&self) -> &Quantities {
        let group = self.group.as_ref();
        group.map_or(&self.amounts, |group| &group.amounts)
    }
}

/// Tasks of one role, on any agents, that all end if one of them is stopped.
#[derive(Clone, Debug, PartialEq)]
pub struct Group {
    /// Distinguishes the groups in one call of [`choose`].
    pub id: usize,
    /// What all of the tasks use.
    pub amounts: Quantities,
    /// The number of tasks that are not being stopped yet.
    pub tasks: u32,
    /// When the oldest of the tasks started.
    pub started_at: Wall,
}

/// The parts and victims on one site.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Placed {
    /// The site's index.
    pub site: usize,
    /// The number of parts, above zero.
    pub parts: u32,
    /// Indices into the site's list of victims. The caller also stops the rest of their groups.
    pub victims: Vec<usize>,
}

/// The result of [`choose`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Choice {
    /// The sites that get parts, by index.
    pub placed: Vec<Placed>,
    /// The examined sites whose victims could not make room.
    pub fruitless: Vec<usize>,
}

impl Choice {
    /// The number of parts that fit.
    #[must_use]
    pub fn parts(&self) -> u32 {
        self.placed.iter().map(|placed| placed.parts).sum()
    }
}

/// Whether `role` or one of its ancestors is in `marked`.
#[must_use]
pub fn is_marked(marked: &BTreeSet<Role>, role: &Role) -> bool {
    marked.iter().any(|one| one.covers(role))
}

/// Whether a claim in the role `claimant` may stop tasks of the role `victim`, as far as the marks
/// decide. A marked claimant is also limited by [`parts_guaranteed`].
#[must_use]
pub fn may_preempt(marked: &BTreeSet<Role>, claimant: &Role, victim: &Role) -> bool {
    if !is_marked(marked, victim) {
        return false;
    }
    // Roles with the same top-level role share one guarantee.
    !is_marked(marked, claimant) || claimant.top() != victim.top()
}

/// Whether a task with these resources is never stopped: it has a volume, or uses a reservation.
#[must_use]
pub fn is_protected(resources: &Resources) -> bool {
    let mut kinds = resources.iter().map(|item| &item.kind);
    kinds.any(|kind| kind.disk.is_some() || !kind.reservations.is_empty())
}

/// The value of a task's [`GROUP_LABEL`]. The tasks of a pod are in no group.
#[must_use]
pub fn group_of(task: &TaskInfo) -> Option<&str> {
    let label = task.labels.iter().find(|label| label.key == GROUP_LABEL)?;
    let executor = task.executor.as_ref();
    let is_in_pod = executor.is_some_and(|executor| executor.command.value.is_empty());
    let value = label.value.as_deref();
    value.filter(|value| !value.is_empty() && !is_in_pod)
}

/// For each guaranteed resource, how much more than its guarantee a role uses.
#[must_use]
pub fn slack(guarantees: &Quantities, used: &Quantities) -> Limits {
    let mut slack = Limits::NONE;
    for (name, milli) in guarantees.iter() {
        set_limit(&mut slack, name, used.milli(name) - milli);
    }
    slack
}

/// How many parts of `amounts` stay within `room`.
#[must_use]
pub fn parts_within(room: &Limits, amounts: &Quantities) -> u32 {
    let limited = amounts.iter();
    let counts = limited.filter_map(|(name, milli)| Some(room.milli(name)? / milli));
    counts.map(to_count).min().unwrap_or(u32::MAX)
}

/// How many more parts of `amounts` a role can start within its guarantees. Zero if none of these
/// resources is guaranteed.
#[must_use]
pub fn parts_guaranteed(guarantees: &Quantities, used: &Quantities, amounts: &Quantities) -> u32 {
    let unmet = guarantees.saturating_sub(used);
    let guaranteed = amounts.iter();
    let guaranteed = guaranteed.filter(|(name, _)| guarantees.milli(name) > 0);
    let counts = guaranteed.map(|(name, milli)| unmet.milli(name) / milli);
    counts.map(to_count).min().unwrap_or(0)
}

/// How many parts of `amounts` fit into `room`.
#[must_use]
pub fn parts_in(room: &Quantities, amounts: &Quantities) -> u32 {
    let counts = amounts.beside(room).map(|(milli, there)| there / milli);
    counts.map(to_count).min().unwrap_or(u32::MAX)
}

/// The amounts of `parts` parts.
#[must_use]
pub fn amounts_of(parts: u32, amounts: &Quantities) -> Quantities {
    let times = |milli: i64| milli.saturating_mul(i64::from(parts));
    let mut sum = Quantities::from_columns(amounts.dense().map(times));
    for (name, milli) in amounts.rest() {
        sum.add_milli(name, times(*milli));
    }
    sum
}

/// How far `room` is from holding `wanted`: the sum of the missing fractions of all resources.
/// Zero only if nothing is missing.
#[must_use]
pub fn shortfall(room: &Quantities, wanted: &Quantities) -> i128 {
    let lacking = wanted.beside(room).filter(|(milli, there)| milli > there);
    let fractions = lacking.map(|(milli, there)| {
        let missing = i128::from(milli - there);
        (missing * WHOLE + i128::from(milli) - 1) / i128::from(milli)
    });
    fractions.sum()
}

/// `amounts`, reduced to `limits`.
pub fn capped(amounts: &Quantities, limits: &Limits) -> Quantities {
    if limits.is_empty() {
        return amounts.clone();
    }
    let mut capped = Quantities::ZERO;
    for (name, milli) in amounts.iter() {
        let most = limits.milli(name).unwrap_or(milli);
        capped.add_milli(&Arc::from(name), milli.min(most));
    }
    capped
}

/// Sets a limit to `milli` thousandths, or to the nearest valid amount.
pub fn set_limit(limits: &mut Limits, name: &str, milli: i64) {
    let amount = Scalar::from_milli(milli.clamp(0, Scalar::MAX.milli()));
    limits.set(name, amount.expect("clamped to the valid range"));
}

/// What remains of `limits` after `used` is taken.
#[must_use]
pub fn reduced(limits: &Limits, used: &Quantities) -> Limits {
    let mut left = Limits::NONE;
    for (name, limit) in limits.iter() {
        set_limit(&mut left, name, limit.milli() - used.milli(name));
    }
    left
}

fn to_count(parts: i64) -> u32 {
    u32::try_from(parts).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests;
