//! The parts of Nomad's nodes, allocations and jobs that the planner uses.

use serde::Deserialize;
use serde::de::IgnoredAny;
use std::collections::BTreeMap;

/// A value for which Nomad writes `null` if it is empty.
#[derive(Default, Deserialize)]
#[serde(from = "Option<T>", bound = "T: Deserialize<'de> + Default")]
pub(super) struct OrNull<T>(pub(super) T);

impl<T: Default> From<Option<T>> for OrNull<T> {
    fn from(value: Option<T>) -> OrNull<T> {
        OrNull(value.unwrap_or_default())
    }
}

impl<T> std::ops::Deref for OrNull<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0
    }
}

type Text = OrNull<String>;
type List<T> = OrNull<Vec<T>>;
type Map<T> = OrNull<BTreeMap<String, T>>;

/// A node, an allocation or a job: in full, or as an entry of a list.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct Object {
    #[serde(rename = "ID")]
    pub(super) id: Text,
    pub(super) name: Text,
    pub(super) namespace: Text,
    pub(super) status: Text,
    pub(super) node_pool: Text,
    // Fields of a node.
    pub(super) datacenter: Option<String>,
    pub(super) node_class: Text,
    pub(super) scheduling_eligibility: Text,
    pub(super) drain: bool,
    pub(super) node_max_allocs: u32,
    pub(super) attributes: Map<String>,
    pub(super) meta: Option<BTreeMap<String, String>>,
    pub(super) drivers: Map<Health>,
    pub(super) node_resources: Option<Box<Resources>>,
    pub(super) reserved_resources: OrNull<Box<Reserved>>,
    // Fields of an allocation.
    #[serde(rename = "NodeID")]
    pub(super) node_id: Text,
    #[serde(rename = "JobID")]
    pub(super) job_id: Text,
    pub(super) job_type: Text,
    pub(super) task_group: Text,
    pub(super) desired_status: Text,
    pub(super) next_allocation: Text,
    pub(super) client_status: Option<String>,
    pub(super) allocated_resources: Option<Allocated>,
    /// The job of an allocation, or the job inside a submission's envelope.
    pub(super) job: Option<Box<Object>>,
    // Fields of a job.
    pub(super) r#type: Text,
    pub(super) stop: OrNull<bool>,
    pub(super) periodic: Option<IgnoredAny>,
    pub(super) parameterized_job: Option<IgnoredAny>,
    pub(super) dispatched: bool,
    pub(super) datacenters: List<String>,
    pub(super) constraints: List<Rule>,
    pub(super) affinities: List<IgnoredAny>,
    pub(super) spreads: List<IgnoredAny>,
    pub(super) task_groups: Option<Vec<Group>>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct Health {
    pub(super) healthy: bool,
}

/// What a node has, or what a task was given.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct Resources {
    pub(super) cpu: Sizes,
    pub(super) memory: Sizes,
    pub(super) disk: Sizes,
    pub(super) devices: List<Device>,
    pub(super) networks: List<Network>,
    pub(super) min_dynamic_port: u16,
    pub(super) max_dynamic_port: u16,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct Reserved {
    pub(super) cpu: Sizes,
    pub(super) memory: Sizes,
    pub(super) disk: Sizes,
}

/// The fields of any Nomad object that has resource amounts. What Nomad calls MB are MiB.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct Sizes {
    #[serde(rename = "CpuShares", alias = "CPU")]
    pub(super) mhz: Option<u32>,
    #[serde(rename = "TotalCpuCores", alias = "Cores")]
    pub(super) cores: OrNull<u16>,
    pub(super) reserved_cores: List<u16>,
    #[serde(rename = "MemoryMB")]
    pub(super) memory: Option<u32>,
    #[serde(rename = "SecretsMB")]
    pub(super) secrets: OrNull<u32>,
    #[serde(rename = "DiskMB", alias = "SizeMB")]
    pub(super) disk: Option<u32>,
    pub(super) sticky: OrNull<bool>,
    pub(super) devices: List<Device>,
    pub(super) networks: List<Network>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct Device {
    pub(super) r#type: String,
    /// The device model. In a job, it has the form `type`, `vendor/type` or `vendor/type/model`.
    pub(super) name: String,
    pub(super) instances: List<Health>,
    #[serde(rename = "DeviceIDs")]
    pub(super) ids: List<IgnoredAny>,
    pub(super) count: Option<u16>,
    pub(super) constraints: List<IgnoredAny>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct Network {
    pub(super) dynamic_ports: List<IgnoredAny>,
    pub(super) reserved_ports: List<IgnoredAny>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct Allocated {
    pub(super) tasks: Map<Resources>,
    pub(super) task_lifecycles: Map<OrNull<Lifecycle>>,
    pub(super) shared: Sizes,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct Lifecycle {
    pub(super) hook: String,
    pub(super) sidecar: bool,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct Rule {
    pub(super) l_target: String,
    pub(super) operand: String,
    pub(super) r_target: String,
}

/// A task group of a job, or one of its tasks.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct Group {
    pub(super) name: Text,
    pub(super) count: Option<u32>,
    pub(super) scaling: OrNull<Scaling>,
    pub(super) services: List<Service>,
    /// The kind of a task. It starts with `connect-proxy` for a proxy of Consul's service mesh.
    pub(super) kind: Text,
    pub(super) constraints: List<Rule>,
    pub(super) affinities: List<IgnoredAny>,
    pub(super) spreads: List<IgnoredAny>,
    pub(super) ephemeral_disk: OrNull<Sizes>,
    pub(super) networks: List<Network>,
    pub(super) volumes: Map<Volume>,
    pub(super) tasks: List<Group>,
    pub(super) driver: String,
    pub(super) lifecycle: OrNull<Lifecycle>,
    pub(super) resources: OrNull<Sizes>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct Scaling {
    pub(super) min: Option<u32>,
}

/// A service of a Nomad job, or the `Connect` object inside a service. This one type is used to
/// parse both.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct Service {
    pub(super) connect: Option<Box<Service>>,
    pub(super) sidecar_service: Option<IgnoredAny>,
    pub(super) gateway: Option<IgnoredAny>,
    pub(super) sidecar_task: OrNull<Group>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct Volume {
    pub(super) r#type: String,
    pub(super) read_only: bool,
}
