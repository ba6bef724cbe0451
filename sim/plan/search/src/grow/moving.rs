//! Finds what to buy if running tasks may be moved.
//!
//! A few moves can help where a large task fits on no existing machine, although enough is free in
//! total. And only moves can free capacity for a per-host daemon.

use super::planner::{Least, Planner, Prepared, least};
use super::question::{Moment, Question};
use super::search::cheapest;
use super::site::Site;
use super::trial::{How, QUICK, Trial};
use super::tries::Arrange;
use crate::cluster::{Daemons, Demand, Running, Snapshot, Task, is_host};
use crate::compact::moves::Move;
use crate::fit::Occupied;
use crate::place::{Crowd, Placement};
use std::collections::BTreeSet;
use tepui_core::placement::{Devices, Policy};

/// The limits on the number of moves, tried in order. They are small, because avoiding moves
/// matters more than the last bit of savings.
const MOVES: [usize; 3] = [1, 4, 16];

/// A set of machines to buy that provides enough capacity, provided that some running tasks are
/// moved.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AfterMoves {
    /// How many machines of each type to buy.
    pub mix: Vec<usize>,
    /// The total price of the machines in `mix`, in thousandths.
    pub price_milli: i64,
    /// A lower bound for `price_milli` that holds no matter how many tasks are moved.
    pub bound_milli: i64,
    /// The moves, in order.
    pub moves: Vec<NamedMove>,
    /// A sentence that says in which locations, such as racks, to put the new machines; see
    /// [`Located`](super::Located).
    pub places: Option<String>,
}

/// A planned move of a running task to another machine, with the names of the task and of both
/// machines.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NamedMove {
    /// The name of the task.
    pub task: String,
    /// The name of the machine that the task moves away from.
    pub from: String,
    /// The name of the machine to which the task moves.
    pub to: String,
    /// Whether the task must be stopped before it can start on the new machine. Such moves come
    /// last: all of their tasks are stopped first, and then started again.
    pub stops_first: bool,
}

/// Finds machine purchases that cost less than `price_milli` if running tasks are moved first. The
/// purchases are for the largest workload among `moments`. The results are sorted by increasing
/// number of moves, and each is cheaper than the previous one. Requires that some purchase fits all
/// tasks.
#[must_use]
pub fn after_moves(
    question: &Question<'_>,
    policy: Policy,
    moments: &[Moment],
    price_milli: i64,
) -> Vec<AfterMoves> {
    let prepared = Prepared::new(question);
    let mut found = Vec::<AfterMoves>::new();
    let planner = prepared.planner();
    let question = planner.question;
    let tasks = planner.tasks_at(moments);
    let Some(least) = least_with_moves(&question, &tasks, &[]) else {
        return found;
    };
    for moves in MOVES {
        let dearest = found.last().map_or(price_milli, |one| one.price_milli);
        if dearest <= least.bound.price_milli || question.budget.has_ended() {
            break;
        }
        (question.budget).tell(format!("looking for a saving by up to {moves} moves"));
        let site = Site::new(&question);
        let mut how = How::new(policy, &Arrange::ALL, QUICK);
        how.moves = moves;
        let mut trial = Trial::new(question, &site, &tasks, how);
        trial.conditions = &least.conditions;
        let site = cheapest(&trial, &least.bound.mix).map(|fitting| fitting.site);
        let site =
            site.filter(|site| question.price(&site.mix) < dearest && !site.moved.is_empty());
        found.extend(site.map(|site| described(&question, site, least.bound.price_milli)));
    }
    found
}

/// Finds moves that free capacity for per-host daemons on full hosts, and the machines that must
/// then be bought for the largest of the growth stages in `moments`. Also returns how many daemon
/// instances still do not fit. `None` if no moves are needed, or if none were found.
#[must_use]
pub fn room_for_daemons(
    question: &Question<'_>,
    policies: &[Policy],
    moments: &[Moment],
) -> Option<(AfterMoves, usize)> {
    let prepared = Prepared::new(question);
    let planner = prepared.planner();
    let homeless = &prepared.homeless;
    let snapshot = planner.question.snapshot;
    homeless.first()?;
    question
        .budget
        .tell("freeing capacity for per-host daemons");
    let mut crowd = Crowd::new(snapshot, homeless);
    let first = snapshot.running.len();
    let daemons = &prepared.daemons;
    let rules = snapshot.rules();
    let may_leave = |task: &usize| {
        let running = snapshot.running.get(*task);
        running.is_some_and(|one| !one.pinned && !daemons.contains(&one.task.application))
    };
    let mut after = snapshot.clone();
    let mut tried = BTreeSet::new();
    for (number, task) in homeless.iter().enumerate() {
        let tenant = rules.tenant(&Demand::of(task));
        let mut hosts = (0..snapshot.machines.len())
            .filter(|machine| !rules.waits(*machine, &tenant))
            .filter(|machine| tried.insert((*machine, &task.application)));
        let found = hosts.find(|machine| clear(&mut crowd, first + number, *machine, may_leave));
        let start = |machine| Running::new(task.clone(), machine, Devices::default());
        after.running.extend(found.map(start));
    }
    let leave: Vec<usize> = (0..first)
        .filter(|one| crowd.machine_of(*one).is_none())
        .collect();
    leave.first()?;
    let started = after.running[first..].to_vec();
    let site = resettled(&planner, after, &leave, policies, moments).ok()?;
    let mut tasks = planner.tasks_at(moments);
    tasks.extend(started.iter().map(|one| &one.task));
    let least = least_with_moves(&planner.question, &tasks, &[])?;
    let after = described(&planner.question, site, least.bound.price_milli);
    Some((after, homeless.len() - started.len()))
}

/// Places the waiting `task` on `machine`, evicting as few and as small tasks as possible to free
/// capacity. Only tasks that `may` accepts are evicted. Returns whether it succeeded; on failure,
/// nothing changes.
fn clear(crowd: &mut Crowd, task: usize, machine: usize, may: impl Fn(&usize) -> bool) -> bool {
    let mut others: Vec<usize> = crowd
        .tasks_on(machine)
        .iter()
        .copied()
        .filter(may)
        .collect();
    crowd.largest_first(&mut others);
    let start = crowd.steps().len();
    // Tasks that were evicted for another daemon may already have freed enough capacity.
    if crowd.try_go(task, machine) {
        return true;
    }
    for (gone, largest) in others.iter().enumerate() {
        let before = crowd.steps().len();
        for last in others[gone..].iter().rev() {
            crowd.evict(*last);
            if crowd.try_go(task, machine) {
                return true;
            }
            crowd.undo(before);
        }
        crowd.evict(*largest);
    }
    crowd.undo(start);
    false
}

/// Plans which machines to buy for the largest of the growth stages in `moments`. `cluster` is a
/// modified copy of the planner's snapshot. `leave` is a sorted list of running tasks that must
/// leave their machines, and are placed again like waiting tasks. The returned `Site` includes
/// their moves.
///
/// # Errors
/// The tasks in `leave` that cannot be placed. The list is empty if no purchase is enough at all.
pub(super) fn resettled(
    planner: &Planner<'_>,
    mut cluster: Snapshot,
    leave: &[usize],
    policies: &[Policy],
    moments: &[Moment],
) -> Result<Site, Vec<usize>> {
    let before = planner.question;
    let mut numbers = 0..;
    (cluster.running).retain(|_| {
        numbers
            .next()
            .is_some_and(|n| leave.binary_search(&n).is_err())
    });
    let moving = leave
        .iter()
        .map(|task| &before.snapshot.running[*task].task);
    let pending: Vec<Task> = moving.chain(planner.tasks_at(moments)).cloned().collect();
    let question = Question {
        snapshot: &cluster,
        pending: &pending,
        ..before
    };
    let now = [Moment {
        when: "moving tasks".to_owned(),
        factor_milli: 1000,
    }];
    let found = Planner::new(question, &[])
        .best(policies, &Arrange::ALL, &now)
        .map_err(|_| Vec::new())?;
    let placed: BTreeSet<*const Task> = found.tasks.into_iter().map(std::ptr::from_ref).collect();
    let lost: Vec<usize> = leave
        .iter()
        .zip(&pending)
        .filter(|(_, task)| !placed.contains(&std::ptr::from_ref(*task)))
        .map(|(task, _)| *task)
        .collect();
    if !lost.is_empty() {
        return Err(lost);
    }
    let mut site = found.site;
    let moves = leave.iter().copied().zip(site.placed.iter().copied());
    (site.moved, site.stopped) = in_order(&site.snapshot(&before, &[]), moves);
    Ok(site)
}

/// Computes a lower bound on the price of the machines to buy, assuming that every movable task may
/// be moved. The machines in `gone` are not used.
pub(super) fn least_with_moves(
    question: &Question<'_>,
    tasks: &[&Task],
    gone: &[usize],
) -> Option<Least> {
    let mut snapshot = question.snapshot.clone();
    let daemons = Daemons::of(question.snapshot, &[]);
    // Keep the tasks that need not be placed again: pinned tasks, daemons, and tasks on closed
    // machines, which use no capacity that other tasks could get.
    let stays = |one: &Running| {
        let is_closed = question.snapshot.machines[one.machine].closed;
        one.pinned || is_closed || daemons.contains(&one.task.application)
    };
    snapshot.running.retain(stays);
    gone.iter()
        .for_each(|one| snapshot.machines[*one].closed = true);
    let moving = question.snapshot.running.iter().filter(|one| !stays(one));
    let all: Vec<&Task> = moving
        .map(|one| &one.task)
        .chain(tasks.iter().copied())
        .collect();
    let snapshot = &snapshot;
    least(
        &Question {
            snapshot,
            ..*question
        },
        &all,
    )
}

/// The running tasks that may be displaced. This excludes per-host daemons, and tasks with a
/// constraint on racks, because moving one instance changes where the others may run.
pub(super) fn movable(snapshot: &Snapshot) -> Vec<usize> {
    let daemons = Daemons::of(snapshot, &[]);
    let stays = |application: &str| {
        let mut all = snapshot.constraints_of(application).iter();
        daemons.contains(application) || all.any(|one| !one.is_fixed() && !is_host(&one.field))
    };
    let all = snapshot.running.iter().enumerate();
    let movable = all.filter(|(_, one)| !one.pinned && !stays(&one.task.application));
    movable.map(|(index, _)| index).collect()
}

/// Orders moves so that each task fits on its new machine while it still runs on its old one.
/// Returns these moves, and the moves for which no such order was found.
pub(super) fn in_order(
    snapshot: &Snapshot,
    moves: impl Iterator<Item = (usize, Placement)>,
) -> (Vec<Move>, Vec<Move>) {
    let moves = moves.map(|(task, at)| Move::new(task, snapshot.running[task].machine, at));
    // Drop the moves of tasks that the search displaced, but then put back on the same machine.
    let mut waiting: Vec<Move> = moves.filter(|step| step.from != step.to).collect();
    let mut done = Vec::new();
    let mut state = None;
    let mut before = usize::MAX;
    while (1..before).contains(&waiting.len()) {
        before = waiting.len();
        let state = state.get_or_insert_with(|| Occupied::of(snapshot));
        done.extend(waiting.extract_if(.., |step| step.make(&snapshot.running[step.task], state)));
    }
    (done, waiting)
}

/// Converts the search's state (`site`) to the result for the user: the machines to buy, and the
/// moves with the names of their tasks and machines.
pub(super) fn described(question: &Question<'_>, site: Site, bound_milli: i64) -> AfterMoves {
    let all = site.snapshot(question, &[]);
    let moves = site
        .moved
        .iter()
        .chain(&site.stopped)
        .enumerate()
        .map(|(number, step)| NamedMove {
            task: all.running[step.task].task.name.clone(),
            from: all.machines[step.from].name.clone(),
            to: all.machines[step.to].name.clone(),
            stops_first: number >= site.moved.len(),
        });
    AfterMoves {
        price_milli: question.price(&site.mix),
        moves: moves.collect(),
        mix: site.mix,
        places: None,
        bound_milli,
    }
}
