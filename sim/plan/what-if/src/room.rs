//! Proves without a simulation that all tasks of lost machines restart.
//!
//! A waiting task starts as long as one machine has capacity for it and its constraints allow that
//! machine. Only the other lost tasks can fill such a machine. So if it would take more tasks to
//! fill all these machines than were lost, the order of the offers does not matter.

use super::cluster::{Cluster, Standing};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tepui_core::placement::{Amounts, Free, Shape, times};
use tepui_plan::cluster::roles::covers;
use tepui_plan::cluster::{Constraint, Machine, per_host};

/// The allocator does not offer a machine that has fewer free cpus than this, in thousandths, and
/// also little free memory.
const OFFERED_CPU_MILLI: i64 = 10;

/// The machines on which a shape fits are cached if there are at most this many. If there are more,
/// a search through all machines stops early.
const REMEMBERED_MAX: usize = 512;

/// How much capacity the remaining machines have for the tasks of the lost machines.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Margin {
    /// Whether all tasks of the lost machines are certain to fit elsewhere, in whatever order they
    /// are placed.
    pub(super) is_proven: bool,
    /// The number of places where a lost task could start again, for the lost task that has the
    /// fewest. Counting stops once enough places are found.
    pub(super) places: usize,
}

impl Margin {
    /// The margin for the case in which no task has to be placed elsewhere.
    pub(super) const UNLIMITED: Margin = Margin {
        is_proven: true,
        places: usize::MAX,
    };

    pub(super) fn min(self, other: Margin) -> Margin {
        Margin {
            is_proven: self.is_proven && other.is_proven,
            places: self.places.min(other.places),
        }
    }
}

/// The free capacity of a simulated cluster that has settled.
pub(super) struct FreeRoom {
    cluster: Cluster,
    /// For each machine, the indexes of the tasks that run on it.
    tasks: Vec<Vec<usize>>,
    /// One entry for each request of the plan.
    traits: Vec<Traits>,
    /// The machines on which each shape fits; `None` if there are many.
    fitting: BTreeMap<Shape, Option<Vec<usize>>>,
}

/// What the proof needs to know about the tasks of one request.
struct Traits {
    /// A number that is equal for requests of applications with the same name.
    application: usize,
    /// Whether a quota or an already waiting instance might keep such a task from starting. The
    /// proof does not cover these cases.
    needs_simulation: bool,
    /// Whether the constraints do not depend on where other instances run.
    is_fixed: bool,
    /// Whether an instance on one machine can rule out other machines, such as those in its rack.
    is_interacting: bool,
}

/// The lost tasks that compete with one lost task for capacity.
struct Rivals {
    count: usize,
    /// For each resource, the largest amount that any of these competing tasks requests.
    largest: Amounts,
    /// Whether a single competing task must be assumed to make a machine unusable, however many
    /// resources remain free there.
    is_one_enough: bool,
}

impl FreeRoom {
    pub(super) fn new(cluster: Cluster) -> FreeRoom {
        let plan = cluster.plan.clone();
        let mut tasks = vec![Vec::new(); plan.totals.len()];
        let mut waiting = BTreeSet::new();
        for (unit, standing) in cluster.standings.iter().enumerate() {
            match standing {
                Standing::Runs(machine) => tasks[*machine].push(unit),
                Standing::Waiting => {
                    waiting.insert(&plan.demand(&plan.units[unit]).application);
                }
                Standing::ToCome | Standing::Ended => {}
            }
        }
        let interacting = interacting(&cluster);
        let mut numbers: BTreeMap<&str, usize> = BTreeMap::new();
        let traits = plan.requests.iter().map(|request| {
            let demand = &request.demand;
            // A guarantee holds resources back from all other roles.
            let has_quota = cluster.roles.0.iter().any(|(role, settings)| {
                !settings.guarantees.is_empty()
                    || !settings.limits.is_empty() && covers(role, &demand.role)
            });
            let constraints = plan.empty.constraints_of(&demand.application);
            let is_fixed = constraints.iter().all(Constraint::is_fixed);
            let next = numbers.len();
            Traits {
                application: *numbers.entry(&demand.application).or_insert(next),
                needs_simulation: has_quota || !is_fixed && waiting.contains(&demand.application),
                is_fixed,
                is_interacting: interacting.contains(&demand.application),
            }
        });
        FreeRoom {
            traits: traits.collect(),
            fitting: BTreeMap::new(),
            tasks,
            cluster,
        }
    }

    /// Computes how much capacity is left elsewhere for the tasks of the `lost` machines. `lost`
    /// must be sorted.
    pub(super) fn margin(&mut self, lost: &[usize]) -> Margin {
        self.for_lost_tasks(lost, |cluster, machine, request| {
            cluster.rules.remove(machine, &cluster.tenants[request]);
        });
        let margin = self.margin_without_them(lost);
        self.for_lost_tasks(lost, |cluster, machine, request| {
            cluster.rules.add(machine, &cluster.tenants[request]);
        });
        margin
    }

    fn for_lost_tasks(&mut self, lost: &[usize], each: impl Fn(&mut Cluster, usize, usize)) {
        for machine in lost {
            for unit in &self.tasks[*machine] {
                let request = self.cluster.plan.units[*unit].request;
                each(&mut self.cluster, *machine, request);
            }
        }
    }

    fn margin_without_them(&mut self, lost: &[usize]) -> Margin {
        let plan = self.cluster.plan.clone();
        let mut margin = Margin::UNLIMITED;
        let mut requests = BTreeSet::new();
        let mut instances: BTreeMap<usize, usize> = BTreeMap::new();
        let mut largest = Amounts::default();
        for unit in lost.iter().flat_map(|machine| &self.tasks[*machine]) {
            let unit = &plan.units[*unit];
            let traits = &self.traits[unit.request];
            if traits.needs_simulation {
                margin.is_proven = false;
            }
            if unit.ends {
                continue;
            }
            let demand = plan.demand(unit);
            requests.insert(unit.request);
            *instances.entry(traits.application).or_default() += 1;
            for (resource, amount) in Amounts::of_shape(&demand.shape).iter() {
                largest[resource] = largest[resource].max(amount);
            }
        }
        let count = instances.values().sum();
        for request in requests {
            let demand = &plan.requests[request].demand;
            let traits = &self.traits[request];
            let has_siblings = instances[&traits.application] > 1;
            let interacts = has_siblings && traits.is_interacting;
            let rivals = Rivals {
                count,
                largest,
                // For a task with GPUs, assume that one competing task can block a machine, because
                // resource totals do not show how much of each GPU is free. The same applies if
                // other instances of its application can rule out a machine.
                is_one_enough: demand.shape.gpus > 0 || has_siblings && !traits.is_fixed,
            };
            let places = self.places(request, lost, &rivals);
            margin = margin.min(Margin {
                is_proven: places >= count && !interacts,
                places,
            });
            if places == 0 {
                break;
            }
        }
        margin
    }

    /// How many competing tasks would have to start before a task with this request fits on no
    /// machine.
    fn places(&mut self, request: usize, lost: &[usize], rivals: &Rivals) -> usize {
        let cluster = &self.cluster;
        let tenant = &cluster.tenants[request];
        let shape = Shape {
            cpu_milli: tenant.shape().cpu_milli.max(OFFERED_CPU_MILLI),
            ..*tenant.shape()
        };
        let machines = &cluster.plan.empty.machines;
        // Skipping machines with reservations is safe, because it can only lower the count.
        let room = |machine: usize| {
            let free = cluster.free[machine].as_ref()?;
            let is_open = !machines[machine].closed && machines[machine].reserved.is_empty();
            (is_open && free.fits(&shape)).then_some(free)
        };
        let few = self.fitting.entry(shape).or_insert_with(|| {
            let fitting = (0..machines.len()).filter(|machine| room(*machine).is_some());
            let fitting: Vec<usize> = fitting.take(REMEMBERED_MAX + 1).collect();
            (fitting.len() <= REMEMBERED_MAX).then_some(fitting)
        });
        let candidates: &mut dyn Iterator<Item = usize> = match few {
            Some(few) => &mut few.iter().copied(),
            None => &mut (0..machines.len()),
        };
        let mut places = 0;
        for machine in candidates {
            let Some(free) = room(machine) else { continue };
            if cluster.rules.waits(machine, tenant) || lost.binary_search(&machine).is_ok() {
                continue;
            }
            places += rivals.needed_to_fill(free, &shape);
            if places >= rivals.count {
                break;
            }
        }
        places
    }
}

impl Rivals {
    /// How many competing tasks must start on a machine before a shape no longer fits there.
    fn needed_to_fill(&self, free: &Free, shape: &Shape) -> usize {
        if self.is_one_enough {
            return 1;
        }
        let mut beside = Amounts::of_free(free);
        beside -= Amounts::of_shape(shape);
        let each = self.largest.iter();
        let harmless = each.map(|(resource, amount)| times(beside[resource], amount));
        harmless.fold(self.count as i64, i64::min) as usize + 1
    }
}

/// The applications with a constraint that counts instances on several machines together.
fn interacting(cluster: &Cluster) -> BTreeSet<Arc<str>> {
    let snapshot = &cluster.plan.empty;
    let hosts: BTreeSet<&str> = snapshot.machines.iter().map(Machine::host).collect();
    let share_hosts = hosts.len() < snapshot.machines.len();
    let is_local = |constraint: &Constraint| {
        constraint.is_fixed() || !share_hosts && per_host(constraint, &snapshot.machines).is_some()
    };
    let all = snapshot
        .constraints
        .iter()
        .filter(|(_, constraints)| !constraints.iter().all(is_local));
    all.map(|(application, _)| application.clone()).collect()
}
