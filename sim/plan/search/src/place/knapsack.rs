//! Fills one machine with the tasks that are worth the most: a small knapsack problem with several
//! resources.
//!
//! The search goes through the kinds of tasks in order. Of each kind it first takes as many tasks
//! as fit, and then fewer. It leaves out what cannot be worth more than the best mix so far (branch
//! and bound), and amounts of free resources that it has already seen at the same kind.
//!
//! Its result really fits, GPU by GPU and within all rules. The search for a proven bound, in
//! `grow::heaviest`, is separate: it works with sums of resources only.

use crate::cluster::{Rules, Tenant};
use crate::lists::common_divisor;
use tepui_core::placement::{Amounts, Devices, Free, GPUS_MAX};

/// The maximum size of the table in which the search remembers the free amounts that it has already
/// visited.
const SEEN_MAX: usize = 1 << 14;

/// Tasks of one kind that may be added to the machine.
#[derive(Clone, Copy, Debug)]
pub struct Item<'a> {
    /// What each task requests, with its role and its application.
    pub tenant: &'a Tenant,
    /// The value of each task. It must depend only on the resources that the task requests.
    pub worth: i64,
    /// The index of the entry in `stocks` that holds how many such tasks may still be added.
    /// Several items may share an entry.
    pub stock: usize,
}

/// The best mix of tasks that was found.
#[derive(Clone, Debug, PartialEq)]
pub struct Filled {
    /// The value of all tasks of the mix.
    pub worth: i64,
    /// The free resources of the machine after adding the mix.
    pub left: Free,
}

/// An upper bound for the value that the remaining items can add to the knapsack. The remaining
/// items are those at a given index and after it.
#[derive(Clone, Copy, Debug, Default)]
struct Rest {
    /// For each resource, the highest value that any of the remaining items yields per unit of that
    /// resource. Infinite if one of those items does not request the resource.
    per_unit: [f64; 5],
    /// The total value if every remaining task of the items from this index on were added.
    all: i64,
    /// The values of these items are multiples of this number.
    step: i64,
    uses_gpus: bool,
}

struct Search<'a> {
    rules: Option<&'a mut Rules>,
    machine: usize,
    free: Free,
    items: &'a [Item<'a>],
    rests: Vec<Rest>,
    stocks: Vec<i64>,
    worth: i64,
    best: Filled,
    /// No mix is worth more than this, so a mix with this value ends the search.
    most: i64,
    /// Hashes of the free amounts that the search has seen. Empty if the same free amounts may
    /// allow different tasks, because then the search must not skip them.
    seen: Vec<u64>,
    steps: usize,
}

/// Finds the most valuable mix of tasks that fits on a machine with the resources `free`. `stocks`
/// gives the numbers of tasks that are available to choose from.
///
/// The machine must accept tasks. Constraints are ignored, so the caller must limit the stocks.
/// Items should be sorted by size, the largest first. The result is the best of all mixes, unless
/// the search stops early at its limit of `steps` steps.
#[must_use]
pub fn fill(
    rules: &mut Rules,
    machine: usize,
    free: &Free,
    items: &[Item<'_>],
    stocks: &[i64],
    steps: usize,
) -> Filled {
    let rules = rules.is_restricted(machine).then_some(rules);
    let rests = rests(items, stocks);
    let mut shared = vec![0; stocks.len()];
    items.iter().for_each(|item| shared[item.stock] += 1);
    let is_simple = rules.is_none() && shared.iter().all(|items| *items <= 1);
    let places = if is_simple {
        steps.next_power_of_two().min(SEEN_MAX)
    } else {
        0
    };
    let mut search = Search {
        rules,
        machine,
        free: *free,
        items,
        stocks: stocks.to_vec(),
        worth: 0,
        best: Filled {
            worth: 0,
            left: *free,
        },
        most: rests[0].most(free),
        rests,
        seen: vec![0; places],
        steps,
    };
    search.go(0);
    search.best
}

/// For each index, computes upper bounds on the worth that the items from that index onwards can
/// add.
fn rests(items: &[Item<'_>], stocks: &[i64]) -> Vec<Rest> {
    let mut rests = vec![Rest::default(); items.len() + 1];
    for (index, item) in items.iter().enumerate().rev() {
        let mut rest = rests[index + 1];
        let asked = Amounts::of_shape(item.tenant.shape()).to_array();
        for (per_unit, asked) in rest.per_unit.iter_mut().zip(asked) {
            *per_unit = per_unit.max(item.worth as f64 / asked as f64);
        }
        let all = item.worth.saturating_mul(stocks[item.stock].max(0));
        rest.all = rest.all.saturating_add(all);
        rest.step = common_divisor(rest.step, item.worth);
        rest.uses_gpus |= item.tenant.shape().gpus > 0;
        rests[index] = rest;
    }
    rests
}

impl Rest {
    /// The most value that these items can add on a machine with these free resources.
    fn most(&self, free: &Free) -> i64 {
        let free = Amounts::of_free(free).to_array();
        let bounds = self
            .per_unit
            .iter()
            .zip(free)
            .map(|(per_unit, free)| match free {
                // Handle this case separately, because zero times infinity is NaN.
                0 if per_unit.is_infinite() => f64::INFINITY,
                free => per_unit * free as f64,
            });
        let least = bounds.fold(f64::INFINITY, f64::min);
        // Add 0.001 before truncating, so that floating-point rounding errors cannot make the bound
        // too low.
        let most = self.all.min((least + 1e-3) as i64);
        most - most % self.step.max(1)
    }
}

impl Search<'_> {
    fn go(&mut self, from: usize) {
        if self.steps == 0 || self.best.worth >= self.most {
            return;
        }
        self.steps -= 1;
        if self.worth > self.best.worth {
            (self.best.worth, self.best.left) = (self.worth, self.free);
        }
        let Some(index) = (from..self.items.len()).find(|index| self.fits(*index)) else {
            return;
        };
        let most = self.rests[index].most(&self.free);
        let most = self.worth.saturating_add(most);
        if most <= self.best.worth || self.is_seen(index) {
            return;
        }
        let mut taken = Vec::new();
        while self.fits(index) {
            taken.push(self.take(index));
        }
        self.go(index + 1);
        while let Some(devices) = taken.pop() {
            self.give_back(index, devices);
            self.go(index + 1);
        }
    }

    fn fits(&self, index: usize) -> bool {
        let item = &self.items[index];
        if self.stocks[item.stock] <= 0 {
            return false;
        }
        match &self.rules {
            Some(rules) => rules.has_room(self.machine, &self.free, item.tenant),
            None => self.free.fits(item.tenant.shape()),
        }
    }

    fn take(&mut self, index: usize) -> Devices {
        let item = &self.items[index];
        let devices = self.free.usual_devices(item.tenant.shape());
        self.free.take(item.tenant.shape(), devices);
        if let Some(rules) = &mut self.rules {
            rules.add(self.machine, item.tenant);
        }
        self.stocks[item.stock] -= 1;
        self.worth += item.worth;
        devices
    }

    fn give_back(&mut self, index: usize, devices: Devices) {
        let item = &self.items[index];
        self.free.give_back(item.tenant.shape(), devices);
        if let Some(rules) = &mut self.rules {
            rules.remove(self.machine, item.tenant);
        }
        self.stocks[item.stock] += 1;
        self.worth -= item.worth;
    }

    /// Whether the search has seen the same free resources at the same item before. An entry of the
    /// table can be replaced by a later one, so some amounts are searched again.
    fn is_seen(&mut self, index: usize) -> bool {
        if self.seen.is_empty() {
            return false;
        }
        let mut hash = index as u64 + 1;
        let mut add = |value: u64| {
            hash = (hash ^ value).wrapping_mul(0x9e37_79b9_7f4a_7c15);
            hash ^= hash >> 29;
        };
        let free = Amounts::of_free(&self.free).to_array();
        free.into_iter().for_each(|amount| add(amount as u64));
        if self.rests[index].uses_gpus {
            let mut devices = [0; GPUS_MAX];
            let free = self.free.devices();
            devices[..free.len()].copy_from_slice(free);
            devices[..free.len()].sort_unstable();
            devices.iter().for_each(|device| add(*device as u64));
        }
        let place = hash as usize & (self.seen.len() - 1);
        std::mem::replace(&mut self.seen[place], hash) == hash
    }
}
