//! The handle that the agent uses, and the threads behind it.

use crate::host::Host;
use crate::probe::{self, Probes, TICK};
use crate::{CNI_NAME, Problem, flows};
use parking_lot::Mutex;
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};
use tepui_isolation::network::Children;
use tepui_network::{Subnet, Update, Zone};
use tracing::warn;

const REPAIR_INTERVAL: Duration = Duration::from_secs(1);
const INSPECTION_INTERVAL: Duration = Duration::from_secs(4);

/// What [`HostNetwork::start`] needs.
#[derive(Clone, Debug)]
pub struct Options {
    /// The directory for the private key and the leases of addresses. It is created on demand, and
    /// must survive a reboot.
    pub state_dir: PathBuf,
    /// The directories with CNI plugins.
    pub plugins_dirs: Vec<PathBuf>,
    /// The containers that already run on the network, with their zones.
    pub containers: BTreeMap<Ipv4Addr, Zone>,
}

/// The state of a host's network, for its [`tepui_network::HostReport`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Status {
    /// The subnet that the host's containers use.
    pub subnet: Option<Subnet>,
    /// The host's own address on the network, once it is configured.
    pub gateway: Option<Ipv4Addr>,
    /// Why no new container should be placed on this host.
    pub problem: Option<Problem>,
    /// The hosts that do not respond through the tunnel.
    pub unresponsive: BTreeSet<Subnet>,
    /// The hosts that respond only to small packets.
    pub drop_large_packets: BTreeSet<Subnet>,
}

/// Keeps the kernel in line with the network's view. Its threads probe the other hosts, and repair
/// what other programs remove. Dropping it stops them, and leaves the kernel as it is.
///
/// All calls must come from the network namespace in which it was started.
pub struct HostNetwork {
    shared: Arc<Shared>,
    state_dir: PathBuf,
    threads: Vec<JoinHandle<()>>,
}

struct Shared {
    /// Locked while programs run.
    host: Mutex<Host>,
    /// A copy of the host's status, which can be read without waiting for a program.
    status: Mutex<Status>,
    probes: Arc<Mutex<Probes>>,
    children: Arc<dyn Children>,
    is_stopping: AtomicBool,
}

impl HostNetwork {
    /// Changes nothing until the first [`Self::apply`]. Threads of its own also use `children`.
    ///
    /// # Errors
    /// If a thread cannot be started.
    pub fn start(options: Options, children: Arc<dyn Children>) -> Result<HostNetwork, Problem> {
        let state_dir = options.state_dir.clone();
        let probes = Arc::default();
        let host = Host::new(options, Arc::clone(&children), Arc::clone(&probes));
        let shared = Shared {
            status: Mutex::new(host.status()),
            host: Mutex::new(host),
            probes,
            children,
            is_stopping: AtomicBool::new(false),
        };
        let mut network = HostNetwork {
            shared: Arc::new(shared),
            state_dir,
            threads: Vec::new(),
        };
        network.spawn("network-probes", Shared::probe)?;
        network.spawn("network-repair", Shared::maintain)?;
        Ok(network)
    }

    fn spawn(&mut self, name: &str, work: fn(&Shared)) -> Result<(), Problem> {
        let shared = Arc::clone(&self.shared);
        let builder = thread::Builder::new().name(name.to_owned());
        let started = builder.spawn(move || work(&shared));
        let thread = started.map_err(|error| Problem::Thread(error.to_string()))?;
        self.threads.push(thread);
        Ok(())
    }

    /// The host's public WireGuard key, which is created on first use. Empty if that fails. With
    /// WireGuard, [`Status::problem`] then has the reason.
    #[must_use]
    pub fn public_key(&self) -> String {
        let mut host = self.shared.host.lock();
        match host.key() {
            Ok(key) => key.public.clone(),
            Err(_) => String::new(),
        }
    }

    /// Applies an update to the kernel. The first one must be a snapshot. A failure shows in
    /// [`Status::problem`], and is retried. A view without settings removes the network.
    pub fn apply(&self, update: &Update) {
        self.shared.change(|host| host.apply(update));
    }

    /// The CNI configuration list for a new container, as JSON.
    ///
    /// # Errors
    /// If the network is not set up on this host.
    pub fn cni_config(&self) -> Result<String, Problem> {
        let layout = self.shared.host.lock().usable_layout()?;
        let addresses = json!({
            "type": "host-local",
            "ranges": [[{"subnet": layout.own.to_string()}]],
            "routes": [{"dst": "0.0.0.0/0"}],
            "dataDir": self.state_dir.join("leases").to_string_lossy(),
        });
        // The nftables table masquerades. The plugin would also do so between containers.
        let config = json!({
            "cniVersion": "0.4.0",
            "name": CNI_NAME,
            "plugins": [
                {"type": "ptp", "ipMasq": false, "mtu": layout.settings.mtu, "ipam": addresses},
                {"type": "portmap", "capabilities": {"portMappings": true}},
            ],
        });
        Ok(config.to_string())
    }

    /// Lets a container connect as a member of `zone`. Call this after the CNI plugins have
    /// attached the container, and before it starts.
    ///
    /// # Errors
    /// If the rules cannot be changed. The container must then not start.
    pub fn add_container(&self, address: Ipv4Addr, zone: &Zone) -> Result<(), Problem> {
        self.shared.change(|host| host.add_container(address, zone))
    }

    /// Call this before the CNI plugins free the container's address.
    pub fn remove_container(&self, address: Ipv4Addr) {
        self.shared.change(|host| host.remove_container(address));
    }

    /// The current state. This does not wait for programs.
    #[must_use]
    pub fn status(&self) -> Status {
        let mut status = self.shared.status.lock().clone();
        let probes = self.shared.probes.lock();
        status.unresponsive = probes.schedule.unresponsive();
        status.drop_large_packets = probes.schedule.drop_large_packets();
        status
    }

    /// Removes the device, the routes and the rules. A later snapshot sets them up again.
    pub fn teardown(&self) {
        self.shared.change(Host::teardown);
    }
}

impl Shared {
    fn change<T>(&self, work: impl FnOnce(&mut Host) -> T) -> T {
        let mut host = self.host.lock();
        let result = work(&mut host);
        let status = host.status();
        let previous = std::mem::replace(&mut *self.status.lock(), status.clone());
        if status.problem != previous.problem
            && let Some(problem) = status.problem
        {
            warn!(%problem, "this host cannot use the cluster network");
        }
        result
    }

    fn is_running(&self) -> bool {
        !self.is_stopping.load(Ordering::Relaxed)
    }

    fn probe(&self) {
        while self.is_running() {
            probe::tick(&self.probes);
        }
    }

    fn maintain(&self) {
        let mut repaired_at = Instant::now();
        let mut inspected_at = Instant::now();
        while self.is_running() {
            self.change(Host::follow_probes);
            if inspected_at.elapsed() >= INSPECTION_INTERVAL {
                self.change(|host| {
                    host.adopt_layout();
                    host.inspect();
                });
                inspected_at = Instant::now();
            }
            if repaired_at.elapsed() >= REPAIR_INTERVAL {
                self.change(Host::repair);
                repaired_at = Instant::now();
            }
            // `conntrack` searches all of the host's connections, so it runs without the lock.
            let Some(translation) = self.change(Host::next_retired) else {
                thread::park_timeout(TICK);
                continue;
            };
            if let Err(problem) = flows::release(&*self.children, translation) {
                warn!(%problem, "UDP flows may stay with a stopped instance");
            }
        }
    }
}

impl Drop for HostNetwork {
    fn drop(&mut self) {
        self.shared.is_stopping.store(true, Ordering::Relaxed);
        for thread in self.threads.drain(..) {
            thread.thread().unpark();
            // A thread that has panicked has already printed why.
            let _ = thread.join();
        }
    }
}

impl fmt::Debug for HostNetwork {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("HostNetwork").field(&self.status()).finish()
    }
}
