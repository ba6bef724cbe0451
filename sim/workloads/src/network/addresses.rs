//! Gives the containers on the cluster network their addresses, as their agents do.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::Arc;
use tepui_apps::{Event, Task};
use tepui_core::ids::TaskId;
use tepui_core::model::TaskState;
use tepui_core::scheduler::replicated::Replicated;
use tepui_mesos_v1::{protobuf, v1};
use tepui_network::{JOIN_NAME, Join, Subnet};
use tepui_sim::replicated::{Context, Process};

/// The offsets of the containers' addresses in a host's subnet.
const FIRST: u32 = 2;
const LAST: u32 = 254;

/// The addresses of all instances on the cluster network.
#[derive(Clone, Debug, Default)]
pub struct Addresses {
    /// The launched instances on the network. An instance gets its address when it starts.
    instances: BTreeMap<TaskId, Option<Ipv4Addr>>,
    used: BTreeSet<Ipv4Addr>,
    /// The offset that was assigned last in each subnet.
    latest: BTreeMap<Subnet, u32>,
    /// Whether the lowest free address is assigned, instead of the next one.
    reuses_at_once: bool,
}

/// The part of a status that an agent adds for a container with this address.
fn status_details(task_id: &TaskId, address: Ipv4Addr) -> Arc<[u8]> {
    let network = v1::NetworkInfo {
        ip_addresses: vec![v1::network_info::IpAddress {
            ip_address: Some(address.to_string()),
            ..Default::default()
        }],
        ..Default::default()
    };
    let status = v1::TaskStatus {
        task_id: Some(v1::TaskId {
            value: Some(task_id.to_string()),
        }),
        state: Some(v1::TaskState::Running),
        container_status: Some(Box::new(v1::ContainerStatus {
            network_infos: vec![network],
            ..Default::default()
        })),
        ..Default::default()
    };
    protobuf::encode(&status).into()
}

/// How the launch of a single task joins the cluster network.
#[must_use]
pub fn join_of(process: &Process) -> Option<Join> {
    let task: v1::TaskInfo = protobuf::decode(&process.task.verbatim).ok()?;
    let mut networks = task.container?.network_infos.into_iter();
    let network = networks.find(|one| one.name.as_deref() == Some(JOIN_NAME))?;
    let labels = network.labels?.labels.into_iter();
    Join::from_labels(&labels.filter_map(|one| one.key.zip(one.value)).collect())
}

impl Addresses {
    /// With `reuses_at_once`, a container gets the lowest free address instead of the next one.
    #[must_use]
    pub fn new(reuses_at_once: bool) -> Addresses {
        Addresses {
            reuses_at_once,
            ..Addresses::default()
        }
    }

    /// Records a task whose processes have not started in this run. It keeps the address that it
    /// has in a snapshot.
    pub fn add(&mut self, task: &Task) {
        if task.definition.app.network.is_cluster() {
            let address = task.ip_addresses.first().and_then(|text| text.parse().ok());
            self.used.extend(address);
            self.instances.entry(task.id.clone()).or_insert(address);
        }
    }

    /// Records the task that `event` reports as launched.
    pub fn on_event(&mut self, event: &Event) {
        if let Event::Status { task, .. } = event
            && task.reported == TaskState::Staging
        {
            self.add(task);
        }
    }

    /// Whether the process belongs to an instance on the cluster network.
    #[must_use]
    pub fn is_on_network(&self, process: &Process) -> bool {
        let instance = Task::instance_of(&process.task.task_id);
        self.instances.contains_key(&instance)
    }

    /// The address of an instance, once it has started.
    #[must_use]
    pub fn of(&self, instance: &TaskId) -> Option<Ipv4Addr> {
        *self.instances.get(instance)?
    }

    /// Gives a starting process the address of its instance. `None` if it needs a new address, and
    /// its host has no `subnet` or no free address.
    pub fn assign<L: Replicated>(
        &mut self,
        cx: &mut Context<'_, L>,
        process: &Process,
        subnet: Option<Subnet>,
    ) -> Option<Ipv4Addr> {
        let task_id = &process.task.task_id;
        let instance = Task::instance_of(task_id);
        let address = match self.of(&instance) {
            Some(address) => address,
            None => self.take_free(subnet?)?,
        };
        self.instances.insert(instance, Some(address));
        cx.probe("network.address-assigned");
        cx.add_to_statuses(process, status_details(task_id, address));
        Some(address)
    }

    fn take_free(&mut self, subnet: Subnet) -> Option<Ipv4Addr> {
        let latest = self.latest.entry(subnet).or_insert(LAST);
        let mut offsets = (*latest + 1..=LAST).chain(FIRST..=*latest);
        let offset = offsets.find(|offset| !self.used.contains(&subnet.address(*offset)))?;
        if !self.reuses_at_once {
            *latest = offset;
        }
        self.used.insert(subnet.address(offset));
        Some(subnet.address(offset))
    }

    /// Frees an instance's address when its last process has ended.
    pub fn on_process_end<L: Replicated>(&mut self, cx: &Context<'_, L>, process: &Process) {
        let instance = Task::instance_of(&process.task.task_id);
        // The ids of a pod's containers begin with that of their instance, so they sort next.
        let next = cx.processes().range(instance.clone()..).next();
        if next.is_some_and(|(id, _)| Task::instance_of(id) == instance) {
            return;
        }
        if let Some(Some(address)) = self.instances.remove(&instance) {
            self.used.remove(&address);
        }
    }
}
