//! Processes the report of a returning agent: its tasks, executors and frameworks. After an
//! election, the report is all that the leader has about them; later it is merged with the leader's
//! records.

use super::super::Leading;
use super::super::notice::{Notice, Probe};
use super::super::out::Out;
use super::super::tasks::{Arrival, Ended, newest};
use super::oversubscription::lent;
use super::pending::Returning;
use super::registration::total_of;
use alloc::collections::BTreeSet;
use alloc::sync::Arc;
use alloc::vec::Vec;
use tepui_core::allocator::arena::{AgentIndex, FrameworkIndex, TaskIndex};
use tepui_core::ids::{ExecutorId, FrameworkId, TaskId};
use tepui_core::message::agent::{Reregistration, TaskReport, ToAgent};
use tepui_core::model::{ExecutorInfo, Reason, TaskState};
use tepui_core::resources::Resources;

/// What to send to an agent after its report is processed.
#[derive(Default)]
struct MergeOutcome {
    /// Tasks that the leader has for the agent but that the agent did not report.
    missing: Vec<(FrameworkId, TaskId)>,
    /// The frameworks that the agent reported but that have already been removed. The leader tells
    /// the agent to shut them down.
    ended: BTreeSet<FrameworkId>,
    /// The messages that tell the returning agent which of its tasks to kill.
    kills: Vec<ToAgent>,
    /// How many of the agent's tasks had been reported to their frameworks as unreachable or lost,
    /// and are now back.
    returned: usize,
    /// Whether the registry had marked the agent as unreachable. If so, frameworks were informed of
    /// it. An earlier leader may have done that, in which case this leader has no record of the
    /// tasks.
    was_marked: bool,
}

impl Leading {
    /// Completes the re-registration of an agent that the registry lists as admitted, and updates
    /// the leader's state from the agent's report.
    pub(super) fn accept_returning(
        &mut self,
        index: AgentIndex,
        returning: &Returning,
        was_marked: bool,
        out: &mut Out<'_>,
    ) {
        let report = &*returning.report;
        if let Some(peer) = returning.peer {
            self.bind_agent(index, peer, out);
        }
        self.rescind_agent(index, out);
        let at = out.now.wall;
        self.agents.on_reregistered(index, report.run, at);
        let agent_id = self.agents[index].id.clone();
        self.agents.note_version(&agent_id, report.version);
        self.duplicates
            .on_accepted(&agent_id, &report.info, report.work_dir.as_ref());
        self.update_total(index, report, out);
        self.recover_frameworks(report, out);
        self.merge_operations(index, &report.operations, out);
        // The agent sends its estimate only later. Without it, a task with revocable CPUs could not
        // be charged, and its ordinary memory would be offered again.
        self.on_revocable(index, &lent(report), out);
        let mut outcome = self.merge(index, report, was_marked, out);
        self.on_revocable(index, &Resources::EMPTY, out);
        self.note_unlisted_mounts(index, report);
        if self.is_overbooked(index) {
            self.allocation.set_agent_active(index, false);
        }
        out.notice(Notice::AgentReregistered {
            agent_id: agent_id.clone(),
            tasks: report.tasks.len(),
            was_unreachable: was_marked,
        });
        if outcome.returned > 0 {
            out.probe(Probe::TasksReturned);
        }
        let Some(peer) = returning.peer else {
            return;
        };
        if !outcome.missing.is_empty() {
            out.probe(Probe::TaskMissingInReport);
        }
        let message = if returning.tell_id {
            // The agent never received its id, so it cannot have run the tasks that are missing
            // from its report. Send a kill for each: the agent answers with a terminal status,
            // which removes the task's record.
            let kills = core::mem::take(&mut outcome.missing).into_iter();
            outcome
                .kills
                .extend(kills.map(|(framework_id, task_id)| ToAgent::Kill {
                    framework_id,
                    task_id,
                    grace: None,
                }));
            self.registered(agent_id)
        } else {
            ToAgent::Reregistered {
                ballot: self.ballot,
                ping_timeout: self.config.agent_timeout(),
                cluster: self.cluster,
                reconcile: outcome.missing,
            }
        };
        self.greet_agent(index, message, out);
        let ended = outcome
            .ended
            .into_iter()
            .map(|framework_id| ToAgent::ShutdownFramework { framework_id });
        for message in ended.chain(outcome.kills) {
            out.send_to_agent(peer, message);
        }
        self.send_changed_frameworks(peer, report, out);
        self.send_drain(index, out);
    }

    /// Replaces the agent's total resources by those that it reports.
    fn update_total(&mut self, index: AgentIndex, report: &Reregistration, out: &mut Out<'_>) {
        let agent = &self.agents[index];
        let total = total_of(&agent.info, &report.kept);
        if total == agent.total {
            return;
        }
        let mut shrank = !total.contains(&agent.total);
        if self.allocation.change_agent_total(index, &total) {
            self.agents.set_total(index, total);
        } else {
            // The sum of the agent's resources overflows, so they are not offered.
            shrank |= self.allocation.change_agent_total(index, &Resources::EMPTY);
            self.agents.set_total(index, Resources::EMPTY);
        }
        if shrank {
            self.agents.on_shrunk(index);
            self.release_tasks_without_volumes(index);
            self.release_executors_without_volumes(index, out);
        }
    }

    /// Sends the agent new descriptions of frameworks that changed while it was disconnected.
    fn send_changed_frameworks(
        &self,
        peer: tepui_core::ids::Peer,
        report: &Reregistration,
        out: &mut Out<'_>,
    ) {
        for theirs in &report.frameworks {
            let Some(id) = &theirs.id else { continue };
            let Some(index) = self.frameworks.find(id) else {
                continue;
            };
            let ours = &self.frameworks[index];
            if ours.has_subscribed && ours.info != *theirs {
                let framework = ours.info.clone();
                let message = ToAgent::UpdateFramework { framework };
                out.send_to_agent(peer, message);
            }
        }
    }

    /// Adds reported frameworks whose scheduler has not subscribed to this leader yet.
    fn recover_frameworks(&mut self, report: &Reregistration, out: &mut Out<'_>) {
        for info in &report.frameworks {
            let Some(id) = &info.id else { continue };
            if let Some(index) = self.frameworks.find(id) {
                self.on_reported_again(index, info, out);
                continue;
            }
            let Some(info) = &self.reported_framework(id, info) else {
                continue;
            };
            if self.frameworks.is_removed(id) {
                continue;
            }
            let index = self
                .frameworks
                .insert(id.clone(), info.clone(), out.now.wall);
            self.frameworks.disconnect(index, out.now.wall);
            let nothing = BTreeSet::new();
            self.allocation.put_framework(index, info, &nothing, false);
            // Unless the registry lists the scheduler as absent, it was connected until the old
            // leader failed. So give it a minimum time to reconnect, even if its framework has no
            // failover timeout. (In Mesos, this time is unlimited.)
            let at_least = self.config.agent_reregister_timeout;
            self.start_failover(index, at_least, out);
            out.notice(Notice::FrameworkRecovered {
                framework_id: id.clone(),
            });
        }
    }

    /// Merges an agent's report into the leader's records. Returns what to send to the agent.
    fn merge(
        &mut self,
        index: AgentIndex,
        report: &Reregistration,
        was_marked: bool,
        out: &mut Out<'_>,
    ) -> MergeOutcome {
        let mut outcome = MergeOutcome {
            was_marked,
            ..MergeOutcome::default()
        };
        let mut reported: BTreeSet<TaskIndex> = BTreeSet::new();
        for task in &report.tasks {
            if let Some(task) = self.merge_task(index, task, &mut outcome, out) {
                reported.insert(task);
            }
        }
        self.find_missing(index, &reported, &mut outcome, out);
        self.merge_executors(index, &report.executors, &mut outcome, out);
        for task in reported {
            self.share_parts(task);
        }
        outcome
    }

    /// Merges a reported task into the leader's records. Returns the task if it belongs to this
    /// agent.
    fn merge_task(
        &mut self,
        agent: AgentIndex,
        report: &TaskReport,
        outcome: &mut MergeOutcome,
        out: &mut Out<'_>,
    ) -> Option<TaskIndex> {
        let framework_id = &report.framework_id;
        let task_id = &report.info.task_id;
        if self.frameworks.is_removed(framework_id) {
            outcome.ended.insert(framework_id.clone());
            return None;
        }
        let agent_id = &self.agents[agent].id;
        let framework = self.frameworks.find(framework_id);
        let is_valid = report.info.agent_id == *agent_id
            && !report.state.is_set_by_masters()
            && !report.latest_state.is_set_by_masters();
        let (Some(framework), true) = (framework, is_valid) else {
            let what = alloc::format!(
                "{agent_id} reports task {task_id} of {framework_id} on {} as {}, which is invalid",
                report.info.agent_id,
                report.latest_state
            );
            out.ignored(what);
            return None;
        };
        let latest = newest(report.state, report.latest_state);
        let has_ended = latest.is_terminal();
        let Some(known) = self.tasks.find(framework, task_id) else {
            // Matches a record of this task whose terminal state the framework has received, and
            // which the reported state cannot replace. LOST can be replaced, because the agent may
            // still report how the task really terminated.
            let ended = |e: &Arc<Ended>| {
                let is_same = e.info.task_id == *task_id && e.info.agent_id == *agent_id;
                is_same && e.is_told && !e.state.may_become_at_master(latest)
            };
            if has_ended && self.tasks.ended(framework).iter().any(ended) {
                // Do not add the task again: the framework has already received its terminal
                // status. If the agent is still waiting for an acknowledgement, it resends that
                // status update.
                return None;
            }
            let arrival = arrival_of(report, latest);
            let task = self.add_task(framework, agent, arrival, out);
            self.on_arrival(task, report, outcome, out);
            return Some(task);
        };
        let record = &self.tasks[known];
        let ours = match record.agent {
            Some(holder) => holder == agent,
            None => record.info.agent_id == *agent_id,
        };
        if !ours {
            if !has_ended {
                self.on_duplicate(known, agent, report, outcome, out);
            }
            return None;
        }
        self.refresh(known, agent, report, outcome, out);
        Some(known)
    }

    /// Handles a live task that a reregistering agent reports, when the leader already has a task
    /// with the same id on another agent.
    fn on_duplicate(
        &self,
        known: TaskIndex,
        agent: AgentIndex,
        report: &TaskReport,
        outcome: &mut MergeOutcome,
        out: &mut Out<'_>,
    ) {
        let framework_id = report.framework_id.clone();
        let task_id = report.info.task_id.clone();
        // The other task is known only from an agent's report. A compromised agent may have
        // invented it to get this task killed.
        if self.is_guarded() && !self.tasks[known].is_launched && !outcome.was_marked {
            let other = &self.tasks[known].info.agent_id;
            let what = alloc::format!("agent {other} has reported task {task_id} too");
            return self.deny_report(agent, &what, out);
        }
        // The framework reused the task id while this agent was disconnected. Only one of the two
        // tasks may run, so kill the one on this agent.
        out.probe(Probe::DuplicateTaskKilled);
        let grace = None;
        outcome.kills.push(ToAgent::Kill {
            framework_id,
            task_id,
            grace,
        });
    }

    /// Handles a task that this leader has just learned of from the report of a returning agent.
    /// Restores the task's status, and applies any kill that was requested earlier. If the agent
    /// had been marked unreachable, also tells the framework that the task is back.
    fn on_arrival(
        &mut self,
        task: TaskIndex,
        report: &TaskReport,
        outcome: &mut MergeOutcome,
        out: &mut Out<'_>,
    ) {
        let task_id = &report.info.task_id;
        if let Some(status) = report.status.as_ref().filter(|s| s.task_id == *task_id) {
            self.tasks.restore(task, status);
        }
        self.take_early_kill(task, report, outcome);
        if outcome.was_marked {
            self.send_returned_status(task, report, outcome, out);
        }
    }

    /// If a kill of this task was requested before its agent registered again, attaches that kill
    /// to the task and repeats it to the agent.
    fn take_early_kill(
        &mut self,
        task: TaskIndex,
        report: &TaskReport,
        outcome: &mut MergeOutcome,
    ) {
        let framework = &report.framework_id;
        let id = &report.info.task_id;
        if let Some(kill) = self.tasks.take_early_kill(framework, id) {
            self.tasks.keep_kill(task, kill);
            self.repeat_kill(task, report, outcome);
        }
    }

    /// Repeats a kill to a returning agent until the agent reports that the task is being killed:
    /// any earlier connection may have broken before the message arrived.
    fn repeat_kill(&mut self, task: TaskIndex, report: &TaskReport, outcome: &mut MergeOutcome) {
        if let Some(kill) = self.tasks.kill_to_repeat(task) {
            if let Some(message) = self.claims.preemption_of(task) {
                // The announcement was lost with the kill, and a later leader cannot replace it.
                outcome.kills.push(ToAgent::Preempt {
                    framework_id: report.framework_id.clone(),
                    task_id: report.info.task_id.clone(),
                    message: message.into(),
                });
            }
            outcome.kills.push(ToAgent::Kill {
                framework_id: report.framework_id.clone(),
                task_id: report.info.task_id.clone(),
                grace: kill.grace,
            });
        }
    }

    /// Updates the leader's record of a task with the report of the task's agent.
    fn refresh(
        &mut self,
        known: TaskIndex,
        agent: AgentIndex,
        report: &TaskReport,
        outcome: &mut MergeOutcome,
        out: &mut Out<'_>,
    ) {
        let before = self.tasks[known].state;
        if self.tasks[known].agent.is_none() {
            self.attach_task(known, agent, out);
        }
        let latest = newest(report.state, report.latest_state);
        if before.may_become_at_master(latest) {
            let reason = Some(Reason::AgentReregistered);
            self.set_state(known, latest, reason, out);
        } else if before != latest {
            out.probe(Probe::UpdateNotLegal);
            return;
        }
        // An outdated report may have lacked the task's volume.
        self.update_charge(known, out);
        self.tasks.take_report(known, report);
        self.repeat_kill(known, report, outcome);
        let was_unreachable = before == TaskState::Unreachable;
        let is_no_longer_lost = before == TaskState::Lost && latest != TaskState::Lost;
        if was_unreachable || is_no_longer_lost {
            self.send_returned_status(known, report, outcome, out);
        }
    }

    /// Informs the framework that a task exists after all, although it was reported unreachable or
    /// lost.
    fn send_returned_status(
        &mut self,
        task: TaskIndex,
        report: &TaskReport,
        outcome: &mut MergeOutcome,
        out: &mut Out<'_>,
    ) {
        outcome.returned += 1;
        if report.state.is_terminal() {
            // Send no status from the master. A terminal status must be acknowledged, so the agent
            // sends it itself.
            return;
        }
        let reason = Reason::AgentReregistered;
        let status = self.status_of(out.now, task, report.state, reason, "the agent is back");
        let status = Arc::new(status);
        self.tasks.note(task, &status);
        let framework = self.tasks[task].framework;
        self.send_task_status(framework, status, out);
    }

    /// Finds the tasks that the leader has on this agent, but that the agent did not report. Their
    /// launches may still be in transit, so the leader asks the agent for their states (MESOS-1696,
    /// MESOS-1715).
    ///
    /// The exception is a task that the leader knows only from an older report of the agent. Such a
    /// task has terminated since, and its scheduler has acknowledged that through an earlier
    /// leader, because otherwise the agent would still report it.
    fn find_missing(
        &mut self,
        agent: AgentIndex,
        reported: &BTreeSet<TaskIndex>,
        outcome: &mut MergeOutcome,
        out: &mut Out<'_>,
    ) {
        let here = self.tasks.on_agent(agent).iter().copied();
        let lost = self.tasks.out_of_sight(&self.agents[agent].id);
        let missing: Vec<_> = here
            .chain(lost)
            .filter(|task| !reported.contains(task))
            .collect();
        for task in missing {
            let record = &self.tasks[task];
            if record.only_reported && !record.state.is_terminal() {
                out.probe(Probe::TaskOverBefore);
                let reason = Some(Reason::Reconciliation);
                self.set_state(task, TaskState::Gone, reason, out);
            }
            let record = &self.tasks[task];
            if record.state.is_terminal() {
                // The task has ended, and the agent has no more updates for it.
                self.remove_task(task, out);
                continue;
            }
            let framework = &self.frameworks[record.framework];
            let ids = (framework.id.clone(), record.info.task_id.clone());
            if record.agent.is_none() {
                self.attach_task(task, agent, out);
            }
            outcome.missing.push(ids);
        }
    }

    /// Adds the reported executors that are new, and removes the records of those that have ended.
    fn merge_executors(
        &mut self,
        agent: AgentIndex,
        reported: &[Arc<ExecutorInfo>],
        outcome: &mut MergeOutcome,
        out: &mut Out<'_>,
    ) {
        let mut seen: BTreeSet<(FrameworkIndex, ExecutorId)> = BTreeSet::new();
        for info in reported {
            if self.frameworks.is_removed(&info.framework_id) {
                outcome.ended.insert(info.framework_id.clone());
                continue;
            }
            let Some(framework) = self.frameworks.find(&info.framework_id) else {
                continue;
            };
            let key = (framework, info.executor_id.clone());
            let known = self.agents[agent].executors.get(&key);
            if known.is_none_or(|executor| !executor.charged) {
                // An outdated report may have lacked the volume of a known executor.
                self.remove_executor(agent, framework, &info.executor_id);
                self.add_executor(agent, framework, info.clone(), false, out);
            }
            seen.insert(key);
        }
        // Do not remove an executor that has tasks in the leader's records, even if the agent did
        // not report it: its launch may still be on its way to the agent.
        let in_use: BTreeSet<_> = self
            .executors_in_use(agent)
            .map(|(owner, id)| (owner, id.clone()))
            .collect();
        let known: Vec<_> = self.agents[agent].executors.keys().cloned().collect();
        for key in known {
            let is_reported = seen.contains(&key);
            if is_reported || in_use.contains(&key) {
                self.agents.presume_executor(agent, &key, !is_reported);
            } else {
                self.remove_executor(agent, key.0, &key.1);
            }
        }
    }
}

/// The record of a task that is new to this leader.
fn arrival_of(report: &TaskReport, latest: TaskState) -> Arrival {
    Arrival {
        info: report.info.clone(),
        state: latest,
        reported: report.state,
        awaiting: report.unacknowledged,
        charged: false,
        only_reported: true,
    }
}
