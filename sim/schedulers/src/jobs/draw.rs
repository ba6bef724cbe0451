//! Random jobs.

use super::millis;
use super::model::{Model, Series};
use std::time::Duration;
use tepui_core::resources::Scalar;
use tepui_core::rng::Rng;
use tepui_core::time::Wall;
use tepui_jobs::{After, CatchUp, Job, JobName, OnLost, Schedule, Trigger, format_utc};
use tepui_workload::Constraint;

/// Zones with their offsets in minutes. Runs take place in January.
const ZONES: [(&str, i64); 4] = [
    ("", 0),
    ("America/New_York", -300),
    ("Asia/Kolkata", 330),
    ("Australia/Lord_Howe", 660),
];

fn seconds(rng: &mut Rng, least: u64, below: u64) -> Duration {
    Duration::from_secs(least + rng.below(below - least))
}

fn pick<'a, T>(rng: &mut Rng, items: &'a [T]) -> &'a T {
    &items[rng.below(items.len() as u64) as usize]
}

/// The schedule of a series. The start is written as a local time in the zone.
pub(super) fn trigger(series: Series, (zone, minutes): (&str, i64)) -> Trigger {
    let start = format_utc(Wall(series.start + minutes * 60_000));
    let count = series.count.map(|count| count.to_string());
    let (whole, fraction) = (series.period / 1000, series.period % 1000);
    let text = format!(
        "R{}/{start}/PT{whole}.{fraction:03}S",
        count.unwrap_or_default()
    );
    Trigger::Schedule(Schedule::parse(&text, zone).expect("this is a schedule"))
}

/// A job as Jepsen's test of Chronos creates them.
pub(super) fn jepsen(rng: &mut Rng, name: JobName, now: i64) -> Model {
    let duration = seconds(rng, 0, 10);
    let epsilon = seconds(rng, 10, 30);
    let series = Series {
        start: now + 10_000,
        period: millis(duration + epsilon + seconds(rng, 6, 36)),
        count: Some(1 + rng.below(99)),
    };
    let command = format!("sleep {}", duration.as_secs());
    let job = Job::new(name, trigger(series, ZONES[0]), &command);
    Model::new(Job { epsilon, ..job }, Some(series))
}

/// A job with any of the features. `parents` are the jobs that it may depend on.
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
            (trigger(series, *pick(rng, &ZONES)), Some(series))
        }
    };
    let longest = *pick(rng, &[1, 1, 5, 25]);
    let lasts = rng.between(Duration::ZERO, Duration::from_secs(longest));
    let exit = if rng.chance(1, 5) { "; exit 3" } else { "" };
    let command = format!("sleep {:.3}{exit}", lasts.as_secs_f64());
    let job = Job {
        epsilon: seconds(rng, 5, 30),
        retries: *pick(rng, &[0, 0, 1, 2]),
        retry_delay: Some(seconds(rng, 0, 8)),
        time_limit: rng.chance(1, 4).then(|| seconds(rng, 2, 12)),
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
        ..Job::new(name, trigger, &command)
    };
    let mut model = Model::new(job, series);
    restrict(rng, &mut model, hosts);
    model
}

fn series(rng: &mut Rng, now: i64) -> Series {
    let period = rng.between(Duration::from_secs(2), Duration::from_secs(30));
    let offset = match rng.chance(1, 5) {
        true => -millis(seconds(rng, 0, 60)),
        false => millis(seconds(rng, 0, 10)),
    };
    Series {
        start: now + offset,
        period: millis(period),
        count: rng.chance(1, 2).then(|| 1 + rng.below(6)),
    }
}

/// Binds some jobs to one host, and makes some too large for all.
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
