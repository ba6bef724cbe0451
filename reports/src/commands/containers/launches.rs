//! How fast containers start, one by one and many at a time.

use super::Figures;
use crate::commands::Error;
use crate::commands::driver::{Driver, Work};
use serde_json::json;
use std::collections::VecDeque;
use std::time::Instant;
use tepui_testkit::registry::{Builder, Registry, available};

/// How many containers may run at the same time when many are launched.
const AT_ONCE: usize = 64;

/// The time from ACCEPT to `TASK_RUNNING` of tasks that are launched one after another.
pub(super) fn one_by_one(driver: &mut Driver, count: usize, work: &Work) -> Result<Figures, Error> {
    let mut times = Vec::new();
    for _ in 0..count {
        let (ids, sent) = driver.launch(std::slice::from_ref(work))?;
        times.push(driver.until(&ids[0], "TASK_RUNNING")? - sent);
        driver.until(&ids[0], "TASK_FINISHED")?;
    }
    Ok(Figures::of(times))
}

/// Launches many short tasks. Returns how many ran per second, or an error if a task was lost.
pub(super) fn many(driver: &mut Driver, count: usize, work: &Work) -> Result<f64, Error> {
    let start = Instant::now();
    let mut running = VecDeque::new();
    let mut launched = 0;
    while launched < count || !running.is_empty() {
        let more = (AT_ONCE - running.len()).min(count - launched);
        if more >= AT_ONCE / 4 || more > 0 && more == count - launched {
            let (ids, _) = driver.launch(&vec![work.clone(); more])?;
            running.extend(ids);
            launched += more;
        } else {
            driver.receive()?;
        }
        driver.catch_up()?;
        running.retain(|id| !driver.has_ended(id));
    }
    Ok(count as f64 / start.elapsed().as_secs_f64())
}

/// As [`one_by_one`], for tasks with an image that the agent has pulled before. `None` if the tools
/// that build an image are missing.
pub(super) fn with_image(driver: &mut Driver, count: usize) -> Result<Option<Figures>, Error> {
    if !available(&["docker-registry", "umoci", "skopeo", "busybox"]) {
        return Ok(None);
    }
    let registry = Registry::start();
    let builder = Builder::new();
    builder.insert("/usr/bin/busybox".as_ref(), "/bin/true");
    let image = registry.push(&builder, "true:1", &[]);
    let work = Work {
        container: json!({ "type": "MESOS", "mesos": { "image": {
            "type": "DOCKER", "docker": { "name": image }, "cached": true,
        } } }),
        ..Work::program(&["/bin/true"])
    };
    one_by_one(driver, 1, &work)?;
    one_by_one(driver, count, &work).map(Some)
}
