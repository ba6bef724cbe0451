//! Observes masters, and what agents and schedulers report.

use super::{Observer, Occurrence, procedures};
use crate::node::NodeIndex;
use crate::time::SimTime;
use tepui_core::message::agent::ToAgent;
use tepui_core::message::operator::{Answer, Refusal, Request, RequestId};
use tepui_core::message::scheduler::{Event, ToScheduler};
use tepui_core::model::{AgentMark, DrainState};
use tepui_core::words::counted;
use tepui_core::{agent, scheduler};
use tepui_core_master::leading::Notice as ClusterNotice;
use tepui_core_master::registry::Registry;
use tepui_core_master::{MasterNode, Notice as MasterNotice};

const fn marked(mark: Option<AgentMark>) -> &'static str {
    match mark {
        None => "agent-reactivated",
        Some(AgentMark { drain: None }) => "agent-deactivated",
        Some(AgentMark { drain: Some(drain) }) => match drain.state {
            DrainState::Draining => "agent-draining",
            DrainState::Drained => "agent-drained",
        },
    }
}

impl Observer {
    /// Runs the checks on a master's registry and, if it leads, on its quotas and leader state.
    /// Called after the master has handled an input.
    pub fn on_registry(&mut self, at: SimTime, node: NodeIndex, master: &MasterNode) {
        let applied = master.applied();
        let result = self
            .registry
            .on_replica(node.slot(), applied, master.registry());
        self.record_check(at, node, result);
        if let Some(leading) = master.leading() {
            let result = self.quota.on_handled(leading, master.registry());
            self.record_check(at, node, result);
        }
        self.check_leader_state(at, node, master);
        let leads = self.leading.is_some_and(|(leader, _)| leader == node);
        if leads && master.leading().is_some() {
            let result = self.ends.on_registry(master.registry());
            self.record_check(at, node, result);
            let result = self.access.on_registry(master.registry().access());
            self.record_check(at, node, result);
        }
        if leads && !self.operators.is_idle() && master.leading().is_some() {
            let result = self.operators.on_registry(master.registry());
            self.record_check(at, node, result);
        }
    }

    /// Called when a master receives the request of an operator.
    pub fn on_operator_request(&mut self, id: RequestId, request: &Request) {
        if let Request::StartMaintenance { machines } = request {
            for machine in machines {
                if let Some(host) = self.find(&machine.hostname) {
                    self.tasks.on_host_down(host);
                }
            }
        }
        if let Request::Operate { operation, .. } = request {
            self.volumes.on_asked(operation);
        }
        self.operators.on_request(id, request);
        self.access.on_request(id, request);
        self.procedures.on_request(id, request);
        self.claims.on_request(request);
    }

    /// Called when a master answers an operator.
    pub fn on_operator_answer(
        &mut self,
        at: SimTime,
        node: NodeIndex,
        id: RequestId,
        answer: &Result<Answer, Refusal>,
        told: &str,
    ) {
        let done = answer.is_ok();
        if let Ok(answer) = answer {
            let result = self.operators.on_done(id, *answer);
            self.record_check(at, node, result);
        }
        self.operators.on_answer(id, done);
        self.access.on_answer(id, done);
        self.procedures.on_answer(at, id, answer);
        self.claims.on_answer();
        self.answers.push((id, answer.clone()));
        let name = if done {
            "operator-done"
        } else {
            "operator-refused"
        };
        self.probe(if done {
            "operator.done"
        } else {
            "operator.refused"
        });
        self.occur(Occurrence::Cluster { name, node });
        if self.timeline.enabled() {
            self.note(at, node, told);
        }
    }

    /// Called when a master emits a notice about what it does.
    pub fn on_master_notice(&mut self, at: SimTime, node: NodeIndex, notice: &MasterNotice) {
        match notice {
            MasterNotice::Demoted { ballot, why } => self.on_demoted(at, node, *ballot, *why),
            MasterNotice::Leading {
                ballot,
                version,
                agents,
            } => {
                self.operators.on_leader();
                self.offers.on_leader(node.slot());
                self.claims.on_leader(node.slot());
                self.occur(Occurrence::LeaderServes { node });
                if self.timeline.enabled() {
                    let text = format!(
                        "serves with ballot {ballot}, registry version {version}, waits for {}",
                        counted(&agents, "agent")
                    );
                    self.note(at, node, &text);
                }
            }
            MasterNotice::RegistrarEnded { why } => {
                self.probe("master.registrar-ended");
                if self.timeline.enabled() {
                    self.note(at, node, &format!("its registrar ended: {why}"));
                }
            }
            MasterNotice::SteppingDown { why } => {
                self.probe("master.stepping-down");
                if self.timeline.enabled() {
                    self.note(at, node, &format!("steps down: {why}"));
                }
            }
            MasterNotice::TakingOver { .. } => {
                self.probe("master.taking-over");
                self.note(at, node, &notice.to_string());
            }
            MasterNotice::HandedOver { .. } => {
                self.probe("master.handed-over");
                self.note(at, node, &notice.to_string());
            }
            MasterNotice::Cluster(notice) => self.on_cluster_notice(at, node, notice),
            MasterNotice::OperationRejected { why } => {
                self.probe("master.operation-rejected");
                if self.timeline.enabled() {
                    self.note(at, node, &format!("an operation was rejected: {why}"));
                }
            }
            MasterNotice::Log(_)
            | MasterNotice::Elected { .. }
            | MasterNotice::LeaderChanged { .. }
            | MasterNotice::Stored { .. } => {}
        }
    }

    fn on_host_admitted(&mut self, hostname: &str) {
        if let Some(host) = self.find(hostname) {
            self.tasks.on_host_admitted(host);
        }
    }

    fn count_notice(&mut self, at: SimTime, node: NodeIndex, notice: &ClusterNotice) {
        let tallies = &mut self.tallies;
        let (tally, count) = match notice {
            ClusterNotice::AgentAdmitted { .. } => {
                (&mut tallies.agents_admitted, "agents_admitted")
            }
            ClusterNotice::AgentUnreachable { .. } => {
                (&mut tallies.agents_unreachable, "agents_unreachable")
            }
            ClusterNotice::AgentRemoved { .. } => (&mut tallies.agents_removed, "agents_removed"),
            ClusterNotice::FrameworkRemoved { .. } => {
                (&mut tallies.frameworks_removed, "frameworks_removed")
            }
            ClusterNotice::Preempted { .. } => (&mut tallies.tasks_preempted, "tasks_preempted"),
            ClusterNotice::Offered { agents, .. } => {
                tallies.offers += agents.len() as u64;
                return self.on_offers(at, node);
            }
            _ => return,
        };
        *tally += 1;
        self.witness(count, at, node, || notice.to_string());
        if let ClusterNotice::AgentAdmitted { agent_id, hostname } = notice {
            self.timeline.alias(hostname, agent_id.as_str());
            self.on_host_admitted(hostname);
        }
    }

    fn on_cluster_notice(&mut self, at: SimTime, node: NodeIndex, notice: &ClusterNotice) {
        self.on_leader_notice(node, notice);
        self.count_notice(at, node, notice);
        let (probe, occurrence, loud) = match notice {
            ClusterNotice::AgentAdmitted { .. } => {
                ("master.agent-admitted", Some("agent-registered"), true)
            }
            ClusterNotice::AgentReregistered { .. } => (
                "master.agent-reregistered",
                Some("agent-reregistered"),
                true,
            ),
            ClusterNotice::AgentDisconnected { .. } => (
                "master.agent-disconnected",
                Some("agent-disconnected"),
                true,
            ),
            ClusterNotice::AgentUnreachable { .. } => {
                ("master.agent-unreachable", Some("agent-unreachable"), true)
            }
            ClusterNotice::AgentGone { .. } => ("master.agent-gone", Some("agent-gone"), true),
            ClusterNotice::AgentRemoved { .. } => {
                ("master.agent-removed", Some("agent-removed"), true)
            }
            ClusterNotice::AgentMarked { mark, .. } => {
                ("master.agent-marked", Some(marked(*mark)), true)
            }
            ClusterNotice::AgentRoom { .. } => ("master.agent-room", None, true),
            ClusterNotice::AgentListed { .. } => ("master.agent-listed", None, true),
            ClusterNotice::AgentSilent { .. } => ("master.agent-silent", None, false),
            ClusterNotice::AgentDuplicate { .. } => ("master.agent-duplicate", None, true),
            ClusterNotice::AgentRefused { .. } => ("master.agent-refused", None, true),
            ClusterNotice::FrameworkSubscribed { .. } => (
                "master.framework-subscribed",
                Some("framework-subscribed"),
                true,
            ),
            ClusterNotice::FrameworkChanged { .. } => ("master.framework-changed", None, true),
            ClusterNotice::FrameworkFailedOver { .. } => (
                "master.framework-failed-over",
                Some("framework-failed-over"),
                true,
            ),
            ClusterNotice::FrameworkDisconnected { .. } => {
                ("master.framework-disconnected", None, true)
            }
            ClusterNotice::FrameworkRecovered { .. } => ("master.framework-recovered", None, true),
            ClusterNotice::FrameworkRemoved { .. } => {
                ("master.framework-removed", Some("framework-removed"), true)
            }
            ClusterNotice::TaskState { .. } => ("master.task-state", None, false),
            ClusterNotice::TaskSaid { .. } => ("master.task-said", None, false),
            ClusterNotice::Offered { .. } => ("master.offered", Some("offered"), false),
            ClusterNotice::Rescinded { .. } => ("master.rescinded", Some("rescinded"), false),
            ClusterNotice::AskedToLeave { .. } => {
                ("master.asked-to-leave", Some("asked-to-leave"), true)
            }
            ClusterNotice::Operation { .. } => ("master.operation", Some("operation"), true),
            ClusterNotice::VolumeDeleted { .. } => ("master.volume-deleted", None, false),
            ClusterNotice::Claim { .. } => ("master.claim", None, true),
            ClusterNotice::Preempted { .. } => ("master.preempted", Some("task-preempted"), true),
            ClusterNotice::Denied { .. } => ("master.denied", None, true),
            ClusterNotice::Election { .. } => ("master.election", None, true),
            ClusterNotice::Procedure { phase, outcome, .. } => {
                let occurrence = procedures::occurrence(*phase, *outcome);
                (procedures::probe(*outcome), Some(occurrence), true)
            }
            ClusterNotice::HostRevoked { .. } => ("master.host-revoked", None, true),
            ClusterNotice::Ignored { .. } => ("master.ignored", None, false),
            ClusterNotice::Probe(probe) => (probe.name(), None, false),
        };
        self.probe(probe);
        if let Some(name) = occurrence {
            self.occur(Occurrence::Cluster { name, node });
        }
        self.report(at, node, loud, notice);
    }

    /// Called when an agent emits a notice about what it does.
    pub fn on_agent_notice(&mut self, at: SimTime, node: NodeIndex, notice: &agent::Notice) {
        use agent::Notice as N;
        let loud = matches!(
            notice,
            N::Recovered { .. } | N::Reregistered { .. } | N::LostMaster(_) | N::StaleLeader { .. }
        );
        match notice {
            N::Probe(probe) => self.probe(probe.id()),
            N::StaleLeader { .. } => self.probe("agent.stale-leader-refused"),
            N::LostMaster(agent::LostMaster::Silent) => self.probe("agent.master-silent"),
            N::Refused { .. } => self.probe("agent.refused"),
            _ => {}
        }
        self.report(at, node, loud, notice);
    }

    /// Called when a scheduler emits a notice about what it does.
    pub fn on_framework_notice(
        &mut self,
        at: SimTime,
        node: NodeIndex,
        notice: &scheduler::Notice,
    ) {
        use scheduler::Notice as N;
        let loud = matches!(
            notice,
            N::Subscribed { .. }
                | N::Disconnected { .. }
                | N::Reconciled { .. }
                | N::Settled
                | N::Stopping { .. }
                | N::CallRejected { .. }
        );
        match notice {
            N::CallRejected { .. } => self.probe("scheduler.call-rejected"),
            N::CallDropped { .. } => self.probe("scheduler.call-dropped"),
            N::DuplicateUpdate { .. } => self.probe("scheduler.duplicate-update"),
            N::Reconciled { .. } => self.probe("scheduler.reconciled"),
            N::Settled => self.occur(Occurrence::Cluster {
                name: "settled",
                node,
            }),
            N::JobOver { .. } => {
                self.tallies.jobs_over += 1;
                self.witness("jobs_over", at, node, || notice.to_string());
            }
            _ => {}
        }
        self.report(at, node, loud, notice);
    }

    /// Called when a master sends a message to an agent.
    pub fn on_master_to_agent(
        &mut self,
        at: SimTime,
        node: NodeIndex,
        registry: &Registry,
        message: &ToAgent,
    ) {
        self.claims.on_order(node.slot(), message);
        let result = self.ends.on_order(registry, message);
        self.record_check(at, node, result);
        match message {
            ToAgent::Acknowledge {
                framework_id,
                task_id,
                update_id,
            } => {
                self.tasks.on_acknowledge(framework_id, task_id, *update_id);
            }
            ToAgent::AcknowledgeOperation { uuid, update_id } => {
                let result = self
                    .outcomes
                    .on_leader(at, node, registry, *uuid, *update_id);
                self.record_check(at, node, result);
            }
            ToAgent::Run { tasks, .. } => {
                for task in tasks {
                    let result = self.terms.on_run(registry, &task.task_id);
                    self.record_check(at, node, result);
                    if !self.operators.is_idle() {
                        let result = self.operators.on_launch(&task.agent_id);
                        self.record_check(at, node, result);
                    }
                }
            }
            _ => {}
        }
    }

    /// Called when a master sends a message to a scheduler.
    pub fn on_master_to_scheduler(
        &mut self,
        at: SimTime,
        node: NodeIndex,
        registry: &Registry,
        message: &ToScheduler,
    ) {
        let result = self.ends.on_event(registry, message);
        self.record_check(at, node, result);
        // A deposed leader whose clock runs much too slowly keeps acting for a while after its
        // successor is elected. Its offers may violate invariants, but no task can be launched with
        // them, so they are not checked.
        let succeeded = self.leading.is_some_and(|(leader, _)| leader != node);
        if let ToScheduler::Event(Event::Offers(offers)) = message
            && !self.operators.is_idle()
            && !succeeded
        {
            for offer in offers {
                self.quota.on_offer(offer);
                let result = self.operators.on_offer(offer);
                self.record_check(at, node, result);
            }
        }
    }
}
