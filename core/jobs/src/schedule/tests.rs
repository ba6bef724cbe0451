use super::zone::{DAY, HOUR, MINUTE};
use super::*;
use alloc::format;
use alloc::vec::Vec;
use core::time::Duration;
use proptest::prelude::*;
use tepui_core::time::Wall;

const NEW_YORK: &str = "America/New_York";
const ZONES: [&str; 5] = [
    "",
    NEW_YORK,
    "Australia/Lord_Howe",
    "Europe/London",
    "Asia/Kolkata",
];

fn at(text: &str) -> Wall {
    parse_time(text).unwrap()
}

fn calendar(text: &str, zone: &str) -> Calendar {
    let schedule = Schedule::parse(text, zone).unwrap();
    Calendar::new(&schedule, at("2026-01-01T00:00Z"))
}

/// Asserts that the schedule `text` in `zone` has the `expected` scheduled times, starting from the
/// first of them. `expected` is a space-separated list of UTC times.
#[track_caller]
fn assert_due(text: &str, zone: &str, expected: &str) {
    let expected: Vec<Wall> = expected.split(' ').map(at).collect();
    let calendar = calendar(text, zone);
    let found: Vec<String> = calendar
        .due_times(expected[0])
        .take(expected.len())
        .map(format_utc)
        .collect();
    let expected: Vec<String> = expected.into_iter().map(format_utc).collect();
    assert_eq!(found, expected);
}

#[test]
fn a_missing_local_time_moves_forward_once() {
    let times = "2026-03-07T07:30 2026-03-08T07:30 2026-03-09T06:30";
    assert_due("R/2026-03-07T02:30:00/P1D", NEW_YORK, times);
    assert_due("30 2 * * *", NEW_YORK, times);
    let times = "2026-03-28T01:30 2026-03-29T01:30 2026-03-30T00:30";
    assert_due("R/2026-03-28T01:30:00/P1D", "Europe/London", times);
    let times = "2026-10-02T16:30 2026-10-03T16:30 2026-10-04T15:30";
    assert_due("R/2026-10-03T02:30:00/P1D", "Australia/Sydney", times);
    let times = "2026-10-02T15:45 2026-10-03T15:45 2026-10-04T15:15";
    assert_due("R/2026-10-03T02:15:00/P1D", "Australia/Lord_Howe", times);
}

#[test]
fn javas_names_of_zones_are_accepted() {
    for (name, due) in [
        ("PST", "2026-07-01T19:00"),
        ("JST", "2026-07-01T03:00"),
        ("GMT+08:00", "2026-07-01T04:00"),
        ("GMT+8", "2026-07-01T04:00"),
        ("GMT-0330", "2026-07-01T15:30"),
    ] {
        assert_due("R/2026-01-01T12:00:00Z/P1D", name, due);
    }
    for (short, long) in zone::JAVA_NAMES {
        assert_eq!(Schedule::parse("R//P1D", short).unwrap().zone(), long);
    }
    for name in ["GMT+", "GMT+24", "GMT+8:0", "GMT+08:60", "GMT+-1", "GMT+é1"] {
        assert!(Schedule::parse("R//P1D", name).is_err(), "{name}");
    }
}

#[test]
fn a_doubled_local_time_runs_once() {
    let times = "2026-10-31T05:30 2026-11-01T05:30 2026-11-02T06:30";
    assert_due("R/2026-10-31T01:30:00/P1D", NEW_YORK, times);
    assert_due("30 1 * * *", NEW_YORK, times);
    let times = "2026-04-03T14:45 2026-04-04T14:45 2026-04-05T15:15";
    assert_due("R/2026-04-04T01:45:00/P1D", "Australia/Lord_Howe", times);
}

#[test]
fn hours_are_real_hours() {
    let times = "2026-11-01T04:30 2026-11-01T05:30 2026-11-01T06:30 2026-11-01T07:30";
    assert_due("R/2026-11-01T00:30:00/PT1H", NEW_YORK, times);
    assert_due("30 * * * *", NEW_YORK, times);
    let times = "2026-03-08T06:30 2026-03-08T07:30 2026-03-08T08:30";
    assert_due("30 * * * *", NEW_YORK, times);
    let times = "2026-03-07T14:00 2026-03-08T14:00";
    assert_due("R/2026-03-07T09:00:00/PT24H", NEW_YORK, times);
}

#[test]
fn months_and_years_count_from_the_first_start() {
    let times = "2026-01-31T09:00 2026-02-28T09:00 2026-03-31T09:00 2026-04-30T09:00";
    assert_due("R/2026-01-31T09:00:00Z/P1M", "", times);
    let times = "2026-02-28 2027-02-28 2028-02-29 2029-02-28";
    assert_due("R/2024-02-29T00:00:00Z/P1Y", "", times);
}

#[test]
fn a_zone_replaces_the_written_offset() {
    let text = "R/2026-01-10T02:15:00+11:00/P1D";
    assert_due(text, NEW_YORK, "2026-01-10T07:15");
    assert_due(text, "", "2026-07-09T15:15");
}

#[test]
fn rn_means_n_runs_and_an_empty_start_is_the_time_of_the_post() {
    let all: Vec<Wall> = calendar("R3//PT0.5S", "").due_times(Wall(0)).collect();
    let start = at("2026-01-01").0;
    assert_eq!(all, [start, start + 500, start + 1000].map(Wall));
    assert_eq!(calendar("R0//PT1S", "").due_times(Wall(0)).count(), 0);
}

#[test]
fn cron_lines_have_names_ranges_and_either_day() {
    let times = "2026-01-02T17:00 2026-01-02T17:30 2026-01-05T09:00";
    assert_due("*/30 9-17 * * mon-FRI", "", times);
    assert_due("0 0 13 * 5", "", "2026-01-09 2026-01-13 2026-01-16");
    assert_due("0 0 * * SAT-SUN", "", "2026-01-03 2026-01-04 2026-01-10");
    assert_due("0 0 29 feb *", "", "2028-02-29 2032-02-29");
    assert_due("@monthly", "", "2026-02-01 2026-03-01");
}

#[test]
fn invalid_schedules_are_rejected() {
    let texts = [
        "",
        "R/PT1S",
        "R-1//PT1S",
        "R+1//PT1S",
        "R//P",
        "R//PT",
        "R//PT0S",
        "R//PT0.0001S",
        "R//P1S",
        "R//PT1S1M",
        "R//P1.5D",
        "R//PT-1S",
        "R//PT99999999999999999999S",
        "R/1969-12-31T23:59:59Z/PT1S",
        "R/2026-02-30T00:00:00Z/PT1S",
        "R/2026-01-01T00:00:00[Europe/Paris]/PT1S",
        "* * * *",
        "60 * * * *",
        "*/0 * * * *",
        "5-1 * * * *",
        "0 0 30 2 *",
    ];
    for text in texts {
        assert!(Schedule::parse(text, "").is_err(), "{text}");
    }
    let error = Schedule::parse("R//P1D", "Mars/Olympus");
    assert!(matches!(error, Err(ScheduleError::Zone(_))));
    assert_eq!(parse_duration("P1DT1M"), Ok(Duration::from_secs(86_460)));
    assert!(parse_duration("P1M").is_err());
}

#[test]
fn many_due_times_are_spent_at_once() {
    let until = at("2026-01-01");
    let every_millisecond = calendar("R/1970-01-01T00:00:00Z/PT0.001S", "");
    let spent = every_millisecond.spend_before(&mut every_millisecond.begin(), until);
    assert_eq!(spent.unwrap().count, until.0.unsigned_abs());

    let every_minute = calendar("* * * * *", NEW_YORK);
    let spent = every_minute.spend_before(&mut every_minute.begin(), at("2027-01-01"));
    assert_eq!(spent.unwrap().count, 365 * 24 * 60);

    let huge = calendar("R//P9999999999999999Y", "");
    assert_eq!(huge.due_times(Wall(0)).count(), 1);
}

/// Checks a cursor that was stored under different time zone rules, in which New York has no summer
/// time: no run may be repeated or lost.
#[test]
fn other_zone_rules_neither_double_nor_lose_a_run() {
    for text in ["R/2026-07-01T09:00:00/P1D", "0 9 * 7 *"] {
        let calendar = calendar(text, NEW_YORK);
        for (offset, stored) in [(-5, "2026-07-01T14:00"), (-3, "2026-07-01T12:00")] {
            let foreign = |version: &str| Cursor {
                next: Some(at(stored)),
                offset: offset * HOUR,
                zone_rules: version.to_string(),
                ..calendar.begin()
            };
            for (version, first) in [("1999a", "2026-07-01T13:00"), ("2999a", stored)] {
                let mut cursor = foreign(version);
                assert_eq!(calendar.adopt_newer_rules(&mut cursor), first != stored);
                let times: Vec<Wall> = calendar.remaining(cursor).take(2).collect();
                assert_eq!(times, [at(first), at("2026-07-02T13:00")], "{text}");
            }
        }
    }
}

fn schedules() -> impl Strategy<Value = Schedule> {
    let periods = ["PT1H", "PT47M", "P1D", "P1DT1H", "P1W", "P1M"];
    let days = ["03-07", "03-28", "04-04", "10-03", "10-31"];
    let repeat = (0..60_u32, 0..5_usize, 0..4_u32, 0..6_usize);
    let repeat = repeat.prop_map(move |(count, day, hour, period)| {
        let day = days[day];
        let period = periods[period];
        format!("R{count}/2026-{day}T0{hour}:30:00+02:00/{period}")
    });
    let cron = "(15|0,45|\\*/20) (\\*|2|1-3) (\\*|1-8) (3,4|10,11) (\\*|SUN)";
    (prop_oneof![repeat, cron], prop::sample::select(&ZONES[..]))
        .prop_map(|(text, zone)| Schedule::parse(&text, zone).unwrap())
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 96,
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn spending_many_equals_spending_each(schedule in schedules(), span in 0..330 * DAY) {
        let posted = at("2026-01-01");
        let until = Wall(posted.0 + span / MINUTE * MINUTE);
        let calendar = Calendar::new(&schedule, posted);
        let mut slow = calendar.begin();
        let mut fast = calendar.begin();
        let mut times = Vec::new();
        while slow.next.is_some_and(|next| next < until) {
            times.extend(calendar.spend_one(&mut slow));
        }
        prop_assert!(times.is_sorted_by(|a, b| a < b));
        let spent = calendar.spend_before(&mut fast, until);
        prop_assert_eq!(fast, slow);
        prop_assert_eq!(spent.map(|spent| spent.last), times.last().copied());
    }

    #[test]
    fn every_shown_text_continues_its_schedule(schedule in schedules(), runs in 0..8_usize) {
        let calendar = Calendar::new(&schedule, at("2026-01-01"));
        let mut cursor = calendar.begin();
        let mut shown = Vec::new();
        for _ in 0..=runs {
            calendar.spend_one(&mut cursor);
            shown.push(calendar.show(&schedule, &cursor));
        }
        for text in shown {
            let posted = Schedule::parse(&text, schedule.zone()).unwrap();
            prop_assert!(calendar.is_continued_by(&schedule, &cursor, &posted), "{text}");
        }
    }

    #[test]
    fn no_text_causes_a_panic(
        text in "R[0-9]{0,20}/(9998-12-31|1970-01-01)?/PT?([0-9]{1,19}[YMWDHS.]){1,2}|\\PC{0,30}",
        zone in prop::sample::select(&ZONES[..]),
    ) {
        if let Ok(schedule) = Schedule::parse(&text, zone) {
            let calendar = Calendar::new(&schedule, at("2026-01-01"));
            let mut cursor = calendar.begin();
            calendar.spend_before(&mut cursor, Wall(i64::MAX));
            calendar.show(&schedule, &cursor);
        }
    }
}
