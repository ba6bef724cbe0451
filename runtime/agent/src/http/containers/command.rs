//! Runs a shell command in the container of a task, for the agent's own purposes.

use super::super::AgentHttp;
use super::call::Part;
use super::{Sender, launch, parent, permissions};
use crate::container::nested::Name;
use crate::container::session::{Listener, Output};
use crate::container::stop::Stop;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tepui_core::access::Launch;
use tepui_core::ids::TaskId;
use tepui_mesos::media::Refusal;
use tepui_mesos::v1;
use tepui_mesos::v1::agent::call::Type;
use tepui_process::access::Caller;

/// How much of the end of a command's standard error is kept for the message of a failure.
const ERRORS_BYTES_MAX: usize = 400;

/// Numbers the containers of these commands. None outlives the agent.
static NEXT: AtomicU64 = AtomicU64::new(0);

/// A command that its caller may run.
#[derive(Debug)]
pub(in super::super) struct TaskCommand {
    name: Name,
    command: v1::CommandInfo,
    needs: Arc<Launch>,
    /// The sandbox of the task.
    pub sandbox: PathBuf,
}

fn part(name: &Name, command: &v1::CommandInfo, needs: Arc<Launch>) -> Part {
    Part {
        name: name.clone(),
        command: Some(command.clone()),
        container: None,
        share: None,
        signal: None,
        launches: true,
        needs,
    }
}

impl TaskCommand {
    /// Finds the task, and requires the permissions that `tepui exec` needs for it.
    pub fn authorize(
        agent: &AgentHttp,
        caller: &Caller,
        task_id: &TaskId,
        script: String,
    ) -> Result<TaskCommand, Refusal> {
        let missing = || Refusal::bad(String::from("the task is not running"));
        let container = {
            let history = agent.history.lock();
            let found = (history.executors()).find(|one| one.tasks.contains_key(task_id));
            found.ok_or_else(missing)?.container_id.to_string()
        };
        let own = format!("backup-{}", NEXT.fetch_add(1, Ordering::Relaxed));
        let name = vec![container, own];
        let (sandbox, _) = parent(agent, &name[..1]).ok_or_else(missing)?;
        let command = v1::CommandInfo {
            value: Some(script),
            ..v1::CommandInfo::default()
        };
        let needs = permissions::needs_of(agent, &part(&name, &command, Arc::default()));
        let sender = Sender {
            caller: caller.clone(),
            executor: None,
        };
        let kind = Type::LaunchNestedContainerSession;
        sender.check(agent, kind, &name, Some(&needs))?;
        Ok(TaskCommand {
            name,
            command,
            needs: Arc::new(needs),
            sandbox,
        })
    }

    /// Runs the command until it exits, or until `abort` returns a reason to kill it. The future
    /// must not be dropped early, because it also removes the command's container.
    pub(crate) async fn run(
        self,
        agent: &AgentHttp,
        abort: impl Future<Output = String>,
    ) -> Result<(), String> {
        let name = self.name;
        let part = part(&name, &self.command, self.needs);
        let launched = launch(agent, &name, part, Some(Stop::default())).await;
        launched.map_err(|refusal| format!("the command did not start: {}", refusal.text))?;
        let result = tokio::select! {
            result = outcome(agent, &name) => result,
            why = abort => Err(format!("the command was killed: {why}")),
        };
        // These calls fail only if the task has ended, which removes the container too.
        let _ = agent.nested.kill(&name, 9);
        let _ = agent.nested.wait(&name).await;
        let nested = agent.nested.clone();
        let _ = super::aside(move || nested.remove(&name)).await;
        result
    }
}

async fn outcome(agent: &AgentHttp, name: &Name) -> Result<(), String> {
    let mut errors = Vec::new();
    if let Ok(session) = agent.nested.session(name)
        && let Some((mut pieces, _cut)) = session.listen(Listener::Owner)
    {
        session.end_input();
        while let Some((output, bytes)) = pieces.next().await {
            if matches!(output, Output::Stderr) {
                errors.extend_from_slice(&bytes);
                errors.drain(..errors.len().saturating_sub(ERRORS_BYTES_MAX));
            }
        }
    }
    let ended = agent.nested.wait(name).await;
    let errors = String::from_utf8_lossy(&errors);
    match (ended.ok().and_then(|ended| ended.status), errors.trim()) {
        (Some(0), _) => Ok(()),
        (Some(status), "") => Err(format!("the command exited with status {status}")),
        (Some(status), errors) => Err(format!("the command exited with status {status}: {errors}")),
        (None, _) => Err(String::from("the command ended with its task")),
    }
}
