//! The scheduled times of a schedule.

use super::iso::{Repeat, Start};
use super::zone::{self, Zone, Zones, zone_rules_version};
use super::{Rule, Schedule};
use alloc::format;
use alloc::string::{String, ToString};
use serde::{Deserialize, Serialize};
use tepui_core::time::Wall;

/// A schedule with everything that is needed to compute its scheduled times.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Calendar {
    rule: Rule,
    zone: Zone,
    has_named_zone: bool,
    /// The first scheduled time of a repeating schedule, or the time from which a cron expression
    /// applies.
    start: Start,
    posted: Wall,
}

/// The stored position in a calendar: the first scheduled time that has not been run, missed or
/// skipped.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Cursor {
    /// When the schedule was posted.
    pub(crate) posted: Wall,
    /// How many scheduled times lie before the cursor.
    pub(crate) index: u64,
    /// The next scheduled time; `None` if the schedule is exhausted.
    pub(crate) next: Option<Wall>,
    /// The time zone's UTC offset at `next`, in milliseconds, according to the zone rules with
    /// which `next` was computed. It is 0 if the schedule has no named zone.
    pub(super) offset: i64,
    /// The version of the zone rules that computed `next`. Empty if the schedule has no named zone.
    pub(crate) zone_rules: String,
}

/// A series of consecutive scheduled times that a job's position in its schedule has advanced past
/// in one step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Spent {
    pub(crate) first: Wall,
    pub(crate) last: Wall,
    pub(crate) count: u64,
}

impl Calendar {
    /// The calendar of `schedule` if it is posted at `posted`.
    #[must_use]
    pub fn new(schedule: &Schedule, posted: Wall) -> Calendar {
        Calendar::load(schedule, posted, 0, &mut Zones::default())
    }

    /// Builds the calendar of a schedule. If this build lacks the zone, which a later build may
    /// have stored, it uses `last_offset` instead.
    pub(crate) fn load(
        schedule: &Schedule,
        posted: Wall,
        last_offset: i64,
        zones: &mut Zones,
    ) -> Calendar {
        let written = match &schedule.rule {
            Rule::Repeat(repeat) => repeat.start,
            Rule::Cron(_) => None,
        };
        let zone = match &schedule.zone {
            Some(name) => zones.get(name).unwrap_or_else(|| Zone::fixed(last_offset)),
            None => Zone::fixed(written.and_then(|start| start.offset).unwrap_or(0)),
        };
        let at = posted.0.clamp(0, zone::END);
        let offset = zone.offset(at);
        let now = Start {
            local: at + offset,
            offset: Some(offset),
        };
        Calendar {
            rule: schedule.rule.clone(),
            zone,
            has_named_zone: schedule.zone.is_some(),
            start: written.unwrap_or(now),
            posted,
        }
    }

    /// The calendar of a stored schedule.
    pub(crate) fn restore(schedule: &Schedule, cursor: &Cursor, zones: &mut Zones) -> Calendar {
        Calendar::load(schedule, cursor.posted, cursor.offset, zones)
    }

    /// The scheduled times at or after `from`, in order.
    pub fn due_times(&self, from: Wall) -> impl Iterator<Item = Wall> + use<'_> {
        let mut cursor = self.begin();
        match self.rule {
            Rule::Repeat(_) => drop(self.spend_before(&mut cursor, from)),
            Rule::Cron(ref line) => {
                let next = line.first_from(&self.zone, from.max(self.posted).0);
                self.move_to(&mut cursor, 0, next);
            }
        }
        self.remaining(cursor)
    }

    /// Formats a time with the offset that the schedule's zone has then, such as
    /// `2026-03-08T03:30:00.000-04:00`.
    #[must_use]
    pub fn format(&self, at: Wall) -> String {
        zone::format_with_offset(at.0, self.zone.offset(at.0))
    }

    pub(crate) fn remaining(&self, mut cursor: Cursor) -> impl Iterator<Item = Wall> + use<'_> {
        core::iter::from_fn(move || self.spend_one(&mut cursor))
    }

    /// Returns a new cursor that points to the calendar's first scheduled time.
    pub(crate) fn begin(&self) -> Cursor {
        let mut cursor = Cursor {
            posted: self.posted,
            index: 0,
            next: None,
            offset: 0,
            zone_rules: String::new(),
        };
        let next = match &self.rule {
            Rule::Repeat(repeat) => self.nth(repeat, 0),
            Rule::Cron(line) => line.first_from(&self.zone, self.posted.0),
        };
        self.move_to(&mut cursor, 0, next);
        cursor
    }

    /// Advances the cursor past the next scheduled time, and returns that time.
    pub(crate) fn spend_one(&self, cursor: &mut Cursor) -> Option<Wall> {
        let due = cursor.next?;
        let index = cursor.index + 1;
        let next = match &self.rule {
            Rule::Repeat(repeat) => self.nth(repeat, index),
            Rule::Cron(line) => line.first_from(&self.zone, self.after(cursor, due)),
        };
        self.move_to(cursor, index, next);
        Some(due)
    }

    /// Advances the cursor past all scheduled times before `until`. The running time does not grow
    /// with their number.
    pub(crate) fn spend_before(&self, cursor: &mut Cursor, until: Wall) -> Option<Spent> {
        let first = cursor.next.filter(|next| *next < until)?;
        let (count, last, next) = match &self.rule {
            Rule::Repeat(repeat) => {
                let index = self.search(repeat, cursor.index + 1, until.0);
                let last = self.nth(repeat, index - 1);
                (index - cursor.index, last, self.nth(repeat, index))
            }
            Rule::Cron(line) => {
                let from = self.after(cursor, first);
                let (count, last) = line.count(&self.zone, from, until.0);
                let next = line.first_from(&self.zone, from.max(until.0));
                (count + 1, last, next)
            }
        };
        let last = match last {
            Some(last) if count > 1 => Wall(last),
            _ => first,
        };
        self.move_to(cursor, cursor.index + count, next);
        Some(Spent { first, last, count })
    }

    /// Recomputes a stored cursor with this build's time zone rules, if they are newer than the
    /// rules that computed it. Returns whether the next scheduled time moved. The moved time still
    /// stands for the same run, so no run is repeated or lost.
    pub(crate) fn adopt_newer_rules(&self, cursor: &mut Cursor) -> bool {
        let is_newer = self.has_named_zone && cursor.zone_rules.as_str() < zone_rules_version();
        if !is_newer {
            return false;
        }
        let Some(stored) = cursor.next else {
            return false;
        };
        let next = match &self.rule {
            Rule::Repeat(repeat) => self.nth(repeat, cursor.index),
            Rule::Cron(_) => Some(self.same_local_time(cursor, stored)),
        };
        self.move_to(cursor, cursor.index, next);
        cursor.next != Some(stored)
    }

    /// What is left of `schedule`, as Chronos shows it: `R(runs left)/(next scheduled
    /// time)/PERIOD`.
    pub(crate) fn show(&self, schedule: &Schedule, cursor: &Cursor) -> String {
        let Rule::Repeat(repeat) = &self.rule else {
            return schedule.text.clone();
        };
        let left = self.runs_left(cursor).map(|left| left.to_string());
        let after_last = repeat
            .period
            .occurrence(self.start, &self.zone, cursor.index);
        // A time in the year 9999 or later cannot be formatted. In that case, return the schedule's
        // original text.
        let Some(next) = cursor.next.or(after_last.map(Wall)) else {
            return schedule.text.clone();
        };
        let period = schedule.text.rsplit('/').next().unwrap_or_default();
        let left = left.unwrap_or_default();
        format!("R{left}/{}/{period}", self.format(next))
    }

    /// Returns how many scheduled times remain; `None` if the schedule has no limit.
    pub(crate) fn runs_left(&self, cursor: &Cursor) -> Option<u64> {
        match &self.rule {
            Rule::Repeat(repeat) => Some(repeat.count?.saturating_sub(cursor.index)),
            Rule::Cron(_) => None,
        }
    }

    /// Whether the schedule `posted` equals the job's schedule `own`, or is a remainder of it that
    /// [`Self::show`] has returned at some point. Clients post such strings back when they change
    /// other fields of a job.
    pub(crate) fn is_continued_by(
        &self,
        own: &Schedule,
        cursor: &Cursor,
        posted: &Schedule,
    ) -> bool {
        if own.zone != posted.zone {
            return false;
        }
        let (Rule::Repeat(old), Rule::Repeat(new)) = (&own.rule, &posted.rule) else {
            return own.rule == posted.rule;
        };
        let start = match new.start {
            Some(start) if old.period == new.period => start,
            _ => return old == new,
        };
        let at = if self.has_named_zone {
            start.instant(&self.zone)
        } else {
            start.local - start.offset.unwrap_or(0)
        };
        let index = if cursor.next == Some(Wall(at)) {
            cursor.index
        } else {
            self.search(old, 0, at)
        };
        // With a period of zero, all indices have the same time, so the search cannot tell them
        // apart. The cursor's own index is therefore checked too.
        let is_shown = |index: u64| {
            let time = old.period.occurrence(self.start, &self.zone, index);
            let is_next = index == cursor.index && cursor.next == Some(Wall(at));
            let left = old.count.map(|count| count.saturating_sub(index));
            index <= cursor.index && (time == Some(at) || is_next) && left == new.count
        };
        old == new || is_shown(index) || is_shown(cursor.index)
    }

    fn move_to(&self, cursor: &mut Cursor, index: u64, next: Option<i64>) {
        cursor.index = index;
        cursor.next = next.map(Wall);
        cursor.offset = next.map_or(0, |next| self.zone.offset(next));
        if self.has_named_zone && cursor.zone_rules != zone_rules_version() {
            cursor.zone_rules = zone_rules_version().to_string();
        }
    }

    /// Returns the time at which to start searching for the cron schedule's next scheduled time
    /// after `due`. `due` may have been computed with other time zone rules, and its local time
    /// must not run a second time under this build's rules.
    fn after(&self, cursor: &Cursor, due: Wall) -> i64 {
        due.0.max(self.same_local_time(cursor, due)) + 1
    }

    fn same_local_time(&self, cursor: &Cursor, due: Wall) -> i64 {
        if self.zone.offset(due.0) == cursor.offset {
            due.0
        } else {
            self.zone.instants(due.0 + cursor.offset).0
        }
    }

    fn nth(&self, repeat: &Repeat, index: u64) -> Option<i64> {
        if repeat.count.is_some_and(|count| index >= count) {
            return None;
        }
        repeat.period.occurrence(self.start, &self.zone, index)
    }

    /// Returns the smallest index, starting at `low`, whose scheduled time is at or after `until`,
    /// or does not exist because the schedule is over.
    fn search(&self, repeat: &Repeat, mut low: u64, until: i64) -> u64 {
        let is_before = |index| self.nth(repeat, index).is_some_and(|at| at < until);
        // A period has at least 1 ms, so the doubling ends after 48 rounds at most.
        let mut high = low;
        let mut stride = 1;
        while is_before(high) {
            (low, high, stride) = (high + 1, high + stride, stride * 2);
        }
        while low < high {
            let middle = low + (high - low) / 2;
            if is_before(middle) {
                low = middle + 1;
            } else {
                high = middle;
            }
        }
        low
    }
}
