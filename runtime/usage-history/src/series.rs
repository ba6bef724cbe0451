//! The values of one metric for the last hour and the last day, in rings of a fixed size.

use crate::report::{Range, Values};
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;

/// The most memory that the values of one series take.
pub const SERIES_BYTES_MAX: usize = (Range::Hour.steps() + Range::Day.steps()) * size_of::<f32>();

/// How the values of several short steps become the value of one long step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fold {
    Mean,
    Max,
    Sum,
}

impl Fold {
    /// Returns `None` if there are no values.
    pub fn of(self, values: impl Iterator<Item = f32>) -> Option<f32> {
        let mut count = 0_u32;
        let mut sum = 0.0;
        let mut max = 0.0_f32;
        for value in values {
            count += 1;
            sum += f64::from(value);
            max = max.max(value);
        }
        if count == 0 {
            return None;
        }
        Some(match self {
            Fold::Mean => (sum / f64::from(count)) as f32,
            Fold::Max => max,
            Fold::Sum => sum as f32,
        })
    }
}

/// The number of the step of `range` that contains `time`, counted from 1970.
pub const fn step_at(range: Range, time: u64) -> u64 {
    time / range.step_secs()
}

/// The number of the oldest step of `range`, if its newest step contains `now`.
pub const fn first_step(range: Range, now: u64) -> u64 {
    (step_at(range, now) + 1).saturating_sub(range.steps() as u64)
}

/// The values of consecutive steps. NaN stands for a step without a value.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Ring {
    first: u64,
    values: VecDeque<f32>,
}

impl Ring {
    fn end(&self) -> u64 {
        self.first.saturating_add(self.values.len() as u64)
    }

    fn get(&self, step: u64) -> Option<f32> {
        let index = usize::try_from(step.checked_sub(self.first)?).ok()?;
        self.values.get(index).copied().filter(|one| !one.is_nan())
    }

    /// The steps that have a value, from `since` on.
    fn entries(&self, since: u64) -> impl Iterator<Item = (u64, f32)> {
        let steps = self.first.max(since)..self.end();
        steps.filter_map(|step| Some((step, self.get(step)?)))
    }

    fn put(&mut self, range: Range, step: u64, value: f32) {
        let capacity = range.steps();
        let is_far_later = step >= self.end().saturating_add(capacity as u64);
        // If the clock was set back this far, the ring would otherwise reject values until it has
        // caught up.
        let is_far_earlier = step.saturating_add(capacity as u64) < self.end();
        if self.values.is_empty() || is_far_later || is_far_earlier {
            self.values.clear();
            self.first = step;
        }
        while step < self.first {
            self.make_space(capacity);
            self.values.push_front(f32::NAN);
            self.first -= 1;
        }
        while step >= self.end() {
            if self.values.len() == capacity {
                self.values.pop_front();
                self.first += 1;
            }
            self.make_space(capacity);
            self.values.push_back(f32::NAN);
        }
        self.values[(step - self.first) as usize] = value;
    }

    /// Allocates for one more value. A ring grows with its values, because many tasks are
    /// short-lived, but never beyond `capacity`.
    fn make_space(&mut self, capacity: usize) {
        let len = self.values.len();
        if len == self.values.capacity() {
            let doubled = (2 * len).max(4).min(capacity);
            self.values.reserve_exact(doubled.saturating_sub(len));
        }
    }

    fn since(&self, since: u64) -> Ring {
        let first = self.first.max(since);
        let skipped = (first - self.first) as usize;
        Ring {
            first,
            values: self.values.iter().skip(skipped).copied().collect(),
        }
    }
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Series {
    hour: Ring,
    day: Ring,
}

impl Series {
    const fn ring(&self, range: Range) -> &Ring {
        match range {
            Range::Hour => &self.hour,
            Range::Day => &self.day,
        }
    }

    /// Sets the value of the short step that contains `time`, and updates the long step.
    pub fn put(&mut self, time: u64, value: f32, fold: Fold) {
        let step = step_at(Range::Hour, time);
        // A second measurement within one step must not discard what the first one has counted.
        let earlier = match fold {
            Fold::Sum => self.hour.get(step).unwrap_or(0.0),
            Fold::Mean | Fold::Max => 0.0,
        };
        self.hour.put(Range::Hour, step, earlier + value);
        let long = step_at(Range::Day, time);
        let begin = step_at(Range::Hour, long * Range::Day.step_secs());
        let end = step_at(Range::Hour, (long + 1) * Range::Day.step_secs());
        let parts = (begin..end).filter_map(|step| self.hour.get(step));
        if let Some(folded) = fold.of(parts) {
            self.day.put(Range::Day, long, folded);
        }
    }

    /// One entry for each step of the range that ends at `now`.
    pub fn values(&self, range: Range, now: u64) -> Values {
        let first = first_step(range, now);
        let steps = first..first + range.steps() as u64;
        // Three decimals are enough for a graph, and halve the size of the JSON.
        let rounded = |value: f32| ((f64::from(value) * 1e3).round() / 1e3) as f32;
        steps
            .map(|step| self.ring(range).get(step).map(rounded))
            .collect()
    }

    /// The values of those steps of the range that begin at `since` or later.
    pub fn values_since(&self, range: Range, since: u64, now: u64) -> impl Iterator<Item = f32> {
        let first = first_step(range, now).max(since.div_ceil(range.step_secs()));
        self.ring(range).entries(first).map(|(_, value)| value)
    }

    /// The beginning of the oldest long step that has a value.
    pub fn oldest(&self) -> Option<u64> {
        let (step, _) = self.day.entries(0).next()?;
        Some(step * Range::Day.step_secs())
    }

    /// A copy of the steps that contain `time` or come later.
    pub fn since(&self, time: u64) -> Series {
        Series {
            hour: self.hour.since(step_at(Range::Hour, time)),
            day: self.day.since(step_at(Range::Day, time)),
        }
    }

    /// Takes over the values of `other`. Keeps the values of steps for which it has none.
    pub fn merge(&mut self, other: &Series) {
        for (range, ring) in [(Range::Hour, &mut self.hour), (Range::Day, &mut self.day)] {
            for (step, value) in other.ring(range).entries(0) {
                ring.put(range, step, value);
            }
        }
    }

    #[cfg(test)]
    pub fn allocated_bytes(&self) -> usize {
        (self.hour.values.capacity() + self.day.values.capacity()) * size_of::<f32>()
    }
}
