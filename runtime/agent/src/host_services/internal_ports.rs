//! Keeps the list of the cluster's hosts. They may connect to the containers' internal ports, and
//! the containers of a trial cluster may connect to them.
//!
//! Only an agent with such a port polls the leader for the list. A new port is closed to other
//! hosts until the list has arrived. While no master responds, the last list stays in effect.

use super::blocking;
use hyper::StatusCode;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tepui_host_network::Fence;
use tepui_http::cluster;
use tepui_isolation::network::{AddressRange, CLIENTS_MAX, Guard};
use tepui_process::disk::replaced;
use tepui_process::net::find::Masters;
use tokio::net::lookup_host;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep_until, timeout};

const PATH: &str = "/hosts/addresses";

/// The pause between two polls grows with the cluster, so that the leader gets at most 100 polls
/// per second.
const POLL_PAUSE_MIN: Duration = Duration::from_secs(2);
const POLL_PAUSE_PER_HOST: Duration = Duration::from_millis(10);

/// How often rules that another program has removed are restored.
const REPAIR_INTERVAL: Duration = Duration::from_secs(5);

/// How often the agent looks for dropped connections, until it has reported some.
const DROPS_INTERVAL: Duration = Duration::from_secs(15);

/// How often, and for how long at most, the name of a master or scheduler is resolved.
const RESOLVE_INTERVAL: Duration = Duration::from_secs(60);
const RESOLVE_TIMEOUT: Duration = Duration::from_secs(2);

/// The maximum number of names that are resolved.
const SERVERS_MAX: usize = 64;

/// What [`follow_hosts`] needs.
#[derive(Debug)]
pub struct Options {
    /// The firewall of the internal ports.
    pub guard: Arc<Guard>,
    /// The masters. The one that the agent uses is polled.
    pub masters: Masters,
    /// The clients that are admitted besides the cluster's hosts.
    pub further_clients: Vec<AddressRange>,
    /// Keeps the list for the next agent process, which may start while no master responds.
    pub file: PathBuf,
}

/// The leader's response.
#[derive(Debug, Deserialize)]
struct List {
    addresses: BTreeSet<IpAddr>,
    servers: Vec<String>,
    is_complete: bool,
    version: u64,
}

/// The hosts that are admitted.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct ClusterHosts {
    addresses: BTreeSet<IpAddr>,
    /// The addresses of each master and app scheduler, by its `host:port`.
    servers: BTreeMap<String, BTreeSet<IpAddr>>,
}

impl ClusterHosts {
    fn update(&mut self, list: List) {
        if list.is_complete || self.addresses.len() > CLIENTS_MAX {
            self.addresses.clear();
        }
        self.addresses.extend(list.addresses);
        let mut previous = std::mem::take(&mut self.servers);
        for server in list.servers.into_iter().take(SERVERS_MAX) {
            let addresses = previous.remove(&server).unwrap_or_default();
            self.servers.insert(server, addresses);
        }
    }

    /// A name that cannot be resolved keeps its addresses.
    async fn resolve(&mut self) {
        for (server, addresses) in &mut self.servers {
            if let Ok(Ok(found)) = timeout(RESOLVE_TIMEOUT, lookup_host(server.as_str())).await {
                *addresses = found.map(|address| address.ip()).collect();
            }
        }
    }

    fn clients(&self) -> BTreeSet<AddressRange> {
        let all = self.addresses.iter().chain(self.servers.values().flatten());
        let remote = all.filter(|address| !address.to_canonical().is_loopback());
        remote.map(|address| AddressRange::from(*address)).collect()
    }
}

/// Logs a problem once, however often it occurs in a row.
#[derive(Default)]
struct Complaint(Option<String>);

impl Complaint {
    fn set(&mut self, problem: Option<String>) {
        if let Some(text) = &problem
            && problem != self.0
        {
            tracing::warn!("{text}");
        }
        self.0 = problem;
    }
}

/// Admits the cluster's hosts to internal ports, until the future is dropped.
pub async fn follow_hosts(options: Options) {
    let has_new_port = Arc::new(Notify::new());
    let notify = Arc::clone(&has_new_port);
    options.guard.on_new_port(move || notify.notify_one());
    loop {
        if has_ports(&options).await {
            follow_while_needed(&options).await;
        }
        // The list would be out of date when the next port appears.
        let guard = Arc::clone(&options.guard);
        let file = options.file.clone();
        blocking(move || {
            // There may be no file, and without ports there are no rules to write.
            let _ = fs::remove_file(file);
            let _ = guard.admit(BTreeSet::new());
        })
        .await;
        has_new_port.notified().await;
    }
}

async fn has_ports(options: &Options) -> bool {
    let guard = Arc::clone(&options.guard);
    blocking(move || guard.has_ports()).await
}

async fn follow_while_needed(options: &Options) {
    let file = options.file.clone();
    let stored = blocking(move || fs::read(file).unwrap_or_default()).await;
    let mut hosts: ClusterHosts = serde_json::from_slice(&stored).unwrap_or_default();
    let mut version = None;
    let (mut of_poll, mut of_rules) = (Complaint::default(), Complaint::default());
    let [mut poll_at, mut resolve_at, mut repair_at] = [Instant::now(); 3];
    let mut drops_at = Some(Instant::now() + DROPS_INTERVAL);
    while has_ports(options).await {
        let previous = hosts.clone();
        if Instant::now() >= poll_at {
            let polled = poll(&options.masters, version).await;
            of_poll.set(polled.as_ref().err().map(|why| {
                format!("new hosts cannot connect to internal ports on this host yet: {why}")
            }));
            if let Ok(Some(list)) = polled {
                version = Some(list.version);
                hosts.update(list);
            }
            let count = hosts.addresses.len().min(CLIENTS_MAX) as u32;
            poll_at = Instant::now() + POLL_PAUSE_MIN.max(POLL_PAUSE_PER_HOST * count);
        }
        if Instant::now() >= resolve_at || hosts.servers != previous.servers {
            hosts.resolve().await;
            resolve_at = Instant::now() + RESOLVE_INTERVAL;
        }
        let has_changed = hosts != previous;
        if has_changed || Instant::now() >= repair_at {
            let mut clients = hosts.clients();
            let further = &options.further_clients;
            clients.retain(|host| !further.iter().any(|range| range.covers(*host)));
            clients.extend(further);
            let guard = Arc::clone(&options.guard);
            let admitted = blocking(move || guard.admit(clients)).await;
            of_rules.set(admitted.err().map(|error| error.to_string()));
            repair_at = Instant::now() + REPAIR_INTERVAL;
        }
        if has_changed {
            store(&hosts, options.file.clone()).await;
        }
        if drops_at.is_some_and(|at| Instant::now() >= at) {
            drops_at = match report_drops(options).await {
                true => None,
                false => Some(Instant::now() + DROPS_INTERVAL),
            };
        }
        sleep_until(poll_at.min(repair_at)).await;
    }
}

/// Logs the remedy if a connection was dropped, because its client only sees a timeout. Returns
/// whether one was.
async fn report_drops(options: &Options) -> bool {
    let guard = Arc::clone(&options.guard);
    let has_dropped = blocking(move || guard.has_dropped()).await;
    if has_dropped {
        tracing::warn!(
            "dropped a connection to a task's mapped port, which admits only the cluster's hosts. \
             If the client is yours, such as a load balancer, list it in --internal_port_clients. \
             To admit everyone, set `internal: false` in the port mapping. Further drops are not \
             logged"
        );
    }
    has_dropped
}

/// Lets a trial cluster's containers reach its hosts, and restores rules that were removed.
pub async fn maintain_fence(fence: Arc<Fence>, masters: Masters) {
    let mut complaint = Complaint::default();
    loop {
        // The list's `servers` are left out: at first, they include the original's scheduler.
        let (hosts, is_complete) = match timeout(REPAIR_INTERVAL, poll(&masters, None)).await {
            Ok(Ok(Some(list))) => (list.addresses, list.is_complete),
            _ => (BTreeSet::new(), false),
        };
        let fence = Arc::clone(&fence);
        let loaded = blocking(move || fence.load(&hosts, is_complete)).await;
        complaint.set(
            loaded
                .err()
                .map(|why| format!("no container can start: {why}")),
        );
        tokio::time::sleep(POLL_PAUSE_MIN).await;
    }
}

async fn store(hosts: &ClusterHosts, file: PathBuf) {
    let json = serde_json::to_vec(hosts).expect("plain data");
    if let Err(error) = blocking(move || replaced::write_public(&file, &json)).await {
        tracing::warn!(%error, "cannot store the list of the cluster's hosts");
    }
}

/// `None` if the list still has this version, or the agent has not looked for a master yet.
async fn poll(masters: &Masters, version: Option<u64>) -> Result<Option<List>, String> {
    let Some(master) = masters.called() else {
        return Ok(None);
    };
    let path = match version {
        Some(version) => format!("{PATH}?unless={version}"),
        None => String::from(PATH),
    };
    let answer = cluster::get(&master, &path).await;
    let answer = answer.map_err(|error| error.to_string())?;
    match answer.status {
        StatusCode::NO_CONTENT => Ok(None),
        StatusCode::OK => serde_json::from_slice(&answer.body)
            .map(Some)
            .map_err(|error| format!("{master} sent an invalid list of hosts: {error}")),
        status => Err(format!("{master} returned {status}: {}", answer.excerpt())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_complete_list_removes_hosts() {
        let list = |last: u8, is_complete| List {
            addresses: BTreeSet::from([[10, 0, 0, last].into(), [127, 0, 0, 1].into()]),
            servers: Vec::new(),
            is_complete,
            version: 0,
        };
        let mut hosts = ClusterHosts::default();
        hosts.update(list(1, true));
        hosts.update(list(2, false));
        assert_eq!(hosts.clients().len(), 2);
        hosts.update(list(2, true));
        assert_eq!(hosts.clients(), ["10.0.0.2".parse().unwrap()].into());
    }
}
