//! A working copy of the cluster on which moves are tried and undone.

use super::{Move, Terms};
use crate::budget::Budget;
use crate::cluster::{Demand, Rules, Snapshot, Tenant};
use crate::place::{NOWHERE, Placement, Tournament};
use alloc::collections::BTreeMap;
use alloc::vec;
use alloc::vec::Vec;
use core::cmp::Reverse;
use core::mem::take;
use tepui_core::placement::{Devices, Free, Shape};

/// The maximum number of shapes for which machine scores are cached. Each cache takes 45 KiB with
/// 5,000 machines.
const TREES_MAX: usize = 1024;

/// Which scores a tournament holds.
#[derive(Clone, Copy)]
enum Scores {
    /// All machines with enough free resources have the same score, so the first one wins.
    Equal,
    /// The scores that [`Board::best`] is given.
    Given,
}

/// The cluster after the moves so far. Tasks and machines have the indices of the snapshot.
#[derive(Clone)]
pub struct Board<'a> {
    /// Which tasks may be moved, and what that costs.
    pub terms: &'a Terms,
    /// The free resources of each machine.
    pub free: Vec<Free>,
    /// The rules, with each task counted on its current machine.
    pub rules: Rules,
    /// The shape and rules of each kind of task. Tasks of the same kind are interchangeable.
    pub tenants: Vec<Tenant>,
    /// For each task, its index in `tenants`.
    pub kind_of: Vec<usize>,
    /// Where each task runs.
    pub at: Vec<Placement>,
    /// The tasks on each machine. Tasks of per-host daemons are left out, because they are never
    /// moved: they stop with their machine.
    pub on: Vec<Vec<usize>>,
    /// Whether each machine accepts tasks.
    pub open: Vec<bool>,
    /// Whether `GROUP_BY` must also hold after a moved task has left its old machine.
    pub stays_even: bool,
    /// The moves so far, in order.
    pub moves: Vec<Move>,
    /// For each move, the GPUs that its task used on the old machine, so that the move can be
    /// undone.
    used: Vec<Devices>,
    /// The number of search steps that were performed, but not yet deducted from the search's
    /// budget.
    pub steps: u64,
    /// The machines in tie-breaking order: among equal scores, the first one wins. `rank` is the
    /// inverse permutation.
    order: Vec<usize>,
    rank: Vec<u32>,
    /// The scores of all machines, by [`Scores`], a task's shape and the reservations that it may
    /// use.
    trees: [BTreeMap<(Shape, Vec<u32>), Tournament>; 2],
    changes: Vec<u32>,
    marks: (Vec<u64>, u64),
}

impl<'a> Board<'a> {
    /// A board on which no task has moved yet.
    pub fn new(snapshot: &Snapshot, terms: &'a Terms) -> Board<'a> {
        let (demands, kind_of) = Demand::kinds(
            snapshot.tasks(),
            &snapshot.machines,
            &snapshot.roles,
            &snapshot.constraints,
        );
        let rules = snapshot.rules();
        let count = snapshot.machines.len();
        let mut on = vec![Vec::new(); count];
        let mut at = Vec::new();
        for (task, running) in snapshot.running.iter().enumerate() {
            let place = running.machine;
            let devices = running.devices;
            on[place].extend((!terms.ends[task]).then_some(task));
            at.push(Placement { place, devices });
        }
        let tenants = demands.iter().map(|demand| rules.tenant(demand));
        Board {
            terms,
            free: snapshot.free(),
            tenants: tenants.collect(),
            rules,
            kind_of,
            at,
            on,
            open: terms.open.clone(),
            stays_even: true,
            moves: Vec::new(),
            used: Vec::new(),
            steps: 0,
            order: (0..count).collect(),
            rank: (0..count as u32).collect(),
            trees: Default::default(),
            changes: Vec::new(),
            marks: (vec![0; count], 0),
        }
    }

    /// Sets the tie-breaking order: among machines with equal scores, the first one in `order`
    /// wins. It must list all machines.
    pub fn prefer(&mut self, order: Vec<usize>) {
        for (rank, machine) in order.iter().enumerate() {
            self.rank[*machine] = rank as u32;
        }
        self.order = order;
        self.trees = Default::default();
    }

    /// Charges the work so far to a budget. Returns whether the search may continue.
    pub fn spend(&mut self, budget: &Budget) -> bool {
        budget.spend(take(&mut self.steps))
    }

    /// The shape and rules of a task.
    pub fn tenant(&self, task: usize) -> &Tenant {
        &self.tenants[self.kind_of[task]]
    }

    /// The resources that a task requests.
    pub fn shape(&self, task: usize) -> &Shape {
        self.tenant(task).shape()
    }

    /// The tasks on a machine, the largest first, because they fit on the fewest machines.
    pub fn largest_first(&self, machine: usize) -> Vec<usize> {
        let mut tasks = self.on[machine].clone();
        tasks.sort_by_key(|task| {
            let shape = self.shape(*task);
            let size = (shape.gpu_milli_total(), shape.cpu_milli, shape.memory_mib);
            (Reverse(size), self.terms.cost[*task], *task)
        });
        tasks
    }

    /// Opens or closes a machine. A machine that the terms close stays closed.
    pub fn set_open(&mut self, machine: usize, open: bool) {
        self.open[machine] = open && self.terms.open[machine];
        self.changes.push(self.rank[machine]);
    }

    /// Takes a task off its machine, and frees its resources. `self.at` still holds its previous
    /// placement.
    pub fn lift(&mut self, task: usize) {
        let tenant = &self.tenants[self.kind_of[task]];
        let at = self.at[task];
        self.free[at.place].give_back(tenant.shape(), at.devices);
        self.rules.remove(at.place, tenant);
        self.on[at.place].retain(|one| *one != task);
        self.changes.push(self.rank[at.place]);
    }

    /// Places a task that is currently on no machine at `at`, without checking the placement rules.
    pub fn put(&mut self, task: usize, at: Placement) {
        let tenant = &self.tenants[self.kind_of[task]];
        self.free[at.place].take(tenant.shape(), at.devices);
        self.rules.add(at.place, tenant);
        self.on[at.place].push(task);
        self.at[task] = at;
        self.changes.push(self.rank[at.place]);
        self.steps += 15;
    }

    /// Moves a task without checking the rules.
    pub fn go(&mut self, task: usize, at: Placement) {
        self.used.push(self.at[task].devices);
        let step = Move::new(task, self.at[task].place, at);
        self.moves.push(step);
        self.lift(task);
        self.put(task, at);
    }

    /// Undoes all moves after the first `kept`, and returns them.
    pub fn undo(&mut self, kept: usize) -> Vec<Move> {
        let moves = self.moves.split_off(kept);
        for (step, devices) in moves.iter().zip(self.used.split_off(kept)).rev() {
            let place = step.from;
            self.lift(step.task);
            self.put(step.task, Placement { place, devices });
        }
        moves
    }

    /// Returns the placement that a task would get on the machine `place` with the default choice
    /// of GPUs, without changing the board. The task must fit on that machine.
    pub fn usual(&self, task: usize, place: usize) -> Placement {
        let devices = self.free[place].usual_devices(self.shape(task));
        Placement { place, devices }
    }

    /// Whether `task` may be moved to `machine`, given that machine's current free resources.
    pub fn allows(&self, task: usize, machine: usize) -> bool {
        self.would_allow(task, machine, &self.free[machine])
    }

    /// Whether a task could go to a machine if the machine had these free resources.
    pub fn would_allow(&self, task: usize, machine: usize, free: &Free) -> bool {
        let tenant = self.tenant(task);
        let from = self.at[task].place;
        self.open[machine]
            && self.rules.has_room(machine, free, tenant)
            && !(self.rules).waits_to_move(machine, tenant, self.stays_even.then_some(from))
            && from != machine
    }

    /// Returns a placement on the first machine, in the board's order, on which the task fits and
    /// is allowed to run.
    pub fn first(&mut self, task: usize) -> Option<Placement> {
        // The charge is that of trying the machines in order, whatever was remembered.
        let before = self.steps;
        let rank = if self.trees[Scores::Equal as usize].len() < TREES_MAX {
            self.winner(task, Scores::Equal, |_, _| 0)
        } else {
            // With so many shapes, updating their trees costs more than trying the machines.
            let shape = self.shape(task);
            let mut all = self.order.iter();
            all.position(|one| self.free[*one].fits(shape) && self.allows(task, *one))
        };
        self.steps = before + 5 + rank.unwrap_or(self.order.len()) as u64 / 2;
        Some(self.usual(task, self.order[rank?]))
    }

    /// The machine with the highest score to which a task may go, and this score. Scores are
    /// remembered, so all calls must use the same `score`.
    pub fn best(
        &mut self,
        task: usize,
        score: impl Fn(&mut Board<'a>, usize) -> (i64, Devices),
    ) -> Option<(Placement, i64)> {
        let rank = self.winner(task, Scores::Given, |board, one| score(board, one).0);
        let place = self.order[rank?];
        let (score, devices) = score(self, place);
        Some((Placement { place, devices }, score))
    }

    /// The rank of the first machine with the highest score to which a task may go.
    fn winner(
        &mut self,
        task: usize,
        scores: Scores,
        score: impl Fn(&mut Board<'a>, usize) -> i64,
    ) -> Option<usize> {
        let key = (*self.shape(task), self.tenant(task).chain().to_vec());
        let mut tree = self.trees[scores as usize]
            .remove(&key)
            .unwrap_or_else(|| Tournament::new(self.free.len()));
        let ((mut marks, mark), changes) = (take(&mut self.marks), take(&mut self.changes));
        tree.update(&changes, &mut marks, mark + 1, |rank| {
            let one = self.order[rank];
            self.steps += 2;
            match self.open[one] && self.rules.has_free(one, &self.free[one], self.tenant(task)) {
                true => score(self, one),
                false => NOWHERE,
            }
        });
        (self.marks, self.changes) = ((marks, mark + 1), changes);
        let mut steps = 30;
        let rank = tree.winner_among(|rank| {
            steps += 2;
            self.allows(task, self.order[rank])
        });
        self.steps += steps;
        let trees = &mut self.trees[scores as usize];
        if trees.len() < TREES_MAX {
            trees.insert(key, tree);
        }
        rank
    }
}
