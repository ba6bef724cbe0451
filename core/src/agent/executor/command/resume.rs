//! Resumes tasks whose executor exited together with its agent.

use super::{CommandExecutor, Phase, Task, Timer};
use crate::agent::KillRecord;
use crate::ids::TaskId;
use crate::model::{EndCause, TaskInfo, TaskState};
use crate::time::Now;
use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use serde::{Deserialize, Serialize};

/// A task that is resumed after an agent restart. It had not terminated when its executor stopped
/// together with the previous agent process.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ResumedTask {
    /// The task's description.
    pub info: Arc<TaskInfo>,
    /// The id of the first task of its group, if it has one.
    pub group: Option<TaskId>,
    /// Set if a kill of the task was requested.
    pub kill: Option<KillRecord>,
    /// The latest state of this task that the agent has received from the executor.
    pub reported: TaskState,
}

impl CommandExecutor {
    /// Resumes these tasks, which are already running. Call this before the first input. The driver
    /// then reports the process of each task, as it does after
    /// [`Effect::Start`](super::Effect::Start).
    pub fn resume(&mut self, now: Now, tasks: impl IntoIterator<Item = ResumedTask>) {
        let mut groups = BTreeMap::new();
        for resumed in tasks {
            let group = resumed.group.map(|first| {
                let number = groups.len() as u64 + 1;
                *groups.entry(first).or_insert(number)
            });
            let task_id = resumed.info.task_id.clone();
            let kill = resumed.kill.map(|kill| {
                let grace = kill.grace.or(resumed.info.kill_grace);
                now.mono + grace.unwrap_or(self.config.kill_grace)
            });
            if let Some(deadline) = kill {
                self.timers.set(Timer::Force(task_id.clone()), deadline);
            }
            let task = Task {
                info: Arc::clone(&resumed.info),
                phase: Phase::Starting,
                kill,
                group,
                last_update: None,
                watched: None,
                termination: None,
                end_cause: EndCause::Other,
                ends_with_group: false,
                reported: resumed.reported,
            };
            // List the task in the next subscription, so that the agent does not launch it again.
            self.driver.remember(&resumed.info);
            self.tasks.insert(task_id, Box::new(task));
            self.used = true;
        }
        self.groups = groups.len() as u64;
    }
}
