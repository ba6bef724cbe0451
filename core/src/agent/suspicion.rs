//! Handles an unresponsive master. The agent asks another master who the leader is. It keeps its
//! registration until it learns of a new leader, or until its connection turns out to be dead.

use super::node::{AgentNode, Stage, Timer};
use super::{Context, Effect, LostMaster};
use crate::detector::watch::{Answer, InUse, Step};
use crate::ids::{MasterId, Peer};
use crate::message::agent::{ToAgent, ToMaster};
use crate::model::MasterInfo;
use crate::time::Now;
use alloc::borrow::ToOwned;
use alloc::sync::Arc;
use core::time::Duration;

impl AgentNode {
    /// Sets the agent's timer to the deadline of the
    /// [`LeaderWatch`](crate::detector::watch::LeaderWatch). Must be called after every change of
    /// the watch.
    pub(super) fn arm_watch(&mut self) {
        match self.registration.watch.deadline() {
            Some(at) => self.timers.set(Timer::Leader, at),
            None => self.timers.cancel(&Timer::Leader),
        }
    }

    /// Handles any message from the agent's current master, which shows that the master is
    /// responsive. Closes the connection to another master that was being asked for the leader.
    pub(super) fn on_any_message(&mut self, cx: &mut Context<'_>) {
        if let Some(question) = self.registration.watch.on_message(cx.now.mono) {
            self.emit_when_durable(Effect::Close { peer: question }, cx);
        }
        self.arm_watch();
    }

    /// Handles the leader's heartbeat, which contains the interval until the next heartbeat and the
    /// list of all masters.
    pub(super) fn on_alive(&mut self, now: Now, interval: Duration, masters: &Arc<[MasterInfo]>) {
        self.registration.detector.learn(masters);
        self.registration.watch.expect_alive(now.mono, interval);
        self.arm_watch();
    }

    pub(super) fn on_silence(&mut self, cx: &mut Context<'_>) {
        if self.stage != Stage::Serving {
            // An agent that is shutting down permanently does not register again.
            return self.stop_watching(cx);
        }
        let step = self.registration.watch.on_due(cx.now.mono);
        self.follow_step(step, None, cx);
    }

    /// Handles a newly opened connection to another master, which the agent will ask who the leader
    /// is.
    pub(super) fn on_question_connected(&mut self, peer: Peer, cx: &mut Context<'_>) {
        let step = self.registration.watch.on_connected(peer);
        self.follow_step(step, None, cx);
    }

    pub(super) fn on_question_disconnected(&mut self, now: Now) {
        self.registration.watch.on_disconnected(now.mono);
        self.arm_watch();
    }

    /// Handles another master's answer to the agent's question of who the leader is.
    pub(super) fn on_answer(&mut self, message: &ToAgent, cx: &mut Context<'_>) {
        let leader = match message {
            ToAgent::NotLeading { leader } => leader.as_ref(),
            _ => None,
        };
        let answer = match message {
            ToAgent::NotLeading { .. } => Answer::Follows(leader),
            // Only the leader sends pings, so a ping that says "not registered" shows that the
            // queried master leads.
            ToAgent::Ping { registered: false } => Answer::Leads,
            _ => return,
        };
        let in_use = InUse {
            id: self.leader_id(),
            address: &self.registration.address,
        };
        let step = self
            .registration
            .watch
            .on_answer(cx.now.mono, answer, in_use);
        self.follow_step(step, leader, cx);
    }

    /// The id of the master that the agent is registered with, which is part of the leader's
    /// ballot.
    fn leader_id(&self) -> Option<MasterId> {
        let registered = self.registration.registered();
        registered.map(|_| self.checkpoint.ballot.proposer)
    }

    fn follow_step(&mut self, step: Step, leader: Option<&MasterInfo>, cx: &mut Context<'_>) {
        match step {
            Step::Wait => {}
            Step::Dial(former) => {
                if let Some(peer) = former {
                    self.emit_when_durable(Effect::Close { peer }, cx);
                }
                self.ask_another(cx);
            }
            Step::Ask(peer) => {
                // Send a `Pong` as the question, because a master responds to any message. The
                // leader responds with a ping that marks the agent as not registered on this
                // connection. A follower responds with the leader's address.
                let message = ToMaster::Pong;
                self.emit_when_durable(Effect::ToMaster { peer, message }, cx);
            }
            Step::Adopt(peer) => {
                self.leave_silent_master(cx);
                let registration = &mut self.registration;
                let address = registration.watch.asked_at();
                address.clone_into(&mut registration.address);
                self.ask(peer, cx);
            }
            Step::Follow(peer) => {
                self.emit_when_durable(Effect::Close { peer }, cx);
                self.leave_silent_master(cx);
                let wait = self.registration.detector.on_redirect(leader);
                self.schedule_registration(cx.now, wait);
            }
            Step::Replace(peer) => {
                self.emit_when_durable(Effect::Close { peer }, cx);
                self.on_master_lost(LostMaster::Silent, cx);
            }
        }
        self.arm_watch();
    }

    fn ask_another(&mut self, cx: &mut Context<'_>) {
        let id = self.leader_id();
        let registration = &mut self.registration;
        let Some(address) = registration.detector.other(&registration.address, id) else {
            return;
        };
        let peer = registration.next_peer();
        registration.watch.dialled(cx.now.mono, peer, &address);
        self.emit_when_durable(Effect::Connect { peer, address }, cx);
    }

    fn leave_silent_master(&mut self, cx: &mut Context<'_>) {
        let was_registered = self.registration.registered().is_some();
        self.close_link(cx);
        if was_registered {
            self.note_loss(LostMaster::Silent, cx);
        }
    }
}
