//! Adds the container and address of a task to the status updates of its executor.

use crate::container::kind::nested_id;
use std::sync::Arc;
use tepui_core::ids::ContainerId;
use tepui_core::message::executor::Call;
use tepui_core::model::TaskStatus;
use tepui_mesos::convert::ids;
use tepui_mesos::protobuf;
use tepui_mesos::v1;
use tepui_network::JOIN_NAME;

/// The container and networks of an executor.
#[derive(Debug)]
pub(super) struct Place {
    /// The executor's container.
    pub(super) container_id: ContainerId,
    /// The pid of the executor's first process, if known.
    pub(super) pid: Option<u32>,
    /// Whether each task has its own container, nested in the executor's.
    pub(super) nests: bool,
    /// The networks of the executor and its tasks.
    pub(super) networks: Vec<v1::NetworkInfo>,
}

impl Place {
    /// Adds the task's container and address to the statuses in `call`. Schedulers need them, but
    /// executors do not send them. `original` is the Mesos message of an update, if the caller
    /// still has it.
    pub(super) fn told_in(&self, call: Call, original: Option<v1::TaskStatus>) -> Call {
        let told = |status: Arc<TaskStatus>| self.told_in_status(status, None);
        match call {
            Call::Update { status } => Call::Update {
                status: self.told_in_status(status, original),
            },
            Call::Subscribe {
                unacknowledged_tasks,
                unacknowledged_updates,
            } => Call::Subscribe {
                unacknowledged_tasks,
                unacknowledged_updates: unacknowledged_updates.into_iter().map(told).collect(),
            },
            call @ Call::Message { .. } => call,
        }
    }

    fn told_in_status(
        &self,
        mut status: Arc<TaskStatus>,
        original: Option<v1::TaskStatus>,
    ) -> Arc<TaskStatus> {
        let mut more = original.unwrap_or_else(|| described(&status));
        let mut container = more.container_status.take().unwrap_or_default();
        container
            .container_id
            .get_or_insert_with(|| self.container_of(&status));
        container.executor_pid = container.executor_pid.or(self.pid);
        // The scheduler routes an app's traffic to the reported address, so an executor on the
        // cluster network must not claim that of another container.
        let is_cluster = |network: &v1::NetworkInfo| network.name.as_deref() == Some(JOIN_NAME);
        if container.network_infos.is_empty() || self.networks.iter().any(is_cluster) {
            container.network_infos.clone_from(&self.networks);
        }
        more.container_status = Some(container);
        Arc::make_mut(&mut status).verbatim = protobuf::encode(&more).into();
        status
    }

    fn container_of(&self, status: &TaskStatus) -> v1::ContainerId {
        let own = ids::container_id_to_v1(&self.container_id);
        match self.nests {
            false => own,
            true => v1::ContainerId {
                value: Some(nested_id(&self.container_id, &status.task_id)),
                parent: Some(Box::new(own)),
            },
        }
    }
}

/// Decodes the original protobuf message that is stored in `status`. If that fails, returns a
/// message with only the required fields.
fn described(status: &TaskStatus) -> v1::TaskStatus {
    let written = protobuf::decode(&status.verbatim).ok();
    written.unwrap_or_else(|| v1::TaskStatus {
        task_id: Some(ids::task_id_to_v1(&status.task_id)),
        state: Some(v1::TaskState::Running),
        ..v1::TaskStatus::default()
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::container::networks::address;
    use tepui_mesos::convert::status;

    fn network(name: &str, last_byte: u8) -> Vec<v1::NetworkInfo> {
        vec![v1::NetworkInfo {
            name: Some(name.to_owned()),
            ip_addresses: vec![address([10, 60, 0, last_byte].into())],
            ..v1::NetworkInfo::default()
        }]
    }

    #[test]
    fn an_executor_cannot_choose_its_address_on_the_cluster_network() {
        for (name, expected) in [(JOIN_NAME, 2), ("bridge", 9)] {
            let place = Place {
                container_id: ContainerId::new("c").unwrap(),
                pid: None,
                nests: false,
                networks: network(name, 2),
            };
            let text = br#"{ "task_id": { "value": "t" }, "state": "TASK_RUNNING" }"#;
            let mut claimed: v1::TaskStatus = tepui_mesos::json::decode(text).unwrap();
            let container = claimed.container_status.get_or_insert_default();
            container.network_infos = network(name, 9);
            let status = Arc::new(status::to_core(&claimed).unwrap());
            let told = place.told_in_status(Arc::clone(&status), None);
            assert_eq!(told, place.told_in_status(status, Some(claimed)));
            let container = described(&told).container_status.unwrap();
            assert_eq!(container.network_infos, network(name, expected));
        }
    }
}
