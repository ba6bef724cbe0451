//! Reports on moves that free resources, free capacity for specific tasks, or repair constraints.

use super::figure::lines;
use super::rearrange::{MOVE, cells};
use super::words::{count, counted, first_of, number, percent};
use super::{Figure, Part, Report};
use tepui_core::placement::{Dimension, Measure};
use tepui_plan::cluster::{Snapshot, shape_in_words};
use tepui_plan::compact::defragment::{Defragmented, Figures, Goal};
use tepui_plan::compact::room::RoomMade;
use tepui_plan::compact::spread::{Violation, least_moves};
use tepui_render::{Cell, Table};

/// The maximum number of violations to name in a sentence, and the maximum number of instance
/// counts to show for each violation.
const NAMED_MAX: (usize, usize) = (3, 8);

/// Describes constraint violations for the user, as in `web is 3/3/0 under zone:GROUP_BY:3`, where
/// the numbers are the instances in each zone.
#[must_use]
pub fn violated(all: &[Violation]) -> String {
    let named = all.iter().map(|one| {
        let mut counts: Vec<String> = one.counts.iter().map(ToString::to_string).collect();
        if counts.len() > NAMED_MAX.1 {
            counts.splice(NAMED_MAX.1 - 2..counts.len() - 1, ["..".to_owned()]);
        }
        let name = &one.application;
        let counts = counts.join("/");
        format!("{name} is {counts} under {}", one.constraint)
    });
    first_of(named, NAMED_MAX.0, |more| {
        let more = counted(more, "more constraint is", "more constraints are");
        format!(", and {more} violated")
    })
}

/// Describes how the number of `moves` compares with `least`, its proven lower bound.
fn proven(moves: usize, least: usize) -> String {
    match moves == least {
        true => "no fewer are enough".to_owned(),
        false => format!("at least {} needed", counted(least, "is", "are")),
    }
}

/// Describes the violations `before` the moves, and those that remain `after` them.
#[must_use]
pub fn spread_verdict(before: &[Violation], moves: usize, after: &[Violation]) -> String {
    let now = violated(before);
    let least = least_moves(before);
    let made = counted(moves, "move", "moves");
    match (moves, after) {
        _ if before.is_empty() => "No application violates GROUP_BY, UNIQUE or MAX_PER.".to_owned(),
        (0, _) => format!("{now}, and no move was found that helps."),
        (_, []) => format!(
            "{now}. After {made} all constraints hold; {}.",
            proven(moves, least)
        ),
        _ => format!(
            "{now}. After {made}, {}; a full repair takes at least {}.",
            violated(after),
            counted(least, "move", "moves")
        ),
    }
}

/// Returns a sentence that says how many of the waiting tasks fit after the proposed moves, and how
/// many fit without any move.
#[must_use]
pub fn room_verdict(made: &RoomMade) -> String {
    let placed = made.places.iter().flatten().count();
    let moves = made.moves.len();
    let all = counted(made.places.len(), "task", "tasks");
    let have = format!("There is capacity for {} of {all}", count(placed));
    match moves {
        _ if made.places.is_empty() => "No task is waiting for capacity.".to_owned(),
        0 if placed == made.places.len() => format!("{have} without any move."),
        0 => format!("{have}, and no move was found that frees more."),
        _ => format!(
            "{have} after {}; {}. Without moves there is capacity for {}.",
            counted(moves, "move", "moves"),
            proven(moves, made.least),
            count(made.at_once)
        ),
    }
}

/// Moves that free GPUs, whole machines, or capacity for more tasks.
#[derive(Clone, Copy, Debug)]
pub struct Moved<'a> {
    /// The snapshot of the cluster for which the moves were planned.
    pub snapshot: &'a Snapshot,
    /// The moves of tasks that the defragmentation search found.
    pub found: &'a Defragmented,
    /// The measure of fragmentation.
    pub measure: &'a Measure,
    /// The goal of the moves.
    pub goal: Goal,
    /// The name of the unit that [`Moved::in_units`] converts a benefit to: GPUs, machines or
    /// tasks.
    pub unit: &'static str,
}

impl Moved<'_> {
    /// Converts the benefit of moves from the search's internal scale to the unit that the report
    /// shows: GPUs, machines or tasks, depending on the goal.
    #[must_use]
    pub fn in_units(&self, benefit: i64) -> f64 {
        benefit as f64 / self.goal.unit(self.measure) as f64
    }

    /// One sentence about the benefit of the moves.
    #[must_use]
    pub fn verdict(&self) -> String {
        let what = match self.goal {
            Goal::Fragments => "GPUs that the arriving tasks could not use".to_owned(),
            Goal::Machines => "agents without tasks".to_owned(),
            Goal::Headroom(shape) => format!("more tasks of {}", shape_in_words(&shape)),
        };
        format!(
            "{} at a cost of {} bring {} {what}.",
            counted(self.found.moves().count(), "move", "moves"),
            count(self.found.cost()),
            number(self.in_units(self.found.benefit()), 2)
        )
    }

    /// A table of the cluster's values before and after the moves.
    #[must_use]
    pub fn figures(&self) -> Table {
        let mut table = Table::new(&["", "before", "after"]);
        let gpus = Goal::Fragments.unit(self.measure) as f64;
        let mut row = |name: String, of: &dyn Fn(&Figures) -> Cell| {
            let [before, after] = [&self.found.before, &self.found.after].map(of);
            table.row([Cell::from(name), before, after]);
        };
        row("fragments, in GPUs".to_owned(), &|figures| {
            Cell::number(figures.f_count as f64 / gpus, 2)
        });
        row("idle GPUs".to_owned(), &|figures| {
            Cell::number(Dimension::Gpu.shown(figures.idle_gpu_milli), 2)
        });
        row("agents without tasks".to_owned(), &|figures| {
            Cell::from(figures.empty_machines)
        });
        if let Goal::Headroom(shape) = self.goal {
            row(
                format!("capacity for {}", shape_in_words(&shape)),
                &|figures| Cell::from(figures.headroom.unwrap_or(0)),
            );
        }
        table
    }

    /// A table of the first `most` moves. Moves that only help together form a group, whose benefit
    /// and cost are in the row of its last move.
    #[must_use]
    pub fn moves(&self, most: usize) -> Table {
        let mut table = Table::new(&[&MOVE[..], &[self.unit, "cost"]].concat());
        let steps = self.found.groups.iter().flat_map(|group| {
            let last = group.moves.len() - 1;
            let steps = group.moves.iter().enumerate();
            steps.map(move |(number, step)| (step, (number == last).then_some(group)))
        });
        for (step, ends) in steps.take(most) {
            let ends = match ends {
                Some(group) => [
                    Cell::number(self.in_units(group.benefit), 3),
                    Cell::from(group.cost),
                ],
                None => ["", ""].map(Cell::from),
            };
            table.row(cells(self.snapshot, step).into_iter().chain(ends));
        }
        table
    }

    /// A chart of the cumulative benefit of the moves against their cumulative cost.
    fn picture(&self) -> Figure {
        let mut cost = 0;
        let mut benefit = 0;
        let mut points = vec![(0.0, 0.0)];
        let mut half = None;
        for group in &self.found.groups {
            cost += group.cost;
            benefit += group.benefit;
            points.push((cost as f64, self.in_units(benefit)));
            if half.is_none() && 2 * benefit >= self.found.benefit() {
                half = Some(cost);
            }
        }
        let reading = match half {
            Some(half) if cost > 0 => format!(
                "Half of it is gained with the first {} % of the cost.",
                number(percent(half as f64, cost as f64), 0)
            ),
            _ => "No move brings anything.".to_owned(),
        };
        let title = "What the moves bring, by what they cost";
        let x = "cost of all moves until then";
        let y = format!("{} gained", self.unit);
        let shape = lines([("gained".to_owned(), points)]);
        Figure::new("benefit", reading, [title, x, &y], shape)
    }

    /// Builds the report on the moves that free the most capacity.
    #[must_use]
    pub fn report(&self) -> Report {
        let figures = self.figures();
        let moves = self.moves(usize::MAX);
        Report {
            title: "The moves that free the most".to_owned(),
            parts: vec![Part {
                heading: "The moves, in order".to_owned(),
                figures: vec![self.picture()],
                tables: vec![figures.clone(), moves.clone()],
                ..Part::default()
            }],
            data: vec![("figures", figures), ("moves", moves)],
            ..Report::default()
        }
    }
}
