//! Counts how many more tasks of each application fit on each machine, without visiting every
//! machine for every application.
//!
//! Applications with the same shape, role and constraints usually differ only on the machines where
//! their own instances run. So they share one result, and each has a short list of exceptions.
//!
//! Under a constraint such as `zone:GROUP_BY`, one instance affects what fits on all machines. Such
//! applications share a result only if they have equally many instances in each zone.

use crate::cluster::{Demand, Spread, SpreadKey, Tenant};
use std::collections::BTreeMap;
use std::rc::Rc;
use tepui_packing::fit::{Cause, Fits, Occupied};

/// Results that depend on an application's instances are no longer cached once the cache has this
/// many entries. Each takes memory for every machine, and may never be used again.
const KNOWN_MAX: usize = 128;

/// A result that several applications may share.
pub(super) struct Common {
    /// Identifies this result among those of one [`Fitter`].
    pub(super) number: usize,
    /// What fits on each machine.
    pub(super) fits: Vec<Fits>,
    total: i64,
    machines: usize,
    causes: BTreeMap<Cause, usize>,
}

/// What fits of one application.
pub(super) struct Fitting {
    pub(super) common: Rc<Common>,
    /// The machines on which fewer tasks fit than `common` says, each with that number. The cause
    /// is [`Cause::Forbidden`] there.
    pub(super) exceptions: Vec<(usize, i64)>,
}

impl Fitting {
    /// How many more tasks fit in the cluster.
    pub(super) fn total(&self) -> i64 {
        let exceptions = self.exceptions.iter();
        let fewer = exceptions.map(|(machine, fit)| self.common.fits[*machine].0 - fit);
        self.common.total - fewer.sum::<i64>()
    }

    /// Whether, in the common result, a rule allows fewer tasks on some machine than fit there.
    pub(super) fn is_ruled(&self) -> bool {
        self.common.causes.contains_key(&Cause::Forbidden)
    }

    /// On how many machines one more task fits.
    pub(super) fn machines(&self) -> usize {
        self.common.machines - self.exceptions.iter().filter(|(_, fit)| *fit == 0).count()
    }

    /// For each reason why no further task fits, the number of open machines to which it applies.
    pub(super) fn causes(&self) -> BTreeMap<Cause, usize> {
        let mut causes = self.common.causes.clone();
        for (machine, _) in &self.exceptions {
            *causes.entry(self.common.fits[*machine].1).or_default() -= 1;
            *causes.entry(Cause::Forbidden).or_default() += 1;
        }
        causes.retain(|_, machines| *machines > 0);
        causes
    }
}

/// Computes a [`Fitting`] for one demand after another. It is fast if the demands are sorted.
pub(super) struct Fitter<'a> {
    occupied: &'a Occupied,
    /// The last demand. The next two fields are valid for its shape and role.
    last: Option<&'a Demand>,
    by_resources: Vec<Fits>,
    /// The shared results.
    known: BTreeMap<SpreadKey, Rc<Common>>,
    computed: usize,
}

impl<'a> Fitter<'a> {
    pub(super) fn new(occupied: &'a Occupied) -> Fitter<'a> {
        Fitter {
            occupied,
            last: None,
            by_resources: Vec::new(),
            known: BTreeMap::new(),
            computed: 0,
        }
    }

    /// What fits of `demand`. The result equals that of [`Occupied::more`].
    pub(super) fn of(&mut self, demand: &'a Demand) -> Fitting {
        let occupied = self.occupied;
        let tenant = occupied.tenant(demand);
        let is_alike = |last: &Demand| (last.shape, &last.role) == (demand.shape, &demand.role);
        if !self.last.replace(demand).is_some_and(is_alike) {
            self.by_resources = occupied.fits(&tenant);
            self.known.clear();
        }
        let spread = occupied.rules.spread(&tenant);
        if let Some(spread) = spread.filter(|spread| spread.is_local() && !tenant.is_limited()) {
            return self.with_exceptions(spread);
        }
        Fitting {
            common: self.exact(&tenant),
            exceptions: Vec::new(),
        }
    }

    /// Visits every machine, unless the result for the same constraints and counts is cached.
    fn exact(&mut self, tenant: &Tenant) -> Rc<Common> {
        let spread = self.occupied.rules.spread(tenant);
        let key = spread.map(Spread::key).unwrap_or_default();
        if let Some(common) = self.known.get(&key) {
            return Rc::clone(common);
        }
        let mut fits = self.by_resources.clone();
        let total = self.occupied.more(tenant, &mut fits);
        let common = self.common(fits, total);
        if spread.is_none() || self.known.len() < KNOWN_MAX {
            self.known.insert(key, Rc::clone(&common));
        }
        common
    }

    /// The result for local constraints that count no instances.
    fn without_instances(&mut self, empty: &Spread) -> Rc<Common> {
        let key = empty.key();
        if let Some(common) = self.known.get(&key) {
            return Rc::clone(common);
        }
        let mut fits = self.by_resources.clone();
        for (machine, fits) in fits.iter_mut().enumerate() {
            let room = empty.room_on(machine);
            if room < fits.0 {
                *fits = (room, Cause::Forbidden);
            }
        }
        let total = fits.iter().map(|(fit, _)| fit).sum();
        let common = self.common(fits, total);
        self.known.insert(key, Rc::clone(&common));
        common
    }

    /// Shares the result for an application without instances, and corrects it where they run.
    fn with_exceptions(&mut self, spread: &Spread) -> Fitting {
        let common = self.without_instances(&spread.without_instances());
        let in_use = spread.machines_in_use().into_iter();
        let rooms = in_use.map(|machine| (machine, spread.room_on(machine)));
        let exceptions = rooms.filter(|(machine, room)| *room < common.fits[*machine].0);
        Fitting {
            exceptions: exceptions.collect(),
            common,
        }
    }

    fn common(&mut self, fits: Vec<Fits>, total: i64) -> Rc<Common> {
        self.computed += 1;
        Rc::new(Common {
            number: self.computed,
            total,
            machines: fits.iter().filter(|(fit, _)| *fit > 0).count(),
            causes: self.occupied.counted(&fits),
            fits,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::{Machine, Running, Snapshot, Task};
    use std::collections::BTreeSet;
    use std::sync::Arc;
    use tepui_core::placement::{Capacity, Devices, Shape};
    use tepui_core::rng::SplitMix64;

    /// Twelve machines, on which 40 applications of two shapes run at random places.
    fn cluster(seed: u64, rules: &[&str]) -> Snapshot {
        let mut random = SplitMix64::new(seed);
        let machines = (0..12).map(|number| Machine {
            name: format!("m{number}"),
            attributes: [("rack".to_owned(), format!("r{}", number % 3))].into(),
            closed: number == 5,
            capacity: Capacity {
                cpu_milli: 14_000,
                memory_mib: 1000,
                ..Capacity::default()
            },
            ..Machine::default()
        });
        let mut snapshot = Snapshot {
            machines: machines.collect(),
            ..Snapshot::default()
        };
        for number in 0..40 {
            let task = Task {
                application: format!("a{number}").into(),
                shape: Shape {
                    cpu_milli: 500 + 500 * (number % 2),
                    ..Shape::default()
                },
                ..Task::default()
            };
            let rule = rules[random.below(rules.len())].split_whitespace();
            let constraints = rule.map(|text| text.parse().unwrap()).collect();
            let application = Arc::clone(&task.application);
            snapshot.constraints.insert(application, constraints);
            for _ in 0..=random.below(4) {
                let machine = random.below(12);
                if snapshot.free()[machine].fits(&task.shape) {
                    let running = Running::new(task.clone(), machine, Devices(0));
                    snapshot.running.push(running);
                }
            }
        }
        snapshot
    }

    /// Compares each application with the plain computation. Returns how often the fitter visited
    /// all machines.
    fn compare(snapshot: &Snapshot) -> usize {
        let occupied = Occupied::of(snapshot);
        let mut demands = Vec::from_iter(snapshot.tasks().map(Demand::of));
        demands.sort();
        demands.dedup();
        let mut fitter = Fitter::new(&occupied);
        for demand in &demands {
            let tenant = occupied.tenant(demand);
            let mut expected = occupied.fits(&tenant);
            let total = occupied.more(&tenant, &mut expected);
            let fitting = fitter.of(demand);
            let mut fits = fitting.common.fits.clone();
            for (machine, fit) in &fitting.exceptions {
                fits[*machine] = (*fit, Cause::Forbidden);
            }
            assert_eq!(fits, expected, "{demand:?}");
            assert_eq!(fitting.total(), total);
            assert_eq!(fitting.causes(), occupied.counted(&expected));
            let machines = expected.iter().filter(|(fit, _)| *fit > 0);
            assert_eq!(fitting.machines(), machines.count());
        }
        fitter.computed
    }

    #[test]
    fn shared_results_equal_the_plain_computation() {
        let rules = [
            "",
            "hostname:UNIQUE",
            "hostname:MAX_PER:3 rack:LIKE:r[01]",
            "hostname:MAX_PER:2 hostname:UNIQUE",
            "rack:UNLIKE:r2",
            "rack:MAX_PER:3",
            "rack:GROUP_BY hostname:UNIQUE",
            "hostname:CLUSTER",
        ];
        for seed in 0..20 {
            compare(&cluster(seed, &rules));
        }
    }

    #[test]
    fn machines_are_visited_once_for_each_shape_and_list_of_constraints() {
        assert_eq!(compare(&cluster(1, &["", "hostname:MAX_PER:2"])), 4);
    }

    #[test]
    fn applications_with_equal_counts_in_each_rack_share_a_result() {
        let snapshot = cluster(1, &["rack:GROUP_BY"]);
        let mut counts: BTreeMap<Demand, [usize; 3]> = BTreeMap::new();
        for running in &snapshot.running {
            counts.entry(Demand::of(&running.task)).or_default()[running.machine % 3] += 1;
        }
        let states = counts.iter().map(|(demand, racks)| (demand.shape, racks));
        let states = BTreeSet::from_iter(states);
        assert!(states.len() < counts.len());
        assert_eq!(compare(&snapshot), states.len());
    }
}
