//! This host's part of the cluster network: the kernel's setup, the name server, and the containers
//! that are attached.
//!
//! Nothing is stored besides the network's subnet and the containers' CNI records, which have each
//! address and group. A new agent process leaves the kernel and the name server as they are until
//! it has a current view, so a restart disturbs no connection.

mod attach;
mod blocked;
mod membership;
mod name_server;

pub use membership::Membership;

use super::companion::Companions;
use name_server::NameServer;
use parking_lot::{Condvar, Mutex};
use rustix::process::geteuid;
use std::collections::BTreeMap;
use std::fs;
use std::net::{IpAddr, Ipv4Addr};
use std::os::unix::fs::DirBuilderExt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Instant;
use tepui_host_network::{HostNetwork, Status};
use tepui_http::BlockedAddresses;
use tepui_isolation::network::{Children, Dns, Networks, host_dns};
use tepui_network::{Change, Settings, Update, Version, Zone};

/// A file in the state directory that exists while the kernel may have this agent's setup.
const CONFIGURED: &str = "configured";

const NEEDS_ROOT: &str = "the agent does not run as root, which the cluster network requires: run \
                          it as root";

/// How the agent runs the cluster network.
#[derive(Debug)]
pub struct Options {
    /// Starts the name server.
    pub companions: Companions,
    /// Starts the programs that configure the kernel.
    pub children: Arc<dyn Children>,
    /// Attaches containers.
    pub networks: Networks,
    /// The directory for the host's key and its containers' leases. It survives reboots.
    pub state_dir: PathBuf,
    /// The agent's run directory. The name server exits when it is deleted.
    pub run_dir: PathBuf,
    /// The settings from `--default_container_dns`, which replace the host's if they have servers.
    pub default_dns: Dns,
    /// Receives the network's addresses, from which the agent must not download for tasks.
    pub blocked: BlockedAddresses,
}

/// This host's part of the cluster network. All methods may block.
#[derive(Clone, Debug)]
pub struct ClusterNetwork(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    options: Options,
    /// Held while programs run. If both locks are needed, this one is taken first.
    state: Mutex<State>,
    /// Wakes the launches that wait for the network.
    changed: Condvar,
    /// The attached containers, by their IDs. The lock is separate, so that containers on other
    /// networks never wait for this one.
    members: Mutex<BTreeMap<String, Member>>,
    /// Why the latest poll has failed.
    poll_error: Mutex<Option<String>>,
}

#[derive(Clone, Debug)]
struct Member {
    address: Ipv4Addr,
    group: String,
}

#[derive(Debug)]
struct State {
    is_enabled: bool,
    kernel: Option<HostNetwork>,
    name_server: NameServer,
    /// The version of the latest update, and the settings in that version.
    version: Option<Version>,
    settings: Option<Settings>,
    /// Whether the kernel has received all updates up to `version`.
    is_current: bool,
    has_remote_hosts: bool,
    /// Why the host cannot run containers on the network.
    problem: Option<String>,
    /// What was last written for `tepui join`.
    membership: Membership,
    /// The number of containers for which CNI plugins are running.
    attaching: usize,
    /// When a launch last gave up waiting for the network.
    gave_up_at: Option<Instant>,
}

/// The network's part of a poll.
#[derive(Debug, Default)]
pub(super) struct NetworkReport {
    pub(super) applied: Option<Version>,
    pub(super) public_key: String,
    pub(super) problem: Option<String>,
    pub(super) kernel: Status,
    /// Whether some host of the network has an address other than loopback.
    pub(super) has_remote_hosts: bool,
}

impl ClusterNetwork {
    /// Finds the containers that previous agent processes have attached. Changes no device.
    #[must_use]
    pub fn recover(options: Options) -> ClusterNetwork {
        blocked::recover(&options.state_dir, &options.blocked);
        let members = attach::recover_members(&options.networks);
        let pid_file = options.run_dir.join(tepui_name_feed::ARGUMENT);
        let mut name_server = NameServer::new(options.companions.clone(), pid_file);
        for member in members.values() {
            name_server.set_group(member.address, Some(member.group.clone()));
        }
        Membership::Disabled.write(&options.companions.work_dir);
        let state = State {
            membership: Membership::Disabled,
            is_enabled: false,
            kernel: None,
            name_server,
            version: None,
            settings: None,
            is_current: false,
            has_remote_hosts: false,
            problem: None,
            attaching: 0,
            gave_up_at: None,
        };
        ClusterNetwork(Arc::new(Shared {
            options,
            state: Mutex::new(state),
            changed: Condvar::new(),
            members: Mutex::new(members),
            poll_error: Mutex::default(),
        }))
    }

    pub(super) fn set_poll_error(&self, error: Option<String>) {
        *self.0.poll_error.lock() = error;
    }

    /// Prepares the network if it is enabled, and otherwise removes it once no container uses it.
    /// Also restarts the name server if necessary. Call this regularly.
    pub(super) fn maintain(&self, is_enabled: bool) -> NetworkReport {
        let shared = &*self.0;
        let mut state = shared.state.lock();
        state.is_enabled = is_enabled;
        let mut problem = None;
        if is_enabled {
            problem = shared.start_kernel(&mut state).err();
        } else if state.attaching == 0 && shared.members.lock().is_empty() {
            shared.tear_down(&mut state);
        }
        shared.keep_name_server(&mut state);
        let mut report = NetworkReport {
            applied: state.version,
            has_remote_hosts: state.has_remote_hosts,
            ..NetworkReport::default()
        };
        if is_enabled && let Some(kernel) = &state.kernel {
            report.public_key = kernel.public_key();
            report.kernel = kernel.status();
            problem = report.kernel.problem.as_ref().map(ToString::to_string);
            problem = problem.or_else(|| state.name_server.problem());
            if state.settings.is_some() && !state.is_current {
                // The kernel has missed updates, so it needs a snapshot.
                report.applied = None;
            }
        }
        if problem != state.problem {
            match &problem {
                // `HostNetwork` logs its own problems.
                Some(_) if report.kernel.problem.is_some() => {}
                Some(problem) => tracing::warn!("the cluster network has a problem: {problem}"),
                None => tracing::info!("the problem of the cluster network has ended"),
            }
            state.problem.clone_from(&problem);
        }
        let membership = match &problem {
            _ if !is_enabled => Membership::Disabled,
            Some(problem) => Membership::Failed(problem.clone()),
            None if report.kernel.gateway.is_some() => Membership::Joined,
            None => Membership::Joining,
        };
        if membership != state.membership {
            membership.write(&shared.options.companions.work_dir);
            state.membership = membership;
        }
        report.problem = problem;
        shared.changed.notify_all();
        report
    }

    /// Applies an update from the scheduler.
    pub(super) fn apply(&self, update: &Update) {
        let shared = &*self.0;
        let mut state = shared.state.lock();
        state.note(update);
        let is_complete = update.is_snapshot || state.is_current;
        // An update without settings would remove the network at once, also from under running
        // containers. `maintain` removes it once they have ended.
        let is_usable = is_complete && state.is_enabled && state.settings.is_some();
        state.is_current = false;
        if is_usable && let Some(kernel) = &state.kernel {
            if let Some(settings) = state.settings {
                let options = &shared.options;
                blocked::set(&options.state_dir, &options.blocked, settings.subnet);
            }
            kernel.apply(update);
            state.name_server.apply(update);
            state.is_current = true;
            shared.keep_name_server(&mut state);
        }
        shared.changed.notify_all();
    }
}

impl State {
    fn note(&mut self, update: &Update) {
        if update.is_snapshot {
            self.settings = None;
            self.has_remote_hosts = false;
        }
        for change in &update.changes {
            match change {
                Change::Settings(settings) => self.settings = *settings,
                Change::Host(_, Some(host)) => {
                    let address = host.address.parse::<IpAddr>();
                    self.has_remote_hosts |= address.is_ok_and(|ip| !ip.is_loopback());
                }
                Change::Host(_, None) | Change::App(..) | Change::Instance(..) => {}
            }
        }
        self.version = Some(update.version);
    }
}

impl Shared {
    fn start_kernel(&self, state: &mut State) -> Result<(), String> {
        if state.kernel.is_some() {
            return Ok(());
        }
        if !geteuid().is_root() {
            return Err(String::from(NEEDS_ROOT));
        }
        let options = &self.options;
        let marker = options.state_dir.join(CONFIGURED);
        if !marker.exists() {
            let mut builder = fs::DirBuilder::new();
            builder.recursive(true).mode(0o700);
            let created = builder.create(&options.state_dir);
            let marked = created.and_then(|()| fs::write(&marker, ""));
            marked.map_err(|error| format!("cannot create {}: {error}", marker.display()))?;
        }
        let mut containers = BTreeMap::new();
        for member in self.members.lock().values() {
            containers.insert(member.address, Zone::of_group(&member.group));
        }
        let kernel_options = tepui_host_network::Options {
            state_dir: options.state_dir.clone(),
            plugins_dirs: options.networks.settings().plugins_dirs.clone(),
            containers,
        };
        let network = HostNetwork::start(kernel_options, Arc::clone(&options.children));
        state.kernel = Some(network.map_err(|problem| problem.to_string())?);
        Ok(())
    }

    /// Removes what this agent has set up, in this process or a previous one. Another agent of the
    /// same host may run a network too, which must stay.
    fn tear_down(&self, state: &mut State) {
        let marker = self.options.state_dir.join(CONFIGURED);
        if state.kernel.is_none() && (!marker.exists() || self.start_kernel(state).is_err()) {
            return;
        }
        state.name_server.stop();
        state.is_current = false;
        if let Some(kernel) = state.kernel.take() {
            kernel.teardown();
        }
        blocked::clear(&self.options.state_dir, &self.options.blocked);
        match fs::remove_file(&marker) {
            Ok(()) => tracing::info!("removed the cluster network from this host"),
            Err(error) => tracing::debug!("cannot remove {}: {error}", marker.display()),
        }
    }

    fn keep_name_server(&self, state: &mut State) {
        let Some(kernel) = &state.kernel else {
            return;
        };
        // There is no gateway before the first update, and so before the apps are known.
        if let Some(gateway) = kernel.status().gateway {
            let resolvers = self.outside_dns().nameservers;
            state.name_server.keep_running(gateway, &resolvers);
        }
    }

    /// How containers resolve names outside the cluster.
    fn outside_dns(&self) -> Dns {
        if self.options.default_dns.nameservers.is_empty() {
            host_dns()
        } else {
            self.options.default_dns.clone()
        }
    }
}
