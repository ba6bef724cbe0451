//! The information that service discovery stores about each task that the master reports.

use crate::catalog::{Port, ServicePort, Task};
use std::collections::BTreeMap;
use tepui_mesos::v1;
use tepui_workload::SERVICE_PORT_LABEL;

/// A task may have thousands of ports as resources. Only this many of them get DNS names.
const PORTS_MAX: usize = 128;

pub(super) struct Entry {
    /// The task. Its `host` is filled in from the agent later.
    pub task: Task,
    pub name: String,
    pub labels: BTreeMap<String, String>,
    pub service_ports: Vec<ServicePort>,
    pub is_running: bool,
}

fn labels(labels: Option<&v1::Labels>) -> BTreeMap<String, String> {
    let pair = |label: &v1::Label| Some((label.key.clone()?, label.value.clone()?));
    let all = labels.iter().flat_map(|labels| &labels.labels);
    all.filter_map(pair).collect()
}

impl Entry {
    pub fn new(task: &v1::Task) -> Option<Entry> {
        let discovery = task.discovery.as_deref();
        let name = discovery.and_then(|discovery| discovery.name.clone());
        let (ports, service_ports) = ports(task).into_iter().unzip();
        let mut entry = Entry {
            task: Task {
                id: task.task_id.as_ref()?.value.clone()?,
                agent_id: task.agent_id.as_ref()?.value.clone()?,
                is_healthy: task.health_check.is_none(),
                ports,
                ..Task::default()
            },
            name: name.or_else(|| task.name.clone())?,
            labels: labels(task.labels.as_ref()),
            is_running: task.state == Some(v1::TaskState::Running),
            service_ports,
        };
        task.statuses.iter().for_each(|status| entry.update(status));
        Some(entry)
    }

    /// Applies a status. Health and addresses stay unchanged if the status omits them.
    pub fn update(&mut self, status: &v1::TaskStatus) {
        self.task.is_healthy = status.healthy.unwrap_or(self.task.is_healthy);
        let containers = status.container_status.iter();
        let networks = containers.flat_map(|container| &container.network_infos);
        let addresses: Vec<_> = networks
            .flat_map(|network| &network.ip_addresses)
            .filter_map(|address| address.ip_address.as_ref()?.parse().ok())
            .collect();
        if !addresses.is_empty() {
            self.task.addresses = addresses;
        }
    }
}

/// Returns the ports that the task's discovery information lists. If it lists none, returns the
/// ports in the task's `ports` resource.
fn ports(task: &v1::Task) -> Vec<(Port, ServicePort)> {
    let resources = task.resources.iter();
    let ranges = resources
        .filter(|item| item.name.as_deref() == Some("ports"))
        .flat_map(|item| item.ranges.iter().flat_map(|ranges| &ranges.range))
        .filter_map(|range| Some(range.begin?..=range.end?));
    let lists = task.discovery.iter().flat_map(|discovery| &discovery.ports);
    let mut ports: Vec<(Port, ServicePort)> = Vec::new();
    for listed in lists.flat_map(|list| &list.ports).take(PORTS_MAX) {
        let Some(number) = listed.number.and_then(|number| u16::try_from(number).ok()) else {
            continue;
        };
        let protocol = listed.protocol.as_deref().unwrap_or_default();
        let mut port = Port::new(number, listed.name.as_deref(), protocol);
        port.is_in_container = !ranges.clone().any(|range| range.contains(&number.into()));
        let labels = labels(listed.labels.as_ref());
        let service_port = labels.get(SERVICE_PORT_LABEL);
        let service_port = ServicePort {
            number: service_port.and_then(|text| text.parse().ok()).unwrap_or(0),
            is_http: false,
        };
        match ports.last_mut() {
            // Merge the two entries of a port that has two protocols, because the port indexes in
            // labels count it once.
            Some((last, _)) if last.number == number && last.name == port.name => {
                last.is_tcp |= port.is_tcp;
                last.is_udp |= port.is_udp;
            }
            _ => ports.push((port, service_port)),
        }
    }
    if ports.is_empty() {
        let numbers = ranges
            .flatten()
            .take(PORTS_MAX)
            .filter_map(|number| u16::try_from(number).ok());
        ports.extend(numbers.map(|number| (Port::new(number, None, ""), ServicePort::default())));
    }
    ports
}
