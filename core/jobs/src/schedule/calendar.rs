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
    /// The first start of a repeat, or the time from which a cron line holds.
    start: Start,
    posted: Wall,
}

/// A position in a calendar: the first scheduled time that is not spent. This is what is stored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Cursor {
    /// When the schedule was posted.
    pub(crate) posted: Wall,
    /// How many scheduled times are spent.
    pub(crate) index: u64,
    /// `None` if all scheduled times are spent.
    pub(crate) next: Option<Wall>,
    /// The zone's offset at `next` in milliseconds, by the rules that computed it; else 0.
    pub(super) offset: i64,
    /// The version of these rules. Empty if the schedule has no named zone.
    pub(crate) zone_rules: String,
}

/// Consecutive scheduled times that were spent together.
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

    /// A later build may have stored a zone that this one lacks. Then `last_offset` is used.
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

    /// The cursor at the first scheduled time.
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

    /// Spends the next scheduled time, and returns it.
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

    /// Spends all scheduled times before `until`. The time that this takes does not grow with their
    /// number.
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
        let last = last.filter(|_| count > 1).map_or(first, Wall);
        self.move_to(cursor, cursor.index + count, next);
        Some(Spent { first, last, count })
    }

    /// Applies this build's zone rules to a stored cursor if they are newer than the cursor's.
    /// Returns whether the next scheduled time moved. It stays the same run, so none is doubled or
    /// lost.
    pub(crate) fn adopt_newer_rules(&self, cursor: &mut Cursor) -> bool {
        let is_newer = self.has_named_zone && cursor.zone_rules.as_str() < zone_rules_version();
        let Some(stored) = cursor.next.filter(|_| is_newer) else {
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
        // Times from the year 9999 on cannot be written.
        let Some(next) = cursor.next.or(after_last.map(Wall)) else {
            return schedule.text.clone();
        };
        let period = schedule.text.rsplit('/').next().unwrap_or_default();
        let left = left.unwrap_or_default();
        format!("R{left}/{}/{period}", self.format(next))
    }

    /// `None` if the schedule has no limit.
    pub(crate) fn runs_left(&self, cursor: &Cursor) -> Option<u64> {
        match &self.rule {
            Rule::Repeat(repeat) => Some(repeat.count?.saturating_sub(cursor.index)),
            Rule::Cron(_) => None,
        }
    }

    /// Whether `posted` is `own`, or a text that [`Self::show`] has returned for it so far. Clients
    /// post such texts back when they change other fields of a job.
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
        let Some(start) = new.start.filter(|_| old.period == new.period) else {
            return old == new;
        };
        let at = match self.has_named_zone {
            true => start.instant(&self.zone),
            false => start.local - start.offset.unwrap_or(0),
        };
        let index = match cursor.next == Some(Wall(at)) {
            true => cursor.index,
            false => self.search(old, 0, at),
        };
        // With a period of zero, all indices have the same time.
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

    /// From when a cron line is searched after `due`. Other zone rules may have computed `due`; the
    /// same local time by this build's rules must not run again.
    fn after(&self, cursor: &Cursor, due: Wall) -> i64 {
        due.0.max(self.same_local_time(cursor, due)) + 1
    }

    fn same_local_time(&self, cursor: &Cursor, due: Wall) -> i64 {
        match self.zone.offset(due.0) == cursor.offset {
            true => due.0,
            false => self.zone.instants(due.0 + cursor.offset).0,
        }
    }

    fn nth(&self, repeat: &Repeat, index: u64) -> Option<i64> {
        if repeat.count.is_some_and(|count| index >= count) {
            return None;
        }
        repeat.period.occurrence(self.start, &self.zone, index)
    }

    /// The first index from `low` on that is not due before `until`.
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
            match is_before(middle) {
                true => low = middle + 1,
                false => high = middle,
            }
        }
        low
    }
}
