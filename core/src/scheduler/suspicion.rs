//! Handles an unresponsive master: the driver asks another master who the leader is. It keeps its
//! subscription until it learns of another leader, or the connection turns out to be broken.

use super::{Context, Effect, LinkEnd, Notice, SchedulerDriver};
use crate::detector::watch::{Answer, InUse, Step};
use crate::ids::Peer;
use crate::message::Reject;
use crate::message::scheduler::{Call, ToMaster, ToScheduler};
use crate::model::MasterInfo;
use alloc::borrow::ToOwned;
use core::time::Duration;

impl SchedulerDriver {
    /// Call this for every message from the driver's current master, which shows that the master is
    /// responsive.
    pub(super) fn on_any_message(&mut self, cx: &mut Context<'_>) {
        if let Some(question) = self.watch.on_message(cx.now.mono) {
            cx.push(Effect::Close { peer: question });
        }
    }

    pub(super) fn on_silence(&mut self, cx: &mut Context<'_>) {
        let step = self.watch.on_due(cx.now.mono);
        self.follow_step(step, None, cx);
    }

    /// Called when the connection to another master has opened. The driver can now ask that master
    /// who the leader is.
    pub(super) fn on_question_connected(&mut self, peer: Peer, cx: &mut Context<'_>) {
        let step = self.watch.on_connected(peer);
        self.follow_step(step, None, cx);
    }

    /// Handles another master's reply to the driver's query about which master is the leader.
    pub(super) fn on_answer(&mut self, message: &ToScheduler, cx: &mut Context<'_>) {
        let ToScheduler::Reply { result, .. } = message else {
            return;
        };
        let (answer, leader) = match result {
            Err(Reject::NotLeading { leader }) => {
                (Answer::Follows(leader.as_ref()), leader.as_ref())
            }
            // All other answers mean that this master leads: one that does not lead always answers
            // `NotLeading`.
            _ => (Answer::Leads, None),
        };
        let in_use = InUse {
            id: self.master.as_ref().map(|master| master.id),
            address: &self.address,
        };
        let step = self.watch.on_answer(cx.now.mono, answer, in_use);
        self.follow_step(step, leader, cx);
    }

    fn follow_step(&mut self, step: Step, leader: Option<&MasterInfo>, cx: &mut Context<'_>) {
        match step {
            Step::Wait => {}
            Step::Dial(former) => {
                if let Some(peer) = former {
                    cx.push(Effect::Close { peer });
                }
                self.ask_another(cx);
            }
            Step::Ask(peer) => {
                // Any call works as the query, because only the resulting error matters. The leader
                // answers that no framework is subscribed on this connection; other masters answer
                // with the leader's address.
                let message = ToMaster {
                    id: self.next_call(),
                    framework_id: None,
                    call: Call::Request,
                };
                cx.push(Effect::ToMaster { peer, message });
            }
            Step::Adopt(peer) => {
                self.leave(cx);
                cx.notice(Notice::Disconnected {
                    why: LinkEnd::Silent,
                    retry_in: Duration::ZERO,
                });
                self.watch.asked_at().clone_into(&mut self.address);
                self.begin(peer, cx);
            }
            Step::Follow(peer) => {
                cx.push(Effect::Close { peer });
                let wait = self.detector.on_redirect(leader);
                self.lose_for(wait, LinkEnd::Silent, cx);
            }
            Step::Replace(peer) => {
                cx.push(Effect::Close { peer });
                self.lose(LinkEnd::Silent, cx);
            }
        }
    }

    fn ask_another(&mut self, cx: &mut Context<'_>) {
        let id = self.master.as_ref().map(|master| master.id);
        let Some(address) = self.detector.other(&self.address, id) else {
            return;
        };
        let peer = self.next_peer();
        self.watch.dialled(cx.now.mono, peer, &address);
        cx.push(Effect::Connect { peer, address });
    }
}
