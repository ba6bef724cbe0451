//! Resolves the hosts that flags refer to.

use super::missing;
use crate::cluster::Cluster;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use tepui_process::cli::Failure;
use tepui_what_if::Loss;

/// Machines that are drained or lost together.
#[derive(Clone, Debug, Default)]
pub struct Hosts {
    /// The name of the group, such as `web-7` or `rack=r1`.
    pub name: String,
    pub machines: Vec<usize>,
}

pub fn named(names: &[String], cluster: &Cluster) -> Result<Hosts, Failure> {
    let mut machines = Vec::new();
    for name in names {
        let (field, value) = name.split_once('=').unwrap_or(("host", name));
        let loss = Loss {
            field: field.into(),
            value: value.into(),
        };
        let found = loss.machines(&cluster.machines);
        machines.extend(found.map_err(|error| missing(error.to_string()))?);
    }
    machines.sort_unstable();
    machines.dedup();
    Ok(Hosts {
        name: names.join(", "),
        machines,
    })
}

/// Returns one group of hosts for each value of `field`, such as each rack. The groups with the
/// most tasks come first, because the preliminary answer is based on the first runs.
pub fn any(field: &str, cluster: &Cluster) -> Result<Vec<Hosts>, Failure> {
    let machines = &cluster.machines;
    tepui_what_if::values(machines, field).map_err(|error| missing(error.to_string()))?;
    let mut by_value: BTreeMap<&str, Vec<usize>> = BTreeMap::new();
    for (index, machine) in machines.iter().enumerate() {
        if let Some(value) = machine.value(field) {
            by_value.entry(value).or_default().push(index);
        }
    }
    let mut tasks = vec![0_usize; machines.len()];
    for task in cluster.export.frameworks.iter().flat_map(|one| &one.tasks) {
        if let Some(machine) = cluster.machine_of(&task.agent_id) {
            tasks[machine] += 1;
        }
    }
    let is_host = tepui_plan::cluster::is_host(field);
    let mut all: Vec<Hosts> = by_value
        .into_iter()
        .map(|(value, machines)| Hosts {
            name: if is_host {
                machines
                    .first()
                    .map_or(value, |one| &cluster.machines[*one].alias)
                    .into()
            } else {
                format!("{field}={value}")
            },
            machines,
        })
        .collect();
    all.sort_by_key(|hosts| Reverse(hosts.machines.iter().map(|one| tasks[*one]).sum::<usize>()));
    Ok(all)
}
