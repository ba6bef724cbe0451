//! What a host runs besides tasks, if the app scheduler asks for it: the cluster network and a load
//! balancer.
//!
//! The leading master's heartbeats carry a [`HostAssignment`]. Until one arrives, nothing here does
//! anything. The details then come from the scheduler, which the agent polls. While the masters or
//! the scheduler are unreachable, the host keeps what it runs.

mod address;
mod balancer;
mod client;
mod companion;
mod follower;
mod internal_ports;
mod network;

pub use balancer::Options as BalancerOptions;
pub use companion::Companions;
pub use follower::Host;
pub use internal_ports::{Options as InternalPortOptions, follow_hosts, maintain_fence};
pub use network::{ClusterNetwork, Options as NetworkOptions, read_membership};
pub use tepui_network::host::Membership;

use balancer::Balancer;
use follower::Follower;
use std::sync::Arc;
use tepui_core::message::agent::ToAgent;
use tepui_core::model::HostAssignment;
use tepui_spawn::SpawnBoxed;
use tokio::sync::{Mutex, watch};
use tokio::task::JoinSet;

/// The latest assignment that a master has sent.
#[derive(Clone, Debug, Default)]
pub struct Assignments(watch::Sender<Option<Arc<HostAssignment>>>);

impl Assignments {
    /// Takes the assignment from a master's message, if it has one.
    pub fn note(&self, message: &ToAgent) {
        if let ToAgent::Alive { assignment, .. } = message
            && assignment.is_some()
            && *self.0.borrow() != *assignment
        {
            self.0.send_replace(assignment.clone());
        }
    }
}

/// The background tasks that follow the assignments. Dropping this value stops them, and leaves the
/// network and HAProxy running for the next agent process.
#[derive(Debug)]
pub struct HostServices {
    tasks: JoinSet<()>,
    network: ClusterNetwork,
    balancer: Arc<Mutex<Balancer>>,
}

impl HostServices {
    /// Spawns the background tasks.
    #[must_use]
    pub fn start(
        host: Host,
        assignments: &Assignments,
        network: ClusterNetwork,
        balancer: BalancerOptions,
    ) -> HostServices {
        let balancer = Balancer::new(balancer);
        let balancer_problem = balancer.problems();
        let balancer = Arc::new(Mutex::new(balancer));
        let mut tasks = JoinSet::new();
        tasks.spawn_boxed(balancer::follow(
            Arc::clone(&balancer),
            host.clone(),
            assignments.0.subscribe(),
        ));
        let follower = Follower::new(host, network.clone(), balancer_problem);
        tasks.spawn_boxed(follower.run(assignments.0.subscribe()));
        HostServices {
            tasks,
            network,
            balancer,
        }
    }

    /// For an agent that leaves the cluster: stops HAProxy, and removes the network unless
    /// containers are still attached.
    pub async fn stop(mut self) {
        self.tasks.shutdown().await;
        self.balancer.lock().await.stop().await;
        let network = self.network;
        blocking(move || network.maintain(false)).await;
    }
}

/// Runs `work` on the blocking pool.
async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    match tepui_spawn::spawn_blocking(work).await {
        Ok(result) => result,
        Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
        // The runtime is shutting down, and is about to drop this task.
        Err(_) => std::future::pending().await,
    }
}
