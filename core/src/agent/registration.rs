//! Finds the leader and keeps the agent registered with it. All attempts to register share one
//! connection and one timer, so that two attempts can never race.

use super::checkpoint::TaskRecord;
use super::link::Link;
use super::node::{AgentNode, Stage, Timer};
use super::{Context, Effect, LostMaster, Notice, Probe, Write};
use crate::ballot::Ballot;
use crate::ids::{AgentId, FrameworkId, Peer, TaskId};
use crate::message::agent::{Reregistration, TaskReport, ToAgent, ToMaster};
use crate::model::{AgentInfo, MasterInfo, TaskStatus};
use crate::time::Now;
use crate::wire;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;

impl AgentNode {
    /// Starts to look for the leader after `wait`.
    pub(super) fn schedule_registration(&mut self, now: Now, wait: Duration) {
        self.registration.link = Link::Idle;
        if self.stage != Stage::Serving {
            // An agent that is shutting down permanently does not register again.
            return;
        }
        self.timers.set(Timer::Registration, now.mono + wait);
    }

    /// Closes the connection to the master, if there is one.
    pub(super) fn close_link(&mut self, cx: &mut Context<'_>) {
        if let Some(peer) = self.registration.peer() {
            self.emit_when_durable(Effect::Close { peer }, cx);
        }
        self.registration.link = Link::Idle;
        self.timers.cancel(&Timer::Registration);
        self.stop_watching(cx);
    }

    /// Stops checking whether the leader is responsive, because the agent currently has no leader.
    pub(super) fn stop_watching(&mut self, cx: &mut Context<'_>) {
        if let Some(question) = self.registration.watch.stop() {
            self.emit_when_durable(Effect::Close { peer: question }, cx);
        }
        self.arm_watch();
    }

    /// Handles the expiry of the registration timer. It fires when the agent's next attempt to
    /// register is due, or when a master has not answered or pinged the agent in time.
    pub(super) fn on_registration_timer(&mut self, cx: &mut Context<'_>) {
        match self.registration.link {
            Link::Idle => self.connect(cx),
            Link::Registered(_) => self.on_master_lost(LostMaster::Silent, cx),
            Link::Watching(_) => {
                self.close_link(cx);
                self.connect(cx);
            }
            Link::Asking(_) => {
                self.registration.on_unanswered();
                self.ask_elsewhere(cx);
            }
            Link::Connecting(_) => self.ask_elsewhere(cx),
        }
    }

    fn ask_elsewhere(&mut self, cx: &mut Context<'_>) {
        self.close_link(cx);
        self.try_again(cx);
    }

    fn try_again(&mut self, cx: &mut Context<'_>) {
        if let Some(attempts) = self.registration.on_failure() {
            let address = self.registration.address.clone();
            self.emit_when_durable(Effect::Notice(Notice::NoMaster { address, attempts }), cx);
        }
        let wait = self.registration.detector.on_failure();
        self.schedule_registration(cx.now, wait);
    }

    fn connect(&mut self, cx: &mut Context<'_>) {
        assert!(self.registration.peer().is_none(), "one link at a time");
        let peer = self.registration.next_peer();
        let address = self.registration.detector.target();
        self.registration.link = Link::Connecting(peer);
        self.registration.address.clone_from(&address);
        self.registration.untold_exits.clear();
        self.registration.watch.expect_answer(cx.now.mono);
        self.arm_watch();
        let deadline = cx.now.mono + self.config.connect_timeout;
        self.timers.set(Timer::Registration, deadline);
        self.emit_when_durable(Effect::Connect { peer, address }, cx);
    }

    pub(super) fn on_connected(&mut self, peer: Peer, cx: &mut Context<'_>) {
        if self.registration.link == Link::Connecting(peer) {
            self.on_any_message(cx);
            self.ask(peer, cx);
        } else {
            self.on_question_connected(peer, cx);
        }
    }

    /// Sends the first registration, or a re-registration if the agent has an id.
    pub(super) fn ask(&mut self, peer: Peer, cx: &mut Context<'_>) {
        self.registration.link = Link::Asking(peer);
        self.registration.watch.expect_answer(cx.now.mono);
        self.arm_watch();
        let wait = self.registration.answer_timeout(&self.config);
        self.timers.set(Timer::Registration, cx.now.mono + wait);
        let run = self.checkpoint.run;
        let message = match self.checkpoint.agent_id {
            None => ToMaster::Register {
                info: self.described(),
                run,
                nonce: self
                    .checkpoint
                    .nonce
                    .expect("the nonce is generated before the first write"),
                kept: self.checkpoint.kept.clone(),
                work_dir: Some(self.work_dir_report()),
                version: wire::VERSION,
            },
            Some(_) => ToMaster::Reregister(Arc::new(self.reregistration())),
        };
        self.emit_when_durable(Effect::ToMaster { peer, message }, cx);
    }

    /// The agent's description, with its id once it has one.
    pub(super) fn described(&mut self) -> Arc<AgentInfo> {
        if self.info.id != self.checkpoint.agent_id {
            self.info = Arc::new(AgentInfo {
                id: self.checkpoint.agent_id.clone(),
                ..AgentInfo::clone(&self.info)
            });
        }
        Arc::clone(&self.info)
    }

    /// The state that a leader needs to register this agent again.
    fn reregistration(&mut self) -> Reregistration {
        let info = self.described();
        let kept = || {
            let frameworks = self.checkpoint.frameworks.iter();
            frameworks.filter(|(_, framework)| !framework.torn_down)
        };
        let tasks = kept().flat_map(|(framework_id, framework)| {
            framework.tasks.values().filter_map(|task| {
                Some(TaskReport {
                    framework_id: framework_id.clone(),
                    info: Arc::clone(&task.launched.as_ref()?.info),
                    state: task.updates.told(),
                    unacknowledged: task.updates.head().and_then(|head| head.update_id),
                    latest_state: task.updates.latest(),
                    status: reported_status(task).map(without_data),
                })
            })
        });
        let executors = kept().flat_map(|(_, framework)| {
            let executors = framework.executors.values();
            executors
                .filter(|e| !e.command)
                .map(|e| Arc::clone(&e.info))
        });
        Reregistration {
            info,
            run: self.checkpoint.run,
            nonce: self.checkpoint.nonce,
            cluster: self.checkpoint.cluster,
            tasks: tasks.collect(),
            executors: executors.collect(),
            frameworks: kept().filter_map(|(_, f)| f.info.clone()).collect(),
            kept: self.checkpoint.kept.clone(),
            operations: self.checkpoint.operations.values().cloned().collect(),
            work_dir: Some(self.work_dir_report()),
            version: wire::VERSION,
            is_tearing_down: kept().count() < self.checkpoint.frameworks.len(),
        }
    }

    /// Handles a connection to a master that broke or could not be opened.
    pub(super) fn on_master_disconnected(&mut self, peer: Peer, cx: &mut Context<'_>) {
        if self.registration.watch.asks(peer) {
            self.on_question_disconnected(cx.now);
            return;
        }
        if self.registration.peer() != Some(peer) {
            return;
        }
        match self.registration.link {
            Link::Registered(_) => {
                self.registration.link = Link::Idle;
                self.on_master_lost(LostMaster::Disconnected, cx);
            }
            _ => {
                self.stop_watching(cx);
                self.try_again(cx);
            }
        }
    }

    /// Handles the loss of the leading master: closes the connection, pauses status updates, and
    /// looks for a leader after a short random wait.
    pub(super) fn on_master_lost(&mut self, why: LostMaster, cx: &mut Context<'_>) {
        self.close_link(cx);
        self.note_loss(why, cx);
        let wait = self.registration.jitter(&self.config);
        self.schedule_registration(cx.now, wait);
    }

    pub(super) fn note_loss(&mut self, why: LostMaster, cx: &mut Context<'_>) {
        self.pause_updates();
        cx.notice(Notice::LostMaster(why));
    }

    /// Handles a master's message according to the connection that it arrived on.
    pub(super) fn on_master(&mut self, peer: Peer, message: ToAgent, cx: &mut Context<'_>) {
        if self.registration.watch.asks(peer) {
            self.on_answer(&message, cx);
            return;
        }
        if self.registration.peer() != Some(peer) {
            cx.probe(Probe::NotObeyed);
            return;
        }
        self.on_any_message(cx);
        match (self.registration.link, message) {
            (_, ToAgent::NotLeading { leader }) => self.on_not_leading(leader.as_ref(), cx),
            (
                Link::Asking(_),
                ToAgent::Registered {
                    agent_id,
                    ballot,
                    ping_timeout,
                    cluster,
                },
            ) => self.on_registered(agent_id, ballot, cluster, ping_timeout, cx),
            (
                Link::Asking(_),
                ToAgent::Reregistered {
                    ballot,
                    ping_timeout,
                    cluster,
                    reconcile,
                },
            ) => self.on_reregistered(ballot, cluster, ping_timeout, reconcile, cx),
            (Link::Asking(_), ToAgent::Refused { why, is_duplicate }) => {
                if is_duplicate {
                    self.note_duplicate(cx);
                }
                let address = &self.registration.address;
                cx.refuse(alloc::format!("the master at {address} refuses: {why}"));
                self.ask_elsewhere(cx);
            }
            (Link::Asking(_) | Link::Registered(_), ToAgent::Ping { registered }) => {
                self.on_ping(peer, registered, cx);
            }
            (Link::Asking(_) | Link::Registered(_), ToAgent::Shutdown { .. }) => {
                self.on_shutdown(false, cx);
            }
            (
                Link::Registered(_),
                ToAgent::Alive {
                    interval, masters, ..
                },
            ) => {
                self.on_alive(cx.now, interval, &masters);
            }
            // The master is alive but has not answered the registration yet.
            (Link::Asking(_), ToAgent::Alive { .. }) => {}
            (Link::Registered(_), message) => self.on_leader_command(message, cx),
            _ => cx.probe(Probe::NotObeyed),
        }
    }

    fn on_not_leading(&mut self, leader: Option<&MasterInfo>, cx: &mut Context<'_>) {
        let peer = self
            .registration
            .peer()
            .expect("the master has just sent a message");
        if self.registration.registered().is_some() {
            self.note_loss(LostMaster::Demoted, cx);
        }
        let wait = self.registration.detector.on_redirect(leader);
        if leader.is_some() {
            self.close_link(cx);
            self.schedule_registration(cx.now, wait);
        } else {
            self.registration.link = Link::Watching(peer);
            self.stop_watching(cx);
            self.timers.set(Timer::Registration, cx.now.mono + wait);
        }
    }

    fn on_registered(
        &mut self,
        agent_id: AgentId,
        ballot: Ballot,
        cluster: u64,
        ping_timeout: Duration,
        cx: &mut Context<'_>,
    ) {
        let ours = self.checkpoint.agent_id.as_ref();
        if ours.is_some_and(|ours| *ours != agent_id) {
            let what = alloc::format!(
                "a master assigned a different id to agent {:?}: {agent_id}",
                ours
            );
            cx.refuse(what);
            self.ask_elsewhere(cx);
            return;
        }
        if !self.is_taken_by(agent_id.clone(), ballot, ping_timeout, cx) {
            return;
        }
        self.note_cluster(cluster, cx);
        cx.notice(Notice::Registered { agent_id, ballot });
        self.resume_updates(cx);
    }

    fn on_reregistered(
        &mut self,
        ballot: Ballot,
        cluster: u64,
        ping_timeout: Duration,
        reconcile: Vec<(FrameworkId, TaskId)>,
        cx: &mut Context<'_>,
    ) {
        let Some(agent_id) = self.checkpoint.agent_id.clone() else {
            cx.refuse("a master re-registered an agent that has no id".into());
            self.ask_elsewhere(cx);
            return;
        };
        if !self.is_taken_by(agent_id, ballot, ping_timeout, cx) {
            return;
        }
        self.note_cluster(cluster, cx);
        let tasks = self.checkpoint.task_count();
        cx.notice(Notice::Reregistered { ballot, tasks });
        self.resume_updates(cx);
        for message in core::mem::take(&mut self.registration.untold_exits) {
            self.send_to_master(message, cx);
        }
        for (framework_id, task_id) in reconcile {
            self.answer_unknown(&framework_id, &task_id, cx);
        }
    }

    /// Accepts the leader of this ballot, unless a newer leader was seen. Returns whether the
    /// leader was accepted.
    fn is_taken_by(
        &mut self,
        agent_id: AgentId,
        ballot: Ballot,
        ping_timeout: Duration,
        cx: &mut Context<'_>,
    ) -> bool {
        let highest = self.checkpoint.ballot;
        if ballot < highest {
            cx.notice(Notice::StaleLeader { ballot, highest });
            self.ask_elsewhere(cx);
            return false;
        }
        let peer = self
            .registration
            .peer()
            .expect("the master has just sent a message");
        if ballot > highest || self.checkpoint.agent_id.is_none() {
            self.persist(Write::Registered { agent_id, ballot }, cx);
        }
        self.registration.on_accepted(peer, ping_timeout);
        self.pings.on_registered();
        self.arm_watch();
        self.timers
            .set(Timer::Registration, cx.now.mono + ping_timeout);
        if self.full || !self.revocable.is_empty() {
            // After a registration, the master assumes that the agent has free disk space and no
            // revocable resources. Report the real state, because it differs.
            self.report_capacity(cx);
        }
        true
    }
}

/// Returns the status without the executor's `data` for its scheduler, which may be large.
fn without_data(status: &Arc<TaskStatus>) -> Arc<TaskStatus> {
    let mut status = Arc::clone(status);
    if !status.data.is_empty() {
        Arc::make_mut(&mut status).data = Arc::default();
    }
    status
}

/// The status in the report about a task: the last acknowledged one, unless the next one says why
/// the task has ended. The leader's answer to a reconciliation may overtake that update.
fn reported_status(task: &TaskRecord) -> Option<&Arc<TaskStatus>> {
    match task.updates.head() {
        Some(head) if head.explains_end() => Some(head),
        _ => task.updates.acknowledged().last(),
    }
}
