//! Kills or stops the leading instance, and waits until another one has stored a change.

use super::instance::{Instance, take_leader};
use super::{Plan, Times, real_cluster};
use nix::sys::signal::Signal;
use serde_json::json;

const INSTANCES: usize = 3;

pub async fn measure(plan: Plan, times: &mut Times) -> Result<(), String> {
    let folder = tempfile::tempdir().map_err(|error| error.to_string())?;
    let cluster = real_cluster(folder.path(), 0).await?;
    let masters = cluster.masters().join(",");
    let mut instances = Vec::new();
    for (name, signal) in [("kill", Signal::SIGKILL), ("stop", Signal::SIGSTOP)] {
        for round in 0..plan.rounds {
            times.stage = "starting instances";
            while instances.len() < INSTANCES {
                instances.push(Instance::start("service", &masters).await?);
            }
            times.stage = "waiting for a new leader";
            let leader = take_leader(&mut instances).await;
            let start = leader.signal(signal)?;
            let path = format!("/v2/apps/{name}-{round}");
            let app = json!({ "cmd": "true", "instances": 0 });
            instances[0].api.put_until_stored(&path, &app).await?;
            times.add(name, start.elapsed());
        }
    }
    Ok(())
}
