//! Kills or stops the leading instance, alone or together with the leading master, and waits until
//! another instance has stored a change.

use super::instance::{Instance, take_leader};
use super::{Plan, TIMEOUT, Times, real_cluster};
use nix::sys::signal::Signal;
use serde_json::json;
use std::time::Instant;

const INSTANCES: usize = 3;

/// The faults to measure. Each has the name of its result, the signal for the leading instance, and
/// whether the leading master receives the signal too.
const FAULTS: [(&str, Signal, bool); 4] = [
    ("kill", Signal::SIGKILL, false),
    ("stop", Signal::SIGSTOP, false),
    ("kill_host", Signal::SIGKILL, true),
    ("stop_host", Signal::SIGSTOP, true),
];

pub(crate) async fn measure(plan: Plan, times: &mut Times) -> Result<(), String> {
    let directory = tempfile::tempdir().map_err(|error| error.to_string())?;
    let mut cluster = real_cluster(directory.path(), 0).await?;
    let masters = cluster.masters().join(",");
    let mut instances = Vec::new();
    for (name, signal, with_master) in FAULTS {
        for round in 0..plan.rounds {
            times.stage = "starting instances";
            while instances.len() < INSTANCES {
                instances.push(Instance::start("service", &masters).await?);
            }
            times.stage = "waiting for a new leader";
            let leader = take_leader(&mut instances).await;
            let (master, _) = cluster.wait_for_leader(TIMEOUT).await?;
            let start = Instant::now();
            // Signal the master first, so that it cannot elect another instance in between.
            if with_master {
                let sent = cluster.signal(master, signal);
                sent.map_err(|error| error.to_string())?;
            }
            leader.signal(signal)?;
            let path = format!("/v2/apps/{}-{round}", name.replace('_', "-"));
            let app = json!({ "cmd": "true", "instances": 0 });
            instances[0].api.put_until_stored(&path, &app).await?;
            times.add(name, start.elapsed());
            if with_master {
                times.stage = "starting the master again";
                let restarted = cluster.kill(master).and_then(|_| cluster.restart(master));
                restarted.map_err(|error| error.to_string())?;
                cluster.wait_for_replicas(TIMEOUT).await?;
            }
        }
    }
    Ok(())
}
