//! Checks losses for which the user gives only a number, for example any one rack, or any two
//! hosts.
//!
//! A result contains the states of only a few losses. If there are more, each is first checked
//! without keeping its state: by a proof that there is ample capacity, or else by a simulation.

use super::change::{Changes, Loss, by_value, values};
use super::room::{FreeRoom, Margin};
use super::unsure::unsure;
use super::{Settings, Simulator, combinations};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use tepui_core::placement::{Amounts, Dimension};
use tepui_core::rng::SplitMix64;
use tepui_plan::PlanError;
use tepui_plan::cluster::Machine;
use tepui_plan::lists::total;

/// If there are at most this many possible losses, the answer includes a full simulation of each.
pub const ALL_MAX: usize = 64;

/// The maximum number of machine losses that are checked, even if the user asks for more.
pub const DRAWS_MAX: usize = 1_000_000;

/// If there are more possible losses than this, only a random sample is considered, unless the user
/// asks for more.
const LISTED_MAX: usize = 50_000;

/// The size of the random sample that is used if there are more than [`LISTED_MAX`] possible
/// losses.
const SAMPLE: usize = 1000;

/// The maximum total number of machines or racks in all the losses that are considered. This bounds
/// the memory that the list of losses needs.
const MEMBERS_MAX: usize = 10_000_000;

/// How many of the riskiest losses are simulated before any random ones. These are the losses whose
/// tasks have the fewest other machines to go to.
const SCARCE_FIRST: usize = 16;

/// If there are many losses, the answer includes at most this many of those that the cluster
/// survives.
const SURVIVED_SHOWN: usize = 8;

/// The step limit for simulating losses, per seed, unless the user gives the number of losses:
/// about ten seconds. It is separate from the search budget, so that a small budget cannot change
/// the verdict.
const STEPS_MAX: u64 = 1_000_000_000;

/// A request to simulate the simultaneous loss of any `times` failure domains of one kind, such as
/// any two racks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AnyLoss {
    /// The field by which machines are grouped into losses: `host`, or the name of an attribute
    /// such as the rack.
    pub field: String,
    /// How many values of `field`, such as hosts or racks, lose all their machines at the same
    /// time.
    pub times: usize,
    /// How many random losses to simulate in addition to the likely worst ones. `None` simulates as
    /// many as the step limit allows.
    pub draws: Option<usize>,
    /// The cluster must survive each loss with each of these seeds.
    pub seeds: RangeInclusive<u64>,
}

/// The losses of machines that were selected for evaluation, and how they were chosen.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Losses {
    /// The losses to simulate in full for the answer. Each entry lists the machines that are lost
    /// together. This includes every loss that the cluster was found not to survive.
    pub sets: Vec<Vec<Loss>>,
    /// How many further losses, not listed in `sets`, the cluster was found to survive.
    pub survived: usize,
    /// How many losses are possible; `u64::MAX` stands for any larger number too.
    pub possible: u64,
    /// An explanation for the user of how these losses of machines were chosen from all possible
    /// ones.
    pub how: String,
    /// A name for all possible losses together, such as `any one rack`.
    pub name: String,
}

impl Losses {
    /// The number of failure cases (sets of lost machines) that are checked, including those
    /// already known to be survivable.
    #[must_use]
    pub fn tried(&self) -> usize {
        self.sets.len() + self.survived
    }

    /// Whether only a sample of the possible losses is checked, rather than all of them.
    #[must_use]
    pub fn is_sample(&self) -> bool {
        (self.tried() as u64) < self.possible
    }
}

/// A failure domain: the machines that have one value of the field, such as one rack.
struct Domain {
    machines: Vec<usize>,
    /// Machines that may belong to this failure domain too, because their value of the attribute
    /// (such as `rack`) is missing or is spelt differently.
    unsure: Vec<usize>,
    /// What the tasks on these machines request.
    used: Amounts,
}

/// Checks whether the cluster survives each of many possible losses of failure domains. A loss is a
/// sorted list of indices into `domains`.
struct Check<'a> {
    simulator: &'a Simulator<'a>,
    any: &'a AnyLoss,
    changes: &'a Changes,
    settings: &'a Settings,
    domains: Vec<Domain>,
    /// The machines that are lost because of the user's other changes. They are missing in every
    /// simulation, in addition to the machines whose loss is being checked.
    always: Vec<usize>,
}

/// The results of checking the possible losses of machines: which ones the cluster survives, and
/// which ones it does not.
#[derive(Default)]
struct CheckResults {
    failed: Vec<Vec<usize>>,
    /// The losses that were simulated and survived, the likely worst first.
    survived: Vec<Vec<usize>>,
    proven: usize,
}

impl Simulator<'_> {
    /// Checks whether the cluster survives each loss of machines that `any` describes, and chooses
    /// the losses to include in the answer. `changes` are applied to the cluster before each loss.
    ///
    /// # Errors
    /// If `any.times` is 0, or larger than the number of values that `any.field` has among the
    /// machines. Also the same errors as [`Simulator::what_if`].
    pub fn losses(
        &self,
        any: &AnyLoss,
        changes: &Changes,
        settings: &Settings,
    ) -> Result<Losses, PlanError> {
        let field = &any.field;
        let times = any.times;
        let plan = self.plan(changes)?;
        let values = values(&plan.empty.machines[..plan.present], field)?;
        if times == 0 || times > values.len() {
            return Err(PlanError::Mismatch(format!(
                "{times} of {} values of '{field}' cannot be lost",
                values.len()
            )));
        }
        let named = |chosen: &Vec<usize>| {
            let loss = |place: &usize| Loss {
                field: field.clone(),
                value: values[*place].clone(),
            };
            chosen.iter().map(loss).collect()
        };
        let possible = combinations::number(values.len(), times);
        let (number, name) = match times {
            1 => ("one".to_owned(), format!("any one {field}")),
            _ => (
                times.to_string(),
                format!("any {times} of {field} together"),
            ),
        };
        let mut losses = Losses {
            sets: Vec::new(),
            survived: 0,
            possible,
            how: format!("each {number} of {field}, {possible} in all"),
            name,
        };
        if possible <= ALL_MAX as u64 {
            let all = combinations::all(values.len(), times);
            losses.sets = all.iter().map(named).collect();
            return Ok(losses);
        }
        let found = Check::new(self, any, &values, changes, settings)?.run(possible)?;
        let shown = found.survived.iter().take(SURVIVED_SHOWN);
        losses.sets = found.failed.iter().chain(shown).map(named).collect();
        let simulated = found.failed.len() + found.survived.len();
        losses.survived = simulated + found.proven - losses.sets.len();
        if losses.is_sample() {
            losses.how = format!(
                "{number} of {field} at a time, first those whose tasks have few other places; \
                 others may be worse"
            );
        }
        losses.how += &format!(
            ". Simulated: {simulated}; with capacity for all tasks in any order: {}; shown: {}",
            found.proven,
            losses.sets.len()
        );
        Ok(losses)
    }
}

impl<'a> Check<'a> {
    fn new(
        simulator: &'a Simulator<'a>,
        any: &'a AnyLoss,
        values: &[String],
        changes: &'a Changes,
        settings: &'a Settings,
    ) -> Result<Check<'a>, PlanError> {
        let plan = simulator.plan(changes)?;
        let machines = &plan.empty.machines;
        let mut used = vec![Amounts::default(); machines.len()];
        for unit in &plan.units {
            if let Some((machine, _)) = unit.home {
                used[machine] += Amounts::of_shape(&plan.demand(unit).shape);
            }
        }
        let by_value = by_value(machines, &any.field);
        let by_name: BTreeMap<&str, usize> = machines
            .iter()
            .map(|one| one.name.as_str())
            .zip(0..)
            .collect();
        let domain = |value: &String| {
            let own = &by_value[value.as_str()];
            let loss = Loss {
                field: any.field.clone(),
                value: value.clone(),
            };
            let unsure = unsure(&machines[..plan.present], &loss, true);
            Domain {
                machines: own.clone(),
                unsure: unsure.iter().map(|one| by_name[&*one.name]).collect(),
                used: total(own.iter().map(|machine| used[*machine])),
            }
        };
        Ok(Check {
            simulator,
            any,
            changes,
            settings,
            domains: values.iter().map(domain).collect(),
            always: changes.lost(machines)?,
        })
    }

    fn run(&self, possible: u64) -> Result<CheckResults, PlanError> {
        let budget = self.simulator.budget;
        let by_weight = self.heaviest_first(&self.simulator.plan(self.changes)?.empty.machines);
        let mut heaviest = by_weight[..self.any.times].to_vec();
        heaviest.sort_unstable();
        budget.tell("counting the places of the tasks after each loss");
        let mut random = SplitMix64::new(self.settings.seed);
        let mut candidates = self.candidates(possible, &by_weight, &mut random)?;
        // Remove the heaviest loss from the candidates. It is always simulated, so that the result
        // has at least one loss to show.
        candidates.retain(|loss| *loss != heaviest);
        let margins = self.margins(&candidates)?;
        let mut open = Vec::from_iter(margins.into_iter().zip(candidates));
        let considered = open.len();
        open.retain(|(margin, _)| !margin.is_proven);
        let mut found = CheckResults {
            proven: considered - open.len(),
            ..CheckResults::default()
        };
        open.sort_by_key(|(margin, _)| margin.places);
        let mut queue = vec![heaviest];
        queue.extend(open.into_iter().map(|(_, loss)| loss));
        // Shuffle all but the riskiest losses, since only a part of the queue may be simulated. In
        // sorted order, the first combinations would all contain the same domain.
        if self.any.draws.is_some() || self.any.times > 1 {
            let rest = queue.split_off(queue.len().min(1 + SCARCE_FIRST));
            let drawn = random.shuffled(rest.len()).into_iter();
            let drawn = drawn.take(self.any.draws.unwrap_or(usize::MAX));
            queue.extend(drawn.map(|place| rest[place].clone()));
        }
        let mut steps = 0;
        let all = queue.len();
        for (done, loss) in queue.into_iter().enumerate() {
            let is_decided = !found.failed.is_empty() && budget.has_ended();
            let is_too_long = self.any.draws.is_none() && steps > STEPS_MAX;
            if is_decided || is_too_long || found.failed.len() == ALL_MAX {
                break;
            }
            let failed = found.failed.len();
            budget.tell(format!("{done} of {all} losses, {failed} not survived"));
            if self.survives(&loss, &mut steps)? {
                found.survived.push(loss);
            } else {
                found.failed.push(loss);
            }
        }
        Ok(found)
    }

    /// Returns the losses to check: all possible ones, unless there are too many. In that case it
    /// returns random losses, plus each domain whose tasks have few other machines to go to,
    /// combined with the most heavily loaded domains.
    fn candidates(
        &self,
        possible: u64,
        by_weight: &[usize],
        random: &mut SplitMix64,
    ) -> Result<Vec<Vec<usize>>, PlanError> {
        let count = self.domains.len();
        let times = self.any.times;
        let most = DRAWS_MAX.min(MEMBERS_MAX / times);
        let draws = self.any.draws.unwrap_or(0);
        if possible <= draws.max(LISTED_MAX).min(most) as u64 {
            return Ok(combinations::all(count, times));
        }
        let margins = self.margins(&combinations::all(count, 1))?;
        let mut scarce = Vec::from_iter(0..count);
        scarce.retain(|domain| !margins[*domain].is_proven);
        scarce.sort_by_key(|domain| margins[*domain].places);
        let mut sample = BTreeSet::new();
        for domain in scarce.into_iter().take(SCARCE_FIRST) {
            let others = by_weight.iter().copied().filter(|other| *other != domain);
            let mut loss = Vec::from_iter(others.take(times - 1).chain([domain]));
            loss.sort_unstable();
            sample.insert(loss);
        }
        let wanted = draws.max(SAMPLE).min(most);
        combinations::draw(&mut sample, wanted, count, times, random);
        Ok(Vec::from_iter(sample))
    }

    /// The domains sorted by load, the heaviest first. A domain's load is the largest share of any
    /// cluster resource that its tasks request.
    fn heaviest_first(&self, machines: &[Machine]) -> Vec<usize> {
        let totals = total(machines.iter().map(|m| Amounts::of_capacity(&m.capacity)));
        let weight = |domain: &Domain| {
            let parts = Dimension::ALL.map(|name| match totals[name] {
                0 => 0,
                total => (i128::from(domain.used[name]) << 40) / i128::from(total),
            });
            parts.into_iter().max().unwrap_or(0)
        };
        let mut order = Vec::from_iter(0..self.domains.len());
        order.sort_by_cached_key(|domain| -weight(&self.domains[*domain]));
        order
    }

    /// Returns the list of machines in a loss. If further machines may belong to it, also returns a
    /// second list that includes them.
    fn variants(&self, loss: &[usize]) -> Vec<Vec<usize>> {
        let domains = || loss.iter().map(|domain| &self.domains[*domain]);
        let mut lost = BTreeSet::from_iter(self.always.iter().copied());
        lost.extend(domains().flat_map(|domain| &domain.machines));
        let mut variants = vec![Vec::from_iter(lost.iter().copied())];
        lost.extend(domains().flat_map(|domain| &domain.unsure));
        if lost.len() > variants[0].len() {
            variants.push(Vec::from_iter(lost));
        }
        variants
    }

    /// For each loss, how much spare capacity its tasks have elsewhere: the minimum over all seeds.
    fn margins(&self, losses: &[Vec<usize>]) -> Result<Vec<Margin>, PlanError> {
        let mut margins = vec![Margin::UNLIMITED; losses.len()];
        for seed in self.any.seeds.clone() {
            let settings = self.settings.with_seed(seed);
            let (before, _) = self.simulator.losing(self.changes, &[], &settings)?;
            let mut room = FreeRoom::new(self.simulator.cluster(self.changes, &settings)?);
            for (margin, loss) in margins.iter_mut().zip(losses) {
                // Spare capacity for the lost tasks proves nothing if the cluster already fails
                // because of the other changes.
                margin.is_proven &= before.survives;
                for lost in self.variants(loss) {
                    *margin = margin.min(room.margin(&lost));
                }
            }
        }
        Ok(margins)
    }

    /// Simulates a loss with each seed, and adds the steps for the first seed to `steps`.
    fn survives(&self, loss: &[usize], steps: &mut u64) -> Result<bool, PlanError> {
        for lost in self.variants(loss) {
            for seed in self.any.seeds.clone() {
                let settings = self.settings.with_seed(seed);
                let (answer, used) = self.simulator.losing(self.changes, &lost, &settings)?;
                if seed == *self.any.seeds.start() {
                    *steps += used as u64;
                }
                if !answer.survives {
                    return Ok(false);
                }
            }
        }
        Ok(true)
    }
}
