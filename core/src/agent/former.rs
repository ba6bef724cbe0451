//! The executors that were running when the agent stopped.
//!
//! The agent's own executors may be part of its process, in which case they exit with it while
//! their tasks keep running. A restarted agent recreates these executors, and they resume their
//! tasks.

use super::ContainerLaunch;
use super::node::{AgentNode, Stage};
use crate::executor::ResumedTask;
use crate::ids::ContainerId;
use alloc::sync::Arc;
use alloc::vec::Vec;

/// An executor that was running when the agent stopped.
#[derive(Clone, Debug, PartialEq)]
pub struct FormerExecutor {
    /// The launch request with which the executor's container was started.
    pub launch: ContainerLaunch,
    /// Its live tasks, in the order of their launch.
    pub tasks: Vec<ResumedTask>,
}

impl AgentNode {
    /// The executors that had live tasks when the agent stopped.
    #[must_use]
    pub fn former_executors(&self) -> Vec<FormerExecutor> {
        let executors = self.checkpoint.executors();
        let former = executors.filter_map(|(framework_id, executor_id, record)| {
            let live = self.live_tasks_of(framework_id, executor_id);
            let tasks: Vec<_> = live
                .iter()
                .filter_map(|task_id| {
                    let task = self.checkpoint.task(framework_id, task_id)?;
                    let launched = task.launched.as_ref()?;
                    Some(ResumedTask {
                        info: Arc::clone(&launched.info),
                        group: launched.group.clone(),
                        kill: task.kill,
                        reported: task.updates.latest(),
                    })
                })
                .collect();
            let infos: Vec<_> = tasks.iter().map(|task| Arc::clone(&task.info)).collect();
            let id = &record.container_id;
            let command = record.command;
            let launch = self.describe_launch(id, &record.info, command, &infos)?;
            (!tasks.is_empty()).then_some(FormerExecutor { launch, tasks })
        });
        former.collect()
    }

    /// Records that this container is still running after the agent's restart.
    ///
    /// # Panics
    /// If the agent has already received its first input.
    pub fn add_live_container(&mut self, container_id: ContainerId) {
        assert!(
            self.stage == Stage::Starting,
            "the agent has recovered already"
        );
        self.live_containers.push(container_id);
    }
}
