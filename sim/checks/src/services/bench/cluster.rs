//! The hosts of a test bench, and the processes on them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tepui_apps::{Access, CheckId, ProbeOutcome, Response};
use tepui_core::ids::{AgentId, FrameworkId, OfferId, TaskId};
use tepui_core::model::{Offer, TaskInfo, TaskState, Unavailability};
use tepui_core::resources::{Attributes, Resources, Role};

/// A duration that is longer than any experiment.
pub const NEVER: Duration = Duration::from_secs(1_000 * 86_400);
/// The HTTP status that a readiness check receives once the process is ready. Until then the status
/// is 200.
pub const READY: u16 = 204;

const RESOURCES: &str = "cpus:32;mem:8192;disk:1000;ports:[10000-10100,31000-31099]";

/// What the processes of a build do. Times count from the launch.
#[derive(Clone, Copy, Debug)]
pub struct Program {
    pub starts_after: Duration,
    pub healthy_after: Duration,
    pub ready_after: Duration,
    pub exits_after: Duration,
    pub exit: TaskState,
    /// The time from the kill signal until the process exits.
    pub stops_after: Duration,
}

impl Program {
    pub const GOOD: Program = Program {
        starts_after: Duration::ZERO,
        healthy_after: Duration::ZERO,
        ready_after: Duration::ZERO,
        exits_after: NEVER,
        exit: TaskState::Failed,
        stops_after: Duration::ZERO,
    };
    pub const SICK: Program = Program::healthy_after(NEVER);
    pub const STUCK: Program = Program::starts_after(NEVER);
    pub const CRASHING: Program = Program::exits_after(Duration::from_millis(300));

    pub const fn starts_after(starts_after: Duration) -> Program {
        Program {
            starts_after,
            ..Program::GOOD
        }
    }

    pub const fn healthy_after(healthy_after: Duration) -> Program {
        Program {
            healthy_after,
            ..Program::GOOD
        }
    }

    pub const fn exits_after(exits_after: Duration) -> Program {
        Program {
            exits_after,
            ..Program::GOOD
        }
    }

    pub const fn stops_after(stops_after: Duration) -> Program {
        Program {
            stops_after,
            ..Program::GOOD
        }
    }
}

pub fn response(status: u16) -> ProbeOutcome {
    ProbeOutcome::Response(Response {
        status,
        ..Response::default()
    })
}

pub struct Process {
    pub info: Arc<TaskInfo>,
    /// The resources of a pod's executor. The bench records them on each of the pod's containers.
    pub shared: Resources,
    pub program: Program,
    pub state: TaskState,
    pub launched_at: Duration,
    pub signalled_at: Option<Duration>,
    /// Check results that override the program's own. `None` drops the probe.
    pub answers: BTreeMap<CheckId, Option<ProbeOutcome>>,
}

impl Process {
    /// The time of the process's next state change, and the new state.
    pub fn next(&self) -> (Duration, TaskState) {
        let own = match self.state {
            TaskState::Running => (
                self.launched_at + self.program.exits_after,
                self.program.exit,
            ),
            _ => (
                self.launched_at + self.program.starts_after,
                TaskState::Running,
            ),
        };
        match self.signalled_at {
            Some(at) => own.min((at + self.program.stops_after, TaskState::Killed)),
            None => own,
        }
    }
}

#[derive(Clone)]
pub struct Host {
    pub agent_id: AgentId,
    pub name: String,
    pub rack: &'static str,
    /// The host's total resources, including reservations and volumes.
    pub total: Resources,
    /// If the host is disconnected, the state that the master reports for its tasks.
    pub away: Option<TaskState>,
    /// Whether the agent is active. The resources of a deactivated agent are not offered.
    pub is_active: bool,
    pub unavailability: Option<Unavailability>,
}

pub struct Cluster {
    pub framework_id: FrameworkId,
    pub hosts: Vec<Host>,
    pub processes: BTreeMap<TaskId, Process>,
    /// For each agent id that no longer belongs to a host, the state that the master reports for
    /// its tasks.
    pub retired: BTreeMap<AgentId, TaskState>,
    /// The named volumes that a job mounts, by full name, and how.
    pub jobs: BTreeMap<&'static str, Access>,
    /// Whether the master has a record of every task that mounts a volume of a connected agent.
    pub lists_all_mounts: bool,
    /// Whether `ACCEPT` calls are lost on their way.
    pub loses_accepts: bool,
    /// The framework's roles, and whether each wants offers.
    pub roles: BTreeMap<Role, bool>,
    /// The resources that a role has refused on a host, and until when.
    pub(super) filters: BTreeMap<(Role, usize), (Resources, Duration)>,
}

impl Cluster {
    pub(super) fn new() -> Cluster {
        let mut cluster = Cluster {
            framework_id: FrameworkId::new("framework").expect("it is an id"),
            hosts: Vec::new(),
            processes: BTreeMap::new(),
            retired: BTreeMap::new(),
            jobs: BTreeMap::new(),
            lists_all_mounts: true,
            loses_accepts: false,
            roles: BTreeMap::new(),
            filters: BTreeMap::new(),
        };
        for rack in ["a", "a", "b", "b"] {
            cluster.add_host(rack);
        }
        cluster
    }

    /// Adds a host, and returns its index.
    pub fn add_host(&mut self, rack: &'static str) -> usize {
        let index = self.hosts.len();
        self.hosts.push(Host {
            agent_id: AgentId::new(&format!("agent-{index}")).expect("it is an id"),
            name: format!("host-{index}"),
            rack,
            total: RESOURCES.parse().expect("they are resources"),
            away: None,
            is_active: true,
            unavailability: None,
        });
        index
    }

    /// Deactivates all other hosts, so that only this host's resources are offered.
    pub fn activate_only(&mut self, index: usize) {
        for (other, host) in self.hosts.iter_mut().enumerate() {
            host.is_active = other == index;
        }
    }

    pub fn activate_all(&mut self) {
        self.hosts.iter_mut().for_each(|host| host.is_active = true);
    }

    pub(super) fn subscribe(&mut self, role: &Role) {
        self.roles = BTreeMap::from([(role.clone(), true)]);
        self.filters.clear();
    }

    pub fn index_of(&self, agent_id: &AgentId) -> Option<usize> {
        self.hosts
            .iter()
            .position(|host| host.agent_id == *agent_id)
    }

    /// What the master reports for the tasks of an agent that is not registered.
    pub(super) fn absence(&self, agent_id: &AgentId) -> Option<TaskState> {
        match self.index_of(agent_id) {
            Some(index) => self.hosts[index].away,
            None => self.retired.get(agent_id).copied(),
        }
    }

    /// Whether any host has a volume of the reservation with this key.
    pub fn has_volume(&self, key: &str) -> bool {
        let items = self.hosts.iter().flat_map(|host| &host.total);
        let mut volumes = items.filter_map(|item| item.kind.volume());
        volumes.any(|volume| volume.id.starts_with(key))
    }

    /// The total reserved amount of the resource `name` on all hosts, in whole units.
    pub fn reserved(&self, name: &str) -> i64 {
        let each = self
            .hosts
            .iter()
            .map(|host| host.total.reserved().scalar(name));
        each.map(|amount| amount.milli() / 1000).sum()
    }

    /// The host's resources that no process uses. Fails if processes use more than the host has.
    pub(super) fn free(&self, index: usize) -> Result<Resources, String> {
        let host = &self.hosts[index];
        let mut free = host.total.clone();
        let mut executors: Vec<&Resources> = Vec::new();
        for process in self
            .processes
            .values()
            .filter(|one| one.info.agent_id == host.agent_id)
        {
            let lacks = |_| format!("{} lacks the resources of its tasks", host.name);
            free = free
                .checked_sub(&process.info.resources.unallocated())
                .map_err(lacks)?;
            if !executors.contains(&&process.shared) {
                free = free.checked_sub(&process.shared).map_err(lacks)?;
                executors.push(&process.shared);
            }
        }
        Ok(free)
    }

    /// The offers for the first role that can receive any. Each offer id consists of the host's
    /// index and the role.
    pub(super) fn offers(&mut self, now: Duration) -> Vec<Arc<Offer>> {
        self.filters.retain(|_, (_, until)| now < *until);
        let mut offers = Vec::new();
        for (role, _) in self.roles.iter().filter(|(_, wants)| **wants) {
            for (index, host) in self.hosts.iter().enumerate() {
                if host.away.is_some() || !host.is_active {
                    continue;
                }
                let free = self.free(index).unwrap_or_default().allocatable_to(role);
                let filter = self.filters.get(&(role.clone(), index));
                if filter.is_some_and(|(refused, _)| refused.contains(&free)) {
                    continue;
                }
                offers.push(Arc::new(Offer {
                    id: OfferId::new(&format!("{index}-{role}")).expect("it is an id"),
                    framework_id: self.framework_id.clone(),
                    agent_id: host.agent_id.clone(),
                    hostname: host.name.clone(),
                    port: 5051,
                    role: role.clone(),
                    resources: free.allocated_to(role),
                    attributes: Attributes::parse(&format!("rack:{}", host.rack)).expect("valid"),
                    domain: None,
                    executor_ids: Vec::new(),
                    unavailability: host.unavailability,
                }));
            }
            if !offers.is_empty() {
                break;
            }
        }
        offers
    }

    /// The next time at which a process changes its state, or an offer filter expires.
    pub(super) fn next_change(&self, now: Duration) -> Duration {
        let processes = self.processes.values().map(|process| process.next().0);
        let filters = self.filters.values().map(|(_, until)| *until);
        let future = processes.chain(filters).filter(|at| *at > now);
        future.min().unwrap_or(NEVER)
    }
}
