//! Adds tasks to a snapshot, to find out how many more fit and why no more do.

use super::counted::allowed;
use crate::cluster::{Demand, Obstacle, Rules, Snapshot, Spread, Tenant};
use crate::lists::{tally, total};
use alloc::collections::BTreeMap;
use alloc::vec;
use alloc::vec::Vec;
use tepui_core::placement::{Amounts, Dimension, Free, Lacks, Shape, on_machine, times};

/// Why a machine takes no more tasks of one kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Cause {
    /// The machine has too little of this resource left for another task.
    Lacks(Lacks),
    /// A placement constraint or a role's quota limit forbids more such tasks on the machine.
    Forbidden,
}

/// How many more tasks of one kind fit on a machine, and what prevents the machine from taking more
/// than that.
pub type Fits = (i64, Cause);

/// Like [`on_machine`], but skips the divisions if too few cpus are free, which is the common case.
#[inline]
#[must_use]
pub fn on_full_machine(free: &Free, shape: &Shape) -> (i64, Lacks) {
    let is_short = shape.cpu_milli > free.cpu_milli.max(0);
    match is_short && (shape.gpus == 0 || shape.models.allow(free.model)) {
        true => (0, Lacks::Cpu),
        false => on_machine(free, shape),
    }
}

/// The free resources of a cluster, and the rules that restrict their use.
#[derive(Clone, Debug)]
pub struct Occupied {
    /// The free resources of each machine.
    pub free: Vec<Free>,
    /// The rules, with all placed tasks counted.
    pub rules: Rules,
}

/// How much of a resource is missing for one more task, on the machines that have too little of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Shortfall {
    /// How many machines have too little of the resource.
    pub machines: usize,
    /// On how many of these machines this resource is the only obstacle for the task.
    pub alone: usize,
    /// The smallest shortfall among the machines that have too little of this resource.
    pub least: i64,
    /// The median amount of the resource that these machines lack. With an even number of machines,
    /// it is the lower of the two middle amounts.
    pub median: i64,
}

/// On how many machines one more task fits, and what prevents it on the others.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WhyNot {
    /// How many machines there are.
    pub machines: usize,
    /// How many machines would accept one more task.
    pub would_take: usize,
    /// For each obstacle, the number of machines on which it prevents one more task. A machine can
    /// have several obstacles.
    pub obstacles: BTreeMap<Obstacle, usize>,
    /// How much of each resource is missing. Resources that are reserved for other roles count as
    /// missing.
    pub shortfalls: BTreeMap<Dimension, Shortfall>,
}

impl Occupied {
    /// Takes the free resources and the placement rules from a snapshot of the cluster.
    #[must_use]
    pub fn of(snapshot: &Snapshot) -> Occupied {
        Occupied {
            free: snapshot.free(),
            rules: snapshot.rules(),
        }
    }

    /// Prepares a demand for the checks of this module: looks up the rules for its role and its
    /// application.
    #[must_use]
    pub fn tenant(&self, demand: &Demand) -> Tenant {
        self.rules.tenant(demand)
    }

    /// Whether one more task of a tenant fits on a machine and may run there.
    #[must_use]
    pub fn allows(&self, machine: usize, tenant: &Tenant) -> bool {
        self.rules.allows(machine, &self.free[machine], tenant)
    }

    /// How many more tasks fit on a machine, without regard to constraints and limits.
    #[must_use]
    pub fn fits_on(&self, machine: usize, tenant: &Tenant) -> Fits {
        let free = &self.free[machine];
        let shape = tenant.shape();
        // Build the role's view of the free resources only for reserved or closed machines. That
        // copies them, and this runs for every kind of task on every machine.
        let (fit, lacks) = match self.rules.is_reserved(machine) || self.rules.is_closed(machine) {
            true => on_machine(&self.rules.view(machine, free, tenant), shape),
            false => on_full_machine(free, shape),
        };
        (fit, Cause::Lacks(lacks))
    }

    /// [`Occupied::fits_on`] for each machine. It depends only on the shape and the role.
    #[must_use]
    pub fn fits(&self, tenant: &Tenant) -> Vec<Fits> {
        let all = 0..self.free.len();
        all.map(|machine| self.fits_on(machine, tenant)).collect()
    }

    /// How many more tasks with the resources and constraints of `tenant` fit in the cluster.
    #[must_use]
    pub fn fit_more(&self, tenant: &Tenant) -> i64 {
        self.more(tenant, &mut self.fits(tenant))
    }

    /// How many more tasks would fit if all free resources were on one machine.
    #[must_use]
    pub fn by_totals(&self, tenant: &Tenant) -> i64 {
        let free = self.free.iter().enumerate();
        let views = free.map(|(machine, free)| self.rules.view(machine, free, tenant));
        times_in_all(views, tenant.shape())
    }

    /// Adds as many such tasks as fit, and returns why no more fit: for each cause, the number of
    /// machines to which it applies.
    #[must_use]
    pub fn causes(&self, tenant: &Tenant) -> BTreeMap<Cause, usize> {
        let mut fits = self.fits(tenant);
        self.more(tenant, &mut fits);
        self.counted(&fits)
    }

    /// For each cause in `fits`, the number of machines to which it applies. Closed machines are
    /// not counted.
    #[must_use]
    pub fn counted(&self, fits: &[Fits]) -> BTreeMap<Cause, usize> {
        let open = (0..fits.len()).filter(|machine| !self.rules.is_closed(*machine));
        tally(open.map(|machine| fits[machine].1))
    }

    /// Places up to `most` tasks, and returns how many were placed.
    ///
    /// Without constraints, machines are filled one after another. With constraints, machines with
    /// the same attribute values form a group, and the groups get one task each in turn, as long as
    /// any of them accepts one. So the groups grow evenly, as `GROUP_BY` requires. A `CLUSTER`
    /// constraint without instances begins with the group on which most tasks fit.
    pub fn place(&mut self, tenant: &Tenant, most: i64) -> i64 {
        self.place_each(tenant, most, |_| {})
    }

    /// Like [`Occupied::place`], but also calls `seen` for each placed task, with its machine.
    fn place_each(&mut self, tenant: &Tenant, most: i64, mut seen: impl FnMut(usize)) -> i64 {
        let mut groups = self.groups(tenant);
        let mut placed = 0;
        while placed < most {
            let before = placed;
            for group in &mut groups {
                let all_at_once = !tenant.is_constrained();
                while placed < most
                    && let Some(machine) = self.place_in(group, tenant)
                {
                    seen(machine);
                    placed += 1;
                    if !all_at_once {
                        break;
                    }
                }
            }
            if placed == before {
                break;
            }
            groups.retain(|group| !group.is_empty());
        }
        placed
    }

    /// The machines on which at least one more task fits, grouped by the attribute values that the
    /// constraints use. Groups are in the order in which they get tasks. In each group, the last
    /// machine of the list is used first.
    fn groups(&self, tenant: &Tenant) -> Vec<Vec<usize>> {
        let mut by_values: BTreeMap<Vec<u32>, (i64, Vec<usize>)> = BTreeMap::new();
        for (machine, (fit, _)) in self.fits(tenant).into_iter().enumerate() {
            if fit > 0 {
                let group = by_values.entry(self.values(machine, tenant)).or_default();
                group.0 += fit;
                group.1.push(machine);
            }
        }
        let mut groups: Vec<(i64, Vec<usize>)> = by_values.into_values().collect();
        groups
            .iter_mut()
            .for_each(|(_, machines)| machines.reverse());
        if self.rules.spread(tenant).is_some_and(Spread::clusters) {
            groups.sort_by_key(|(fit, machines)| {
                (core::cmp::Reverse(*fit), machines.last().copied())
            });
        } else {
            groups.sort_by_key(|(_, machines)| machines.last().copied());
        }
        groups.into_iter().map(|(_, machines)| machines).collect()
    }

    /// Places one task on a machine of a group, and returns the machine. Removes full machines from
    /// the group. If the role's limit blocks all machines that are left, these are removed too,
    /// because the limit will not allow more later.
    fn place_in(&mut self, group: &mut Vec<usize>, tenant: &Tenant) -> Option<usize> {
        let mut waiting = Vec::new();
        let mut placed = None;
        while let Some(machine) = group.last().copied() {
            let free = &self.free[machine];
            if self.rules.allows(machine, free, tenant) {
                let devices = free.usual_devices(tenant.shape());
                self.free[machine].take(tenant.shape(), devices);
                self.rules.add(machine, tenant);
                placed = Some(machine);
                break;
            }
            if self.rules.waits(machine, tenant) {
                // A constraint blocks this machine, and so the whole group: its machines all have
                // the same attribute values.
                break;
            }
            group.pop();
            if self.fits_on(machine, tenant).0 > 0 {
                waiting.push(machine);
            }
        }
        // The `waiting` machines have capacity, but the role's limit blocks them. If a task was
        // placed nevertheless, it uses resources reserved for its role, which already count towards
        // the limit. The `waiting` machines stay in the group for as long as another machine
        // accepts tasks.
        if placed.is_some() {
            group.splice(0..0, waiting.into_iter().rev());
        }
        placed
    }

    /// Returns the machine's attribute values that the tenant's constraints refer to, as indices.
    /// If two machines have equal results, these constraints cannot tell them apart.
    fn values(&self, machine: usize, tenant: &Tenant) -> Vec<u32> {
        let spread = self.rules.spread(tenant);
        spread.map_or(Vec::new(), |spread| spread.values(machine))
    }

    /// Returns how many more tasks fit in total, taking constraints and limits into account. `fits`
    /// comes from [`Occupied::fits`], and is lowered accordingly: a machine's entry is capped at
    /// the number of tasks that all machines with the same attribute values may get together.
    pub fn more(&self, tenant: &Tenant, fits: &mut [Fits]) -> i64 {
        let spread = self.rules.spread(tenant);
        let mut each: Vec<i64> = fits.iter().map(|(fit, _)| *fit).collect();
        let limit = self.rules.within_limit(tenant);
        let total = limit.and_then(|limit| Some(allowed(spread, &mut each)?.min(limit)));
        // If the total cannot be computed by a formula, find it by placing tasks one by one on a
        // copy.
        let total = total.unwrap_or_else(|| {
            let mut on = vec![0; each.len()];
            let total = (self.clone()).place_each(tenant, i64::MAX, |machine| on[machine] += 1);
            let mut by_values: BTreeMap<Vec<u32>, i64> = BTreeMap::new();
            for (machine, tasks) in on.into_iter().enumerate() {
                *by_values.entry(self.values(machine, tenant)).or_default() += tasks;
            }
            let all = 0..each.len();
            each = all
                .map(|one| by_values[&self.values(one, tenant)])
                .collect();
            total
        });
        // Lower each machine's count in `fits` to what the constraints allow. Skip this for a
        // `CLUSTER` constraint that has no instances yet: the first task could go to any machine
        // and the others would follow it, so any machine could be filled.
        if !spread.is_some_and(Spread::clusters) {
            for (fits, most) in fits.iter_mut().zip(each) {
                if most.min(total) < fits.0 {
                    *fits = (most.min(total), Cause::Forbidden);
                }
            }
        }
        total
    }

    /// On how many machines one more task fits, and what prevents it on the other machines.
    #[must_use]
    pub fn why_not(&self, tenant: &Tenant) -> WhyNot {
        let mut why = WhyNot {
            machines: self.free.len(),
            ..WhyNot::default()
        };
        let mut missing: BTreeMap<Dimension, (Vec<i64>, usize)> = BTreeMap::new();
        for (machine, free) in self.free.iter().enumerate() {
            let obstacles = self.rules.obstacles(machine, free, tenant);
            if obstacles.is_empty() {
                why.would_take += 1;
            }
            let alone = usize::from(obstacles.len() == 1);
            for obstacle in obstacles {
                if let Obstacle::Short(resource) | Obstacle::Reserved(resource) = obstacle {
                    let view = self.rules.view(machine, free, tenant);
                    let entry = missing.entry(resource).or_default();
                    entry.0.push(short_by(&view, tenant.shape(), resource));
                    entry.1 += alone;
                }
                *why.obstacles.entry(obstacle).or_insert(0) += 1;
            }
        }
        let shortfall = |(resource, (mut amounts, alone)): (Dimension, (Vec<i64>, usize))| {
            amounts.sort_unstable();
            let shortfall = Shortfall {
                machines: amounts.len(),
                alone,
                least: amounts[0],
                median: amounts[(amounts.len() - 1) / 2],
            };
            (resource, shortfall)
        };
        why.shortfalls = missing.into_iter().map(shortfall).collect();
        why
    }
}

/// How much of a resource a machine lacks for one more task. For GPUs, this assumes that the task
/// gets the GPUs with the most free capacity, and sums what each of them lacks.
fn short_by(view: &Free, shape: &Shape, resource: Dimension) -> i64 {
    let asked = Amounts::of_shape(shape)[resource];
    let sum = asked - Amounts::of_free(view)[resource];
    if resource != Dimension::Gpu {
        return sum;
    }
    let mut devices = view.devices().to_vec();
    devices.sort_unstable_by_key(|free| core::cmp::Reverse(*free));
    devices.resize(devices.len().max(shape.gpus as usize), 0);
    let best = devices.iter().take(shape.gpus as usize);
    let each: i64 = best
        .map(|free| i64::from((shape.gpu_milli - free).max(0)))
        .sum();
    each.max(sum)
}

/// How many more tasks of a shape fit on all machines.
#[must_use]
pub fn fit_more(free: &[Free], shape: &Shape) -> i64 {
    free.iter().map(|free| on_machine(free, shape).0).sum()
}

/// How many more tasks of a shape would fit if all free resources were on one machine.
#[must_use]
pub fn by_totals(free: &[Free], shape: &Shape) -> i64 {
    times_in_all(free.iter().copied(), shape)
}

fn times_in_all(free: impl Iterator<Item = Free>, shape: &Shape) -> i64 {
    let sum = total(free.map(|free| Amounts::of_free(&free)));
    let asked = Amounts::of_shape(shape);
    let bounds = sum.iter().map(|(one, sum)| times(sum, asked[one]));
    bounds.min().unwrap_or(0)
}
