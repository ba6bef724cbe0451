//! Places tasks on machines, one after another, by a policy.

use super::{NOWHERE, Placement, Tournament};
use crate::cluster::roles::Roles;
use crate::cluster::{Demand, Machine, Obstacle, Rules, Task, Tenant, Workload};
use std::collections::BTreeMap;
use tepui_core::placement::{Devices, Free, Measure, Policy, Shape};
use tepui_core::rng::SplitMix64;

/// How many randomly chosen machines the policy `Random` tries before it falls back to checking all
/// machines.
const DRAWS_MAX: usize = 32;

/// The maximum total number of leaves in all tournament trees, at about 9 bytes each. Shapes
/// beyond that limit get no tree, so all machines are scored for each of their tasks.
const LEAVES_MAX: usize = 4_000_000;

/// A cluster to which a policy adds tasks, one after another.
#[derive(Clone, Debug)]
pub struct Placer<'a> {
    policy: Policy,
    measure: &'a Measure,
    pub(super) rules: Rules,
    /// For each shape, the rules that apply to its tasks.
    pub(super) tenants: Vec<Tenant>,
    /// The free resources of each machine. Among machines with equal scores, the first one in this
    /// order gets the task.
    free: Vec<Free>,
    fragments: Vec<i64>,
    fragment: i64,
    /// A tournament tree that tracks the best machine for a shape. It is built when the first task
    /// of the shape arrives. Trees ignore constraints and limits, so applications can share them:
    /// the key is only the shape and the reservations that the task may use.
    trees: BTreeMap<(Shape, Vec<u32>), Tournament>,
    /// For each machine, whether it is closed to new tasks.
    pub(super) closed: Vec<bool>,
    changes: Vec<u32>,
    marks: Vec<u64>,
    mark: u64,
    scored: u64,
    steps: u64,
    random: SplitMix64,
}

impl<'a> Placer<'a> {
    /// A cluster with these free resources. Among machines with equal scores, the first one in
    /// `free` gets the task. All tasks must have one of `shapes`.
    pub fn new(
        policy: Policy,
        free: Vec<Free>,
        shapes: &[Shape],
        measure: &'a Measure,
        seed: u64,
    ) -> Placer<'a> {
        let any = Machine::default();
        let roles = Roles::default();
        let rules = Rules::new(free.iter().map(|_| &any), &roles, &BTreeMap::new());
        let demands: Vec<Demand> = shapes.iter().copied().map(Demand::from).collect();
        Placer::ruled(free, rules, &demands, measure, policy, seed)
    }

    /// Like [`Placer::new`], but takes placement `rules` that already count the running tasks, and
    /// a full `Demand` for each task shape.
    pub(crate) fn ruled(
        free: Vec<Free>,
        rules: Rules,
        demands: &[Demand],
        measure: &'a Measure,
        policy: Policy,
        seed: u64,
    ) -> Placer<'a> {
        let fragments: Vec<i64> = free.iter().map(|free| measure.of(free)).collect();
        Placer {
            policy,
            measure,
            tenants: demands.iter().map(|one| rules.tenant(one)).collect(),
            rules,
            fragment: fragments.iter().sum(),
            fragments,
            trees: BTreeMap::new(),
            closed: vec![false; free.len()],
            changes: Vec::new(),
            marks: vec![0; free.len()],
            mark: 0,
            scored: 0,
            steps: 0,
            random: SplitMix64::new(seed),
            free,
        }
    }

    /// Some of a workload's machines, without tasks but with all rules of the workload. Among
    /// machines with equal scores, the first one in `machines` gets the task.
    pub fn of(
        workload: &Workload,
        machines: &[usize],
        measure: &'a Measure,
        policy: Policy,
        seed: u64,
    ) -> Placer<'a> {
        let some = machines.iter().map(|place| &workload.machines[*place]);
        let rules = Rules::new(some, &workload.roles, &workload.constraints);
        let free = workload.free(machines);
        Placer::ruled(free, rules, &workload.demands, measure, policy, seed)
    }

    /// The free resources of each machine, in order.
    #[must_use]
    pub fn free(&self) -> &[Free] {
        &self.free
    }

    /// The resources that a task requests if it has the shape with index `shape`.
    #[must_use]
    pub fn shape(&self, shape: usize) -> &Shape {
        self.tenants[shape].shape()
    }

    /// Whether a rule, rather than a lack of free resources, currently keeps tasks of a shape off a
    /// machine.
    #[must_use]
    pub fn is_forbidden(&self, shape: usize, place: usize) -> bool {
        let asked = self.shape(shape);
        let model = self.free[place].model;
        let by_rules = self.rules.is_closed(place) || self.rules.waits(place, &self.tenants[shape]);
        self.closed[place] || by_rules || asked.gpus > 0 && !asked.models.allow(model)
    }

    /// The cluster's fragmentation, in thousandths of a GPU times [`Measure::count`].
    #[must_use]
    pub fn fragment(&self) -> i64 {
        self.fragment
    }

    /// The fragmentation of each machine, in thousandths of a GPU times `Measure::count`.
    #[must_use]
    pub fn fragments(&self) -> &[i64] {
        &self.fragments
    }

    /// The work so far, in steps of a [`Budget`](crate::budget::Budget).
    #[must_use]
    pub fn steps(&self) -> u64 {
        self.steps + 2 * self.scored + 20 * self.changes.len() as u64
    }

    /// Places a task of one of the shapes. Returns `None` if it fits on no machine.
    pub fn place(&mut self, shape: usize) -> Option<Placement> {
        let found = match self.policy {
            Policy::Random => self.draw(shape),
            _ => self.best(shape),
        }?;
        self.put(shape, found);
        Some(found)
    }

    /// Why one more task of a shape may not run on a machine. Whether the machine was closed by
    /// [`Placer::close`] does not count.
    #[must_use]
    pub fn obstacles(&self, shape: usize, place: usize) -> Vec<Obstacle> {
        (self.rules).obstacles(place, &self.free[place], &self.tenants[shape])
    }

    /// Closes a machine for new tasks, or opens it again.
    pub fn close(&mut self, place: usize, closed: bool) {
        self.closed[place] = closed;
        self.changed(place);
    }

    /// Places a task with the shape index `shape` on the machine at index `place`. Returns `None`
    /// if the task may not run there.
    pub fn place_on(&mut self, shape: usize, place: usize) -> Option<Placement> {
        if !self.allows(place, shape) {
            return None;
        }
        let (_, devices) = self.score(place, shape);
        let found = Placement { place, devices };
        self.put(shape, found);
        Some(found)
    }

    /// Adds a task of one of the shapes to a machine without checking the rules.
    ///
    /// # Panics
    /// If the machine has too little free for it.
    pub fn put(&mut self, shape: usize, at: Placement) {
        let tenant = &self.tenants[shape];
        self.free[at.place].take(tenant.shape(), at.devices);
        self.rules.add(at.place, tenant);
        self.changed(at.place);
    }

    /// Adds a task of any shape to a machine without checking the rules.
    ///
    /// # Panics
    /// If the machine has too few free resources for the task.
    pub fn put_other(&mut self, task: &Task, place: usize, devices: Devices) {
        self.free[place].take(&task.shape, devices);
        self.rules.add(place, &self.rules.tenant(&Demand::of(task)));
        self.changed(place);
    }

    /// Removes a task of this shape from the placement `from`, and frees its resources there.
    pub fn remove(&mut self, shape: usize, from: Placement) {
        let tenant = &self.tenants[shape];
        self.free[from.place].give_back(tenant.shape(), from.devices);
        self.rules.remove(from.place, tenant);
        self.changed(from.place);
    }

    fn changed(&mut self, place: usize) {
        let fragment = self.measure.of(&self.free[place]);
        self.fragment += fragment - self.fragments[place];
        self.fragments[place] = fragment;
        self.changes.push(place as u32);
    }

    /// Whether a task with the shape `shape` may run on the machine `place`. This is called each
    /// time a machine is scored for a task.
    #[inline]
    fn allows(&self, place: usize, shape: usize) -> bool {
        !self.closed[place] && (self.rules).allows(place, &self.free[place], &self.tenants[shape])
    }

    #[inline]
    fn score(&self, place: usize, shape: usize) -> (i64, Devices) {
        let free = &self.free[place];
        let before = self.fragments[place];
        (self.policy).score(free, self.shape(shape), self.measure, before)
    }

    fn best(&mut self, shape: usize) -> Option<Placement> {
        let tenant = &self.tenants[shape];
        let key = (*tenant.shape(), tenant.chain().to_vec());
        let machines = self.free.len();
        let mut scored = 0;
        let mut checked = 0;
        let mut trees = std::mem::take(&mut self.trees);
        let place = if trees.len() * machines < LEAVES_MAX || trees.contains_key(&key) {
            let tree = trees.entry(key);
            let tree = tree.or_insert_with(|| Tournament::new(machines));
            self.mark += 1;
            let mut marks = std::mem::take(&mut self.marks);
            tree.update(&self.changes, &mut marks, self.mark, |place| {
                scored += 1;
                match self.rules.has_free(place, &self.free[place], tenant) && !self.closed[place] {
                    true => self.score(place, shape).0,
                    false => NOWHERE,
                }
            });
            self.marks = marks;
            let mut allows = |place: usize| {
                checked += 2;
                self.allows(place, shape)
            };
            let first = tree.winner().filter(|place| allows(*place));
            first.or_else(|| tree.winner_among(allows))
        } else {
            let mut all = (0..machines).inspect(|_| checked += 1);
            match self.policy {
                Policy::FirstFit => all.find(|place| self.allows(*place, shape)),
                _ => (all.filter(|place| self.allows(*place, shape)))
                    .min_by_key(|place| -self.score(*place, shape).0),
            }
        };
        (self.trees, self.scored) = (trees, self.scored + scored);
        self.steps += checked;
        let (place, (_, devices)) = (place?, self.score(place?, shape));
        Some(Placement { place, devices })
    }

    fn draw(&mut self, shape: usize) -> Option<Placement> {
        let place = self.draw_machine(shape)?;
        let free = &self.free[place];
        let asked = self.shape(shape);
        if !asked.is_share() {
            let devices = free.usual_devices(asked);
            return Some(Placement { place, devices });
        }
        let fitting: Vec<usize> = free
            .devices()
            .iter()
            .enumerate()
            .filter(|(_, free)| **free >= asked.gpu_milli)
            .map(|(index, _)| index)
            .collect();
        let devices = Devices(1 << fitting[self.random.below(fitting.len())]);
        Some(Placement { place, devices })
    }

    /// Randomly picks one of the machines on which a task of this `shape` fits, each with the same
    /// probability.
    fn draw_machine(&mut self, shape: usize) -> Option<usize> {
        for _ in 0..DRAWS_MAX {
            let place = self.random.below(self.free.len());
            if self.allows(place, shape) {
                return Some(place);
            }
        }
        let all = 0..self.free.len();
        let fitting: Vec<usize> = all.filter(|place| self.allows(*place, shape)).collect();
        match fitting.len() {
            0 => None,
            count => Some(fitting[self.random.below(count)]),
        }
    }
}
