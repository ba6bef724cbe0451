//! Computes the fewest tasks that must wait after a change, if they are placed well.
//!
//! The simulation shows what the allocator does: it offers machines in some order, and small tasks
//! may use up capacity that only large ones need. This module instead checks whether any placement
//! fits all tasks.

use super::change::Changes;
use super::{Answer, Simulator};
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tepui_core::placement::{Free, Shape};
use tepui_plan::PlanError;
use tepui_plan::budget::Budget;
use tepui_plan::cluster::{Condition, Daemons, Demand, Machine, Snapshot, Task};
use tepui_plan::fit::Occupied;
use tepui_plan::place::Crowd;
use tepui_plan::place::bounds::{by_shape, least_machines};

/// The maximum length of a chain in which one task displaces the next.
const DEPTH: usize = 2;

/// The budget for displacing tasks, for each placement order that is tried. The number of
/// displacements is this value divided by the number of machines, because each displacement takes
/// longer on a larger cluster.
const EFFORT: usize = 200_000;

/// The minimum and maximum number of times that tasks may be displaced for each placement order,
/// regardless of the number of machines.
const EFFORT_EACH: (usize, usize) = (20, 3000);

/// On clusters with at least this many machines, the search uses the minimum effort if a lower
/// bound already proves that tasks must wait. More effort would place only a few more tasks, and
/// leave no budget for finding the machines to add.
const LARGE: usize = 200;

/// The minimum number of additional tasks that must wait after a change, if tasks are placed as
/// well as possible. It is given as a lower and an upper bound.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct BestCase {
    /// The lost machines, as in [`Answer::lost`].
    pub lost: String,
    /// A lower bound for the number of additional waiting tasks, with any placement.
    pub least: usize,
    /// The number of additional waiting tasks in the best placement that was found.
    pub most: usize,
    /// The number of additional waiting tasks in the best placement that moves no running task.
    pub without_moves: usize,
    /// How many running tasks the best placement moves.
    pub moved: usize,
    /// Constraints that need more values of an attribute than are left.
    pub too_few: Vec<TooFew>,
    /// The machines on which the best placement starts waiting tasks, or to which it moves running
    /// ones.
    #[serde(skip)]
    pub places: Vec<Placed>,
}

/// A constraint that needs more distinct attribute values than remain after the change, such as
/// three racks when only two are left.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct TooFew {
    /// The attribute that the constraint refers to, such as `rack`.
    pub field: String,
    /// How many distinct values of the attribute the constraint needs.
    pub needs: u32,
    /// How many distinct values of the attribute remain after the change.
    pub left: usize,
    /// The applications with this constraint.
    pub applications: BTreeSet<Arc<str>>,
}

/// Where the best placement puts one task.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Placed {
    /// The task's name.
    pub task: String,
    /// The machine that the task moves away from; `None` if the task was waiting, or if its machine
    /// is lost.
    pub from: Option<String>,
    /// The machine on which the task is placed.
    pub to: String,
}

/// The planner's own placement of the tasks after a change.
struct Settled {
    after: Snapshot,
    waiting: Vec<Task>,
    crowd: Crowd,
    /// How many tasks cannot be placed unless running tasks are moved.
    without_moves: usize,
    /// The tasks without a place, as indices into `waiting`.
    left: Vec<usize>,
}

impl Simulator<'_> {
    /// Finds the best possible placement for a change that leaves tasks waiting in the simulation.
    /// Returns `None` if they wait because of a quota or a rejected request, since no placement
    /// helps then.
    ///
    /// # Errors
    /// The same errors as [`Simulator::what_if`].
    pub fn best_case(
        &self,
        changes: &Changes,
        answer: &Answer,
    ) -> Result<Option<BestCase>, PlanError> {
        let mut waiting = answer.after().waiting.iter();
        if !answer.refused.is_empty() || waiting.any(|one| one.kept_because.is_some()) {
            return Ok(None);
        }
        let before = answer.best().waits;
        let found = self.settle(changes, before)?;
        let places = places(&found.crowd, &found.after, &found.waiting);
        // The simulation's own result is also a placement, so the best case is never worse.
        let more = |left: usize| left.saturating_sub(before).min(answer.more_waiting());
        let most = more(found.left.len());
        let least = match most {
            0 => 0,
            _ => surely_waiting(&found, &self.plan(changes)?.daemons, self.budget),
        };
        let kinds = found
            .left
            .iter()
            .map(|one| &found.waiting[*one].application);
        Ok(Some(BestCase {
            lost: answer.lost.clone(),
            least: least.saturating_sub(before).min(most),
            most,
            without_moves: more(found.without_moves),
            moved: places.iter().filter(|one| one.from.is_some()).count(),
            too_few: too_few(&found.after, &kinds.collect()),
            places,
        }))
    }

    /// Whether a placement is found in which at most `may_wait` tasks wait.
    ///
    /// # Errors
    /// The same errors as [`Simulator::what_if`].
    pub fn has_places(&self, changes: &Changes, may_wait: usize) -> Result<bool, PlanError> {
        Ok(self.settle(changes, may_wait)?.left.len() <= may_wait)
    }

    fn settle(&self, changes: &Changes, may_wait: usize) -> Result<Settled, PlanError> {
        let (after, waiting) = self.plan(changes)?.after(changes)?;
        let first = after.running.len();
        self.charge(100 * (first + waiting.len()));
        let all: Vec<usize> = (first..first + waiting.len()).collect();
        let mut crowd = Crowd::new(&after, &waiting);
        crowd.loose[first..].fill(true);
        let effort = EFFORT / after.machines.len().max(1);
        let (tasks, rooms) = sizes(&after, &waiting);
        let effort =
            match rooms.len() >= LARGE && least_machines(&tasks, &rooms, may_wait).is_none() {
                true => EFFORT_EACH.0,
                false => effort.clamp(EFFORT_EACH.0, EFFORT_EACH.1),
            };
        let left = crowd.settle_all(&all, DEPTH, effort, self.budget);
        for (task, running) in after.running.iter().enumerate() {
            crowd.loose[task] = !running.pinned;
        }
        crowd.effort = effort;
        let after_moves = crowd.settle_each(&left, DEPTH, self.budget);
        Ok(Settled {
            after,
            waiting,
            crowd,
            without_moves: left.len(),
            left: after_moves.into_iter().map(|task| task - first).collect(),
        })
    }
}

/// Returns the number of tasks of each shape, both running and waiting, and the resources of each
/// machine without any tasks.
fn sizes(after: &Snapshot, waiting: &[Task]) -> (BTreeMap<Shape, usize>, Vec<Free>) {
    let tasks = by_shape(after.tasks().chain(waiting).map(|task| &task.shape));
    (tasks, after.machines.iter().map(Machine::free).collect())
}

fn places(crowd: &Crowd, after: &Snapshot, waiting: &[Task]) -> Vec<Placed> {
    let name = |machine: usize| after.machines[machine].name.clone();
    let running = after
        .running
        .iter()
        .map(|one| (&one.task, Some(one.machine)));
    let all = running.chain(waiting.iter().map(|task| (task, None)));
    let placed = all.enumerate().filter_map(|(number, (task, from))| {
        let to = crowd.machine_of(number)?;
        (from != Some(to)).then(|| Placed {
            task: task.name.clone(),
            from: from.map(name),
            to: name(to),
        })
    });
    placed.collect()
}

/// A proven lower bound for the number of waiting tasks, whichever tasks are moved.
///
/// First, each kind of task is placed on a cluster that runs only tasks of the same kind. Tasks
/// that do not fit even then can never fit. Then a bound from resource totals is applied to all
/// remaining tasks together.
fn surely_waiting(found: &Settled, daemons: &Daemons, budget: &Budget) -> usize {
    let after = &found.after;
    let waiting = &found.waiting;
    // Check only the kinds that have unplaced tasks. If all tasks of a kind were placed among other
    // tasks, they also fit by themselves.
    let left = found.left.iter().map(|one| Demand::of(&waiting[*one]));
    let mut kinds: BTreeMap<Demand, (i64, Vec<_>)> = left.map(|one| (one, (0, vec![]))).collect();
    for task in waiting {
        kinds.entry(Demand::of(task)).and_modify(|kind| kind.0 += 1);
    }
    let mut alone = after.clone();
    for running in std::mem::take(&mut alone.running) {
        match kinds.get_mut(&Demand::of(&running.task)) {
            _ if daemons.contains(&running.task.application) => alone.running.push(running),
            Some((_, same)) => same.push(running),
            None => {}
        }
    }
    let (mut tasks, rooms) = sizes(after, waiting);
    let size = after.machines.len();
    let everywhere = alone.running.len();
    let mut surely = 0;
    for (demand, (count, same)) in kinds {
        if !budget.spend(30 * (size + everywhere) as u64) {
            break;
        }
        let own = after.constraints.get_key_value(&demand.application);
        alone.constraints = own
            .map(|(name, all)| (name.clone(), all.clone()))
            .into_iter()
            .collect();
        alone.running.splice(everywhere.., same);
        let mut alone = Occupied::of(&alone);
        let unplaced = (count - alone.place(&alone.tenant(&demand), count)) as usize;
        tasks.entry(demand.shape).and_modify(|all| *all -= unplaced);
        surely += unplaced;
    }
    tasks.retain(|_, count| *count > 0);
    // Bisect for the fewest tasks that must wait according to the resource totals. This is quick
    // and covers the most common cause, so it runs even if the budget is exhausted.
    let mut least = 0;
    let mut enough = found.left.len().saturating_sub(surely);
    while least < enough {
        let _ = budget.spend(100 * size as u64);
        let middle = usize::midpoint(least, enough);
        match least_machines(&tasks, &rooms, middle) {
            Some(_) => enough = middle,
            None => least = middle + 1,
        }
    }
    surely + least
}

/// The constraints of these applications that need more distinct attribute values, such as racks,
/// than the machines have.
fn too_few(after: &Snapshot, applications: &BTreeSet<&Arc<str>>) -> Vec<TooFew> {
    let mut found: BTreeMap<(String, u32, usize), BTreeSet<Arc<str>>> = BTreeMap::new();
    for application in applications {
        for constraint in after.constraints_of(application) {
            let (field, Condition::Spread(needs)) = (&constraint.field, &constraint.condition)
            else {
                continue;
            };
            let values = after.machines.iter().filter_map(|one| one.value(field));
            let left = values.collect::<BTreeSet<&str>>().len();
            if left < *needs as usize {
                let same = found.entry((field.to_string(), *needs, left)).or_default();
                same.insert(Arc::clone(application));
            }
        }
    }
    let found = found
        .into_iter()
        .map(|((field, needs, left), applications)| TooFew {
            field,
            needs,
            left,
            applications,
        });
    found.collect()
}
