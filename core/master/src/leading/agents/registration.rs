//! How agents join the cluster: first registration, re-registration, and the registry's decisions
//! on both.

use super::super::notice::{Notice, Probe};
use super::super::out::Out;
use super::super::{Leading, Owner, Timer};
use super::duplicates::Claimant;
use super::pending::{Pending, Returning};
use crate::registry::Operation;
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec::Vec;
use tepui_core::allocator::arena::AgentIndex;
use tepui_core::ids::{AgentId, Peer};
use tepui_core::message::agent::{AgentRun, Reregistration, ToAgent, ToMaster, WorkDirReport};
use tepui_core::model::AgentInfo;
use tepui_core::resources::Resources;

/// Identifies the first registration of an agent, which has no ID yet.
#[derive(Clone, Copy, Debug)]
pub(super) struct RegisterAttempt {
    pub(super) run: AgentRun,
    pub(super) nonce: u64,
    pub(super) version: u16,
}

impl Leading {
    /// Handles a first registration. If it is a duplicate, even of one that an earlier leader
    /// admitted, the agent gets the same id again.
    pub(super) fn on_register(
        &mut self,
        peer: Peer,
        info: &Arc<AgentInfo>,
        attempt: RegisterAttempt,
        kept: &Resources,
        work_dir: Option<WorkDirReport>,
        out: &mut Out<'_>,
    ) {
        let RegisterAttempt {
            run,
            nonce,
            version,
        } = attempt;
        if let Err(error) = info.resources.unallocated().with_stored_changes(kept) {
            let why = alloc::format!("its reservations and volumes: {error}");
            return self.refuse_agent(peer, None, &why, out);
        }
        if info.id.is_some() {
            let why = "an agent that has an id re-registers with it";
            return self.refuse_agent(peer, info.id.clone(), why, out);
        }
        if self.framework_of(peer).is_some() {
            return self.refuse_agent(peer, None, "this connection is a framework's", out);
        }
        if let Err(why) = self.check_host(info) {
            return self.deny_agent(Some(peer), info, &why, out);
        }
        if self.is_down(info) {
            return self.refuse_down(None, Some(peer), out);
        }
        // A host that was drained to be marked gone must stay empty, although its agent restarts.
        // It gets no answer, and so no tasks, until its admission and its deactivation are stored.
        // The agent repeats its registration meanwhile, also to a later leader.
        let is_leaving = work_dir.as_ref().is_some_and(|own| own.is_leaving);
        if let Some(id) = self.agents.registered_with(nonce).cloned() {
            if is_leaving && !self.operator.is_deactivated(&id) {
                return self.deactivate_new_agent(id, info, out);
            }
            out.probe(Probe::DuplicateRegistration);
            let report = first_report(info, attempt, kept, work_dir);
            return self.on_duplicate_registration(peer, &id, report, out);
        }
        let claimant = Claimant {
            peer: Some(peer),
            info,
            kept,
            work_dir: work_dir.as_ref(),
        };
        // This work directory belonged to another agent id before. It may be a copy on a renamed
        // host, which drops the agent's id but keeps its volumes. So check the claim to the
        // previous id.
        if let Some(former_id) = claimant.work_dir.and_then(|own| own.former_id.as_ref())
            && !self.check_claimant(former_id, claimant, out)
        {
            return;
        }
        let id = self.agents.next_id();
        self.duplicates.on_accepted(&id, info, claimant.work_dir);
        let mut admitted = (**info).clone();
        admitted.id = Some(id.clone());
        let info = Arc::new(admitted);
        self.agents.remember_nonce(&id, nonce);
        self.agents.note_version(&id, version);
        let peer = if is_leaving { None } else { Some(peer) };
        let kept = kept.clone();
        let pending = Pending::Admit { run, kept, peer };
        self.store(pending, Operation::AdmitAgent { info, nonce }, out);
    }

    /// Deactivates the agent `id` once its admission is stored. `sender` describes who has asked.
    fn deactivate_new_agent(&mut self, id: AgentId, sender: &AgentInfo, out: &mut Out<'_>) {
        let admitted = self.agents.info(&id);
        let is_own = admitted.is_some_and(|info| info.host == sender.host);
        if is_own && !self.agents.pending.contains(&id) {
            let operation = Operation::DeactivateAgent { agent_id: id };
            self.store(Pending::Mark { asked: None }, operation, out);
        }
    }

    fn on_duplicate_registration(
        &mut self,
        peer: Peer,
        id: &AgentId,
        mut report: Reregistration,
        out: &mut Out<'_>,
    ) {
        // In a secure cluster, the sender's host must be compared with the agent's, which is
        // possible only once the admission is stored. Ignore this message; the agent retries.
        if self.is_guarded() && self.agents.info(id).is_none() {
            return;
        }
        let pending = &mut self.agents.pending;
        if pending.repeat_admission(id, report.run, peer) {
            return;
        }
        Arc::make_mut(&mut report.info).id = Some(id.clone());
        let returning = Returning {
            peer: Some(peer),
            report: Arc::new(report),
            tell_id: true,
        };
        self.on_return(id, returning, out);
    }

    /// Handles an agent that re-registers with its id.
    pub(super) fn on_reregister(
        &mut self,
        peer: Peer,
        report: Arc<Reregistration>,
        out: &mut Out<'_>,
    ) {
        let Some(id) = report.info.id.clone() else {
            return self.refuse_agent(peer, None, "an agent re-registers with its id", out);
        };
        if self.framework_of(peer).is_some() {
            return self.refuse_agent(peer, Some(id), "this connection is a framework's", out);
        }
        if report.cluster != 0 && self.cluster != 0 && report.cluster != self.cluster {
            let why = "this agent is of another cluster: correct its --master, or start it with \
                       an empty --work_dir to move it here. Keep the previous directory: it \
                       contains the persistent volumes and the sandboxes";
            let message = ToAgent::Refused {
                why: why.into(),
                is_duplicate: false,
            };
            out.send_to_agent(peer, message);
            return self.refuse_agent(peer, Some(id), why, out);
        }
        let nonces = (self.agents.nonce(&id), report.nonce);
        if let (Some(ours), Some(theirs)) = nonces
            && ours != theirs
        {
            let why = "another agent has this id: its --work_dir is of another cluster";
            return self.refuse_agent(peer, Some(id), why, out);
        }
        if let Err(error) = report
            .info
            .resources
            .unallocated()
            .with_stored_changes(&report.kept)
        {
            let why = alloc::format!("its reservations and volumes: {error}");
            return self.refuse_agent(peer, Some(id), &why, out);
        }
        let returning = Returning {
            peer: Some(peer),
            report,
            tell_id: false,
        };
        self.on_return(&id, returning, out);
    }

    /// Accepts a returning agent: at once if the registry has it as admitted with the same
    /// description, otherwise after the registry is changed.
    pub(super) fn on_return(&mut self, id: &AgentId, mut returning: Returning, out: &mut Out<'_>) {
        if let Err(why) = self.check_returning(id, &mut returning) {
            return self.deny_agent(returning.peer, &returning.report.info, &why, out);
        }
        if self.agents.pending.contains(id) {
            return self.hold_return(id, returning, out);
        }
        if self.agents.is_removed(id) {
            return self.shut_down_agent(id, returning.peer, "the agent was removed for good", out);
        }
        let info = &returning.report.info;
        if self.is_down(info) {
            return self.refuse_down(Some(id), returning.peer, out);
        }
        if !self.check_claimant(id, Claimant::of(&returning), out) {
            return;
        }
        if let Some(index) = self.agents.find(id) {
            let agent = &self.agents[index];
            if returning.is_older_than(agent.run, agent.newest) {
                return Self::refuse_stale(&returning, out);
            }
            if *agent.info != **info {
                let operation = Operation::UpdateAgent { info: info.clone() };
                return self.store(Pending::Update { returning }, operation, out);
            }
            return self.accept_returning(index, &returning, false, out);
        }
        if let Some(admission) = self.agents.recovered().get(id) {
            if *admission.info != **info {
                let operation = Operation::UpdateAgent { info: info.clone() };
                return self.store(Pending::Update { returning }, operation, out);
            }
            let index = self.first_return(id, &returning, out);
            return self.accept_returning(index, &returning, false, out);
        }
        let operation = Operation::MarkReachable { info: info.clone() };
        self.store(Pending::MarkReachable { returning }, operation, out);
    }

    /// Handles an agent that returns while another operation about it is being stored. The agent is
    /// answered once that operation is stored, or when it registers again after that.
    fn hold_return(&mut self, id: &AgentId, returning: Returning, out: &mut Out<'_>) {
        let pending = self.agents.pending.get(id);
        if matches!(pending, Some(Pending::MarkUnreachable { .. })) {
            out.probe(Probe::ReturnedWhileMarking);
        }
        if let Err(stale) = self.agents.pending.hold(id, returning) {
            Self::refuse_stale(&stale, out);
        }
    }

    /// Rejects an older run of an agent, or an older connection of the same run, when a newer one
    /// is known (MESOS-7187).
    fn refuse_stale(returning: &Returning, out: &mut Out<'_>) {
        out.probe(Probe::OldRunRefused);
        out.notice(Notice::AgentRefused {
            agent_id: returning.report.info.id.clone(),
            why: String::from("a newer run or connection of the agent is known"),
        });
        if let Some(peer) = returning.peer {
            out.close(peer);
        }
    }

    /// Rejects an agent. Closes the connection, unless a registered agent or framework uses it.
    pub(super) fn refuse_agent(
        &mut self,
        peer: Peer,
        agent_id: Option<AgentId>,
        why: &str,
        out: &mut Out<'_>,
    ) {
        let why = why.to_string();
        out.notice(Notice::AgentRefused { agent_id, why });
        if !self.peers.contains_key(&peer) {
            out.close(peer);
        }
    }

    /// Tells an agent to shut down, because it was removed permanently.
    pub(in super::super) fn shut_down_agent(
        &mut self,
        id: &AgentId,
        peer: Option<Peer>,
        why: &str,
        out: &mut Out<'_>,
    ) {
        out.notice(Notice::AgentRefused {
            agent_id: Some(id.clone()),
            why: why.to_string(),
        });
        if let Some(peer) = peer {
            let message = ToAgent::Shutdown {
                message: why.to_string(),
            };
            out.send_to_agent(peer, message);
        }
    }

    /// Handles a message from an agent that is not registered through this connection.
    pub(super) fn on_unregistered_agent(
        &mut self,
        peer: Peer,
        message: &ToMaster,
        out: &mut Out<'_>,
    ) {
        match self.agents.pending.awaited_by(peer).cloned() {
            Some(id) if *message == ToMaster::Unregister => self.on_unregister(&id, out),
            // The agent's registration is still being stored. The agent gets an answer once that is
            // done.
            Some(_) => {}
            None => Self::send_not_registered(peer, out),
        }
    }

    /// Tells an agent to register again. This is needed when the agent sends any message other than
    /// a registration on a connection on which it is not registered (MESOS-1668).
    fn send_not_registered(peer: Peer, out: &mut Out<'_>) {
        out.probe(Probe::ToldNotRegistered);
        let message = ToAgent::Ping { registered: false };
        out.send_to_agent(peer, message);
    }

    /// Adds an agent to the leader's state when it re-registers for the first time since this
    /// leader's election. The registry already lists the agent.
    pub(super) fn first_return(
        &mut self,
        id: &AgentId,
        returning: &Returning,
        out: &Out<'_>,
    ) -> AgentIndex {
        self.agents.on_first_return(id);
        self.on_missing_agent_settled();
        let report = &returning.report;
        self.insert_agent(&report.info, &report.kept, report.run, out)
    }

    /// Adds an agent that is admitted in the registry. It is not connected yet.
    pub(super) fn insert_agent(
        &mut self,
        info: &Arc<AgentInfo>,
        kept: &Resources,
        run: AgentRun,
        out: &Out<'_>,
    ) -> AgentIndex {
        let index = self.agents.insert(info, run, out.now.wall);
        let total = total_of(info, kept);
        let id = self.agents[index].id.clone();
        if self.allocation.add_agent(index, id.clone(), &total) {
            self.agents.set_total(index, total);
        } else {
            // The sum of the agent's resources overflows, so they are not offered.
            self.allocation.add_agent(index, id, &Resources::EMPTY);
        }
        let at = out.now.mono + self.config.agent_ping_timeout;
        self.timers.set(Timer::Ping(index), at);
        index
    }

    /// Binds an agent to `peer`, and closes its previous connection.
    pub(super) fn bind_agent(&mut self, index: AgentIndex, peer: Peer, out: &mut Out<'_>) {
        if self.agents[index].peer == Some(peer) {
            return;
        }
        if let Some(before) = self.agents.connect(index, peer) {
            self.peers.remove(&before);
            out.close(before);
        }
        // The same agent process may have registered on this connection before, under another agent
        // id. If so, treat the agent with that id as disconnected.
        if let Some(Owner::Agent(other)) = self.peers.insert(peer, Owner::Agent(index)) {
            assert!(other != index, "the agent was not bound to it");
            self.on_agent_disconnected(other, out);
        }
    }

    /// Answers an agent that has just registered, starts its pings, and makes its resources
    /// available.
    pub(super) fn greet_agent(&mut self, index: AgentIndex, message: ToAgent, out: &mut Out<'_>) {
        if self.agents.cancel_removal(index) {
            out.probe(Probe::RemovalCancelled);
        }
        // Reset the flag. If the agent's disk is still full, the agent reports that again after its
        // registration.
        self.agents.set_full(index, false);
        let peer = self.agents[index]
            .peer
            .expect("only a connected agent is greeted");
        out.send_to_agent(peer, message);
        self.send_ping(index, out);
        let remote = self.is_remote(&self.agents[index].info);
        self.allocation.set_agent_remote(index, remote);
        self.apply_offer_constraints(index);
        let active = self.may_offer(index);
        self.allocation.set_agent_active(index, active);
        self.reschedule(index, out);
    }

    /// Whether an agent is in another region than the masters. False if either region is unknown.
    fn is_remote(&self, info: &AgentInfo) -> bool {
        let regions = (&self.config.region, &info.domain);
        matches!(regions, (Some(ours), Some(domain)) if domain.region != *ours)
    }
}

/// An agent's total resources: those in `info`, with the stored reservations and volumes in `kept`
/// applied to them.
pub(super) fn total_of(info: &AgentInfo, kept: &Resources) -> Resources {
    let total = info.resources.unallocated().with_stored_changes(kept);
    total.expect("validated when the agent registered")
}

/// The report of an agent that repeats its first registration. It never received its id, so it has
/// nothing to report but the reservations and volumes that it already had.
fn first_report(
    info: &Arc<AgentInfo>,
    attempt: RegisterAttempt,
    kept: &Resources,
    work_dir: Option<WorkDirReport>,
) -> Reregistration {
    Reregistration {
        info: info.clone(),
        run: attempt.run,
        nonce: None,
        cluster: 0,
        tasks: Vec::new(),
        executors: Vec::new(),
        frameworks: Vec::new(),
        kept: kept.clone(),
        operations: Vec::new(),
        work_dir,
        version: attempt.version,
        is_tearing_down: false,
    }
}
