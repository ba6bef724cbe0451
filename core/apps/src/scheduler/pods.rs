//! Sends the kill of a pod's instance to its containers.

use super::Services;
use alloc::vec::Vec;
use tepui_core::message::scheduler::Call;

impl Services {
    /// In `calls[first..]`, replaces each kill of a pod instance by one kill for each of its
    /// containers. A single kill would also stop the whole group, but the grace periods of two
    /// containers would then add up.
    pub(super) fn kill_containers(&self, first: usize, calls: &mut Vec<Call>) {
        assert!(first <= calls.len(), "the kills must start within `calls`");
        for call in calls.split_off(first) {
            let task = match &call {
                Call::Kill { task_id, .. } => self.task(task_id),
                _ => None,
            };
            let Some(task) = task.filter(|task| !task.containers.is_empty()) else {
                calls.push(call);
                continue;
            };
            calls.extend(task.mesos_ids().into_iter().map(|task_id| Call::Kill {
                task_id,
                agent_id: Some(task.agent.id.clone()),
                // Do not override the grace period, because each container was given its own at
                // launch.
                grace: None,
            }));
        }
    }
}
