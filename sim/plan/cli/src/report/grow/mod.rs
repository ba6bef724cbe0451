//! Reports on which machines to buy.

mod moves;

use super::figure::{row, stacks};
use super::words::{count, counted, first_of, joined, kind, number};
use super::{Columns, Figure, Part, Report};
use std::collections::{BTreeMap, BTreeSet};
use tepui_core::placement::Dimension;
use tepui_plan::grow::{AfterMoves, Best, Exchange, MachineType, NO_HOST, NotEnough, Point};
use tepui_render::{Cell, Table};

/// The most kinds of tasks that a sentence names.
const KINDS_NAMED_MAX: usize = 6;

/// The maximum number of task kinds that the table on the report's page lists.
const KINDS_LISTED_MAX: usize = 40;

/// The maximum number of moves to list for each purchase in a human-readable table.
const MOVES_LISTED_MAX: usize = 40;

/// If there are more machine types than this, tables and pictures show only the types that the plan
/// buys.
const TYPES_LISTED_MAX: usize = 64;

/// The result of `plan grow`: the machines to buy at each stage of growth.
#[derive(Clone, Debug)]
pub struct Grown<'a> {
    /// The number of existing machines.
    pub machines: usize,
    /// The number of running tasks.
    pub running: usize,
    /// The number of waiting tasks.
    pub pending: usize,
    /// The types of machines that can be bought.
    pub types: &'a [MachineType],
    /// The plan without moves.
    pub best: Best,
    /// The reason why no purchase plan without moves was found, in which case `best` is empty.
    pub failed: Option<NotEnough>,
    /// A sentence about how many of the bought machines go to which rack.
    pub places: Option<String>,
    /// Cheaper purchases that are enough after some moves, those with the fewest moves first.
    pub moved: Vec<AfterMoves>,
    /// The moves that free capacity for per-host daemons, and how many instances still do not fit.
    pub daemons: Option<(AfterMoves, usize)>,
    /// A cheaper fleet, if existing machines can be returned.
    pub exchange: Option<Exchange>,
}

impl Grown<'_> {
    fn points(&self) -> &[Point] {
        &self.best.plan.points
    }

    /// Returns the report's verdict: which machines to buy in total, and what else would help.
    #[must_use]
    pub fn verdict(&self) -> String {
        let (points, (left, _)) = (self.points(), self.best.rank());
        let last = match (&self.failed, points.last()) {
            (Some(why @ NotEnough::NotFound(_)), _) => return format!("No mix was found: {why}."),
            (Some(why), _) => return format!("No purchase is enough: {why}."),
            (None, last) => last.expect("there is at least one moment"),
        };
        let when = match points.len() == 1 && last.moment.factor_milli == 1000 {
            true => String::new(),
            false => format!(" at {}", last.moment.when),
        };
        let tasks = |left| counted(left, "task has", "tasks have");
        let bought = self.mix(&last.mix);
        if let Some((after, homeless)) = &self.daemons {
            let others = self
                .best
                .plan
                .left_out
                .iter()
                .filter(|one| one.why != NO_HOST);
            let rest = match homeless + others.map(|one| one.tasks).sum::<usize>() {
                0 => String::new(),
                left => format!(" {} no place even then.", tasks(left)),
            };
            let buy = self.instead(after, "");
            return format!(
                "Buying alone frees no capacity for per-host daemons on full hosts. Move tasks \
                 away: buy {buy}{when}.{rest}"
            );
        }
        let mut text = match (bought.is_empty(), left) {
            (true, 0) => format!("There is nothing to buy{when}"),
            (true, _) => format!(
                "None of these types can run the {} no place",
                counted(left, "task that has", "tasks that have")
            ),
            _ => format!("Buy {bought} for {}{when}", self.shown(last.price_milli)),
        };
        text.extend(
            (self.moved.first()).map(|after| format!(", or {}", self.instead(after, "only "))),
        );
        if left > 0 && !bought.is_empty() {
            text += &format!(". {} no place even then", tasks(left));
        }
        text.extend(self.exchange.as_ref().map(|one| {
            let gone = one.give_back.len();
            let saved = one.before_milli - one.fleet_milli;
            format!(
                ". To save {}, give back {} and buy {}",
                self.shown(saved),
                counted(gone, "machine", "machines"),
                self.instead(&one.after, "")
            )
        }));
        text + "."
    }

    /// Machines in words: `2 small and 1 big`.
    fn mix(&self, mix: &[usize]) -> String {
        let bought = self
            .types
            .iter()
            .zip(mix)
            .filter(|(_, count)| **count > 0)
            .map(|(kind, many)| format!("{} {}", count(*many), kind.name));
        joined(bought, " and ")
    }

    /// Describes a purchase that is enough if some tasks are moved: `only 2 small for 1,000 after 1
    /// move of a running task`.
    fn instead(&self, after: &AfterMoves, only: &str) -> String {
        let moves = match after.moves.len() {
            0 => String::new(),
            1 => " after 1 move of a running task".to_owned(),
            moves => format!(" after {} moves of running tasks", count(moves)),
        };
        match (self.mix(&after.mix), self.shown(after.price_milli)) {
            (mix, _) if mix.is_empty() => format!("nothing{moves}"),
            (mix, price) => format!("{only}{mix} for {price}{moves}"),
        }
    }

    /// Returns the report's sentences about which machines to buy if tasks are also moved.
    fn after_moves(&self) -> Vec<String> {
        let first = self
            .moved
            .first()
            .or(self.daemons.as_ref().map(|(after, _)| after));
        let mut all = Vec::new();
        if let Some(after) = first.filter(|after| after.price_milli > 0) {
            all.push(format!(
                "With the moves below, buy {}.",
                self.mix(&after.mix)
            ));
            all.extend(after.places.clone());
            all.extend((after.bound_milli > 0).then(|| {
                let least = self.shown(after.bound_milli);
                format!("However many tasks are moved, no mix costs less than {least}.")
            }));
        }
        for after in self.moved.iter().skip(1) {
            all.push(format!("Or {}.", self.instead(after, "only ")));
            all.extend(after.places.clone());
        }
        if let Some(one) = &self.exchange {
            let prices = [one.fleet_milli, one.before_milli, one.after.bound_milli];
            let [fleet, before, least] = prices.map(|milli| self.shown(milli));
            all.push(format!(
                "If machines can be given back for their price, the fleet costs {fleet} instead of \
                 {before}; no fleet costs less than {least}."
            ));
            all.extend(one.after.places.clone());
            all.extend((one.without_price > 0).then(|| {
                let machines = counted(one.without_price, "machine stays", "machines stay");
                format!("{machines} for lack of a price, outside of these sums.")
            }));
        }
        all
    }

    /// Formats a price. Decimals are shown only if this price, or any other price in the plan, is
    /// not a whole number.
    fn price(&self, milli: i64) -> Cell {
        let points = self.points().iter();
        let all = points.flat_map(|point| [point.price_milli, point.bound_milli]);
        let has_parts = all.chain([milli]).any(|milli| milli % 1000 != 0);
        let decimals = if has_parts { 3 } else { 0 };
        Cell::number(milli as f64 / 1000.0, decimals)
    }

    fn shown(&self, milli: i64) -> String {
        self.price(milli).shown()
    }

    /// The machine types that the report's tables and pictures show, each with its index. If there
    /// are more than `TYPES_LISTED_MAX` types, only those that the plan buys are shown.
    fn listed(&self) -> impl Iterator<Item = (usize, &MachineType)> {
        let is_bought = |kind: usize| self.points().iter().any(|one| one.mix[kind] > 0);
        let all = self.types.iter().enumerate();
        all.filter(move |(kind, _)| self.types.len() <= TYPES_LISTED_MAX || is_bought(*kind))
    }

    fn when(&self, point: &Point) -> String {
        match point.moment.factor_milli {
            1000 if self.points().len() == 1 => "now".to_owned(),
            _ => point.moment.when.clone(),
        }
    }

    /// Sentences about the existing machines, the tasks to place, and the policy that places them.
    #[must_use]
    pub fn baseline(&self) -> String {
        let machines = counted(self.machines, "machine", "machines");
        let pending = counted(self.pending, "task needs", "tasks need");
        let start = match self.running {
            0 => format!("{machines}; {pending} a place on these and on what is bought."),
            running => format!(
                "Now: {machines}, {}; {pending} a place.",
                counted(running, "task runs", "tasks run")
            ),
        };
        format!(
            "{start} They are placed by {0} (--policy {0}).",
            self.best.policy
        )
    }

    /// One sentence about how many tasks of each kind there are before and after growth.
    fn growth(&self) -> Option<String> {
        let last = self.points().last()?;
        if last.moment.factor_milli <= 1000 {
            return None;
        }
        let grown = last.kinds.iter().map(|(demand, tasks)| {
            let name = match &*demand.application {
                "" => kind(demand),
                application => application.to_owned(),
            };
            format!("{} of {name}", count(*tasks))
        });
        let rest = |more| format!(", and {}", counted(more, "other kind", "other kinds"));
        let when = &last.moment.when;
        let grown = first_of(grown, KINDS_NAMED_MAX, rest);
        Some(format!(
            "Each kind of task grows alike. At {when} there are {grown}."
        ))
    }

    /// A table of task counts, with a row for each kind of task (at most `most` rows), and a column
    /// for each point in time of the growth plan.
    fn kinds(&self, most: usize) -> Table {
        let first = self.points().first().map_or(&[][..], |point| &point.kinds);
        let mut columns = Columns::of(0..first.len().min(most))
            .with("tasks of each kind", |number| kind(&first[number].0));
        for point in self.points() {
            columns = columns.with(&self.when(point), |number| point.kinds[number].1);
        }
        columns.table()
    }

    /// Sentences about how close the price is to the lower bound, and about tasks that fit nowhere.
    #[must_use]
    pub fn summary(&self) -> Vec<String> {
        let places = self.places.clone();
        let first = self
            .gap()
            .into_iter()
            .chain(places)
            .chain(self.after_moves());
        let mut summary: Vec<String> = first.chain(self.growth()).collect();
        summary.extend(self.curve());
        if self.pending > 0 {
            summary.push(
                "Tasks were placed in several orders, and the cheapest result is shown. Tasks that \
                 come in a worse order may need more."
                    .to_owned(),
            );
        }
        let mut reasons: BTreeMap<&str, (usize, &str)> = BTreeMap::new();
        let mut helps = BTreeSet::new();
        for one in &self.best.plan.left_out {
            helps.extend(one.helps.as_ref());
            reasons.entry(&one.why).or_insert((0, &one.example)).0 += one.tasks;
        }
        summary.extend(reasons.iter().map(|(why, (tasks, example))| {
            let tasks = counted(*tasks, "task", "tasks");
            format!("No place for {tasks}, such as {example}: {why}.")
        }));
        summary.extend(helps.into_iter().map(|helps| format!("{helps}.")));
        summary
    }

    /// One sentence that says by how much another mix of machines could at most be cheaper than the
    /// one found.
    fn gap(&self) -> Option<String> {
        let last = self.points().last().filter(|last| last.price_milli > 0)?;
        let stays = match self.running {
            0 => "",
            _ => "Without moving anything that runs, ",
        };
        let text = match last.gap_percent() {
            None => "Perhaps there is nothing to buy if the tasks are placed otherwise: the \
                     opposite is not proven."
                .to_owned(),
            Some(0.0) => "No mix costs less.".to_owned(),
            Some(gap) => format!(
                "No mix costs less than {}: this one is at most {} % above.",
                self.shown(last.bound_milli),
                number(gap, 1)
            ),
        };
        Some(match stays {
            "" => text,
            _ => format!("{stays}{}{}", text[..1].to_lowercase(), &text[1..]),
        })
    }

    /// One sentence about how much the price rises because machines are bought for one moment after
    /// another, and not all at once.
    fn curve(&self) -> Option<String> {
        let largest = self.points().iter().map(|point| point.price_milli).max()?;
        if largest <= 0 {
            return None;
        }
        let at_once = self.best.plan.at_once_milli?;
        let earlier = "Machines are chosen for the largest workload, so that an earlier moment may \
                 cost more than on its own.";
        Some(match largest > at_once {
            false => {
                format!("The whole curve costs no more than its largest workload alone. {earlier}")
            }
            true => format!(
                "Bought all at once, the machines for the largest workload cost {}. {earlier}",
                self.shown(at_once)
            ),
        })
    }

    /// Builds a human-readable table with one row for each stage of growth.
    fn table(&self) -> Table {
        self.points_with(|point| {
            let unknown = || Cell::from("-");
            if point.price_milli == 0 {
                return [Cell::from("nothing to buy"), unknown(), unknown()];
            }
            let gap = point.gap_percent();
            let least = gap.map_or_else(unknown, |_| self.price(point.bound_milli));
            let gap = gap.map_or_else(unknown, |gap| Cell::number(gap, 1));
            [self.price(point.price_milli), least, gap]
        })
    }

    /// A table for programs, with a row for each moment. All its prices are numbers.
    fn figures(&self) -> Table {
        self.points_with(|point| {
            let gap = point.gap_percent();
            [
                self.price(point.price_milli),
                self.price(point.bound_milli),
                gap.map_or(Cell::from("-"), |gap| Cell::number(gap, 1)),
            ]
        })
    }

    /// A table with a row for each moment. `prices` returns the cells for the price, its lower
    /// bound, and the gap between them.
    fn points_with(&self, prices: impl Fn(&Point) -> [Cell; 3]) -> Table {
        let mut headers = vec!["when", "tasks"];
        headers.extend(self.listed().map(|(_, kind)| kind.name.as_str()));
        headers.extend(["price", "at least", "gap %"]);
        headers.extend(["free cpus", "free GiB", "free GPUs"]);
        let mut table = Table::new(&headers);
        for point in self.points() {
            let mut row = vec![Cell::from(self.when(point)), Cell::from(point.tasks)];
            row.extend(self.listed().map(|(kind, _)| Cell::from(point.mix[kind])));
            row.extend(prices(point));
            let free = &point.free.amounts;
            row.push(Cell::number(free.cpu_milli as f64 / 1000.0, 1));
            row.push(Cell::number(free.memory_mib as f64 / 1024.0, 1));
            row.push(Cell::number(Dimension::Gpu.shown(free.gpu_milli), 2));
            table.row(row);
        }
        table
    }

    /// A chart of how many machines of each type have been bought by each point in time.
    fn picture(&self) -> Figure {
        let rows = self.points().iter().map(|point| {
            let bought = self.listed().map(|(kind, _)| point.mix[kind] as f64);
            row(&self.when(point), bought)
        });
        let bought = |point: &Point| point.mix.iter().sum::<usize>();
        let reading = match (self.points().first(), self.points().last()) {
            (Some(first), Some(last)) if self.points().len() > 1 => format!(
                "From {} at {} to {} at {}.",
                counted(bought(first), "machine", "machines"),
                first.moment.when,
                counted(bought(last), "machine", "machines"),
                last.moment.when
            ),
            _ => String::new(),
        };
        let kinds = Vec::from_iter(self.listed().map(|(_, kind)| kind.name.as_str()));
        let labels = [
            "Machines to buy",
            "machines, besides those that are there",
            "",
        ];
        Figure::new("bought", reading, labels, stacks(&kinds, &[], rows))
    }

    /// The human-readable tables: the moves, the machines to give back, and the purchases at each
    /// stage of growth.
    #[must_use]
    pub fn tables(&self) -> Vec<Table> {
        let moved = (!self.moved.is_empty()).then(|| self.moves(&self.moved, MOVES_LISTED_MAX));
        let other = self
            .other_moves()
            .filter(|after| !after.moves.is_empty())
            .map(|after| self.moves([after], MOVES_LISTED_MAX));
        let gone = (self.exchange.as_ref()).map(|_| self.give_back(MOVES_LISTED_MAX));
        let all = [moved, Some(self.table()), other, gone];
        all.into_iter().flatten().collect()
    }

    /// Builds the report that tells the user which machines to buy.
    #[must_use]
    pub fn report(&self) -> Report {
        Report {
            title: "What to buy".to_owned(),
            summary: self.summary(),
            parts: match self.points().len() {
                0 => Vec::new(),
                points => vec![Part {
                    heading: match points {
                        1 => "What to buy".to_owned(),
                        _ => "What to have bought at each moment".to_owned(),
                    },
                    figures: vec![self.picture()],
                    tables: [self.tables(), vec![self.kinds(KINDS_LISTED_MAX)]].concat(),
                    ..Part::default()
                }],
            },
            data: vec![
                ("points", self.figures()),
                ("kinds", self.kinds(usize::MAX)),
                ("moves", self.moves(&self.moved, usize::MAX)),
                ("other_moves", self.moves(self.other_moves(), usize::MAX)),
                ("give_back", self.give_back(usize::MAX)),
            ],
            ..Report::default()
        }
    }
}
