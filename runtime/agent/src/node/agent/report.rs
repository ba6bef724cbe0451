//! Keeps the agent's reregistration message within the maximum frame size.

use std::sync::Arc;
use tepui_core::message::agent::ToMaster;
use tepui_core::model::{CommandInfo, TaskInfo};
use tepui_core::wire;
use tepui_process::net::framing::FRAME_BYTES_MAX;

/// How large the descriptions of all tasks may be. The rest of the frame is for their statuses.
const DESCRIPTIONS_BYTES_MAX: usize = FRAME_BYTES_MAX / 2;

/// Shortens the descriptions of large tasks if the message would not fit otherwise. The master
/// needs the removed fields only for display, but without the message it would consider the agent
/// and all its tasks lost.
pub(super) fn fitted(mut message: ToMaster) -> ToMaster {
    if let ToMaster::Reregister(report) = &mut message
        && wire::encoded_len(&**report) > DESCRIPTIONS_BYTES_MAX
    {
        let tasks = Arc::make_mut(report).tasks.iter_mut();
        let count = shorten(tasks.map(|task| &mut task.info), DESCRIPTIONS_BYTES_MAX);
        tracing::warn!(
            "the tasks of this agent are too large to report: the master lists {count} of them \
             without commands, labels and containers. Give tasks smaller labels and variables"
        );
    }
    message
}

/// Shortens each task description that is larger than an equal share of `bytes_max`. Returns how
/// many were shortened.
fn shorten<'a>(
    tasks: impl ExactSizeIterator<Item = &'a mut Arc<TaskInfo>>,
    bytes_max: usize,
) -> usize {
    let share = bytes_max / tasks.len().max(1);
    let mut count = 0;
    for task in tasks.filter(|task| wire::encoded_len(&***task) > share) {
        let task = Arc::make_mut(task);
        (task.data, task.verbatim, task.labels) = Default::default();
        if let Some(command) = &mut task.command {
            *command = CommandInfo {
                user: command.user.take(),
                ..CommandInfo::default()
            };
        }
        count += 1;
    }
    count
}

#[cfg(test)]
mod tests {
    use super::*;
    use tepui_core::ids::{AgentId, TaskId};
    use tepui_core::resources::Resources;

    #[test]
    fn only_large_tasks_are_shortened() {
        let task = |bytes: usize| {
            Arc::new(TaskInfo {
                task_id: TaskId::new("web.1").unwrap(),
                name: "web".into(),
                agent_id: AgentId::new("S1").unwrap(),
                resources: Resources::default(),
                executor: None,
                command: Some(CommandInfo::shell(&"x".repeat(bytes))),
                data: vec![0; bytes].into(),
                labels: Vec::new(),
                kill_grace: None,
                verbatim: vec![0; bytes].into(),
                mounts: Vec::new(),
            })
        };
        let mut tasks = [task(10), task(1_000)];
        assert_eq!(shorten(tasks.iter_mut(), 1_000), 1);
        assert_eq!(tasks[0], task(10));
        assert!(wire::encoded_len(&*tasks[1]) < 100 && tasks[1].name == "web");
    }
}
