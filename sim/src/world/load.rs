//! Writes an [initial state](crate::run::InitialState) to the simulated disks and hosts, before the
//! nodes on those hosts start.

use super::World;
use crate::disk::Disk;
use crate::node::NodeIndex;
use crate::run::{InitialAgent, InitialContainer};
use std::sync::Arc;
use tepui_core::agent::{Checkpoint, Write};
use tepui_core::executor::{Identity, Mode, ResumedTask};
use tepui_core::ids::{ContainerId, ExecutorId, FrameworkId, UpdateId};
use tepui_core::message::agent::AgentRun;
use tepui_core::model::{
    AgentInfo, CommandInfo, ExecutorInfo, Source, TaskInfo, TaskState, TaskStatus,
};
use tepui_core::resources::Resources;
use tepui_core_master::log;

impl World {
    pub(crate) fn load_master(
        &mut self,
        node: NodeIndex,
        snapshot: &log::Write,
        journal: &log::Write,
    ) {
        let Disk::Master(storage) = &mut self.nodes[node.slot()].disk else {
            unreachable!("masters have masters' disks");
        };
        storage.load(Disk::SNAPSHOT_LANE, snapshot.clone());
        storage.load(0, journal.clone());
    }

    fn load_write(&mut self, agent: NodeIndex, write: Write) {
        let Disk::Agent(storage) = &mut self.nodes[agent.slot()].disk else {
            unreachable!("agents have agents' disks");
        };
        storage.load(0, write);
    }

    pub(crate) fn load_agent(&mut self, node: NodeIndex, agent: &InitialAgent, nonce: u64) {
        let checkpoint = Checkpoint {
            agent_id: agent.info.id.clone(),
            info: Some(Arc::new(AgentInfo {
                id: None,
                ..agent.info.clone()
            })),
            run: AgentRun(1),
            nonce: Some(nonce),
            boot_id: self.nodes[node.slot()].host.boot_id(),
            kept: agent.kept.clone(),
            ..Checkpoint::default()
        };
        self.load_write(node, Write::Snapshot(Arc::new(checkpoint)));
    }

    /// Records a container in the agent's journal, and starts its executor and its processes.
    pub(crate) fn load_container(&mut self, agent: NodeIndex, container: &InitialContainer) {
        let framework = &container.framework;
        let framework_id = framework.id.clone().expect("it has subscribed before");
        let (first, _) = &container.tasks[0];
        let (executor, mode) = match &container.executor {
            Some(executor) if container.tasks.len() > 1 || first.command.is_some() => {
                (Arc::clone(executor), Mode::Groups)
            }
            Some(executor) => (Arc::clone(executor), Mode::Shared),
            None => (command_executor(&framework_id, first), Mode::Single),
        };
        let container_id = ContainerId::new(&format!("c{}", self.nodes.len()));
        let identity = Identity {
            framework_id: framework_id.clone(),
            executor_id: executor.executor_id.clone(),
            container_id: container_id.expect("a letter and a number are an id"),
        };
        let info = Arc::clone(framework);
        self.load_write(agent, Write::FrameworkSeen { framework_id, info });
        let launched = Write::ExecutorLaunched {
            executor,
            container_id: identity.container_id.clone(),
            command: mode == Mode::Single,
        };
        self.load_write(agent, launched);
        let mut resumed = Vec::new();
        for (info, healthy) in &container.tasks {
            let task = ResumedTask {
                info: Arc::clone(info),
                group: (mode == Mode::Groups).then(|| first.task_id.clone()),
                kill: None,
                reported: TaskState::Running,
            };
            self.load_task(agent, &identity, &task, *healthy);
            resumed.push(task);
        }
        let node = self.start_executor(agent, identity, mode);
        let now = self.nodes[node.slot()].clock.read(self.now);
        self.executor_mut(node).node.resume(now, resumed);
        for (info, _) in &container.tasks {
            self.start_process(node, info);
        }
    }

    /// Records a running task whose `TASK_RUNNING` update the scheduler has already acknowledged.
    fn load_task(
        &mut self,
        agent: NodeIndex,
        executor: &Identity,
        task: &ResumedTask,
        healthy: Option<bool>,
    ) {
        let framework_id = &executor.framework_id;
        let task_id = &task.info.task_id;
        let update_id = UpdateId::draw(&mut self.streams.workload);
        let status = TaskStatus {
            task_id: task_id.clone(),
            state: task.reported,
            source: Source::Executor,
            reason: None,
            message: String::new(),
            agent_id: Some(task.info.agent_id.clone()),
            executor_id: Some(executor.executor_id.clone()),
            timestamp: self.nodes[agent.slot()].clock.read(self.now).wall,
            update_id: Some(update_id),
            healthy,
            data: Arc::default(),
            unreachable_at: None,
            verbatim: Arc::default(),
            end_cause: None,
        };
        let writes = [
            Write::TaskLaunched {
                framework_id: framework_id.clone(),
                task: Arc::clone(&task.info),
                executor_id: executor.executor_id.clone(),
                group: task.group.clone(),
            },
            Write::UpdateReceived {
                framework_id: framework_id.clone(),
                status: Arc::new(status),
            },
            Write::UpdateAcknowledged {
                framework_id: framework_id.clone(),
                task_id: task_id.clone(),
                update_id,
            },
        ];
        for write in writes {
            self.load_write(agent, write);
        }
    }
}

fn command_executor(framework_id: &FrameworkId, task: &TaskInfo) -> Arc<ExecutorInfo> {
    let executor_id = ExecutorId::new(task.task_id.as_str());
    Arc::new(ExecutorInfo {
        executor_id: executor_id.expect("a task's id is as good as an executor's"),
        framework_id: framework_id.clone(),
        command: CommandInfo::default(),
        resources: Resources::default(),
        name: String::new(),
        data: Arc::default(),
        shutdown_grace: None,
        verbatim: Arc::default(),
    })
}
