//! Passes status updates from agents to schedulers, and acknowledgements and kills back.

use super::super::Leading;
use super::super::notice::{Notice, Probe};
use super::super::out::Out;
use super::statuses::newest;
use super::task::Kill;
use alloc::sync::Arc;
use core::time::Duration;
use tepui_core::allocator::arena::{AgentIndex, FrameworkIndex, TaskIndex};
use tepui_core::ids::{AgentId, FrameworkId, TaskId, UpdateId};
use tepui_core::message::Reject;
use tepui_core::message::agent::ToAgent;
use tepui_core::model::StatusUpdate;

impl Leading {
    pub(in super::super) fn on_update(
        &mut self,
        agent: AgentIndex,
        mut update: StatusUpdate,
        out: &mut Out<'_>,
    ) {
        let status = &update.status;
        let agent_id = &self.agents[agent].id;
        if status.agent_id.as_ref().is_some_and(|id| id != agent_id) {
            let what = alloc::format!(
                "{agent_id} sent an update for task {} of another agent",
                status.task_id
            );
            return out.ignored(what);
        }
        if status.state.is_set_by_masters() || update.latest_state.is_set_by_masters() {
            return self.drop_update(agent, &update, out);
        }
        let Some(framework) = self.frameworks.find(&update.framework_id) else {
            return self.on_orphaned_update(agent, &update.framework_id, out);
        };
        let known = self.tasks.find(framework, &status.task_id);
        let stale = match known {
            Some(task) => {
                let record = &self.tasks[task];
                let next = status.state;
                let legal = record.reported == next || record.reported.may_become_at_master(next);
                record.agent != Some(agent) || !legal
            }
            None => {
                let mut last = self.tasks.ended(framework).iter().rev();
                let last = last.find(|ended| ended.info.task_id == status.task_id);
                // If the task has terminated, the update is stale in two cases: the task was
                // launched again on another agent, or the agent answers an old request about a task
                // that it has forgotten.
                //
                // If there is no record at all, the update is dropped only in a secure cluster. An
                // agent reports all its tasks when it registers, so this task may belong to another
                // agent that has not returned to this leader yet.
                last.map_or(self.is_guarded(), |ended| {
                    let is_answer = status.update_id.is_none() && ended.state.is_terminal();
                    ended.info.agent_id != *agent_id || is_answer
                })
            }
        };
        if stale {
            return self.drop_update(agent, &update, out);
        }
        if let Some(task) = known {
            // The agent sets this reason itself, unless the announcement was lost.
            let message = self.claims.preemption_of(task);
            if let Some(status) = message.and_then(|it| update.status.as_preempted(it)) {
                update.status = Arc::new(status);
            }
            self.tasks.share_ids(task, &mut update.status);
            self.take_in(task, &update, out);
        }
        let status = update.status;
        let told = self.send_task_status(framework, status.clone(), out);
        // A terminal status without an update id is never acknowledged, so remove the task's record
        // now instead of waiting for an acknowledgement.
        if let Some(task) = known
            && told
            && status.update_id.is_none()
            && status.state.is_terminal()
        {
            self.remove_task(task, out);
        }
    }

    /// Updates a task's record from its agent's status update.
    fn take_in(&mut self, task: TaskIndex, update: &StatusUpdate, out: &mut Out<'_>) {
        let status = &update.status;
        let latest = newest(status.state, update.latest_state);
        let from = self.tasks[task].state;
        if from.may_become_at_master(latest) {
            let reason = if status.state == latest {
                status.reason
            } else {
                // The status is older than `latest`, so its reason belongs to an earlier state.
                None
            };
            let was_charged = self.tasks[task].charged;
            self.set_state(task, latest, reason, out);
            if was_charged && !self.tasks[task].charged {
                self.keep_vacancy(task, out.now.mono);
            }
        } else if from != latest {
            out.probe(Probe::UpdateNotLegal);
        }
        let is_news = self.tasks.take_update(task, status);
        let record = &self.tasks[task];
        if let Some(said) = record.history.statuses().last()
            && is_news
            && record.state == from
        {
            out.notice(Notice::TaskSaid {
                framework_id: update.framework_id.clone(),
                status: said.clone(),
                state: from,
            });
        }
        if !latest.is_terminal() {
            self.find_executor(task, out);
        } else if status.update_id.is_none() {
            // A terminal status without an update id is the agent's answer that it does not have
            // the task. So the launch was lost, and the executor was never started either.
            self.remove_presumed_executor(task);
        }
    }

    /// Drops an update that would contradict what the scheduler received before. The master
    /// acknowledges it, so that the agent continues with its next update (MESOS-2864, MESOS-6457).
    fn drop_update(&self, agent: AgentIndex, update: &StatusUpdate, out: &mut Out<'_>) {
        out.probe(Probe::UpdateNotLegal);
        let what = alloc::format!(
            "{} of task {} contradicts what is known",
            update.status.state,
            update.status.task_id
        );
        out.ignored(what);
        if let Some(update_id) = update.status.update_id {
            let message = ToAgent::Acknowledge {
                framework_id: update.framework_id.clone(),
                task_id: update.status.task_id.clone(),
                update_id,
            };
            self.send_to_agent(agent, message, out);
        }
    }

    /// Handles an update of an unknown framework. If the framework has ended, no scheduler will
    /// acknowledge the update, so the agent is told to shut the framework down (MESOS-9434).
    fn on_orphaned_update(&self, agent: AgentIndex, framework_id: &FrameworkId, out: &mut Out<'_>) {
        let framework_id = framework_id.clone();
        if self.frameworks.is_removed(&framework_id) {
            let message = ToAgent::ShutdownFramework { framework_id };
            self.send_to_agent(agent, message, out);
            return;
        }
        let what = alloc::format!("update of unknown framework {framework_id}");
        out.ignored(what);
    }

    /// Handles a scheduler's acknowledgement. It is valid only for the update that the framework
    /// has not acknowledged yet, and is passed to the agent that sent the update.
    pub(in super::super) fn acknowledge(
        &mut self,
        framework: FrameworkIndex,
        agent_id: &AgentId,
        task_id: &TaskId,
        update_id: UpdateId,
        out: &mut Out<'_>,
    ) -> Result<(), Reject> {
        let framework_id = self.frameworks[framework].id.clone();
        let agent = match self.tasks.find(framework, task_id) {
            Some(task) => {
                let record = &self.tasks[task];
                if record.info.agent_id != *agent_id || record.awaiting != Some(update_id) {
                    let what =
                        alloc::format!("acknowledgement of {update_id}, which is not pending");
                    out.ignored(what);
                    return Ok(());
                }
                let agent = record.agent;
                let is_over = record.reported.is_terminal();
                self.tasks.acknowledge(task);
                if is_over {
                    self.remove_task(task, out);
                }
                agent
            }
            None => self.agents.find(agent_id),
        };
        if let Some(agent) = agent {
            let message = ToAgent::Acknowledge {
                framework_id,
                task_id: task_id.clone(),
                update_id,
            };
            self.send_to_agent(agent, message, out);
        }
        Ok(())
    }

    /// Handles a scheduler's request to kill a task. The answer is a status update: from the agent,
    /// or, if no agent can be asked, the one that reconciliation would send.
    pub(in super::super) fn kill(
        &mut self,
        framework: FrameworkIndex,
        task_id: &TaskId,
        agent_id: Option<&AgentId>,
        grace: Option<Duration>,
        out: &mut Out<'_>,
    ) {
        let known = self.tasks.find(framework, task_id);
        let agent = known.and_then(|task| self.tasks[task].agent);
        let (Some(task), Some(agent)) = (known, agent) else {
            let kill = Kill { grace };
            return self.answer_kill(framework, task_id, agent_id, kill, out);
        };
        let record = &self.tasks[task];
        if agent_id.is_some_and(|id| *id != record.info.agent_id) {
            let what = alloc::format!("kill of task {task_id} with the wrong agent");
            return out.ignored(what);
        }
        if !record.state.is_terminal() {
            // Remember the kill, so that it is sent again when the agent registers again. The
            // connection may be broken even though no error was reported.
            self.tasks.keep_kill(task, Kill { grace });
        }
        let message = ToAgent::Kill {
            framework_id: self.frameworks[framework].id.clone(),
            task_id: task_id.clone(),
            grace,
        };
        if !self.send_to_agent(agent, message, out) {
            out.probe(Probe::KillDeferred);
        }
    }

    /// Records a task's executor again if it had ended. The agent restarts an executor that ended
    /// while a task was on its way to it, and the executor uses resources again (MESOS-1466).
    fn find_executor(&mut self, task: TaskIndex, out: &mut Out<'_>) {
        let record = &self.tasks[task];
        let framework = record.framework;
        let executor = record.info.executor.clone();
        if let (Some(agent), Some(executor)) = (record.agent, executor) {
            let key = (framework, executor.executor_id.clone());
            if self.agents[agent].executors.contains_key(&key) {
                self.agents.presume_executor(agent, &key, false);
            } else {
                self.add_executor(agent, framework, executor, false, out);
            }
        }
    }
}
