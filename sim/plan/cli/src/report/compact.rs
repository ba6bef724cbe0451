//! Reports on how many machines a workload needs.

use super::words::{count, counted, number, percent};
use super::{Columns, Figure, Part, Report};
use tepui_core::placement::Policy;
use tepui_plan::compact::nearest_rank;
use tepui_plan::place::bounds::Bound;
use tepui_render::{Cell, Shape, Spread, Spreading, Table};

/// How many machines one policy needs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Needed {
    /// The placement policy that these results are for.
    pub policy: Policy,
    /// How many tasks of the workload were placed.
    pub tasks: usize,
    /// How many tasks may remain unplaced while a set of machines still counts as enough.
    pub allow_pending: usize,
    /// How many machines are needed with each seed.
    pub machines: Vec<usize>,
    /// The median of `machines`.
    pub median: usize,
    /// The 90th percentile of `machines`, by the nearest-rank method.
    pub p90: usize,
    /// A lower bound for the number of machines; `None` if it is not known.
    pub bound: Option<Bound>,
}

impl Needed {
    /// The lower bound for the number of machines, with any placement; 0 if it is not known.
    fn least(&self) -> usize {
        self.bound.map_or(0, |bound| bound.machines)
    }
}

/// The results of all policies.
#[derive(Clone, Debug)]
pub struct Compacted<'a> {
    /// How many machines the cluster has.
    pub machines: usize,
    /// Only the first tasks were used, up to this load in percent of all GPUs. `None` if all tasks
    /// were used.
    pub load: Option<u32>,
    /// The seeds of the random orders in which machines are removed.
    pub seeds: &'a [u64],
    /// The result of each policy.
    pub needed: &'a [Needed],
    /// Whether the search ran out of budget. If so, fewer machines than reported may be enough.
    pub is_cut_short: bool,
}

impl Compacted<'_> {
    fn saved(&self, machines: usize) -> f64 {
        100.0 - percent(machines as f64, self.machines as f64)
    }

    /// The result of the placement policy that needs the fewest machines at the 90th percentile.
    #[must_use]
    pub fn best(&self) -> Option<&Needed> {
        self.needed.iter().min_by_key(|needed| needed.p90)
    }

    /// One sentence about how many machines the best policy needs.
    #[must_use]
    pub fn verdict(&self) -> String {
        let all = counted(self.machines, "machine", "machines");
        match self.best() {
            None => String::new(),
            Some(best) if best.p90 == self.machines && self.is_cut_short => {
                format!("All {all} are enough; the budget ended before fewer were found.")
            }
            Some(best) if best.p90 == self.machines => {
                format!("All {all} are needed, if some are taken away at random and not chosen.")
            }
            Some(best) => format!(
                "{} of {all} are enough, if they are taken away at random: {} could be switched \
                 off.",
                count(best.p90),
                count(self.machines - best.p90)
            ),
        }
    }

    /// One sentence about how the result was found.
    #[must_use]
    pub fn baseline(&self) -> String {
        let tasks = self.needed.first().map_or(0, |needed| needed.tasks);
        format!(
            "{} were placed on ever fewer machines, which were taken away in {}. The figure to \
             plan with is the 90th percentile (p90).",
            counted(tasks, "task", "tasks"),
            counted(self.seeds.len(), "random order", "random orders")
        )
    }

    /// A row for each policy.
    #[must_use]
    pub fn table(&self) -> Table {
        let share = |one: &Needed| Cell::number(100.0 - self.saved(one.p90), 1);
        Columns::of(self.needed)
            .with("policy", |one| one.policy.to_string())
            .with("tasks", |one| one.tasks)
            .with("median", |one| one.median)
            .with("p90", |one| one.p90)
            .with("at least", Needed::least)
            .with("% of all at p90", share)
            .table()
    }

    /// Builds the report on how many machines are needed.
    #[must_use]
    pub fn report(&self) -> Report {
        let mut report = Report {
            title: "How many machines are needed".to_owned(),
            ..Report::default()
        };
        let Some(best) = self.best() else {
            return report;
        };
        let load = match self.load {
            Some(load) => format!("The first tasks up to a load of {load} % of all GPUs"),
            None => "All tasks".to_owned(),
        };
        let until = match best.allow_pending {
            0 => "as long as all of them fit".to_owned(),
            pending => format!("as long as at most {} stay unplaced", count(pending)),
        };
        report.summary = vec![format!(
            "{load}, {} of them, are placed repeatedly on fewer of {}, {until}. Machines are \
             taken away in an order that a seed draws, {}.",
            count(best.tasks),
            counted(self.machines, "machine", "machines"),
            counted(self.seeds.len(), "time", "times")
        )];
        report.summary.push(format!(
            "{} enough nine times of ten under {}: {} could be switched off, {} % of all.",
            counted(best.p90, "machine is", "machines are"),
            best.policy,
            count(self.machines - best.p90),
            number(self.saved(best.p90), 1)
        ));
        (report.parts, report.data) = (vec![self.spread(best)], self.data());
        report
    }

    fn spread(&self, least: &Needed) -> Part {
        let row = |needed: &Needed| Spreading {
            name: needed.policy.to_string(),
            values: needed.machines.iter().map(|n| *n as f64).collect(),
            median: needed.median as f64,
            high: needed.p90 as f64,
            note: format!(
                "{}: {} % saved",
                count(needed.p90),
                number(self.saved(needed.p90), 1)
            ),
        };
        let [low, high] = [0, 100].map(|percent| nearest_rank(&least.machines, percent));
        let reading = match self.needed.iter().max_by_key(|needed| needed.p90) {
            Some(most) if self.needed.len() > 1 => format!(
                "{} needs the fewest machines, {} at the 90th percentile, and {} the most, {}.",
                least.policy,
                count(least.p90),
                most.policy,
                count(most.p90)
            ),
            _ => format!(
                "The tries differ by {}: from {} to {}.",
                counted(high - low, "machine", "machines"),
                count(low),
                count(high)
            ),
        };
        let shape = Shape::Spread(Spread {
            rows: self.needed.iter().map(row).collect(),
            percentile: "90th percentile".to_owned(),
        });
        let x = format!("machines, of {}", count(self.machines));
        let labels = ["Machines needed", &x, ""];
        Part {
            heading: "Machines needed, by policy".to_owned(),
            text: vec![
                "After Borg's cell compaction (Verma et al., EuroSys 2015): the 90th percentile of \
                 the tries is the figure to plan with."
                    .to_owned(),
            ],
            figures: vec![Figure::new("machines", reading, labels, shape)],
            tables: vec![self.table()],
        }
    }

    fn data(&self) -> Vec<(&'static str, Table)> {
        let tries = self.needed.iter().flat_map(|one| {
            let each = self.seeds.iter().zip(&one.machines);
            each.map(|(seed, machines)| (one.policy, *seed, *machines))
        });
        let tries = Columns::of(tries)
            .with("policy", |(policy, _, _)| policy.to_string())
            .with("seed", |(_, seed, _)| seed as usize)
            .with("machines", |(_, _, machines)| machines);
        let needed = Columns::of(self.needed)
            .with("policy", |one| one.policy.to_string())
            .with("tasks", |one| one.tasks)
            .with("allow_pending", |one| one.allow_pending)
            .with("median", |one| one.median)
            .with("p90", |one| one.p90)
            .with("bound", Needed::least);
        vec![("tries", tries.table()), ("needed", needed.table())]
    }
}
