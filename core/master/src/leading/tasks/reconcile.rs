//! Reconciliation: answers to schedulers that ask for the state of their tasks.

use super::super::Leading;
use super::super::notice::Probe;
use super::super::out::Out;
use super::records::Tasks;
use super::statuses::generated_status;
use super::task::{Kill, Refused};
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use tepui_core::allocator::arena::{AgentIndex, FrameworkIndex, TaskIndex};
use tepui_core::ids::{AgentId, TaskId};
use tepui_core::model::{EndCause, Reason, TaskState, TaskStatus};

/// The answer for a task that its agent does not have.
const NOT_ON_AGENT: &str = "Reconciliation: Task is unknown to the agent";

/// The answer for a task that the leader knows.
const LATEST_STATE: &str = "Reconciliation: Latest task state";

/// The reason and the message of an answer that repeats the state of `last`. The answer may reach
/// the scheduler before that status does, so it keeps what schedulers act on: whether the task ever
/// ran, why it was stopped, and how its command exited.
fn explanation(last: Option<&Arc<TaskStatus>>) -> (Reason, String) {
    let Some(last) = last else {
        return (Reason::Reconciliation, LATEST_STATE.into());
    };
    let own = last.reason.filter(|own| match own {
        Reason::MasterDisconnected => true,
        Reason::ContainerPreempted => last.state.is_terminal(),
        // Without its reason, an executor's exit status would be taken for that of the command.
        Reason::ExecutorTerminated | Reason::AgentDraining | Reason::MaxCompletionTimeReached => {
            last.explains_end()
        }
        _ => false,
    });
    let message = if last.explains_end() && !last.message.is_empty() {
        format!("{LATEST_STATE}: {}", last.message)
    } else {
        LATEST_STATE.into()
    };
    (own.unwrap_or(Reason::Reconciliation), message)
}

/// The final states of those terminated tasks of a framework that the leader still has in its
/// history.
struct Ends(BTreeMap<TaskId, End>);

struct End {
    state: TaskState,
    /// The task's agent; `None` if the task was never launched.
    agent: Option<AgentId>,
    /// Whether the framework received the terminal status.
    is_told: bool,
    /// Whether this leader ever had a record of the task. If not, this final state is used only to
    /// answer requests that name the task's agent.
    was_known: bool,
}

impl Ends {
    /// Collects the final states of the tasks for which `wanted` is true. If a task id was reused,
    /// the latest task with that id counts.
    fn of(tasks: &Tasks, framework: FrameworkIndex, wanted: impl Fn(&TaskId) -> bool) -> Ends {
        let refused = tasks.refused(framework).iter();
        let refused = refused.map(|refused| {
            let end = End {
                state: refused.state,
                agent: refused.agent_id.clone(),
                is_told: true,
                was_known: false,
            };
            (&refused.task_id, end)
        });
        let completed = tasks.ended(framework).iter().map(|ended| {
            let agent = Some(ended.info.agent_id.clone());
            let state = ended.state;
            let is_told = ended.is_told;
            (
                &ended.info.task_id,
                End {
                    state,
                    agent,
                    is_told,
                    was_known: true,
                },
            )
        });
        let ends = refused.chain(completed).filter(|(id, _)| wanted(id));
        Ends(ends.map(|(id, end)| (id.clone(), end)).collect())
    }

    /// The terminal state of a task, if that state is definitive. `LOST` is not, because the agent
    /// may return with the task. `GONE_BY_OPERATOR` is not returned either: for such a task, the
    /// answer depends on the agent's record.
    fn find(&self, task_id: &TaskId, agent_id: Option<&AgentId>) -> Option<&End> {
        use TaskState as S;
        let end = self.0.get(task_id)?;
        let is_final = matches!(
            end.state,
            S::Finished | S::Failed | S::Killed | S::Error | S::Dropped | S::Gone
        );
        let same_agent = match (&end.agent, agent_id) {
            (None, _) => true,
            (Some(_), None) => end.was_known,
            (Some(agent), Some(asked)) => agent == asked,
        };
        (is_final && same_agent).then_some(end)
    }
}

impl Leading {
    /// Handles a `RECONCILE` call by sending the framework the current states of the listed tasks
    /// (explicit reconciliation), or of all its tasks if the list is empty (implicit
    /// reconciliation).
    pub(in super::super) fn reconcile(
        &mut self,
        framework: FrameworkIndex,
        tasks: &[(TaskId, Option<AgentId>)],
        out: &mut Out<'_>,
    ) {
        if tasks.is_empty() {
            let is_incomplete = self.agents.any_in_transition();
            self.frameworks.ask_all(framework, is_incomplete);
            let known: Vec<_> = self.tasks.of_framework(framework).collect();
            for task in known {
                self.answer(framework, task, out);
            }
            return;
        }
        let only = if tasks.len() == 1 {
            tasks.first()
        } else {
            None
        };
        let ends = Ends::of(&self.tasks, framework, |id| {
            only.is_none_or(|(only, _)| only == id)
        });
        for (task_id, agent_id) in tasks {
            self.reconcile_one(framework, task_id, agent_id.as_ref(), &ends, out);
        }
    }

    /// Call this when `agent` has registered again. Sends the states of its tasks to the frameworks
    /// that requested reconciliation while it was away. This also corrects any report by an earlier
    /// leader that these tasks were lost.
    pub(in super::super) fn answer_late(&mut self, agent: AgentIndex, out: &mut Out<'_>) {
        let tasks = self.tasks.on_agent(agent).iter().copied();
        let asked = tasks.filter_map(|task| {
            let framework = self.tasks[task].framework;
            let asks = self.frameworks[framework].asks_all;
            asks.then_some((framework, task))
        });
        for (framework, task) in asked.collect::<Vec<_>>() {
            self.answer(framework, task, out);
        }
        let agent_id = self.agents[agent].id.clone();
        self.answer_pending_queries(&agent_id, out);
    }

    /// Answers pending reconciliation requests for unknown tasks on this agent. While the agent was
    /// away, these tasks were reported as unreachable or not at all. Call this when the agent
    /// returns, becomes unreachable, or is lost permanently.
    pub(in super::super) fn answer_pending_queries(
        &mut self,
        agent_id: &AgentId,
        out: &mut Out<'_>,
    ) {
        for (framework, task) in self.tasks.take_pending_queries(agent_id) {
            let framework = self.frameworks.find(&framework);
            let unknown = framework.filter(|at| self.tasks.find(*at, &task).is_none());
            if let Some(framework) = unknown {
                let ends = Ends::of(&self.tasks, framework, |id| *id == task);
                self.reconcile_one(framework, &task, Some(agent_id), &ends, out);
            }
        }
    }

    /// Answers a kill for a task that is on no registered agent, so no agent can be asked to end
    /// it.
    pub(super) fn answer_kill(
        &mut self,
        framework: FrameworkIndex,
        task_id: &TaskId,
        agent_id: Option<&AgentId>,
        kill: Kill,
        out: &mut Out<'_>,
    ) {
        let is_known = self.tasks.find(framework, task_id).is_some();
        if !is_known && self.is_silent_about(agent_id) {
            let owner = &self.frameworks[framework].id;
            self.tasks.keep_early_kill(owner, task_id, kill);
        }
        let ends = Ends::of(&self.tasks, framework, |id| id == task_id);
        self.reconcile_one(framework, task_id, agent_id, &ends, out);
    }

    /// Answers for a known task with the state that the framework received last, even if a newer
    /// one is known: the answer must not overtake the update (MESOS-1389, MESOS-1799).
    ///
    /// There is no answer yet for a live task whose agent has re-registered but has not answered a
    /// ping: its report may be older than what an earlier leader sent. The answer follows when the
    /// agent answers or becomes unreachable. There is also no answer for a task that was
    /// unreachable, if its agent has returned but did not report the task: the agent was asked, and
    /// its update follows.
    fn answer(&mut self, framework: FrameworkIndex, task: TaskIndex, out: &mut Out<'_>) {
        let record = &self.tasks[task];
        let state = record.reported;
        let waits = record.awaiting.is_some();
        let agent_id = &record.info.agent_id;
        let unconfirmed = self.agents.is_unconfirmed(agent_id);
        let is_back = state == TaskState::Unreachable && self.agents.find(agent_id).is_some();
        if !state.is_terminal() && (unconfirmed || is_back) {
            return out.probe(Probe::ReconcileSilent);
        }
        let last = record.history.statuses().last();
        let last = last.filter(|last| last.state == state);
        let (reason, message) = explanation(last);
        let mut status = self.status_of(out.now, task, state, reason, &message);
        if let Some(last) = last {
            status.end_cause = last.end_cause;
        }
        let told = self.send_task_status(framework, Arc::new(status), out);
        if told && state.is_terminal() && !waits {
            // The terminal status had no update id, and could not be sent while the scheduler was
            // disconnected. The framework has received it now, and does not acknowledge it.
            self.remove_task(task, out);
        }
    }

    /// Whether requests about unknown tasks on this agent cannot be answered yet, because the agent
    /// may still report them. Without an agent id, any missing agent may report them.
    fn is_silent_about(&self, agent_id: Option<&AgentId>) -> bool {
        match agent_id {
            Some(agent_id) => self.agents.is_in_transition(agent_id),
            None => self.agents.any_in_transition(),
        }
    }

    /// Whether an agent is missing or unreachable, and may return with tasks.
    fn is_away(&self, agent_id: &AgentId) -> bool {
        self.agents.is_in_transition(agent_id) || self.agents.unreachable().contains_key(agent_id)
    }

    /// Registers the task for [`Self::answer_pending_queries`], if the request specified its agent.
    fn add_pending_query(&mut self, asker: FrameworkIndex, task: &TaskId, agent: Option<&AgentId>) {
        if let Some(agent) = agent {
            (self.tasks).add_pending_query(agent, &self.frameworks[asker].id, task);
        }
    }

    /// Answers a request for the state of one task. Without a record of the task, the answer
    /// depends on how the task ended, and on the state of its agent.
    fn reconcile_one<'a>(
        &mut self,
        framework: FrameworkIndex,
        task_id: &TaskId,
        mut agent_id: Option<&'a AgentId>,
        ends: &'a Ends,
        out: &mut Out<'_>,
    ) {
        if let Some(task) = self.tasks.find(framework, task_id) {
            return self.answer(framework, task, out);
        }
        // If the task ended while the request was on its way, the framework may have received its
        // final state. Any other answer would contradict that.
        let end = ends.find(task_id, agent_id);
        // If the framework has not received the task's terminal status, and the task's agent is
        // missing or unreachable, the agent may still return and send that status. Until then,
        // answer as for any other task on that agent.
        let waits =
            |end: &&End| !end.is_told && end.agent.as_ref().is_some_and(|at| self.is_away(at));
        if let Some(end) = end.filter(waits) {
            agent_id = end.agent.as_ref();
        } else if let Some(end) = end {
            let id = task_id.clone();
            let state = end.state;
            let reason = Reason::Reconciliation;
            let (cause, message) = match (&end.agent, end.was_known) {
                // The leader never had a record of this task, and has answered before that the
                // agent does not have it. Repeat that answer.
                (Some(_), false) => (EndCause::NotOnAgent, NOT_ON_AGENT),
                _ => (EndCause::Other, LATEST_STATE),
            };
            let mut status = generated_status(out.now, id, state, reason, message);
            status.end_cause = Some(cause);
            status.agent_id = agent_id.cloned();
            self.send_task_status(framework, Arc::new(status), out);
            return;
        }
        if self.is_silent_about(agent_id) {
            // Remember the query, so that it is answered as soon as the agent's state is known. The
            // scheduler might not ask again soon because of its backoff, and a lost launch blocks
            // its work in the meantime.
            self.add_pending_query(framework, task_id, agent_id);
            return out.probe(Probe::ReconcileSilent);
        }
        let (state, message) = match agent_id {
            Some(id) if self.agents.find(id).is_some() => (TaskState::Gone, NOT_ON_AGENT),
            Some(id) if self.agents.unreachable().contains_key(id) => (
                TaskState::Unreachable,
                "Reconciliation: Task is unreachable",
            ),
            Some(id) if self.agents.gone().contains_key(id) => {
                (TaskState::GoneByOperator, "Reconciliation: Task is gone")
            }
            _ => (TaskState::Unknown, "Reconciliation: Task is unknown"),
        };
        let reason = Reason::Reconciliation;
        let mut status = generated_status(out.now, task_id.clone(), state, reason, message);
        status.agent_id = agent_id.cloned();
        if state == TaskState::Gone {
            status.end_cause = Some(EndCause::NotOnAgent);
        }
        if state == TaskState::Unreachable {
            status.unreachable_at = agent_id.and_then(|id| self.agents.unreachable_since(id));
            self.add_pending_query(framework, task_id, agent_id);
        }
        let told = self.send_task_status(framework, Arc::new(status), out);
        if told && state == TaskState::Gone {
            // Remember this answer, because the scheduler may already have repeated its request. If
            // the agent becomes unreachable before the repeated request arrives, the answer must
            // still be that the task is gone.
            let refused = Refused {
                task_id: task_id.clone(),
                agent_id: agent_id.cloned(),
                state,
            };
            self.tasks.keep_refused(framework, refused);
        }
    }
}
