//! Compares the results of placement policies.

use super::figure::{groups, row};
use super::words::{count, counted, extremes, joined, listed, mean, number};
use super::{Columns, Figure, Part, Report};
use std::collections::BTreeMap;
use tepui_plan::replay::{AtLoad, ReplayPolicy, Replayed};
use tepui_render::{Cell, Curve, Curves, Shape, Table};

/// The loads that tables show, in percent of all GPUs, if enough tasks arrive to reach them.
const SHOWN: [u32; 4] = [80, 90, 100, 130];

/// The load at which the report's text compares the policies, in percent of all GPUs. If the replay
/// does not reach this load, the highest load in the tables is used.
const COMPARED: u32 = 100;

/// The tolerance, in percentage points: all tasks count as placed at a given load if the allocated
/// share of the GPUs is at most this far below that load.
const LAGS: f64 = 0.5;

/// The label of the chart axis that shows the load, which is the share of all GPUs that the tasks
/// request.
const LOAD: &str = "asked for by the tasks that came, % of all GPUs";

/// The replays to compare.
#[derive(Clone, Debug)]
pub struct Compared<'a> {
    /// How many machines the cluster has.
    pub machines: usize,
    /// The GPUs of all machines, in thousandths of a GPU.
    pub gpu_milli: i64,
    /// The policies, in the order in which they are shown.
    pub policies: &'a [ReplayPolicy],
    /// The result of each run, with its seed.
    pub runs: &'a [(u64, Replayed)],
}

/// The mean, the smallest and the largest value over all seeds, at one load.
#[derive(Clone, Copy, Debug)]
struct Seen {
    mean: f64,
    low: f64,
    high: f64,
}

impl Compared<'_> {
    fn of(&self, policy: ReplayPolicy) -> impl Iterator<Item = &Replayed> {
        let own = self
            .runs
            .iter()
            .filter(move |(_, run)| run.policy == policy);
        own.map(|(_, run)| run)
    }

    fn seeds(&self) -> usize {
        self.policies
            .first()
            .map_or(0, |policy| self.of(*policy).count())
    }

    /// For each load, the mean, minimum and maximum of the metric `of` over all seeds that ran with
    /// `policy`.
    fn by_load(&self, policy: ReplayPolicy, of: fn(&AtLoad) -> f64) -> BTreeMap<u32, Seen> {
        let mut values: BTreeMap<u32, Vec<f64>> = BTreeMap::new();
        for run in self.of(policy) {
            for (load, at) in &run.loads {
                values.entry(*load).or_default().push(of(at));
            }
        }
        let seen = |values: Vec<f64>| Seen {
            mean: mean(&values),
            low: values.iter().copied().fold(f64::INFINITY, f64::min),
            high: values.iter().copied().fold(f64::NEG_INFINITY, f64::max),
        };
        let seen = values.into_iter().map(|(load, all)| (load, seen(all)));
        seen.collect()
    }

    /// The policy's mean of the metric `of` at `load`. If no task arrived at exactly this load,
    /// returns the mean at the nearest lower load.
    fn at(&self, policy: ReplayPolicy, of: fn(&AtLoad) -> f64, load: u32) -> Option<f64> {
        Some(self.by_load(policy, of).range(..=load).next_back()?.1.mean)
    }

    /// Returns the load at which policies are compared, and each policy's mean of the metric `of`
    /// at that load.
    fn compared(&self, of: fn(&AtLoad) -> f64) -> Option<(u32, Vec<(ReplayPolicy, f64)>)> {
        let load = self.compared_at()?;
        let mean = |policy: &ReplayPolicy| Some((*policy, self.at(*policy, of, load)?));
        Some((load, self.policies.iter().filter_map(mean).collect()))
    }

    fn failed(&self, policy: ReplayPolicy) -> f64 {
        let runs = self.of(policy);
        mean(&Vec::from_iter(runs.map(|run| run.failed as f64)))
    }

    /// The load levels for which the report's tables show results: those of `SHOWN` that some run
    /// reached, or else the highest level reached.
    fn shown(&self) -> Vec<u32> {
        let loads = self.runs.iter().flat_map(|(_, run)| run.loads.keys());
        let Some(last) = loads.max().copied() else {
            return Vec::new();
        };
        let mut shown: Vec<u32> = SHOWN.into_iter().filter(|load| *load <= last).collect();
        if shown.is_empty() {
            shown.push(last);
        }
        shown
    }

    /// The cluster load at which the report's text compares the policies: `COMPARED` if that load
    /// is shown, and otherwise the last load shown.
    fn compared_at(&self) -> Option<u32> {
        let shown = self.shown();
        let usual = shown.contains(&COMPARED).then_some(COMPARED);
        usual.or(shown.last().copied())
    }

    /// A table with a row for each policy. Values are means over the seeds.
    #[must_use]
    pub fn table(&self) -> Table {
        let mut columns = Columns::of(self.policies)
            .with("policy", ToString::to_string)
            .with("failed", |policy| Cell::number(self.failed(*policy), 0));
        let allocated: fn(&AtLoad) -> f64 = |at| at.alloc_pct;
        for (name, of) in [("alloc", allocated), ("frag", |at| at.frag_pct)] {
            for load in self.shown() {
                columns = columns.with(&format!("{name} % at {load}"), |policy| {
                    let mean = self.at(*policy, of, load);
                    mean.map_or(Cell::from("-"), |mean| Cell::number(mean, 2))
                });
            }
        }
        columns.table()
    }

    /// Builds the report that compares the results of the replays.
    #[must_use]
    pub fn report(&self) -> Report {
        let mut parts = Vec::new();
        let mut summary = Vec::new();
        if self.gpu_milli > 0 {
            parts.push(self.allocated());
            parts.push(self.fragments());
        } else {
            let text = "No machine has GPUs, so there is no load in GPUs to compare them by.";
            summary.push(text.to_owned());
        }
        parts.push(self.left_over());
        Report {
            title: "Placement policies compared".to_owned(),
            summary,
            parts,
            data: self.data(),
            ..Report::default()
        }
    }

    /// One sentence about what was replayed.
    #[must_use]
    pub fn summary(&self) -> String {
        format!(
            "{} with {} GPUs; {}; {} placed one at a time; {} of each policy.",
            counted(self.machines, "machine", "machines"),
            number(self.gpu_milli as f64 / 1000.0, 0),
            counted(self.policies.len(), "policy", "policies"),
            counted(self.arrivals(), "task", "tasks"),
            counted(self.seeds(), "run", "runs"),
        )
    }

    fn arrivals(&self) -> usize {
        self.runs.first().map_or(0, |(_, run)| run.arrivals)
    }

    /// Ranks the policies, the best one first: by the number of tasks that fitted on no machine,
    /// and then by the GPUs that are allocated at the load for comparisons.
    fn ranked(&self) -> Option<(u32, Vec<(ReplayPolicy, f64)>)> {
        let (load, mut ranked) = self.compared(|at| at.alloc_pct)?;
        ranked.sort_by(|left, right| {
            let fewer = self.failed(left.0).total_cmp(&self.failed(right.0));
            let more = right.1.total_cmp(&left.1);
            fewer.then(more).then(left.0.cmp(&right.0))
        });
        Some((load, ranked))
    }

    /// One sentence that names the policies which leave the fewest tasks without a machine.
    /// Policies that differ by less than 0.1 % of the tasks count as equal.
    #[must_use]
    pub fn verdict(&self) -> String {
        let mut failed: Vec<_> = self
            .policies
            .iter()
            .map(|policy| (self.failed(*policy), *policy))
            .collect();
        failed.sort_by(|left, right| left.0.total_cmp(&right.0).then(left.1.cmp(&right.1)));
        let (Some(least), Some(most)) = (failed.first(), failed.last()) else {
            return String::new();
        };
        let tie = self.arrivals() as f64 / 1000.0;
        let best: Vec<String> = failed
            .iter()
            .filter(|(tasks, _)| tasks - least.0 <= tie)
            .map(|(_, policy)| policy.to_string())
            .collect();
        if failed.len() == 1 {
            let left = number(least.0, 0);
            let tasks = tepui_core::words::by_number(&left, "task is", "tasks are");
            return format!("{left} {tasks} left unplaced under {}.", least.1);
        }
        if best.len() == failed.len() {
            return format!(
                "It makes no difference here which policy places the tasks: {} to {} are left \
                 unplaced.",
                number(least.0, 0),
                number(most.0, 0)
            );
        }
        let verb = if best.len() == 1 { "leaves" } else { "leave" };
        format!(
            "{} {verb} the fewest tasks without a place: {}, against {} under {}.",
            listed(&best, ", ", "and"),
            number(least.0, 0),
            number(most.0, 0),
            most.1
        )
    }

    /// The highest load up to which all tasks fit with every policy.
    fn all_fit_up_to(&self) -> u32 {
        let mut up_to = u32::MAX;
        for policy in self.policies {
            let by_load = self.by_load(*policy, |at| at.alloc_pct);
            let lags = |(load, seen): &(&u32, &Seen)| f64::from(**load) - seen.mean > LAGS;
            let last = by_load.keys().last().copied().unwrap_or(0);
            let first = by_load
                .iter()
                .find(lags)
                .map(|(load, _)| load.saturating_sub(1));
            up_to = up_to.min(first.unwrap_or(last));
        }
        up_to
    }

    fn allocated(&self) -> Part {
        let up_to = self.all_fit_up_to();
        // The curves of all policies are the same at low loads, so only the upper part is drawn.
        let last = self.shown().last().copied().unwrap_or(0);
        let from = last * 6 / 100 * 10;
        let mut curves = self.curves(|at| at.alloc_pct, from);
        curves.from_zero = false;
        let guide = (from..=200).map(|load| (f64::from(load), f64::from(load)));
        curves.guide = Some(("all that was asked for".to_owned(), guide.collect()));
        let reading = match self.ranked() {
            Some((load, ranked)) if ranked.len() > 1 => {
                let name = |(policy, share)| format!("{policy} {} %", number(share, 1));
                format!(
                    "Up to a load of {up_to} % all tasks fit under every policy. Allocated at \
                     {load} %: {}.",
                    joined(ranked.into_iter().map(name), ", ")
                )
            }
            _ => format!("Up to a load of {up_to} % all tasks fit."),
        };
        let title = "Allocated GPUs, by how many were asked for";
        let labels = [title, LOAD, "allocated, % of all GPUs"];
        let figure = Figure::new("allocated", reading, labels, Shape::Curves(curves));
        Part {
            heading: "How much of the GPUs is put to use".to_owned(),
            text: vec![self.about_lines()],
            figures: vec![figure],
            tables: vec![self.table()],
        }
    }

    fn about_lines(&self) -> String {
        let band = match self.seeds() {
            0 | 1 => String::new(),
            _ => " The shade around a line reaches from the least to the most of all seeds, the \
                  line is their mean."
                .to_owned(),
        };
        format!(
            "Tasks arrive one at a time and keep running; a task that does not fit on arrival is \
             not retried.{band}"
        )
    }

    fn fragments(&self) -> Part {
        let reading = |of, what: &str| {
            let (load, all) = self.compared(of)?;
            let [(best, least), (worst, most)] = extremes(all.into_iter())?;
            Some(format!(
                "At a load of {load} %, {} % {what} is fragments under {best}, and {} % under \
                 {worst}.",
                number(least, 1),
                number(most, 1)
            ))
        };
        let figure = |name: &str, of: fn(&AtLoad) -> f64, what: &str, y: &str| {
            let title = format!("Fragments, {what}");
            let reading = reading(of, what).unwrap_or_default();
            let shape = Shape::Curves(self.curves(of, 0));
            Figure::new(name, reading, [&title, LOAD, y], shape)
        };
        Part {
            heading: "How much is idle but unusable".to_owned(),
            text: vec![
                "A fragment is an idle part of a GPU that the tasks which usually come cannot use, \
                 because too little of the GPU, of the cpus, or of the other GPUs beside it is \
                 free (Weng et al., USENIX ATC 2023)."
                    .to_owned(),
            ],
            figures: vec![
                figure(
                    "fragments",
                    |at| at.frag_pct,
                    "of all GPUs",
                    "fragments, % of all GPUs",
                ),
                figure(
                    "fragments_of_idle",
                    |at| at.frag_idle_pct,
                    "of what is idle",
                    "fragments, % of the idle GPUs",
                ),
            ],
            tables: Vec::new(),
        }
    }

    fn curves(&self, of: fn(&AtLoad) -> f64, from: u32) -> Curves {
        let curve = |policy: &ReplayPolicy| {
            let by_load = self.by_load(*policy, of);
            let seen = || by_load.range(from..);
            let place = ReplayPolicy::all().position(|known| known == *policy);
            Curve {
                name: policy.to_string(),
                color: place.unwrap_or(0),
                points: seen().map(|(load, s)| (f64::from(*load), s.mean)).collect(),
                band: match self.seeds() {
                    0 | 1 => Vec::new(),
                    _ => seen().map(|(_, s)| (s.low, s.high)).collect(),
                },
            }
        };
        Curves {
            curves: self.policies.iter().map(curve).collect(),
            from_zero: true,
            guide: None,
        }
    }

    fn left_over(&self) -> Part {
        let bar = |policy: &ReplayPolicy| row(&policy.to_string(), [self.failed(*policy)]);
        let mut rows = Vec::from_iter(self.policies.iter().map(bar));
        rows.sort_by(|left, right| left.values[0].total_cmp(&right.values[0]));
        let reading = match (rows.first(), rows.last()) {
            (Some(least), Some(most)) if rows.len() > 1 => format!(
                "Of {} tasks, {} are left unplaced under {}, and {} under {}.",
                count(self.arrivals()),
                number(least.values[0], 0),
                least.name,
                number(most.values[0], 0),
                most.name
            ),
            _ => "Tasks that did not fit on arrival.".to_owned(),
        };
        let labels = ["Tasks without a place", "tasks, mean of all seeds", ""];
        let shape = groups(&["failed"], rows.into_iter(), 0);
        Part {
            heading: "How many tasks do not fit".to_owned(),
            figures: vec![Figure::new("failed", reading, labels, shape)],
            ..Part::default()
        }
    }

    fn data(&self) -> Vec<(&'static str, Table)> {
        let runs = Columns::of(self.runs)
            .with("policy", |(_, run)| run.policy.to_string())
            .with("seed", |(seed, _)| *seed as usize)
            .with("arrivals", |(_, run)| run.arrivals)
            .with("failed", |(_, run)| run.failed)
            .with("allocated_gpu_milli", |(_, run)| run.allocated_gpu_milli)
            .with("f_count", |(_, run)| run.f_count);
        let loads = self.runs.iter().flat_map(|(seed, run)| {
            let loads = run.loads.iter();
            loads.map(|(load, at)| (run.policy, *seed, *load, at))
        });
        let loads = Columns::of(loads)
            .with("policy", |(policy, ..)| policy.to_string())
            .with("seed", |(_, seed, ..)| seed as usize)
            .with("load", |(_, _, load, _)| load as usize)
            .with("alloc_pct", |(.., at)| Cell::number(at.alloc_pct, 2))
            .with("frag_pct", |(.., at)| Cell::number(at.frag_pct, 2))
            .with("frag_idle_pct", |(.., at)| {
                Cell::number(at.frag_idle_pct, 3)
            });
        vec![("runs", runs.table()), ("loads", loads.table())]
    }
}
