//! The graphs on an app's page.

mod chart;
mod growth;

use chart::{Chart, Series, Shape, Unit, highest};
use tepui_api::time::{Moment, SECOND};
use tepui_usage_history::{AppUsage, InstanceUsage, Range, Values};

/// The maximum number of instances with a line of their own. `app.css` has a colour for each.
const LINES_MAX: usize = 8;

/// The least distance between two labels of deployments, in percent of a graph's width.
const LABEL_DISTANCE: f32 = 22.0;

/// A period that the user can choose. It ends now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Period {
    /// The value of the parameter `range`.
    pub name: &'static str,
    pub label: &'static str,
    /// The history that contains the period.
    pub range: Range,
    seconds: u64,
}

const fn period(name: &'static str, label: &'static str, range: Range, minutes: u64) -> Period {
    Period {
        name,
        label,
        range,
        seconds: minutes * 60,
    }
}

/// All periods, shortest first.
pub const PERIODS: [Period; 5] = [
    period("5m", "5 min", Range::Hour, 5),
    period("15m", "15 min", Range::Hour, 15),
    period("1h", "1 hour", Range::Hour, 60),
    period("6h", "6 hours", Range::Day, 6 * 60),
    period("1d", "1 day", Range::Day, 24 * 60),
];

impl Period {
    pub fn named(name: &str) -> Option<Period> {
        PERIODS.into_iter().find(|period| period.name == name)
    }

    /// The shortest period with all of the history, so that a young app fills its graphs.
    fn fitting(usage: &AppUsage) -> Period {
        let series = &usage.series;
        let has_data = |index: &usize| {
            let value = |values: &Values| values.get(*index).copied().flatten();
            value(&series.mem).is_some() || value(&series.restarts) > Some(0.0)
        };
        let steps = usage.range.steps();
        let used = steps - (0..steps).find(has_data).unwrap_or(steps);
        let mut own = PERIODS.into_iter().filter(|one| one.range == usage.range);
        let period = own.find(|period| period.steps() >= used);
        period.expect("the longest period has all steps")
    }

    /// The number of values in a graph. One more than the period's steps spans all of it.
    fn steps(self) -> usize {
        let steps = (self.seconds / self.range.step_secs()) as usize + 1;
        steps.min(self.range.steps())
    }

    /// The values within the period.
    fn of(self, values: &[Option<f32>]) -> &[Option<f32>] {
        &values[values.len().saturating_sub(self.steps())..]
    }
}

/// A new version of the app, as a vertical line.
#[derive(Clone, Debug)]
pub struct Deployment<'a> {
    /// The position, in percent of the graph's width.
    pub x: f32,
    pub version: &'a str,
    pub replaces_tasks: bool,
    /// Whether the version's name fits beside the line.
    pub has_label: bool,
}

impl Deployment<'_> {
    /// The attribute `text-anchor` that keeps the label within the graph.
    pub fn anchor(&self) -> &'static str {
        match self.x {
            ..10.0 => "start",
            90.0.. => "end",
            _ => "middle",
        }
    }
}

/// Everything that an app's page shows about its usage.
#[derive(Clone, Debug)]
pub struct Graphs<'a> {
    pub usage: &'a AppUsage,
    pub period: Period,
    /// The times at the left edge, in the middle, and at the right edge.
    pub times: [Moment; 3],
    /// The width in the units of the paths.
    pub width: usize,
    /// Empty if nothing was measured in the period.
    pub charts: Vec<Chart>,
    pub deployments: Vec<Deployment<'a>>,
    /// The instances with a line, in the order of their colours.
    pub instances: Vec<&'a InstanceUsage>,
    /// Whether the graphs show only the one instance in `instances`.
    pub is_one: bool,
    /// A warning that the memory keeps growing.
    pub growth: Option<String>,
}

/// The series from which the graph of one resource is drawn.
struct Source<'a> {
    title: &'static str,
    unit: Unit,
    /// The series of the app as a whole.
    app: &'a [Option<f32>],
    /// The highest value of any instance. Empty if `app` is no mean.
    max: &'a [Option<f32>],
    requested: &'a [Option<f32>],
    of_instance: fn(&InstanceUsage) -> &Values,
}

impl<'a> Graphs<'a> {
    /// Draws the app, or only its task `task_id` if `usage` has that task.
    pub fn new(usage: &'a AppUsage, period: Option<Period>, task_id: &str) -> Graphs<'a> {
        let period = period.filter(|period| period.range == usage.range);
        let period = period.unwrap_or_else(|| Period::fitting(usage));
        let step = usage.range.step_secs();
        let width = period.steps() - 1;
        let skipped = (usage.range.steps() - period.steps()) as u64;
        let start = usage.start.saturating_add(skipped * step);
        let seconds = width as u64 * step;
        let time = |halves: u64| start.saturating_add(seconds * halves / 2);
        let chosen = usage.instances.iter().find(|one| one.task_id == task_id);
        let mut graphs = Graphs {
            usage,
            period,
            times: [0, 1, 2].map(|halves| Moment(time(halves).saturating_mul(SECOND))),
            width,
            charts: Vec::new(),
            deployments: deployments(usage, start, seconds),
            instances: chosen.map_or_else(|| largest(usage, period), |one| vec![one]),
            is_one: chosen.is_some(),
            growth: None,
        };
        let sources = sources(usage);
        graphs.charts = sources.iter().filter_map(|one| graphs.chart(one)).collect();
        if !graphs.is_one {
            graphs.charts.extend(graphs.restarts());
            let limit = usage.requested.mem_limit;
            let rss = period.of(&usage.series.rss_max);
            let headroom = limit.zip(latest(rss)).map(|(limit, used)| limit - used);
            graphs.growth = growth::describe(rss, step, headroom);
        }
        graphs
    }

    fn chart(&self, source: &Source<'a>) -> Option<Chart> {
        let of = |values| self.period.of(values);
        let draw = |shape, class: &str, values| Series {
            shape,
            class: class.to_string(),
            values,
        };
        let mut series = Vec::new();
        let mut main = of(source.app);
        if !self.is_one {
            series.push(draw(Shape::Area, "g-app", main));
            if !source.max.is_empty() {
                main = of(source.max);
            }
            series.push(draw(Shape::Line, "g-max", main));
        }
        for (index, instance) in self.instances.iter().enumerate() {
            let values = of((source.of_instance)(instance));
            series.push(draw(Shape::Line, &format!("g-line g-{index}"), values));
            if self.is_one {
                main = values;
            }
        }
        let peak = highest(main)?;
        let requested = of(source.requested);
        let mut chart = Chart::new(source.title, source.unit, &series, requested);
        let amount = |value| source.unit.format(value);
        let mut figures = Vec::from_iter(latest(main).map(|now| format!("now {}", amount(now))));
        figures.push(format!("peak {}", amount(peak)));
        if let Some(request) = requested.iter().flatten().next_back() {
            let place = match chart.hides_request {
                true => " (above the graph)",
                false => "",
            };
            figures.push(format!("requested {}{place}", amount(*request)));
        }
        chart.summary = figures.join(", ");
        Some(chart)
    }

    fn restarts(&self) -> Option<Chart> {
        let values = self.period.of(&self.usage.series.restarts);
        let count: f32 = values.iter().flatten().sum();
        if count <= 0.0 && self.charts.is_empty() {
            return None;
        }
        let bars = Series {
            shape: Shape::Bars,
            class: String::from("g-bars"),
            values,
        };
        let mut chart = Chart::new("Restarts", Unit::Count, &[bars], &[]);
        let day = self.usage.restarts_last_day;
        chart.summary = format!("{} in this period, {day} in the last day", count as u64);
        Some(chart)
    }
}

/// The current value. The last step may have no measurement yet.
fn latest(values: &[Option<f32>]) -> Option<f32> {
    values.iter().rev().take(2).find_map(|value| *value)
}

fn sources(usage: &AppUsage) -> [Source<'_>; 4] {
    let series = &usage.series;
    [
        Source {
            title: "Memory per instance",
            unit: Unit::Mib,
            app: &series.mem,
            max: &series.mem_max,
            requested: &series.mem_requested,
            of_instance: |instance| &instance.mem,
        },
        Source {
            title: "CPUs per instance",
            unit: Unit::Cpus,
            app: &series.cpus,
            max: &series.cpus_max,
            requested: &series.cpus_requested,
            of_instance: |instance| &instance.cpus,
        },
        Source {
            title: "Volume",
            unit: Unit::Mib,
            app: &series.volume_used,
            max: &[],
            requested: &series.volume_size,
            of_instance: |instance| &instance.volume_used,
        },
        Source {
            title: "Requests per second",
            unit: Unit::PerSecond,
            app: &series.requests,
            max: &[],
            requested: &[],
            of_instance: |instance| &instance.requests,
        },
    ]
}

/// Chooses the instances that get a line: running ones first, then those with the most memory.
fn largest(usage: &AppUsage, period: Period) -> Vec<&InstanceUsage> {
    let peak = |instance: &InstanceUsage| highest(period.of(&instance.mem)).map(|mib| mib as u64);
    let all = usage.instances.iter();
    let mut chosen: Vec<&InstanceUsage> = all.filter(|one| peak(one).is_some()).collect();
    chosen.sort_by_cached_key(|one| std::cmp::Reverse((one.is_running, peak(one))));
    chosen.truncate(LINES_MAX);
    // Colours must not change with the usage.
    chosen.sort_by_key(|one| (!one.is_running, &one.task_id));
    chosen
}

fn deployments(usage: &AppUsage, start: u64, seconds: u64) -> Vec<Deployment<'_>> {
    let mut deployments = Vec::new();
    let mut labelled = f32::INFINITY;
    // If labels collide, the newest version keeps its label.
    for mark in usage.marks.iter().rev().filter(|mark| mark.at >= start) {
        let x = ((mark.at - start) as f32 * 100.0 / seconds as f32).min(100.0);
        let has_label = mark.replaces_tasks && labelled - x >= LABEL_DISTANCE;
        if has_label {
            labelled = x;
        }
        deployments.push(Deployment {
            x: (x * 10.0).round() / 10.0,
            version: &mark.version,
            replaces_tasks: mark.replaces_tasks,
            has_label,
        });
    }
    deployments
}
