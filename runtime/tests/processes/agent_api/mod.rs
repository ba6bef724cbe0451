//! The HTTP API of a real agent. The test acts as its master.

mod executors;

use crate::support::cluster::Cluster;
use crate::support::fake_master::{Connection, FakeMaster};

/// An agent, its master, and the connection between them.
async fn start() -> (Cluster, FakeMaster, Connection) {
    let mut cluster = Cluster::new(0, None);
    let (mut master, address) = FakeMaster::start().await;
    let flags = [
        &format!("--master={address}"),
        "--resources=cpus:4;mem:1024;disk:1024;ports:[31000-32000]",
        "--attributes=rack:r1;zone:a",
        // Give executors more time to reconnect after the agent restarts. The default of 2 s can be
        // too short on a loaded host.
        "--executor_reregistration_timeout=15secs",
        "--logging_level=DEBUG",
    ];
    cluster.start_agent(0, &flags);
    let connection = master.registered().await;
    (cluster, master, connection)
}
