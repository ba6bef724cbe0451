//! Reports on how the order in which the master offers agents affects launches and fragmentation.

use super::figure::lines;
use super::words::{extremes, joined, mean, number};
use super::{Columns, Figure, Part, Report};
use std::collections::BTreeSet;
use tepui_core::allocator::AgentOrder;
use tepui_plan::churn::{Outcome, Run};
use tepui_render::{Cell, Shape, Table};

/// Reads one value from the outcome of a run.
type Value = fn(&Outcome) -> f64;

const FAILED: Value = |outcome| outcome.failed_pct();
const FRAGMENTS: Value = |outcome| outcome.mean.frag_pct;

/// The metrics by which the report's sentences compare the orders, each with its name.
const COMPARED: [(&str, Value); 2] = [("failed launches", FAILED), ("fragments", FRAGMENTS)];

const VALUES: [(&str, Value); 7] = [
    ("failed %", FAILED),
    ("failed of 2 GPUs or more %", |outcome| {
        outcome.failed_large_pct()
    }),
    ("allocated %", |outcome| outcome.mean.alloc_pct),
    ("fragments %", FRAGMENTS),
    ("fragments of idle %", |outcome| outcome.mean.frag_idle_pct),
    ("wait s", Outcome::wait_s),
    ("spread of shares %", |outcome| outcome.mean.spread_pct),
];

/// The results of simulations that offer agents in different orders, for a report that compares
/// these orders.
#[derive(Clone, Debug)]
pub struct Compared<'a> {
    /// The number of machines in the cluster.
    pub machines: usize,
    /// The options and the outcome of each simulation run, for all orders of agents that are
    /// compared.
    pub runs: &'a [Run],
}

impl Compared<'_> {
    fn orders(&self) -> Vec<AgentOrder> {
        let mut orders = Vec::new();
        for (options, _) in self.runs {
            if !orders.contains(&options.order) {
                orders.push(options.order);
            }
        }
        orders
    }

    fn loads(&self) -> BTreeSet<u32> {
        self.runs.iter().map(|(of, _)| of.load_percent).collect()
    }

    fn of(&self, order: AgentOrder, load: u32) -> impl Iterator<Item = &Outcome> {
        let same =
            move |(options, _): &&Run| (options.order, options.load_percent) == (order, load);
        self.runs.iter().filter(same).map(|(_, outcome)| outcome)
    }

    fn mean(&self, order: AgentOrder, load: u32, value: Value) -> f64 {
        mean(&Vec::from_iter(self.of(order, load).map(value)))
    }

    /// A table with a row for each order at each load. Values are means over the seeds.
    #[must_use]
    pub fn table(&self) -> Table {
        let each = |load| self.orders().into_iter().map(move |order| (order, load));
        let sum =
            |(order, load), of: fn(&Outcome) -> u64| self.of(order, load).map(of).sum::<u64>();
        let mut columns = Columns::of(self.loads().into_iter().flat_map(each))
            .with("load", |(_, load)| load as usize)
            .with("order", |(order, _)| order.to_string())
            .with("launches", |row| sum(row, |one| one.arrived) as usize)
            .with("checks", |row| sum(row, |one| one.checks) as usize);
        for (name, of) in VALUES {
            columns = columns.with(name, |(order, load)| {
                Cell::number(self.mean(order, load, of), 2)
            });
        }
        columns.table()
    }

    /// A paragraph for the user that explains how the orders were compared.
    #[must_use]
    pub fn method(&self) -> String {
        let Some((options, _)) = self.runs.first() else {
            return String::new();
        };
        format!(
            "Tasks from the list start and finish on {} machines. The master's own allocator \
             offers agents to {} frameworks, each with its own role, in one cycle per second. \
             Tasks run for {} s on average; a launch fails once the task has waited {} s. Agents \
             offer whole GPUs, so a task that requests part of a GPU takes a whole one. The load \
             is the GPUs that all tasks would use if all were placed, in percent of the \
             cluster's GPUs. Figures are averaged over four mean run times, after a warm-up of \
             two. Fragments are idle GPUs that typical tasks cannot use (Weng et al., ATC 2023). \
             The spread of shares is the difference between the largest and the smallest \
             dominant share among frameworks with waiting tasks: an order that harmed fairness \
             would raise it. All invariants of the allocator, including those of its shares, \
             held each time they were checked.{}",
            self.machines,
            options.frameworks,
            options.mean_s,
            options.timeout_s,
            self.cut_short()
        )
    }

    /// Returns the highest simulated load, and the two orders that have the lowest and the highest
    /// `value` at this load.
    fn extremes(&self, value: Value) -> Option<(u32, [(AgentOrder, f64); 2])> {
        let load = *self.loads().last()?;
        let orders = self.orders().into_iter();
        let all = orders.map(|order| (order, self.mean(order, load, value)));
        Some((load, extremes(all)?))
    }

    /// One sentence that compares the best and the worst agent order by the measure `value`, at the
    /// highest load. Empty if there are fewer than two orders.
    fn reading(&self, (what, value): (&str, Value)) -> String {
        match self.extremes(value) {
            Some((load, [(best, least), (worst, most)])) if self.orders().len() > 1 => format!(
                "At a load of {load} %, {what} are {} % under {best} and {} % under {worst}.",
                number(least, 2),
                number(most, 2)
            ),
            _ => String::new(),
        }
    }

    /// One sentence that names the order under which the fewest launches fail.
    #[must_use]
    pub fn verdict(&self) -> String {
        let Some((load, [(best, failed), _])) = self.extremes(FAILED) else {
            return String::new();
        };
        let failed = number(failed, 2);
        format!("Under {best} the fewest launches fail: {failed} % at a load of {load} %.")
    }

    /// One sentence that says what was compared.
    #[must_use]
    pub fn baseline(&self) -> String {
        format!(
            "{} machines, on which tasks come and go. Compared: {}.{}",
            self.machines,
            joined(self.orders(), ", "),
            self.cut_short()
        )
    }

    /// Returns a sentence for the report if the search budget ran out before a simulation had
    /// covered the whole measured period. Otherwise returns an empty string.
    fn cut_short(&self) -> String {
        let each = self.runs.iter();
        match each.map(|(of, run)| (run.counted_s, 4 * of.mean_s)).min() {
            Some((some, all)) if some < all => {
                format!(" The budget ended after {some} of the {all} s that are measured.")
            }
            _ => String::new(),
        }
    }

    /// The pictures: failed launches and fragments by load, and fragments over time.
    #[must_use]
    pub fn figures(&self) -> Vec<Figure> {
        let [failed, fragments] = COMPARED;
        let by_load = |name, compared: (&str, Value), title, y| {
            let point = |order, load| (f64::from(load), self.mean(order, load, compared.1));
            let points = |order| Vec::from_iter(self.loads().iter().map(|at| point(order, *at)));
            let labels = [title, "load, % of all GPUs", y];
            Figure::new(name, self.reading(compared), labels, self.curves(points))
        };
        let mut figures = Vec::new();
        let gpus = "% of all GPUs";
        if self.loads().len() > 1 {
            let title = "Failed launches by load";
            let y = "launches that failed, %";
            figures.push(by_load("agent-order-failed", failed, title, y));
            let title = "Fragments by load";
            figures.push(by_load("agent-order-fragments", fragments, title, gpus));
        }
        let most = self.loads().last().copied().unwrap_or_default();
        let shape = self.curves(|order| {
            let first = self.of(order, most).take(1).flat_map(|one| &one.points);
            first.map(|at| (at.at_s as f64, at.frag_pct)).collect()
        });
        let title = format!("Fragments over time at a load of {most} %, one seed");
        let reading = self.reading(fragments);
        let labels = [&*title, "seconds", gpus];
        figures.push(Figure::new("agent-order-time", reading, labels, shape));
        figures
    }

    fn curves(&self, points: impl Fn(AgentOrder) -> Vec<(f64, f64)>) -> Shape {
        let orders = self.orders().into_iter();
        lines(orders.map(|order| (order.to_string(), points(order))))
    }

    /// Builds the report that compares the orders in which agents can be offered.
    #[must_use]
    pub fn report(&self) -> Report {
        Report {
            title: "The order in which agents are offered".to_owned(),
            summary: COMPARED.map(|one| self.reading(one)).to_vec(),
            parts: vec![Part {
                heading: "Orders side by side".to_owned(),
                text: vec![self.method()],
                figures: self.figures(),
                tables: vec![self.table()],
            }],
            data: vec![("agent_order", self.table())],
            ..Report::default()
        }
    }
}
