//! Draws gauges and latencies below the lanes.

use super::{Chart, GRID, INK, LANE, LETTER, MUTED, RED, View};
use crate::Series;
use crate::words::{belongs, moment, span, words};

/// The maximum number of gauges in a chart.
const GAUGES_MAX: usize = 6;
/// The maximum number of apps whose gauges are drawn for a recording. Cluster-wide gauges are
/// always drawn.
const RECORDED_APPS_MAX: usize = 12;

const GAUGE_HEIGHT: f64 = 48.0;
const LATENCY_HEIGHT: f64 = 24.0;

fn is_of_app(series: &Series) -> bool {
    series.name.starts_with("serving")
}

impl Chart<'_> {
    /// Draws the gauges of the apps involved in the failure first, then the gauges that changed
    /// most often.
    pub(super) fn all_series(&mut self) {
        let View { story, filter, .. } = *self.view;
        let (latencies, mut gauges): (Vec<&Series>, Vec<&Series>) =
            story.series.iter().partition(|series| series.is_latency);
        let apps = || filter.apps.iter().chain(&self.view.explanation.ids);
        gauges.retain(|series| series.points.len() > 1 || is_of_app(series));
        gauges.sort_by_key(|series| {
            let is_named = words(&series.name).any(|word| apps().any(|app| belongs(word, app)));
            (
                !is_named,
                !is_of_app(series),
                usize::MAX - series.points.len(),
            )
        });
        let all = gauges.len();
        if story.overview.is_some() {
            let of_cluster = Vec::from_iter(gauges.extract_if(.., |series| !is_of_app(series)));
            gauges.truncate(RECORDED_APPS_MAX);
            gauges.extend(of_cluster);
        } else {
            gauges.truncate(GAUGES_MAX);
        }
        gauges.iter().for_each(|series| self.gauge(series));
        latencies.iter().for_each(|series| self.latency(series));
        if gauges.len() < all {
            self.y += LANE;
            let text = format!("{} more gauges: choose with --app", all - gauges.len());
            self.text(self.left, self.y - 4.0, "start", MUTED, &text);
        }
    }

    /// Draws the name and the base line of a series, and returns where that line is.
    fn begin_series(&mut self, series: &Series, height: f64) -> f64 {
        self.text(self.left, self.y + 22.0, "start", INK, &series.name);
        let bottom = self.y + 30.0 + height;
        self.path(&format!("M{} {bottom}H{}", self.left, self.right), GRID, "");
        self.y = bottom + 2.0;
        bottom
    }

    fn latency(&mut self, series: &Series) {
        let points = Vec::from_iter(series.points.iter().filter(|(at, _)| self.shows(*at)));
        let Some(most) = points.iter().map(|(_, value)| *value).max() else {
            return;
        };
        let bottom = self.begin_series(series, LATENCY_HEIGHT);
        let y = |value: u64| bottom - LATENCY_HEIGHT * value as f64 / most.max(1) as f64;
        let mut path = String::new();
        for (at, value) in points {
            let x = self.x(*at);
            let y = y(*value).min(bottom - 1.0);
            path += &format!("M{x:.1} {bottom}V{y:.1}");
        }
        self.path(&path, "#888", "stroke-width=\"1.5\"");
        self.label(y(most), MUTED, &span(most));
    }

    fn gauge(&mut self, series: &Series) {
        let parts = series.known_parts(self.from, self.until);
        let points = Vec::from_iter(parts.iter().flat_map(|(points, _)| points).copied());
        let Some(most) = points.iter().map(|(_, value)| *value).max() else {
            return;
        };
        let bottom = self.begin_series(series, GAUGE_HEIGHT);
        self.unknown_times(series, bottom);
        let y = |value: u64| bottom - GAUGE_HEIGHT * value as f64 / most.max(1) as f64;
        let mut path = String::new();
        for (points, end) in &parts {
            for (place, (at, value)) in points.iter().enumerate() {
                let x = self.x(*at);
                let y = y(*value);
                path += &match place {
                    0 => format!("M{x:.1} {y:.1}"),
                    _ => format!("H{x:.1}V{y:.1}"),
                };
            }
            path += &format!("H{:.1}", self.x(*end));
        }
        self.path(&path, INK, "stroke-width=\"1.8\"");
        self.label(y(most), MUTED, &most.to_string());
        self.label(bottom, MUTED, "0");
        // Label the lowest point that follows a drop, because that is the value that a reader looks
        // for.
        let falls = points.windows(2).filter(|pair| pair[1].1 < pair[0].1);
        if let Some((at, low)) = falls.map(|pair| pair[1]).min_by_key(|point| point.1) {
            let y = if y(low) + 14.0 < bottom {
                y(low) + 13.0
            } else {
                y(low) - 4.0
            };
            let x = self.x(at).max(self.left + 84.0);
            self.text(x - 4.0, y, "end", RED, &format!("lowest: {low}"));
        }
    }

    fn unknown_times(&mut self, series: &Series, bottom: f64) {
        for gap in &series.unknown {
            if gap.end <= self.from || self.until <= gap.start {
                continue;
            }
            let x = self.x(gap.start);
            let width = (self.x(gap.end) - x).max(1.5);
            let title = format!("unknown from {} to {}", moment(gap.start), moment(gap.end));
            self.rect(
                [x, bottom - GAUGE_HEIGHT, width, GAUGE_HEIGHT],
                "#8885",
                &title,
            );
            if width > 8.0 * LETTER {
                self.text(x + width / 2.0, bottom - 20.0, "middle", MUTED, "unknown");
            }
        }
    }
}
