//! Hosts that poll only when the scheduler needs an answer from them. A run with thousands of hosts
//! would otherwise consist mostly of polls.

use super::addresses::Addresses;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tepui_apps::{Event, PathId, Request, RoutingRequest, Services};
use tepui_core::ids::AgentId;
use tepui_core::model::{HostRef, TaskState};
use tepui_core::scheduler::replicated::Replicated;
use tepui_core::time::Now;
use tepui_network::{HostEntry, HostReport, Poll, Settings, Subnet, Tunnel};
use tepui_sim::replicated::{Context, Process};

/// The token of the wake-up at which [`NetworkHosts::poll`] must be called.
pub const POLL_TOKEN: u64 = u64::MAX - 1;

/// How long hosts take to apply a change.
const APPLIED_AFTER: Duration = Duration::from_millis(50);

/// The app scheduler, or a wrapper around it.
pub trait AppScheduler: Replicated {
    /// The app scheduler, unless the wrapper currently has none.
    fn scheduler(&self) -> Option<&Services>;
    /// Converts a request of the app scheduler to a request of the wrapper.
    fn wrap(request: Request) -> Self::Request;
}

impl AppScheduler for Services {
    fn scheduler(&self) -> Option<&Services> {
        Some(self)
    }

    fn wrap(request: Request) -> Request {
        request
    }
}

#[derive(Clone, Debug)]
struct Host {
    identity: HostRef,
    entry: HostEntry,
    subnet: Subnet,
    problem: Option<String>,
}

/// The hosts of the cluster network, and the addresses of their containers. While the network is
/// disabled, this has no effect on a run.
#[derive(Clone, Debug, Default)]
pub struct NetworkHosts {
    settings: Option<Settings>,
    hosts: BTreeMap<AgentId, Host>,
    /// The latest agent of each node.
    agents: BTreeMap<String, AgentId>,
    addresses: Addresses,
    /// How many hosts the scheduler listed after its last change.
    listed: usize,
    is_poll_due: bool,
}

impl NetworkHosts {
    /// The request that enables the network with its default addresses.
    #[must_use]
    pub fn enabling() -> Request {
        let settings = Settings::new(Tunnel::Vxlan);
        Request::Routing(RoutingRequest::SetNetwork(Some(settings)))
    }

    /// The hosts and addresses in a snapshot's scheduler. The problem of a host lasts for the whole
    /// run.
    #[must_use]
    pub fn of(services: &Services, now: Now) -> NetworkHosts {
        let mut hosts = NetworkHosts::default();
        hosts.read(services, now);
        for view in services.apps(&PathId::root()) {
            for task in view.tasks.values() {
                hosts.addresses.add(task);
            }
        }
        hosts
    }

    fn read(&mut self, services: &Services, now: Now) {
        let view = services.network();
        self.settings = view.settings().copied();
        for member in services.network_hosts(now) {
            let host = Host {
                identity: member.host,
                entry: view.hosts()[&member.subnet].clone(),
                subnet: member.subnet,
                problem: member.problem,
            };
            self.hosts.insert(member.agent_id, host);
        }
    }

    fn read_leader<L: AppScheduler>(&mut self, cx: &Context<'_, L>) {
        if let Some((leader, now)) = cx.leader().and_then(L::scheduler).zip(cx.leader_now()) {
            self.read(leader, now);
        }
    }

    /// The host of an agent on the node `name`. A new host takes a free subnet, which the scheduler
    /// grants at its first poll. `None` if there is none.
    fn host(&mut self, name: &str, agent_id: &AgentId) -> Option<&Host> {
        let previous = self.agents.insert(name.into(), agent_id.clone());
        if !self.hosts.contains_key(agent_id) {
            let host = match previous.and_then(|id| self.hosts.remove(&id)) {
                Some(host) => host,
                None => self.new_host(name, agent_id)?,
            };
            self.hosts.insert(agent_id.clone(), host);
        }
        self.hosts.get(agent_id)
    }

    fn new_host(&self, name: &str, agent_id: &AgentId) -> Option<Host> {
        let used: BTreeSet<Subnet> = self.hosts.values().map(|host| host.subnet).collect();
        let mut subnets = self.settings?.host_subnets();
        let subnet = subnets.find(|subnet| !used.contains(subnet))?;
        Some(Host {
            identity: HostRef::Agent(agent_id.clone()),
            entry: HostEntry {
                hostname: name.into(),
                // Simulated nodes have no IP addresses, and any unique one serves.
                address: subnet.gateway().to_string(),
                public_key: String::new(),
            },
            subnet,
            problem: None,
        })
    }

    /// Makes all hosts poll soon. Call this for each new leader, and when all agents have started.
    pub fn plan_poll<L: AppScheduler>(&mut self, cx: &mut Context<'_, L>) {
        let leader = cx.leader().and_then(L::scheduler);
        let is_enabled = leader.is_some_and(|leader| leader.network().settings().is_some());
        if is_enabled && !self.is_poll_due {
            self.is_poll_due = true;
            cx.wake_after(APPLIED_AFTER, POLL_TOKEN);
        }
    }

    /// Lets each reachable host report that it has the current view.
    pub fn poll<L: AppScheduler>(&mut self, cx: &mut Context<'_, L>) {
        self.is_poll_due = false;
        let Some((leader, term)) = cx.leader().and_then(L::scheduler).zip(cx.term()) else {
            return;
        };
        self.read_leader(cx);
        let mut applied = None;
        for (agent_id, name) in cx.usable_agents() {
            let Some(host) = self.host(name, agent_id).cloned() else {
                continue;
            };
            applied = Some(leader.network_update(&host.identity, applied).version);
            let report = HostReport {
                agent_id: agent_id.clone(),
                hostname: host.entry.hostname,
                address: host.entry.address,
                public_key: host.entry.public_key,
                subnet: Some(host.subnet),
                problem: host.problem,
                unresponsive: BTreeSet::new(),
                drop_large_packets: BTreeSet::new(),
                balancer_problem: None,
            };
            let request = RoutingRequest::Poll {
                host: host.identity,
                poll: Poll { applied, report },
            };
            cx.request_in(term, L::wrap(Request::Routing(request)));
        }
    }

    /// Plans a poll if the scheduler waits for the hosts after `event`. Call this for each event.
    pub fn on_event<L: AppScheduler>(&mut self, cx: &mut Context<'_, L>, event: &Event) {
        self.addresses.on_event(event);
        let is_awaited = match event {
            Event::Status { task, .. } => {
                task.state() == TaskState::Killing && task.definition.app.network.is_cluster()
            }
            // Hosts join when the network is enabled, and again after they were forgotten.
            Event::NetworkChanged => {
                let leader = cx.leader().and_then(L::scheduler);
                let listed = leader.map_or(0, |leader| leader.network().hosts().len());
                let before = std::mem::replace(&mut self.listed, listed);
                listed == 0 || listed < before
            }
            _ => false,
        };
        if is_awaited {
            self.plan_poll(cx);
        }
    }

    /// Gives a process on the network its address. Returns whether the process can run.
    pub fn on_process_start<L: AppScheduler>(
        &mut self,
        cx: &mut Context<'_, L>,
        process: &Process,
    ) -> bool {
        if !self.addresses.is_on_network(process) {
            return true;
        }
        let agent_id = &process.task.agent_id;
        if !self.hosts.contains_key(agent_id) {
            self.read_leader(cx);
            self.plan_poll(cx);
        }
        let subnet = match self.host(&process.hostname, agent_id) {
            Some(host) if host.problem.is_none() => Some(host.subnet),
            _ => None,
        };
        self.addresses.assign(cx, process, subnet).is_some()
    }

    /// Frees an instance's address when its last process has ended.
    pub fn on_process_end<L: Replicated>(&mut self, cx: &Context<'_, L>, process: &Process) {
        self.addresses.on_process_end(cx, process);
    }
}
