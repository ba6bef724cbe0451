//! Applies the journal's writes to the agent's persistent state.
//!
//! The live agent changes this state only by applying a [`Write`] that it passes to its driver at
//! the same time. Recovery applies the same writes, so it cannot arrive at another state.

use super::checkpoint::{
    Checkpoint, ExecutorRecord, FrameworkRecord, KillRecord, Launched, TaskRecord,
};
use super::updates::{Acknowledged, Verdict};
use super::write::Write;
use crate::ids::{FrameworkId, TaskId};
use alloc::sync::Arc;

impl Checkpoint {
    /// The state after these writes. The caller has already removed a torn record at the journal's
    /// end.
    #[must_use]
    pub fn replay(writes: &[Write]) -> Checkpoint {
        let mut checkpoint = Checkpoint::default();
        for write in writes {
            checkpoint.apply(write);
        }
        checkpoint
    }

    /// Applies one write. The kill, acknowledgement or end of an unknown task, executor or
    /// framework changes nothing.
    pub fn apply(&mut self, write: &Write) {
        match write {
            Write::Started {
                run,
                boot_id,
                nonce,
                info,
            } => {
                self.run = *run;
                self.boot_id.clone_from(boot_id);
                self.nonce = Some(*nonce);
                self.info = Some(Arc::clone(info));
                // Drop frameworks without executors and tasks. A crash between a framework's first
                // write and its first task leaves such a record.
                let used = |f: &FrameworkRecord| !f.executors.is_empty() || !f.tasks.is_empty();
                self.frameworks.retain(|_, framework| used(framework));
            }
            Write::Registered { agent_id, ballot } => {
                if self.agent_id.is_none() {
                    self.is_leaving = false;
                }
                self.agent_id = Some(agent_id.clone());
                self.former_id = None;
                self.ballot = self.ballot.max(*ballot);
            }
            Write::Retired => self.retire(),
            Write::Leaving(is_leaving) => self.is_leaving = *is_leaving,
            Write::Snapshot(snapshot) => *self = Checkpoint::clone(snapshot),
            Write::OperationSettled { report, kept } => {
                self.operations.insert(report.uuid, Arc::clone(report));
                self.kept = kept.clone();
            }
            Write::OfCluster {
                cluster,
                used_at,
                is_duplicate,
            } => {
                self.cluster = *cluster;
                self.used_at = *used_at;
                self.is_duplicate = *is_duplicate;
            }
            Write::OperationAcknowledged { uuid } => {
                self.operations.remove(uuid);
            }
            Write::ExecutorLaunched {
                executor,
                container_id,
                command,
            } => {
                let record = ExecutorRecord {
                    info: Arc::clone(executor),
                    container_id: container_id.clone(),
                    command: *command,
                    terminating: false,
                };
                self.framework_mut(&executor.framework_id)
                    .executors
                    .insert(executor.executor_id.clone(), record);
            }
            Write::FrameworkSeen { framework_id, info } => {
                self.framework_mut(framework_id).info = Some(Arc::clone(info));
            }
            Write::TaskLaunched { .. }
            | Write::KillRequested { .. }
            | Write::UpdateReceived { .. }
            | Write::UpdateAcknowledged { .. } => self.apply_to_task(write),
            Write::ExecutorTerminating { .. }
            | Write::ExecutorExited { .. }
            | Write::FrameworkTornDown { .. } => self.apply_to_framework(write),
        }
    }

    fn retire(&mut self) {
        *self = Checkpoint {
            run: self.run,
            kept: core::mem::take(&mut self.kept),
            used_at: self.used_at,
            is_duplicate: self.is_duplicate,
            former_id: self.agent_id.take().or(self.former_id.take()),
            is_leaving: self.is_leaving,
            ..Checkpoint::default()
        };
    }

    fn apply_to_task(&mut self, write: &Write) {
        match write {
            Write::TaskLaunched {
                framework_id,
                task,
                executor_id,
                group,
            } => {
                self.launches += 1;
                let launched = Launched {
                    info: Arc::clone(task),
                    executor_id: executor_id.clone(),
                    group: group.clone(),
                    order: self.launches,
                };
                let record = TaskRecord {
                    launched: Some(launched),
                    ..TaskRecord::default()
                };
                self.framework_mut(framework_id)
                    .tasks
                    .insert(task.task_id.clone(), record.into());
            }
            Write::KillRequested {
                framework_id,
                task_id,
                grace,
                preemption,
            } => {
                if let Some(task) = self.task_mut(framework_id, task_id) {
                    task.kill = Some(KillRecord { grace: *grace });
                    if preemption.is_some() {
                        task.preemption.clone_from(preemption);
                    }
                }
            }
            Write::UpdateReceived {
                framework_id,
                status,
            } => {
                let tasks = &mut self.framework_mut(framework_id).tasks;
                let task = tasks.entry(status.task_id.clone()).or_default();
                let verdict = task.updates.receive(status);
                assert_eq!(
                    verdict,
                    Verdict::New,
                    "the update was validated before it was written"
                );
            }
            Write::UpdateAcknowledged {
                framework_id,
                task_id,
                update_id,
            } => {
                let ended = self
                    .task_mut(framework_id, task_id)
                    .map(|task| task.updates.acknowledge(*update_id));
                if ended == Some(Acknowledged::Ended) {
                    self.framework_mut(framework_id).tasks.remove(task_id);
                    self.forget_idle(framework_id);
                }
            }
            _ => unreachable!("not about a task"),
        }
    }

    fn apply_to_framework(&mut self, write: &Write) {
        let (Write::ExecutorTerminating { framework_id, .. }
        | Write::ExecutorExited { framework_id, .. }
        | Write::FrameworkTornDown { framework_id }) = write
        else {
            unreachable!("not about a framework")
        };
        let Some(framework) = self.frameworks.get_mut(framework_id) else {
            return;
        };
        match write {
            Write::ExecutorTerminating { executor_id, .. } => {
                if let Some(executor) = framework.executors.get_mut(executor_id) {
                    executor.terminating = true;
                }
            }
            Write::ExecutorExited { executor_id, .. } => {
                framework.executors.remove(executor_id);
            }
            _ => {
                framework.torn_down = true;
                framework.tasks.clear();
            }
        }
        self.forget_idle(framework_id);
    }

    /// Removes a framework that has neither executors nor tasks left.
    fn forget_idle(&mut self, framework_id: &FrameworkId) {
        let idle = self
            .frameworks
            .get(framework_id)
            .is_some_and(|f| f.executors.is_empty() && f.tasks.is_empty());
        if idle {
            self.frameworks.remove(framework_id);
        }
    }

    fn framework_mut(&mut self, framework_id: &FrameworkId) -> &mut FrameworkRecord {
        self.frameworks.entry(framework_id.clone()).or_default()
    }

    fn task_mut(&mut self, framework: &FrameworkId, task: &TaskId) -> Option<&mut TaskRecord> {
        Some(self.frameworks.get_mut(framework)?.tasks.get_mut(task)?)
    }
}
