//! This host's part of the cluster network: the kernel's setup, the name server, and the containers
//! that are attached.
//!
//! Nothing is stored besides the network's subnet and the containers' CNI records, which have each
//! address, group and segment. A new agent process leaves the kernel and the name server as they
//! are until it has a current view, so a restart disturbs no connection.

mod attach;
mod blocked;
mod membership;
mod name_server;

pub use membership::read_membership;

use super::companion::Companions;
use name_server::NameServer;
use parking_lot::{Condvar, Mutex};
use rustix::process::geteuid;
use std::collections::BTreeMap;
use std::fs;
use std::net::Ipv4Addr;
use std::os::unix::fs::DirBuilderExt;
use std::path::PathBuf;
use std::sync::Arc;
use tepui_host_network::HostNetwork;
use tepui_http::BlockedAddresses;
use tepui_isolation::network::{Children, Dns, Networks, host_dns};
use tepui_network::host::{Follower, Maintenance, Membership, Observation, Report};
use tepui_network::{Join, Update};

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
    join: Join,
}

#[derive(Debug)]
struct State {
    follower: Follower,
    kernel: Option<HostNetwork>,
    name_server: NameServer,
    /// The problem that was last logged.
    problem: Option<String>,
    /// What was last written for `tepui join`.
    membership: Membership,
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
            name_server.set_container(member.address, Some(&member.join));
        }
        membership::write(&Membership::Disabled, &options.companions.work_dir);
        let state = State {
            membership: Membership::Disabled,
            follower: Follower::default(),
            kernel: None,
            name_server,
            problem: None,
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
    pub(super) fn maintain(&self, is_enabled: bool) -> Report {
        let shared = &*self.0;
        let mut state = shared.state.lock();
        let has_containers = !shared.members.lock().is_empty();
        let is_marked = shared.options.state_dir.join(CONFIGURED).exists();
        match state
            .follower
            .maintain(is_enabled, has_containers, is_marked)
        {
            Some(Maintenance::Start) => {
                let result = shared.start_kernel(&mut state);
                state.follower.on_start(result);
            }
            Some(Maintenance::Remove) => shared.tear_down(&mut state),
            None => {}
        }
        shared.keep_name_server(&mut state);
        let observed = state.kernel.as_ref().map(|kernel| Observation {
            public_key: kernel.public_key(),
            status: kernel.status(),
            name_server_problem: state.name_server.problem(),
            leases: kernel.leases(),
        });
        // `HostNetwork` logs its own problems.
        let is_logged = (observed.as_ref()).is_some_and(|one| one.status.problem.is_some());
        let report = state.follower.report(observed);
        if report.problem != state.problem {
            match &report.problem {
                Some(_) if is_logged => {}
                Some(problem) => tracing::warn!("the cluster network has a problem: {problem}"),
                None => tracing::info!("the problem of the cluster network has ended"),
            }
            state.problem.clone_from(&report.problem);
        }
        if report.membership != state.membership {
            membership::write(&report.membership, &shared.options.companions.work_dir);
            state.membership = report.membership.clone();
        }
        shared.changed.notify_all();
        report
    }

    /// Applies an update from the scheduler.
    pub(super) fn apply(&self, update: &Update) {
        let shared = &*self.0;
        let mut state = shared.state.lock();
        if let Some(settings) = state.follower.on_update(update) {
            let options = &shared.options;
            blocked::set(&options.state_dir, &options.blocked, settings.subnet);
            let kernel = state.kernel.as_ref();
            kernel.expect("it was started").apply(update);
            state.name_server.apply(update);
            shared.keep_name_server(&mut state);
        }
        shared.changed.notify_all();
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
            containers.insert(member.address, member.join.endpoint());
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

    /// Removes what this agent has set up, in this process or a previous one.
    fn tear_down(&self, state: &mut State) {
        let marker = self.options.state_dir.join(CONFIGURED);
        if self.start_kernel(state).is_err() {
            return;
        }
        state.name_server.stop();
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
