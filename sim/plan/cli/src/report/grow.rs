//! Reports on which machines to buy.

use super::words::{count, counted, kind, number};
use super::{Figure, Part, Report};
use std::collections::{BTreeMap, BTreeSet};
use tepui_core::placement::{Dimension, Policy};
use tepui_plan::grow::{AfterMoves, LeftOut, MachineType, Point};
use tepui_show::{Cell, Plot, Row, Shape, Stacks, Table};

/// The most kinds of tasks that a sentence names.
const KINDS_NAMED_MAX: usize = 6;

/// The most kinds of tasks in the table on the page.
const KINDS_LISTED_MAX: usize = 40;

/// The machines to buy for each moment.
#[derive(Clone, Copy, Debug)]
pub struct Grown<'a> {
    /// The number of existing machines.
    pub machines: usize,
    /// The number of running tasks.
    pub running: usize,
    /// The number of waiting tasks.
    pub pending: usize,
    /// The policy that places the tasks.
    pub policy: Policy,
    /// The types of machines that can be bought.
    pub types: &'a [MachineType],
    /// What to buy until each moment.
    pub points: &'a [Point],
    /// Tasks that fit on no machine of any type.
    pub left_out: &'a [LeftOut],
    /// What the machines for the largest moment would cost if nothing was bought for earlier
    /// moments.
    pub at_once_milli: Option<i64>,
    /// A sentence about how many of the bought machines go to which rack, if they can be put into
    /// several.
    pub places: Option<&'a str>,
    /// Cheaper purchases that are enough after some moves, those with the fewest moves first. Each
    /// has a sentence about where its machines go.
    pub moved: &'a [(AfterMoves, Option<String>)],
}

impl Grown<'_> {
    /// One sentence about what to buy in total.
    #[must_use]
    pub fn verdict(&self) -> String {
        let Some(last) = self.points.last() else {
            return String::new();
        };
        let bought = self.mix(&last.mix);
        let left: usize = self.left_out.iter().map(|one| one.tasks).sum();
        let rest = match left {
            0 => String::new(),
            left => format!(
                " {} no place even then.",
                counted(left, "task has", "tasks have")
            ),
        };
        let now = self.points.len() == 1 && last.moment.factor_milli == 1000;
        let when = if now {
            ""
        } else {
            &format!(" at {}", last.moment.when)
        };
        match bought.is_empty() {
            true if left > 0 => format!(
                "None of these types can run the {} no place.",
                counted(left, "task that has", "tasks that have")
            ),
            true => format!("There is nothing to buy{when}.{rest}"),
            false => format!(
                "Buy {bought} for {}{when}{}.{rest}",
                self.price(last.price_milli).shown(),
                self.moved.first().map_or_else(String::new, |(after, _)| {
                    format!(", or {}", self.instead(after))
                })
            ),
        }
    }

    /// Machines in words: `2 small and 1 big`.
    fn mix(&self, mix: &[usize]) -> String {
        let bought = self.types.iter().zip(mix).filter(|(_, count)| **count > 0);
        let bought = bought.map(|(kind, many)| format!("{} {}", count(*many), kind.name));
        bought.collect::<Vec<String>>().join(" and ")
    }

    /// What is enough after some moves: `2 small for 1,000 after 1 move of a running task`.
    fn instead(&self, after: &AfterMoves) -> String {
        let moves = match after.moves.len() {
            1 => "after 1 move of a running task".to_owned(),
            moves => format!("after {} moves of running tasks", count(moves)),
        };
        match after.price_milli {
            0 => format!("nothing {moves}"),
            price => format!(
                "only {} for {} {moves}",
                self.mix(&after.mix),
                self.price(price).shown()
            ),
        }
    }

    /// Sentences about purchases that are enough after some moves.
    fn after_moves(&self) -> impl Iterator<Item = String> {
        let others = self.moved.iter().skip(1).map(|(after, places)| {
            let places = places
                .as_ref()
                .map_or_else(String::new, |one| format!(" {one}"));
            format!("Or {}.{places}", self.instead(after))
        });
        let least = self.moved.first().map(|(after, places)| {
            let places = places
                .as_ref()
                .map_or_else(String::new, |one| format!(" {one}"));
            let least = match after.bound_milli {
                0 => String::new(),
                least => format!(
                    " However many tasks are moved, no mix costs less than {}.",
                    self.price(least).shown()
                ),
            };
            format!(
                "With the moves below, buy {}.{places}{least}",
                self.mix(&after.mix)
            )
        });
        let least = least.filter(|_| self.moved[0].0.price_milli > 0);
        least.into_iter().chain(others)
    }

    /// A table with the moves of each purchase that needs some.
    #[must_use]
    pub fn moves(&self) -> Table {
        let mut table = Table::new(&["to buy for", "move", "from", "to"]);
        for (after, _) in self.moved {
            for step in &after.moves {
                let price = self.price(after.price_milli);
                let names = [&step.task, &step.from, &step.to];
                table.row(
                    [price]
                        .into_iter()
                        .chain(names.map(|name| Cell::from(name.as_str()))),
                );
            }
        }
        table
    }

    /// A price. It has decimals only if any of the prices needs them.
    fn price(&self, milli: i64) -> Cell {
        let has_parts =
            |point: &Point| point.price_milli % 1000 != 0 || point.bound_milli % 1000 != 0;
        let decimals = if self.points.iter().any(has_parts) {
            3
        } else {
            0
        };
        Cell::number(milli as f64 / 1000.0, decimals)
    }

    fn when(&self, point: &Point) -> String {
        match point.moment.factor_milli {
            1000 if self.points.len() == 1 => "now".to_owned(),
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
            self.policy
        )
    }

    /// One sentence about how many tasks of each kind there are before and after growth.
    fn growth(&self) -> Option<String> {
        let last = self.points.last()?;
        if last.moment.factor_milli <= 1000 {
            return None;
        }
        let grown = last.kinds.iter().take(KINDS_NAMED_MAX);
        let grown = grown.map(|(demand, tasks)| {
            let name = match &*demand.application {
                "" => kind(demand),
                application => application.to_owned(),
            };
            format!("{} of {name}", count(*tasks))
        });
        let grown: Vec<String> = grown.collect();
        let more = match last.kinds.len().saturating_sub(KINDS_NAMED_MAX) {
            0 => String::new(),
            more => format!(", and {}", counted(more, "other kind", "other kinds")),
        };
        let when = &last.moment.when;
        Some(format!(
            "Each kind of task grows alike. At {when} there are {}{more}.",
            grown.join(", ")
        ))
    }

    /// A table with a row for each of up to `most` kinds of tasks, and a column for each moment.
    fn kinds(&self, most: usize) -> Table {
        let mut headers = vec!["tasks of each kind".to_owned()];
        headers.extend(self.points.iter().map(|point| self.when(point)));
        let mut table = Table::new(&headers);
        let first = self.points.first().map_or(&[][..], |point| &point.kinds);
        for (number, (demand, _)) in first.iter().enumerate().take(most) {
            let counts = self.points.iter().map(|point| point.kinds[number].1);
            let name = Cell::from(kind(demand));
            table.row([name].into_iter().chain(counts.map(Cell::from)));
        }
        table
    }

    /// Sentences about how close the price is to the lower bound, and about tasks that fit nowhere.
    #[must_use]
    pub fn summary(&self) -> Vec<String> {
        let places = self.places.map(str::to_owned);
        let first = self.gap().into_iter().chain(places);
        let first = first.chain(self.after_moves());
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
        for one in self.left_out {
            reasons.entry(&one.why).or_insert((0, &one.example)).0 += one.tasks;
        }
        summary.extend(reasons.iter().map(|(why, (tasks, example))| {
            let tasks = counted(*tasks, "task", "tasks");
            format!("No place for {tasks}, such as {example}: {why}.")
        }));
        let helps = self.left_out.iter().filter_map(|one| one.helps.as_ref());
        let helps: BTreeSet<&String> = helps.collect();
        summary.extend(helps.into_iter().map(|helps| format!("{helps}.")));
        summary
    }

    /// One sentence about how much cheaper another mix could be.
    fn gap(&self) -> Option<String> {
        let last = self.points.last().filter(|last| last.price_milli > 0)?;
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
                self.price(last.bound_milli).shown(),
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
        let largest = self.points.iter().map(|point| point.price_milli).max()?;
        let at_once = self.at_once_milli.filter(|_| largest > 0)?;
        let earlier = "Machines are chosen for the largest workload, so that an earlier moment may \
                       cost more than by itself.";
        Some(match largest > at_once {
            false => {
                format!("The whole curve costs no more than its largest workload alone. {earlier}")
            }
            true => format!(
                "Bought all at once, the machines for the largest workload cost {}. {earlier}",
                self.price(at_once).shown()
            ),
        })
    }

    /// A table for people, with a row for each moment.
    #[must_use]
    pub fn table(&self) -> Table {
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
        headers.extend(self.types.iter().map(|kind| kind.name.as_str()));
        headers.extend([
            "price",
            "at least",
            "gap %",
            "free cpus",
            "free GiB",
            "free GPUs",
        ]);
        let mut table = Table::new(&headers);
        for point in self.points {
            let mut row = vec![Cell::from(self.when(point)), Cell::from(point.tasks)];
            row.extend(point.mix.iter().map(|count| Cell::from(*count)));
            row.extend(prices(point));
            row.push(Cell::number(
                point.free.amounts.cpu_milli as f64 / 1000.0,
                1,
            ));
            let gib = point.free.amounts.memory_mib as f64 / 1024.0;
            row.push(Cell::number(gib, 1));
            row.push(Cell::number(
                Dimension::Gpu.shown(point.free.amounts.gpu_milli),
                2,
            ));
            table.row(row);
        }
        table
    }

    /// A picture of the bought machines of each type, for each moment.
    fn picture(&self) -> Figure {
        let row = |point: &Point| Row {
            name: self.when(point),
            values: point.mix.iter().map(|count| *count as f64).collect(),
        };
        let bought = |point: &Point| point.mix.iter().sum::<usize>();
        let reading = match (self.points.first(), self.points.last()) {
            (Some(first), Some(last)) if self.points.len() > 1 => format!(
                "From {} at {} to {} at {}.",
                counted(bought(first), "machine", "machines"),
                first.moment.when,
                counted(bought(last), "machine", "machines"),
                last.moment.when
            ),
            _ => String::new(),
        };
        Figure {
            name: "bought".to_owned(),
            reading,
            plot: Plot {
                title: "Machines to buy".to_owned(),
                x: "machines, besides those that are there".to_owned(),
                y: String::new(),
                shape: Shape::Stacks(Stacks {
                    kinds: self.types.iter().map(|kind| kind.name.clone()).collect(),
                    rows: self.points.iter().map(row).collect(),
                    decimals: 0,
                    shares: false,
                    tones: Vec::new(),
                }),
            },
        }
    }

    fn tables(&self) -> Vec<Table> {
        let moves = (!self.moved.is_empty()).then(|| self.moves());
        let all = moves
            .into_iter()
            .chain([self.table(), self.kinds(KINDS_LISTED_MAX)]);
        all.collect()
    }

    /// The report.
    #[must_use]
    pub fn report(&self) -> Report {
        Report {
            title: "What to buy".to_owned(),
            summary: self.summary(),
            parts: match self.points.len() {
                0 => Vec::new(),
                points => vec![Part {
                    heading: match points {
                        1 => "What to buy".to_owned(),
                        _ => "What to have bought at each moment".to_owned(),
                    },
                    figures: vec![self.picture()],
                    tables: self.tables(),
                    ..Part::default()
                }],
            },
            data: vec![
                ("points".to_owned(), self.figures()),
                ("kinds".to_owned(), self.kinds(usize::MAX)),
                ("moves".to_owned(), self.moves()),
            ],
            ..Report::default()
        }
    }
}
