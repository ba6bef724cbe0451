//! Values that change during a run, such as the number of ready instances.

use super::Observer;
use crate::time::SimTime;

/// The maximum number of points that a gauge keeps.
const POINTS_MAX: usize = 4_096;

/// The changes of one value, in order. Each value holds until the next point.
///
/// If there are too many changes, only the lowest and the last of every four points are kept. So
/// the lowest value of a run is exact, but it may then seem to last longer than it did.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Gauge {
    pub points: Vec<(SimTime, u64)>,
}

impl Gauge {
    fn set(&mut self, at: SimTime, value: u64) {
        if self.points.last().is_some_and(|(_, last)| *last == value) {
            return;
        }
        if self.points.len() == POINTS_MAX {
            let kept = self.points.as_chunks::<4>().0.iter().flat_map(|four| {
                let lowest = four[..3].iter().min_by_key(|(_, value)| *value);
                [*lowest.unwrap_or(&four[0]), four[3]]
            });
            self.points = kept.collect();
        }
        self.points.push((at, value));
    }

    /// The lowest value since `from`, and the first time at which the gauge had that value.
    #[must_use]
    pub fn lowest_since(&self, from: SimTime) -> Option<(SimTime, u64)> {
        let after = self.points.partition_point(|(at, _)| *at <= from);
        let points = self.points[after.saturating_sub(1)..].iter();
        let lowest = points.min_by_key(|(_, value)| *value);
        lowest.map(|(at, value)| (from.max(*at), *value))
    }
}

impl Observer {
    /// Reports the current value of a gauge, such as `serving /shop`. Only changes are stored.
    pub fn gauge(&mut self, now: SimTime, name: &str, value: u64) {
        self.timeline.tracer.with(|trace| {
            let last = self.gauges.get(name).and_then(|gauge| gauge.points.last());
            // Mark the event in which the gauge falls, because an assertion on the gauge would fail
            // there.
            if last.is_some_and(|(_, last)| value < *last) {
                trace.story.mark(now.0, name);
            }
        });
        // Try a lookup before inserting, so that the name is allocated only for a new gauge.
        match self.gauges.get_mut(name) {
            Some(gauge) => gauge.set(now, value),
            None => self.gauges.entry(name.into()).or_default().set(now, value),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_gauge_keeps_its_lowest_and_its_last_value() {
        let mut gauge = Gauge::default();
        for at in 0..20_000 {
            gauge.set(SimTime(at), if at == 77 { 1 } else { 5 + at % 3 });
        }
        assert!(gauge.points.len() <= POINTS_MAX);
        assert_eq!(gauge.lowest_since(SimTime(0)), Some((SimTime(77), 1)));
        let late = SimTime(30_000);
        assert_eq!(gauge.lowest_since(late), Some((late, 6)));
    }
}
