//! Measures `tepui cron` with many jobs, of which one in twenty is due in the same second.

use super::instance::{Api, Instance};
use super::{Plan, Simulated, Times};
use serde_json::{Value, json};
use std::ops::Range;
use std::time::{Duration, Instant, SystemTime};
use tepui_core::time::Wall;
use tepui_jobs::format_utc;

const DUE_ONE_IN: usize = 20;
const TASKS_PER_AGENT: usize = 25;
/// The most jobs that one request may contain.
const BATCH: usize = 10_000;
const HOUR_MILLIS: i64 = 3_600_000;

pub(crate) async fn measure(plan: Plan, times: &mut Times) -> Result<(), String> {
    let jobs = plan.size as usize;
    let due = jobs / DUE_ONE_IN;
    let cluster = Simulated::start(due.div_ceil(TASKS_PER_AGENT)).await?;
    let instance = Instance::start("cron", cluster.master.address()).await?;
    times.stage = "posting the jobs";
    let start = Instant::now();
    let later = now().0 + HOUR_MILLIS;
    let spread = |number: usize| Wall(later + number as i64 * 500);
    post(&instance.api, due..jobs, spread).await?;
    // Post the jobs of the burst last, and schedule them far enough ahead that all of them are
    // stored before they are due.
    let lead = Duration::from_secs(2) + start.elapsed() / 5;
    let at = Wall((now().0 + lead.as_millis() as i64) / 1_000 * 1_000);
    post(&instance.api, 0..due, |_| at).await?;
    times.add("posted", start.elapsed());
    if now().0 >= at.0 {
        return Err(String::from(
            "the jobs were stored after their scheduled time",
        ));
    }
    times.stage = "waiting for the jobs to start";
    for (name, count) in [("first", 1), ("last", due)] {
        cluster.wait_for_launches(count).await;
        let late = u64::try_from(now().0 - at.0)
            .map_err(|_| String::from("a job has started before its scheduled time"))?;
        times.add(name, Duration::from_millis(late));
    }
    Ok(())
}

fn now() -> Wall {
    let since = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
    Wall(since.as_millis() as i64)
}

async fn post(api: &Api, numbers: Range<usize>, due: impl Fn(usize) -> Wall) -> Result<(), String> {
    let job = |number: usize| {
        json!({
            "name": format!("job-{number}"), "command": "true", "cpus": 0.1, "mem": 32, "disk": 1,
            "schedule": format!("R/{}/P1D", format_utc(due(number))),
        })
    };
    for first in numbers.clone().step_by(BATCH) {
        let batch: Value = (first..numbers.end).take(BATCH).map(&job).collect();
        api.send("POST", "/scheduler/jobs", &batch).await?;
    }
    Ok(())
}
