//! The simulated cluster in which tasks arrive and finish: its machines, the allocator that offers
//! their resources, and the frameworks that launch tasks on them.

use super::load::Arrival;
use super::options::{CYCLE, Options};
use super::outcome::{Outcome, Point};
use crate::PlanError;
use crate::cluster::{Machine, Workload, offered};
use crate::frameworks::Frameworks;
use crate::lists::numbered;
use std::collections::BTreeMap;
use std::time::Duration;
use tepui_core::allocator::{Allocation, Options as Allocating};
use tepui_core::ids::AgentId;
use tepui_core::placement::{Amounts, Devices, Free, Measure, Mix, Shape};
use tepui_core::resources::{Resource, Resources, Role};
use tepui_core::time::Time;

/// How long a framework that has waiting tasks is not offered resources that it declined. This is
/// the default of Mesos.
const REFUSE: Duration = Duration::from_secs(5);

/// The budget steps that are charged for an offer, and the additional steps for a filter on that
/// offer.
const OFFER_STEPS: u64 = 50;
const FILTER_STEPS: u64 = 70;

#[derive(Debug)]
struct Running {
    framework: usize,
    machine: usize,
    shape: usize,
    devices: Devices,
}

/// What a framework returns of an offer.
#[derive(Clone, Debug)]
struct Declined {
    framework: usize,
    resources: Resources,
    refuse: Option<Duration>,
}

#[derive(Debug)]
pub(super) struct Cluster {
    /// The distinct shapes. Waiting and running tasks have indices into this list.
    shapes: Vec<Shape>,
    /// For each of the workload's shapes, its index in `shapes`.
    shape_of: Vec<usize>,
    /// The resources of each of `shapes`.
    asked: Vec<Resources>,
    pub(super) frameworks: Frameworks<Arrival>,
    /// The resources of each machine that no task uses.
    idle: Vec<Free>,
    /// The fragmentation of each machine, as [`Measure::of`] computes it. `None` if the machine has
    /// changed since.
    fragments: Vec<Option<i64>>,
    gpu_milli: i64,
    mix: Mix,
    /// The running tasks, by the second in which they end.
    ends: BTreeMap<u64, Vec<Running>>,
    cycle: Vec<Allocation>,
    /// By machine, what returns to the allocator at the end of the current cycle.
    declined: Vec<Option<Declined>>,
    /// The budget steps that the current allocation cycle has used.
    steps: u64,
}

/// Converts amounts to the resources that agents offer and tasks request. Equal amounts share one
/// list, and all lists share their kinds, because cache misses take most of a large cluster's time.
struct Lists {
    /// Some amount of each kind.
    kinds: Resources,
    known: BTreeMap<[i64; 3], Resources>,
}

impl Lists {
    fn new() -> Result<Lists, PlanError> {
        Ok(Lists {
            kinds: resources(1, 1, 1)?,
            known: BTreeMap::new(),
        })
    }

    fn of(&mut self, cpu_milli: i64, memory_mib: i64, gpus: i64) -> Result<Resources, PlanError> {
        let own = resources(cpu_milli, memory_mib, gpus)?;
        let items = own.iter().map(|item| {
            let shared = self.kinds.find(&item.kind).unwrap_or(item);
            Resource::new(shared.kind.clone(), item.value.clone())
        });
        let known = self.known.entry([cpu_milli, memory_mib, gpus]);
        let known = known.or_insert_with(|| Resources::new(items).expect("they were valid"));
        Ok(known.clone())
    }
}

fn resources(cpu_milli: i64, memory_mib: i64, gpus: i64) -> Result<Resources, PlanError> {
    // `gpu_milli` becomes the scalar `gpus` unchanged. This simulation uses only whole GPUs, so it
    // passes their count, and not thousandths.
    let amounts = Amounts {
        cpu_milli,
        memory_mib,
        gpu_milli: gpus,
        ..Amounts::default()
    };
    offered::unreserved(&amounts).map_err(PlanError::Mismatch)
}

/// Whether a task fits on an offer, which contains all `idle` resources of its machine.
fn fits(shape: &Shape, idle: &Free) -> bool {
    idle.memory_mib >= shape.memory_mib && idle.runs(shape)
}

fn time(second: u64) -> Time {
    // The first cycle is one interval after time zero.
    Time::ZERO + CYCLE * u32::try_from(second + 1).expect("bounded by the options")
}

impl Cluster {
    pub(super) fn new(
        workload: &Workload,
        shapes: &[Shape],
        options: &Options,
    ) -> Result<Cluster, PlanError> {
        let allocating = Allocating {
            allocation_interval: CYCLE,
            agent_order: options.order,
            ..Allocating::default()
        };
        let (shapes, shape_of) = numbered(shapes.iter().copied());
        let mut lists = Lists::new()?;
        let mut asked = Vec::new();
        for shape in &shapes {
            asked.push(lists.of(shape.cpu_milli, shape.memory_mib, i64::from(shape.gpus))?);
        }
        let agents = workload.machines.iter().map(|machine| {
            let name = &machine.name;
            let has = &machine.capacity;
            let bad = |why| PlanError::Mismatch(format!("machine '{name}': {why}"));
            let id = AgentId::new(name).map_err(bad)?;
            let total = lists.of(has.cpu_milli, has.memory_mib, has.gpus as i64)?;
            Ok((id, total))
        });
        let roles = (0..options.frameworks).map(|number| {
            let role = Role::new(&format!("role-{number:04}")).expect("a role");
            (format!("framework-{number:04}"), role)
        });
        Ok(Cluster {
            shapes,
            shape_of,
            asked,
            frameworks: Frameworks::new(allocating, options.seed, agents, roles)?,
            idle: workload.machines.iter().map(Machine::free).collect(),
            fragments: vec![None; workload.machines.len()],
            gpu_milli: workload.gpu_milli(),
            mix: Mix::default(),
            ends: BTreeMap::new(),
            cycle: Vec::new(),
            declined: vec![None; workload.machines.len()],
            steps: 0,
        })
    }

    /// Adds a waiting task, and returns whether it requests several GPUs.
    pub(super) fn arrive(&mut self, mut arrival: Arrival) -> bool {
        arrival.shape = self.shape_of[arrival.shape];
        self.frameworks.all[arrival.framework].waiting.push(arrival);
        self.frameworks.update(arrival.framework);
        self.shapes[arrival.shape].gpus > 1
    }

    /// Runs one cycle: removes tasks whose run time is over, drops tasks that have waited too long,
    /// and lets the allocator make offers, which frameworks use or decline immediately. Returns the
    /// number of budget steps that the cycle used.
    pub(super) fn cycle(&mut self, second: u64, timeout_s: u64, done: &mut Outcome) -> u64 {
        self.steps = 0;
        self.end_tasks(second);
        for framework in &mut self.frameworks.all {
            framework.waiting.retain(|task| {
                let stays = second < task.at_s + timeout_s;
                done.failed += u64::from(!stays);
                done.failed_large += u64::from(!stays && self.shapes[task.shape].gpus > 1);
                stays
            });
        }
        self.frameworks.allocator.update_typical(&self.mix);
        let mut cycle = std::mem::take(&mut self.cycle);
        self.frameworks.allocator.allocate(time(second), &mut cycle);
        done.offers += cycle.len() as u64;
        let mut received = Vec::from_iter(self.frameworks.all.iter().map(|_| Vec::new()));
        for offer in &mut cycle {
            received[offer.framework.slot() as usize].push(offer);
        }
        for (number, offers) in received.into_iter().enumerate() {
            self.answer(number, offers, second, done);
        }
        // The order of the answers has no effect. That of the machines is the order in memory.
        for (machine, declined) in self.declined.iter_mut().enumerate() {
            if let Some(one) = declined.take() {
                let at = (time(second), one.framework, machine);
                self.frameworks.give_back(at, one.resources, one.refuse);
            }
        }
        cycle.clear();
        self.cycle = cycle;
        (0..self.frameworks.all.len()).for_each(|one| self.frameworks.update(one));
        self.steps
    }

    /// Lets a framework launch tasks on its offers, and records what it declines.
    fn answer(
        &mut self,
        framework: usize,
        mut offers: Vec<&mut Allocation>,
        second: u64,
        done: &mut Outcome,
    ) {
        let mut wanted = self.wanted(framework);
        for offer in &mut offers {
            // Most offers are useless, and comparing plain numbers detects that much faster than
            // comparing resources.
            let idle = &self.idle[offer.agent.slot() as usize];
            let mut small = wanted.iter().take_while(|s| s.cpu_milli <= idle.cpu_milli);
            if small.any(|shape| fits(shape, idle)) {
                self.launch(framework, offer, second, done);
                wanted = self.wanted(framework);
            }
        }
        let refuse = (!wanted.is_empty()).then_some(REFUSE);
        self.steps += offers.len() as u64 * (OFFER_STEPS + refuse.map_or(0, |_| FILTER_STEPS));
        for offer in offers.into_iter().filter(|one| !one.resources.is_empty()) {
            let before = self.declined[offer.agent.slot() as usize].replace(Declined {
                framework,
                resources: std::mem::take(&mut offer.resources),
                refuse,
            });
            assert!(before.is_none(), "an offer has the whole machine");
        }
    }

    fn end_tasks(&mut self, second: u64) {
        for task in self.ends.remove(&second).unwrap_or_default() {
            let shape = &self.shapes[task.shape];
            self.idle[task.machine].give_back(shape, task.devices);
            self.fragments[task.machine] = None;
            self.mix.remove(shape);
            let at = (time(second), task.framework, task.machine);
            let resources = self.asked[task.shape].clone();
            self.frameworks.give_back(at, resources, None);
        }
    }

    /// The different shapes of a framework's waiting tasks, those with the fewest cpus first.
    fn wanted(&self, number: usize) -> Vec<Shape> {
        // Thousands of tasks may wait, and this runs after each launch: sort each shape only once.
        let mut seen = vec![false; self.shapes.len()];
        let mut wanted = Vec::new();
        for task in &self.frameworks.all[number].waiting {
            if !std::mem::replace(&mut seen[task.shape], true) {
                wanted.push(self.shapes[task.shape]);
            }
        }
        wanted.sort_unstable_by_key(|shape| shape.cpu_milli);
        wanted
    }

    /// Launches the framework's waiting tasks that fit on `offer`, oldest first. Afterwards,
    /// `offer` contains only the resources that are left.
    fn launch(&mut self, number: usize, offer: &mut Allocation, second: u64, done: &mut Outcome) {
        let machine = offer.agent.slot() as usize;
        let mut waiting = std::mem::take(&mut self.frameworks.all[number].waiting);
        waiting.retain(|task| {
            let shape = &self.shapes[task.shape];
            if !fits(shape, &self.idle[machine]) {
                return true;
            }
            let Ok(left) = offer.resources.checked_sub(&self.asked[task.shape]) else {
                return true;
            };
            offer.resources = left;
            self.steps += 10 * OFFER_STEPS;
            let devices = self.idle[machine].usual_devices(shape);
            self.idle[machine].take(shape, devices);
            self.fragments[machine] = None;
            self.mix.add(*shape);
            done.waited_s += second - task.at_s;
            let ends = self.ends.entry(second + task.lasts_s).or_default();
            ends.push(Running {
                framework: number,
                machine,
                shape: task.shape,
                devices,
            });
            false
        });
        self.frameworks.all[number].waiting = waiting;
    }

    /// Measures the state of the cluster after an allocation cycle, and returns it as a data point.
    pub(super) fn look(&mut self, second: u64, measure: &Measure) -> Point {
        let mut fragments = 0;
        let mut idle = 0;
        for (free, known) in self.idle.iter().zip(&mut self.fragments) {
            fragments += *known.get_or_insert_with(|| measure.of(free));
            idle += free.gpu_milli;
        }
        let fragments = fragments as f64 / measure.count.max(1) as f64;
        let percent = |part: f64, whole: i64| 100.0 * part / whole.max(1) as f64;
        let used = (self.gpu_milli - idle) as f64;
        let frameworks = &self.frameworks.all;
        let competing = frameworks.iter().filter(|one| !one.waiting.is_empty());
        let shares = competing.filter_map(|one| self.frameworks.allocator.role_share(&one.role));
        let (least, most) = shares.fold((f64::MAX, 0.0_f64), |(least, most), share| {
            (least.min(share), most.max(share))
        });
        Point {
            at_s: second,
            alloc_pct: percent(used, self.gpu_milli),
            frag_pct: percent(fragments, self.gpu_milli),
            frag_idle_pct: percent(fragments, idle),
            waiting: frameworks.iter().map(|one| one.waiting.len()).sum(),
            spread_pct: 100.0 * (most - least).max(0.0),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_have_the_same_amounts_and_share_their_kinds() {
        let mut lists = Lists::new().unwrap();
        let large = lists.of(4000, 1024, 2).unwrap();
        let small = lists.of(500, 0, 0).unwrap();
        assert_eq!(large, resources(4000, 1024, 2).unwrap());
        assert_eq!(small, resources(500, 0, 0).unwrap());
        for item in &small {
            let same = large.find(&item.kind).unwrap();
            assert!(std::ptr::eq(same.name(), item.name()));
        }
    }
}
