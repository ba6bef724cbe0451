//! What an instance of a task group needs: its resources, and the nodes that it may use.

use super::objects::{Allocated, Group, Lifecycle, Network, Object, Rule};
use crate::selectors::{GPU, lists_any};
use std::collections::BTreeSet;
use tepui_core::placement::{Amounts, Dimension};

/// Nomad's defaults for a task's MHz, and for MiB of memory and of ephemeral disk.
const DEFAULTS: (u32, u32, u32) = (100, 300, 300);

/// The default MHz and MiB of a sidecar proxy of Consul's service mesh. A job can override them.
const PROXY: (u32, u32) = (250, 128);

/// The resources and constraints of one instance of a Nomad task group.
#[derive(Default)]
pub(super) struct Needs {
    pub(super) amounts: Amounts,
    /// The resources that are needed in each of three phases: before, during and after the main
    /// tasks.
    phases: [Amounts; 3],
    /// The required GPU model. Empty if any model is acceptable.
    pub(super) model: String,
    /// The constraints, in the planner's syntax.
    pub(super) constraints: BTreeSet<String>,
    pub(super) unmodelled: BTreeSet<String>,
    pub(super) is_pinned: bool,
}

impl Needs {
    /// The resources that are assigned to a Nomad allocation.
    pub(super) fn held(allocated: &Allocated) -> Needs {
        let mut needs = Needs::default();
        for (name, task) in allocated.tasks.iter() {
            let mut amounts = Amounts::default();
            amounts[Dimension::Memory] = task.memory.memory.unwrap_or(0).into();
            for device in task.devices.iter() {
                needs.add_device(&device.r#type, device.ids.len());
            }
            needs.add_ports(&task.networks);
            let cpu = (
                task.cpu.mhz.unwrap_or(0).into(),
                task.cpu.reserved_cores.len(),
            );
            let lifecycle = allocated.task_lifecycles.get(name).map(|one| &one.0);
            needs.add_task(amounts, cpu, lifecycle.unwrap_or(&Lifecycle::default()));
        }
        needs.with_shared(
            allocated.shared.disk.unwrap_or(0),
            &allocated.shared.networks,
        )
    }

    /// The resources that a task group of a Nomad job requests. Each CPU core that the group
    /// reserves counts as `core_mhz` MHz.
    pub(super) fn requested(job: &Object, group: &Group, core_mhz: i64) -> Needs {
        let mut needs = Needs::default();
        for task in group.tasks.iter() {
            let asked = &task.resources;
            let mut amounts = Amounts::default();
            let memory = asked.memory.unwrap_or(DEFAULTS.1);
            amounts[Dimension::Memory] = i64::from(memory) + i64::from(*asked.secrets);
            for device in asked.devices.iter() {
                let parts: Vec<&str> = device.name.splitn(3, '/').collect();
                let count = device.count.unwrap_or(1).into();
                needs.add_device(parts.get(1).unwrap_or(&parts[0]), count);
                if let [_, "gpu", model] = parts[..] {
                    model.clone_into(&mut needs.model);
                }
                needs.name_if(!device.constraints.is_empty(), "constraints on devices");
            }
            needs.add_ports(&asked.networks);
            let mhz = match *asked.cores {
                0 => asked.mhz.unwrap_or(DEFAULTS.0).into(),
                cores => i64::from(cores) * core_mhz,
            };
            needs.add_task(amounts, (mhz, usize::from(*asked.cores)), &task.lifecycle);
            let driver = format!("driver.{}:IS:healthy", task.driver);
            needs.constraints.insert(driver);
        }
        needs.add_proxies(group);
        needs.add_rules(job, group);
        let disk = group.ephemeral_disk.disk.unwrap_or(DEFAULTS.2);
        needs.with_shared(disk, &group.networks)
    }

    /// Adds the sidecar proxies that Nomad turns into tasks when a job is submitted. Proxies that
    /// are already among the tasks are not added again.
    fn add_proxies(&mut self, group: &Group) {
        let mut kinds = group.tasks.iter().map(|task| task.kind.as_str());
        if kinds.any(|kind| !kind.is_empty() && !kind.starts_with("connect-native")) {
            return;
        }
        let all = group.services.iter().filter_map(|one| one.connect.as_ref());
        for connect in all.filter(|one| one.sidecar_service.is_some() || one.gateway.is_some()) {
            let asked = &connect.sidecar_task.resources;
            let main = &mut self.phases[1];
            main[Dimension::Cpu] += i64::from(asked.mhz.unwrap_or(PROXY.0));
            main[Dimension::Memory] += i64::from(asked.memory.unwrap_or(PROXY.1));
            self.amounts[Dimension::Ports] += i64::from(connect.sidecar_service.is_some());
        }
    }

    fn name_if(&mut self, applies: bool, rule: &str) {
        self.unmodelled.extend(applies.then(|| rule.to_owned()));
    }

    fn add_task(&mut self, mut amounts: Amounts, (mhz, cores): (i64, usize), when: &Lifecycle) {
        // Reserved cores count for the whole lifetime of the allocation, because the tasks of a
        // later phase cannot reuse them.
        match cores {
            0 => amounts[Dimension::Cpu] = mhz,
            _ => self.amounts[Dimension::Cpu] += mhz,
        }
        self.name_if(cores > 0, "whole cores, which count as their MHz");
        let phases = match (when.hook.as_str(), when.sidecar) {
            ("prestart", false) => 0..1,
            ("prestart", true) => 0..2,
            ("poststop", _) => 2..3,
            _ => 1..2,
        };
        phases.for_each(|phase| self.phases[phase] += amounts);
    }

    fn add_device(&mut self, kind: &str, count: usize) {
        match kind {
            "gpu" => self.amounts[Dimension::Gpu] += count as i64 * GPU,
            other => self.name_if(true, &format!("devices of type {other}")),
        }
    }

    fn add_ports(&mut self, networks: &[Network]) {
        for network in networks {
            self.amounts[Dimension::Ports] += network.dynamic_ports.len() as i64;
            // Two instances on the same host cannot bind the same static port.
            if !network.reserved_ports.is_empty() {
                self.constraints.insert(super::ONE_PER_NODE.to_owned());
                self.name_if(true, "conflicts of static ports between task groups");
            }
        }
    }

    /// Adds the resources of the most demanding phase, and the disk and ports that all tasks of the
    /// group share.
    fn with_shared(mut self, disk: u32, networks: &[Network]) -> Needs {
        for resource in Dimension::ALL {
            let phases = self.phases.iter().map(|phase| phase[resource]);
            self.amounts[resource] += phases.max().unwrap_or(0);
        }
        self.amounts[Dimension::Disk] = disk.into();
        self.add_ports(networks);
        self
    }

    fn add_rules(&mut self, job: &Object, group: &Group) {
        let parts = || std::iter::once(group).chain(group.tasks.iter());
        let of_parts = parts().flat_map(|part| part.constraints.iter());
        for rule in job.constraints.iter().chain(of_parts) {
            match translated(rule) {
                Some(texts) => self.constraints.extend(texts),
                None => self.name_if(true, &format!("'{}' on {}", rule.operand, rule.l_target)),
            }
        }
        if !job.datacenters.is_empty() {
            let globs = job
                .datacenters
                .iter()
                .map(|glob| regex::escape(glob).replace("\\*", ".*"))
                .collect::<Vec<String>>()
                .join("|");
            self.constraints.insert(format!("datacenter:LIKE:{globs}"));
        }
        let pool = super::or_default(&job.node_pool);
        let pool = (pool != "all").then(|| format!("pool:LIKE:{}", regex::escape(pool)));
        self.constraints.extend(pool);
        let is_distinct = |rule: &Rule| rule.operand.starts_with("distinct_");
        let is_shared =
            job.task_groups.iter().flatten().count() > 1 && job.constraints.iter().any(is_distinct);
        self.name_if(is_shared, "distinct hosts or properties across task groups");
        let prefers = job.affinities.len() + job.spreads.len() > 0
            || parts().any(|part| part.affinities.len() + part.spreads.len() > 0);
        self.name_if(prefers, "affinity and spread, which are preferences");
        self.name_if(!group.volumes.is_empty(), "which nodes can mount a volume");
        self.name_if(*group.ephemeral_disk.sticky, "data on sticky disks");
        let mut volumes = group.volumes.values();
        self.is_pinned = volumes.any(|volume| volume.r#type != "csi" && !volume.read_only);
    }
}

/// Translates a Nomad constraint to the planner's syntax. `None` if it cannot be expressed.
fn translated(rule: &Rule) -> Option<Vec<String>> {
    let value = rule.r_target.as_str();
    if rule.operand == "distinct_hosts" {
        let is_off = ["0", "f", "F", "false", "False", "FALSE"].contains(&value);
        let unique = (!is_off).then(|| super::ONE_PER_NODE.to_owned());
        return Some(unique.into_iter().collect());
    }
    let field = match rule.l_target.strip_prefix("${")?.strip_suffix('}')? {
        "node.unique.name" => "hostname",
        "node.datacenter" => "datacenter",
        "node.class" => "class",
        "node.pool" => "pool",
        other if other.starts_with("attr.") => other,
        other => super::meta_name(other.strip_prefix("meta.")?).unwrap_or(other),
    };
    // The right-hand operand may also refer to an attribute.
    if value.contains("${") || field.contains(':') {
        return None;
    }
    let exact = regex::escape(value);
    Some(vec![match rule.operand.as_str() {
        "=" | "==" | "is" | "" => format!("{field}:LIKE:{exact}"),
        "!=" | "not" => format!("{field}:UNLIKE:{exact}"),
        "regexp" => format!("{field}:LIKE:.*({value}).*"),
        "is_set" => format!("{field}:LIKE:.*"),
        "is_not_set" => format!("{field}:UNLIKE:.*"),
        "distinct_property" if value.is_empty() => format!("{field}:MAX_PER:1"),
        "distinct_property" => format!("{field}:MAX_PER:{value}"),
        "set_contains_any" => lists_any(field, value),
        "set_contains" | "set_contains_all" => {
            return Some(value.split(',').map(|one| lists_any(field, one)).collect());
        }
        _ => return None,
    }])
}
