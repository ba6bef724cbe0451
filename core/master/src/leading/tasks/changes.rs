//! How tasks begin, change and end, and what follows for agents, frameworks and the allocator.

use super::super::Leading;
use super::super::notice::Notice;
use super::super::out::Out;
use super::statuses::role_of;
use super::task::Arrival;
use alloc::vec::Vec;
use tepui_core::allocator::arena::{AgentIndex, FrameworkIndex, TaskIndex};
use tepui_core::model::{Reason, TaskState};

impl Leading {
    /// Starts to track a task on an agent.
    pub(in super::super) fn add_task(
        &mut self,
        framework: FrameworkIndex,
        agent: AgentIndex,
        arrival: Arrival,
        out: &mut Out<'_>,
    ) -> TaskIndex {
        let notice = Notice::TaskState {
            framework_id: self.frameworks[framework].id.clone(),
            task_id: arrival.info.task_id.clone(),
            agent_id: self.agents[agent].id.clone(),
            from: None,
            to: arrival.state,
            reason: None,
        };
        let at = out.now.wall;
        let index = self.tasks.insert(framework, agent, arrival, at);
        let task = &self.tasks[index];
        if task.charged {
            self.allocation.add_to_mix(&task.info.resources);
        }
        self.frameworks.arrive(framework, agent);
        self.update_charge(index, out);
        out.notice(notice);
        index
    }

    /// Saves memory: makes a task's description share equal parts, such as the executor, with
    /// records that the leader already has.
    pub(in super::super) fn share_parts(&mut self, index: TaskIndex) {
        let task = &self.tasks[index];
        let Some(agent) = task.agent else { return };
        let agent = &self.agents[agent];
        let key = task.executor_id().map(|id| (task.framework, id.clone()));
        let executor = key.and_then(|key| agent.executors.get(&key));
        let executor = executor.map(|executor| &executor.info);
        self.tasks.share_parts(index, &agent.id, executor);
    }

    /// Changes a task's state. The caller has checked that the transition is legal.
    pub(in super::super) fn set_state(
        &mut self,
        index: TaskIndex,
        to: TaskState,
        reason: Option<Reason>,
        out: &mut Out<'_>,
    ) {
        let Some(from) = self.tasks.set_state(index, to, out.now.wall) else {
            return;
        };
        let task = &self.tasks[index];
        out.notice(Notice::TaskState {
            framework_id: self.frameworks[task.framework].id.clone(),
            task_id: task.info.task_id.clone(),
            agent_id: task.info.agent_id.clone(),
            from: Some(from),
            to,
            reason,
        });
        self.update_charge(index, out);
        if let Some(agent) = self.tasks[index].agent {
            self.resume_offers(agent);
        }
    }

    /// Stops counting the resources of tasks that were launched on a volume which their agent does
    /// not have, because the operation on that volume was lost. Otherwise the allocator would have
    /// the same volume twice: as free with one size, and as used with another.
    pub(in super::super) fn release_tasks_without_volumes(&mut self, agent: AgentIndex) {
        for index in self
            .tasks
            .on_agent(agent)
            .iter()
            .copied()
            .collect::<Vec<_>>()
        {
            let task = &self.tasks[index];
            if task.charged && self.agents[agent].lacks_volume_of(&task.info.resources) {
                self.release_task(index);
            }
        }
    }

    fn release_task(&mut self, index: TaskIndex) {
        let task = &self.tasks[index];
        let agent = task.agent.expect("only tasks on an agent are charged");
        let role = role_of(&task.info.resources, &self.frameworks[task.framework].info);
        let resources = task.info.resources.unallocated();
        self.allocation.take_from_mix(&resources);
        (self.allocation).recover(task.framework, agent, &role, resources, None);
        self.tasks.set_charged(index, false);
    }

    /// Makes the allocator count a task's resources as used or as free, depending on its state.
    pub(in super::super) fn update_charge(&mut self, index: TaskIndex, out: &mut Out<'_>) {
        let task = &self.tasks[index];
        if task.occupies() == task.charged {
            return;
        }
        if task.charged {
            return self.release_task(index);
        }
        let framework = task.framework;
        let info = &task.info;
        let agent = task.agent.expect("only tasks on an agent are charged");
        let role = role_of(&info.resources, &self.frameworks[framework].info);
        let resources = info.resources.unallocated();
        let allocation = &mut self.allocation;
        if allocation.charge(framework, agent, &role, &resources) {
            allocation.add_to_mix(&resources);
            self.tasks.set_charged(index, true);
        } else {
            out.ignored(alloc::format!(
                "task {} uses more than is left on {}: its resources are not accounted for",
                info.task_id,
                info.agent_id
            ));
        }
    }

    /// Removes a task from its agent, which is unreachable or being removed. The task must not use
    /// resources any more.
    pub(in super::super) fn detach_task(&mut self, index: TaskIndex) {
        let Some(agent) = self.tasks.detach(index) else {
            return;
        };
        self.frameworks.leave(self.tasks[index].framework, agent);
        let id = &self.agents[agent].id;
        if self.tasks.on_agent(agent).is_empty() && self.operator.is_deactivated(id) {
            self.operator.check_later(id);
        }
    }

    /// Puts a task back on its agent, which was unreachable.
    pub(in super::super) fn attach_task(
        &mut self,
        index: TaskIndex,
        agent: AgentIndex,
        out: &mut Out<'_>,
    ) {
        self.tasks.attach(index, agent);
        self.frameworks.arrive(self.tasks[index].framework, agent);
        self.update_charge(index, out);
    }

    /// Removes the record of a task that has ended, or whose unreachable agent is forgotten. The
    /// task is still kept for display.
    pub(in super::super) fn remove_task(&mut self, index: TaskIndex, out: &Out<'_>) {
        self.detach_task(index);
        self.claims.forget_task(index);
        self.tasks.remove(index, out.now.wall);
    }
}
