//! The handle that the agent uses, and the threads behind it.

use crate::kernel::Kernel;
use crate::probe::{self, Probes};
use crate::{CNI_NAME, Problem, flows, monotonic_now};
use parking_lot::Mutex;
use serde_json::json;
use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::{fmt, fs};
use tepui_isolation::network::Children;
use tepui_network::host::{Setup, Status, TICK};
use tepui_network::{Endpoint, Update};
use tracing::{info, warn};

/// What [`HostNetwork::start`] needs.
#[derive(Clone, Debug)]
pub struct Options {
    /// The directory for the private key and the leases of addresses. It is created on demand, and
    /// must survive a reboot.
    pub state_dir: PathBuf,
    /// The directories with CNI plugins.
    pub plugins_dirs: Vec<PathBuf>,
    /// The containers that already run on the network.
    pub containers: BTreeMap<Ipv4Addr, Endpoint>,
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

struct Host {
    setup: Setup,
    kernel: Kernel,
}

impl Host {
    fn execute_all(&mut self) {
        while let Some(operation) = self.setup.next_operation(monotonic_now()) {
            self.setup.complete(self.kernel.execute(operation));
        }
    }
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
        let host = Host {
            setup: Setup::new(monotonic_now(), options.containers),
            kernel: Kernel::new(
                options.state_dir,
                options.plugins_dirs,
                Arc::clone(&children),
                Arc::clone(&probes),
            ),
        };
        let shared = Shared {
            status: Mutex::new(host.setup.status()),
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
        match host.kernel.key() {
            Ok(key) => key.public.clone(),
            Err(_) => String::new(),
        }
    }

    /// Applies an update to the kernel. The first one must be a snapshot. A failure shows in
    /// [`Status::problem`], and is retried. A view without settings removes the network.
    pub fn apply(&self, update: &Update) {
        self.shared.change(|setup| setup.apply(update));
    }

    /// How many addresses of the host's subnet are leased to containers.
    #[must_use]
    pub fn leases(&self) -> usize {
        let Ok(layout) = self.shared.host.lock().setup.usable_layout() else {
            return 0;
        };
        // The plugin `host-local` names one file after each leased address.
        let files = fs::read_dir(self.state_dir.join("leases").join(CNI_NAME));
        let names = files
            .into_iter()
            .flatten()
            .flatten()
            .map(|file| file.file_name());
        let addresses = names.filter_map(|name| name.to_str()?.parse::<Ipv4Addr>().ok());
        addresses.filter(|one| layout.own.contains(*one)).count()
    }

    /// The CNI configuration list for a new container, as JSON.
    ///
    /// # Errors
    /// If the network is not set up on this host.
    pub fn cni_config(&self) -> Result<String, Problem> {
        let layout = self.shared.host.lock().setup.usable_layout()?;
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

    /// Lets a container connect from this endpoint. Call this after the CNI plugins have
    /// attached the container, and before it starts.
    ///
    /// # Errors
    /// If the rules cannot be changed. The container must then not start.
    pub fn add_container(&self, address: Ipv4Addr, endpoint: Endpoint) -> Result<(), Problem> {
        self.shared.change_host(|host| {
            host.setup.add_container(address, endpoint);
            host.execute_all();
            host.setup.confirm_container(address)
        })
    }

    /// Call this before the CNI plugins free the container's address.
    pub fn remove_container(&self, address: Ipv4Addr) {
        self.shared.change(|setup| setup.remove_container(address));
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
        self.shared.change(Setup::tear_down);
    }
}

impl Shared {
    /// Passes an input to the machine, and executes the operations that it causes.
    fn change<T>(&self, input: impl FnOnce(&mut Setup) -> T) -> T {
        self.change_host(|host| input(&mut host.setup))
    }

    fn change_host<T>(&self, work: impl FnOnce(&mut Host) -> T) -> T {
        let mut host = self.host.lock();
        let result = work(&mut host);
        host.execute_all();
        let status = host.setup.status();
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

    fn follow_probes(&self, setup: &mut Setup) {
        let avoided = self.probes.lock().schedule.avoided();
        for host in avoided.symmetric_difference(setup.avoided()) {
            let responds = !avoided.contains(host);
            info!(subnet = %host, responds, "a host's state on the cluster network has changed");
        }
        setup.avoid(avoided);
    }

    fn maintain(&self) {
        while self.is_running() {
            self.change(|setup| self.follow_probes(setup));
            self.change(|setup| {
                if monotonic_now() >= setup.deadline() {
                    setup.tick(monotonic_now());
                }
            });
            // `conntrack` searches all of the host's connections, so it runs without the lock.
            let Some(translation) = self.change(Setup::next_retired) else {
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
