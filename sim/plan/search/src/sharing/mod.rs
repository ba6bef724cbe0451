//! How many machines services and batch work need apart, and how many if they share them (Verma et
//! al., "Large-scale cluster management at Google with Borg", EuroSys 2015, 5.2).
//!
//! Each arrangement gets the fewest machines on which a replay keeps the same limits on waits.

mod preemptible;
mod replay;
mod work;

pub use replay::{Replayed, Waits};
pub use work::{Kind, Work};

use crate::budget::Budget;
use crate::cluster::Machine;
use crate::lists::total;
use crate::parallel::in_parallel;
use replay::Failure;
use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::time::Duration;
use tepui_core::placement::{Amounts, Capacity, Models, Policy};
use tepui_core::rng::SplitMix64;

/// The input's machines are repeated up to this number, if they are too few.
pub const MACHINES_MAX: usize = 20_000;

/// Which work runs in a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Arrangement {
    /// Only the services.
    Services,
    /// Only the batch work.
    Batch,
    /// Both, and a service waits until enough batch work has ended.
    Together,
    /// Both, and batch work is preempted for a service that fits nowhere.
    Preempting,
}

impl Arrangement {
    /// All arrangements.
    pub const ALL: [Arrangement; 4] = [
        Arrangement::Services,
        Arrangement::Batch,
        Arrangement::Together,
        Arrangement::Preempting,
    ];

    /// Whether the cluster runs work of this kind.
    #[must_use]
    pub fn includes(self, kind: Kind) -> bool {
        match self {
            Arrangement::Services => kind == Kind::Service,
            Arrangement::Batch => kind == Kind::Batch,
            Arrangement::Together | Arrangement::Preempting => true,
        }
    }
}

/// The conditions under which all arrangements are compared.
#[derive(Clone, Debug)]
pub struct Options {
    /// The longest mean wait of the services.
    pub service_wait: Duration,
    /// The longest mean wait of the batch work. Work that a preemption destroys counts as waiting.
    pub batch_wait: Duration,
    /// Whether a preempted task continues where it was stopped.
    pub keeps_progress: bool,
    /// The policy that chooses among the machines on which a task fits.
    pub policy: Policy,
    /// Each seed gives an order in which the machines are added.
    pub seeds: RangeInclusive<u64>,
}

/// The fewest machines that were found for an arrangement.
#[derive(Clone, Debug, PartialEq)]
pub struct Fleet {
    /// The work on these machines.
    pub arrangement: Arrangement,
    /// The number of machines.
    pub machines: usize,
    /// Their resources, without those of per-host daemons.
    pub amounts: Amounts,
    /// The waits on these machines.
    pub replayed: Replayed,
}

/// The machines that each arrangement needs.
#[derive(Clone, Debug, PartialEq)]
pub struct Comparison {
    /// The result of each of [`Arrangement::ALL`].
    pub all: Vec<Fleet>,
}

/// Why no number of machines is enough.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NeverEnough {
    /// The largest number of machines that was tried.
    pub machines: usize,
    /// A task that still waits on these machines.
    pub task: String,
}

impl Comparison {
    /// The result of one arrangement.
    #[must_use]
    pub fn of(&self, arrangement: Arrangement) -> &Fleet {
        let mut all = self.all.iter();
        all.find(|one| one.arrangement == arrangement)
            .expect("each arrangement has a result")
    }

    /// The machines of two separate clusters.
    #[must_use]
    pub fn apart(&self) -> usize {
        self.of(Arrangement::Services).machines + self.of(Arrangement::Batch).machines
    }

    /// The shared cluster with fewer machines. It has preemption only if that saves a machine.
    #[must_use]
    pub fn shared(&self) -> &Fleet {
        let together = self.of(Arrangement::Together);
        let preempting = self.of(Arrangement::Preempting);
        if preempting.machines < together.machines {
            preempting
        } else {
            together
        }
    }
}

/// Finds the machines that each arrangement needs. If the budget is too small, seeds are left out
/// for all arrangements alike.
///
/// # Errors
/// If a task waits too long on any number of machines, as it does if its constraints forbid it.
pub fn compare(work: &Work, options: &Options, budget: &Budget) -> Result<Comparison, NeverEnough> {
    let are_alike = sizes(&work.machines).len() == 1 && work.constraints.is_empty();
    let mut best: Vec<Fleet> = Vec::new();
    let mut steps = 0;
    for seed in options.seeds.clone() {
        if !best.is_empty() && (are_alike || !budget.spend(steps)) {
            break;
        }
        budget.tell(format!("seed {seed}"));
        let found = in_parallel(&Arrangement::ALL, |arrangement| {
            let mut search = Search {
                work,
                options,
                arrangement: *arrangement,
                steps: 0,
            };
            (search.fewest(seed), search.steps)
        });
        steps = found.iter().map(|(_, steps)| steps).sum();
        for (index, (fleet, _)) in found.into_iter().enumerate() {
            let fleet = fleet?;
            match best.get_mut(index) {
                Some(known) if fleet.machines < known.machines => *known = fleet,
                Some(_) => {}
                None => best.push(fleet),
            }
        }
    }
    Ok(Comparison { all: best })
}

/// Orders machines from the smallest to the largest.
type Size = (usize, i64, i64, i64, Models);

fn size(capacity: &Capacity) -> Size {
    (
        capacity.gpus,
        capacity.cpu_milli,
        capacity.memory_mib,
        capacity.disk_mib,
        capacity.model,
    )
}

fn sizes(machines: &[Machine]) -> BTreeSet<Size> {
    machines.iter().map(|one| size(&one.capacity)).collect()
}

struct Search<'a> {
    work: &'a Work,
    options: &'a Options,
    arrangement: Arrangement,
    steps: u64,
}

/// Machines that are enough, and the waits on them.
struct Enough {
    machines: Vec<Machine>,
    replayed: Replayed,
}

impl Search<'_> {
    fn attempt(&mut self, machines: Vec<Machine>) -> Result<Enough, Failure> {
        let (result, steps) = replay::run(self.work, self.options, self.arrangement, &machines);
        self.steps += steps;
        result.map(|replayed| Enough { machines, replayed })
    }

    fn fewest(&mut self, seed: u64) -> Result<Fleet, NeverEnough> {
        let mut best = self.any_enough(seed)?;
        best = self.without_last(best, &|_| true);
        // The last machine may be needed only because it is the first of its size. So the machines
        // before it are tried size by size.
        let sizes = sizes(&best.machines);
        if sizes.len() > 1 {
            for one in sizes {
                best = self.without_last(best, &|machine| size(&machine.capacity) == one);
            }
        }
        let capacities = best.machines.iter().map(|one| &one.capacity);
        Ok(Fleet {
            arrangement: self.arrangement,
            machines: best.machines.len(),
            amounts: total(capacities.map(Amounts::of_capacity)),
            replayed: best.replayed,
        })
    }

    /// Doubles the number of machines until they are enough.
    fn any_enough(&mut self, seed: u64) -> Result<Enough, NeverEnough> {
        let all = &self.work.machines;
        let order = SplitMix64::new(seed).shuffled(all.len());
        let nth = |number: usize| {
            let mut machine = all[order[number % all.len()]].clone();
            if number >= all.len() {
                // A copy is another host, as constraints count them.
                machine.hostname = format!("{}-copy-{number}", machine.host());
            }
            machine
        };
        let for_each_task = all.len().saturating_mul(self.work.members.len());
        let most = for_each_task.min(MACHINES_MAX).max(all.len());
        let mut count = 1;
        loop {
            match self.attempt((0..count).map(nth).collect()) {
                Ok(enough) => return Ok(enough),
                Err(Failure { waiting }) if count == most => {
                    return Err(NeverEnough {
                        machines: count,
                        task: self.work.members[waiting].task.name.clone(),
                    });
                }
                Err(_) => count = most.min(2 * count),
            }
        }
    }

    /// Removes as many of the selected machines as possible, from the end, by bisection.
    fn without_last(&mut self, mut best: Enough, is_selected: &dyn Fn(&Machine) -> bool) -> Enough {
        let all = best.machines.clone();
        let mut enough = all.iter().filter(|machine| is_selected(machine)).count();
        let mut least = 0;
        while least < enough {
            let middle = usize::midpoint(least, enough);
            let mut machines = all.clone();
            let mut seen = 0;
            machines.retain(|machine| {
                if !is_selected(machine) {
                    return true;
                }
                seen += 1;
                seen <= middle
            });
            match self.attempt(machines) {
                Ok(fewer) => {
                    best = fewer;
                    enough = middle;
                }
                Err(_) => least = middle + 1,
            }
        }
        best
    }
}
