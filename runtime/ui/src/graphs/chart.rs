//! Draws one graph as SVG.
//!
//! Lines are in an inner SVG that stretches to any width. Its x unit is one step, and its y unit is
//! 1/[`HEIGHT`] of the axis. Labels stay outside of it, so that they do not stretch.

use std::fmt::Write;
use tepui_api::text;

const HEIGHT: f32 = 500.0;

/// The axis includes the request unless that is more than this many times the highest value. A far
/// higher request would flatten the lines, and hide a leak.
const REQUEST_RATIO_MAX: f32 = 4.0;

/// What a graph's values measure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unit {
    Cpus,
    Mib,
    PerSecond,
    Count,
}

impl Unit {
    pub fn format(self, value: f32) -> String {
        let milli = (f64::from(value) * 1000.0).round() as i64;
        match self {
            Unit::Mib => text::mib(milli),
            Unit::Cpus | Unit::PerSecond | Unit::Count => text::separated(&text::cpus(milli)),
        }
    }

    /// The lowest round number that is not below `value`, and whose half is also round.
    fn round_up(self, value: f32) -> f32 {
        let (mut scale, base, factors): (f32, f32, &[f32]) = match self {
            Unit::Mib => (2.0, 2.0, &[1.0, 1.5]),
            Unit::Cpus => (0.01, 10.0, &[1.0, 1.2, 2.0, 3.0, 4.0, 6.0, 8.0]),
            Unit::PerSecond => (1.0, 10.0, &[1.0, 2.0, 4.0, 6.0, 8.0]),
            Unit::Count => (1.0, 10.0, &[2.0, 4.0, 6.0, 10.0]),
        };
        // This ends for any value, since the scale overflows to infinity.
        loop {
            let mut tops = factors.iter().map(|factor| factor * scale);
            if let Some(top) = tops.find(|top| *top >= value) {
                return top;
            }
            scale *= base;
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shape {
    Area,
    Line,
    Bars,
}

/// One series of a graph. All series of a graph have the same number of values.
#[derive(Clone, Debug)]
pub struct Series<'a> {
    pub shape: Shape,
    /// The CSS class.
    pub class: String,
    pub values: &'a [Option<f32>],
}

/// A drawn series.
#[derive(Clone, Debug)]
pub struct Path {
    pub class: String,
    /// The attribute `d`.
    pub commands: String,
}

/// A drawn graph.
#[derive(Clone, Debug)]
pub struct Chart {
    pub title: &'static str,
    /// The main figures in words.
    pub summary: String,
    /// The labels of the y axis, from the top.
    pub labels: [String; 3],
    pub paths: Vec<Path>,
    /// Whether the request is above the graph, and so not drawn.
    pub hides_request: bool,
}

pub fn highest(values: &[Option<f32>]) -> Option<f32> {
    values.iter().flatten().copied().reduce(f32::max)
}

impl Chart {
    /// Draws `series`, and `requested` as a dashed line.
    pub fn new(
        title: &'static str,
        unit: Unit,
        series: &[Series<'_>],
        requested: &[Option<f32>],
    ) -> Chart {
        let peaks = series.iter().filter_map(|one| highest(one.values));
        let peak = peaks.fold(0.0, f32::max);
        let near = requested.iter().flatten().copied();
        let near = near.filter(|request| *request <= peak * REQUEST_RATIO_MAX);
        let top = unit.round_up(near.fold(peak, f32::max) * 1.05);
        let visible: Vec<Option<f32>> = requested
            .iter()
            .map(|request| request.filter(|request| *request <= top))
            .collect();
        let request = Series {
            shape: Shape::Line,
            class: String::from("g-request"),
            values: &visible,
        };
        let paths = series.iter().chain([&request]).map(|one| Path {
            class: one.class.clone(),
            commands: commands(one, top),
        });
        Chart {
            title,
            summary: String::new(),
            labels: [unit.format(top), unit.format(top / 2.0), String::from("0")],
            paths: paths.filter(|path| !path.commands.is_empty()).collect(),
            hides_request: requested.iter().flatten().next_back() > Some(&top),
        }
    }
}

fn commands(series: &Series<'_>, top: f32) -> String {
    let y = |value: f32| (HEIGHT * (1.0 - value / top)).round() as i32;
    let mut path = String::new();
    let mut x = 0;
    // Steps without a measurement interrupt a line.
    for run in series.values.split(Option::is_none) {
        let mut points = (x..).zip(run.iter().flatten().copied()).peekable();
        let first = x;
        x += run.len() + 1;
        let Some(&(_, value)) = points.peek() else {
            continue;
        };
        // Writing to a string cannot fail.
        let _ = match series.shape {
            Shape::Bars => points
                .filter(|(_, value)| *value > 0.0)
                .try_for_each(|(x, value)| write!(path, "M{x} {HEIGHT}V{}", y(value))),
            // The line starts with a segment of no length, so that a single value is a dot.
            Shape::Line => write!(path, "M{first} {}", y(value))
                .and_then(|()| points.try_for_each(|(x, value)| write!(path, " {x} {}", y(value)))),
            Shape::Area => write!(path, "M{first} {HEIGHT}")
                .and_then(|()| points.try_for_each(|(x, value)| write!(path, " {x} {}", y(value))))
                .and_then(|()| write!(path, "V{HEIGHT}Z")),
        };
    }
    path
}

#[cfg(test)]
mod tests {
    use super::*;

    fn memory(values: &[Option<f32>], requested: f32) -> Chart {
        let line = Series {
            shape: Shape::Line,
            class: String::new(),
            values,
        };
        Chart::new("", Unit::Mib, &[line], &vec![Some(requested); values.len()])
    }

    #[test]
    fn a_missing_measurement_interrupts_the_line() {
        let chart = memory(&[Some(0.0), Some(48.0), None, Some(24.0)], 64.0);
        assert_eq!(chart.labels, ["96 MiB", "48 MiB", "0"]);
        assert_eq!(chart.paths[0].commands, "M0 500 0 500 1 250M3 375 3 375");
        assert_eq!(chart.paths[1].class, "g-request");
        assert!(!chart.hides_request);
    }

    #[test]
    fn a_far_higher_request_does_not_flatten_a_leak() {
        let chart = memory(&[Some(4.0), Some(20.0)], 4096.0);
        assert_eq!(chart.labels[0], "24 MiB");
        assert!(chart.hides_request && chart.paths.len() == 1);
    }

    #[test]
    fn any_value_has_an_axis() {
        assert_eq!(memory(&[Some(0.0)], 0.0).labels[0], "2 MiB");
        assert_eq!(memory(&[Some(f32::MAX)], 1.0).paths.len(), 2);
    }
}
