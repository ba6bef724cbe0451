//! Compares the scheduled times of random schedules with lists that are computed day by day. This
//! covers daylight saving changes, failovers, and changes of the time zone rules.

mod cron;
mod dates;
mod texts;

use super::draw::pick;
use super::reference::local_text;
use super::series::{DAY, HOUR, MINUTE, NEW_YEAR, ZONES, Zone};
use super::{Broken, require};
use crate::successor;
use dates::Date;
use std::fmt::Debug;
use std::sync::Arc;
use tepui_core::rng::Rng;
use tepui_core::scheduler::replicated::{Entries, Replicated, Step};
use tepui_core::time::{Now, Time, Wall};
use tepui_jobs::{
    Calendar, Config, Job, JobName, JobStatus, Jobs, Output, Request, Schedule, Trigger,
    zone_rules_version,
};

const CALENDAR: &str = "jobs.due-times-follow-the-calendar";

/// The time zone offsets in this model are correct only until this time.
const HORIZON: i64 = NEW_YEAR + 420 * DAY;
/// The approximate maximum length of a list of scheduled times.
const LISTED_MAX: usize = 3_000;

/// A schedule, and its first scheduled times.
struct Listing {
    text: String,
    times: Vec<i64>,
    /// The total number of scheduled times, if the schedule is finite.
    count: Option<u64>,
}

/// A scheduler with one disabled job. Because the job is disabled, the scheduler records a result
/// for each scheduled time as soon as it is due.
struct Bench {
    jobs: Jobs,
    entries: Entries,
    now: Now,
    outputs: Vec<Output>,
}

pub(super) fn check(rng: &mut Rng) -> Result<(), Broken> {
    texts::check(rng)?;
    check_changed_rules(rng)?;
    let zone = *pick(rng, &ZONES);
    let near = match rng.below(3) {
        0 => NEW_YEAR + rng.below(360).cast_signed() * DAY,
        _ => *pick(rng, &zone.changes),
    };
    let before = below_one_of(rng, &[8, 200, 4_000]).cast_signed() * 15 * MINUTE;
    let posted = (near - before).max(NEW_YEAR + 2 * DAY) + pick(rng, &[0, 0, 1, 30_000]);
    let listing = match rng.chance(1, 2) {
        true => cron::draw(rng, zone, posted),
        false => repeat(rng, zone, posted),
    };
    let found = |found: String| {
        let text = &listing.text;
        let posted = local_text(posted, 0);
        let found = format!("'{text}' in '{}', posted at {posted}: {found}", zone.name);
        (CALENDAR, found)
    };
    follow(rng, &listing, zone, posted).map_err(found)
}

fn below_one_of(rng: &mut Rng, bounds: &[u64]) -> u64 {
    let bound = *pick(rng, bounds);
    rng.below(bound)
}

fn same<T: PartialEq + Debug>(what: &str, shown: &T, right: &T) -> Result<(), String> {
    if shown == right {
        return Ok(());
    }
    Err(format!("{what}: found {shown:?}, but expected {right:?}"))
}

/// Generates a random ISO 8601 repeating interval that starts at or soon after `posted`.
fn repeat(rng: &mut Rng, zone: Zone, posted: i64) -> Listing {
    // Each entry is a period as a string, and as months, days and milliseconds.
    let (period, months, days, millis) = *pick(
        rng,
        &[
            ("P1D", 0, 1, 0),
            ("P1D", 0, 1, 0),
            ("P2W", 0, 14, 0),
            ("P1W2D", 0, 9, 0),
            ("P1M", 1, 0, 0),
            ("P2M3D", 2, 3, 0),
            ("P1Y", 12, 0, 0),
            ("P1DT1H", 0, 1, HOUR),
            ("PT24H", 0, 0, DAY),
            ("PT1H30M", 0, 0, 90 * MINUTE),
            ("pt0,5h", 0, 0, 30 * MINUTE),
            ("PT900.25S", 0, 0, 900_250),
        ],
    );
    let mut start = posted;
    let mut written = String::new();
    if rng.chance(3, 4) {
        start += below_one_of(rng, &[12, 400]).cast_signed() * 15 * MINUTE;
        written = local_text(start, zone.offset(start));
    }
    let count = rng.chance(1, 3).then(|| 1 + rng.below(20));
    let local = start + zone.offset(start);
    let mut times = vec![start];
    for index in 1..count.unwrap_or(400).cast_signed() {
        let mut at = start;
        if months + days > 0 {
            let day = Date::of(local).months_later(months * index).midnight();
            at = zone.instant(day + days * index * DAY + local % DAY);
        }
        at += millis * index;
        if at >= HORIZON {
            break;
        }
        times.push(at);
    }
    let runs = count.map(|count| count.to_string()).unwrap_or_default();
    let text = format!("R{runs}/{written}/{period}");
    Listing { text, times, count }
}

fn follow(rng: &mut Rng, listing: &Listing, zone: Zone, posted: i64) -> Result<(), String> {
    let times = &listing.times;
    let schedule = Schedule::parse(&listing.text, zone.name).map_err(|why| why.to_string())?;
    let calendar = Calendar::new(&schedule, Wall(posted));
    if let Some(first) = times.first() {
        let shown = calendar.due_times(Wall(0)).next();
        same("the first scheduled time", &shown, &Some(Wall(*first)))?;
    }
    let mut bench = Bench::new(posted);
    bench.post(schedule)?;
    let mut index = 0;
    for _ in 0..12 {
        index += below_one_of(rng, &[2, 2, 8, 200, 1_500]) as usize % times.len().max(1);
        let Some(due) = times.get(index) else {
            break;
        };
        let now = (due + pick(rng, &[-1, 0, 1])).max(bench.now.wall.0 + 1_000);
        let spent = times.partition_point(|due| *due <= now);
        let is_complete = listing.count == Some(times.len() as u64);
        if spent == times.len() && !is_complete {
            break;
        }
        bench.now.wall = Wall(now);
        if rng.chance(1, 3) {
            bench.fail_over()?;
        }
        bench.tick();
        let status = bench.status();
        let next = Vec::from_iter(times[spent..].iter().take(5).copied().map(Wall));
        let length = if is_complete { 5 } else { next.len() };
        let shown = status.next_runs().take(length).collect();
        same("the next runs", &shown, &next)?;
        let shown = calendar.due_times(Wall(now + 1)).take(length).collect();
        same("the preview", &shown, &next)?;
        same("the results", &status.totals().skipped, &(spent as u64))?;
        let last = status.history().next().map(|record| record.last_due.0);
        same(
            "the last scheduled time",
            &last.as_ref(),
            &times[..spent].last(),
        )?;
        let left = listing.count.map(|count| count - spent as u64);
        same("the runs left", &status.runs_left(), &left)?;
        let local = local_text(now, zone.offset(now));
        same("the local time", &calendar.format(Wall(now)), &local)?;

        let text = status.schedule_text().unwrap_or_default();
        let before = bench.entries.clone();
        bench.post(Schedule::parse(&text, zone.name).map_err(|why| why.to_string())?)?;
        if bench.entries != before {
            return Err(format!("posting the shown text '{text}' changes the job"));
        }
    }
    Ok(())
}

/// Checks a daily job that was stored by a build with different time zone rules. To simulate that,
/// the stored state of a job in Kolkata is combined with the definition of a job in another zone.
fn check_changed_rules(rng: &mut Rng) -> Result<(), Broken> {
    let text = *pick(rng, &["0 9 * * *", "R/2026-01-01T09:00:00/P1D"]);
    let zones = [("Asia/Dhaka", 6 * HOUR), ("Asia/Karachi", 5 * HOUR)];
    let (zone, offset) = *pick(rng, &zones);
    let is_stored_newer = rng.chance(1, 2);
    let version = if is_stored_newer { "2999a" } else { "1999a" };
    let mut bench = Bench::with_other_rules(text, zone, version).map_err(|why| (CALENDAR, why))?;
    if bench.jobs.deadline() == Some(bench.now.mono) {
        bench.tick();
    }
    let mut right = [0, 1, 2].map(|day| Wall(NEW_YEAR + day * DAY + 9 * HOUR - offset));
    if is_stored_newer {
        right[0] = Wall(NEW_YEAR + 9 * HOUR - 330 * MINUTE);
    }
    let is_warning = |output: &Output| matches!(output, Output::OlderZoneRules { jobs: 1, .. });
    let has_warned = bench.outputs.iter().any(is_warning);
    let shown: Vec<Wall> = bench.status().next_runs().take(3).collect();
    require(
        shown == right && has_warned == is_stored_newer,
        CALENDAR,
        || {
            format!(
                "'{text}' of the rules {version} is due at {shown:?}, with {:?}",
                bench.outputs
            )
        },
    )?;
    // If newer time zone rules have moved the next scheduled time, it is stored with the version of
    // these rules, so that a leader with older rules does not move it back.
    let stored = &bench.entries["state/job"];
    let has_version = position_of(stored, version).is_some();
    require(has_version == is_stored_newer, CALENDAR, || {
        format!("'{text}' of the rules {version} is stored with the wrong version")
    })
}

fn position_of(bytes: &[u8], text: &str) -> Option<usize> {
    let mut windows = bytes.windows(text.len());
    windows.position(|window| window == text.as_bytes())
}

impl Bench {
    fn new(wall: i64) -> Bench {
        let now = Now {
            mono: Time::ZERO,
            wall: Wall(wall),
        };
        let entries = Entries::new();
        let jobs = successor::restore(&Config::default(), now, &entries);
        Bench {
            jobs: jobs.expect("there are no entries"),
            entries,
            now,
            outputs: Vec::new(),
        }
    }

    fn with_other_rules(text: &str, zone: &str, version: &str) -> Result<Bench, String> {
        let [mut bench, mut other] = [NEW_YEAR; 2].map(Bench::new);
        let parse = |zone| Schedule::parse(text, zone).map_err(|why| why.to_string());
        bench.post(parse(zone)?)?;
        other.post(parse("Asia/Kolkata")?)?;
        let mut state = other.entries["state/job"].to_vec();
        let at = position_of(&state, zone_rules_version()).ok_or("no version is stored")?;
        state[at..at + version.len()].copy_from_slice(version.as_bytes());
        bench.entries.insert("state/job".into(), state.into());
        bench.fail_over()?;
        Ok(bench)
    }

    fn finish(&mut self, step: Step<Output>) {
        successor::store(&mut self.entries, &step);
        self.outputs.extend(step.outputs);
    }

    fn post(&mut self, schedule: Schedule) -> Result<(), String> {
        let name = JobName::new("job").expect("it is a name");
        let request = Request::post(Job {
            disabled: true,
            ..Job::new(name, Trigger::Schedule(schedule), "true")
        });
        let mut step = Step::default();
        let answer = self.jobs.on_request(self.now, request, &mut step);
        self.finish(step);
        answer.map(drop).map_err(|error| error.to_string())
    }

    fn tick(&mut self) {
        let mut step = Step::default();
        self.jobs.on_tick(self.now, &mut step);
        self.finish(step);
    }

    fn fail_over(&mut self) -> Result<(), String> {
        self.jobs = successor::restore(&Config::default(), self.now, &self.entries)?;
        Ok(())
    }

    fn status(&self) -> Arc<JobStatus> {
        Arc::clone(self.jobs.job("job").expect("the job was posted"))
    }
}
