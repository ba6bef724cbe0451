//! Generates random jobs.

use super::millis;
use super::model::Model;
use super::series::{DAY, HOUR, MINUTE, NEW_YEAR, Period, Series, UTC, ZONES};
use std::time::Duration;
use tepui_core::resources::Scalar;
use tepui_core::rng::Rng;
use tepui_core::time::Wall;
use tepui_jobs::{After, CatchUp, Job, JobName, OnLost, Schedule, Trigger, format_utc};
use tepui_workload::Constraint;

fn seconds(rng: &mut Rng, least: u64, below: u64) -> Duration {
    Duration::from_secs(least + rng.below(below - least))
}

pub(super) fn pick<'a, T>(rng: &mut Rng, items: &'a [T]) -> &'a T {
    &items[rng.below(items.len() as u64) as usize]
}

/// Builds the trigger for a series of scheduled times. Its start is written as a local time in the
/// series' zone.
pub(super) fn trigger(series: Series) -> Trigger {
    let start = format_utc(Wall(series.local_start()));
    let count = series.count.map(|count| count.to_string());
    let period = match series.period {
        Period::Real(millis) => format!("PT{}.{:03}S", millis / 1000, millis % 1000),
        Period::Days(days) => format!("P{days}D"),
        Period::Month => String::from("P1M"),
    };
    let text = format!("R{}/{start}/{period}", count.unwrap_or_default());
    parse(&text, series)
}

fn parse(text: &str, series: Series) -> Trigger {
    Trigger::Schedule(Schedule::parse(text, series.zone.name).expect("this is a schedule"))
}

/// Generates a job with a time zone, usually scheduled at a time of day that daylight saving
/// changes affect. `now` must be in the first minutes of the run.
pub(super) fn zoned(rng: &mut Rng, name: JobName, now: i64) -> Model {
    let zone = *pick(rng, &ZONES);
    let (hour, minute) = *pick(rng, &[(1, 15), (1, 45), (2, 15), (2, 45), (9, 0)]);
    let today = (now + zone.january) / DAY * DAY + hour * HOUR + minute * MINUTE;
    let first = today + if today > now + zone.january { 0 } else { DAY };
    let weekly = first + rng.below(7).cast_signed() * DAY;
    // 1 January 1970 was a Thursday.
    let weekday = (weekly / DAY + 4) % 7;
    let (local, period, line) = match rng.below(8) {
        0 | 1 => (first, Period::Days(1), Some(String::from("* * *"))),
        2 => (weekly, Period::Days(7), Some(format!("* * {weekday}"))),
        3 | 4 => (weekly, Period::Days(1), None),
        5 => (weekly, Period::Days(7), None),
        6 => (weekly, Period::Real(*pick(rng, &[6, 24]) * HOUR), None),
        _ => {
            let day = 27 + rng.below(4).cast_signed();
            (NEW_YEAR + day * DAY + first % DAY, Period::Month, None)
        }
    };
    let series = Series {
        zone,
        start: local - zone.january,
        period,
        count: None,
    };
    let trigger = match line {
        Some(days) => parse(&format!("{minute} {hour} {days}"), series),
        None => trigger(series),
    };
    let job = Job {
        epsilon: Duration::from_secs(3 * 3600),
        catch_up: *pick(rng, &[CatchUp::Never, CatchUp::Never, CatchUp::One]),
        ..Job::new(name, trigger, "true")
    };
    Model::new(job, Some(series))
}

/// Generates a job like those in Jepsen's test of Chronos.
pub(super) fn jepsen(rng: &mut Rng, name: JobName, now: i64) -> Model {
    let duration = seconds(rng, 0, 10);
    let epsilon = seconds(rng, 10, 30);
    let series = Series {
        zone: UTC,
        start: now + 10_000,
        period: Period::Real(millis(duration + epsilon + seconds(rng, 6, 36))),
        count: Some(1 + rng.below(99)),
    };
    let command = format!("sleep {}", duration.as_secs());
    let job = Job::new(name, trigger(series), &command);
    Model::new(Job { epsilon, ..job }, Some(series))
}

/// Generates a job with a random set of features. `parents` are the jobs that it may depend on.
pub(super) fn any(
    rng: &mut Rng,
    name: JobName,
    now: i64,
    parents: &[JobName],
    hosts: &[&str],
) -> Model {
    let (trigger, series) = match rng.below(12) {
        0 => (Trigger::Manual, None),
        1..=4 if !parents.is_empty() => {
            let chosen = (0..=rng.below(3)).map(|_| pick(rng, parents).clone());
            (Trigger::Parents(chosen.collect()), None)
        }
        _ => {
            let series = series(rng, now);
            (trigger(series), Some(series))
        }
    };
    let job = Job {
        epsilon: seconds(rng, 5, 30),
        retries: *pick(rng, &[0, 0, 1, 2]),
        retry_delay: rng.chance(3, 4).then(|| seconds(rng, 0, 8)),
        time_limit: time_limit(rng, 4),
        catch_up: *pick(
            rng,
            &[CatchUp::Never, CatchUp::Never, CatchUp::One, CatchUp::All],
        ),
        after: *pick(
            rng,
            &[After::Success, After::Success, After::Any, After::Failure],
        ),
        on_lost: if rng.chance(1, 8) {
            OnLost::Retry
        } else {
            OnLost::Wait
        },
        concurrent: rng.chance(1, 6),
        soft_error: rng.chance(1, 6),
        high_priority: rng.chance(1, 6),
        ..Job::new(name, trigger, &command(rng))
    };
    let mut model = Model::new(job, series);
    restrict(rng, &mut model, hosts);
    model
}

fn command(rng: &mut Rng) -> String {
    let longest = *pick(rng, &[1, 1, 5, 25, 60]);
    let lasts = rng.between(Duration::ZERO, Duration::from_secs(longest));
    let exit = if rng.chance(1, 4) { "; exit 3" } else { "" };
    format!("sleep {:.3}{exit}", lasts.as_secs_f64())
}

fn time_limit(rng: &mut Rng, one_in: u64) -> Option<Duration> {
    rng.chance(1, one_in).then(|| seconds(rng, 2, 12))
}

/// Changes what the job's future tasks do. Running tasks keep the definition that they were
/// launched with.
pub(super) fn revise(rng: &mut Rng, job: &mut Job) {
    job.command = command(rng);
    job.time_limit = time_limit(rng, 2);
    job.high_priority = rng.chance(1, 6);
}

fn series(rng: &mut Rng, now: i64) -> Series {
    let period = rng.between(Duration::from_secs(2), Duration::from_secs(30));
    let offset = match rng.chance(1, 5) {
        true => -millis(seconds(rng, 0, 60)),
        false => millis(seconds(rng, 0, 10)),
    };
    Series {
        zone: *pick(rng, &ZONES),
        start: now + offset,
        period: Period::Real(millis(period)),
        count: rng.chance(1, 2).then(|| 1 + rng.below(6)),
    }
}

/// Pins some jobs to one host, and makes some too large for any host.
fn restrict(rng: &mut Rng, model: &mut Model, hosts: &[&str]) {
    if rng.chance(1, 12) {
        model.fits_nowhere = true;
        model.job.cpus = Scalar::from_units(10_000);
    } else if rng.chance(1, 5) && !hosts.is_empty() {
        let host = *pick(rng, hosts);
        let constraint = Constraint::parse(&["hostname", "EQUALS", host]);
        model.job.constraints = vec![constraint.expect("this is a constraint")];
        model.host = Some(host.to_owned());
    }
}
