//! What happens to an agent's tasks, executors, offers and operations when it is lost: because it
//! does not answer, was marked gone by an operator, or was removed.

use super::super::notice::Notice;
use super::super::out::Out;
use super::super::{Leading, Timer};
use alloc::collections::BTreeSet;
use alloc::sync::Arc;
use alloc::vec::Vec;
use tepui_core::allocator::arena::{FrameworkIndex, TaskIndex};
use tepui_core::ids::AgentId;
use tepui_core::message::scheduler::Event;
use tepui_core::model::{OperationState, Reason, TaskState};
use tepui_core::time::Wall;

/// Why an agent is removed from memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Loss {
    /// The agent did not answer. It may return.
    Unreachable,
    /// An operator marked the agent gone: it never returns.
    Gone,
    /// The agent unregistered, or its machine is down. It never returns.
    Removed,
}

impl Loss {
    /// The state, reason and message that a framework receives for a live task on the lost agent.
    /// Frameworks that are not partition-aware receive LOST.
    fn task_status(self, partition_aware: bool) -> (TaskState, Reason, &'static str) {
        let (state, reason, message) = match self {
            Loss::Unreachable => (
                TaskState::Unreachable,
                Reason::AgentRemoved,
                "the agent did not answer",
            ),
            Loss::Gone => (
                TaskState::GoneByOperator,
                Reason::AgentRemovedByOperator,
                "an operator declared the agent gone",
            ),
            Loss::Removed => (
                TaskState::Gone,
                Reason::AgentRemoved,
                "the agent was shut down",
            ),
        };
        (state.visible_to(partition_aware), reason, message)
    }

    /// The state and message that a framework receives for an operation on the lost agent. `None`
    /// for a removed agent: as in Mesos, no update is sent.
    const fn operation_status(self) -> Option<(OperationState, &'static str)> {
        match self {
            Loss::Unreachable => Some((OperationState::Unreachable, "the agent did not answer")),
            Loss::Gone => Some((
                OperationState::GoneByOperator,
                "an operator declared the agent gone",
            )),
            Loss::Removed => None,
        }
    }
}

impl Leading {
    pub(super) fn on_marked_unreachable(&mut self, id: &AgentId, at: Wall, out: &mut Out<'_>) {
        self.agents.on_marked_unreachable(id, at);
        let tasks = self.lose_agent(id, Loss::Unreachable, out);
        out.notice(Notice::AgentUnreachable {
            agent_id: id.clone(),
            tasks,
        });
        // Answer pending reconciliation requests now. This leader has no record of the tasks of an
        // agent that has been missing since the election, and their schedulers would take up to 30
        // seconds to ask again.
        self.answer_pending_queries(id, out);
        self.on_missing_agent_settled();
    }

    pub(super) fn on_marked_gone(&mut self, id: &AgentId, at: Wall, out: &mut Out<'_>) {
        self.agents.on_marked_gone(id, at);
        let peer = self.agents.find(id).and_then(|i| self.agents[i].peer);
        if peer.is_some() {
            self.shut_down_agent(id, peer, "an operator declared the agent gone", out);
        }
        self.lose_permanently(id, Loss::Gone, out);
        let agent_id = id.clone();
        out.notice(Notice::AgentGone { agent_id });
    }

    pub(super) fn on_removed(&mut self, id: &AgentId, out: &mut Out<'_>) {
        self.agents.on_removed(id);
        self.lose_permanently(id, Loss::Removed, out);
        let agent_id = id.clone();
        out.notice(Notice::AgentRemoved { agent_id });
    }

    /// Removes all records of an agent that never returns, whether it was registered, missing or
    /// unreachable.
    fn lose_permanently(&mut self, id: &AgentId, loss: Loss, out: &mut Out<'_>) {
        self.operator.forget(id);
        self.lose_agent(id, loss, out);
        for task in self.tasks.out_of_sight(id).collect::<Vec<_>>() {
            self.lose_task(task, loss, out);
        }
        self.agents.forget(id);
        self.duplicates.forget(id);
        self.answer_pending_queries(id, out);
        self.on_missing_agent_settled();
    }

    /// Call this when an agent that was missing since the election returns or is lost. If no other
    /// agent is missing, cancels the wait for agents, and resumes the offers that were paused
    /// because of quotas.
    pub(super) fn on_missing_agent_settled(&mut self) {
        self.retire_reregister_timer();
        if self.agents.recovered().is_empty() {
            self.allocation.resume();
        }
    }

    /// Removes the leader's records of an unreachable agent and of its tasks. Called when the
    /// registry drops that agent.
    pub(super) fn forget_unreachable(&mut self, id: &AgentId, out: &Out<'_>) {
        self.operator.forget(id);
        self.agents.forget_unreachable(id);
        self.duplicates.forget(id);
        for task in self.tasks.out_of_sight(id).collect::<Vec<_>>() {
            self.remove_task(task, out);
        }
    }

    /// Removes an agent from memory, with its offers, executors and tasks. Returns how many tasks
    /// were live.
    fn lose_agent(&mut self, id: &AgentId, loss: Loss, out: &mut Out<'_>) -> usize {
        let Some(index) = self.agents.find(id) else {
            // The agent is missing or already unreachable, so it has no record.
            return 0;
        };
        self.rescind_agent(index, out);
        self.forget_due(index, true, out);
        let mut affected: BTreeSet<FrameworkIndex> = BTreeSet::new();
        let mut live = 0;
        for task in self.tasks.on_agent(index).clone() {
            affected.insert(self.tasks[task].framework);
            if !self.tasks[task].state.is_terminal() {
                live += 1;
            }
            self.lose_task(task, loss, out);
        }
        let executors: Vec<_> = self.agents[index].executors.keys().cloned().collect();
        for (framework, executor) in executors {
            affected.insert(framework);
            self.remove_executor(index, framework, &executor);
        }
        self.lose_operations(index, loss.operation_status(), out);
        self.allocation.remove_agent(index);
        self.timers.cancel(&Timer::Ping(index));
        if let Some(peer) = self.agents.remove(index).peer {
            self.peers.remove(&peer);
            // If the agent is still running, it finds the master again and re-registers at once.
            out.close(peer);
        }
        for framework in affected {
            self.send_failure(framework, id, out);
        }
        live
    }

    /// Sends a failure event to a framework that had tasks or executors on a lost agent. Other
    /// frameworks do not receive one.
    fn send_failure(&self, framework: FrameworkIndex, id: &AgentId, out: &mut Out<'_>) {
        if let Some(peer) = self.frameworks[framework].peer {
            let event = Event::Failure {
                agent_id: id.clone(),
                executor_id: None,
                status: None,
            };
            out.event(peer, event);
        }
    }

    /// Informs a task's framework that the task's agent is lost. The task is kept only if the agent
    /// may return.
    fn lose_task(&mut self, task: TaskIndex, loss: Loss, out: &mut Out<'_>) {
        let framework = self.tasks[task].framework;
        let aware = self.frameworks[framework].partition_aware();
        let (state, reason, message) = loss.task_status(aware);
        let record = &self.tasks[task];
        if record.state.is_terminal() {
            // The task has ended. If its framework received the terminal status but has not
            // acknowledged it, the task is kept: it is the answer to reconciliation until the agent
            // returns.
            let awaits_ack = record.reported.is_terminal() && record.awaiting.is_some();
            if loss != Loss::Unreachable {
                return self.send_final_status(task, reason, out);
            }
            if !awaits_ack {
                if !record.reported.is_terminal() {
                    // Only the agent has the terminal update, which waits behind an earlier one.
                    // Without a status, the framework would count the task as running.
                    let status = self.status_of(out.now, task, state, reason, message);
                    self.send_task_status(framework, Arc::new(status), out);
                }
                return self.remove_task(task, out);
            }
        } else if record.state != state {
            self.set_state(task, state, Some(reason), out);
            self.tasks.set_reported(task, state);
            let status = Arc::new(self.status_of(out.now, task, state, reason, message));
            self.tasks.note(task, &status);
            self.send_task_status(framework, status, out);
        }
        if loss != Loss::Unreachable {
            // The agent never returns, so there is nothing left to reconcile.
            return self.remove_task(task, out);
        }
        self.detach_task(task);
        if let Some(oldest) = self.tasks.keep_out_of_sight(task) {
            self.remove_task(oldest, out);
        }
    }

    /// Sends the terminal status of a task whose agent never returns. The framework has not
    /// acknowledged it, and the agent can no longer send it again.
    fn send_final_status(&mut self, task: TaskIndex, reason: Reason, out: &mut Out<'_>) {
        let record = &self.tasks[task];
        assert!(
            record.state.is_terminal(),
            "only terminal states are sent on the agent's behalf"
        );
        let framework = record.framework;
        let state = record.state;
        let message = "the agent left before this was acknowledged";
        let status = self.status_of(out.now, task, state, reason, message);
        self.send_task_status(framework, Arc::new(status), out);
        self.remove_task(task, out);
    }
}
