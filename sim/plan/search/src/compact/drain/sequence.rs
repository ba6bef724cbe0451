//! Finds a short sequence of moves that leads to a given placement, such that each move is valid
//! when it is made.

use crate::compact::board::Board;
use crate::place::Placement;
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// Moves the tasks on `board` between machines until each kind of task is placed as in `goal`. If
/// tasks block each other, one of them first moves to a third machine. Stops early if that does not
/// help, so the caller must check which machines are empty.
pub(super) fn reach(board: &mut Board<'_>, goal: &Board<'_>) {
    let (mut leaving, mut places) = differences(board, goal);
    let mut has_stopped = vec![false; board.at.len()];
    let stays = |machine: usize| !goal.on[machine].is_empty();
    // As temporary stops, prefer machines that will be switched off, because no other task needs
    // their capacity.
    let mut stops: Vec<usize> = (0..board.on.len()).collect();
    stops.sort_by_key(|machine| stays(*machine));
    // First move the tasks that leave machines which will keep running, because that frees capacity
    // for the other tasks.
    let mut takes_all = false;
    while !places.is_empty() {
        let before = places.len();
        places.retain(|(kind, to)| {
            let tasks = &mut leaving[*kind];
            if !has_room(board, *kind, *to) {
                return true;
            }
            let found = tasks
                .iter()
                .enumerate()
                .filter(|(_, task)| {
                    (takes_all || stays(board.at[**task].place)) && board.allows(**task, to.place)
                })
                .map(|(index, _)| index)
                .next();
            found.inspect(|index| board.go(tasks.remove(*index), *to));
            found.is_none()
        });
        if places.len() < before || !takes_all {
            takes_all = places.len() == before;
            continue;
        }
        let stop = places.iter().find_map(|(kind, to)| {
            let holds_room = |task: &usize| leaving[board.kind_of[*task]].contains(task);
            // Choose tasks to send to a temporary stop. If the target has capacity, a constraint
            // blocks the direct move, so a task of this kind takes the detour. Otherwise a task
            // that must leave the target does, which frees capacity there.
            let tasks: Vec<usize> = match has_room(board, *kind, *to) {
                true => leaving[*kind].clone(),
                false => (board.on[to.place].iter().copied().filter(holds_room)).collect(),
            };
            let mut tasks = tasks.into_iter().filter(|task| !has_stopped[*task]);
            tasks
                .find_map(|task| Some((task, *stops.iter().find(|one| board.allows(task, **one))?)))
        });
        let Some((task, machine)) = stop else { return };
        has_stopped[task] = true;
        board.go(task, board.usual(task, machine));
    }
}

fn has_room(board: &Board<'_>, kind: usize, at: Placement) -> bool {
    let free = &board.free[at.place];
    let shape = board.tenants[kind].shape();
    let mut gpus = free.devices().iter().enumerate();
    free.fits(shape)
        && gpus.all(|(gpu, free)| at.devices.0 >> gpu & 1 == 0 || *free >= shape.gpu_milli)
}

/// Compares a board with the goal. Returns the tasks that must move, by kind, and the placements
/// that remain to be filled, each with its kind. Tasks of one kind are interchangeable, so as many
/// as possible stay in place, preferably those that cost the most to move.
fn differences(board: &Board<'_>, goal: &Board<'_>) -> (Vec<Vec<usize>>, Vec<(usize, Placement)>) {
    let key = |task: usize, at: Placement| (at.place, board.kind_of[task], at.devices.0);
    let mut places: BTreeMap<_, Vec<(usize, Placement)>> = BTreeMap::new();
    let mut tasks = board.on.concat();
    for task in &tasks {
        let kind = board.kind_of[*task];
        let to = goal.at[*task];
        places.entry(key(*task, to)).or_default().push((kind, to));
    }
    tasks.sort_by_key(|task| (board.terms.movable[*task], Reverse(board.terms.cost[*task])));
    let mut leaving = vec![Vec::new(); board.tenants.len()];
    for task in tasks {
        let own = places.get_mut(&key(task, board.at[task]));
        if own.and_then(Vec::pop).is_none() {
            leaving[board.kind_of[task]].push(task);
        }
    }
    (leaving, places.into_values().flatten().collect())
}
