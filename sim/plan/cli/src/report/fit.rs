//! Reports on how many tasks really fit, compared with the totals of free resources.

use super::figure::{groups, row, stacks};
use super::words::{count, counted, number, percent};
use super::{Columns, Figure, Part, Report};
use std::collections::BTreeMap;
use tepui_plan::grow::MixLeft;
use tepui_render::{Cell, Table};

/// The maximum number of task shapes to show in a picture.
const SHOWN_MAX: usize = 16;

/// The maximum number of task shapes to list in a table of the HTML report.
const LISTED_MAX: usize = 40;

/// How many tasks of one shape fit.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Fitted {
    /// The resources that each such task requests, formatted as text.
    pub shape: String,
    /// How many tasks of the workload have this shape; `None` if there is no workload.
    pub in_workload: Option<usize>,
    /// How many tasks of this shape the user wants to run; `None` for as many as fit.
    pub wanted: Option<i64>,
    /// How many more tasks of this shape fit on the machines as they are.
    pub fit_more: i64,
    /// How many more tasks of this shape would fit if all free resources were on one machine.
    pub by_totals: i64,
    /// Counts the machines by what prevents them from taking another task of this shape. Each key
    /// either names a resource that runs out, or says that constraints and limits forbid the task.
    pub runs_out: BTreeMap<String, usize>,
}

/// How many tasks of each shape fit on a cluster.
#[derive(Clone, Debug)]
pub struct Headroom<'a> {
    /// How many machines the cluster has.
    pub machines: usize,
    /// The shapes, the most common first, or in the order in which they were requested.
    pub shapes: &'a [Fitted],
    /// By how much the whole workload can grow, if that is known.
    pub mix: Option<MixLeft>,
}

impl Headroom<'_> {
    /// Builds the report on how many more tasks of each shape fit, and which resources run out.
    #[must_use]
    pub fn report(&self) -> Report {
        Report {
            title: "What really fits".to_owned(),
            summary: self.summary(),
            parts: vec![self.beside_totals(), self.runs_out()],
            data: self.data(),
            ..Report::default()
        }
    }

    /// One sentence about how many of the shapes fit.
    #[must_use]
    pub fn verdict(&self) -> String {
        let has_room = self.shapes.iter().filter(|shape| shape.fit_more > 0);
        let room = has_room.count();
        let all = self.shapes.len();
        if all == 0 {
            return "No task runs whose shape could be tried: add --shape cpus=1,mem=1024."
                .to_owned();
        }
        if room == 0 {
            return "The cluster is full: not one more task of any kind fits.".to_owned();
        }
        let kinds = match room == all {
            true => "there is capacity for every kind of task".to_owned(),
            false => format!(
                "there is capacity for {} of {} kinds of tasks",
                count(room),
                count(all)
            ),
        };
        let Some(mix) = self.mix else {
            return format!("For each kind alone, {kinds}.");
        };
        let bound = mix.bound.filter(|bound| *bound > mix.percent);
        let bound =
            bound.map(|bound| format!(" No placement allows over {} %.", number(bound as f64, 0)));
        let together = match mix.tasks {
            0 if mix.bound == Some(mix.percent) => {
                "Not even a little more of every kind fits together.".to_owned()
            }
            0 => "No placement was found for a little more of every kind together.".to_owned(),
            tasks => format!(
                "{} in your usual mix: {} % more of every kind.",
                counted(tasks, "more task fits", "more tasks fit"),
                number(mix.percent as f64, 0)
            ),
        };
        format!("{together}{} Alone, {kinds}.", bound.unwrap_or_default())
    }

    fn shown(&self) -> &[Fitted] {
        &self.shapes[..self.shapes.len().min(SHOWN_MAX)]
    }

    fn summary(&self) -> Vec<String> {
        let sum = |of: fn(&Fitted) -> i64| self.shapes.iter().map(of).sum::<i64>() as f64;
        let mut text = vec![format!(
            "{}; {} tried{}. A task fits where one machine has all that it asks for; the totals \
             add up what is free on all machines, as if it were one.",
            counted(self.machines, "machine", "machines"),
            counted(self.shapes.len(), "shape of task", "shapes of tasks"),
            match self.shapes.iter().any(|shape| shape.wanted.is_some()) {
                true => ": all that have a count together, and each of the others beside them",
                false => ", each alone",
            }
        )];
        let fit = sum(|s| s.fit_more);
        let totals = sum(|s| s.by_totals);
        if fit > 0.0 {
            text.push(format!(
                "All shapes together, the totals promise {:.2} times what really fits.",
                totals / fit
            ));
        }
        let short = self
            .shapes
            .iter()
            .filter_map(|s| Some((s, s.wanted? - s.fit_more)));
        for (shape, missing) in short.filter(|(_, missing)| *missing > 0) {
            text.push(format!(
                "{}: there is capacity for {} of {}, and none for {}.",
                shape.shape,
                count(shape.fit_more),
                count(shape.wanted.unwrap_or(0)),
                count(missing)
            ));
        }
        text
    }

    fn beside_totals(&self) -> Part {
        let bars = |one: &Fitted| row(&one.shape, [one.fit_more as f64, one.by_totals as f64]);
        let times = |shape: &Fitted| shape.by_totals as f64 / shape.fit_more.max(1) as f64;
        let most = self
            .shown()
            .iter()
            .max_by(|l, r| times(l).total_cmp(&times(r)));
        let reading = match most {
            Some(most) if most.by_totals > most.fit_more && self.shapes.len() == 1 => format!(
                "The totals promise {}, but only {} fit.",
                count(most.by_totals),
                count(most.fit_more)
            ),
            Some(most) if most.by_totals > most.fit_more => format!(
                "The totals are most wrong for “{}”: they promise {}, and {} fit.",
                most.shape,
                count(most.by_totals),
                count(most.fit_more)
            ),
            _ => "For these shapes the totals promise no more than fits.".to_owned(),
        };
        let shape = groups(
            &["really fit", "by the totals"],
            self.shown().iter().map(bars),
            0,
        );
        let labels = [
            "How many more fit, and what the totals promise",
            "tasks",
            "",
        ];
        Part {
            heading: "How many more fit".to_owned(),
            text: self.left_out(),
            figures: vec![Figure::new("fit", reading, labels, shape)],
            tables: vec![self.listed().table()],
        }
    }

    /// The same results, cut to the number of shapes that a table of the HTML report shows.
    fn listed(&self) -> Headroom<'_> {
        Headroom {
            machines: self.machines,
            shapes: &self.shapes[..self.shapes.len().min(LISTED_MAX)],
            mix: self.mix,
        }
    }

    fn left_out(&self) -> Vec<String> {
        let left = self.shapes.len() - self.shown().len();
        match left {
            0 => Vec::new(),
            _ => vec![format!(
                "The picture shows the {} commonest shapes of {}, the tables up to {LISTED_MAX}; \
                 --csv writes all.",
                self.shown().len(),
                self.shapes.len()
            )],
        }
    }

    /// A table with a row for each shape.
    #[must_use]
    pub fn table(&self) -> Table {
        let or_dash = |value: Option<Cell>| value.unwrap_or_else(|| Cell::from("-"));
        let mut columns = Columns::of(self.shapes).with("kind of task", |one| &*one.shape);
        if self.shapes.iter().any(|one| one.in_workload.is_some()) {
            let tasks = |one: &Fitted| or_dash(one.in_workload.map(Cell::from));
            columns = columns.with("in the workload", tasks);
        }
        if self.shapes.iter().any(|one| one.wanted.is_some()) {
            columns = columns.with("wanted", |one| or_dash(one.wanted.map(Cell::from)));
        }
        columns
            .with("more fit", |one| one.fit_more)
            .with("by totals", |one| one.by_totals)
            .with("times", |one| match one.fit_more {
                0 => Cell::from("-"),
                fit => Cell::number(one.by_totals as f64 / fit as f64, 2),
            })
            .table()
    }

    /// All reasons why no more tasks fit on some machine, the most frequent first.
    fn resources(&self) -> Vec<(&str, usize)> {
        let mut sums: BTreeMap<&str, usize> = BTreeMap::new();
        for (resource, machines) in self.shapes.iter().flat_map(|shape| &shape.runs_out) {
            *sums.entry(resource).or_default() += machines;
        }
        let mut sums = Vec::from_iter(sums);
        sums.sort_by(|left, right| right.1.cmp(&left.1).then(left.0.cmp(right.0)));
        sums
    }

    fn runs_out(&self) -> Part {
        let resources = self.resources();
        let names = Vec::from_iter(resources.iter().map(|(name, _)| *name));
        let of = |one: &Fitted, name: &str| one.runs_out.get(name).copied().unwrap_or(0);
        let bar = |one: &Fitted| row(&one.shape, names.iter().map(|name| of(one, name) as f64));
        let all: usize = resources.iter().map(|(_, machines)| machines).sum();
        let reading = match resources.first() {
            Some((resource, machines)) => format!(
                "Most often it is {resource}: in {} % of all cases.",
                number(percent(*machines as f64, all as f64), 0)
            ),
            None => "There is no machine that accepts tasks.".to_owned(),
        };
        let listed = self.listed().shapes;
        let mut columns = Columns::of(listed).with("kind of task", |one| &*one.shape);
        for name in &names {
            columns = columns.with(name, |one| of(one, name));
        }
        let shape = stacks(&names, &[], self.shown().iter().map(bar));
        let title = "What prevents more tasks, on how many machines";
        let figure = Figure::new("runs_out", reading, [title, "machines", ""], shape);
        Part {
            heading: "What prevents more".to_owned(),
            text: vec![
                "Machine by machine, after as many tasks of a kind as fit were placed: the \
                 resource that is too little for one more, or a constraint or limit that \
                 allows no more."
                    .to_owned(),
            ],
            figures: vec![figure],
            tables: vec![columns.table()],
        }
    }

    fn data(&self) -> Vec<(&'static str, Table)> {
        let or_empty = |value: Option<Cell>| value.unwrap_or_else(|| Cell::from(""));
        let fit = Columns::of(self.shapes)
            .with("shape", |one| &*one.shape)
            .with("count", |one| or_empty(one.in_workload.map(Cell::from)))
            .with("wanted", |one| or_empty(one.wanted.map(Cell::from)))
            .with("fit_more", |one| one.fit_more)
            .with("by_totals", |one| one.by_totals);
        let all = self
            .shapes
            .iter()
            .flat_map(|one| one.runs_out.iter().map(move |cause| (one, cause)));
        let runs_out = Columns::of(all)
            .with("shape", |(one, _)| &*one.shape)
            .with("resource", |(_, (resource, _))| resource.as_str())
            .with("machines", |(_, (_, machines))| *machines);
        vec![("fit", fit.table()), ("runs_out", runs_out.table())]
    }
}
