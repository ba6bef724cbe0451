//! Measures scaling an app from 1 to 100 instances on an otherwise empty cluster.

use super::instance::Instance;
use super::{Plan, Simulated, Times, real_cluster};
use serde_json::{Value, json};
use std::time::Instant;

const AGENTS: usize = 4;
const INSTANCES: usize = 100;

pub(crate) async fn on_real_agents(plan: Plan, times: &mut Times) -> Result<(), String> {
    let directory = tempfile::tempdir().map_err(|error| error.to_string())?;
    let cluster = real_cluster(directory.path(), AGENTS).await?;
    rounds(&cluster.masters().join(","), plan, times).await
}

pub(crate) async fn on_simulated_agents(plan: Plan, times: &mut Times) -> Result<(), String> {
    let cluster = Simulated::start(AGENTS).await?;
    rounds(cluster.master.address(), plan, times).await
}

async fn rounds(masters: &str, plan: Plan, times: &mut Times) -> Result<(), String> {
    let instance = Instance::start("service", masters).await?;
    let api = &instance.api;
    let app = |count: usize| json!({ "cmd": "sleep 600", "cpus": 0.1, "instances": count });
    for _ in 0..plan.rounds {
        times.stage = "scaling to 1";
        api.send("PUT", "/v2/apps/web", &app(1)).await?;
        api.until_deployed().await?;
        times.stage = "scaling to 100";
        let start = Instant::now();
        api.send("PUT", "/v2/apps/web", &app(INSTANCES)).await?;
        let all_run = |list: &Value| list["apps"][0]["tasksRunning"] == INSTANCES;
        api.until("/v2/apps", all_run).await?;
        times.add("running", start.elapsed());
    }
    Ok(())
}
