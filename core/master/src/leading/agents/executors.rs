//! Executors on agents: their records, and messages between them and schedulers.

use super::super::Leading;
use super::super::out::Out;
use super::super::tasks::role_of;
use super::agent::Executor;
use alloc::string::String;
use alloc::sync::Arc;
use tepui_core::allocator::arena::{AgentIndex, FrameworkIndex, TaskIndex};
use tepui_core::ids::{AgentId, ExecutorId, FrameworkId};
use tepui_core::message::Reject;
use tepui_core::message::agent::ToAgent;
use tepui_core::message::scheduler::Event;
use tepui_core::model::ExecutorInfo;

impl Leading {
    /// Records an executor on an agent. `charged` means that the executor's resources were offered
    /// and already count as used.
    pub(in super::super) fn add_executor(
        &mut self,
        agent: AgentIndex,
        framework: FrameworkIndex,
        info: Arc<ExecutorInfo>,
        charged: bool,
        out: &mut Out<'_>,
    ) {
        let mut executor = Executor {
            info,
            charged,
            is_presumed: false,
        };
        if !charged {
            let owner = &self.frameworks[framework].info;
            let role = role_of(&executor.info.resources, owner);
            let resources = executor.info.resources.unallocated();
            executor.charged = self.allocation.charge(framework, agent, &role, &resources);
        }
        if !executor.charged {
            let what = alloc::format!(
                "executor {} uses more than is left on its agent",
                executor.info.executor_id
            );
            out.ignored(what);
        }
        self.frameworks.arrive(framework, agent);
        self.agents.insert_executor(agent, framework, executor);
    }

    /// Stops counting the resources of executors that use a volume which their agent does not have.
    /// See [`Leading::release_tasks_without_volumes`], which does the same for tasks.
    pub(super) fn release_executors_without_volumes(
        &mut self,
        agent: AgentIndex,
        out: &mut Out<'_>,
    ) {
        for ((framework, id), executor) in self.agents[agent].executors.clone() {
            if executor.charged && self.agents[agent].lacks_volume_of(&executor.info.resources) {
                self.remove_executor(agent, framework, &id);
                self.add_executor(agent, framework, executor.info, false, out);
            }
        }
    }

    /// Removes an executor and frees its resources.
    pub(in super::super) fn remove_executor(
        &mut self,
        agent: AgentIndex,
        framework: FrameworkIndex,
        executor_id: &ExecutorId,
    ) -> bool {
        let executor = self.agents.remove_executor(agent, framework, executor_id);
        let Some(executor) = executor else {
            return false;
        };
        self.frameworks.leave(framework, agent);
        self.claims.forget_executor(agent, framework, executor_id);
        if executor.charged {
            let owner = &self.frameworks[framework].info;
            let role = role_of(&executor.info.resources, owner);
            let resources = executor.info.resources.unallocated();
            self.allocation
                .recover(framework, agent, &role, resources, None);
        }
        self.resume_offers(agent);
        true
    }

    /// Removes an executor that was kept only because its launch might still be in flight, after
    /// the agent has reported the executor's last task as unknown. The launch was lost, so the
    /// agent will never report that the executor exited.
    pub(in super::super) fn remove_presumed_executor(&mut self, task: TaskIndex) {
        let record = &self.tasks[task];
        let (Some(agent), Some(id)) = (record.agent, record.executor_id()) else {
            return;
        };
        let key = (record.framework, id.clone());
        let executor = self.agents[agent].executors.get(&key);
        if executor.is_some_and(|executor| executor.is_presumed)
            && !self.executors_in_use(agent).any(|used| used == (key.0, id))
        {
            self.remove_executor(agent, key.0, &key.1);
        }
    }

    /// The executors of all live tasks on an agent.
    pub(super) fn executors_in_use(
        &self,
        agent: AgentIndex,
    ) -> impl Iterator<Item = (FrameworkIndex, &ExecutorId)> {
        let tasks = self.tasks.on_agent(agent).iter().map(|at| &self.tasks[*at]);
        let live = tasks.filter(|task| !task.state.is_terminal());
        live.filter_map(|task| Some((task.framework, task.executor_id()?)))
    }

    /// Sends a scheduler's message for one of its executors to the executor's agent.
    pub(in super::super) fn send_to_executor(
        &self,
        agent_id: &AgentId,
        message: ToAgent,
        out: &mut Out<'_>,
    ) -> Result<(), Reject> {
        let agent = self.agents.find(agent_id);
        if agent.is_some_and(|agent| self.send_to_agent(agent, message, out)) {
            return Ok(());
        }
        let why = alloc::format!("agent {agent_id} is not connected");
        Err(Reject::Dropped(why))
    }

    pub(super) fn on_executor_message(
        &self,
        agent: AgentIndex,
        framework_id: &FrameworkId,
        executor_id: ExecutorId,
        data: Arc<[u8]>,
        out: &mut Out<'_>,
    ) {
        let runs_here = |index| self.frameworks[index].presence.contains_key(&agent);
        if self.is_guarded() && !self.frameworks.find(framework_id).is_some_and(runs_here) {
            let what = alloc::format!("a message for {framework_id}, which has no executor there");
            return self.deny_report(agent, &what, out);
        }
        let agent_id = self.agents[agent].id.clone();
        let event = Event::Message {
            agent_id,
            executor_id,
            data,
        };
        self.send_framework_event(framework_id, event, out);
    }

    pub(super) fn on_executor_exited(
        &mut self,
        agent: AgentIndex,
        framework_id: &FrameworkId,
        executor_id: &ExecutorId,
        status: i32,
        out: &mut Out<'_>,
    ) {
        let Some(framework) = self.frameworks.find(framework_id) else {
            return;
        };
        if !self.remove_executor(agent, framework, executor_id) {
            let what = alloc::format!("the exit of unknown executor {executor_id}");
            return out.ignored(what);
        }
        let event = Event::Failure {
            agent_id: self.agents[agent].id.clone(),
            executor_id: Some(executor_id.clone()),
            status: Some(status),
        };
        self.send_framework_event(framework_id, event, out);
    }

    /// Sends an event to a framework's scheduler. The event is lost if the scheduler is
    /// disconnected.
    fn send_framework_event(&self, framework_id: &FrameworkId, event: Event, out: &mut Out<'_>) {
        let framework = self.frameworks.find(framework_id);
        let peer = framework.and_then(|f| self.frameworks[f].peer);
        match peer {
            Some(peer) => out.event(peer, event),
            None => out.ignored(String::from("an event for a disconnected scheduler")),
        }
    }
}
