//! Tells a failed task from a host that the leader cannot reach on the cluster network.
//!
//! A blocked UDP port, or a leader on a host without the network, makes all probes of a host fail.
//! Counting those failures would kill healthy tasks.

use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;
use tepui_apps::{PathId, RoutingAlert, RoutingAlertKind, Services, Task};
use tepui_core::ids::TaskId;
use tepui_core::model::TaskState;
use tokio::net::{TcpStream, UdpSocket};

/// The port that is used to test a route. Hosts refuse connections from the tunnel on all ports,
/// and this one is reserved for data that is to be discarded.
pub const DISCARD_PORT: u16 = 9;

/// It allows for one lost packet, and ends before the scheduler gives up on the probe's result.
const GATEWAY_TIMEOUT: Duration = Duration::from_secs(2);

/// The maximum number of tasks that are remembered for alerts.
const TASKS_MAX: usize = 10_000;

/// Whether the host with this gateway answers. A refused connection is an answer too.
pub async fn answers(gateway: SocketAddr) -> bool {
    match tokio::time::timeout(GATEWAY_TIMEOUT, TcpStream::connect(gateway)).await {
        Ok(Ok(_)) => true,
        Ok(Err(error)) => error.kind() == io::ErrorKind::ConnectionRefused,
        Err(_) => false,
    }
}

/// Whether this host's own firewall rejects this process's packets to `address`, as it does for
/// most users on the cluster network. For TCP that looks like a refusal by the task, but sending a
/// datagram fails with a distinct error.
pub async fn is_blocked_locally(address: &str) -> bool {
    let Ok(socket) = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).await else {
        return false;
    };
    let sent = socket.send_to(&[], (address, DISCARD_PORT)).await;
    sent.is_err_and(|error| error.kind() == io::ErrorKind::PermissionDenied)
}

/// The tasks whose latest probe did not count, because the leader cannot reach their host.
#[derive(Debug, Default)]
pub struct Unchecked(Mutex<BTreeSet<TaskId>>);

impl Unchecked {
    pub(super) fn add(&self, task_id: &TaskId) {
        let mut tasks = self.0.lock();
        if tasks.len() < TASKS_MAX {
            tasks.insert(task_id.clone());
        }
    }

    pub(super) fn remove(&self, task_id: &TaskId) {
        self.0.lock().remove(task_id);
    }

    pub(super) fn clear(&self) {
        self.0.lock().clear();
    }

    /// One alert for each app with such tasks. Also forgets the tasks that are no longer probed.
    pub fn alerts(&self, services: &Services) -> Vec<RoutingAlert> {
        let mut hosts: BTreeMap<&PathId, BTreeSet<&str>> = BTreeMap::new();
        self.0
            .lock()
            .retain(|task_id| match services.task(task_id) {
                Some(task) if depends_on_probes(task) => {
                    let own = hosts.entry(task.app_id()).or_default();
                    own.insert(&task.agent.hostname);
                    true
                }
                _ => false,
            });
        let alerts = hosts.into_iter().map(|(app, hosts)| RoutingAlert {
            kind: RoutingAlertKind::Network,
            app: Some(app.clone()),
            balancer: None,
            text: explain(&hosts),
            is_critical: false,
        });
        alerts.collect()
    }
}

fn depends_on_probes(task: &Task) -> bool {
    let mut checks = task.definition.app.health_checks.iter();
    let has_own_check = checks.any(|check| !check.protocol.is_by_agent());
    task.state() == TaskState::Running && (has_own_check || !task.passed_readiness_check)
}

fn explain(hosts: &BTreeSet<&str>) -> String {
    let first = hosts.first().copied().unwrap_or_default();
    let place = match hosts.len() {
        1 => format!("the host {first}"),
        count => format!("{count} hosts, such as {first},"),
    };
    format!(
        "The scheduler's health and readiness checks cannot reach {place} on the cluster network, \
         so their results are ignored. Check with `tepui network` that the scheduler's host is on \
         the network too, and that the scheduler runs as root or tepui. MESOS_HTTP health checks \
         avoid this, because they run on the task's host."
    )
}
