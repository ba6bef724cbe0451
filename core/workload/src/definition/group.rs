//! Task groups: tasks that run together under the agent's built-in executor, and share that
//! executor's network and directories.

use super::{Network, Port, TaskSpec};
use crate::{Placement, messages};
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};
use tepui_core::frameworks::Room;
use tepui_core::ids::{ExecutorId, TaskId};
use tepui_core::model::{CommandInfo, ExecutorInfo, TaskInfo};
use tepui_core::resources::{Resource, ResourceKind, Resources, Scalar, Value};
use tepui_mesos_v1::protobuf;

/// The scalar resources of one task or executor.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskAmounts {
    /// The number of CPUs.
    pub cpus: Scalar,
    /// The amount of memory, in MiB.
    pub mem: Scalar,
    /// The disk space, in MiB.
    pub disk: Scalar,
    /// The number of GPUs. A task can only use whole GPUs.
    pub gpus: u32,
}

/// A directory in the executor's sandbox, or one of its persistent volumes, that a task mounts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SharedDirectory {
    /// The directory's name in the executor's sandbox. If no such directory exists, it is created.
    pub name: String,
    /// The path at which the task sees the shared directory.
    pub container_path: String,
    /// Whether the task can only read it.
    pub read_only: bool,
}

/// One task of a group.
#[derive(Clone, Debug, PartialEq)]
pub struct GroupMember {
    /// The task's id, which must be unique.
    pub task_id: TaskId,
    /// The task. Its network must be the group's network. Its ports must be those that follow the
    /// previous members' ports in the group's port list.
    pub spec: TaskSpec,
    /// The task's share of the placement's resources.
    pub amounts: TaskAmounts,
    /// The executor's directories that the task mounts.
    pub directories: Vec<SharedDirectory>,
}

/// Everything about a group of tasks except its placement.
#[derive(Clone, Debug, PartialEq)]
pub struct GroupSpec {
    /// The executor's id. The executor receives the ports, the persistent volumes, and the
    /// resources that the members do not use.
    pub executor_id: ExecutorId,
    /// The networks that all members share.
    pub network: Network,
    /// Whether resource limits apply to all members together, instead of to each member.
    pub shares_limits: bool,
    /// The tasks of the group; at least one.
    pub members: Vec<GroupMember>,
}

impl TaskAmounts {
    /// Converts the task's amounts to unreserved `Resources`, leaving out those that are zero.
    pub(crate) fn plain(self) -> Option<Resources> {
        let amounts = [
            ("cpus", self.cpus),
            ("mem", self.mem),
            ("disk", self.disk),
            ("gpus", Scalar::from_units(self.gpus)),
        ];
        let amounts = amounts.into_iter().filter(|(_, amount)| !amount.is_zero());
        let plain =
            |(name, amount)| Resource::new(ResourceKind::plain(name), Value::Scalar(amount));
        Resources::new(amounts.map(plain)).ok()
    }
}

impl GroupSpec {
    /// The executor and the tasks as they are sent to the master. If the placement is too small, a
    /// task is left without resources, and the master rejects the group.
    #[must_use]
    pub fn into_tasks(self, placement: &Placement) -> (Arc<ExecutorInfo>, Vec<Arc<TaskInfo>>) {
        let all_ports = self.members.iter().flat_map(|member| &member.spec.ports);
        let around = TaskSpec {
            network: self.network,
            ports: all_ports.cloned().collect(),
            ..TaskSpec::default()
        };
        let specs = self.members.iter().map(|member| &member.spec);
        let volume_options = messages::volume_options(specs, placement);
        let has_volumes = messages::has_volumes(placement);
        let mut resources = placement.resources.clone();
        let mut host_ports = placement.host_ports.iter().copied();
        let mut tasks = Vec::new();
        for mut member in self.members {
            // The volumes belong to the whole group, so every member gets their grace period.
            let spec = &mut member.spec;
            let has_image = spec.container.iter().any(|own| own.image.is_some());
            let default_grace = super::default_kill_grace(has_volumes, has_image);
            spec.kill_grace = spec.kill_grace.or(default_grace);
            let mut room = Room::new(&resources.filter(|item| item.kind.disk.is_none()));
            let mut own = placement.clone();
            let taken = member.amounts.plain().and_then(|plain| room.take(&plain));
            own.resources = taken.unwrap_or_default();
            resources = resources.checked_sub(&own.resources).unwrap_or_default();
            let count = Port::needed(&member.spec.ports).len();
            own.host_ports = host_ports.by_ref().take(count).collect();
            tasks.push(member.spec.into_adjusted(member.task_id, &own, |message| {
                messages::nest(message, &member.directories, self.shares_limits);
            }));
        }
        let message = messages::group_executor(
            &self.executor_id,
            &around,
            &resources,
            placement,
            volume_options,
        );
        let executor = ExecutorInfo {
            executor_id: self.executor_id,
            framework_id: placement.framework_id.clone(),
            command: CommandInfo::default(),
            resources,
            name: String::new(),
            data: Arc::default(),
            shutdown_grace: None,
            verbatim: protobuf::encode(&message).into(),
        };
        (Arc::new(executor), tasks)
    }
}
