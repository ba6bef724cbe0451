//! Checks the accepted and rejected formats of times, durations, zones and names.

use super::dates::Date;
use super::{CALENDAR, same};
use crate::jobs::Broken;
use crate::jobs::draw::pick;
use crate::jobs::series::{DAY, HOUR, MINUTE, NEW_YEAR};
use std::time::Duration;
use tepui_core::rng::Rng;
use tepui_core::time::Wall;
use tepui_jobs::{Calendar, JobName, Schedule, parse_duration, parse_time};

/// Schedule strings, and whether each is valid.
const SCHEDULES: [(&str, bool); 27] = [
    ("R1//PT0S", true),
    (" R0//P1D ", true),
    ("0 0 29 2 *", true),
    ("0 0 30 2 MON", true),
    ("R2//PT0S", false),
    ("R//PT0S", false),
    ("R-1//P1D", false),
    ("R+1//P1D", false),
    ("R//P1D/", false),
    ("R//P", false),
    ("R//P1DT", false),
    ("R//P1H", false),
    ("R//PT1S1M", false),
    ("R/2026-02-30T00:00:00Z/P1D", false),
    ("R/2026-1-1T24:00Z/P1D", false),
    ("R/2026-1-1T1:00+01:60/P1D", false),
    ("R/26-1-1/P1D", false),
    ("R/1969-12-31T23:59:59Z/P1D", false),
    ("R/2026-01-01T00:00:00[UTC]/P1D", false),
    ("* * * *", false),
    ("60 * * * *", false),
    ("* 24 * * *", false),
    ("* * 0 * *", false),
    ("* * * * 8", false),
    ("5-1 * * * *", false),
    ("*/0 * * * *", false),
    ("0 0 30 2 *", false),
];

/// Time zone names, each with its January offset in minutes, or `None` if the name is invalid.
const ZONES: [(&str, Option<i64>); 12] = [
    ("GMT+8", Some(480)),
    ("GMT+08:00", Some(480)),
    ("GMT-0330", Some(-210)),
    ("GMT+530", Some(330)),
    ("PST", Some(-480)),
    ("BST", Some(360)),
    ("IST", Some(330)),
    (" europe/berlin ", Some(60)),
    ("GMT+24", None),
    ("GMT+1:60", None),
    ("GMT+1:5", None),
    ("Mars/Olympus", None),
];

/// Duration strings, each with its value in milliseconds, or `None` if the string is invalid.
const DURATIONS: [(&str, Option<u64>); 6] = [
    (" PT1H2M3.5S ", Some(3_723_500)),
    ("P1W1DT1S", Some(691_201_000)),
    ("PT0S", Some(0)),
    ("P1M", None),
    ("P1Y", None),
    ("PT-1S", None),
];

pub(super) fn check(rng: &mut Rng) -> Result<(), Broken> {
    let result = check_time(rng).and_then(|()| check_examples(rng));
    result.map_err(|found| (CALENDAR, found))
}

fn check_examples(rng: &mut Rng) -> Result<(), String> {
    let (text, is_valid) = *pick(rng, &SCHEDULES);
    same(text, &Schedule::parse(text, "").is_ok(), &is_valid)?;

    // If the job has a time zone, the start is read as a local time in that zone, and any offset in
    // the string is ignored.
    let (zone, offset) = *pick(rng, &ZONES);
    let schedule = Schedule::parse("R/2026-01-02T00:00:00Z/P1D", zone).ok();
    let calendar = schedule.map(|schedule| Calendar::new(&schedule, Wall(NEW_YEAR)));
    let first = calendar.and_then(|calendar| calendar.due_times(Wall(0)).next());
    let right = offset.map(|offset| Wall(NEW_YEAR + DAY - offset * MINUTE));
    same(zone, &first, &right)?;

    let (text, millis) = *pick(rng, &DURATIONS);
    let right = millis.map(Duration::from_millis);
    same(text, &parse_duration(text).ok(), &right)?;

    let longest = "x".repeat(160);
    let too_long = "x".repeat(161);
    let valid = *pick(rng, &["a_b-c.d#e f", "...", &longest]);
    same(valid, &JobName::new(valid).is_ok(), &true)?;
    let invalid = *pick(rng, &["", " ", ".", "..", "a/b", "a:b", &too_long]);
    same(invalid, &JobName::new(invalid).is_ok(), &false)
}

/// Checks the parsing of a time in 2026, written in one of the formats of ISO 8601 and Joda-Time.
fn check_time(rng: &mut Rng) -> Result<(), String> {
    let mut below = |bound| rng.below(bound).cast_signed();
    let days = below(365);
    let hour = below(24);
    let minute = below(60);
    let second = below(60);
    let date = Date::of(NEW_YEAR + days * DAY);
    let year = date.year();
    let month = date.month();
    let day = date.day;
    // ISO week 1 of 2026 begins three days before 1 January.
    let week = (days + 3) / 7 + 1;
    let weekday = (days + 3) % 7 + 1;
    let dates = [
        format!("{year}-{month:02}-{day:02}"),
        format!("{year}-{month}-{day}"),
        format!("{year}-{:03}", days + 1),
        format!("{year}-W{week:02}-{weekday}"),
    ];
    let whole = hour * HOUR + minute * MINUTE + second * 1_000;
    let clocks = [
        (format!("{hour:02}:{minute:02}:{second:02}.25"), whole + 250),
        (format!("{hour}:{minute}:{second}"), whole),
        (format!("{hour}:{minute:02}"), whole - second * 1_000),
        (format!("{hour}.5"), hour * HOUR + 30 * MINUTE),
    ];
    let offsets = [
        ("", 0),
        ("Z", 0),
        ("+02", 120),
        ("-03:30", -210),
        ("+0545", 345),
    ];
    let (date, (clock, millis)) = (pick(rng, &dates), pick(rng, &clocks));
    let (suffix, offset) = pick(rng, &offsets);
    let text = format!("{date}T{clock}{suffix}");
    let right = Wall(NEW_YEAR + days * DAY + millis - offset * MINUTE);
    same(&text, &parse_time(&text), &Ok(right))
}
