//! The programs that run in place of a scenario's commands. They only sleep and exit.

use std::sync::Arc;
use tepui_core::model::{CommandInfo, TaskInfo};
use tepui_sim::host::{STUBBORN_LABEL, script_of};

/// The environment variable of tasks that names the directory of the run.
pub(crate) const DIRECTORY: &str = "TEPUI_REAL";

/// The file in which tasks record their starts. It is in the run's directory, which the variable
/// `DIRECTORY` names.
pub(crate) const STARTS: &str = "starts";

/// The command that records the start of a task: its process id, its framework and its id.
pub(crate) fn record_start() -> String {
    format!("echo \"$$ $MESOS_FRAMEWORK_ID $MESOS_TASK_ID\" >> \"${DIRECTORY}/{STARTS}\"")
}

/// Returns a stand-in task that behaves as the simulator assumes that `task` does. Its command is
/// built from numbers only, and nothing that could name a program, a file or an image is copied
/// from `task`.
pub(crate) fn of(task: &TaskInfo) -> TaskInfo {
    let is_stubborn = task.labels.iter().any(|label| label.key == STUBBORN_LABEL);
    let trap = if is_stubborn { "trap '' TERM; " } else { "" };
    let script = script_of(task.command.as_ref());
    let command = format!("{trap}{}; {script}", record_start());
    TaskInfo {
        task_id: task.task_id.clone(),
        name: task.name.clone(),
        agent_id: task.agent_id.clone(),
        resources: task.resources.clone(),
        executor: None,
        command: Some(CommandInfo::shell(&command)),
        data: Arc::default(),
        labels: Vec::new(),
        kill_grace: task.kill_grace,
        verbatim: Arc::default(),
        mounts: Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tepui_core::ids::{AgentId, TaskId};
    use tepui_core::resources::Resources;

    #[test]
    fn only_the_time_and_the_status_of_a_command_are_kept() {
        for (given, run) in [
            ("/opt/mine/sleep 1.5 && false", "sleep 1.5; exit 1"),
            ("sleep 1; touch here", "sleep infinity"),
            ("$(touch here)/sleep 2", "sleep infinity"),
        ] {
            let task = of(&TaskInfo {
                task_id: TaskId::new("a").unwrap(),
                name: String::new(),
                agent_id: AgentId::new("S1").unwrap(),
                resources: Resources::default(),
                executor: None,
                command: Some(CommandInfo::shell(given)),
                data: Arc::default(),
                labels: Vec::new(),
                kill_grace: None,
                verbatim: Arc::from(*b"a container"),
                mounts: Vec::new(),
            });
            let expected = format!("{}; {run}", record_start());
            assert_eq!(task.command, Some(CommandInfo::shell(&expected)));
            assert!(task.verbatim.is_empty());
        }
    }
}
