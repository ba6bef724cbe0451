//! Measures creation, listing, rolling updates and failovers of many apps with ten instances each.

use super::instance::{Api, Instance, take_leader};
use super::{Plan, Simulated, Times};
use nix::sys::signal::Signal;
use serde_json::json;
use std::time::Instant;
use tepui_harness::http::Connection;
use tepui_spawn::SpawnBoxed;
use tokio::task::JoinSet;

const INSTANCES: usize = 10;
const TASKS_PER_AGENT: usize = 100;
/// How many requests create apps at the same time.
const CLIENTS: usize = 200;

pub(crate) async fn measure(plan: Plan, times: &mut Times) -> Result<(), String> {
    let apps = plan.size as usize;
    let cluster = Simulated::start((apps * INSTANCES).div_ceil(TASKS_PER_AGENT)).await?;
    let leader = Instance::start("service", cluster.master.address()).await?;
    create(&leader.api, apps, times).await?;
    times.stage = "listing the apps";
    for (name, path, repeats) in [
        // This request is fast, so a single sample would be mostly noise.
        ("list", "/v2/apps", 30),
        ("list_tasks", "/v2/apps?embed=apps.tasks", 1),
    ] {
        for _ in 0..plan.rounds * repeats {
            let start = Instant::now();
            leader.api.get(path).await?;
            times.add(name, start.elapsed());
        }
    }
    times.stage = "upgrading";
    for number in 0..(plan.rounds as usize).min(apps) {
        let before = cluster.launches();
        let start = Instant::now();
        let change = json!({ "cmd": "exec sleep 601" });
        leader.api.send("PUT", &path(number), &change).await?;
        cluster.wait_for_launches(before + 1).await;
        times.add("first_step", start.elapsed());
        leader.api.until_deployed().await?;
    }
    let mut instances = vec![leader];
    for _ in 0..plan.rounds {
        instances.push(Instance::start("service", cluster.master.address()).await?);
        fail_over(&cluster, &mut instances, times).await?;
    }
    Ok(())
}

fn id(number: usize) -> String {
    format!("/team-{}/app-{number}", number % 100)
}

fn path(number: usize) -> String {
    format!("/v2/apps{}", id(number))
}

/// Posts each app with a request of its own, while a client of the event stream never reads.
async fn create(api: &Api, apps: usize, times: &mut Times) -> Result<(), String> {
    times.stage = "posting the apps";
    let mut stalled = Connection::open_as(
        &crate::secure::identity(),
        &api.0,
        tepui_harness::WAIT_TIMEOUT,
    )
    .map_err(|error| error.to_string())?;
    stalled.send("GET", "/v2/events", &[], b"");
    let start = Instant::now();
    let mut clients = JoinSet::new();
    for first in 0..CLIENTS {
        let api = api.clone();
        clients.spawn_boxed(async move {
            for number in (first..apps).step_by(CLIENTS) {
                let app = json!({
                    "id": id(number), "cmd": "exec sleep 600",
                    "cpus": 0.1, "mem": 32, "instances": INSTANCES,
                });
                api.send("POST", "/v2/apps", &app).await?;
            }
            Ok::<(), String>(())
        });
    }
    for result in clients.join_all().await {
        result?;
    }
    times.add("posted", start.elapsed());
    times.stage = "waiting until all instances run";
    api.until_deployed().await?;
    times.add("running", start.elapsed());
    Ok(())
}

async fn fail_over(
    cluster: &Simulated,
    instances: &mut Vec<Instance>,
    times: &mut Times,
) -> Result<(), String> {
    times.stage = "waiting for a new leader";
    let leader = take_leader(instances).await;
    let before = cluster.launches();
    let api = &instances[0].api;
    let path = path(0) + "?force=true";
    let start = leader.signal(Signal::SIGKILL)?;
    let one_more = json!({ "instances": INSTANCES + 1 });
    api.put_until_stored(&path, &one_more).await?;
    times.add("failover", start.elapsed());
    times.stage = "waiting for the new leader's first launch";
    cluster.wait_for_launches(before + 1).await;
    times.add("failover_launch", start.elapsed());
    // Scale back down. A new leader kills no task before it has reconciled, so once this deployment
    // finishes, the next round starts from a settled cluster.
    times.stage = "waiting for the reconciliation";
    let as_before = json!({ "instances": INSTANCES });
    api.send("PUT", &path, &as_before).await?;
    api.until_deployed().await
}
