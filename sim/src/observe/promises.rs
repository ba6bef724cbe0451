//! Checks each message from a leader to a scheduler, and each report to an operator, against the
//! leader's invariants.

use super::{Observer, Occurrence};
use crate::checker::Broken;
use crate::framework::CustomChecks;
use crate::node::NodeIndex;
use crate::time::SimTime;
use rustc_hash::FxHashMap;
use tepui_core::ids::{AgentId, FrameworkId, Peer, TaskId};
use tepui_core::message::scheduler::{Call, CallId, Event, ToMaster, ToScheduler};
use tepui_core::model::{AgentMark, DrainState};
use tepui_core::time::{Now, Time};
use tepui_core_master::MasterNode;
use tepui_core_master::leading::Notice;
use tepui_core_master::registry::Registry;

/// A call that changes the roles in which a framework receives offers. It takes effect only when
/// the leader has accepted it.
#[derive(Debug)]
struct RoleChange {
    id: CallId,
    framework: Option<FrameworkId>,
    call: Call,
}

/// The state that the observer stores between messages in order to check the leader's role changes
/// and its reports of drained agents.
#[derive(Debug, Default)]
pub(super) struct Promises {
    /// The calls without a reply, by the slot of the master and the connection. A subscription can
    /// wait for the registry, while the leader handles other calls.
    asked: FxHashMap<(usize, Peer), Vec<RoleChange>>,
    /// Agents that were reported as drained while the current input was handled. They are checked
    /// once the input is complete.
    drained: Vec<AgentId>,
    /// How many processes of tasks run, by the name of their host.
    processes: FxHashMap<String, u32>,
}

impl Observer {
    /// Called when a leader receives a scheduler's call.
    pub fn on_call_arrives(&mut self, node: NodeIndex, now: Time, peer: Peer, message: &ToMaster) {
        self.offers.on_answer(node.slot(), now, &message.call);
        if let Call::AcknowledgeOperationStatus { update_id, .. } = &message.call {
            self.outcomes.on_scheduler(*update_id);
        }
        let is_wish = matches!(
            message.call,
            Call::Subscribe { .. } | Call::Suppress { .. } | Call::Revive { .. }
        );
        // An earlier process of this master may have left a call with the same id unanswered.
        self.promises.take_asked(node, peer, message.id);
        // A call without an id gets no reply.
        if is_wish && message.id.0 != 0 {
            let asked = self.promises.asked.entry((node.slot(), peer));
            asked.or_default().push(RoleChange {
                id: message.id,
                framework: message.framework_id.clone(),
                call: message.call.clone(),
            });
        }
    }

    /// Called when a leader sends a message to a scheduler. `now` is the time on the leader's
    /// clock.
    pub fn on_leader_says(
        &mut self,
        at: SimTime,
        node: NodeIndex,
        now: Time,
        registry: &Registry,
        peer: Peer,
        message: &ToScheduler,
    ) {
        let master = node.slot();
        let result = match message {
            ToScheduler::Event(Event::Offers(offers)) => {
                self.offers.on_offers(master, peer, offers);
                let mut offers = offers.iter();
                offers.try_for_each(|offer| self.offers.on_offer(master, now, registry, offer))
            }
            ToScheduler::Claims(statuses) => {
                self.offers.on_claims(master, peer, statuses);
                Ok(())
            }
            ToScheduler::Event(Event::Rescind { offer_id }) => {
                self.offers.on_rescind(master, offer_id);
                Ok(())
            }
            ToScheduler::Event(Event::Update { status }) => {
                self.membership.on_status(registry, status)
            }
            ToScheduler::Event(Event::Subscribed { framework_id, .. }) => {
                self.offers.on_subscribed(master, framework_id);
                let open = self.promises.asked.get_mut(&(master, peer));
                for asked in open.into_iter().flatten() {
                    asked.framework.get_or_insert_with(|| framework_id.clone());
                }
                self.membership.on_subscribed(framework_id)
            }
            ToScheduler::Reply { id, result } => {
                if let Some(asked) = self.promises.take_asked(node, peer, *id)
                    && result.is_ok()
                    && let Some(framework) = &asked.framework
                {
                    self.offers.on_roles_changed(master, framework, &asked.call);
                }
                Ok(())
            }
            _ => Ok(()),
        };
        self.record_check(at, node, result);
    }

    /// Called after a master has handled an input, and the observer has seen all its effects.
    pub(super) fn check_leader_state(&mut self, at: SimTime, node: NodeIndex, master: &MasterNode) {
        let Some(leading) = master.leading() else {
            return;
        };
        let result = self.offers.on_handled(node.slot(), leading);
        self.record_check(at, node, result);
        for agent in std::mem::take(&mut self.promises.drained) {
            let result = self.promises.is_empty(master.registry(), &agent);
            self.record_check(at, node, result);
        }
    }

    /// Called after a master has run its timers. `now` is the time on its clock.
    pub(crate) fn check_claims(
        &mut self,
        at: SimTime,
        node: NodeIndex,
        master: &MasterNode,
        now: Now,
        is_calm: bool,
    ) {
        if let Some(leading) = master.leading()
            && !self.lacks_history
        {
            let result = self.claims.on_tick(node.slot(), leading, now, is_calm);
            self.record_check(at, node, result);
        }
        while let Some(probe) = self.claims.probes.pop() {
            self.probe(probe);
        }
    }

    /// Called when a leader emits a notice about an agent or a framework.
    pub(super) fn on_leader_notice(&mut self, node: NodeIndex, notice: &Notice) {
        self.claims.on_notice(node.slot(), notice);
        match notice {
            Notice::FrameworkRemoved { framework_id, .. } => {
                self.membership.on_framework_removed(framework_id);
            }
            Notice::AgentMarked {
                agent_id,
                mark: Some(AgentMark { drain: Some(drain) }),
            } if drain.state == DrainState::Drained => {
                self.promises.drained.push(agent_id.clone());
            }
            Notice::AgentReregistered { agent_id, .. }
            | Notice::AgentDisconnected { agent_id }
            | Notice::AgentUnreachable { agent_id, .. }
            | Notice::AgentGone { agent_id }
            | Notice::AgentRemoved { agent_id } => {
                self.offers.on_agent_changed(node.slot(), agent_id);
            }
            _ => {}
        }
    }

    /// Called when a task's process starts, in an executor on a host.
    pub fn on_process_start(
        &mut self,
        at: SimTime,
        node: NodeIndex,
        host: NodeIndex,
        framework: &FrameworkId,
        task: &TaskId,
    ) {
        self.tallies.task_starts += 1;
        self.witness_start(at, node, framework, task);
        let result = self.tasks.on_start(host, framework, task);
        self.record_check(at, node, result);
        self.run_custom_checks(at, framework, task);
        self.count_process(node, true);
        self.occur(Occurrence::Cluster {
            name: "process-started",
            node,
        });
        let text = format_args!("a process of {framework}/{task} starts");
        self.report(at, node, false, &text);
        self.timeline.tracer.with(|trace| {
            if let Some(launched) = trace.launches.remove(task) {
                trace.story.latency("launch of a task", at.0 - launched.0);
            }
        });
    }

    /// Runs the checks that a scheduler of another crate defines for its tasks.
    fn run_custom_checks(&mut self, at: SimTime, framework: &FrameworkId, started: &TaskId) {
        let owner =
            |(node, _): &(&NodeIndex, &CustomChecks)| self.frameworks.get(node) == Some(framework);
        let Some((node, promises)) = self.custom_checks.iter().find(owner) else {
            return;
        };
        let running: Vec<&TaskId> = self.tasks.running_of(framework).collect();
        let finished = self.tasks.finished_of(framework);
        let kept = (promises.running)(&running);
        if let Err(found) = kept.and_then(|()| (promises.started)(started, &finished)) {
            self.violate(at, *node, "scheduler.own-promise", found);
        }
    }

    /// Called when a task's process has ended.
    pub fn on_process_end(
        &mut self,
        at: SimTime,
        node: NodeIndex,
        framework: &FrameworkId,
        task: &TaskId,
    ) {
        self.tasks.on_end(framework, task);
        self.count_process(node, false);
        let text = format_args!("the process of {framework}/{task} ends");
        self.report(at, node, false, &text);
    }

    /// Counts the processes on each host. Called when a process starts or ends in the container of
    /// this executor.
    fn count_process(&mut self, executor: NodeIndex, starts: bool) {
        let name = &self.names[executor.slot()].0;
        let host = name.split('/').next().unwrap_or(name);
        match self.promises.processes.get_mut(host) {
            Some(count) if starts => *count += 1,
            Some(count) => *count -= 1,
            None => {
                self.promises.processes.insert(host.to_owned(), 1);
            }
        }
    }
}

impl Promises {
    fn take_asked(&mut self, master: NodeIndex, peer: Peer, id: CallId) -> Option<RoleChange> {
        let key = (master.slot(), peer);
        let open = self.asked.get_mut(&key)?;
        let asked = open.remove(open.iter().position(|asked| asked.id == id)?);
        if open.is_empty() {
            self.asked.remove(&key);
        }
        Some(asked)
    }

    /// Checks that no task runs on an agent that was reported as drained. The check is skipped if
    /// another agent on the same host is registered, because the processes may belong to that other
    /// agent.
    fn is_empty(&self, registry: &Registry, agent: &AgentId) -> Result<(), Broken> {
        let Some(admission) = registry.admitted().get(agent) else {
            return Ok(());
        };
        let host = &admission.info.hostname;
        let admitted = registry.admitted().values();
        if admitted
            .filter(|other| other.info.hostname == *host)
            .count()
            > 1
        {
            return Ok(());
        }
        let count = self.processes.get(host).copied().unwrap_or(0);
        Broken::unless(count == 0, "agents.drained-are-empty", || {
            format!("{agent} is reported as drained, but {count} processes run there")
        })
    }
}
